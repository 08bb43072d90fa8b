//! `thalweg-flow`, alone and beside Apache Flink. The program in `flow/bench` runs the jobs and
//! checks their results.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use thalweg_testkit::Process;

use super::{Entry, Suite};
use crate::bench::generator::output;
use crate::bench::metric::{Metric, Sample};
use crate::bench::outcome::{Case, Outcome, Series};
use crate::bench::programs::{self, Program};
use crate::bench::session::Session;
use crate::paths;

pub(in crate::bench) const SUITE: Suite = Suite {
    name: "worker",
    title: "Stream processing",
    method: include_str!("worker.md"),
    is_charted: true,
    scenarios: || SCENARIOS.to_vec(),
    run,
};

const WORKER: &str = "thalweg-flow";
const OLDER_WORKER: &str = "older thalweg-flow";
const FLINK: &str = "Flink";
const FLINK_ON_ROCKSDB: &str = "Flink on RocksDB";
const ON_POSTGRES: [&str; 4] = ["connectors", "backfills", "lookups", "idle"];

const SCENARIOS: [Entry; 27] = [
    Entry::new(
        "nexmark",
        "The 23 queries of the standard Nexmark that Flink runs",
    ),
    Entry::new(
        "simplified",
        "Twelve of Nexmark's queries on simpler events, 10,000 for each second of event time, and \
         with q7 as an interval join. These figures cannot be compared with published ones",
    ),
    Entry::new(
        "start",
        "From starting a new GROUP BY job until its first committed result is read; five jobs",
    ),
    Entry::new(
        "latency",
        "From when an event is due until a `read_committed` consumer has its result. Events flow \
         for 20 s, at a tenth of the query's events per CPU second",
    ),
    Entry::new(
        "keys",
        "GROUP BY over more scattered keys than fit in memory. The first fortieth of them come \
         again at the end",
    ),
    Entry::new(
        "beyond-memory",
        "Jobs between two topics with ten times as much state as `--memory`, beside the same jobs \
         with a limit that holds it all. Every third record has a new key. The others have an \
         earlier one, either evenly or skewed as in Zipf's law. The small keys take ten times the \
         limit in the cache, and far less when stored",
    ),
    Entry::new(
        "within-memory",
        "The jobs of `beyond-memory` with stored state of 40 % of `--memory`",
    ),
    Entry::new(
        "scans",
        "The shell queries JSON bids in four partitions, and DuckDB the same records in a file, on \
         one thread. CPU time counts from start to exit",
    ),
    Entry::new(
        "lookups",
        "One `psql` session sends 200 queries for a key or a range of keys, 10 s after a first \
         query has copied the table to the worker",
    ),
    Entry::new(
        "idle",
        "One worker runs thirty views of a captured table, and is measured for 100 s after 100 s \
         without a change. The writes are the record batches in the topics of jobs and tables",
    ),
    Entry::new(
        "backfills",
        "New views over captured tables with `--memory 256MB`, beside the same statements as \
         queries: a share, a rank, a scalar subquery and the 22 shapes of TPC-H",
    ),
    Entry::new(
        "windows",
        "Views of a count and a sum in windows that are updated, beside the same views with a \
         watermark. There are 1,000 JSON clicks in each second of event time, on 1,000 pages",
    ),
    Entry::new(
        "threads",
        "Nexmark queries with `--threads 1` and `--threads 2`",
    ),
    Entry::new(
        "memory",
        "The Nexmark queries with the most state, and a join with 200 matches for each row, under \
         two values of `--memory`. A job that exceeds its limit by more than 100 MiB \
         fails the scenario",
    ),
    Entry::new(
        "takeover",
        "From `kill -9` of a worker with a million keys until a worker without local state \
         commits a result. The session timeout is 6 s",
    ),
    Entry::new(
        "standby",
        "From SIGTERM or SIGKILL of a worker until its standby commits a result, with a twentieth \
         of the keys and with all. The session timeout is 6 s",
    ),
    Entry::new(
        "upgrade",
        "A second process adds `COUNT(*)` to a running sum over five times the events, ten for \
         each key, and another adds a `HAVING`. The time is the longest from a new row to its result",
    ),
    Entry::new(
        "savepoint",
        "The command that takes a savepoint of a running job. The time is the longest from a new \
         row to its result",
    ),
    Entry::new(
        "mysql-sink",
        "A SQL job upserts a quarter of the records, as rows of five columns, from JSON into MySQL \
         and into MariaDB. The servers are the broker and the database",
    ),
    Entry::new(
        "search-sink",
        "A SQL job upserts a tenth of the records, as rows of five columns, from JSON into an \
         OpenSearch that has just started. The servers are the broker and OpenSearch",
    ),
    Entry::new(
        "file-sink",
        "A SQL job writes rows of five columns from JSON to local Parquet files, and to Parquet \
         and JSON objects. The servers are the broker and MinIO",
    ),
    Entry::new(
        "iceberg",
        "`iceberg-sink` writes JSON orders of about 240 bytes and ten values to a table in a \
         directory, with Zstandard. Consecutive orders go to different partitions. It commits \
         every 15 s, and must stay within `--memory`",
    ),
    Entry::new(
        "functions",
        "A Java function masks a card's number in each JSON record between two topics. CPU time \
         includes the JVM that finds the function's types and the one that runs it, from their start",
    ),
    Entry::new(
        "operators",
        "The dataflow of `thalweg-flow new dataflow` in each language: it decodes a JSON order of \
         about 90 bytes, adds it to one of 10,000 rows of state, and writes the total. Python and \
         JavaScript get a quarter of the records. CPU time includes child processes, but not \
         compiling. The first result is that of new code after an edit under `run --watch`",
    ),
    Entry::new(
        "mysql-cdc",
        "A SQL job copies a quarter of the records, as rows of five columns, from MySQL over TLS \
         to a topic of JSON: as a snapshot, and then as updates in transactions of 100 rows. The \
         servers are the broker and the database",
    ),
    Entry::new(
        "reread",
        "A SQL job copies a MySQL table of five times the records to a topic, and then reads the \
         unchanged table again. That must write no row, and stay within the default `--memory`",
    ),
    Entry::new(
        "connectors",
        "Rows of five columns go from JSON through `json-sql` and the `sql-sink` into PostgreSQL, \
         come back through a CDC snapshot, and then as updates in transactions of 100 rows. CPU \
         time is without the database's",
    ),
];

