//! The types that `postgres-source` and `mysql-source` send with their rows.

use flow_cdc::envelope::TYPES;
use serde_json::{Value, json};
use thalweg_model::batch::NewRecord;

use super::gaps::PLAIN;
use super::{catalog, sink_file};
use crate::broker::{batches, record};
use crate::connectors::rig::Rig;
use crate::harness::wait_until;
use crate::iceberg::catalogs::{ident, open};
use crate::iceberg::lake::Lake;
use crate::iceberg::scripts::Scripts;

fn send(rig: &Rig, types: Option<&Value>, row: &Value) {
    let source = json!({"db": "shop", "table": "t", "has_plain_values": true});
    let value = json!({"after": row, "source": source, "op": "c"}).to_string();
    let (key, types) = (
        json!({"id": row["id"]}).to_string(),
        types.map(Value::to_string),
    );
    let headers = Vec::from_iter(
        types
            .iter()
            .map(|it| (TYPES.as_bytes(), Some(it.as_bytes()))),
    );
    rig.broker.create("in", 1);
    rig.broker.send(batches(
        "in",
        0,
        [NewRecord {
            key: Some(key.as_bytes()),
            headers: &headers,
            ..record(&value)
        }],
    ));
}

fn types_of_table(rig: &Rig) -> String {
    let table = rig
        .broker
        .runtime
        .block_on(open(catalog(rig)).load(&ident("t")))
        .unwrap()
        .unwrap();
    let columns = table.metadata.current_schema().as_struct().fields().iter();
    Vec::from_iter(columns.map(|it| it.field_type.to_string().replace(' ', ""))).join(" ")
}

#[test]
fn new_columns_get_their_types_and_older_ones_keep_theirs() {
    let rig = Rig::new();
    let scripts = Scripts::new(&catalog(&rig));
    send(&rig, None, &json!({"id": 1, "old": "1.50"}));
    let mut types = json!({"id": "int", "old": "decimal(4,2)", "x": "float", "big": "decimal(20,0)", "due": "date"});
    send(
        &rig,
        Some(&types),
        &json!({"id": 2, "old": "2.50", "x": 2, "big": 5, "due": null}),
    );
    types["x"] = "double".into();
    send(
        &rig,
        Some(&types),
        &json!({"id": 3, "x": 0.123456789012, "big": u64::MAX, "due": "2026-03-01"}),
    );
    sink_file(&rig, catalog(&rig), ["t", "in"], ", on-error: skip", PLAIN);
    rig.drain("t", 3);
    assert_eq!(
        types_of_table(&rig),
        "long string double decimal(20,0) date"
    );
    let rows = [
        "1, 1.50, null, null, null",
        "2, 2.50, 2.0, 5, null",
        "3, null, 0.123456789012, 18446744073709551615, 2026-03-01",
    ];
    assert_eq!(scripts.rows("SELECT * FROM t"), rows);

    types["due"] = "string".into();
    send(&rig, Some(&types), &json!({"id": 4, "due": "soon"}));
    rig.spawn("t")
        .fails_with("declare a type for all its values in `columns`, drop table db.t");
    std::fs::remove_dir_all(rig.workspace.path("lake/db/t")).unwrap();
    sink_file(
        &rig,
        catalog(&rig),
        ["t", "in"],
        "",
        "format: debezium-json, columns: {due: string}",
    );
    super::reaches(&rig, &mut rig.flow("run t.yaml --reset"), "t", 4);
    assert_eq!(
        scripts.rows("SELECT due FROM t WHERE id > 2"),
        ["2026-03-01", "soon"]
    );
}

#[test]
fn a_value_that_an_earlier_type_would_change_stops_the_sink_and_stays_out_of_its_status() {
    // Each case has the two types, a value that both hold, and one that only the later does.
    for (old, new, fitting, changed) in [
        ("int", "string", "1234", "04111"),
        ("decimal(6,2)", "string", "1.5", "4111e-2"),
        ("float", "decimal(12,2)", "0.10", "4111222.33"),
    ] {
        let rig = Rig::new();
        let write = |kind: &str, id: i32, x: &str| {
            let types = json!({"id": "int", "x": kind});
            send(&rig, Some(&types), &json!({"id": id, "x": x}));
        };
        write(old, 1, fitting);
        write(new, 2, fitting);
        sink_file(&rig, catalog(&rig), ["t", "in"], "", PLAIN);
        rig.drain("t", 2);

        write(new, 3, fitting);
        write(new, 4, changed);
        rig.spawn("t").fails_with(changed);
        let _worker = rig.flow("worker");
        rig.flow("deploy t.yaml").succeeds();
        wait_until("the status has the remedy", || {
            let status = rig.flow("describe t").succeeds();
            assert!(!status.contains(changed), "{status}");
            status.contains("declare a type for all")
        });
    }
}

