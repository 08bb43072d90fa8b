//! Records that compaction or retention removes before the connector has read them.

use std::sync::Arc;

use flow_cdc::UNAVAILABLE_VALUE;
use flow_iceberg::catalog::Outcome;
use iceberg::TableUpdate;
use iceberg::spec::{SnapshotReference, SnapshotRetention};
use serde_json::json;
use thalweg_client::{Producer, TopicPartition};
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::{catalog, reaches, send, sink_file};
use crate::broker::{Broker, batches, record};
use crate::connectors::rig::{Rig, logs};
use crate::harness::{Process, TIME_LIMIT, Workspace, wait_until};
use crate::iceberg::catalogs::{ident, open};
use crate::iceberg::scripts::Scripts;

pub(super) const PLAIN: &str = "format: debezium-json";
const CHOSEN: &str = "format: debezium-json, source-table: shop.t";

pub(super) fn with_compacted_topic() -> Rig {
    let broker = Broker::start_with("log.cleaner.backoff.ms=100");
    broker.create("in", 1);
    broker.admin("topic alter in --set cleanup.policy=compact");
    Rig {
        broker,
        workspace: Workspace::new(""),
    }
}

pub(super) fn envelope(op: &str, id: i64, text: &str) -> [String; 2] {
    let side = if op == "d" { "before" } else { "after" };
    let source = json!({"version": "3", "db": "shop", "table": "t"});
    let value = json!({"op": op, "source": source, side: {"id": id, "text": text}});
    [json!({"id": id}).to_string(), value.to_string()]
}

pub(super) fn change(rig: &Rig, op: &str, id: i64, text: &str) {
    let [key, value] = envelope(op, id, text);
    send(rig, "in", key.as_bytes(), Some(value.as_bytes()));
    if op == "d" {
        send(rig, "in", key.as_bytes(), None);
    }
}

/// Updates a row until the cleaner has done what the test waits for.
pub(super) fn compact_key(rig: &Rig, partition: i32, id: i64, mut is_done: impl FnMut() -> bool) {
    rig.broker
        .admin("topic alter in --set segment.ms=100 --set min.cleanable.dirty.ratio=0");
    let ([key, value], mut time) = (envelope("u", id, "filler"), record("").timestamp.0);
    wait_until("the record is compacted", || {
        time += 1000;
        let filler = NewRecord {
            timestamp: Timestamp(time),
            key: Some(key.as_bytes()),
            ..record(&value)
        };
        rig.broker.send(batches("in", partition, [filler]));
        is_done()
    });
}

/// Updates the row 0 until compaction has removed an offset. Returns the topic's end.
pub(super) fn compact(rig: &Rig, offset: i64) -> i64 {
    let offsets = || rig.broker.read("in", |it| it.offset.value());
    compact_key(rig, 0, 0, || !offsets().contains(&offset));
    offsets().last().unwrap() + 1
}

/// Each sink has the rows 1 and 2, and is stopped.
fn fill(rig: &Rig, sinks: &[[&str; 2]]) {
    change(rig, "c", 1, "a");
    change(rig, "c", 2, "b");
    for [name, keys] in sinks {
        sink_file(rig, catalog(rig), [name, "in"], "", keys);
        rig.drain(name, 2);
    }
}

/// Starts the connector `t` under another name.
fn renamed(rig: &Rig) -> Process {
    let file = std::fs::read_to_string(rig.workspace.path("t.yaml")).unwrap();
    rig.workspace
        .write("renamed.yaml", file.replace("name: t,", "name: renamed,"));
    rig.spawn("renamed")
}

#[track_caller]
pub(super) fn repairs(sink: &mut Process) {
    logs(sink, "deleted 1 of the table's rows");
}

