//! Losses to compaction that only a comparison of the table with the topic reveals.

use std::process::Command;

use thalweg_client::murmur2;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::gaps::{
    PLAIN, change, compact, compact_key, envelope, ids, repairs, starts_over, with_compacted_topic,
};
use super::{catalog, reaches, send, sink_file};
use crate::broker::{batches, record};
use crate::connectors::rig::{Rig, logs, output};
use crate::harness::wait_until;
use crate::iceberg::scripts::Scripts;

const AGREE: &str = "the table's keys agree with the topic's";
const MOVED: &str = "the keys may have changed partitions";

fn add_partition(rig: &Rig) {
    rig.broker.admin("topic add-partitions in --to 2 --yes");
    rig.broker.client.forget("in");
}

/// Lets the tombstone of an unused key expire in the partition of the row 0.
fn expire_a_tombstone(rig: &Rig, partition: i32) {
    let mut keys = (100..).map(|id| envelope("d", id, "")[0].clone());
    let key = keys
        .find(|it| (murmur2(it.as_bytes()) % 2) as i32 == partition)
        .unwrap();
    let tombstone = NewRecord {
        key: Some(key.as_bytes()),
        value: None,
        ..record("")
    };
    rig.broker.send(batches("in", partition, [tombstone]));
    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    compact_key(rig, partition, 0, || {
        !rig.broker.values("in").contains(&"null".to_owned())
    });
}

/// Makes a connector leave out the envelopes with an unknown `op`.
fn add_filter(rig: &Rig, name: &str) {
    let file = format!("{name}.yaml");
    let text = std::fs::read_to_string(rig.workspace.path(&file)).unwrap();
    let filter = "\ntransforms: [{uses: regex-filter, with: {regex: '\"op\":\"[cud]\"'}}]";
    rig.workspace.write(&file, text + filter);
}

#[test]
fn the_expired_tombstone_of_a_key_that_has_moved_stops_a_sink_and_a_backfill() {
    let rig = with_compacted_topic();
    let key = |id| envelope("c", id, "a")[0].clone();
    let mut moving = (1..).filter(|id| murmur2(key(*id).as_bytes()) % 2 == 1);
    let (deleted, filler) = (moving.next().unwrap(), moving.next().unwrap());
    change(&rig, "c", deleted, "a");
    sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
    rig.drain("t", 1);

    add_partition(&rig);
    let key = key(deleted);
    let tombstone = NewRecord {
        key: Some(key.as_bytes()),
        value: None,
        ..record("")
    };
    rig.broker.send(batches("in", 1, [tombstone]));
    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    compact_key(&rig, 1, filler, || {
        !rig.broker.values("in").contains(&"null".to_owned())
    });
    rig.broker
        .admin("topic alter in --set delete.retention.ms=86400000");

    sink_file(&rig, catalog(&rig), ["backfill", "in"], "", PLAIN);
    for name in ["t", "t", "backfill", "backfill"] {
        rig.spawn(name).fails_with(MOVED);
    }
    rig.flow("run backfill.yaml --reset")
        .fails_with("compaction has removed unread records");
    starts_over(&rig, "backfill", filler);
}

#[test]
fn added_partitions_stop_no_sink_while_no_tombstone_has_expired() {
    let rig = with_compacted_topic();
    let moves = |id: &i64| murmur2(envelope("c", *id, "")[0].as_bytes()) % 2 == 1;
    let [moved, left] = [0, 1].map(|at| (1..).filter(moves).nth(at).unwrap());
    change(&rig, "c", moved, "old");
    change(&rig, "c", left, "left behind");
    sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
    rig.drain("t", 2);

    add_partition(&rig);
    let mut sent = 2;
    compact_key(&rig, 1, moved, || {
        sent += 1;
        rig.broker.values("in").len() < sent
    });
    let mut sink = rig.spawn("t");
    logs(&mut sink, AGREE);
    sink.stops();
    assert_eq!(
        Scripts::new(&catalog(&rig)).rows("SELECT text FROM t"),
        ["filler", "left behind"]
    );
}

