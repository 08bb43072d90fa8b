//! The PostgreSQL source, and copies of its tables.

use serde_json::{Value, json};

use super::postgres::Postgres;
use super::rig::{Counterpart, Rig, logs, output};
use crate::broker::text;
use crate::harness::wait_until;

const TABLES: &str = r#"
    CREATE TABLE accounts (id int PRIMARY KEY, balance numeric(30, 10) NOT NULL, notes text NOT NULL);
    ALTER TABLE accounts ALTER notes SET STORAGE EXTERNAL;
    CREATE TABLE "Odd ""Types" (id int, "Part" text, f float8, b bytea, j jsonb, at timestamptz, list text[], c char(3), flag bool, PRIMARY KEY (id, "Part"));
    CREATE TABLE history (n int); ALTER TABLE history REPLICA IDENTITY FULL"#;
const DIGEST: &str = r#"SELECT (SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM accounts t),
    (SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM "Odd ""Types" t), (SELECT count(*) FROM history)"#;

fn in_copy(server: &Postgres, sql: &str) -> String {
    output(&mut server.psql("copy", sql))
}

#[track_caller]
fn becomes_equal(server: &Postgres) {
    let [copy, source] = ["copy", "postgres"].map(|name| server.connect(name));
    wait_until("the copy is equal", || {
        copy.sql(DIGEST) == source.sql(DIGEST)
    });
}

impl Counterpart for Postgres {
    /// Large and small transactions, with deletes, changed keys, and updates that leave large
    /// values alone.
    fn feed(&mut self, _: &Rig, round: usize) {
        self.sql(&format!(
            r#"DO $$ BEGIN
                UPDATE accounts SET balance = balance + random() WHERE random() < 0.5;
                INSERT INTO history SELECT generate_series(1, 2000);
                COMMIT;
                FOR i IN 1..50 LOOP
                    DELETE FROM accounts WHERE id = (SELECT (random() * 1000)::int);
                    INSERT INTO accounts VALUES (random() * 1000, i, 'new') ON CONFLICT (id) DO UPDATE SET balance = i;
                    UPDATE "Odd ""Types" SET id = id + 100, f = random() WHERE "Part" = (i + {round})::text;
                    COMMIT;
                END LOOP;
            END $$"#
        ));
    }

    fn progress(&mut self, _: &Rig) -> usize {
        in_copy(self, "SELECT count(*) FROM history")
            .parse()
            .unwrap()
    }

    fn crash(&mut self) {
        self.restart();
    }
}

fn copy_files(rig: &Rig, server: &Postgres, tables: &str) {
    server.sql("CREATE DATABASE copy");
    in_copy(server, TABLES);
    let source = format!(
        "postgres: {{url: '{}', tables: {tables}}}",
        server.url("postgres")
    );
    rig.file("source", ["postgres-source", "changes"], "", &source);
    rig.file(
        "sink",
        ["sql-sink", "changes"],
        "",
        &format!("sql: {{url: '{}'}}", server.url("copy")),
    );
}

#[test]
fn tables_copied_under_updates_and_kills_end_up_equal() {
    let (mut rig, mut server) = (Rig::new(), Postgres::start(TABLES));
    server.sql(
        r#"INSERT INTO accounts SELECT i, 12345678901234567890.0123456789, repeat('é''"\', CASE WHEN i % 50 = 0 THEN 2000 ELSE 1 END) FROM generate_series(1, 1000) i;
        INSERT INTO "Odd ""Types" SELECT i, i, 'NaN', '\x00ff', '{"a": [1.10]}', '2026-01-02 03:04:05.678901+02', '{"a,b",NULL}', 'xy', i % 2 = 0 FROM generate_series(1, 99) i"#,
    );
    copy_files(
        &rig,
        &server,
        r#"[accounts, public.history, '"Odd ""Types"']"#,
    );
    let (_running, _) = rig.disturb(&["source", "sink"], &mut server);
    becomes_equal(&server);
    server.sql("TRUNCATE history");
    wait_until("the truncation is copied", || server.progress(&rig) == 0);

    // Changes of other databases must not make the slot keep WAL.
    let end = in_copy(
        &server,
        "CREATE TABLE other AS SELECT 1; SELECT pg_current_wal_lsn()",
    );
    server.shows(
        &format!("SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots"),
        "t",
    );
}

#[test]
fn an_interrupted_snapshot_leaves_nothing_and_is_repeated() {
    let (rig, server) = (Rig::new(), Postgres::start(TABLES));
    copy_files(&rig, &server, "[accounts]");
    server.sql("INSERT INTO accounts SELECT i, 1, repeat('x', CASE WHEN i = 3000 THEN 2e6::int ELSE 5000 END) FROM generate_series(1, 3000) i");
    rig.broker.create("changes", 1);
    rig.spawn("source")
        .fails_with("more than max.message.bytes of topic 'changes'");
    server.sql("DELETE FROM accounts WHERE id <= 50 OR id = 3000");
    let _running = ["source", "sink"].map(|name| rig.run(name));
    becomes_equal(&server);
    assert_eq!(rig.broker.values("changes").len(), 2949);
}

