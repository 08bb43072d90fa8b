//! Values arrive as what they are, in jobs and in each database, from this source and from
//! Debezium.

use std::process::Command;

use serde_json::{Value, json};
use thalweg_model::batch::NewRecord;

use super::copying::Copying;
use super::postgres::Postgres;
use super::rig::{DEAD_LETTERS, Rig, duckdb, logs, output};
use crate::broker::{BOUNDED, EARLIEST, batches, record};

const TABLE: &str = "CREATE DOMAIN flag AS bool; CREATE DOMAIN deep AS flag;
    CREATE TABLE t (id int PRIMARY KEY, ok deep, data bytea, list int[], texts text[], blobs bytea[], span interval, day date, price numeric)";
const VALUES: &str = r#"true, 'hi', '{1,2}', '{"a,\"b\\",NULL,"NULL"," "}', '{"\\x00ff"}', '-1 day +02:00', '0044-03-15 BC', 1.50"#;

/// The topic gets the same row from the snapshot and from the stream.
fn two_rows() -> Copying {
    let copying = Copying::new(TABLE, "tables: [t]");
    let insert = |id| format!("INSERT INTO t VALUES ({id}, {VALUES})");
    copying.server.sql(&insert(1));
    let source = copying.rig.run("source");
    copying.server.sql(&insert(2));
    copying.rig.values("changes", 2);
    source.stops();
    copying
}

#[test]
fn a_job_reads_domains_bytes_and_arrays() {
    let copying = two_rows();
    let rig = &copying.rig;
    // An earlier release wrote the domain as text.
    let earlier = r#"{"op":"c","after":{"id":3,"ok":"t","data":"aGk=","list":[1,2]}}"#;
    let earlier = NewRecord {
        key: Some(br#"{"id":3}"#),
        ..record(earlier)
    };
    rig.broker.send(batches("changes", 0, [earlier]));

    let columns = "id INT, ok BOOLEAN, data BYTES, list ARRAY<INT>, texts ARRAY<STRING>";
    let table = copying.changes_table(columns, &format!("{EARLIEST}{BOUNDED}"));
    rig.workspace
        .write("job.sql", table + "SELECT * FROM changes");
    let row = |id, texts| format!("+I[{id}, true, [104, 105], [1, 2], {texts}]\n");
    let texts = r#"[a,"b\, null, NULL,  ]"#;
    assert_eq!(
        rig.workspace.run().succeeds(),
        row(1, texts) + &row(2, texts) + &row(3, "null")
    );
}

#[test]
fn sqlite_gets_bytes_and_refuses_to_round() {
    let Copying { rig, server } = &two_rows();
    let sqlite = |sql| {
        output(
            Command::new("sqlite3")
                .arg(rig.workspace.path("db"))
                .arg(sql),
        )
    };
    sqlite(
        "CREATE TABLE t (id int PRIMARY KEY, ok boolean, data blob, list, texts, blobs, span, day, price numeric)",
    );
    rig.file(
        "lite",
        ["sql-sink", "changes"],
        "",
        "sql: {url: 'sqlite://db'}",
    );

    let _source = rig.run("source");
    server.sql("INSERT INTO t (id, price) VALUES (3, 12345678901234567890.5)");
    rig.spawn("lite").fails_with("SQLite would round");
    assert_eq!(
        sqlite("SELECT count(*), ok, typeof(data), hex(data), price FROM t GROUP BY 2, 3, 4, 5"),
        "2|1|blob|6869|1.5"
    );
}

#[test]
fn duckdb_gets_bytes_lists_and_intervals_and_refuses_to_round() {
    let Copying { rig, server } = &two_rows();
    let query = |sql| output(&mut duckdb(&rig.workspace, "db", sql));
    query(
        "CREATE TABLE t (id int PRIMARY KEY, ok boolean, data blob, list int[], texts text[], blobs blob[], span interval, day date, price numeric)",
    );
    rig.file("duck", ["duckdb-sink", "changes"], "", "duckdb: {url: db}");

    let _source = rig.run("source");
    server.sql("INSERT INTO t (id, list, texts) VALUES (3, '{}', '{NULL}'), (4, '{NULL,1}', '{1}'); INSERT INTO t (id, price) VALUES (5, 0.0001)");
    rig.spawn("duck").fails_with("0.0001 would be rounded");
    let same = r#"SELECT count(*) FROM t WHERE ok AND data = 'hi' AND list = [1, 2] AND texts IS NOT DISTINCT FROM ['a,"b\', NULL, 'NULL', ' ']
        AND blobs = ['\x00\xFF'::blob] AND span::text = '-1 day 02:00:00' AND day = '0044-03-15 (BC)' AND price = 1.5"#;
    assert_eq!(query(same), "2");
    assert_eq!(
        query("SELECT list FROM t WHERE id > 2 ORDER BY id"),
        "[]\n[NULL, 1]"
    );
}

#[test]
fn debeziums_encodings_are_read_or_refused() {
    let server = Postgres::start(
        "CREATE TABLE t (day date PRIMARY KEY, b bytea, at timestamp, n numeric(9, 2), list int[])",
    );
    let rig = Rig::new();
    let envelope = |op: &str, after: Value| {
        let source =
            json!({"version": "3.6.1.Final", "connector": "postgresql", "table": "t", "lsn": 1});
        json!({"op": op, "after": after, "source": source})
    };
    let wrapped = |envelope: Value| {
        let fields = json!([
            {"field": "day", "type": "int32", "name": "io.debezium.time.Date"},
            {"field": "at", "type": "int64", "name": "io.debezium.time.Timestamp"},
            {"field": "n", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "1"}},
        ]);
        json!({"schema": {"fields": [{"field": "after", "fields": fields}]}, "payload": envelope})
    };
    let unavailable = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";
    let changes = [
        (
            19783,
            envelope(
                "c",
                json!({"day": 19783, "b": "aGk=", "at": 1709294400000001_i64, "list": [1, null]}),
            ),
        ),
        (
            19783,
            envelope("u", json!({"day": 19783, "b": unavailable, "n": "0.50"})),
        ),
        (
            1,
            wrapped(envelope("c", json!({"day": 1, "at": 1500, "n": "MDk="}))),
        ),
        (2, envelope("c", json!({"day": 2, "n": "MDk="}))),
        (3, envelope("c", json!({"day": 3, "at": 1500}))),
        (4, envelope("c", json!({"day": 4}))),
        (4, wrapped(envelope("d", Value::Null))),
    ];
    let texts = changes.map(|(day, value)| {
        let key = match value.get("payload") {
            Some(_) => json!({"schema": {}, "payload": {"day": day}}),
            None => json!({"day": day}),
        };
        [key.to_string(), value.to_string()]
    });
    let records = texts.iter().map(|[key, value]| NewRecord {
        key: Some(key.as_bytes()),
        ..record(value)
    });
    rig.broker.create("in", 1);
    rig.broker.send(batches("in", 0, records));

    let sink = format!("sql: {{url: '{}'}}", server.url("postgres"));
    rig.file("sink", ["sql-sink", "in"], DEAD_LETTERS, &sink);
    rig.drain("sink", texts.len() as i64);
    assert_eq!(
        server.sql("TABLE t ORDER BY day"),
        "1970-01-02||1970-01-01 00:00:01.5|1234.50|\n2024-03-01|\\x6869|2024-03-01 12:00:00.000001|0.50|{1,NULL}"
    );
    let letters = rig.dead_letters();
    assert_eq!(letters.len(), 2);
    assert!(letters.iter().all(|it| it.contains("schemas.enable=true")));
}

