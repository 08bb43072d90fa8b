//! The arguments that several commands share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use flow_dataflow::{Inspection, Policy};
use flow_runtime::catalog::LiveCatalog;
use flow_runtime::handover::TakeoverFlags;
use flow_runtime::job::{
    ConnectorOptions, Environment, Job, cache_directory, java_program, local_policy,
};
use flow_runtime::script::{PlanError, Purpose, Script};
use flow_state::cluster::ClusterConfig;
use flow_state::{MemoryBudget, Result, names, secrets};
use thalweg_client::{Pool, parse_bootstrap};

use super::client_properties;
use crate::fleet::registry::Registry;
#[cfg(feature = "query")]
use crate::query::listeners::Listeners;

const SERVERS_KEY: &str = "bootstrap.servers";
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";

/// Returns how a command looks into Java and PyFlink functions.
pub(super) fn inspection(policy: Policy, allows_missing: bool) -> Inspection {
    let output = |line: &str| tracing::info!("{}", line.replace(char::is_control, " "));
    Inspection {
        policy,
        output: std::sync::Arc::new(output),
        allows_missing,
    }
}

/// How a command prints its result.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum OutputFormat {
    Table,
    Json,
}

/// The arguments that name a script and its job.
#[derive(Args, Clone)]
pub(super) struct ScriptFile {
    /// A Flink SQL script, a YAML file, or - for standard input.
    pub(super) file: PathBuf,
    /// The job's name [default: 'pipeline.name' or meta.name, or else the file's name].
    #[arg(long)]
    pub(super) name: Option<String>,
    #[arg(skip)]
    pub(super) takeover: TakeoverFlags,
    /// The savepoint from which the job starts.
    #[arg(skip)]
    pub(super) restored: Option<String>,
    /// How its Java and PyFlink functions are loaded to find their types.
    #[arg(skip = local_policy())]
    pub(super) policy: Policy,
}

impl ScriptFile {
    /// It uses the connection only for tables that the script does not declare. The job cannot run.
    pub(super) fn plan(
        &self,
        connection: &Connection,
        purpose: Purpose,
    ) -> Result<(Script, Job), PlanError> {
        self.resolve(connection, purpose, true)
    }

    fn resolve(
        &self,
        connection: &Connection,
        purpose: Purpose,
        allows_missing: bool,
    ) -> Result<(Script, Job), PlanError> {
        let inspection = inspection(self.policy.clone(), allows_missing);
        let mut script = Script::read(&self.file)?;
        let settings = self.takeover.statements(&script.text)?;
        if !settings.is_empty() && (script.is_dataflow() || script.plan_connector(None)?.is_some())
        {
            return Err(format!(
                "{}: only a SQL script can take over from Flink",
                script.file
            )
            .into());
        }
        script.text += &settings;

        let purpose = Purpose {
            names_cluster: connection.bootstrap.is_some(),
            ..purpose
        };
        let catalog = || {
            let cluster = connection.config_or_default()?;
            Ok(match purpose.is_deployed {
                true => crate::fleet::requests::catalog(cluster),
                false => LiveCatalog::new(cluster, None),
            })
        };
        let job = script.resolve(
            self.restored.as_deref(),
            self.name.as_deref(),
            purpose,
            Some(&inspection),
            catalog,
        )?;
        Ok((script, job))
    }

    /// Also compiles its Rust, and needs all its functions.
    pub(super) fn compile(
        &self,
        connection: &Connection,
        purpose: Purpose,
    ) -> Result<(Script, Job)> {
        let (mut script, mut job) = self.resolve(connection, purpose, false)?;
        script.compile(&mut job)?;
        Ok((script, job))
    }
}

/// The flags that say what the user's code may do.
#[derive(Args)]
#[command(next_help_heading = "Operators")]
pub(super) struct OperatorOptions {
    /// A variable for operators; without a value, that of this process. May be repeated.
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable)]
    env: Vec<(String, String)>,
    /// Let operators call this host, or all under *.DOMAIN. May be repeated.
    #[arg(long, value_name = "HOST[:PORT]", env = "THALWEG_FLOW_ALLOW_HTTP", value_delimiter = ',', value_parser = host)]
    allow_http: Vec<String>,
    /// How many records a service without state processes at once if it makes HTTP calls.
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    http_concurrency: u16,
    /// How long operators may take for one record. An HTTP call gets half of it.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    operator_timeout: Duration,
    /// The interpreter of Python operators.
    #[arg(
        long,
        value_name = "FILE",
        env = "THALWEG_FLOW_PYTHON",
        default_value = "python3"
    )]
    python: PathBuf,
}

