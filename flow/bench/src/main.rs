//! Measures `thalweg-flow`, alone and beside Apache Flink. It needs Linux.
//!
//! `cargo xtask bench worker` runs it and makes tables of its figures.
//! `xtask/src/bench/suites/worker.md` has the method.

#![expect(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod backfills;
mod broker;
mod changes;
mod connectors;
mod digest;
mod events;
mod figures;
mod flink;
mod functions;
mod iceberg;
mod job;
mod large_state;
mod latency;
mod mysql_cdc;
mod nexmark;
mod operation;
mod operators;
mod process;
mod scans;
mod server;
mod serving;
mod simplified_events;
mod sinks;
mod threads;
mod windows;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::PossibleValuesParser;
use clap::{Parser, ValueEnum};

use broker::Broker;
use nexmark::Suite;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Clone, Copy, ValueEnum)]
enum Measurement {
    /// CPU time and memory beside Flink, on the standard Nexmark.
    Nexmark,
    /// The same on twelve of its queries, with simpler events.
    Simplified,
    /// From the start of the process to its first committed result.
    Start,
    /// From a record to its committed result, at a tenth of full load.
    Latency,
    /// CPU time of a `mysql-cdc` table.
    MysqlCdc,
    /// CPU time and memory of reading such a table again, with five times the events as rows.
    Reread,
    /// Memory with more state than fits in it.
    Keys,
    /// CPU time with ten times as much state as `--memory`, beside the same job in memory.
    BeyondMemory,
    /// The same with state of 40 % of `--memory`.
    WithinMemory,
    /// CPU time with one thread and with two, and the share of the busiest thread.
    Threads,
    /// Peak memory with one thread and with four.
    Memory,
    /// From the crash of a worker to the first result of its successor.
    Takeover,
    /// The same with a standby, for small and for large state.
    Standby,
    /// CPU time, memory and the pause of an upgrade, over five times the events.
    Upgrade,
    /// The same for a savepoint.
    Savepoint,
    /// CPU time of the `jdbc` sink on MySQL and MariaDB.
    MysqlSink,
    /// CPU time of the OpenSearch sink.
    SearchSink,
    /// CPU time of writing Parquet files and S3 objects.
    FileSink,
    /// CPU time and memory of writing an Iceberg table.
    Iceberg,
    /// CPU time of a dataflow in each language, and the time from an edit to its first result.
    Operators,
    /// CPU time of a Java function.
    Functions,
    /// CPU time of the PostgreSQL sink and of CDC.
    Connectors,
    /// CPU time and memory of the backfills of views, beside the same queries.
    Backfills,
    /// CPU time of a lookup and of a range by key, in a captured table and in a view.
    Lookups,
    /// CPU time and writes of thirty idle views.
    Idle,
    /// CPU time of queries on a JSON topic, beside DuckDB on a file.
    Scans,
    /// CPU time and memory of windows that are updated, beside those with a watermark.
    Windows,
}