/// Follows the remedy of a sink that has stopped at a gap, for a source that has only the row `id`.
#[track_caller]
pub(super) fn starts_over(rig: &Rig, name: &str, id: i64) {
    let ([key, value], topic) = (envelope("r", id, "a"), format!("new-{name}"));
    send(rig, &topic, key.as_bytes(), Some(value.as_bytes()));
    std::fs::remove_dir_all(rig.workspace.path(&format!("lake/db/{name}"))).unwrap();
    sink_file(rig, catalog(rig), [name, &topic], "", PLAIN);
    let (mut sink, group) = (
        rig.flow(&format!("run {name}.yaml --reset")),
        format!("thalweg-flow-{name}"),
    );
    wait_until("the table has the new topic", || {
        assert!(sink.is_running());
        let offsets = rig
            .broker
            .runtime
            .block_on(rig.broker.client.committed_offsets(&group));
        offsets.unwrap().get(&TopicPartition::new(&*topic, 0)) == Some(&1)
    });
    assert_eq!(ids(rig, name), [id.to_string()]);
}

pub(super) fn ids(rig: &Rig, table: &str) -> Vec<String> {
    Scripts::new(&catalog(rig)).rows(&format!("SELECT id FROM {table} WHERE id > 0"))
}

#[test]
fn a_compacted_deletion_stops_the_sinks_that_cannot_use_its_tombstone() {
    let rig = with_compacted_topic();
    let other_key = "format: debezium-json, key: [text]";
    fill(
        &rig,
        &[["t", PLAIN], ["chosen", CHOSEN], ["other", other_key]],
    );
    change(&rig, "d", 1, "a");
    let end = compact(&rig, 2);

    rig.drain("t", end);
    assert_eq!(ids(&rig, "t"), ["2"]);
    rig.spawn("other")
        .fails_with("the records' key does not identify the rows");
    sink_file(&rig, catalog(&rig), ["backfill", "in"], "", other_key);
    rig.spawn("backfill")
        .fails_with("the records' key does not identify the rows");
    repairs(&mut rig.spawn("chosen"));
    sink_file(&rig, catalog(&rig), ["single", "in"], "", CHOSEN);
    logs(&mut rig.spawn("single"), "the table's keys agree");
    for name in ["chosen", "single"] {
        assert_eq!(ids(&rig, name), ["2"]);
    }

    change(&rig, "u", 2, "unread");
    let [key, value] = envelope("c", 2, "of another table");
    send(
        &rig,
        "in",
        key.as_bytes(),
        Some(value.replace(r#""t""#, r#""u""#).as_bytes()),
    );
    compact(&rig, end);
    rig.spawn("chosen").fails_with("its tables share keys");
    rig.broker
        .admin("topic alter in --set cleanup.policy=delete --set retention.ms=-1");
    rig.spawn("chosen").fails_with("its tables share keys");
    sink_file(
        &rig,
        catalog(&rig),
        ["chosen", "in"],
        ", on-gap: continue",
        CHOSEN,
    );
    logs(&mut rig.spawn("chosen"), "warning: compaction has removed");
    assert_eq!(ids(&rig, "chosen"), ["2"]);
    starts_over(&rig, "chosen", 2);
    starts_over(&rig, "other", 2);
}

#[test]
fn a_tombstone_that_has_expired_unread_deletes_its_row() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN]]);
    change(&rig, "d", 1, "a");
    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    let end = compact(&rig, 3);

    repairs(&mut rig.spawn("t"));
    assert_eq!(ids(&rig, "t"), ["2"]);

    sink_file(&rig, catalog(&rig), ["again", "in"], "", PLAIN);
    rig.drain("again", end);
    assert_eq!(ids(&rig, "again"), ["2"]);
}

#[test]
fn a_tombstone_that_has_expired_under_a_setting_that_the_sink_never_saw_deletes_its_row() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN]]);
    change(&rig, "d", 1, "a");
    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    compact(&rig, 3);
    rig.broker
        .admin("topic alter in --set delete.retention.ms=86400000");
    repairs(&mut rig.flow("run t.yaml --reset"));
    assert_eq!(ids(&rig, "t"), ["2"]);
}