#[test]
fn infinity_is_the_largest_value_of_its_type() {
    let (rig, lake) = (Rig::new(), Lake::local());
    let types = json!({"id": "int", "due": "date", "until": "timestamp", "at": "timestamptz"});
    for (id, due, until, at) in [
        (1, "9999-12-31", "-infinity", "infinity"),
        (2, "infinity", "2026-01-01 00:00:00", "-infinity"),
        (3, "-infinity", "infinity", "infinity"),
    ] {
        let row = json!({"id": id, "due": due, "until": until, "at": at});
        send(&rig, Some(&types), &row);
    }
    let keys = format!("{PLAIN}, partition-by: [month(until), year(due)]");
    sink_file(&rig, lake.properties(), ["t", "in"], "", &keys);
    rig.drain("t", 3);
    let found = lake.python(
        r#"show(duck('db.t', 'SELECT id, due::text, until::text, "at"::text FROM t'))
show(duck('db.t', "SELECT id FROM t WHERE until > '2030-01-01' AND due < '2000-01-01'"))
for condition in ["until > '2030-01-01T00:00:00'", "due > '9999-12-30'"]:
    print(sorted(catalog.load_table('db.t').scan(condition).to_arrow()['id'].to_pylist()))"#,
    );
    let expected = [
        "1|9999-12-31|-infinity|infinity",
        "2|infinity|2026-01-01 00:00:00|-infinity",
        "3|-infinity|infinity|infinity",
        "3",
        "[3]",
        "[1, 2]",
    ];
    assert_eq!(Vec::from_iter(found.lines()), expected);
    let query = "SELECT id FROM t WHERE due > DATE '9999-12-31'";
    assert_eq!(Scripts::new(&lake.properties()).rows(query), ["2"]);
}

#[test]
fn a_decimal_nan_needs_a_column_of_text() {
    let rig = Rig::new();
    let types = json!({"id": "int", "x": "decimal(4,1)"});
    send(&rig, Some(&types), &json!({"id": 1, "x": "NaN"}));
    let start = |columns: &str| {
        let _ = std::fs::remove_dir_all(rig.workspace.path("lake/db/t"));
        let keys = format!("{PLAIN}, columns: {{{columns}}}");
        sink_file(&rig, catalog(&rig), ["t", "in"], "", &keys);
        rig.flow("run t.yaml --reset")
    };
    start("").fails_with("to keep such values, declare");
    super::reaches(&rig, &mut start("x: string"), "t", 1);
    assert_eq!(
        Scripts::new(&catalog(&rig)).rows("SELECT x FROM t"),
        ["NaN"]
    );
}

#[test]
fn a_larger_scale_rewrites_the_table() {
    let (rig, lake) = (Rig::new(), Lake::local());
    let mut types =
        json!({"id": "int", "x": "decimal(4,1)", "n": "int", "due": "date", "until": "timestamp"});
    let write = |types: &Value, row| send(&rig, Some(types), &row);
    write(
        &types,
        json!({"id": 1, "x": "999.5", "n": 7, "due": "9999-12-31", "until": "0001-01-01 00:00:00"}),
    );
    // The table has committed no row yet.
    types["x"] = "decimal(5,2)".into();
    write(&types, json!({"id": 2, "x": "2.25"}));
    write(&types, json!({"id": 3, "x": "3.25"}));
    sink_file(&rig, lake.properties(), ["t", "in"], "", PLAIN);
    rig.drain("t", 3);
    write(
        &types,
        json!({"id": 2, "x": "-2.75", "due": "0001-01-01", "until": "9999-12-31 23:59:59.999999"}),
    );
    rig.drain("t", 4);

    (types["x"], types["n"]) = ("decimal(5,4)".into(), "decimal(3,1)".into());
    write(&types, json!({"id": 3, "x": "0.0625", "n": "0.5"}));
    let mut sink = rig.spawn("t");
    // So many commits make the writer compact files that still have the old columns.
    for offset in 6..20 {
        write(&types, json!({"id": 4, "n": offset}));
        super::reaches(&rig, &mut sink, "t", offset);
    }
    assert!(!sink.stderr().contains("maintenance"));
    sink.stops();
    let rows = [
        "1|999.5000|7.0|9999-12-31|0001-01-01 00:00:00",
        "2|-2.7500|None|0001-01-01|9999-12-31 23:59:59.999999",
        "3|0.0625|0.5|None|None",
        "4|None|19.0|None|None",
    ];
    assert_eq!(lake.rows("db.t"), rows);
}