#[test]
fn a_copy_follows_changed_keys_and_types_and_a_replaced_table() {
    let (rig, server) = (Rig::new(), Postgres::start(TABLES));
    copy_files(&rig, &server, "[accounts]");
    server.sql(
        "INSERT INTO accounts SELECT i, 1, repeat(i::text, 9000) FROM generate_series(1, 2) i",
    );
    let [source, _sink] = ["source", "sink"].map(|name| rig.run(name));
    server.sql("UPDATE accounts SET id = id + 2; UPDATE accounts SET id = 1, balance = 5 WHERE id = 4; DELETE FROM accounts WHERE id = 3");
    becomes_equal(&server);

    source.stops();
    let widen = "ALTER TABLE accounts ALTER id TYPE bigint";
    in_copy(&server, &format!("{widen}; SELECT pg_sleep(0.3)"));
    server.sql(&format!(
        "{widen}; INSERT INTO accounts VALUES (1e10, 1, '')"
    ));
    let source = rig.run("source");
    becomes_equal(&server);

    source.stops();
    server.sql("ALTER TABLE accounts RENAME TO old; CREATE TABLE accounts (LIKE old INCLUDING ALL); INSERT INTO accounts VALUES (7, 7, '')");
    let _source = rig.run("source");
    becomes_equal(&server);
}

#[test]
fn what_would_break_the_source_table_or_the_copy_is_refused() {
    let (rig, server) = (Rig::new(), Postgres::start(TABLES));
    copy_files(&rig, &server, "[accounts]");
    for (table, script) in [
        ("child", "CREATE TABLE child () INHERITS (accounts)"),
        (
            "accounts",
            "DROP TABLE child; ALTER TABLE accounts DROP CONSTRAINT accounts_pkey, ADD PRIMARY KEY (id) DEFERRABLE",
        ),
    ] {
        server.sql(script);
        rig.spawn("source")
            .fails_with(&format!("table {table} needs a primary key"));
    }
    rig.broker.create("in", 2);
    for (partition, event) in [
        (0, r#"{"op":"t","source":{"table":"accounts"}}"#),
        (1, r#"{"schema":null,"payload":null}"#),
    ] {
        let event = thalweg_model::batch::NewRecord {
            timestamp: thalweg_model::Timestamp(1),
            ..crate::broker::record(event)
        };
        rig.broker
            .send(crate::broker::batches("in", partition, [event]));
    }
    rig.file(
        "unordered",
        ["sql-sink", "in"],
        "",
        &format!("sql: {{url: '{}'}}", server.url("copy")),
    );
    rig.spawn("unordered")
        .fails_with("whether a TRUNCATE came before");
}

#[test]
fn envelopes_are_debeziums_over_tls_and_a_lost_slot_is_replaced() {
    let mut server = Postgres::start(
        "CREATE TABLE t (id int PRIMARY KEY, v numeric, at timestamptz); INSERT INTO t VALUES (1, 1.50, '2026-01-01 00:00Z'); CREATE TABLE keyless (n int)",
    );
    let (rig, certificate) = (Rig::new(), server.secure());
    let file = |name, parameters: &str, table| {
        let url = format!(
            "postgresql://app:${{{{ secrets.PASSWORD }}}}@127.0.0.1:{}/postgres?{parameters}",
            server.0.port
        );
        rig.file(
            name,
            ["postgres-source", name],
            "",
            &format!("postgres: {{url: '{url}', tables: [{table}]}}"),
        );
    };
    file("keyless", "sslmode=require", "keyless");
    rig.spawn("keyless")
        .fails_with("needs a primary key or REPLICA IDENTITY FULL");
    file("untrusted", "sslmode=verify-full", "t");
    logs(&mut rig.spawn("untrusted"), "invalid peer certificate");

    file(
        "cdc",
        &format!("sslmode=verify-full&sslrootcert={certificate}"),
        "t",
    );
    let source = rig.run("cdc");
    server.sql("UPDATE t SET v = 2, at = NULL; UPDATE t SET id = 2");
    rig.values("cdc", 5);
    let changes = rig.broker.read("cdc", |record| {
        let value: Value = serde_json::from_str(&text(record.value)).unwrap();
        json!([
            text(record.key),
            value["op"],
            value["before"],
            value["after"],
            value["source"]["table"]
        ])
    });
    let (one, two) = (r#"{"id":1}"#, r#"{"id":2}"#);
    let expected = [
        json!([one, "r", null, {"id": 1, "v": "1.50", "at": "2026-01-01 00:00:00Z"}, "t"]),
        json!([one, "u", {"id": 1, "v": "1.50", "at": "2026-01-01 00:00:00Z"}, {"id": 1, "v": "2", "at": null}, "t"]),
        json!([one, "d", {"id": 1, "v": "2", "at": null}, null, "t"]),
        json!([one, null, null, null, null]),
        json!([two, "c", null, {"id": 2, "v": "2", "at": null}, "t"]),
    ];
    assert_eq!(changes, expected);
    source.stops();
    server.shows("SELECT active FROM pg_replication_slots", "f");
    server.sql("SELECT pg_drop_replication_slot('thalweg_cdc')");
    server.sql("INSERT INTO t VALUES (3)");
    logs(
        &mut rig.spawn("cdc"),
        "replication slot 'thalweg_cdc' is gone",
    );
    let _source = rig.run("cdc");
    assert!(rig.values("cdc", 6)[5].contains(r#""after":{"id":3,"#));
}