#[test]
fn partitions_that_the_producer_ignores_stop_no_sink() {
    let rig = with_compacted_topic();
    add_partition(&rig);
    let place = |id| (murmur2(envelope("c", id, "")[0].as_bytes()) % 2) as i32;
    let write = |text| {
        for id in 1..=9 {
            let [key, value] = envelope("u", id, text);
            let change = NewRecord {
                key: Some(key.as_bytes()),
                ..record(&value)
            };
            rig.broker.send(batches("in", place(id), [change]));
        }
    };
    write("a");
    sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
    rig.drain("t", 9);

    rig.broker.admin("topic add-partitions in --to 4 --yes");
    write("unread");
    write("last");
    expire_a_tombstone(&rig, place(0));
    logs(&mut rig.spawn("t"), AGREE);
    let rows = Scripts::new(&catalog(&rig)).rows("SELECT text FROM t WHERE id > 0");
    assert_eq!(rows, ["last"; 9]);
}

#[test]
fn a_truncate_is_ordered_by_its_timestamp_and_is_no_dead_letter() {
    let rig = Rig::new();
    rig.broker.create("in", 2);
    let write = |partition, op, id, time| {
        let [key, value] = envelope(op, id, "a");
        let event = NewRecord {
            timestamp: Timestamp(time),
            key: Some(key.as_bytes()),
            ..record(&value)
        };
        rig.broker.send(batches("in", partition, [event]));
    };
    for (partition, op, id) in [
        (0, "c", 1),
        (1, "c", 2),
        (0, "t", 3),
        (1, "c", 4),
        (0, "c", 5),
    ] {
        write(partition, op, id, id);
    }
    sink_file(
        &rig,
        catalog(&rig),
        ["t", "in"],
        ", dead-letter-topic: dead",
        PLAIN,
    );
    rig.drain("t", 5);
    assert_eq!(ids(&rig, "t"), ["4", "5"]);

    write(0, "t", 0, 6);
    write(1, "c", 6, 6);
    for _ in 0..2 {
        rig.spawn("t").fails_with("whether a TRUNCATE came before");
    }
    assert!(rig.dead_letters().is_empty());
    starts_over(&rig, "t", 6);
}

#[test]
fn a_backfill_accepts_the_partitioners_of_common_clients() {
    for partitioner in ["murmur2", "consistent", "fnv1a"] {
        let rig = with_compacted_topic();
        add_partition(&rig);
        rig.broker
            .admin("topic alter in --set segment.ms=100 --set min.cleanable.dirty.ratio=0");
        let lines = (1..=60).map(|id| envelope("u", id, "a").join("|") + "\n");
        let rows = String::from_iter(lines);
        let produce = || {
            let mut kcat = Command::new("kcat");
            kcat.args(["-F", "/dev/null", "-P", "-Z", "-K|", "-t", "in"])
                .args(["-b", &rig.broker.address])
                .args(["-X", &format!("topic.partitioner={partitioner}"), "-l"])
                .arg(rig.workspace.path("records"));
            output(&mut kcat);
        };
        let key = envelope("u", 0, "")[0].clone();
        rig.workspace.write("records", key + "|\n");
        produce();
        rig.broker
            .admin("topic alter in --set delete.retention.ms=1");
        rig.workspace.write("records", rows);
        wait_until("the tombstone has expired", || {
            produce();
            !rig.broker.values("in").contains(&"null".to_owned())
        });

        sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
        logs(&mut rig.spawn("t"), AGREE);
        assert_eq!(ids(&rig, "t").len(), 60, "{partitioner}");
    }
}

#[test]
fn a_record_that_is_left_out_removes_its_row_if_it_has_replaced_an_unread_change() {
    let rig = with_compacted_topic();
    change(&rig, "c", 1, "a");
    // Each fetch takes one batch, so the one in flight cannot bring the change.
    let meta = ", on-error: skip, consumer: {max-bytes: 1}";
    let sinks = ["skips", "filters"].map(|name| {
        sink_file(&rig, catalog(&rig), [name, "in"], meta, PLAIN);
        if name == "filters" {
            add_filter(&rig, name);
        }
        let mut sink = rig.spawn(name);
        reaches(&rig, &mut sink, name, 1);
        sink
    });

    sinks.iter().for_each(|it| it.signal("STOP"));
    (0..3).for_each(|_| change(&rig, "u", 0, "filler"));
    change(&rig, "u", 1, "changed");
    change(&rig, "bad", 1, "a");
    compact(&rig, 4);
    sinks.iter().for_each(|it| it.signal("CONT"));
    for (mut sink, name) in sinks.into_iter().zip(["skips", "filters"]) {
        repairs(&mut sink);
        assert!(ids(&rig, name).is_empty());
    }
}

