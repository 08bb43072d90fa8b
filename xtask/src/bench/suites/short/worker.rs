//! The worker's jobs and queries in the short benchmark.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde::Deserialize;
use thalweg_testkit::Pid;

use super::{record, scaled};
use crate::bench::callgrind::Counted;
use crate::bench::deployment::{Deployment, Topology};
use crate::bench::generator::output;
use crate::bench::metric::{Metric, Sample};
use crate::bench::options::Subject;
use crate::bench::programs::{self, Program};
use crate::bench::rounds::Rounds;
use crate::bench::session::Session;
use crate::bench::suites::worker::older_worker;

const ROUNDS: u32 = 3;
const SMALL_ROWS: u64 = 1_000;
const COUNTED_ROWS: u64 = 20_000;
const TIMED_ROWS: u64 = 300_000;

/// A statement on the events, in which `price` is `id % 100`, and `customer` is `id % 1000`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Job {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    kind: Kind,
    select: &'static str,
    /// The key of the result to which an event adds its price.
    key_of: fn(u64) -> Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Query,
    Job,
    /// A job with little memory. Its instructions are not counted, since few rows would fit.
    LargeState,
}

pub(super) const JOBS: [Job; 6] = [
    Job {
        name: "filter",
        description: "A job keeps one in a hundred JSON events",
        kind: Kind::Job,
        select: "SELECT id, price, note FROM events WHERE price = 7",
        key_of: |id| (id % 100 == 7).then_some(id),
    },
    Job {
        name: "aggregate",
        description: "A job keeps the totals of 1,000 customers",
        kind: Kind::Job,
        select: "SELECT customer, SUM(price), '' FROM events GROUP BY customer",
        key_of: |id| Some(id % 1000),
    },
    Job {
        name: "window",
        description: "A job adds up windows of 1,000 events",
        kind: Kind::Job,
        select: "SELECT MIN(id), SUM(price), '' \
                 FROM TABLE(TUMBLE(TABLE events, DESCRIPTOR(ts), INTERVAL '1' SECOND)) \
                 GROUP BY window_start, window_end",
        key_of: |id| Some(id - id % 1000),
    },
    Job {
        name: "join",
        description: "A job joins a tenth of the events with 1,000 others",
        kind: Kind::Job,
        select: "SELECT a.id, a.price, b.note FROM events a JOIN events b ON a.customer = b.id \
                 WHERE a.price < 10 AND b.id < 1000",
        key_of: |id| (id % 100 < 10).then_some(id),
    },
    Job {
        name: "large-state",
        description: "A job with 32 MB of memory keeps a total and a text for 100,000 keys",
        kind: Kind::LargeState,
        select: "SELECT MOD(id, 100000), SUM(price), LAST_VALUE(note) FROM events GROUP BY MOD(id, 100000)",
        key_of: |id| Some(id % 100_000),
    },
    Job {
        name: "query",
        description: "A query groups the events by customer",
        kind: Kind::Query,
        select: "SELECT customer AS k, CAST(sum(price) AS BIGINT) AS v FROM {input} GROUP BY 1",
        key_of: |id| Some(id % 1000),
    },
];

#[derive(Debug, Deserialize)]
struct Row {
    k: u64,
    v: u64,
}

/// The broker that all runs share.
#[derive(Debug)]
struct Bench<'a> {
    session: &'a Session<'a>,
    binary: &'a Path,
    broker: Deployment,
    inputs: BTreeSet<u64>,
    runs: u32,
}

pub(super) fn compare(session: &Session<'_>, jobs: &[&Job]) -> Result<()> {
    let named = session.options.worker.as_deref();
    let current = programs::named_or_built(named, "flow-worker", "thalweg-flow")?;
    let older = older_worker(session)?.map(|binary| ("older `thalweg-flow`", binary));
    let workers: Vec<(&str, PathBuf)> = older
        .into_iter()
        .chain([("`thalweg-flow`", current)])
        .collect();
    let mut counters = Vec::new();
    for (index, (label, binary)) in workers.iter().enumerate() {
        session.record_program(label, Program::read(binary)?);
        counters.push(Counted::new(
            binary,
            &session.home.join(format!("worker-{index}")),
            false,
        )?);
    }

    let mut bench = Bench {
        session,
        binary: session.broker()?,
        broker: session.prepare(0, &session.contender(Subject::Thalweg)?, Topology::Single)?,
        inputs: BTreeSet::new(),
        runs: 0,
    };
    bench.broker.start()?;

    for job in jobs {
        let mut counts = Vec::new();
        for counted in counters.iter().filter(|_| job.kind != Kind::LargeState) {
            let count = per_row(scaled(session, COUNTED_ROWS), |rows| {
                bench.run(job, &counted.script, rows)?;
                Ok(counted.take()?.all)
            })?;
            counts.push(Sample::from([(Metric::InstructionsPerRecord, count)]));
        }

        let labels = workers.iter().map(|(label, _)| (*label).to_owned());
        let rounds = Rounds::new(session, job.name, ROUNDS).without_probes();
        let outcome = rounds.alternate(labels, |index, _| {
            let run = |rows| bench.run(job, &workers[index].1, rows);
            let seconds = per_row(scaled(session, TIMED_ROWS), run)?;
            Ok(Sample::from([(Metric::CpuMicrosPerRecord, seconds * 1e6)]).into())
        })?;
        record(session, outcome, counts)?;
    }
    Ok(())
}

