//! A key whose records are in two partitions keeps its newest row.

use std::sync::Arc;

use serde_json::json;
use thalweg_client::{Batch, Producer, TopicPartition};
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::{catalog, reaches, sink_file, table_status};
use crate::broker::{batches, record};
use crate::connectors::rig::Rig;
use crate::harness::{TIME_LIMIT, wait_until};
use crate::iceberg::scripts::Scripts;

const KEYS: &str = "format: json, key: [k]";

fn with_partitions(count: i32) -> Rig {
    let rig = Rig::new();
    rig.broker.create("in", count);
    sink_file(&rig, catalog(&rig), ["t", "in"], "", KEYS);
    rig
}

/// The record has no key of its own.
fn row(partition: i32, key: &str, time: i64) -> Vec<(TopicPartition, Batch)> {
    let value = json!({"k": key, "n": time}).to_string();
    let row = NewRecord {
        timestamp: Timestamp(time),
        ..record(&value)
    };
    batches("in", partition, [row])
}

fn rows(rig: &Rig) -> Vec<String> {
    Scripts::new(&catalog(rig)).rows("SELECT k, n FROM t")
}

#[test]
fn a_newer_record_waits_for_an_open_transaction_in_another_partition() {
    let rig = with_partitions(2);
    let (runtime, client) = (&rig.broker.runtime, Arc::clone(&rig.broker.client));
    let producer = Producer::transactional(client, "p", TIME_LIMIT);
    let mut producer = runtime.block_on(producer).unwrap();
    runtime.block_on(producer.send(row(0, "a", 1))).unwrap();
    rig.broker.send(row(1, "a", 2));

    let mut sink = rig.run("t");
    wait_until("the sink has fetched the newer record", || {
        let table = table_status(&rig, "t");
        table["lag"] == 1 || table["committed_at_ms"].is_i64()
    });
    runtime.block_on(producer.commit()).unwrap();
    reaches(&rig, &mut sink, "t", 3);
    assert_eq!(rows(&rig), ["a, 2"]);
}

#[test]
fn a_record_that_was_overtaken_is_refused_also_after_a_restart() {
    let rig = with_partitions(2);
    for (partition, key, time) in [(0, "early", 9), (0, "a", 1), (1, "a", 2)] {
        rig.broker.send(row(partition, key, time));
    }
    for _ in 0..2 {
        rig.spawn("t")
            .fails_with("a newer record of its key in partition 1");
    }
    sink_file(&rig, catalog(&rig), ["t", "in"], ", on-error: skip", KEYS);
    rig.drain("t", 3);
    assert_eq!(rows(&rig), ["a, 2", "early, 9"]);
}

#[test]
fn a_row_does_not_outlive_a_newer_deletion_from_before_the_table_existed() {
    let rig = with_partitions(2);
    let tombstone = NewRecord {
        timestamp: Timestamp(2),
        key: Some(b"a"),
        value: None,
        ..record("")
    };
    rig.broker.send(batches("in", 1, [tombstone]));
    rig.broker.send(row(0, "early", 9));
    rig.broker.send(row(0, "a", 1));
    sink_file(&rig, catalog(&rig), ["t", "in"], ", on-error: skip", KEYS);
    rig.drain("t", 3);
    assert_eq!(rows(&rig), ["early, 9"]);
}

#[test]
fn no_commit_passes_the_records_of_a_partition_that_was_just_added() {
    let rig = with_partitions(1);
    let mut sink = rig.run("t");
    rig.broker.admin("topic add-partitions in --to 2 --yes");
    rig.broker.client.forget("in");
    rig.broker.send(row(1, "a", 1));
    rig.broker.send(row(0, "a", 2));
    reaches(&rig, &mut sink, "t", 2);
    assert_eq!(rows(&rig), ["a, 2"]);
}