#[test]
fn compaction_stops_a_lagging_sink_of_rows_unless_the_records_key_names_them() {
    let rig = with_compacted_topic();
    let write = |text: &str| {
        let value = format!(r#"{{"id":1,"region":2,"text":"{text}"}}"#);
        send(
            &rig,
            "in",
            br#"{"id":1,"region":2}"#,
            Some(value.as_bytes()),
        );
    };
    // The fillers have none of the key columns.
    let define = |name, key: &str| {
        let keys = format!("format: json, key: [{key}]");
        sink_file(&rig, catalog(&rig), [name, "in"], ", on-error: skip", &keys);
    };
    write("first");
    for (name, key) in [("t", "id, region"), ("narrow", "id"), ("other", "id, text")] {
        define(name, key);
        rig.drain(name, 1);
    }
    write("unread");
    write("last");
    compact(&rig, 1);

    define("backfill", "id, region");
    define("narrow_backfill", "id");
    for name in ["t", "backfill"] {
        logs(&mut rig.spawn(name), AGREE);
        let query = format!("SELECT text FROM {name}");
        assert_eq!(Scripts::new(&catalog(&rig)).rows(&query), ["last"]);
    }
    for name in ["narrow", "other", "narrow_backfill"] {
        rig.spawn(name)
            .fails_with("the records' key does not identify the rows");
    }
}

#[test]
fn a_backfill_warns_of_keys_that_it_cannot_read() {
    let rig = with_compacted_topic();
    for id in [1, 1, 1_i64 << 30] {
        let value = format!(r#"{{"id":{id}}}"#);
        send(&rig, "in", &id.to_be_bytes(), Some(value.as_bytes()));
    }
    compact(&rig, 0);
    let keys = "format: json, key: [id]";
    sink_file(&rig, catalog(&rig), ["t", "in"], ", on-error: skip", keys);
    let mut sink = rig.spawn("t");
    logs(&mut sink, "the table gets what compaction has left");
    logs(&mut sink, "cannot be read as the table's key");
    logs(&mut sink, AGREE);
    assert_eq!(ids(&rig, "t"), ["1", "1073741824"]);
}

#[test]
fn a_sink_that_is_behind_by_more_than_the_life_of_tombstones_continues_if_none_is_lost() {
    let rig = with_compacted_topic();
    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    change(&rig, "c", 1, "a");
    sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
    add_filter(&rig, "t");
    rig.drain("t", 1);
    change(&rig, "c", 2, "unread");
    change(&rig, "u", 2, "last");
    compact(&rig, 1);

    let mut sink = rig.spawn("t");
    logs(&mut sink, "the table gets what compaction has left");
    logs(
        &mut sink,
        "may lack the rows of keys whose last record is filtered out",
    );
    logs(&mut sink, AGREE);
    assert_eq!(ids(&rig, "t"), ["1", "2"]);
}

#[test]
fn keys_with_two_schemas_stop_a_backfill() {
    let rig = with_compacted_topic();
    let [key, value] = envelope("c", 1, "a");
    let wrapped = format!(r#"{{"schema":null,"payload":{key}}}"#);
    send(&rig, "in", wrapped.as_bytes(), Some(value.as_bytes()));
    change(&rig, "d", 1, "a");
    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    compact(&rig, 2);
    rig.broker
        .admin("topic alter in --set delete.retention.ms=86400000");
    sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
    rig.spawn("t")
        .fails_with("the keys have more than one schema");
}

#[test]
fn a_truncate_that_compaction_has_dropped_stops_the_sink() {
    let rig = with_compacted_topic();
    rig.broker
        .admin("topic alter in --set cleanup.policy=delete --set retention.ms=-1");
    change(&rig, "c", 1, "a");
    sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
    rig.drain("t", 1);
    rig.broker.produce("in", &[&envelope("t", 0, "")[1]]);
    rig.broker
        .admin("topic alter in --set cleanup.policy=compact");
    compact(&rig, 1);
    rig.spawn("t").fails_with("such as a TRUNCATE");
    starts_over(&rig, "t", 2);
}

#[test]
fn a_backfill_with_upserts_warns_of_a_topic_that_has_lost_its_first_records() {
    let rig = Rig::new();
    (1..=2).for_each(|id| change(&rig, "c", id, "a"));
    rig.broker
        .admin("topic delete-records in --partition 0 --before-offset 1 --yes");
    sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
    let mut sink = rig.spawn("t");
    logs(
        &mut sink,
        "starts at offset 1, so the table will lack the changes before it",
    );
    reaches(&rig, &mut sink, "t", 2);
    assert_eq!(ids(&rig, "t"), ["2"]);
}
