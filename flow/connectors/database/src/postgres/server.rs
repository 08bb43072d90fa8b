//! Connections from a URL of libpq or of the JDBC driver.

use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::tls::{Files, Verification};
use flow_connector_api::values::{parse_url, percent_decode};
use flow_connector_api::{Error, Result};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::ClientConfig;
use tokio::runtime::Handle;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;
use url::Position;

use super::driver_url;
use super::transactions::{Transactions, set};

const APPLICATION_NAME: &str = "thalweg-flow";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long one of several hosts may take to accept a connection.
const HOST_TIMEOUT: Duration = Duration::from_secs(10);
/// How soon a server that has vanished is noticed.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(60);
/// The settings that give a value the same text, whatever the server's defaults.
const SETTINGS: [(&str, &str); 5] = [
    ("TimeZone", "UTC"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
];

/// A database and how to log in to it.
pub struct Server {
    /// The settings of its connections.
    pub config: Config,
    address: String,
    verification: Verification,
    files: Files,
    /// It is no startup option, because a pooler would refuse or ignore that.
    search_path: Option<String>,
}

/// Returns the `search_path` among libpq's `options`, and the other options.
fn split_search_path(options: &str) -> (Option<String>, String) {
    // A backslash makes a space part of a word.
    let options = options.replace(r"\ ", "\0");
    let (mut path, mut others) = (None, Vec::new());
    for word in options.split_whitespace() {
        match word.split_once('=') {
            Some(("search_path" | "-csearch_path" | "--search_path" | "--search-path", value)) => {
                others.pop_if(|last| *last == "-c");
                path = Some(value.replace('\0', " ").replace(r"\,", ","));
            }
            _ => others.push(word),
        }
    }
    (path, others.join(" ").replace('\0', r"\ "))
}

/// Returns the `host:port` list of a URL, and the URL with only the first of them.
fn split_hosts(url: &str) -> (&str, String) {
    let start = url.find("://").map_or(0, |at| at + 3);
    let end = url[start..]
        .find(['/', '?'])
        .map_or(url.len(), |at| start + at);
    let start = url[start..end]
        .rfind('@')
        .map_or(start, |at| start + at + 1);
    let hosts = &url[start..end];
    let first = hosts.split(',').next().unwrap_or_default();
    (hosts, format!("{}{first}{}", &url[..start], &url[end..]))
}

impl Server {
    /// Parses `postgresql://user:password@host:port[,host:port]/database?key=value`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (hosts, with_first_host) = split_hosts(text.trim());
        let mut url = parse_url("url", &with_first_host, &["postgresql", "postgres"])?;
        let (mut mode, mut files, mut rest) = (None, Files::default(), Vec::new());
        let mut search_path = None;
        for pair in url.query().unwrap_or_default().split('&') {
            let path = |text| {
                Some(percent_decode(text))
                    .filter(|it| !it.is_empty())
                    .map(Into::into)
            };
            match pair.split_once('=') {
                Some(("sslmode", value)) => mode = Some(value.to_owned()),
                Some(("ssl", "true")) => mode = mode.or(Some("verify-full".to_owned())),
                Some(("ssl", "false")) | None => {}
                Some(("sslrootcert", value)) => files.truststore = path(value),
                Some(("sslcert", value)) => files.certificate = path(value),
                Some(("sslkey", value)) => files.key = path(value),
                Some(("sslpassword", value)) => files.key_password = Some(percent_decode(value)),
                Some(("options", value)) => {
                    let others;
                    (search_path, others) = split_search_path(&percent_decode(value));
                    let encoded = utf8_percent_encode(&others, NON_ALPHANUMERIC);
                    rest.extend((!others.is_empty()).then(|| format!("options={encoded}")));
                }
                Some(_) => rest.push(pair.to_owned()),
            }
        }
        url.set_query(Some(&*rest.join("&")).filter(|query| !query.is_empty()));
        let (before, after) = (&url[..Position::BeforeHost], &url[Position::AfterPort..]);
        let mut config: Config =
            format!("{before}{hosts}{after}")
                .parse()
                .map_err(|cause: tokio_postgres::Error| {
                    let source = std::error::Error::source(&cause).map(ToString::to_string);
                    format!("`url`: {}", source.unwrap_or(cause.to_string()))
                })?;

        // `prefer` and `require` check a certificate only if a CA is named, as in libpq.
        let implied = match files.truststore {
            Some(_) => Verification::Chain,
            None => Verification::Nothing,
        };
        let (ssl_mode, mut verification) = match mode.as_deref() {
            Some("disable") => (SslMode::Disable, Verification::Nothing),
            None | Some("allow" | "prefer") => (SslMode::Prefer, implied),
            Some("require") => (SslMode::Require, implied),
            Some("verify-ca") => (SslMode::Require, Verification::Chain),
            Some("verify-full") => (SslMode::Require, Verification::Host),
            Some(_) => {
                return Err(
                    "`url`: sslmode must be disable, prefer, require, verify-ca or verify-full"
                        .into(),
                );
            }
        };
        files
            .truststore
            .take_if(|path| path.as_os_str() == "system");
        // A public CA signs the certificate of any owner of a domain.
        if verification == Verification::Chain && files.truststore.is_none() {
            verification = Verification::Host;
        }
        config
            .ssl_mode(ssl_mode)
            .keepalives_idle(NETWORK_TIMEOUT / 2)
            .tcp_user_timeout(NETWORK_TIMEOUT);
        if config.get_hosts().len() > 1 && config.get_connect_timeout().is_none() {
            config.connect_timeout(HOST_TIMEOUT);
        }
        Ok(Self {
            config,
            address: hosts.to_owned(),
            verification,
            files,
            search_path,
        })
    }

    /// Parses what follows `jdbc:` in a URL of the JDBC driver.
    pub fn parse_jdbc(url: &str) -> Result<Self, String> {
        let (url, schema) = driver_url::translate(url)?;
        let mut server = Self::parse(&url)?;
        server.search_path = schema.map(percent_decode).or(server.search_path);
        Ok(server)
    }

    /// Returns the `SET` commands that give values their text, with the scope `SESSION` or `LOCAL`.
    pub(crate) fn settings(scope: &str) -> String {
        SETTINGS
            .map(|(name, value)| format!("SET {scope} {name} = '{value}';"))
            .concat()
    }

    /// Returns the commands for all settings of a session, or of a transaction if `is_local`.
    fn all_settings(&self, is_local: bool) -> String {
        let scope = if is_local { "LOCAL" } else { "SESSION" };
        let mut commands = Self::settings(scope);
        if self.config.get_application_name().is_none() {
            commands += &format!("SET {scope} application_name = '{APPLICATION_NAME}';");
        }
        commands.extend(
            self.search_path
                .iter()
                .map(|it| set("search_path", it, is_local)),
        );
        commands
    }

    /// Returns the TLS configuration, or `None` if TLS is disabled.
    pub(crate) fn tls(&self) -> Result<Option<Arc<ClientConfig>>> {
        if self.config.get_ssl_mode() == SslMode::Disable {
            return Ok(None);
        }
        Ok(Some(self.files.client(self.verification)?))
    }

    /// Opens a connection, which closes when the client is dropped. It keeps its settings in its
    /// session, so it is not for a transaction pooler.
    pub async fn connect(&self) -> Result<Client> {
        self.open(Some(self.all_settings(false))).await
    }

    /// Works as [`Self::connect`], but sets nothing and fails if it notices a transaction pooler.
    pub(crate) async fn connect_unpooled(&self) -> Result<Client> {
        let client = self.open(None).await?;
        let backend = async |client: &Client| {
            let row = client
                .query_typed_one("SELECT pg_backend_pid()", &[])
                .await?;
            Result::<i32>::Ok(row.try_get(0)?)
        };
        // Such a pooler gives two clients the same backend in turn, or one client different ones.
        let is_shared = async {
            let (other, first) = (self.open(None).await?, backend(&client).await?);
            Result::<_>::Ok(backend(&other).await? == first || backend(&client).await? != first)
        };
        // The server may have no room for a second connection.
        if let Ok(Ok(true)) = tokio::time::timeout(HOST_TIMEOUT, is_shared).await {
            return Err(format!(
                "{} is a transaction pooler, and reading changes needs a session; connect to PostgreSQL itself",
                self.address
            ).into());
        }
        client.batch_execute(&self.all_settings(false)).await?;
        Ok(client)
    }

    /// Opens a connection without session state. All statements must run in its transactions.
    pub async fn connect_stateless(&self) -> Result<(Client, Transactions)> {
        let transactions = Transactions::default().with(&self.all_settings(true));
        Ok((self.open(None).await?, transactions))
    }

    async fn open(&self, settings: Option<String>) -> Result<Client> {
        let tls = self.tls()?;
        let connecting = async {
            let client = match tls {
                Some(tls) => {
                    let tls = MakeRustlsConnect::new(ClientConfig::clone(&tls));
                    let (client, connection) = self.config.connect(tls).await?;
                    Handle::current().spawn(connection);
                    client
                }
                None => {
                    let (client, connection) = self.config.connect(NoTls).await?;
                    Handle::current().spawn(connection);
                    client
                }
            };
            if let Some(settings) = &settings {
                client.batch_execute(settings).await?;
            }
            Ok::<_, tokio_postgres::Error>(client)
        };
        let what = format!("cannot connect to PostgreSQL at {}", self.address);
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        match connected.map_err(Error::unavailable(&what))? {
            Err(error) if error.as_db_error().is_none() => Err(Error::unavailable(what)(error)),
            other => Ok(other?),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio_postgres::config::{Host, TargetSessionAttrs};

    use super::*;

    #[test]
    fn the_mode_and_the_named_ca_decide_what_is_verified() {
        for (query, verification) in [
            ("sslmode=require", Verification::Nothing),
            ("sslmode=require&sslrootcert=ca.pem", Verification::Chain),
            ("sslmode=verify-ca&sslrootcert=ca.pem", Verification::Chain),
            ("sslmode=verify-ca", Verification::Host),
            ("sslrootcert=system", Verification::Host),
            ("ssl=true", Verification::Host),
            (
                "sslmode=require&sslfactory=org.postgresql.ssl.DefaultJavaSSLFactory",
                Verification::Host,
            ),
            (
                "ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory",
                Verification::Nothing,
            ),
        ] {
            let server = Server::parse_jdbc(&format!("postgresql://db/shop?{query}")).unwrap();
            assert_eq!(server.verification, verification, "{query}");
        }
    }

    #[test]
    fn the_search_path_is_no_startup_option() {
        for (options, path, others) in [
            ("-csearch_path%3Da", Some("a"), None),
            ("--search_path=a,%5C%20b", Some("a, b"), None),
            (
                "-c%20search_path=a%20-c%20x=y%5C%20z",
                Some("a"),
                Some(r"-c x=y\ z"),
            ),
            ("endpoint%3De", None, Some("endpoint=e")),
        ] {
            let server = Server::parse(&format!("postgres://db?options={options}")).unwrap();
            assert_eq!(
                (server.search_path.as_deref(), server.config.get_options()),
                (path, others)
            );
        }
    }

    #[test]
    fn the_drivers_parameters_are_applied_ignored_or_refused() {
        let url = "postgresql://u:p%2C@a:1,b:2/shop?targetServerType=primary&connectTimeout=3&socketTimeout=9\
            &characterEncoding=UTF-8&prepareThreshold=0&currentSchema=x%2Cy&options=-c%20a=b";
        let Server {
            config,
            address,
            search_path,
            ..
        } = Server::parse_jdbc(url).unwrap();
        assert_eq!(
            config.get_hosts(),
            ["a", "b"].map(|it| Host::Tcp(it.to_owned()))
        );
        assert_eq!((config.get_ports(), &*address), (&[1, 2][..], "a:1,b:2"));
        assert_eq!(
            config.get_target_session_attrs(),
            TargetSessionAttrs::ReadWrite
        );
        assert_eq!(config.get_connect_timeout(), Some(&Duration::from_secs(3)));
        assert_eq!(config.get_options(), Some("-c a=b"));
        assert_eq!(search_path.as_deref(), Some("x,y"));
        for query in [
            "socketFactory=x.Y",
            "sslfactory=x.Y",
            "gssEncMode=require",
            "targetServerType=x",
        ] {
            let refused = Server::parse_jdbc(&format!("postgresql://db/shop?{query}"));
            assert!(
                refused.is_err_and(|it| it.contains(query.split('=').next().unwrap())),
                "{query}"
            );
        }
    }
}
