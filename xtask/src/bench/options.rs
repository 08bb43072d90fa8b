//! The command line of the runner. A suite supplies its own default for a flag without one.

use std::path::PathBuf;

use clap::{Parser, ValueEnum};

use crate::kafka::key_value;

/// A system to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Subject {
    /// Apache Kafka with its defaults: an acknowledged record may be in memory only.
    Kafka,
    /// Apache Kafka with a sync before every acknowledgement.
    KafkaSync,
    /// The build that is measured.
    Thalweg,
    /// That build with write caching, which has the durability of Kafka's defaults.
    ThalwegCached,
    /// The build that --before names.
    Before,
}

/// Runs benchmarks, stores their results, and writes one report from all results of the build.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask bench")]
pub(super) struct Options {
    /// SUITE, SUITE/SCENARIO, `readme`, `headline`, `all`, or `report`, which measures nothing
    /// [default: node].
    #[arg(value_name = "SUITE")]
    pub(super) suites: Vec<String>,
    /// Prints the scenarios of the suites.
    #[arg(long)]
    pub(super) list: bool,
    /// Only these scenarios, separated by commas. In the suite node, a part of a name is enough.
    #[arg(long, value_delimiter = ',')]
    pub(super) only: Vec<String>,
    /// Measured rounds; each gives every system one run.
    #[arg(long, visible_alias = "pairs")]
    pub(super) rounds: Option<u32>,
    /// Seconds of a run, where the load has a duration.
    #[arg(long, default_value_t = 5)]
    pub(super) seconds: u32,
    /// The base size of a run in uncompressed megabytes, where the load has a size.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) megabytes: Option<u64>,
    /// A JVM is warmed up until it compiles little, but at most for so many seconds per node and
    /// scenario.
    #[arg(long, default_value_t = 60)]
    pub(super) warm_up: u64,
    /// The brokers to compare, the last one with each other one; `kafka,kafka` shows the noise.
    /// The suites link, scale, threads and worker choose their own.
    #[arg(long, value_delimiter = ',')]
    pub(super) systems: Vec<Subject>,
    /// Leaves Kafka and MirrorMaker out, for profiling.
    #[arg(long, visible_alias = "alone")]
    pub(super) thalweg_only: bool,
    /// A setting of Thalweg, KEY=VALUE; may be repeated.
    #[arg(long = "override", value_parser = key_value)]
    pub(super) overrides: Vec<(String, String)>,
    /// A flag of bench-load, such as --load=--spread=4; it replaces the scenario's. May be
    /// repeated.
    #[arg(long, allow_hyphen_values = true)]
    pub(super) load: Vec<String>,
    /// A file that gets the process ids of the last Thalweg started, for `perf record -p`.
    #[arg(long)]
    pub(super) pid_file: Option<PathBuf>,
    /// First of the ports on loopback; each system takes ten.
    #[arg(long, default_value_t = 22100)]
    pub(super) port: u16,
    /// Where the brokers keep their data [default: the cache folder].
    #[arg(long)]
    pub(super) data: Option<PathBuf>,
    /// Where results are kept, in a directory for each build [default: the cache folder].
    #[arg(long)]
    pub(super) results: Option<PathBuf>,
    /// The report, relative to the checkout. Its chart is written beside it [default: with the
    /// results].
    #[arg(long)]
    pub(super) out: Option<PathBuf>,

    /// The broker [default: THALWEG_BIN, else the build that scripts/install.sh installs].
    #[arg(long, visible_alias = "broker", help_heading = "Programs")]
    pub(super) thalweg: Option<PathBuf>,
    /// thalweg-flow [default: the build that scripts/install.sh installs].
    #[arg(long, help_heading = "Programs")]
    pub(super) worker: Option<PathBuf>,
    /// An older broker to compare with. Without this flag, the report leaves older builds out.
    #[arg(long, help_heading = "Programs")]
    pub(super) before: Option<PathBuf>,
    /// An older thalweg-flow, for worker/keys and short [default: the one beside --before, if there is one].
    #[arg(long, help_heading = "Programs")]
    pub(super) before_worker: Option<PathBuf>,
    /// The program that runs the worker's scenarios [default: a release build of flow/bench].
    #[arg(long, help_heading = "Programs")]
    pub(super) flow_bench: Option<PathBuf>,

    /// How often Thalweg loses a node in a round; Kafka, which takes longer, loses one.
    #[arg(long, default_value_t = 5, help_heading = "Suite cluster")]
    pub(super) times: u32,
    /// The replication factor; `min.insync.replicas` is one less.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=3), help_heading = "Suite cluster")]
    pub(super) replicas: u8,
    /// Kills and stops a follower instead of the leader.
    #[arg(long, help_heading = "Suite cluster")]
    pub(super) follower: bool,
    /// How often each cluster is formed [default: 5].
    #[arg(long, help_heading = "Suite cluster")]
    pub(super) starts: Option<u32>,

    /// The size of each load, in percent of its usual one.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..), help_heading = "Suites short and noisy")]
    pub(super) percent: u32,

    /// Partitions, each with three replicas.
    #[arg(long, default_value_t = 10_000, help_heading = "Suite scale")]
    pub(super) partitions: u32,
    /// Seconds for which the idle nodes are watched.
    #[arg(long, default_value_t = 10, help_heading = "Suite scale")]
    pub(super) rest: u64,

    /// Values of thalweg.network.threads at the fixed rate.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "0,1,2,4",
        help_heading = "Suite threads"
    )]
    pub(super) threads: Vec<u16>,
    /// Its values in zstd-unthrottled.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "0,2",
        help_heading = "Suite threads"
    )]
    pub(super) unthrottled_threads: Vec<u16>,
    /// The fixed rate in uncompressed MB/s; groups and replicas get half.
    #[arg(long, default_value_t = 300, help_heading = "Suite threads")]
    pub(super) rate: u64,

    /// The Nexmark queries to run [default: all; six for threads and memory].
    #[arg(long, value_delimiter = ',', help_heading = "Suite worker")]
    pub(super) queries: Vec<String>,
    /// The number of Nexmark events, and of the records of operators and connectors [default:
    /// 10000000 for nexmark, else 2000000].
    #[arg(long, help_heading = "Suite worker")]
    pub(super) events: Option<u64>,
    /// The events of the standard Nexmark in each second of event time.
    #[arg(long, default_value_t = 40_000, help_heading = "Suite worker")]
    pub(super) event_rate: u64,
    /// The number of keys of the scenario keys.
    #[arg(long, default_value_t = 20_000_000, help_heading = "Suite worker")]
    pub(super) keys: u64,
    /// The limit of the scenarios beyond-memory and within-memory, in MiB [default: 32 and 512].
    #[arg(long, help_heading = "Suite worker")]
    pub(super) memory: Option<u64>,
    /// The rows of the largest tables of the scenarios backfills and lookups [default: 100000,1000000].
    #[arg(long, value_delimiter = ',', help_heading = "Suite worker")]
    pub(super) rows: Vec<u64>,
    /// Keeps the figures of each round and query beside Flink in this directory, and skips those
    /// that it has.
    #[arg(long, help_heading = "Suite worker")]
    pub(super) resume: Option<PathBuf>,
    /// Keeps Flink's figures, so that it runs once for each query and input.
    #[arg(long, help_heading = "Suite worker")]
    pub(super) flink_cache: Option<PathBuf>,
}