/// A line of output from `flow-bench`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Worker {
        case: String,
        figures: Sample,
    },
    Variant {
        name: String,
        case: String,
        figures: Sample,
    },
    Note(String),
}

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    let options = session.options;
    let worker = programs::named_or_built(options.worker.as_deref(), "flow-worker", WORKER)?;
    let driver =
        programs::named_or_built(options.flow_bench.as_deref(), "flow-bench", "flow-bench")?;
    session.record_program("`thalweg-flow`", Program::read(&worker)?);

    // A failed scenario does not stop the others.
    let mut failed = Vec::new();
    for &name in names {
        let mut outcome = empty_outcome(session, name);
        if let Err(error) = measure(session, &driver, &worker, &mut outcome) {
            eprintln!("{name} failed: {error:#}");
            failed.push(name);
            let note = "**The scenario failed, so its figures are incomplete.**";
            outcome.notes.push(note.to_owned());
        }
        if !outcome.cases.is_empty() {
            session.record(outcome)?;
        }
    }
    ensure!(failed.is_empty(), "failed scenarios: {}", failed.join(", "));
    Ok(())
}

/// Adds the figures of all rounds to `outcome`, which keeps those from before a failure.
fn measure(
    session: &Session<'_>,
    driver: &Path,
    worker: &Path,
    outcome: &mut Outcome,
) -> Result<()> {
    let name = outcome.scenario.clone();
    let name = name.as_str();
    let mut workers = vec![(WORKER, worker.to_owned())];
    let mut systems = match name {
        "nexmark" => vec![FLINK, FLINK_ON_ROCKSDB, WORKER],
        "simplified" => vec![FLINK, WORKER],
        "beyond-memory" => vec!["in memory", "beyond memory"],
        "within-memory" => vec!["in memory", "packed"],
        "scans" => vec!["DuckDB", WORKER],
        "backfills" => vec!["query", "view"],
        "windows" => vec!["watermark", "updating"],
        "threads" => vec!["1 thread", "2 threads"],
        "memory" => vec!["1 thread", "4 threads"],
        _ => vec![WORKER],
    };
    if matches!(name, "nexmark" | "simplified") {
        session.record_program("Apache Flink", Program::flink()?);
        session.record_program("Java", Program::java()?);
    }
    if name.ends_with("-sink") || name == "scans" {
        output(Command::new(paths::workspace_root().join("scripts/setup.sh")).arg("connectors"))?;
    }
    if let ("keys", Some(older)) = (name, older_worker(session)?) {
        session.record_program("older `thalweg-flow`", Program::read(&older)?);
        systems.insert(0, OLDER_WORKER);
        workers.push((OLDER_WORKER, older));
    }
    if ON_POSTGRES.contains(&name) {
        output(Command::new(paths::workspace_root().join("scripts/setup.sh")).arg("postgres"))?;
    } else if matches!(name, "mysql-cdc" | "reread") {
        output(Command::new(paths::workspace_root().join("scripts/setup.sh")).arg("mysql"))?;
        outcome.details.push(Metric::RecordsPerSecond);
    }

    for round in 1..=rounds(session) {
        for (label, binary) in &workers {
            let mut command = command(session, driver, binary, name)?;
            if let Some(directory) = &session.options.resume {
                command
                    .arg("--resume")
                    .arg(directory.join(format!("round-{round}")));
            }
            for_each_line(command, |line| add(outcome, &systems, label, line))?;
        }
        workers.reverse();
    }
    Ok(())
}

