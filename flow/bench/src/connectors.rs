//! The PostgreSQL sink and the CDC source, against a temporary PostgreSQL.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::broker::Broker;
use crate::job::flow;
use crate::process::Process;
use crate::{Result, figures};

const TIMEOUT: Duration = Duration::from_secs(600);
const POLL_PAUSE: Duration = Duration::from_millis(200);
const ROWS_PER_TRANSACTION: u64 = 100;
const SINK: &str =
    "meta: {name: sink, type: sql-sink, topic: orders, consumer: {offset: {start: beginning}}}
sql: {url: '{url}'}
transforms:
  - uses: infinyon/json-sql
    with:
      mapping:
        table: orders
        map-columns:
          id: {json-key: id, value: {type: bigint}}
          customer: {json-key: customer, value: {type: text}}
          price: {json-key: price, value: {type: numeric}}
          item: {json-key: item, value: {type: text}}
          placed: {json-key: placed, value: {type: timestamp}}";
const SOURCE: &str = "meta: {name: source, type: postgres-source, topic: changes}
postgres: {url: '{url}', tables: [orders]}";

pub(crate) struct Postgres {
    pub(crate) url: String,
    pub(crate) process: Process,
}

impl Postgres {
    pub(crate) fn start(broker: &Broker) -> Result<Self> {
        let port = thalweg_testkit::free_port()?;
        let mut script = Command::new(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../scripts/postgres.sh"
        ));
        script
            .arg(broker.directory.path().join("postgres"))
            .arg(port.to_string());
        let server = Self {
            url: format!("postgresql://postgres@127.0.0.1:{port}/postgres"),
            process: Process::spawn(&mut script)?,
        };
        server.wait_for("SELECT 1", 1, &server.process)?;
        server.sql("CREATE TABLE orders (id bigint PRIMARY KEY, customer text, price numeric, item text, placed timestamp)")?;
        Ok(server)
    }

    pub(crate) fn sql(&self, sql: &str) -> Result<String> {
        let output = Command::new("psql")
            .args(["-XqAt", "-d", &self.url, "-c", sql])
            .output()?;
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout)?.trim().to_owned()),
            false => Err(String::from_utf8(output.stderr)?.into()),
        }
    }

    /// Waits until a query gives this number, for which `process` has to work.
    fn wait_for(&self, sql: &str, number: u64, process: &Process) -> Result {
        let started = Instant::now();
        while self.sql(sql).ok() != Some(number.to_string()) {
            if process.peak_mib().is_none() || started.elapsed() > TIMEOUT {
                return process.fail(format!("`{sql}` did not give {number}"));
            }
            std::thread::sleep(POLL_PAUSE);
        }
        Ok(())
    }
}

/// Runs a connector until `wait` returns, and prints its rate.
fn run(broker: &Broker, what: &str, records: u64, wait: impl FnOnce(&Process) -> Result) -> Result {
    let (started, job) = (Instant::now(), flow(broker, &["run", "connector.yaml"])?);
    wait(&job)?;
    let per_second = records as f64 / started.elapsed().as_secs_f64();
    let rate = records as f64 / job.stop()?.cpu_seconds;
    figures::of_worker(
        what,
        &[
            ("records_per_cpu_second", rate),
            ("records_per_second", per_second),
        ],
    );
    Ok(())
}

pub(crate) fn measure(broker: &Broker, records: u64) -> Result {
    let (server, records) = (
        Postgres::start(broker)?,
        records - records % ROWS_PER_TRANSACTION,
    );
    let path = broker.directory.path().join("connector.yaml");
    let order = |id: u64| {
        let text = format!(
            r#"{{"id":{id},"customer":"customer-{}","price":3.25,"item":"green tea","placed":"2026-03-01T12:00:00Z"}}"#,
            id % 10_000
        );
        (id, text)
    };
    broker.create("orders")?;
    broker.create("changes")?;
    broker.writer("orders")?.write((0..records).map(order))?;
    std::fs::write(&path, SINK.replace("{url}", &server.url))?;
    run(broker, "PostgreSQL sink with json-sql", records, |job| {
        server.wait_for(
            "SELECT sum(next_offset) FROM thalweg_flow_offsets",
            records,
            job,
        )
    })?;
    server.wait_for("SELECT count(*) FROM orders", records, &server.process)?;

    std::fs::write(&path, SOURCE.replace("{url}", &server.url))?;
    let mut reader = broker.reader("changes");
    let mut read_all = |job: &Process| {
        let mut sum = 0;
        let taken = reader.take(records, |value| {
            let envelope = serde_json::from_slice::<serde_json::Value>(value).unwrap_or_default();
            sum += envelope["after"]["id"].as_u64().unwrap_or_default();
        });
        taken.or_else(|cause| job.fail(cause))?;
        match sum == records * (records - 1) / 2 {
            true => Ok(()),
            false => job.fail("the changes are wrong"),
        }
    };
    run(broker, "CDC snapshot", records, &mut read_all)?;
    server.sql(&format!(
        "DO $$ BEGIN FOR low IN 0..{records} - 1 BY {ROWS_PER_TRANSACTION} LOOP
            UPDATE orders SET price = 4 WHERE id BETWEEN low AND low + {ROWS_PER_TRANSACTION} - 1; COMMIT;
        END LOOP; END $$"
    ))?;
    run(broker, "CDC stream", records, read_all)?;
    server.process.stop().map(drop)
}
