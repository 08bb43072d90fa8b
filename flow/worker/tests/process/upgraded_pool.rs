//! The tables, views and jobs of a pool of release 0.6.0 continue with exact results, and nothing is
//! computed again, so their input may have expired.
//!
//! `job_format_5_pool.tar.gz` holds the broker's directory and the worker's state after the first
//! step. With `FLOW_RELEASED_BIN` set to that release's worker and `THALWEG_BIN` to its broker, the
//! test records it again. With `FLOW_PREVIOUS_BIN`, that worker joins the pool and takes the last
//! step, as it may in a rolling upgrade.

use std::ffi::OsString;
use std::process::Command;

use serde_json::Value;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, batches, record};
use crate::harness::{FREE_QUERY_PORTS, Process, Workspace, wait_until};
use crate::upgrade::{manifest_of, tar};

const ARCHIVE: &str = "5_pool";

const TABLES: &str = "
    CREATE TABLE shops (name TEXT PRIMARY KEY, city TEXT);
    CREATE TABLE orders (id INT PRIMARY KEY, shop TEXT, cents INT, price NUMERIC(10, 2), due TIMESTAMPTZ);
    CREATE TABLE notes (note TEXT);
    CREATE VIEW northern AS SELECT id, cents FROM orders WHERE shop = 'north'";

/// The statements of each step, and the seconds of its clicks.
const STEPS: [(&str, &[i64]); 3] = [
    (
        "INSERT INTO shops VALUES ('north', 'Oslo'), ('south', 'Rome');
        INSERT INTO orders VALUES (1, 'north', 450, 0.10, '2001-01-01'), (2, 'south', 300, 0.20, '2999-01-01'),
            (3, 'north', 250, 1.25, '2999-01-01'), (4, 'south', 50, 2.50, '2999-01-01');
        INSERT INTO notes VALUES ('a'), ('a')",
        &[1, 2, 61, 70],
    ),
    (
        "INSERT INTO orders VALUES (5, 'south', 900, 0.05, '2999-01-01'), (6, 'south', 10, 1, '2002-01-01');
        UPDATE orders SET cents = 150, due = '2998-01-01' WHERE id = 1; DELETE FROM orders WHERE id = 2;
        UPDATE shops SET city = 'Bergen' WHERE name = 'north'; INSERT INTO notes VALUES ('b')",
        &[80, 130],
    ),
    ("DELETE FROM orders WHERE id >= 5; INSERT INTO notes VALUES ('a')", &[200]),
];

/// The name and the query of each materialized view, and its rows after each step.
const VIEWS: [(&str, &str, [&str; 3]); 12] = [
    (
        "large",
        "SELECT id, cents FROM orders WHERE cents > 200",
        ["1,450 2,300 3,250", "3,250 5,900", "3,250"],
    ),
    (
        "revenue",
        "SELECT shop, count(*) AS n, sum(cents) AS cents, sum(price) AS price, round(avg(cents), 1) AS mean FROM orders GROUP BY shop",
        [
            "north,2,700,1.35,350.0 south,2,350,2.70,175.0",
            "north,2,400,1.35,200.0 south,3,960,3.55,320.0",
            "north,2,400,1.35,200.0 south,1,50,2.50,50.0",
        ],
    ),
    (
        "cities",
        "SELECT o.id, upper(s.city) AS city FROM orders o JOIN shops s ON o.shop = s.name",
        [
            "1,OSLO 2,ROME 3,OSLO 4,ROME",
            "1,BERGEN 3,BERGEN 4,ROME 5,ROME 6,ROME",
            "1,BERGEN 3,BERGEN 4,ROME",
        ],
    ),
    (
        "dear",
        "SELECT s.name, o.id FROM shops s LEFT JOIN orders o ON o.shop = s.name AND o.cents > 400",
        ["north,1 south,", "north, south,5", "north, south,"],
    ),
    (
        "top_two",
        "SELECT id, cents FROM orders ORDER BY cents DESC LIMIT 2",
        ["1,450 2,300", "3,250 5,900", "1,150 3,250"],
    ),
    (
        "places",
        "SELECT id, rank() OVER (PARTITION BY shop ORDER BY cents DESC) AS place FROM orders",
        ["1,1 2,1 3,2 4,2", "1,2 3,1 4,2 5,1 6,3", "1,2 3,1 4,1"],
    ),
    (
        "pending",
        "SELECT shop, count(*) AS n FROM orders WHERE due > now() GROUP BY shop",
        ["north,1 south,2", "north,2 south,2", "north,2 south,1"],
    ),
    (
        "best",
        "SELECT max(cents) AS cents FROM revenue",
        ["700", "960", "400"],
    ),
    (
        "northern_total",
        "SELECT sum(cents) AS cents FROM northern",
        ["700", "400", "400"],
    ),
    (
        "note_counts",
        "SELECT note, count(*) AS n FROM notes GROUP BY note",
        ["a,2", "a,2 b,1", "a,3 b,1"],
    ),
    (
        "late_clicks",
        "SELECT n FROM clicks WHERE n > 65",
        ["70", "130 70 80", "130 200 70 80"],
    ),
    (
        "minutes",
        "SELECT count(*) AS n, sum(n) AS total FROM TUMBLE(TABLE clicks, DESCRIPTOR(_timestamp), INTERVAL '1' MINUTE) GROUP BY window_start, window_end",
        ["2,3", "2,3 3,211", "1,130 2,3 3,211"],
    ),
];