fn rounds(session: &Session<'_>) -> u32 {
    session.options.rounds.unwrap_or(1).max(1)
}

pub(super) fn older_worker(session: &Session<'_>) -> Result<Option<PathBuf>> {
    let options = session.options;
    let sibling = options
        .before
        .as_ref()
        .map(|broker| broker.with_file_name(WORKER));
    let sibling = sibling.filter(|path| path.is_file());
    let named = options.before_worker.as_ref().or(sibling.as_ref());
    named.map(|path| programs::existing(path)).transpose()
}

/// An outcome that has its conditions, but no figures yet.
fn empty_outcome(session: &Session<'_>, name: &str) -> Outcome {
    let (options, mut outcome) = (session.options, Outcome::default());
    name.clone_into(&mut outcome.scenario);

    let conditions = &mut outcome.conditions;
    conditions.push(format!("rounds: {}", rounds(session)));
    match name {
        "keys" | "standby" | "savepoint" => conditions.push(format!("keys: {}", options.keys)),
        "start" | "takeover" | "backfills" | "lookups" | "idle" => {}
        "beyond-memory" | "within-memory" => {
            conditions.push(format!("`--memory`: {} MiB", memory(session, name)));
        }
        _ => conditions.push(format!("events: {}", events(session, name))),
    }
    if matches!(name, "nexmark" | "threads" | "memory") {
        conditions.push(format!(
            "events per second of event time: {}",
            options.event_rate
        ));
    }
    if matches!(name, "nexmark" | "simplified") && options.flink_cache.is_some() {
        conditions.push("Flink's figures may come from `--flink-cache`".to_owned());
    }

    if name == "connectors" || name.ends_with("-sink") {
        outcome.details.push(Metric::RecordsPerSecond);
    } else if name == "threads" {
        outcome.details.push(Metric::BusiestThreadPercent);
    }
    outcome
}

fn memory(session: &Session<'_>, name: &str) -> u64 {
    let default = if name == "within-memory" { 512 } else { 32 };
    session.options.memory.unwrap_or(default)
}

