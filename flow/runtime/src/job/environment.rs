//! What a process gives each of its jobs.

use std::path::{Path, PathBuf};

use clap::Args;
use flow_dataflow::Policy;
use flow_state::cluster::ClusterConfig;
use flow_state::{MemoryBudget, secrets};
use tokio::runtime::Handle;

/// What a process gives each of its jobs.
#[derive(Clone)]
pub struct Environment {
    /// A multi-threaded runtime for the Kafka clients.
    pub runtime: Handle,
    /// The cluster and client properties of the command line.
    pub cluster: ClusterConfig,
    /// Has a subdirectory for each job.
    pub state_directory: PathBuf,
    /// The memory limit of a job whose script does not set `thalweg.memory`.
    pub memory: MemoryBudget,
    /// Overrides the script's `parallelism.default`.
    pub threads: Option<usize>,
    /// What operators and functions may do. Their memory follows that of each job.
    pub policy: flow_dataflow::Policy,
    /// The secrets and rights of connectors.
    pub connectors: ConnectorOptions,
    /// Whether the job has an [exemption](flow_state::allowed_paths::Exemption) from the allowed directories.
    pub keeps_all_files: bool,
}

/// What a process gives the connectors that it runs.
#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Connectors")]
pub struct ConnectorOptions {
    /// The secrets of tables and connectors: lines of NAME=value, read whenever a job starts.
    /// Otherwise a secret is the variable THALWEG_SECRET_NAME.
    #[arg(long, value_name = "FILE", env = secrets::FILE_VARIABLE)]
    pub(crate) secrets: Option<PathBuf>,
    /// Let a worker run connectors that are programs. They can do whatever this process can.
    #[arg(long, env = "THALWEG_FLOW_ALLOW_PROGRAMS")]
    pub allow_programs: bool,
}

impl ConnectorOptions {
    /// Makes the file of secrets that of this process.
    pub fn share_secrets(&self) {
        self.secrets
            .as_deref()
            .inspect(|path| secrets::use_file(path));
    }
}

/// Holds generated crates, compiled dependencies and machine code. Deleting it costs only time.
pub fn cache_directory() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|it| !it.is_empty())
            .map(PathBuf::from)
    };
    let caches = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
    variable("THALWEG_FLOW_CACHE").or_else(|| Some(caches?.join("thalweg/flow")))
}

/// The JVM that Flink's own scripts would take.
pub fn java_program() -> PathBuf {
    let home = std::env::var_os("JAVA_HOME").filter(|home| !home.is_empty());
    home.map_or("java".into(), |home| Path::new(&home).join("bin/java"))
}

/// Returns the policy of the commands that have no options for operators.
pub fn local_policy() -> Policy {
    let python = std::env::var_os("THALWEG_FLOW_PYTHON");
    Policy {
        python: Some(python.map_or("python3".into(), Into::into)),
        java: Some(java_program()),
        ..Policy::default()
    }
}
