//! Consumers of a topic of changes that is compacted, gets partitions, or has a `TRUNCATE`.

#[cfg(all(feature = "query", feature = "iceberg"))]
mod agreement;
mod copies;
mod jobs;
mod queries;
mod shared_keys;

use std::cell::Cell;

use serde_json::{Value, json};
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use crate::broker::{Broker, batches, record};
use crate::connectors::rig::Rig;
use crate::harness::{Workspace, wait_until};

/// A broker with a topic of changes to rows with the key `k` and the value `v`.
struct Changes {
    rig: Rig,
    topic: &'static str,
    /// Whether the values are Debezium's events, and not plain rows.
    has_events: bool,
    /// The timestamp of the last record.
    time: Cell<i64>,
}

const TIME_STEP_MS: i64 = 1000;

fn key(k: i64) -> String {
    json!({"k": k}).to_string()
}

/// An event as `postgres-source` of release 0.4.0 writes it.
fn event(table: &str, op: &str, k: i64, v: i64) -> Value {
    let side = if op == "d" { "before" } else { "after" };
    let source = json!({"connector": "postgresql", "lsn": 1, "schema": "public", "table": table});
    json!({side: (op != "t").then(|| json!({"k": k, "v": v})), "source": source, "op": op})
}

impl Changes {
    fn new(has_events: bool, partitions: i32) -> Self {
        let broker = Broker::start_with("log.cleaner.backoff.ms=100");
        broker.create("t", partitions);
        let rig = Rig {
            broker,
            workspace: Workspace::new(""),
        };
        Self {
            rig,
            topic: "t",
            has_events,
            time: record("").timestamp.0.into(),
        }
    }

    fn send(&self, partition: i32, key: &str, value: Option<Value>) {
        let value = value.map(|it| it.to_string());
        self.time.update(|it| it + TIME_STEP_MS);
        let change = NewRecord {
            timestamp: Timestamp(self.time.get()),
            key: Some(key.as_bytes()),
            value: value.as_deref().map(str::as_bytes),
            headers: &[],
        };
        self.rig
            .broker
            .send(batches(self.topic, partition, [change]));
    }

    fn put(&self, partition: i32, k: i64, v: i64) {
        let value = if self.has_events {
            event("t", "c", k, v)
        } else {
            json!({"k": k, "v": v})
        };
        self.send(partition, &key(k), Some(value));
    }

    fn delete(&self, partition: i32, k: i64) {
        if self.has_events {
            self.send(partition, &key(k), Some(event("t", "d", k, 0)));
        }
        self.send(partition, &key(k), None);
    }

    fn truncate(&self, partition: i32) {
        self.send(
            partition,
            r#"{"__truncated":"t"}"#,
            Some(event("t", "t", 0, 0)),
        );
    }

    fn set(&self, setting: &str) {
        self.rig
            .broker
            .admin(&format!("topic alter t --set {setting}"));
    }

    /// Sets the row `filler` to 0 until the cleaner has removed all values that contain a text.
    fn compact(&self, partition: i32, filler: i64, text: &str) {
        self.set("cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0");
        wait_until("the records are compacted", || {
            self.put(partition, filler, 0);
            self.rig
                .broker
                .values("t")
                .iter()
                .all(|it| !it.contains(text))
        });
    }

    fn expire_tombstones(&self, partition: i32, filler: i64) {
        self.set("delete.retention.ms=1");
        self.compact(partition, filler, "null");
    }

    /// Deletes a row, and lets its tombstone expire under a setting that no consumer gets to see.
    fn delete_without_trace(&self, k: i64) {
        // The fetch that a suspended consumer has in flight must not bring the deletion.
        (0..3).for_each(|_| self.put(0, 0, 0));
        self.delete(0, k);
        self.expire_tombstones(0, 0);
        self.set("delete.retention.ms=86400000");
    }

    /// Continues in an empty topic, as the remedies advise.
    fn switch_topic(&mut self) {
        self.topic = "fresh";
        self.rig.broker.create(self.topic, 1);
    }
}
