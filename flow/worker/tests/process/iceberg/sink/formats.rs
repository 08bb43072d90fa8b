//! Each format of `iceberg-sink`, with changing schemas and bad records.

use serde_json::{Value, json};

use super::{catalog, send, sink_file};
use crate::connectors::rig::{DEAD_LETTERS, Rig, output};
use crate::harness::Workspace;
use crate::iceberg::lake::{Lake, Properties};
use crate::iceberg::scripts::Scripts;
use crate::tools;

const EXPECTED: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/process/iceberg/sink/formats.txt"
);

#[test]
fn formats_become_columns() {
    let (broker, registry) = crate::registry::start("");
    let (rig, lake) = (
        Rig {
            broker,
            workspace: Workspace::new(""),
        },
        Lake::local(),
    );
    let drain = |[name, topic]: [&str; 2], keys: &str, offsets| {
        sink_file(&rig, lake.properties(), [name, topic], DEAD_LETTERS, keys);
        rig.drain(name, offsets);
    };

    let first = [
        "[1]",
        r#"{"n":1,"price":10,"late":null}"#,
        r#"{"n":2,"price":0.5,"in":{"a":true}}"#,
    ];
    rig.broker.produce("json", &first);
    drain(["json", "json"], "format: json", 3);
    let later = [
        r#"{"n":2.5,"unseen":1}"#,
        r#"{"N":4}"#,
        r#"{"late":[1,"x"],"n":3,"in":{"b":"é"}}"#,
    ];
    rig.broker.produce("json", &later);
    drain(["json", "json"], "format: json", 6);

    for (key, value) in [
        ("1", r#"{"k":1,"v":"a"}"#),
        ("2", r#"{"k":2}"#),
        ("1", r#"{"k":1,"v":"b"}"#),
    ] {
        send(&rig, "keyed", key.as_bytes(), Some(value.as_bytes()));
    }
    drain(["keyed", "keyed"], "format: json, key: [k]", 3);
    send(&rig, "keyed", b"2", None);
    drain(["keyed", "keyed"], "format: json, key: [k]", 4);
    drain(["raw", "keyed"], "format: raw", 4);

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/serializers.py");
    let mut python = tools::python();
    let url = format!("http://{registry}");
    output(
        python
            .env("no_proxy", "*")
            .args([script, "write", &rig.broker.address, &url]),
    );
    rig.broker.produce("avro", &["\0\0\0\x7f\x7f"]);
    drain(["avro", "avro"], "format: avro", 3);
    drain(["proto", "proto"], "format: protobuf", 2);

    send_connect_envelopes(&rig);
    drain(["wrapped", "wrapped"], "format: debezium-json", 3);
    send_avro_envelopes(
        &rig,
        &url,
        "int",
        &[(b'c', 1, "a"), (b'c', 2, "b"), (b'c', 3, "c")],
    );
    drain(
        ["binary", "binary"],
        "format: debezium-avro, partition-by: [id]",
        3,
    );
    let changes = [
        (b'u', 1, flow_cdc::UNAVAILABLE_VALUE),
        (b'd', 2, ""),
        (b'u', 3, "d"),
    ];
    send_avro_envelopes(&rig, &url, "long", &changes);
    drain(
        ["binary", "binary"],
        "format: debezium-avro, partition-by: [id]",
        6,
    );

    let shown = lake.python(
        r#"for name in ['json', 'keyed', 'avro', 'proto', 'wrapped', 'binary']:
    table = catalog.load_table(f'db.{name}')
    print(name, [it.name for it in table.spec().fields], len(scan(f'db.{name}')))
    print(*(f'{it.name}:{it.field_type}' for it in table.schema().fields if it.field_type.is_primitive))
    show(duck(f'db.{name}', "SELECT COLUMNS('^[^_]') FROM t"))
show(duck('db.raw', 'SELECT value, _kafka.* FROM t WHERE _kafka.offset > 1'))"#,
    );
    let letters = rig.dead_letters().join("\n");
    assert_eq!(
        format!("{shown}\n{letters}\n"),
        std::fs::read_to_string(EXPECTED).unwrap()
    );
}

/// With the schemas of Kafka Connect's JSON converter. The second one widens a column.
fn send_connect_envelopes(rig: &Rig) {
    for (op, id, count_type, count) in [
        ("r", 1, "int32", 1),
        ("c", 2, "int32", 2),
        ("u", 1, "int64", i64::MAX),
    ] {
        let fields = json!([
            {"field": "id", "type": "int32"},
            {"field": "count", "type": count_type},
            {"field": "at", "type": "int64", "name": "io.debezium.time.MicroTimestamp"},
            {"field": "price", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal",
             "parameters": {"scale": "2", "connect.decimal.precision": "5"}},
        ]);
        let value = json!({
            "schema": {"type": "struct", "fields": [{"field": "after", "type": "struct", "fields": fields}]},
            "payload": {"op": op, "source": {"version": "3", "db": "shop", "table": "t"},
                        "after": {"id": id, "count": count, "at": -1, "price": "/w=="}},
        });
        let key = json!({"schema": {}, "payload": {"id": id}});
        send(
            rig,
            "wrapped",
            key.to_string().as_bytes(),
            Some(value.to_string().as_bytes()),
        );
    }
}

/// Each change is its op, its id and its text.
fn send_avro_envelopes(rig: &Rig, registry: &str, id_type: &str, changes: &[(u8, u8, &str)]) {
    let record = |name, fields| json!({"type": "record", "name": name, "fields": fields});
    let register = |subject: &str, schema: Value| {
        let url = format!("{registry}/subjects/{subject}/versions");
        let body = json!({"schema": schema.to_string()}).to_string();
        let response = crate::http::succeeds("POST", &url, &[crate::http::JSON], &body);
        let id = response.parse::<Value>().unwrap()["id"].as_u64();
        id.unwrap().to_be_bytes()[3..].to_vec()
    };

    let id = json!({"name": "id", "type": id_type});
    let row = record("Value", json!([id, {"name": "text", "type": "string"}]));
    let members = json!([
        {"name": "before", "type": ["null", row]},
        {"name": "after", "type": ["null", "Value"]},
        {"name": "op", "type": "string"},
    ]);
    let key_prefix = register("binary-key", record("Key", json!([id])));
    let prefix = register("binary-value", record("Envelope", members));

    for (op, id, text) in changes {
        let row = [&[2, id * 2, text.len() as u8 * 2], text.as_bytes()].concat();
        let after = if *op == b'd' { &[0] } else { &row[..] };
        let value = [&prefix[..], &[0], after, &[2, *op]].concat();
        send(
            rig,
            "binary",
            &[&key_prefix[..], &[id * 2]].concat(),
            Some(&value),
        );
    }
}

fn directory_catalog() -> Properties {
    [
        ("catalog-type", "hadoop".to_owned()),
        ("warehouse", "lake".to_owned()),
    ]
    .into()
}

#[test]
fn mistakes_stop_the_connector_with_their_cause() {
    let rig = Rig::new();
    let file = |keys: &str| sink_file(&rig, directory_catalog(), ["t", "in"], "", keys);
    for (keys, cause) in [
        (
            "format: json, columns: {a: 'decimal(50,1)'}",
            "is not a type",
        ),
        (
            "format: json, partition-by: ['bucket(0, a)']",
            "cannot partition by",
        ),
        (
            "format: json, properties: {gc.enabled: 7}",
            "'gc.enabled' cannot be '7'",
        ),
        ("format: raw, key: [a]", "has no `columns` and no `key`"),
    ] {
        file(keys);
        rig.flow("check t.yaml").fails_with(cause);
    }

    rig.broker.produce("in", &[r#"{"a":1}"#, r#"{"a":"x"}"#]);
    file("format: json, partition-by: [b]");
    rig.spawn("t")
        .fails_with("cannot partition by `b`: there is no such column");
    file("format: json, columns: {b: uuid}, partition-by: [b]");
    rig.spawn("t")
        .fails_with("partition a uuid or fixed by bucket");
    file("format: json, columns: {a: 'decimal(5,1)'}, partition-by: [a, 'truncate(5, a)']");
    rig.spawn("t").fails_with("has the same decimal type");
    file("format: json");
    rig.spawn("t")
        .fails_with("offset 1: column `a`: \"x\" does not fit the type long");
    std::fs::remove_dir_all(rig.workspace.path("lake")).unwrap();
    rig.spawn("t")
        .fails_with("table db.t was dropped or replaced");
}

#[test]
fn a_damaged_record_is_a_row_or_a_dead_letter() {
    const COUNT: usize = 800;
    const RECORD: &str = r#"{"a":"2024-02-29T10:00:00.5+01:30","b":-12.50e1,"c":"{1,2}","d":[{"e":"\u00e9"}],"f":"\\x00"}"#;

    let (rig, mut random) = (Rig::new(), fastrand::Rng::with_seed(1));
    let records = Vec::from_iter((0..COUNT).map(|_| {
        let mut text = Vec::from_iter(RECORD.chars());
        let (at, other) = (random.usize(..text.len()), text[random.usize(..text.len())]);
        match random.u8(..4) {
            0 => text[at] = other,
            1 => text[at] = 'é',
            2 => text.insert(at, other),
            _ => drop(text.remove(at)),
        }
        String::from_iter(text)
    }));
    rig.broker
        .produce("in", &Vec::from_iter(records.iter().map(String::as_str)));
    let columns = "{a: timestamptz, b: 'decimal(6,1)', c: list<int>, f: binary}";
    let keys = format!("format: json, columns: {columns}, partition-by: ['year(a)']");
    sink_file(&rig, directory_catalog(), ["t", "in"], DEAD_LETTERS, &keys);
    rig.drain("t", COUNT as i64);

    let read = |name: &str| {
        std::fs::read_to_string(rig.workspace.path(&format!("lake/db/t/metadata/{name}"))).unwrap()
    };
    let text = read(&format!(
        "v{}.metadata.json",
        read("version-hint.text").trim()
    ));
    let metadata: iceberg::spec::TableMetadata = serde_json::from_str(&text).unwrap();
    let summary = metadata.current_snapshot().unwrap().summary();
    let rows: usize = summary.additional_properties["total-records"]
        .parse()
        .unwrap();
    assert!(rows > COUNT / 20);
    assert_eq!(rows + rig.dead_letters().len(), COUNT);
}

#[test]
fn a_member_with_the_name_of_a_partition_field_does_not_stop_the_sink() {
    let (rig, lake) = (Rig::new(), Lake::local());
    let records = [
        r#"{"n":1,"ts":0,"ts_day":"first"}"#,
        r#"{"n":2,"ts":0,"n_bucket":"later"}"#,
        r#"{"n":3,"ts":0}"#,
    ];
    rig.broker.produce("in", &records);
    let keys = "format: json, columns: {ts: timestamptz}, partition-by: [day(ts), 'bucket(2, n)']";
    sink_file(&rig, lake.properties(), ["t", "in"], DEAD_LETTERS, keys);
    rig.drain("t", 3);
    let rows = lake.python("show(duck('db.t', 'SELECT n, ts_day FROM t'))");
    assert_eq!(rows, "1|first\n3|None");
    assert!(rig.dead_letters()[0].contains("cannot be named `n_bucket`, like a partition field"));
}

#[test]
fn a_column_that_spark_reserves_must_be_declared() {
    let rig = Rig::new();
    rig.broker
        .produce("in", &[r#"{"n":1}"#, r#"{"n":2,"_deleted":true}"#]);
    sink_file(&rig, catalog(&rig), ["t", "in"], "", "format: json");
    rig.spawn("t")
        .fails_with("Spark cannot select a column named `_deleted`");

    let keys = "format: json, columns: {_deleted: boolean}";
    sink_file(&rig, catalog(&rig), ["t", "in"], "", keys);
    rig.drain("t", 2);
    let rows = Scripts::new(&catalog(&rig)).rows("SELECT n FROM t WHERE _deleted");
    assert_eq!(rows, ["2"]);
}
