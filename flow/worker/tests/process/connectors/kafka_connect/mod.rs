//! The topics of Debezium and Kafka Connect give the answers of their database.

mod capture;

use thalweg_model::batch::NewRecord;

use super::postgres::Postgres;
use super::rig::{Rig, logs};
use crate::broker::{BOUNDED, batches, record};
use crate::harness::{Process, wait_until};
use crate::iceberg::scripts::Scripts;

const COLUMNS: &str = "id INT PRIMARY KEY NOT ENFORCED, status STRING, qty INT, amount DECIMAL(10, 2), ratio DECIMAL(38, 20),
    created TIMESTAMP(6), coarse TIMESTAMP(3), paid TIMESTAMP_LTZ(6), due DATE, clock STRING, uid STRING, small INT,
    big BIGINT, weight FLOAT, exact DOUBLE, gift BOOLEAN, code STRING, label STRING, data BYTES, doc STRING,
    mood STRING, tags ARRAY<STRING>, prices ARRAY<DECIMAL(5, 1)>, dates ARRAY<DATE>, fee DECIMAL(6, 3)";

fn shell(rig: &Rig, sql: &str) -> Process {
    let arguments = format!("sql -b {} -o csv -e", rig.broker.address);
    Process::spawn(rig.workspace.command(&arguments).arg(sql))
}

/// Returns the rows of a query as `psql` prints them.
#[track_caller]
fn query(rig: &Rig, sql: &str) -> String {
    Vec::from_iter(shell(rig, sql).succeeds().lines().skip(1))
        .join("\n")
        .replace(',', "|")
}

#[track_caller]
fn assert_copied(server: &Postgres, columns: &str) {
    let [found, expected] = ["copies", "orders"]
        .map(|it| server.sql(&format!("SELECT {columns} FROM {it} ORDER BY id")));
    assert_eq!(found, expected);
    server.sql("DELETE FROM copies");
}

/// The parts share one capture.
#[test]
fn the_topics_of_debezium_are_typed_tables() {
    let rig = Rig::new();
    let server = capture::capture(&rig);
    server.sql("CREATE TABLE copies (LIKE orders INCLUDING INDEXES)");
    queries_read_rows_or_records(&rig, &server);
    a_job_sums_the_current_rows(&rig, &server);
    jobs_copy_all_types(&rig, &server);
    the_lake_has_the_types(&rig);
    a_copy_waits_for_a_column_and_applies_a_tombstone(&rig, &server);
}

fn queries_read_rows_or_records(rig: &Rig, server: &Postgres) {
    for (prefix, sql) in [
        (
            "shop",
            "SELECT status, sum(amount), count(*), max(due), sum(fee), max(ratio) FROM # GROUP BY status ORDER BY 1",
        ),
        (
            "shop",
            "SELECT id, clock, uid, big FROM # WHERE created = '2026-03-01 10:00:00.123456' AND paid < '2026-03-01 09:00Z'",
        ),
        (
            "bare",
            "SELECT status, sum(qty) FROM # GROUP BY status ORDER BY 1",
        ),
        ("flat", "SELECT max(amount), min(amount), max(due) FROM #"),
    ] {
        let found = query(
            rig,
            &sql.replace('#', &format!("\"{prefix}.public.orders\"")),
        );
        assert_eq!(found, server.sql(&sql.replace('#', "orders")), "{sql}");
    }
    for (sql, expected) in [
        (r#"SELECT count(*) FROM typed."shop.public.orders""#, "4"),
        (
            r#"SELECT count(*), sum(payload.after.qty) FROM topics."shop.public.orders""#,
            "12|32",
        ),
        (
            r#"SELECT count(*), sum(after.qty) FROM topics."bare.public.orders""#,
            "12|32",
        ),
        (
            r#"SELECT _key.id FROM "flat.public.orders" WHERE fee = 0.125"#,
            "6",
        ),
    ] {
        assert_eq!(query(rig, sql), expected, "{sql}");
    }
    let of_view = "CREATE VIEW v AS SELECT * FROM `flat.public.orders`; SELECT max(amount) FROM v";
    assert_eq!(query(rig, of_view), "13.50");
    shell(rig, r#"SELECT status, amuont FROM "shop.public.orders""#).fails_with("amuont");
}

fn a_job_sums_the_current_rows(rig: &Rig, server: &Postgres) {
    let totals = "SELECT status, sum(amount) AS total FROM orders GROUP BY status";
    let script = format!(
        "CREATE TABLE totals AS {};
        CREATE TABLE events AS SELECT sum(payload.after.qty) AS n FROM topics.`shop.public.orders`;
        CREATE TABLE largest AS SELECT max(amount) AS n FROM `flat.public.orders`",
        totals.replace("orders", "`shop.public.orders`")
    );
    rig.workspace.write("totals.sql", script);
    let mut job = rig.run("totals.sql");
    let expected = server.sql(&format!(
        "SELECT *, 32, 13.50 FROM ({totals}) AS t ORDER BY 1"
    ));
    wait_until("the job has the totals", || {
        assert!(job.is_running());
        !rig.broker.values("totals").is_empty()
            && query(
                rig,
                "SELECT status, total, e.n AS a, l.n AS b FROM totals, events e, largest l ORDER BY 1",
            ) == expected
    });
}

fn jobs_copy_all_types(rig: &Rig, server: &Postgres) {
    let copy = |name: &str, statements: &str| {
        let sink = format!(
            "CREATE TABLE copies ({COLUMNS}) WITH ('connector' = 'jdbc', 'table-name' = 'copies',
            'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres', 'username' = 'postgres');",
            server.0.port
        );
        rig.workspace.write(name, sink + statements);
        rig.spawn(name)
    };
    copy("named.sql", "INSERT INTO copies SELECT * FROM `shop.public.orders` /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */").succeeds();
    assert_copied(server, "*");

    let declared = |prefix: &str, columns: &str| {
        let statements = format!(
            "CREATE TABLE t ({COLUMNS}) WITH ('connector' = 'kafka', 'topic' = '{prefix}.public.orders',
            'format' = 'debezium-json', 'debezium-json.schema-include' = '{}'{BOUNDED});
            INSERT INTO copies ({columns}) SELECT {columns} FROM t",
            prefix == "shop"
        );
        copy(&format!("{prefix}{}.sql", columns.len()), &statements)
    };
    let unambiguous = "id, status, ratio, created, coarse, paid, due, data, dates";
    for (prefix, columns) in [
        ("shop", &*format!("{unambiguous}, amount, prices, fee")),
        ("bare", unambiguous),
    ] {
        declared(prefix, columns).succeeds();
        assert_copied(server, columns);
    }
    declared("bare", "id, status, amount").fails_with("decimal.handling.mode=string");
}