/// Other queries, with their rows after each step.
const QUERIES: [(&str, [&str; 3]); 4] = [
    (
        "SELECT * FROM northern",
        ["1,450 3,250", "1,150 3,250", "1,150 3,250"],
    ),
    ("SELECT * FROM notes", ["a a", "a a b", "a a a b"]),
    (
        "SELECT count(*), sum(n) FROM copies",
        ["4,134", "6,344", "7,544"],
    ),
    (
        "SELECT _value FROM sums",
        ["1 134 3 64", "1 134 214 3 344 64", "1 134 214 3 344 544 64"],
    ),
];

const CONNECTOR: &str = "
meta: {name: copier, type: kafka-source, topic: copies, secrets: [{name: BROKER}], consumer: {offset: {start: beginning}}}
kafka: {url: '${{ secrets.BROKER }}', topic: clicks}";

const DATAFLOW: &str = "apiVersion: 0.6.0
meta: {name: adder, version: 0.1.0, namespace: n}
config: {converter: json, consumer: {default_starting_offset: {position: Beginning}}}
types:
  click: {type: object, properties: {n: {type: i64}}}
topics:
  clicks: {schema: {value: {type: click}}}
  sums: {schema: {value: {type: i64}}}
services:
  add:
    sources: [{type: topic, id: clicks}]
    states:
      total: {type: keyed-state, properties: {key: {type: string}, value: {type: arrow-row, properties: {n: {type: i64}}}}}
    partition:
      assign-key: {lang: js, run: 'function all(click) { return `all`; }'}
      transforms:
        - {operator: map, lang: js, run: 'function add(click) { const row = total(); row.n += click.n; row.update(); return row.n; }'}
    sinks: [{type: topic, id: sums}]
";

struct Pool {
    broker: Broker,
    workspace: Workspace,
    /// The program, if it is not the built one.
    program: Option<OsString>,
}

impl Pool {
    fn flow(&self, arguments: &[&str]) -> Process {
        let mut command = self
            .program
            .as_ref()
            .map_or_else(|| self.workspace.command(""), Command::new);
        command.args(arguments).args(["-b", &self.broker.address]);
        command
            .current_dir(self.workspace.path(""))
            .envs(FREE_QUERY_PORTS)
            .env("TZ", "UTC");
        Process::spawn(command.env("THALWEG_SECRET_BROKER", &self.broker.address))
    }

    fn worker(&self, state: &str) -> Process {
        let worker = self.flow(&["worker", "--state-dir", state]);
        wait_until("the worker is ready", || {
            worker.stderr().contains("is ready")
        });
        worker
    }

    fn sql(&self, sql: &str) -> String {
        self.flow(&["sql", "-o", "csv", "-e", sql]).succeeds()
    }

