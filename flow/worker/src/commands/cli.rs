//! The commands and their arguments.

use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use flow_runtime::change::ChangeFlags;
use flow_runtime::handover::TakeoverFlags;
use flow_runtime::job::check_name;

use super::arguments::{
    AllowedFiles, Connection, OutputFormat, Resources, ScriptFile, duration, variable,
};
use super::new::Template;
use super::savepoint::SavepointCommand;
use super::submit::SubmitOptions;
use super::test::TestOptions;
#[cfg(feature = "query")]
use crate::query::{listeners::Listeners, shell::ShellOptions};

/// Runs Flink SQL jobs, dataflows and connectors against Thalweg or Apache Kafka.
#[derive(Parser)]
#[command(name = "thalweg-flow", version)]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) connection: Connection,
    #[command(subcommand)]
    pub(super) command: Command,
}

/// The subcommands of `thalweg-flow`.
#[derive(Subcommand)]
#[cfg_attr(
    feature = "query",
    expect(clippy::large_enum_variant, reason = "a process parses one command")
)]
pub(super) enum Command {
    /// Run a script in this process, or resume it from its last commit.
    Run {
        #[command(flatten)]
        script: ScriptFile,
        /// Discard the job's state and start over. Updating sinks are corrected, and append-only
        /// sinks get their rows again.
        #[arg(long)]
        reset: bool,
        /// Restart the job whenever its file or a package changes. With --reset, each restart
        /// starts over.
        #[arg(long)]
        watch: bool,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        change: ChangeFlags,
        #[command(flatten)]
        takeover: TakeoverFlags,
    },
    /// Create a directory to start from.
    #[command(subcommand)]
    New(Template),
    /// Check a script and compile its Rust, as `run` and `deploy` do.
    Build {
        #[command(flatten)]
        script: ScriptFile,
    },
    /// Run a SQL job or a dataflow over files, and print or compare its output. Needs no broker.
    Test(TestOptions),
    /// Report everything in a script that is wrong or unsupported. What needs a server or a jar
    /// that is absent is a warning.
    Check {
        #[command(flatten)]
        script: ScriptFile,
    },
    /// Show the operators, state and delivery guarantees of a script, or of the deployed job of
    /// that name.
    Explain {
        #[command(flatten)]
        script: ScriptFile,
    },
    /// Run deployed jobs, sharing them with the other workers of the pool.
    Worker {
        /// The name that `list` shows [default: HOSTNAME-PID].
        #[arg(long)]
        id: Option<String>,
        /// How long this worker may be silent before others take over its jobs.
        #[arg(long, value_name = "DURATION", default_value = "6s", value_parser = duration)]
        session_timeout: Duration,
        /// Keep copies of the state of other workers' jobs, to take them over without a restore.
        #[arg(long, env = "THALWEG_FLOW_STANDBY")]
        standby: bool,
        /// Run Python operators and functions. They can do whatever this process can.
        #[arg(long, env = "THALWEG_FLOW_ALLOW_PYTHON")]
        allow_python: bool,
        /// Run functions from jars. They can do whatever this process can.
        #[arg(long, env = "THALWEG_FLOW_ALLOW_JAVA")]
        allow_java: bool,
        #[command(flatten)]
        files: AllowedFiles,
        #[command(flatten)]
        resources: Resources,
    },
    /// Query topics, the tables of jobs, and tables declared in Flink SQL.
    #[cfg(feature = "query")]
    Sql(ShellOptions),
    /// Serve queries over the PostgreSQL protocol and as Arrow, without running jobs.
    #[cfg(feature = "query")]
    Serve {
        #[command(flatten)]
        files: AllowedFiles,
        #[command(flatten)]
        listeners: Listeners,
    },
    /// Hand a script to the workers, or upgrade the job of its name.
    Deploy {
        #[command(flatten)]
        script: ScriptFile,
        /// Only show what would be kept, rebuilt and dropped, and how much input would be read.
        #[arg(long)]
        dry_run: bool,
        /// Deploy a script although it has a password, which every user who may deploy jobs can
        /// then read.
        #[arg(long)]
        allow_password: bool,
        /// A variable for the job's operators. It is stored with the job; give secrets to the
        /// worker instead.
        #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable)]
        env: Vec<(String, String)>,
        /// Discard the job's state and start over. Updating sinks are corrected, and append-only
        /// sinks get their rows again.
        #[arg(long)]
        reset: bool,
        /// Do not ask for confirmation. Resetting a job without a terminal needs it.
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: ChangeFlags,
        #[command(flatten)]
        takeover: TakeoverFlags,
    },
    /// List the deployed jobs.
    List {
        /// The output format.
        #[arg(short, long, default_value = "table")]
        output: OutputFormat,
    },
    /// List the pools of workers that you may see.
    Pools {
        /// The output format.
        #[arg(short, long, default_value = "table")]
        output: OutputFormat,
    },
    /// Show a deployed job's status, sources and operators.
    Describe {
        #[command(flatten)]
        job: JobName,
        /// The output format.
        #[arg(short, long, default_value = "table")]
        output: OutputFormat,
    },
    /// Show what a deployed job's operators have printed lately, and its error.
    Logs {
        #[command(flatten)]
        job: JobName,
        /// Keep printing new lines.
        #[arg(short, long)]
        follow: bool,
    },
    /// Stop a deployed job after a last commit.
    Pause {
        #[command(flatten)]
        job: JobName,
    },
    /// Continue a paused job, or restart a failed one.
    Resume {
        #[command(flatten)]
        job: JobName,
    },
    /// Give up the upgrade that a deployed job is preparing, and keep its previous version.
    Cancel {
        #[command(flatten)]
        job: JobName,
    },
    /// Take, list and delete named snapshots of a job.
    #[command(subcommand)]
    Savepoint(SavepointCommand),
    /// Stop a job and delete its state. Its output stays.
    Delete {
        #[command(flatten)]
        job: JobName,
        /// Keep the state, so that a job of this name can resume.
        #[arg(long)]
        keep_state: bool,
        /// Do not ask for confirmation. Deleting the state without a terminal needs it.
        #[arg(short, long)]
        yes: bool,
    },
    /// Start a script on an Apache Flink cluster. A job that has run here stops, and continues
    /// there.
    Submit(SubmitOptions),
}

/// The argument of a command that acts on one job.
#[derive(Args)]
pub(super) struct JobName {
    /// The job's name.
    #[arg(value_parser = check_name)]
    pub(super) name: String,
}