#[test]
fn a_repair_deletes_no_row_that_may_not_come_from_a_record_of_the_topic() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN], ["shared", PLAIN], ["trimmed", PLAIN]]);
    Scripts::new(&catalog(&rig)).rows("INSERT INTO shared VALUES (9, 'other')");
    change(&rig, "d", 2, "b");
    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    compact(&rig, 3);
    for command in [
        "run shared.yaml",
        "run shared.yaml",
        "run shared.yaml --reset",
    ] {
        rig.flow(command).fails_with("another writer");
    }
    renamed(&rig).fails_with("another writer");
    assert_eq!(ids(&rig, "shared"), ["1", "2", "9"]);

    rig.broker
        .admin("topic alter in --set cleanup.policy=compact,delete");
    rig.broker
        .admin("topic delete-records in --partition 0 --before-offset 1 --yes");
    rig.spawn("trimmed")
        .fails_with("retention may have removed their records");
    assert_eq!(ids(&rig, "trimmed"), ["1", "2"]);
    starts_over(&rig, "trimmed", 1);
}

#[test]
fn the_rows_of_another_writer_are_a_gap_only_once_a_tombstone_has_expired() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN]]);
    Scripts::new(&catalog(&rig)).rows("INSERT INTO t VALUES (9, 'other')");
    change(&rig, "u", 2, "unread");
    change(&rig, "u", 2, "b");
    let end = compact(&rig, 2);
    let mut sink = rig.spawn("t");
    logs(&mut sink, "no deletion is missing");
    sink.stops();

    rig.broker
        .admin("topic alter in --set delete.retention.ms=1");
    change(&rig, "d", 2, "b");
    compact(&rig, end + 1);
    rig.spawn("t").fails_with("another writer");
    sink_file(
        &rig,
        catalog(&rig),
        ["t", "in"],
        ", on-gap: continue",
        PLAIN,
    );
    let mut sink = rig.spawn("t");
    logs(&mut sink, "warning: compaction has removed unread records");
    sink.stops();
    assert_eq!(ids(&rig, "t"), ["1", "2", "9"]);
}

#[test]
fn compaction_that_came_and_went_is_repaired_if_each_record_has_a_key() {
    let rig = with_compacted_topic();
    let uncompacted = "topic alter in --set cleanup.policy=delete";
    rig.broker.admin(uncompacted);
    for row in [br#"{"id":1}"#, br#"{"id":2}"#] {
        send(&rig, "in", row, Some(row));
    }
    sink_file(
        &rig,
        catalog(&rig),
        ["t", "in"],
        ", on-error: skip",
        "format: json, key: [id]",
    );
    rig.drain("t", 2);
    send(&rig, "in", br#"{"id":1}"#, None);
    rig.broker
        .admin("topic alter in --set cleanup.policy=compact --set delete.retention.ms=1");
    compact(&rig, 2);
    rig.broker.admin(uncompacted);
    repairs(&mut rig.spawn("t"));
    assert_eq!(ids(&rig, "t"), ["2"]);
}

#[test]
fn a_bad_record_removes_its_row_only_if_it_may_have_replaced_an_unread_one() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN]]);
    sink_file(&rig, catalog(&rig), ["t", "in"], ", on-error: skip", PLAIN);
    change(&rig, "bad", 1, "a");
    rig.drain("t", 3);
    let end = compact(&rig, 3);
    let mut sink = rig.spawn("t");
    logs(&mut sink, "the table's keys agree");
    sink.stops();
    assert_eq!(ids(&rig, "t"), ["1", "2"]);

    change(&rig, "d", 2, "b");
    change(&rig, "bad", 2, "b");
    compact(&rig, end + 1);
    repairs(&mut rig.spawn("t"));
    assert_eq!(ids(&rig, "t"), ["1"]);
}

#[test]
fn the_sink_of_a_view_compares_the_keys_if_it_has_no_rights_on_the_source() {
    let rig = Rig {
        broker: Broker::start_with(
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            allow.everyone.if.no.acl.found=true
            super.users=User:ANONYMOUS",
        ),
        workspace: Workspace::new(""),
    };
    (1..=3).for_each(|id| change(&rig, "c", id, "a"));
    rig.broker.admin(
        "topic create view --config view.source=in \
         --config view.transforms=filter-key(contains:2,not:true)",
    );
    let run = |meta| {
        sink_file(&rig, catalog(&rig), ["v", "view"], meta, PLAIN);
        rig.flow(&format!(
            "run v.yaml -b {} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN \
             -X sasl.username=alice -X sasl.password=secret",
            rig.broker.sasl_address
        ))
    };

    rig.broker
        .admin("acl allow alice create,read,write,describe-configs --topic _flow-v-changelog");
    rig.broker.admin("acl allow bob read --topic in");
    logs(&mut run(""), "the table's keys agree");
    assert_eq!(ids(&rig, "v"), ["1", "3"]);
}

