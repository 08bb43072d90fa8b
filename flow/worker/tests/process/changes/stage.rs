//! A broker with the topic `sales`, and the successive versions of one job.

use std::collections::BTreeMap;

use serde_json::Value;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use crate::broker::{BOUNDED, Broker, EARLIEST, batches, record, text};
use crate::harness::{Process, Workspace, wait_until};

pub(super) const SUM: &str = "SELECT k, SUM(v) FROM sales GROUP BY k";
pub(super) const SUM_AND_COUNT: &str = "SELECT k, SUM(v), COUNT(*) FROM sales GROUP BY k";
pub(super) const LARGE_SUMS: &str = "SELECT k, SUM(v) FROM sales GROUP BY k HAVING SUM(v) > 25";
pub(super) const REPLAYS: &str = "replays its input";

pub(super) struct Stage {
    pub(super) broker: Broker,
    pub(super) workspace: Workspace,
}

/// Joins the values of a JSON object with colons, in the order of their names.
fn row(object: &Value) -> String {
    let members = BTreeMap::from_iter(object.as_object().unwrap());
    Vec::from_iter(members.values().map(|it| it.to_string().replace('"', ""))).join(":")
}

/// The columns for the result of a query.
pub(super) fn columns(query: &str) -> &'static str {
    if query.contains("), COUNT(*)") {
        "k STRING, v BIGINT, w BIGINT"
    } else {
        "k STRING, v BIGINT"
    }
}

impl Stage {
    pub(super) fn empty() -> Self {
        Self {
            broker: Broker::start(),
            workspace: Workspace::new(""),
        }
    }

    pub(super) fn new() -> Self {
        let stage = Self::empty();
        stage.sell("a:10 a:20 b:5");
        stage
    }

    /// Appends rows such as `a:10 b:5`.
    pub(super) fn sell(&self, rows: &str) {
        self.send("sales", 1_700_000_000_000, rows);
    }