impl OperatorOptions {
    /// Allows all languages.
    pub(super) fn policy(&self) -> Policy {
        Policy {
            timeout: self.operator_timeout,
            variables: self.env.clone(),
            python: Some(self.python.clone()),
            java: Some(java_program()),
            http_hosts: self.allow_http.clone(),
            http_concurrency: self.http_concurrency.into(),
            cache: cache_directory(),
            ..Policy::default()
        }
    }
}

/// The flags that a process applies to all of its jobs.
#[derive(Args)]
pub(super) struct Resources {
    /// Holds the local copies of state. Deleting it costs a restore, never results.
    #[arg(
        long,
        value_name = "DIR",
        env = "THALWEG_FLOW_STATE_DIR",
        default_value = "thalweg-flow-state"
    )]
    state_dir: PathBuf,
    /// The memory budget of each job that does not set 'thalweg.memory'.
    #[arg(
        long,
        value_name = "SIZE",
        env = "THALWEG_FLOW_MEMORY",
        default_value = crate::container::JOB_MEMORY.as_str()
    )]
    memory: MemoryBudget,
    /// Threads for each job [default: 'parallelism.default', or else 1].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=128))]
    threads: Option<u16>,
    /// Serve Prometheus metrics and /readyz at this address, without authentication.
    #[arg(long, value_name = "IP:PORT")]
    pub(super) metrics: Option<SocketAddr>,
    #[cfg(feature = "query")]
    #[command(flatten)]
    pub(super) listeners: Listeners,
    #[command(flatten)]
    operators: OperatorOptions,
    #[command(flatten)]
    pub(super) connectors: ConnectorOptions,
}

impl Resources {
    /// Returns the files that hold the keys and passwords of the listeners.
    pub(super) fn credential_files(&self) -> Vec<PathBuf> {
        let files = std::iter::empty();
        #[cfg(feature = "query")]
        let files = files.chain(self.listeners.credential_files());
        files.collect()
    }

    pub(super) fn policy(&self) -> Policy {
        Policy {
            memory_bytes: self.memory.operator(),
            ..self.operators.policy()
        }
    }

    pub(super) fn environment(&self, cluster: ClusterConfig, policy: Policy) -> Environment {
        crate::container::check_budget(self.memory.operator(), 1);
        // No job's name has an `@`, so pools can share a state directory.
        let state_directory = match names::pool() {
            pool if pool.is_default() => self.state_dir.clone(),
            pool => self.state_dir.join(format!("@{pool}")),
        };
        Environment {
            runtime: tokio::runtime::Handle::current(),
            cluster,
            state_directory,
            memory: self.memory,
            threads: self.threads.map(usize::from),
            policy,
            connectors: self.connectors.clone(),
            keeps_all_files: false,
        }
    }
}

/// The flag that limits the files of other users' scripts.
#[derive(Args)]
pub(super) struct AllowedFiles {
    /// Let jobs use the local files under this directory. May be repeated.
    #[arg(
        long,
        value_name = "DIR",
        env = "THALWEG_FLOW_ALLOW_DIRECTORY",
        value_delimiter = ','
    )]
    allow_directory: Vec<PathBuf>,
}

impl AllowedFiles {
    /// Applies the limit to this process. `credentials` are the files of its listeners.
    pub(super) fn enforce(
        self,
        connection: &Connection,
        mut credentials: Vec<PathBuf>,
    ) -> Result<()> {
        let aws = [
            "AWS_SHARED_CREDENTIALS_FILE",
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        ];
        let tokens = aws.into_iter().filter_map(std::env::var_os);
        credentials.extend(tokens.filter(|it| !it.is_empty()).map(PathBuf::from));
        credentials.extend(secrets::file());
        credentials.extend(connection.credential_files()?);
        let rules = flow_state::allowed_paths::Rules {
            has_exemptions: self.allow_directory.is_empty() && connection.pool.is_default(),
            directories: self.allow_directory,
            credentials,
        };
        rules.enforce();
        Ok(())
    }
}

/// The flags that name the cluster and its client properties.
#[derive(Args, Clone)]
#[command(next_help_heading = "Connection")]
pub(super) struct Connection {
    /// The cluster that holds jobs and state [default: for `run`, that of the script's tables;
    /// otherwise THALWEG_BOOTSTRAP, the client property bootstrap.servers, or 127.0.0.1:9092].
    #[arg(
        short,
        long,
        alias = "bootstrap-server",
        value_name = "HOST:PORT",
        global = true
    )]
    bootstrap: Option<String>,
    /// Kafka client properties, such as security.protocol.
    #[arg(long, value_name = "FILE", env = "THALWEG_CONFIG", global = true)]
    command_config: Option<PathBuf>,
    /// One client property; overrides the file. May be repeated.
    #[arg(short = 'X', value_name = "KEY=VALUE", global = true, value_parser = property)]
    properties: Vec<(String, String)>,
    /// The pool of workers that holds the jobs and their state.
    #[arg(
        long,
        value_name = "NAME",
        env = "THALWEG_FLOW_POOL",
        default_value_t,
        global = true
    )]
    pub(super) pool: Pool,
}