#[test]
fn an_update_does_not_inherit_a_value_whose_change_was_compacted() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN]]);
    change(&rig, "u", 1, "changed");
    change(&rig, "u", 1, UNAVAILABLE_VALUE);
    compact(&rig, 2);
    rig.spawn("t")
        .fails_with("lacks large values that they may have changed");
    starts_over(&rig, "t", 1);
}

#[test]
fn an_update_whose_insert_was_compacted_is_a_gap_and_no_bad_record() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN]]);
    change(&rig, "c", 3, "large");
    change(&rig, "u", 3, UNAVAILABLE_VALUE);
    compact(&rig, 2);
    sink_file(&rig, catalog(&rig), ["t", "in"], ", on-error: skip", PLAIN);
    rig.spawn("t")
        .fails_with("lacks large values that they may have changed");
}

#[test]
fn a_reset_does_not_forget_compacted_records_that_the_table_has_passed() {
    let rig = with_compacted_topic();
    fill(&rig, &[["t", PLAIN]]);
    change(&rig, "u", 1, "changed");
    change(&rig, "c", 3, "c");
    send(&rig, "in", b"bad", Some(b"bad"));
    change(&rig, "u", 1, UNAVAILABLE_VALUE);
    compact(&rig, 2);
    rig.spawn("t").fails_with("offset 4");
    assert_eq!(ids(&rig, "t"), ["1", "2", "3"]);

    // Each batch is fetched alone, so that the later holes come after the update.
    let meta = ", on-error: skip, consumer: {max-bytes: 1}";
    sink_file(&rig, catalog(&rig), ["t", "in"], meta, PLAIN);
    rig.flow("run t.yaml --reset")
        .fails_with("lacks large values that they may have changed");
}

#[test]
fn compaction_that_came_and_went_is_repaired_by_the_sinks_of_the_topic_and_of_its_view() {
    let rig = with_compacted_topic();
    let uncompacted = "topic alter in --set cleanup.policy=delete --set retention.ms=-1 \
                       --set delete.retention.ms=86400000";
    rig.broker.admin(uncompacted);
    rig.broker.admin(
        "topic create view --config view.source=in \
         --config view.transforms=filter-key(contains:2,not:true)",
    );
    fill(&rig, &[["t", PLAIN]]);
    sink_file(&rig, catalog(&rig), ["v", "view"], "", PLAIN);
    rig.drain("v", 2);
    assert_eq!(ids(&rig, "v"), ["1"]);

    change(&rig, "d", 1, "a");
    rig.broker
        .admin("topic alter in --set cleanup.policy=compact --set delete.retention.ms=1");
    let end = compact(&rig, 3);
    rig.broker.admin(uncompacted);
    for (name, rows) in [("t", &["2"][..]), ("v", &[])] {
        repairs(&mut rig.spawn(name));
        assert_eq!(ids(&rig, name), rows);
    }

    sink_file(&rig, catalog(&rig), ["again", "in"], "", PLAIN);
    rig.drain("again", end);
    assert_eq!(ids(&rig, "again"), ["2"]);
}