/// What each of `rows` further rows adds to the cost of a small run.
fn per_row(rows: u64, mut cost: impl FnMut(u64) -> Result<f64>) -> Result<f64> {
    let small = cost(SMALL_ROWS)?;
    Ok((cost(SMALL_ROWS + rows)? - small) / rows as f64)
}

impl Bench<'_> {
    fn command(&self, program: &Path, args: &[&str]) -> Command {
        let mut command = Command::new(program);
        command
            .args(args)
            .args(["-b", &self.broker.address.to_string()]);
        command.current_dir(self.session.home);
        command
    }

    fn thalweg(&self, line: &str) -> Result<String> {
        output(&mut self.command(self.binary, &Vec::from_iter(line.split(' '))))
    }

    /// The name of a topic with this many events.
    fn input(&mut self, rows: u64) -> Result<String> {
        let topic = format!("events_{rows}");
        if self.inputs.insert(rows) {
            let mut lines = String::new();
            for id in 0..rows {
                let (customer, price) = (id % 1000, id % 100);
                writeln!(
                    lines,
                    r#"{{"id":{id},"customer":{customer},"price":{price},"note":"n{id:080}"}}"#
                )?;
            }
            fs::write(self.session.home.join("events.txt"), lines)?;
            self.thalweg(&format!("topic create {topic} --partitions 1"))?;
            self.thalweg(&format!("produce {topic} --file events.txt"))?;
        }
        Ok(topic)
    }

    /// Runs the statement, checks its result, and returns the worker's CPU seconds.
    fn run(&mut self, job: &Job, worker: &Path, rows: u64) -> Result<f64> {
        self.runs += 1;
        let (name, input) = (format!("run-{}", self.runs), self.input(rows)?);
        let mut command = if job.kind == Kind::Query {
            let query = job.select.replace("{input}", &input);
            self.command(worker, &["sql", "--output", "json", "--execute", &query])
        } else {
            let tables = include_str!("tables.sql")
                .replace("{input}", &input)
                .replace("{name}", &name)
                .replace("{servers}", &self.broker.address.to_string());
            let script = format!("{tables}INSERT INTO results {};", job.select);
            fs::write(self.session.home.join("job.sql"), script)?;
            self.thalweg(&format!("topic create {name} --partitions 1"))?;
            let memory = if job.kind == Kind::LargeState {
                "32MB"
            } else {
                "512MB"
            };
            self.command(
                worker,
                &["run", "job.sql", "--name", &name, "--memory", memory],
            )
        };

        // The CPU time of a process includes that of the children for which it has waited.
        let own = Pid::new(i32::try_from(std::process::id())?)?;
        let before = own.usage()?.cpu_seconds;
        let mut result = output(&mut command)?;
        let seconds = own.usage()?.cpu_seconds - before;

        if job.kind != Kind::Query {
            result = self.thalweg(&format!("consume {name} --from-beginning --committed"))?;
            self.thalweg(&format!("topic delete {name} --yes"))?;
        }
        job.check(rows, &result)?;
        Ok(seconds)
    }
}

impl Job {
    fn check(&self, rows: u64, json_lines: &str) -> Result<()> {
        let mut expected = BTreeMap::new();
        for (id, key) in (0..rows).filter_map(|id| Some((id, (self.key_of)(id)?))) {
            *expected.entry(key).or_insert(0) += id % 100;
        }
        let mut found = BTreeMap::new();
        for row in serde_json::Deserializer::from_str(json_lines).into_iter() {
            let Row { k, v } = row?;
            found.insert(k, v);
        }
        ensure!(
            found == expected,
            "{} has a wrong result on {rows} rows",
            self.name
        );
        Ok(())
    }
}