    pub(super) fn send(&self, topic: &str, millis: i64, rows: &str) {
        let rows = rows
            .split_whitespace()
            .map(|it| it.split_once(':').unwrap());
        let values = Vec::from_iter(rows.map(|(k, v)| format!(r#"{{"k":"{k}","v":{v}}}"#)));
        let records = values.iter().map(|it| NewRecord {
            timestamp: Timestamp(millis),
            key: Some(b"k"),
            ..record(it)
        });
        self.broker.create(topic, 1);
        self.broker.send(batches(topic, 0, records));
    }

    /// Deletes the records of a topic before an offset.
    pub(super) fn expire(&self, topic: &str, offset: i64) {
        self.broker.admin(&format!(
            "topic delete-records {topic} --before-offset {offset} --yes"
        ));
    }

    /// Sells to a new key and to `a`, until `is_done`. Returns the number of new keys.
    pub(super) fn sell_until(&self, mut is_done: impl FnMut() -> bool) -> usize {
        let mut count = 0;
        wait_until("the sales may end", || {
            count += 1;
            self.sell(&format!("a:1 n{count}:1"));
            is_done()
        });
        count
    }

    /// Leaves the manifest of the stopped job as release 0.4.0 writes it.
    pub(super) fn forget_lineage(&self) {
        let records = self
            .broker
            .read("_flow-job-changelog", |it| (text(it.key), text(it.value)));
        let mut manifest: Value = BTreeMap::from_iter(records)["manifest"].parse().unwrap();
        manifest["format"] = 3.into();
        manifest.as_object_mut().unwrap().remove("lineage").unwrap();
        let json = manifest.to_string();
        self.broker.send(batches(
            "_flow-job-changelog",
            1,
            [NewRecord {
                key: Some(b"manifest"),
                ..record(&json)
            }],
        ));
    }

    /// Deletes the job's record of the keys that it has written, which release 0.4.0 lacks.
    pub(super) fn forget_keys(&self) {
        let keys = self
            .broker
            .read("_flow-job-changelog", |it| it.key.unwrap().to_vec());
        let written = keys.iter().filter(|it| it.starts_with(b"\xffk"));
        let tombstones = written.map(|key| NewRecord {
            key: Some(key),
            value: None,
            ..record("")
        });
        self.broker
            .send(batches("_flow-job-changelog", 0, tombstones));
    }

    /// Declares `sales` as bounded, so that each run ends.
    pub(super) fn sales(&self) -> String {
        self.broker
            .table("sales", "k STRING, v INT", &format!("{EARLIEST}{BOUNDED}"))
    }

    pub(super) fn upserts(&self, table: &str, query: &str) -> String {
        self.broker.upsert_table(table, columns(query), "")
            + &format!("INSERT INTO {table} {query};\n")
    }

    pub(super) fn appends(&self, table: &str, query: &str) -> String {
        self.broker.table(table, columns(query), "") + &format!("INSERT INTO {table} {query};\n")
    }

    pub(super) fn changes(&self, table: &str, query: &str) -> String {
        self.appends(table, query)
            .replace("'json'", "'debezium-json'")
    }

    /// The script that upserts a query into `totals`.
    pub(super) fn totals(&self, query: &str) -> String {
        self.sales() + &self.upserts("totals", query)
    }

    pub(super) fn flow(&self, arguments: &str) -> Process {
        let mut command = self
            .workspace
            .command(&format!("{arguments} -b {}", self.broker.address));
        Process::spawn(command.env("PATH", std::env::var_os("PATH").unwrap()))
    }

    /// Starts a command such as `run --reset` with a script.
    pub(super) fn start(&self, command: &str, script: &str) -> Process {
        let file = format!("{}/job.sql", fastrand::u64(..));
        self.workspace.write(&file, script);
        self.flow(&format!("{command} {file}"))
    }

    /// Runs a bounded script, and returns its log.
    #[track_caller]
    pub(super) fn run(&self, flags: &str, script: &str) -> String {
        let mut job = self.start(&format!("run {flags}"), script);
        assert_eq!(job.exit_code(), Some(0));
        job.stderr()
    }

    /// Requires that a run is refused with these texts, and has not touched the changelog.
    #[track_caller]
    pub(super) fn refuses(&self, flags: &str, script: &str, texts: &[&str]) {
        let before = self.broker.values("_flow-job-changelog");
        let mut job = self.start(&format!("run {flags}"), script);
        assert_eq!(job.exit_code(), Some(1));
        texts
            .iter()
            .for_each(|text| assert!(job.stderr().contains(text), "expected: {text}"));
        assert!(self.broker.values("_flow-job-changelog") == before);
    }

    /// The sorted rows that the records of a topic leave. No change may retract a missing row.
    #[track_caller]
    pub(super) fn rows(&self, topic: &str) -> String {
        let (mut keyed, mut rows) = (BTreeMap::new(), Vec::new());
        for (key, value) in self
            .broker
            .read(topic, |it| (it.key.map(<[u8]>::to_vec), text(it.value)))
        {
            let value: Value = value.parse().unwrap();
            match (key, value["op"].as_str()) {
                (Some(key), _) => drop(keyed.insert(key, value)),
                (None, None) => rows.push(row(&value)),
                (None, Some("c")) => rows.push(row(&value["after"])),
                (None, Some(_)) => {
                    let old = row(&value["before"]);
                    let at = rows.iter().rposition(|it| *it == old);
                    rows.swap_remove(at.unwrap_or_else(|| panic!("{old} was never added")));
                }
            }
        }
        rows.extend(keyed.values().filter(|it| !it.is_null()).map(row));
        rows.sort();
        rows.join(" ")
    }

    #[track_caller]
    pub(super) fn becomes(&self, topic: &str, expected: &str) {
        wait_until(&format!("{topic} has {expected}"), || {
            self.rows(topic) == expected
        });
    }

    /// Waits until the job has committed so many offsets.
    #[track_caller]
    pub(super) fn has_read(&self, offsets: i64) {
        wait_until("the job has read its input", || {
            self.broker.committed("thalweg-flow-job") == offsets
        });
    }
}