fn the_lake_has_the_types(rig: &Rig) {
    let warehouse = rig.workspace.path("lake").display().to_string();
    let section = format!(
        "iceberg: {{catalog: {{type: hadoop, warehouse: {warehouse}}}, table: db.t, format: debezium-json, commit-interval: 20ms}}"
    );
    rig.file("lake", ["iceberg-sink", "shop.public.orders"], "", &section);
    rig.drain("lake", 12);
    let scripts =
        Scripts::new(&[("catalog-type", "hadoop".into()), ("warehouse", warehouse)].into());
    let sql = "SELECT amount + 1, YEAR(due), prices[2], TYPEOF(fee) FROM t WHERE id IN (1, 3)";
    assert_eq!(
        scripts.flow("run", sql).succeeds(),
        "+I[14.50, 2026, -2.0, DECIMAL(6, 3)]\n"
    );
}

fn a_copy_waits_for_a_column_and_applies_a_tombstone(rig: &Rig, server: &Postgres) {
    let topic = "shop.public.orders";
    server.sql("ALTER TABLE copies DROP fee");
    let section = format!(
        "sql: {{url: '{}', table: copies, backoff-min: 50ms, backoff-max: 200ms}}",
        server.url("postgres")
    );
    rig.file("copy", ["sql-sink", topic], ", on-error: skip", &section);
    let mut sink = rig.spawn("copy");
    logs(&mut sink, "continues after ALTER TABLE copies ADD COLUMN");
    server.sql("ALTER TABLE copies ADD COLUMN fee numeric(6, 3)");
    server.shows("SELECT sum(fee) FROM copies", "0.125");
    sink.stops();

    // Compaction leaves only this of a deletion.
    let key = rig
        .broker
        .read(topic, |it| it.key.unwrap().to_vec())
        .remove(1);
    rig.broker.send(batches(
        topic,
        0,
        [NewRecord {
            key: Some(&key),
            value: None,
            ..record("")
        }],
    ));
    server.sql("DELETE FROM orders WHERE id = 2");
    rig.drain("copy", 13);
    assert_copied(server, "*");

    let filter = r#"transforms: [{uses: regex-filter, with: {regex: '"op":"[rcu]"'}}]"#;
    rig.file(
        "archive",
        ["sql-sink", topic],
        "",
        &format!("{section}\n{filter}"),
    );
    rig.drain("archive", 13);
    assert_eq!(server.sql("SELECT count(*) FROM copies"), "6");
    assert_eq!(
        query(rig, &format!("SELECT sum(amount) FROM \"{topic}\"")),
        "15.55"
    );
}
