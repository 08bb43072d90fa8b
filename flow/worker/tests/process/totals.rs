//! A GROUP BY from `kafka` to `upsert-kafka` whose every output record is known in advance.

use std::collections::BTreeMap;

use crate::broker::{Broker, EARLIEST, batches, record, text};
use crate::harness::wait_until;

const PARTITIONS: i64 = 3;

pub(crate) fn script(broker: &Broker) -> String {
    broker.table("events", "k STRING, v BIGINT", EARLIEST)
        + &broker.upsert_table("totals", "k STRING, n BIGINT, total BIGINT", "")
        + "INSERT INTO totals SELECT k, COUNT(*), SUM(v) FROM events GROUP BY k;\n"
}

/// Event `v` has the key `v % keys`, and each key stays in one partition.
#[derive(Clone)]
pub(crate) struct Totals {
    keys: i64,
    events: i64,
}

impl Totals {
    pub(crate) fn new(broker: &Broker, keys: i64) -> Self {
        broker.create("events", PARTITIONS as i32);
        broker.create("totals", 2);
        Self { keys, events: 0 }
    }

    pub(crate) fn feed(&mut self, broker: &Broker, count: i64) {
        let of_partition = |partition| {
            let events = (self.events..self.events + count)
                .filter(|v| v % self.keys % PARTITIONS == partition);
            let values: Vec<_> = events
                .map(|v| format!(r#"{{"k":"{}","v":{v}}}"#, v % self.keys))
                .collect();
            batches(
                "events",
                partition as i32,
                values.iter().map(|value| record(value)),
            )
        };
        broker.send((0..PARTITIONS).flat_map(of_partition).collect());
        self.events += count;
    }

    /// Waits for the job, then requires each update of each key once and in order.
    pub(crate) fn verify(&self, broker: &Broker) {
        wait_until("the job has committed all input", || {
            broker.committed("thalweg-flow-job") == self.events
        });
        let output = broker.read("totals", |record| (text(record.key), text(record.value)));
        let mut seen = BTreeMap::new();
        for (key, value) in &output {
            let k: i64 = key
                .strip_prefix(r#"{"k":""#)
                .and_then(|rest| rest.strip_suffix(r#""}"#))
                .unwrap()
                .parse()
                .unwrap();
            let (n, total) = seen.entry(k).or_insert((0, 0));
            *total += k + *n * self.keys;
            *n += 1;
            assert_eq!(*value, format!(r#"{{"k":"{k}","n":{n},"total":{total}}}"#));
        }
        assert_eq!(output.len() as i64, self.events);
    }
}
