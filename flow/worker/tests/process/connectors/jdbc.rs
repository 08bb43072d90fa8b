//! The `jdbc` sink and lookup join of SQL jobs.

use super::postgres::Postgres;
use super::rig::{self, Counterpart, Rig};
use crate::broker::{BOUNDED, EARLIEST};
use crate::harness::{Workspace, wait_until};

const ROUND: usize = 500;

fn table(server: &Postgres, name: &str, columns: &str, options: &str) -> String {
    let url = format!("jdbc:postgresql://127.0.0.1:{}/postgres", server.0.port);
    format!(
        "CREATE TABLE {name} ({columns}) WITH ('connector' = 'jdbc', 'url' = '{url}', 'table-name' = '{name}', 'username' = 'postgres'{options});\n"
    )
}

#[test]
fn values_of_all_types_are_looked_up_and_written() {
    let server = Postgres::start(
        r#"CREATE TABLE things (id int, name text, price numeric(20, 2), ratio real, ok bool, data bytea, day date, at timestamp, instant timestamptz, tags text[]);
        CREATE TABLE copies (LIKE things);
        INSERT INTO things VALUES (1, '''); --é', 123456789012345678.90, 0.1, true, '\x00ff', '2026-02-03', '2026-02-03 04:05:06.789012', '2026-02-03 04:05:06Z', '{"a\"\\,",NULL}');
        INSERT INTO things (id, name) VALUES (2, 'one'), (2, 'two'), (3, 'hidden')"#,
    );
    let (rig, columns) = (
        Rig::new(),
        "id INT, name STRING, price DECIMAL(20, 2), ratio FLOAT, ok BOOLEAN, data BYTES, `day` DATE, `at` TIMESTAMP(6), instant TIMESTAMP_LTZ(3), tags ARRAY<STRING>",
    );
    rig.broker.produce(
        "orders",
        &[
            r#"{"k":1}"#,
            r#"{"k":2}"#,
            r#"{"k":3}"#,
            r#"{"k":9000000000}"#,
            "{}",
        ],
    );
    let script = rig.broker.table("orders", "k BIGINT, p AS PROCTIME()", &format!("{EARLIEST}{BOUNDED}"))
        + &table(&server, "things", columns, "")
        + &table(&server, "copies", columns, "")
        + "SET 'table.local-time-zone' = 'Asia/Tokyo';
        INSERT INTO copies SELECT t.* FROM orders o JOIN things FOR SYSTEM_TIME AS OF o.p AS t ON o.k = t.id;
        SELECT k, name FROM orders o LEFT JOIN things FOR SYSTEM_TIME AS OF o.p AS t ON t.id = o.k AND name <> 'hidden'";
    rig.workspace.write("job.sql", script);
    let expected = [
        "1, '); --é",
        "2, one",
        "2, two",
        "3, null",
        "9000000000, null",
        "null, null",
    ];
    assert_eq!(
        rig.workspace.run().succeeds(),
        expected.map(|row| format!("+I[{row}]\n")).concat()
    );
    assert_eq!(
        server.sql("TABLE copies ORDER BY id, name"),
        server.sql("TABLE things ORDER BY id, name")
    );
}

#[test]
fn a_lookup_sees_changes_unless_it_is_cached() {
    let server = Postgres::start(
        "CREATE VIEW fresh AS SELECT 'a' AS k, 1 AS v; CREATE VIEW cached AS TABLE fresh",
    );
    let rig = Rig::new();
    let script = rig
        .broker
        .table("keys", "k STRING, p AS PROCTIME()", EARLIEST)
        + &rig.broker.table("found", "fresh INT, cached INT", "")
        + &table(&server, "fresh", "k STRING, v INT", "")
        + &table(
            &server,
            "cached",
            "k STRING, v INT",
            ", 'lookup.cache.max-rows' = '10', 'lookup.cache.ttl' = '1 h'",
        )
        + "INSERT INTO found SELECT f.v, c.v FROM keys JOIN fresh FOR SYSTEM_TIME AS OF p AS f ON f.k = keys.k JOIN cached FOR SYSTEM_TIME AS OF p AS c ON c.k = keys.k";
    rig.workspace.write("job.sql", script);
    rig.broker.produce("keys", &[r#"{"k":"a"}"#]);
    let _job = rig.workspace.run();
    rig.values("found", 1);
    server.sql("CREATE OR REPLACE VIEW fresh AS SELECT 'a' AS k, 2 AS v;
        SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()");
    rig.broker
        .produce("keys", &[r#"{"k":"a' OR ''='"}"#, r#"{"k":"a"}"#]);
    assert_eq!(
        rig.values("found", 2),
        [r#"{"fresh":1,"cached":1}"#, r#"{"fresh":2,"cached":1}"#]
    );
}

#[test]
fn a_lookup_hint_waits_for_a_missing_row_but_not_beyond_a_stop() {
    // The sequence counts the lookups.
    let server = Postgres::start(
        "CREATE TABLE stored (k text, v int); INSERT INTO stored VALUES ('a', 1); CREATE SEQUENCE asked;
        CREATE VIEW shops AS SELECT * FROM stored WHERE (SELECT nextval('asked')) > 0",
    );
    let asked = || {
        server
            .sql("SELECT last_value FROM asked")
            .parse::<i64>()
            .unwrap()
    };
    let rig = Rig::new();
    let run = |delay: &str, attempts: u32| {
        let cached = ", 'lookup.cache.max-rows' = '10', 'lookup.cache.ttl' = '1 h'";
        let script = rig.broker.table("keys", "k STRING, p AS PROCTIME()", EARLIEST)
            + &rig.broker.table("found", "k STRING, v INT", "")
            + &table(&server, "shops", "k STRING, v INT", cached)
            + &format!(
                "INSERT INTO found SELECT /*+ LOOKUP('table'='shops', 'async'='false', 'retry-predicate'='lookup_miss',
                    'retry-strategy'='fixed_delay', 'fixed-delay'='{delay}', 'max-attempts'='{attempts}') */ keys.k, v
                FROM keys LEFT JOIN shops FOR SYSTEM_TIME AS OF p AS s ON s.k = keys.k"
            );
        rig.workspace.write("job.sql", script);
        rig.workspace.run()
    };
    let send = |key: &str| {
        let before = asked();
        rig.broker
            .produce("keys", &[&format!(r#"{{"k":"{key}"}}"#)]);
        wait_until("the key is looked up", || asked() > before);
    };

    rig.broker.produce("keys", &[r#"{"k":"a"}"#, "{}"]);
    let job = run("1 h", 1);
    rig.values("found", 2);
    send("b");
    job.stops();

    let job = run("20 ms", 100_000);
    let before = asked();
    wait_until("it is looked up again", || asked() > before + 3);
    server.sql("INSERT INTO stored VALUES ('b', 2)");
    rig.values("found", 3);
    job.stops();

    let _job = run("20 ms", 2);
    send("c");
    let found = [
        r#"{"k":"a","v":1}"#,
        r#"{"k":null,"v":null}"#,
        r#"{"k":"b","v":2}"#,
        r#"{"k":"c","v":null}"#,
    ];
    assert_eq!(rig.values("found", 4), found);
}

struct Counts(Postgres);

impl Counterpart for Counts {
    fn feed(&mut self, rig: &Rig, round: usize) {
        rig::produce(&rig.broker, round, ROUND);
    }

    fn progress(&mut self, _: &Rig) -> usize {
        self.0
            .sql("SELECT coalesce(sum(c), 0) FROM counts")
            .parse()
            .unwrap()
    }

    fn crash(&mut self) {
        self.0.restart();
    }
}

#[test]
fn an_upsert_table_ends_up_right_through_kills() {
    let mut counts = Counts(Postgres::start(
        "CREATE TABLE counts (k int PRIMARY KEY, c bigint); CREATE TABLE few (LIKE counts INCLUDING ALL)",
    ));
    let (mut rig, columns) = (Rig::new(), "k INT PRIMARY KEY NOT ENFORCED, c BIGINT");
    let script = rig
        .broker
        .table("numbers", "n INT", EARLIEST)
        .replace("= 'numbers'", "= 'in'")
        + &table(&counts.0, "counts", columns, "")
        + &table(&counts.0, "few", columns, "")
        + "CREATE VIEW v AS SELECT n % 10 AS k, COUNT(*) AS c FROM numbers GROUP BY n % 10;
        INSERT INTO counts SELECT * FROM v; INSERT INTO few SELECT * FROM v WHERE c < 60 OR k = 0";
    rig.workspace.write("job.sql", script);
    rig.broker.create("in", 1);
    let (running, rounds) = rig.disturb(&["job.sql"], &mut counts);

    // A sink that has nothing left to write would not notice that the last kill ended its session.
    counts.feed(&rig, rounds);
    let rows = (rounds + 1) * ROUND;
    wait_until("all rows are counted", || counts.progress(&rig) == rows);
    counts.0.shows("TABLE few", &format!("0|{}", rows / 10));

    // A process that wakes up with unread input does not overwrite the rows of its successor.
    running[0].signal("STOP");
    let _successor = rig.flow("run job.sql --state-dir second");
    (1..=2).for_each(|more| counts.feed(&rig, rounds + more));
    let rows = rows + 2 * ROUND;
    wait_until("the successor has counted", || {
        counts.progress(&rig) == rows
    });
    for predecessor in running {
        predecessor.signal("CONT");
        predecessor.fails_with("fenced");
    }
    assert_eq!(counts.progress(&rig), rows);
}

#[test]
fn an_update_is_one_upsert_and_a_refused_row_is_named() {
    let server = Postgres::start(
        "CREATE TABLE r (id int PRIMARY KEY, v text UNIQUE, note text);
        CREATE TABLE children (id int REFERENCES r ON DELETE CASCADE);
        INSERT INTO r VALUES (1, 'a', 'kept'), (2, 'b', 'kept'); INSERT INTO children VALUES (1), (2)",
    );
    let rig = Rig::new();
    let changes = rig.broker.table("t", "id INT, v STRING", EARLIEST);
    let script = changes.replace("'json'", "'debezium-json'")
        + &table(
            &server,
            "r",
            "id INT PRIMARY KEY NOT ENFORCED, v STRING",
            "",
        )
        + "INSERT INTO r SELECT * FROM t";
    rig.workspace.write("job.sql", script);
    let update = |id: u8, from: &str, to: &str| {
        format!(
            r#"{{"op":"u","before":{{"id":{id},"v":"{from}"}},"after":{{"id":{id},"v":"{to}"}}}}"#
        )
    };

    // The rows swap their unique values.
    let swap = [
        update(1, "a", "x"),
        update(2, "b", "a"),
        update(1, "x", "b"),
    ];
    rig.broker
        .produce("t", &swap.each_ref().map(String::as_str));
    let job = rig.workspace.run();
    server.shows(
        "SELECT * FROM r JOIN children USING (id) ORDER BY id",
        "1|b|kept\n2|a|kept",
    );

    rig.broker
        .produce("t", &[&update(1, "b", "c"), &update(2, "a", "\\u0000")]);
    job.fails_with(
        r#"the row with the key (id = "2"): table r: PostgreSQL: invalid byte sequence"#,
    );
}

#[test]
fn unsupported_uses_are_explained() {
    let jdbc = |url| {
        format!(
            "CREATE TABLE t (k INT) WITH ('connector' = 'jdbc', 'url' = '{url}', 'table-name' = 't');\n"
        )
    };
    let (postgres, left) = (
        jdbc("jdbc:postgresql://h/d"),
        "SELECT * FROM (SELECT 1 AS n, PROCTIME() AS p) a JOIN",
    );
    for (script, message) in [
        (
            jdbc("jdbc:sqlserver://h/d") + "INSERT INTO t VALUES (1)",
            "other databases are not supported",
        ),
        (
            postgres.clone() + "INSERT INTO t VALUES (1); SELECT * FROM t",
            "`t` is bounded, and an earlier statement writes to it",
        ),
        (
            format!("{postgres}{left} t FOR SYSTEM_TIME AS OF p ON k < n"),
            "a lookup join needs a condition",
        ),
        (
            format!(
                "CREATE TABLE t (k INT) WITH ('connector' = 'datagen'); {left} t FOR SYSTEM_TIME AS OF p ON k = n"
            ),
            "needs a 'jdbc' table",
        ),
    ] {
        Workspace::new(&script)
            .flow("check job.sql")
            .fails_with(message);
    }
}
