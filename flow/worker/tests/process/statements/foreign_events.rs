//! Views and queries agree on the change events of other producers, in each encoding.

use apache_avro::Schema;
use apache_avro::types::Value as Datum;
use apache_avro::writer::datum::GenericDatumWriter;
use serde_json::{Value, json};
use thalweg_client::http::Method;
use thalweg_model::batch::NewRecord;

use super::Cluster;
use crate::broker::{batches, record};

/// The column `v` is an INT, which cannot hold this.
const BAD: i64 = 1 << 40;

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

/// Sends the change of a row to the topic that is named after its encoding.
fn send(cluster: &Cluster, topic: &str, op: &str, rows: [Option<(i64, i64)>; 2]) {
    let [before, after] = rows.map(|it| it.map(|(k, v)| json!({"k": k, "v": v})));
    let key = json!({"k": rows[1].or(rows[0]).unwrap().0});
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
        key: Some(&key),
        value: Some(&value),
        headers,
        ..record("")
    };
    cluster.broker.send(batches(topic, 0, [change]));
}

#[test]
fn corrected_rows_and_changed_keys_leave_nothing_behind() {
    let cluster = Cluster::start("");
    for topic in ["plain", "wrapped", "avro"] {
        cluster.broker.create(topic, 1);
        let send = |op, before, after| send(&cluster, topic, op, [before, after]);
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
        // This change of a key has a bad old row.
        send("u", Some((1, BAD)), Some((16, 1)));
        cluster.becomes(&format!("SELECT * FROM early_{topic}"), "30|4\n");

        cluster.flow(&format!("pause early_{topic}")).succeeds();
        send("u", Some((2, 1)), Some((2, BAD)));
        send("u", Some((2, BAD)), Some((2, 10)));
        send("u", Some((4, 1)), Some((4, BAD)));
        send("d", Some((4, BAD)), None);
        send("u", Some((8, 1)), Some((32, 1)));
        send("u", Some((32, 1)), Some((32, 100)));
        cluster.flow(&format!("resume early_{topic}")).succeeds();
        create("late");
        cluster.becomes(&query, "50|111\n");
        for view in ["early", "late"] {
            cluster.becomes(&format!("SELECT * FROM {view}_{topic}"), "50|111\n");
        }
    }
}

#[test]
fn a_truncate_removes_a_row_that_was_inserted_with_a_bad_value() {
    let cluster = Cluster::start("");
    cluster.broker.create("plain", 1);
    let send = |op, before, after| send(&cluster, "plain", op, [before, after]);
    send("c", None, Some((1, BAD)));
    send("u", Some((1, BAD)), Some((1, 10)));
    cluster
        .psql("CREATE MATERIALIZED VIEW total AS SELECT sum(v) AS v FROM typed.plain")
        .succeeds();
    cluster.becomes("SELECT * FROM total", "10\n");

    let truncate = record(r#"{"before": null, "after": null, "op": "t"}"#);
    cluster.broker.send(batches("plain", 0, [truncate]));
    send("c", None, Some((2, 1)));
    cluster.becomes("SELECT * FROM total", "1\n");
}