#[test]
fn an_idle_sink_writes_again_what_a_rollback_has_removed() {
    let rig = Rig::new();
    fill(&rig, &[["t", PLAIN]]);
    let (runtime, lake) = (&rig.broker.runtime, open(catalog(&rig)));
    let load = || runtime.block_on(lake.load(&ident("t"))).unwrap().unwrap();
    let current = || load().metadata.current_snapshot_id().unwrap();
    let earlier = current();
    change(&rig, "c", 3, "c");
    let mut sink = rig.run("t");
    reaches(&rig, &mut sink, "t", 3);

    let rollback = TableUpdate::SetSnapshotRef {
        ref_name: "main".to_owned(),
        reference: SnapshotReference::new(earlier, SnapshotRetention::branch(None, None, None)),
    };
    let outcome = runtime.block_on(lake.commit(&load(), Vec::new(), vec![rollback]));
    assert!(matches!(outcome, Ok(Outcome::Committed(_))));
    wait_until("the sink has committed again", || current() != earlier);
    assert_eq!(ids(&rig, "t"), ["1", "2", "3"]);
}

#[test]
fn markers_and_aborted_records_are_no_gap() {
    let rig = with_compacted_topic();
    rig.broker
        .admin("topic alter in --set min.compaction.lag.ms=9000000000000");
    rig.broker.runtime.block_on(async {
        let producer = Producer::transactional(Arc::clone(&rig.broker.client), "p", TIME_LIMIT);
        let mut producer = producer.await.unwrap();
        for id in 1..=3 {
            let [key, value] = envelope("c", id, "a");
            let change = NewRecord {
                key: Some(key.as_bytes()),
                ..record(&value)
            };
            producer.send(batches("in", 0, [change])).await.unwrap();
            match id {
                2 => producer.abort().await.unwrap(),
                _ => producer.commit().await.unwrap(),
            }
        }
    });
    sink_file(&rig, catalog(&rig), ["t", "in"], "", CHOSEN);
    rig.drain("t", 6);
    assert_eq!(ids(&rig, "t"), ["1", "3"]);
}

#[test]
fn retention_stops_the_sink_also_in_an_added_partition_and_after_a_reset() {
    let rig = Rig::new();
    fill(&rig, &[["t", PLAIN]]);
    rig.broker.admin("topic add-partitions in --to 2 --yes");
    rig.broker.client.forget("in");
    rig.broker.send(batches("in", 1, [record("unread")]));
    rig.broker
        .admin("topic delete-records in --partition 1 --before-offset 1 --yes");
    rig.spawn("t")
        .fails_with("partition 1 of topic 'in' starts at offset 1");

    change(&rig, "d", 1, "a");
    change(&rig, "c", 3, "c");
    rig.broker
        .admin("topic delete-records in --partition 0 --before-offset 4 --yes");
    for command in ["run t.yaml", "run t.yaml --reset"] {
        rig.flow(command)
            .fails_with("starts at offset 4, but the table ends at 2");
    }
    renamed(&rig).fails_with("starts at offset 4, but the table ends at 2");
    sink_file(
        &rig,
        catalog(&rig),
        ["t", "in"],
        ", on-gap: continue",
        PLAIN,
    );
    rig.drain("t", 6);
    assert_eq!(ids(&rig, "t"), ["1", "2", "3"]);
}

#[test]
fn a_table_without_a_key_needs_every_record_that_follows_its_backfill() {
    let rig = with_compacted_topic();
    let appends = "format: raw";
    fill(&rig, &[["t", appends]]);
    change(&rig, "u", 1, "unread");
    change(&rig, "u", 1, "last");
    let end = compact(&rig, 2);
    rig.spawn("t")
        .fails_with("at offset 2, and a table without a key needs every");

    sink_file(&rig, catalog(&rig), ["backfill", "in"], "", appends);
    rig.drain("backfill", end);
}

#[test]
fn a_table_without_a_key_gets_a_warning_of_compaction_that_came_and_went() {
    let rig = with_compacted_topic();
    let uncompacted = "topic alter in --set cleanup.policy=delete --set retention.ms=-1";
    rig.broker.admin(uncompacted);
    fill(&rig, &[["t", "format: raw"]]);
    change(&rig, "u", 1, "unread");
    change(&rig, "u", 1, "last");
    rig.broker
        .admin("topic alter in --set cleanup.policy=compact");
    let end = compact(&rig, 2);
    rig.broker.admin(uncompacted);

    let mut sink = rig.spawn("t");
    logs(&mut sink, "has no record at offset 2");
    reaches(&rig, &mut sink, "t", end as usize);
}
