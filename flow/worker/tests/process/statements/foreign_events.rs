//! Views and queries agree on the change events of other producers, in each encoding.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use apache_avro::Schema;
use apache_avro::types::Value as Datum;
use apache_avro::writer::datum::GenericDatumWriter;
use serde_json::{Value, json};
use thalweg_client::http::Method;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::Cluster;
use crate::broker::{batches, record};

/// The column `v` is an INT, which cannot hold this.
const BAD: i64 = 1 << 40;
/// The number of changes so far. Their timestamps order them across partitions.
static SENT: AtomicI64 = AtomicI64::new(0);

/// Encodes a key or a value with its id in the registry. The bad value needs a schema of its own,
/// which is not the latest.
fn avro(cluster: &Cluster, part: &str, json: Value) -> Vec<u8> {
    let (subject, width) = match json.to_string().contains(&BAD.to_string()) {
        true => ("earlier".to_owned(), "long"),
        false => (format!("avro-{part}"), "int"),
    };
    let key = json!({"name": "k", "type": "int"});
    let row =
        json!({"type": "record", "name": "Row", "fields": [key, {"name": "v", "type": width}]});
    let mut new_row = row.clone();
    new_row["name"] = "NewRow".into();
    let fields = match part {
        "key" => json!([key]),
        _ => {
            json!([{"name": "before", "type": ["null", row]}, {"name": "after", "type": ["null", new_row]}, {"name": "op", "type": "string"}])
        }
    };
    let text = json!({"type": "record", "name": part, "fields": fields}).to_string();
    let (path, body) = (["subjects", &subject, "versions"], json!({"schema": text}));
    let request = cluster
        .broker
        .client
        .call_registry(Method::POST, &path, &[], Some(&body));
    let id = cluster.broker.runtime.block_on(request).unwrap()["id"]
        .as_u64()
        .unwrap();

    let (schema, mut bytes) = (
        Schema::parse_str(&text).unwrap(),
        id.to_be_bytes()[3..].to_vec(),
    );
    let datum = Datum::try_from(json).unwrap().resolve(&schema).unwrap();
    let writer = GenericDatumWriter::builder(&schema).build().unwrap();
    writer.write_value_ref(&mut bytes, &datum).unwrap();
    bytes
}

