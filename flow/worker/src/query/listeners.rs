//! The query listeners of `run`, `worker` and `serve`.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use clap::Args;
use clap::builder::BoolishValueParser;
use flow_query::{Access, Protocol};
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, Result};

use super::changes::Origin;
use super::cluster_users::{ClusterUsers, Login};
use super::console::Console;
use super::postgres::Connection;
use super::{QueryMemory, QueryThreads};

const POSTGRES_DEFAULT: &str = "127.0.0.1:9650-9669";
const ARROW_DEFAULT: &str = "127.0.0.1:9670-9689";

/// The addresses to try in order. None if the listener is off.
#[derive(Clone)]
struct Addresses(Vec<SocketAddr>);

impl FromStr for Addresses {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (first, last) = text
                .split_once('-')
                .map_or((text, None), |(first, last)| (first, Some(last)));
            let first: SocketAddr = first.replace("localhost:", "127.0.0.1:").parse().ok()?;
            let ports = first.port()..=last.map_or(Ok(first.port()), str::parse).ok()?;
            (!ports.is_empty()).then(|| {
                ports
                    .map(|port| SocketAddr::new(first.ip(), port))
                    .collect()
            })
        };
        let addresses = if text == "off" {
            Some(Vec::new())
        } else {
            parse()
        };
        addresses
            .map(Self)
            .ok_or_else(|| "expected IP:PORT, IP:FIRST-LAST or off".to_owned())
    }
}

/// The flags that open query listeners.
#[derive(Args)]
#[command(next_help_heading = "Queries")]
pub(crate) struct Listeners {
    #[arg(long, value_name = "IP:PORT", env = "THALWEG_FLOW_POSTGRES",
        help = format!("Serve the PostgreSQL protocol on the first free port of a range, or `off` [default: {POSTGRES_DEFAULT}]"))]
    postgres: Option<Addresses>,
    #[arg(long, value_name = "IP:PORT", env = "THALWEG_FLOW_ARROW",
        help = format!("The same for Arrow over HTTP [default: {ARROW_DEFAULT}]"))]
    arrow: Option<Addresses>,
    /// Let clients of the PostgreSQL listener create, fill and drop tables. Without --query-sasl,
    /// all of them have this process's rights [default: off].
    #[arg(long, value_name = "on|off", env = "THALWEG_FLOW_POSTGRES_WRITES", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    postgres_writes: Option<bool>,
    /// Require TLS, with this PEM certificate chain.
    #[arg(
        long,
        value_name = "FILE",
        env = "THALWEG_FLOW_QUERY_CERT",
        requires = "query_key"
    )]
    query_cert: Option<PathBuf>,
    /// The certificate's PEM private key.
    #[arg(
        long,
        value_name = "FILE",
        env = "THALWEG_FLOW_QUERY_KEY",
        requires = "query_cert"
    )]
    query_key: Option<PathBuf>,
    /// Require authentication as one of the NAME=PASSWORD lines of this file.
    #[arg(long, value_name = "FILE", env = "THALWEG_FLOW_QUERY_USERS")]
    query_users: Option<PathBuf>,
    /// Require a user of the cluster, and sign in at the brokers with its password and this
    /// mechanism. Its own ACLs and quotas then apply.
    #[arg(long, value_name = "MECHANISM", env = "THALWEG_FLOW_QUERY_SASL", conflicts_with = "query_users",
        value_parser = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"], ignore_case = true)]
    query_sasl: Option<String>,
    /// Allow an address other than loopback without TLS and users, as in a container whose port is
    /// published on loopback.
    #[arg(long, env = "THALWEG_FLOW_QUERY_UNPROTECTED", value_parser = BoolishValueParser::new())]
    query_unprotected: bool,
    /// Run the SQL of the web console [default: on for `worker` and `serve`, if security.protocol
    /// is PLAINTEXT and the cluster has no authorizer].
    #[arg(long, value_name = "on|off", env = "THALWEG_FLOW_CONSOLE", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    console: Option<bool>,
    #[command(flatten)]
    memory: QueryMemory,
}