fn events(session: &Session<'_>, name: &str) -> u64 {
    let default = if name == "nexmark" {
        10_000_000
    } else {
        2_000_000
    };
    session.options.events.unwrap_or(default)
}

fn command(session: &Session<'_>, driver: &Path, worker: &Path, name: &str) -> Result<Command> {
    let (options, mut command) = (session.options, Command::new(driver));
    command.arg(name);
    command.arg("--broker").arg(session.broker()?);
    command.arg("--worker").arg(worker);
    command.arg(format!("--events={}", events(session, name)));
    command.arg(format!("--memory={}", memory(session, name)));
    command.args(options.rows.iter().map(|it| format!("--rows={it}")));
    command.arg(format!("--rate={}", options.event_rate));
    command.arg(format!("--keys={}", options.keys));
    command.args(
        options
            .queries
            .iter()
            .map(|query| format!("--queries={query}")),
    );

    if let Some(directory) = &options.flink_cache {
        command.arg("--flink-cache").arg(directory);
    }
    // PostgreSQL and OpenSearch may run as another user, who cannot access the cache folder.
    if !ON_POSTGRES.contains(&name) && name != "search-sink" {
        command.env("TMPDIR", session.home);
    }
    command.env(
        "CARGO_MANIFEST_DIR",
        paths::workspace_root().join("flow/bench"),
    );
    Ok(command)
}

/// Runs the program, and shows its lines as they come.
fn for_each_line(mut command: Command, mut on_line: impl FnMut(Line) -> Result<()>) -> Result<()> {
    let mut process = Process::spawn(command.stdout(Stdio::piped()))?;
    let stdout = process.stdout().take().context("no pipe from flow-bench")?;
    for text in BufReader::new(stdout).lines() {
        let text = text?;
        eprintln!("{text}");
        on_line(serde_json::from_str(&text).context("cannot parse a line of flow-bench")?)?;
    }
    let status = process.wait()?;
    ensure!(status.success(), "flow-bench ended with {status}");
    Ok(())
}

/// Adds one output line to the outcome. `worker` is the label of the worker build that ran.
fn add(outcome: &mut Outcome, systems: &[&str], worker: &str, line: Line) -> Result<()> {
    let (system, name, figures) = match line {
        Line::Worker { case, figures } => (worker.to_owned(), case, figures),
        Line::Variant {
            name,
            case,
            figures,
        } => (name, case, figures),
        Line::Note(note) => {
            if !outcome.notes.contains(&note) {
                outcome.notes.push(note);
            }
            return Ok(());
        }
    };

    let known = outcome.cases.iter().position(|case| case.name == name);
    let case = known.unwrap_or_else(|| {
        let series = systems.iter().map(|system| Series::new(system)).collect();
        outcome.cases.push(Case { name, series });
        outcome.cases.len() - 1
    });

    let index = systems.iter().position(|&known| known == system);
    let index = index.with_context(|| format!("unexpected figures of {system}"))?;
    outcome.cases[case].series[index].push(figures);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_cases_with_a_series_for_each_engine() {
        let mut outcome = Outcome::default();
        for text in [
            r#"{"variant":{"name":"Flink","case":"q0","figures":{"cpu_seconds":6}}}"#,
            r#"{"worker":{"case":"q0","figures":{"cpu_seconds":1.5}}}"#,
            r#"{"variant":{"name":"Flink","case":"q13","figures":{"cpu_seconds":7}}}"#,
            r#"{"note":"q13 is refused."}"#,
            r#"{"note":"q13 is refused."}"#,
        ] {
            let line = serde_json::from_str(text).unwrap();
            add(&mut outcome, &[FLINK, WORKER], WORKER, line).unwrap();
        }
        let series = outcome.cases.iter().flat_map(|case| &case.series);
        let values = Vec::from_iter(series.map(|series| series.values(Metric::CpuSeconds)));
        assert_eq!(values, [vec![6.0], vec![1.5], vec![7.0], vec![]]);
        assert_eq!(outcome.notes, ["q13 is refused."]);
    }
}