/// Measures thalweg-flow, and prints figures as JSON. Exits with 1 if a job fails or gives a wrong
/// result.
#[derive(Parser)]
struct Arguments {
    /// What to measure [default: everything].
    measurements: Vec<Measurement>,
    /// The Nexmark queries to run [default: all; six for `threads` and `memory`].
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(nexmark::QUERIES))]
    queries: Vec<String>,
    /// The number of Nexmark events, and of the records of `operators` and `connectors` [default:
    /// 10000000 for `nexmark`, else 2000000].
    #[arg(long, value_parser = clap::value_parser!(u64).range(100_000..))]
    events: Option<u64>,
    /// The events of the standard Nexmark in each second of event time.
    #[arg(long, default_value_t = 40_000, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// The number of keys of the measurements `keys`, `standby` and `savepoint`.
    #[arg(long, default_value_t = 20_000_000, value_parser = clap::value_parser!(u64).range(1_000..=1_000_000_000))]
    keys: u64,
    /// The rows of the largest tables of the measurements `backfills` and `lookups`.
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000", value_parser = clap::value_parser!(u64).range(3_000..=100_000_000))]
    rows: Vec<u64>,
    /// The limit of `beyond-memory` and `within-memory`, in MiB [default: 32 and 512].
    #[arg(long, value_parser = clap::value_parser!(u64).range(16..=1024))]
    memory: Option<u64>,
    /// How long `idle` lets its jobs settle, and how long it then measures.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    idle_seconds: u64,
    /// Keeps the figures of each query and engine, and skips those that it has. Each round needs a
    /// directory of its own.
    #[arg(long, value_name = "DIR")]
    resume: Option<PathBuf>,
    /// Keeps Flink's figures, so that it runs once for each query and input.
    #[arg(long, value_name = "DIR")]
    flink_cache: Option<PathBuf>,
    /// The broker's program.
    #[arg(long, value_name = "FILE", env = "THALWEG_BIN")]
    broker: PathBuf,
    /// The program to measure [default: the thalweg-flow beside this one].
    #[arg(long, value_name = "FILE")]
    worker: Option<PathBuf>,
}

impl Arguments {
    fn events(&self) -> u64 {
        self.events.unwrap_or(2_000_000)
    }
}

fn run(arguments: &Arguments) -> Result {
    let measurements = match &arguments.measurements[..] {
        [] => Measurement::value_variants(),
        chosen => chosen,
    };
    for measurement in measurements {
        let broker = Broker::start(arguments)?;
        match measurement {
            Measurement::Nexmark => {
                let events = arguments.events.unwrap_or(10_000_000);
                nexmark::compare(&broker, Suite::Standard(arguments.rate), events, arguments)?
            }
            Measurement::Simplified => {
                nexmark::compare(&broker, Suite::Simplified, arguments.events(), arguments)?
            }
            Measurement::Backfills => backfills::measure(&broker, &arguments.rows)?,
            Measurement::Start => operation::first_result(&broker)?,
            Measurement::Latency => latency::measure(broker, arguments)?,
            Measurement::MysqlCdc => mysql_cdc::measure(&broker, arguments.events() / 4)?,
            Measurement::Reread => mysql_cdc::reread(&broker, arguments.events() * 5)?,
            Measurement::Keys => operation::many_keys(&broker, arguments.keys)?,
            Measurement::BeyondMemory => {
                large_state::beyond_memory(&broker, arguments.memory.unwrap_or(32))?
            }
            Measurement::WithinMemory => {
                large_state::within_memory(&broker, arguments.memory.unwrap_or(512))?
            }
            Measurement::Lookups => serving::lookups(&broker, &arguments.rows)?,
            Measurement::Idle => serving::idle(&broker, arguments.idle_seconds)?,
            Measurement::Scans => scans::measure(&broker, arguments.events())?,
            Measurement::Windows => windows::measure(&broker, arguments.events())?,
            Measurement::Threads => threads::cpu_time(&broker, arguments)?,
            Measurement::Memory => threads::memory(&broker, arguments)?,
            Measurement::Functions => functions::measure(&broker, arguments.events())?,
            Measurement::Operators => operators::measure(&broker, arguments.events())?,
            Measurement::Connectors => connectors::measure(&broker, arguments.events())?,
            Measurement::Takeover => operation::takeover(&broker)?,
            Measurement::Standby => operation::standby(&broker, arguments.keys)?,
            Measurement::Upgrade => changes::upgrade(&broker, arguments.events() * 5)?,
            Measurement::Savepoint => changes::savepoint(&broker, arguments.keys)?,
            Measurement::MysqlSink => sinks::mysql(&broker, arguments.events() / 4)?,
            Measurement::SearchSink => sinks::search(&broker, arguments.events() / 10)?,
            Measurement::FileSink => sinks::files(&broker, arguments.events())?,
            Measurement::Iceberg => iceberg::measure(&broker, arguments.events())?,
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