impl Connection {
    /// Returns the client properties, and the files that they come from.
    fn properties(&self) -> Result<(client_properties::Properties, Vec<PathBuf>)> {
        let file = self.command_config.as_deref().map(client_properties::read);
        let mut properties = file.transpose()?.unwrap_or_default();
        properties.extend(self.properties.iter().cloned());
        let mut files = thalweg_client::providers::resolve(&mut properties)?;
        files.extend(self.command_config.clone());
        Ok((properties, files))
    }

    /// Returns the files that hold the credentials of this connection.
    pub(super) fn credential_files(&self) -> Result<Vec<PathBuf>> {
        let (_, mut files) = self.properties()?;
        files.extend(
            self.config()?
                .credential_files()
                .into_iter()
                .map(Into::into),
        );
        Ok(files)
    }

    /// Only `-b` names servers here: a variable in the shell must not move a job's state.
    pub(super) fn config(&self) -> Result<ClusterConfig> {
        let (properties, _) = self.properties()?;
        let bootstrap = self
            .bootstrap
            .as_deref()
            .map(parse_bootstrap)
            .transpose()
            .map_err(|cause| format!("--bootstrap: {cause}"))?;
        Ok(ClusterConfig {
            bootstrap: bootstrap.unwrap_or_default(),
            properties,
        })
    }

    pub(super) fn config_or_default(&self) -> Result<ClusterConfig> {
        let mut config = self.config()?;
        if config.bootstrap.is_empty() {
            let variable = std::env::var("THALWEG_BOOTSTRAP")
                .ok()
                .filter(|value| !value.is_empty());
            let (origin, servers) = match &variable {
                Some(servers) => ("THALWEG_BOOTSTRAP", servers.as_str()),
                None => (
                    SERVERS_KEY,
                    servers_in(&config.properties).unwrap_or(DEFAULT_BOOTSTRAP),
                ),
            };
            config.bootstrap =
                parse_bootstrap(servers).map_err(|cause| format!("{origin}: {cause}"))?;
        }
        Ok(config)
    }

    /// Whether [`Self::config_or_default`] is more than a guess.
    pub(super) fn names_cluster(&self) -> bool {
        self.bootstrap.is_some()
            || std::env::var("THALWEG_BOOTSTRAP").is_ok_and(|it| !it.is_empty())
            || self
                .properties()
                .is_ok_and(|it| servers_in(&it.0).is_some())
    }

    /// A job that names all its servers does not depend on the default.
    pub(super) fn config_for(&self, job: &Job) -> Result<ClusterConfig> {
        match job.lacks_servers() {
            true => self.config_or_default(),
            false => self.config(),
        }
    }

    pub(super) async fn registry(&self) -> Result<Registry> {
        Ok(Registry::new(
            self.config_or_default()?.connect().await?.client,
        ))
    }
}

fn servers_in(properties: &[(String, String)]) -> Option<&str> {
    let (_, servers) = properties.iter().rfind(|(key, _)| key == SERVERS_KEY)?;
    Some(servers.as_str()).filter(|it| !it.trim().is_empty())
}

fn property(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(key, value)| (key.trim().to_owned(), value.to_owned()))
        .ok_or("expected KEY=VALUE")
}

pub(super) fn variable(text: &str) -> Result<(String, String), &'static str> {
    let inherited = || Some((text, std::env::var(text).ok()?));
    let given = text
        .split_once('=')
        .map(|(name, value)| (name, value.to_owned()));
    let (name, value) = given
        .or_else(inherited)
        .ok_or("this process has no such variable")?;
    Ok((name.to_owned(), value))
}

fn host(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" | "*" => Err("expected a host, or *.DOMAIN"),
        url if url.contains('/') => Err("expected a host, without a scheme or a path"),
        host => Ok(host.to_owned()),
    }
}

/// As in the options of SQL, case does not matter and a bare number counts milliseconds.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    thalweg_text::duration::parse_with_unit(&text.to_ascii_lowercase(), "ms")
        .ok_or_else(|| format!("'{text}' is not a duration such as 500ms, 10s or 5m"))
}