/// Sends a change to the topic that is named after its encoding. One without rows has no key.
fn send(
    cluster: &Cluster,
    (topic, partition): (&str, i32),
    op: &str,
    rows: [Option<(i64, i64)>; 2],
) {
    let [before, after] = rows.map(|it| it.map(|(k, v)| json!({"k": k, "v": v})));
    let row = rows[1].or(rows[0]);
    let key = json!({"k": row.unwrap_or_default().0});
    let event = json!({"before": before, "after": after, "op": op});
    let columns = ["k", "v"].map(|it| json!({"field": it, "type": "int32"}));
    let sides =
        ["before", "after"].map(|it| json!({"field": it, "type": "struct", "fields": columns}));
    let wrapped = json!({"schema": {"type": "struct", "fields": sides}, "payload": event});
    let [key, value] = match topic {
        "avro" => [avro(cluster, "key", key), avro(cluster, "value", event)],
        "wrapped" => [key, wrapped].map(|it| it.to_string().into_bytes()),
        _ => [key, event].map(|it| it.to_string().into_bytes()),
    };
    let types = [(
        &b"thalweg.types"[..],
        Some(&br#"{"k":"int","v":"int"}"#[..]),
    )];
    let headers = if topic == "plain" { &types[..] } else { &[] };
    let change = NewRecord {
        timestamp: Timestamp(record("").timestamp.0 + SENT.fetch_add(1, Relaxed)),
        key: row.map(|_| &key[..]),
        value: Some(&value),
        headers,
    };
    cluster.broker.send(batches(topic, partition, [change]));
}

#[test]
fn corrected_rows_and_changed_keys_leave_nothing_behind() {
    let cluster = Cluster::start("");
    for topic in ["plain", "wrapped", "avro"] {
        cluster.broker.create(topic, 1);
        let send = |op, before, after| send(&cluster, (topic, 0), op, [before, after]);
        let query = format!("SELECT sum(k) AS k, sum(v) AS v FROM typed.{topic}");
        let create = |view: &str| {
            cluster
                .psql(&format!(
                    "CREATE MATERIALIZED VIEW {view}_{topic} AS {query}"
                ))
                .succeeds()
        };
        for k in [1, 2, 4, 8] {
            send("c", None, Some((k, 1)));
        }
        create("early");
        cluster
            .psql(&format!(
                "CREATE TABLE copy_{topic} AS SELECT * FROM typed.{topic}"
            ))
            .succeeds();
        // This change of a key has a bad old row.
        send("u", Some((1, BAD)), Some((16, 1)));
        cluster.becomes(&format!("SELECT * FROM early_{topic}"), "30|4\n");
        let copied = format!("SELECT k, v FROM copy_{topic} ORDER BY k");
        cluster.becomes(&copied, "2|1\n4|1\n8|1\n16|1\n");

        cluster.flow(&format!("pause copy_{topic}")).succeeds();
        cluster.flow(&format!("pause early_{topic}")).succeeds();
        send("u", Some((2, 1)), Some((2, BAD)));
        send("u", Some((2, BAD)), Some((2, 10)));
        send("u", Some((4, 1)), Some((4, BAD)));
        send("d", Some((4, BAD)), None);
        send("u", Some((8, 1)), Some((32, 1)));
        send("u", Some((32, 1)), Some((32, 100)));
        cluster.flow(&format!("resume early_{topic}")).succeeds();
        cluster.flow(&format!("resume copy_{topic}")).succeeds();
        create("late");
        cluster.becomes(&copied, "2|10\n16|1\n32|100\n");
        cluster.becomes(&query, "50|111\n");
        for view in ["early", "late"] {
            cluster.becomes(&format!("SELECT * FROM {view}_{topic}"), "50|111\n");
        }

        // No record of the bad row's own key supersedes it.
        send("c", None, Some((64, BAD)));
        send("u", Some((64, BAD)), Some((128, 1)));
        let advice = "capture the table into a new topic";
        cluster.psql(&query).fails_with(advice);
        cluster.becomes_with_notice(&format!("SELECT * FROM late_{topic}"), "50|111\n", advice);
    }
}

/// With one partition, a view reads the topic again. With two, it compares its keys with the topic.
#[test]
fn a_truncate_removes_the_rows_that_have_had_bad_values() {
    let cluster = Cluster::start("");
    for (topic, partitions) in [("plain", 1), ("wrapped", 2), ("avro", 2)] {
        cluster.broker.create(topic, partitions);
        let change = |op, before, after| send(&cluster, (topic, 0), op, [before, after]);
        let query = format!("SELECT sum(v) AS v FROM typed.{topic}");
        let view = format!("SELECT * FROM total_{topic}");
        change("c", None, Some((1, BAD)));
        change("u", Some((1, BAD)), Some((1, 10)));
        change("c", None, Some((2, 1)));
        cluster
            .psql(&format!(
                "CREATE MATERIALIZED VIEW total_{topic} AS {query}"
            ))
            .succeeds();
        cluster.becomes(&view, "11\n");

        cluster.flow(&format!("pause total_{topic}")).succeeds();
        // Only the TRUNCATE corrects this row, and the view holds its predecessor.
        change("d", Some((2, 1)), None);
        change("c", None, Some((2, BAD)));
        send(&cluster, (topic, partitions - 1), "t", [None, None]);
        change("c", None, Some((3, 100)));
        cluster.flow(&format!("resume total_{topic}")).succeeds();
        cluster.becomes(&view, "100\n");
        cluster.becomes(&query, "100\n");
    }
}

#[test]
fn the_values_of_debezium_and_kafka_connect_compare_as_their_schemas_say() {
    let cluster = Cluster::start("");
    let columns = json!([
        {"field": "k", "type": "int32"},
        {"field": "t", "type": "int64", "name": "io.debezium.time.MicroTime"},
        {"field": "u", "type": "int32", "name": "org.apache.kafka.connect.data.Time"},
        {"field": "e", "type": "string", "name": "io.debezium.data.Enum"},
        {"field": "j", "type": "string", "name": "io.debezium.data.Json"},
        {"field": "p", "type": "string", "parameters": {"__debezium.source.column.type": "BPCHAR"}},
        {"field": "m", "type": "string", "parameters": {"__debezium.source.column.type": "CITEXT"}},
    ]);
    let sides =
        ["before", "after"].map(|it| json!({"field": it, "type": "struct", "fields": columns}));
    for topic in ["events", "flat"] {
        cluster.broker.create(topic, 1);
        for (k, millis) in [(1, 28_800_000), (2, 36_000_250), (4, 72_000_000_i64)] {
            let row = json!({"k": k, "t": millis * 1000, "u": millis, "e": "low",
                "j": format!("[{k},1.0]"), "p": "paid  ", "m": "Ann"});
            let (fields, payload) = match topic {
                "flat" => (columns.clone(), row),
                _ => (
                    json!(sides),
                    json!({"before": null, "after": row, "op": "c"}),
                ),
            };
            let value = json!({"schema": {"type": "struct", "fields": fields}, "payload": payload});
            cluster
                .broker
                .send(batches(topic, 0, [record(&value.to_string())]));
        }
        let query = format!(
            "SELECT sum(k) FILTER (WHERE t < '9:00') AS a, sum(k) FILTER (WHERE u = '10:00:00.250' OR t = '8:00 pm') AS b,
                max(t) - min(u) AS c, max(j::text) FILTER (WHERE j = '[2, 1]' AND p = 'paid' AND m = 'ANN') AS d FROM typed.{topic}"
        );
        cluster
            .psql(&format!("CREATE MATERIALIZED VIEW of_{topic} AS {query}"))
            .succeeds();
        cluster.becomes(
            &format!("{query}; SELECT * FROM of_{topic}"),
            &"1|6|12:00:00|[2,1.0]\n".repeat(2),
        );
        let greatest =
            |value: &str| cluster.psql(&format!("SELECT max({value}) FROM typed.{topic}"));
        greatest("e").fails_with("cast the column to text");
        assert_eq!(greatest("e::text").succeeds(), "low\n");
    }
}
