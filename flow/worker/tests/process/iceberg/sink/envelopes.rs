//! Debezium's envelopes in a compacted topic, in one that has gained partitions, and in a table
//! that another writer has filled.

use flow_cdc::UNAVAILABLE_VALUE;
use serde_json::json;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::{catalog, send, sink_file};
use crate::broker::{batches, record};
use crate::connectors::rig::Rig;
use crate::iceberg::scripts::Scripts;

fn change(rig: &Rig, op: &str, id: i64, text: &str) {
    let source = json!({"version": "3", "db": "shop", "table": "t"});
    let value = json!({"op": op, "source": source, "after": {"id": id, "text": text}});
    let key = json!({"id": id}).to_string();
    send(
        rig,
        "in",
        key.as_bytes(),
        Some(value.to_string().as_bytes()),
    );
}

#[test]
fn a_tombstone_stands_in_for_a_deletion_that_was_compacted() {
    let rig = Rig::new();
    let scripts = Scripts::new(&catalog(&rig));
    let keys = "format: debezium-json";
    sink_file(&rig, catalog(&rig), ["t", "in"], "", keys);
    let keys = "format: debezium-json, source-table: shop.t";
    sink_file(&rig, catalog(&rig), ["chosen", "in"], "", keys);
    (1..=3).for_each(|id| change(&rig, "c", id, "a"));
    rig.drain("t", 3);

    for key in [
        r#"{"id":1}"#,
        r#"{"schema":{"type":"struct"},"payload":{"id":2}}"#,
        r#"{"id":3,"other":3}"#,
        r#"{"id":"x"}"#,
        "3",
    ] {
        send(&rig, "in", key.as_bytes(), None);
    }
    rig.drain("t", 8);
    assert_eq!(scripts.rows("SELECT id FROM t"), ["3"]);

    // Here, a tombstone can belong to another table of the topic.
    rig.drain("chosen", 8);
    assert_eq!(scripts.rows("SELECT id FROM chosen"), ["1", "2", "3"]);
}

#[test]
fn an_unchanged_value_comes_from_the_newest_row_of_its_key() {
    const KEYS: i64 = 8;

    let rig = Rig::new();
    let scripts = Scripts::new(&catalog(&rig));
    // Each key is in a partition of its own, so that its files are indexed in an order of their
    // own.
    for text in ["old", "new"] {
        let rows = Vec::from_iter((0..KEYS).map(|id| format!("({id}, '{text}')")));
        scripts.rows(&format!(
            "CREATE TABLE t (id BIGINT, text STRING) PARTITIONED BY (id); INSERT INTO t VALUES {}",
            rows.join(", ")
        ));
    }

    (0..KEYS).for_each(|id| change(&rig, "u", id, UNAVAILABLE_VALUE));
    sink_file(
        &rig,
        catalog(&rig),
        ["t", "in"],
        "",
        "format: debezium-json",
    );
    rig.drain("t", KEYS);
    assert_eq!(scripts.rows("SELECT text FROM t"), ["new"; KEYS as usize]);
}

#[test]
fn a_key_that_has_moved_to_an_added_partition_keeps_its_newest_row() {
    const KEYS: i64 = 500;

    let rig = Rig::new();
    let scripts = Scripts::new(&catalog(&rig));
    rig.broker.create("in", 4);
    // The oldest records take several fetches, and the last partition stays empty.
    let old = "old".repeat(100);
    for (partition, text, time) in [(1, &*old, 1000), (2, "middle", 2000), (0, "new", 3000)] {
        let changes = Vec::from_iter((0..KEYS).map(|id| {
            let value = json!({"op": "u", "after": {"id": id, "text": text}});
            (json!({"id": id}).to_string(), value.to_string())
        }));
        let records = changes.iter().map(|(key, value)| NewRecord {
            timestamp: Timestamp(time),
            key: Some(key.as_bytes()),
            ..record(value)
        });
        rig.broker.send(batches("in", partition, records));
    }

    let meta = ", consumer: {max-bytes: 20000}";
    let keys = "format: debezium-json";
    sink_file(&rig, catalog(&rig), ["t", "in"], meta, keys);
    rig.drain("t", 3 * KEYS);
    assert_eq!(scripts.rows("SELECT text FROM t"), ["new"; KEYS as usize]);
}