    fn take(&self, step: usize) {
        let (statements, seconds) = STEPS[step];
        self.sql(statements);
        let values = Vec::from_iter(seconds.iter().map(|it| format!(r#"{{"n": {it}}}"#)));
        let clicks = seconds
            .iter()
            .zip(&values)
            .map(|(second, value)| NewRecord {
                timestamp: Timestamp(1_700_000_040_000 + second * 1000),
                ..record(value)
            });
        self.broker.send(batches("clicks", 0, clicks));
    }

    fn await_results(&self, step: usize) {
        let views = VIEWS.map(|(name, _, rows)| (format!("SELECT * FROM {name}"), rows[step]));
        let others = QUERIES.map(|(query, rows)| (query.to_owned(), rows[step]));
        for (query, expected) in views.into_iter().chain(others) {
            let mut last = String::new();
            wait_until(&format!("{query} gives {expected}"), || {
                let output = self.sql(&query);
                let mut rows = Vec::from_iter(output.lines().skip(1));
                rows.sort_unstable();
                if std::mem::replace(&mut last, rows.join(" ")) != last && last != expected {
                    eprintln!("{query}: {last}");
                }
                last == expected
            });
        }
    }

    /// The manifests have the digests and the key prefixes of all states.
    fn manifests(&self) -> Vec<Value> {
        let jobs = VIEWS.iter().map(|it| it.0).chain(["copier", "adder"]);
        let mut manifests = Vec::from_iter(jobs.map(|job| manifest_of(&self.broker, job)));
        // The broker has another port in each run.
        let sinks = manifests
            .iter_mut()
            .filter_map(|it| it.pointer_mut("/lineage/sinks")?.as_object_mut());
        for (_, sink) in sinks.flatten() {
            sink["address"] = Value::Null;
        }
        manifests
    }

    fn record(mut self) {
        // The archive must outlast the retention of its records.
        for topic in ["clicks", "copies", "sums"] {
            self.broker.create(topic, 1);
            self.broker
                .admin(&format!("topic alter {topic} --set retention.ms=-1"));
        }
        let worker = self.worker("state");
        self.sql(TABLES);
        self.take(0);
        for (name, query, _) in VIEWS {
            self.sql(&format!("CREATE MATERIALIZED VIEW {name} AS {query}"));
        }
        for (file, text) in [("copier.yaml", CONNECTOR), ("dataflow.yaml", DATAFLOW)] {
            self.workspace.write(file, text);
            self.flow(&["deploy", file]).succeeds();
        }
        self.await_results(0);
        worker.stops();
        self.broker
            .copy_directory("data", self.workspace.path("broker").to_str().unwrap());
        tar(&self.workspace, ARCHIVE, "-czf", &["broker", "state"]);
    }
}

#[test]
fn the_views_and_jobs_of_release_0_6_0_continue_with_and_without_local_state() {
    let mut pool = Pool {
        broker: Broker::start(),
        workspace: Workspace::new(""),
        program: std::env::var_os("FLOW_RELEASED_BIN"),
    };
    if pool.program.is_some() {
        return pool.record();
    }
    tar(&pool.workspace, ARCHIVE, "-xzf", &[]);
    pool.broker
        .copy_directory(pool.workspace.path("broker").to_str().unwrap(), "data");
    let mut stored = pool.manifests();
    assert!(stored[..VIEWS.len()].iter().all(|it| it["format"] == 5));
    assert!(
        stored
            .iter()
            .any(|it| it["states"].to_string().contains("During("))
    );
    stored.iter_mut().for_each(|it| it["format"] = 5.into());
    pool.await_results(0);

    pool.broker.admin("topic delete-records clicks --all --yes");
    let first = pool.worker("state");
    pool.take(1);
    pool.await_results(1);
    assert_eq!(pool.manifests(), stored);

    pool.program = std::env::var_os("FLOW_PREVIOUS_BIN");
    let second = pool.worker("empty");
    assert!(!first.stderr().contains("replays its input"));
    first.stops();
    pool.take(2);
    pool.await_results(2);
    assert!(!second.stderr().contains("replays its input"));
    for (mut now, stored) in pool.manifests().into_iter().zip(stored) {
        // A worker of 0.6.0 stores the lowest format that a job needs.
        now["format"] = 5.into();
        assert_eq!(now, stored);
    }
    second.stops();
}
