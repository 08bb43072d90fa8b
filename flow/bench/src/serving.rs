//! The cost of a lookup by key, and of views that have nothing to do.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::backfills::capture;
use crate::broker::Broker;
use crate::connectors::Postgres;
use crate::job::flow;
use crate::process::{Process, cpu_seconds};
use crate::{Result, figures, server};

const QUERIES: u64 = 200;
const COMPACTION_TIME: Duration = Duration::from_secs(10);
const IDLE_VIEWS: u64 = 30;
const SECONDS_PER_DAY: f64 = 86_400.0;

/// A worker that serves the PostgreSQL protocol.
struct Worker {
    process: Process,
    url: String,
}

impl Worker {
    fn start(broker: &Broker) -> Result<Self> {
        let address = format!("127.0.0.1:{}", thalweg_testkit::free_port()?);
        let process = flow(
            broker,
            &["worker", "--postgres-writes", "on", "--postgres", &address],
        )?;
        process.await_log("is ready")?;
        Ok(Self {
            process,
            url: format!("postgresql://bench@{address}/thalweg"),
        })
    }

    /// Runs statements one by one in one session, and returns their rows.
    fn run(&self, statements: impl IntoIterator<Item = String>) -> Result<String> {
        let mut psql = Command::new("psql");
        psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", &self.url]);
        server::output(psql.args(statements.into_iter().map(|it| format!("--command={it}"))))
    }

    /// Returns the result of `work`, and the CPU seconds of the worker and of the broker meanwhile.
    fn cpu_during<T>(
        &self,
        broker: &Broker,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<(T, [f64; 2])> {
        let before = cpu_seconds(&self.process.directory())?;
        let (done, of_broker) = broker.cpu_during(work)?;
        Ok((
            done,
            [cpu_seconds(&self.process.directory())? - before, of_broker],
        ))
    }
}

/// Fills and captures a table. Returns its connector, and its name in queries.
fn accounts(broker: &Broker, database: &Postgres, rows: u64) -> Result<(Process, String)> {
    let name = format!("accounts{rows}");
    database.sql(&format!(
        "CREATE TABLE {name} (id int PRIMARY KEY, owner text, balance int);
         INSERT INTO {name} SELECT i, md5(i::text), i * 2 FROM generate_series(0, {rows} - 1) i"
    ))?;
    let source = capture(broker, database, &name, &[&name])?;
    Ok((source, format!(r#"typed."{name}.public.{name}""#)))
}

pub(crate) fn lookups(broker: &Broker, sizes: &[u64]) -> Result {
    let (database, worker) = (Postgres::start(broker)?, Worker::start(broker)?);
    for &rows in sizes {
        let ((source, table), view) = (accounts(broker, &database, rows)?, format!("view{rows}"));
        worker.run([format!(
            "CREATE MATERIALIZED VIEW {view} AS SELECT * FROM {table}"
        )])?;
        for (kind, name) in [("captured table", &table), ("view", &view)] {
            // The first query copies the table to the worker, whose store then compacts it.
            worker.run([format!("SELECT * FROM {name} WHERE id = 0")])?;
            std::thread::sleep(COMPACTION_TIME);
            for (shape, width) in [("one key", 1), ("ten keys", 10)] {
                let firsts = (0..QUERIES).map(|at| at * rows / QUERIES);
                let query = |id: u64| match width {
                    1 => format!("SELECT balance FROM {name} WHERE id = {id}"),
                    _ => format!(
                        "SELECT balance FROM {name} WHERE id BETWEEN {id} AND {}",
                        id + width - 1
                    ),
                };
                let (found, seconds) =
                    worker.cpu_during(broker, || worker.run(firsts.clone().map(query)))?;
                let expected = firsts
                    .flat_map(|id| id..id + width)
                    .map(|id| (id * 2).to_string());
                if !found.lines().eq(expected) {
                    return Err(format!("the lookups in {name} gave wrong rows").into());
                }
                let [own, of_broker] = seconds.map(|it| it * 1e3 / QUERIES as f64);
                figures::of_worker(
                    &format!("{shape}, {kind}, {rows} rows"),
                    &[
                        ("cpu_ms_per_query", own),
                        ("broker_cpu_ms_per_query", of_broker),
                    ],
                );
            }
        }
        source.stop()?;
    }
    worker.process.stop()?;
    database.process.stop().map(drop)
}

pub(crate) fn idle(broker: &Broker, seconds: u64) -> Result {
    let (database, worker) = (Postgres::start(broker)?, Worker::start(broker)?);
    let (source, table) = accounts(broker, &database, 100)?;
    let query = |at| format!("SELECT id % {at} AS k, sum(balance) AS v FROM {table} GROUP BY 1");
    worker.run(
        (1..=IDLE_VIEWS).map(|at| format!("CREATE MATERIALIZED VIEW view{at} AS {}", query(at))),
    )?;
    source.stop()?;
    database.process.stop()?;
    let time = Duration::from_secs(seconds);
    std::thread::sleep(time);

    let (started, bytes) = (Instant::now(), broker.stored_bytes()?);
    let (wake_ups, [own, of_broker]) = worker.cpu_during(broker, || {
        let before = worker.process.wake_ups()?;
        std::thread::sleep(time);
        Ok(worker.process.wake_ups()? - before)
    })?;
    let days = started.elapsed().as_secs_f64() / SECONDS_PER_DAY;
    figures::of_worker(
        "",
        &[
            ("idle_cpu_percent", 100.0 * own / seconds as f64),
            (
                "broker_idle_cpu_percent",
                100.0 * of_broker / seconds as f64,
            ),
            ("wake_ups_per_second", wake_ups / seconds as f64),
            (
                "megabytes_per_day",
                (broker.stored_bytes()? - bytes) as f64 / 1e6 / days,
            ),
        ],
    );
    worker.process.stop().map(drop)
}