#[test]
fn a_text_column_gets_the_meaning_of_a_value_without_a_schema_or_none() {
    let server = Postgres::start("CREATE TABLE t (day text, price text, name text, data bytea)");
    let rig = Rig::new();
    let after = json!({"day": 19783, "price": "MDk=", "name": "John", "data": "6869"});
    let source = json!({"version": "3.6.1.Final", "connector": "postgresql", "table": "t"});
    let envelope = json!({"op": "c", "after": after, "source": source}).to_string();
    rig.broker.produce("in", &[&envelope]);

    let configure = |settings: &str| {
        let sink = format!("sql: {{url: '{}'{settings}}}", server.url("postgres"));
        rig.file("sink", ["sql-sink", "in"], "", &sink);
    };
    let types =
        ", decimal-handling-mode: precise, source-types: {day: date, t.price: 'numeric(9,2)'}";
    for (settings, cause) in [
        ("", "19783 can stand for a date"),
        (
            ", source-types: {day: date}",
            r#""MDk=" can stand for a decimal"#,
        ),
        (types, "can be in hexadecimal or in Base64"),
    ] {
        configure(settings);
        rig.spawn("sink").fails_with(cause);
    }

    configure(&format!("{types}, binary-handling-mode: hex"));
    let mut sink = rig.run("sink");
    logs(
        &mut sink,
        r#"warning: column "name" of table t is text here"#,
    );
    server.shows("TABLE t", r"2024-03-01|123.45|John|\x6869");
}

#[test]
fn duckdb_rounds_no_fraction_to_an_integer() {
    let Copying { rig, .. } = &two_rows();
    let table = "CREATE TABLE t (id int PRIMARY KEY, ok text, data text, list text, texts text, blobs text, span text, day text, price int)";
    output(&mut duckdb(&rig.workspace, "db", table));
    rig.file("duck", ["duckdb-sink", "changes"], "", "duckdb: {url: db}");
    rig.spawn("duck")
        .fails_with("1.50 would be rounded to an integer");
}