impl Listeners {
    /// Serves the tables of `cluster`, unless no listener opens. A default listener that cannot
    /// open is no error. Only a service, which `run` is not, works for the console by default.
    pub(crate) fn start(
        &self,
        cluster: Option<&ClusterConfig>,
        is_service: bool,
    ) -> Result<Option<QueryThreads>> {
        let mut access = self.access()?;
        let Some(cluster) = cluster else {
            if self.named().next().is_some() {
                tracing::info!("queries are not served: the job keeps no state in a cluster");
            }
            return Ok(None);
        };
        let mechanism = self.query_sasl.as_deref();
        let login = mechanism.map(|it| Login::new(cluster, it)).transpose()?;
        // Other users of this machine must not get the cluster's data by default, when the cluster
        // itself asks for credentials.
        let protocol = cluster
            .properties
            .iter()
            .rfind(|(key, _)| key == "security.protocol");
        let is_secured =
            protocol.is_some_and(|(_, name)| !name.trim().eq_ignore_ascii_case("PLAINTEXT"));
        let lacks_users = !self.has_users() && is_secured;
        let serves_console = self.console.unwrap_or(is_service && !is_secured);
        let http = if self.query_cert.is_some() {
            "https"
        } else {
            "http"
        };
        let mut bound = Vec::new();
        for (option, named, default, protocol, scheme) in [
            (
                "--postgres",
                &self.postgres,
                POSTGRES_DEFAULT,
                Protocol::Postgres,
                "postgresql",
            ),
            ("--arrow", &self.arrow, ARROW_DEFAULT, Protocol::Arrow, http),
        ] {
            let addresses = match named {
                Some(addresses) if addresses.0.is_empty() => continue,
                Some(addresses) => addresses.clone(),
                None if lacks_users => {
                    tracing::info!(
                        "{option} is off: on a secured cluster, its default address requires --query-sasl or --query-users"
                    );
                    continue;
                }
                None => default.parse()?,
            };
            match TcpListener::bind(&addresses.0[..]) {
                Ok(listener) => bound.push((listener, protocol, scheme)),
                Err(cause) if named.is_none() => {
                    tracing::error!("{option} is off: cannot listen on {default}: {cause}")
                }
                Err(cause) => {
                    return Err(
                        format!("{option}: cannot listen on {}: {cause}", addresses.0[0]).into(),
                    );
                }
            }
        }
        if bound.is_empty() && !serves_console {
            return Ok(None);
        }
        let (threads, (engine, catalog)) =
            (QueryThreads::start()?, self.memory.engine(cluster.clone()));
        let mut environment = threads.environment(cluster.clone(), self.memory.bytes / 8)?;
        environment.threads = Some(1);
        let (tables, allows_writes) = (
            (Arc::clone(&engine), Arc::clone(&catalog)),
            self.postgres_writes == Some(true),
        );
        access.interpret_with(Connection::open(
            Origin::Postgres,
            tables,
            environment.clone(),
            allows_writes,
        ));
        if let Some(login) = login {
            access.require_accounts(Arc::new(ClusterUsers {
                login,
                engine: Arc::clone(&engine),
                catalog: Arc::clone(&catalog),
                environment: environment.clone(),
                allows_writes,
                accounts: Default::default(),
            }));
        }
        if serves_console {
            threads.handle.spawn(Console::serve(
                Arc::clone(&engine),
                catalog,
                environment,
                self.console.is_some(),
            ));
        }
        for (listener, protocol, scheme) in bound {
            let _entered = threads.handle.enter();
            let failed = |cause| format!("cannot listen for queries: {cause}");
            listener.set_nonblocking(true).map_err(failed)?;
            tracing::info!(
                "serving queries at {scheme}://{}",
                listener.local_addr().map_err(failed)?
            );
            threads.handle.spawn(flow_query::serve(
                listener.try_into().map_err(failed)?,
                protocol,
                Arc::clone(&engine),
                access.clone(),
            ));
        }
        Ok(Some(threads))
    }

    /// Returns the files with the listeners' private key and passwords.
    pub(crate) fn credential_files(&self) -> impl Iterator<Item = PathBuf> {
        self.query_key.iter().chain(&self.query_users).cloned()
    }

    fn has_users(&self) -> bool {
        self.query_users.is_some() || self.query_sasl.is_some()
    }

    fn named(&self) -> impl Iterator<Item = &SocketAddr> {
        self.postgres
            .iter()
            .chain(&self.arrow)
            .flat_map(|addresses| &addresses.0)
    }

    fn access(&self) -> Result<Access> {
        if let Some(address) = self.named().find(|address| !address.ip().is_loopback())
            && !self.query_unprotected
            && (self.query_cert.is_none() || !self.has_users())
        {
            let options = "--query-cert, --query-key and --query-users or --query-sasl";
            return Err(
                format!("{address} is not a loopback address, so it requires {options}").into(),
            );
        }
        let mut access = Access::default();
        if let (Some(certificate), Some(key)) = (&self.query_cert, &self.query_key) {
            access.require_tls(certificate, key)?;
        }
        if let Some(path) = &self.query_users {
            access.require_users(read_users(path)?);
        }
        Ok(access)
    }
}

fn read_users(path: &Path) -> Result<BTreeMap<String, String>> {
    let text = flow_runtime::script::Script::read(path)?.text;
    let mut users = BTreeMap::new();
    for (line, number) in text
        .lines()
        .map(str::trim)
        .zip(1..)
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
    {
        let (name, password) = line.split_once('=').unwrap_or_default();
        if name.is_empty()
            || name.contains(':')
            || password.is_empty()
            || users
                .insert(name.trim().to_owned(), password.trim().to_owned())
                .is_some()
        {
            return Err(format!(
                "{}:{number}: expected NAME=PASSWORD, with a new name that has no ':'",
                path.display()
            )
            .into());
        }
    }
    if users.is_empty() {
        return Err(Error::Failed(format!("{} names no user", path.display())));
    }
    Ok(users)
}
