//! The sinks of SQL jobs, each from a topic of JSON rows and against a temporary server.

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use crate::broker::Broker;
use crate::job::{Input, Job};
use crate::process::{Process, cpu_seconds};
use crate::server::{output, script, serve};
use crate::{Result, figures};

const COLUMNS: &str =
    "id BIGINT, customer STRING, price DECIMAL(10, 2), item STRING, placed TIMESTAMP(3)";
const KEY: &str = ", PRIMARY KEY (id) NOT ENFORCED";
const SOURCE: &str =
    "'connector' = 'kafka', 'topic' = '{input}', 'properties.bootstrap.servers' = '{servers}',
    'format' = 'json', 'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = '{end}'";

fn curl(port: &str, path: &str) -> Command {
    let mut command = Command::new("curl");
    command.args([
        "-fsS",
        "--noproxy",
        "*",
        &format!("http://127.0.0.1:{port}/{path}"),
    ]);
    command
}

/// The topic that each job copies.
struct Orders<'a> {
    broker: &'a Broker,
    records: u64,
}

impl<'a> Orders<'a> {
    fn write(broker: &'a Broker, records: u64) -> Result<Self> {
        let order = |id: u64| {
            let (customer, price, millis) = (id % 10_000, id % 997, id % 1000);
            let text = format!(
                r#"{{"id":{id},"customer":"customer-{customer}","price":{price}.25,"item":"green tea","placed":"2026-03-01 12:00:00.{millis:03}"}}"#
            );
            (id, text)
        };
        broker.create("orders")?;
        broker.writer("orders")?.write((0..records).map(order))?;
        Ok(Self { broker, records })
    }

    /// Copies it to the table `copy`, which `table` declares, and prints the rates.
    fn copy(&self, case: &str, table: &str, server: Option<&Process>) -> Result {
        let text = format!(
            "CREATE TABLE orders ({COLUMNS}) WITH ({SOURCE}); {table}; INSERT INTO copy SELECT * FROM orders"
        );
        let job = Job::new(self.broker, &text, Input::Bounded("orders"))?;
        let server_seconds = || server.map_or(Ok(0.0), |it| cpu_seconds(&it.directory()));

        let (before, started) = (server_seconds()?, Instant::now());
        let (usage, broker_seconds) = self.broker.cpu_during(|| job.start("run")?.finish())?;
        let (records, server_seconds) = (self.records as f64, server_seconds()? - before);
        figures::of_worker(
            case,
            &[
                ("records_per_cpu_second", records / usage.cpu_seconds),
                (
                    "records_per_cpu_second_of_all",
                    records / (usage.cpu_seconds + broker_seconds + server_seconds),
                ),
                (
                    "records_per_second",
                    records / started.elapsed().as_secs_f64(),
                ),
            ],
        );
        job.discard()
    }

    /// Reads the table back.
    fn verify(&self, table: &str) -> Result {
        let path = self.broker.directory.path().join("verify.sql");
        std::fs::write(
            &path,
            format!(
                "SET 'execution.runtime-mode' = 'batch'; {table}; SELECT COUNT(*), SUM(id) FROM copy"
            ),
        )?;
        let mut worker = Command::new(&self.broker.worker);
        worker
            .env_clear()
            .current_dir(&self.broker.directory)
            .arg("run")
            .arg(path);
        let expected = format!("+I[{}, {}]", self.records, (0..self.records).sum::<u64>());
        expect(
            &output(worker.args(["--postgres", "off", "--arrow", "off"]))?,
            &expected,
        )
    }
}

fn expect(found: &str, expected: &str) -> Result {
    match found == expected {
        true => Ok(()),
        false => Err(format!("the copy has {found}, not {expected}").into()),
    }
}

pub(crate) fn mysql(broker: &Broker, records: u64) -> Result {
    let orders = Orders::write(broker, records)?;
    for case in ["MySQL", "MariaDB"] {
        let (flavor, port) = (
            case.to_lowercase(),
            thalweg_testkit::free_port()?.to_string(),
        );
        let schema = "CREATE DATABASE shop; CREATE TABLE shop.orders
            (id bigint PRIMARY KEY, customer varchar(40), price decimal(10, 2), item varchar(40), placed datetime(3))";
        let server = serve(
            broker,
            script("mysql.sh").args([&flavor, &flavor, &port]),
            script("mysql.sh").args(["client", &port, "-e", schema]),
        )?;

        let table = format!("CREATE TABLE copy ({COLUMNS}{KEY})
            WITH ('connector' = 'jdbc', 'url' = 'jdbc:mysql://root@127.0.0.1:{port}/shop', 'table-name' = 'orders')");
        orders.copy(case, &table, Some(&server))?;
        orders.verify(&table)?;
    }
    Ok(())
}

pub(crate) fn search(broker: &Broker, records: u64) -> Result {
    let (orders, port) = (
        Orders::write(broker, records)?,
        thalweg_testkit::free_port()?.to_string(),
    );
    let server = serve(
        broker,
        script("opensearch.sh").args(["search", &port]),
        curl(&port, "orders").arg("-XPUT"),
    )?;

    let table = format!(
        "CREATE TABLE copy ({COLUMNS}{KEY})
        WITH ('connector' = 'opensearch', 'hosts' = 'http://127.0.0.1:{port}', 'index' = 'orders')"
    );
    orders.copy("OpenSearch", &table, Some(&server))?;
    output(&mut curl(&port, "orders/_refresh"))?;
    expect(
        &output(&mut curl(&port, "_cat/count/orders?h=count"))?,
        &records.to_string(),
    )
}

pub(crate) fn files(broker: &Broker, records: u64) -> Result {
    let (orders, port) = (
        Orders::write(broker, records)?,
        thalweg_testkit::free_port()?.to_string(),
    );
    let caches = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let caches = caches.or_else(|| Some(std::env::home_dir()?.join(".cache")));
    let mut minio = Command::new(caches.unwrap_or_default().join("thalweg/minio/bin/minio"));
    minio
        .args([
            "server",
            "--quiet",
            "--address",
            &format!("127.0.0.1:{port}"),
            "minio",
        ])
        .envs([
            ("HOME", "."),
            ("MINIO_ROOT_USER", "admin"),
            ("MINIO_ROOT_PASSWORD", "benchmark"),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
        ]);
    let mut create = curl(&port, "bucket");
    create.args([
        "-XPUT",
        "--aws-sigv4",
        "aws:amz:us-east-1:s3",
        "-uadmin:benchmark",
    ]);
    let server = serve(
        broker,
        &mut minio,
        create.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]),
    )?;

    for (case, path, format) in [
        ("Parquet files", "parquet", "parquet"),
        ("Parquet in S3", "s3://bucket/parquet", "parquet"),
        ("JSON in S3", "s3://bucket/json", "json"),
    ] {
        let table = format!("SET 's3.endpoint' = 'http://127.0.0.1:{port}'; SET 's3.access-key' = 'admin'; SET 's3.secret-key' = 'benchmark';
            CREATE TABLE copy ({COLUMNS}) WITH ('connector' = 'filesystem', 'path' = '{path}', 'format' = '{format}')");
        orders.copy(case, &table, path.starts_with("s3:").then_some(&server))?;
        orders.verify(&table)?;
    }
    Ok(())
}
