//! Changes that PostgreSQL does not send are followed or named, and harmless ones are not.

use super::copying::Copying;
use super::rig::logs;
use crate::broker::EARLIEST;
use crate::harness::wait_until;

const PARTITIONED: &str = "CREATE TABLE t (id int PRIMARY KEY, v int) PARTITION BY RANGE (id);
    CREATE TABLE t0 PARTITION OF t FOR VALUES FROM (0) TO (10);
    CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (10) TO (20);
    CREATE TABLE t2 PARTITION OF t FOR VALUES FROM (20) TO (30);
    CREATE TABLE rest PARTITION OF t DEFAULT";
const ROWS: &str = "INSERT INTO t VALUES (1, 100), (11, 100), (21, 100)";
const ALL: &str = "TABLE t ORDER BY id";

#[test]
fn rows_that_come_and_go_with_partitions_are_followed() {
    let copying = Copying::new(PARTITIONED, "tables: [t]");
    copying.server.sql(ROWS);
    let [mut source, _sink] = copying.run();

    for (change, cause) in [
        ("TRUNCATE t0", "had partition t0 truncated"),
        ("DROP TABLE t1", "has lost partition t1"),
        (
            "CREATE TABLE t3 (LIKE t); INSERT INTO t3 VALUES (31, 1); ALTER TABLE t ATTACH PARTITION t3 FOR VALUES FROM (30) TO (40)",
            "got partition t3",
        ),
    ] {
        copying.server.sql(change);
        logs(&mut source, &format!("warning: table public.t {cause}"));
        copying.agree_on(ALL);
    }

    copying.server.sql("ALTER TABLE t2 SET UNLOGGED");
    source.fails_with("has the unlogged or foreign partition t2");
}

#[test]
fn routine_work_on_partitions_is_no_reason_to_stop() {
    let copying = Copying::new(PARTITIONED, "tables: [t], on-unsent-change: stop");
    let Copying { rig, server } = &copying;
    server.sql(ROWS);
    let [source, _sink] = copying.run();
    copying.agree_on(ALL);

    for (change, id) in [
        ("VACUUM FULL t0", 2),
        ("DROP TABLE rest", 3),
        (
            "CREATE TABLE t3 PARTITION OF t FOR VALUES FROM (30) TO (40); INSERT INTO t VALUES (31)",
            32,
        ),
        ("TRUNCATE t", 4),
    ] {
        server.sql(change);
        server.sql(&format!("INSERT INTO t VALUES ({id})"));
        copying.agree_on(ALL);
    }

    // This is the first thing that it objects to, also after a restart.
    server.sql("INSERT INTO t VALUES (12); COMMIT; DROP TABLE t1");
    source.fails_with("table public.t has lost partition t1");
    rig.spawn("source").fails_with("has lost partition t1");

    copying.configure("", "tables: [t], on-unsent-change: warn");
    logs(&mut rig.spawn("source"), "copies of it may now differ");
}

#[test]
fn a_partition_that_is_emptied_by_the_transaction_that_created_it_is_followed() {
    let table = "CREATE TABLE t (id int PRIMARY KEY, v int)";
    let copying = Copying::new(table, "tables: [t]");
    let server = &copying.server;
    server.sql(&format!("DROP TABLE t; {table} PARTITION BY RANGE (id)"));
    let [mut source, _sink] = copying.run();

    for (n, end, cause) in [
        (1, "TRUNCATE t1", "may have had partition t1 truncated"),
        (
            2,
            "TRUNCATE t2; INSERT INTO t VALUES (20)",
            "may have had partition t2 truncated",
        ),
        (
            3,
            "TRUNCATE t3; COMMIT; INSERT INTO t VALUES (30)",
            "may have had partition t3 truncated",
        ),
        (4, "DROP TABLE t4", "has lost partition public.t4"),
        (
            5,
            "ALTER TABLE t DETACH PARTITION t5",
            "has lost partition public.t5",
        ),
    ] {
        server.sql(&format!(
            "CREATE TABLE t{n} PARTITION OF t FOR VALUES FROM ({n}0) TO ({n}9); INSERT INTO t VALUES ({n}0), ({n}1); {end}"
        ));
        logs(&mut source, &format!("warning: table public.t {cause}"));
        // The copy can agree already, and the snapshot would then include the next case.
        wait_until("the table has been read again", || {
            source.stderr().matches("has read the rows").count() >= n
        });
        copying.agree_on(ALL);
    }
}

#[test]
fn a_table_that_was_unlogged_for_a_moment_is_followed() {
    let tables =
        "CREATE TABLE narrow (id int PRIMARY KEY); CREATE TABLE wide (id int PRIMARY KEY, s text)";
    let copying = Copying::new(
        &format!(
            "{tables}; {PARTITIONED}; CREATE PUBLICATION p FOR ALL TABLES WITH (publish_via_partition_root)"
        ),
        "publication: p",
    );
    let server = &copying.server;
    server.sql("INSERT INTO narrow VALUES (1); INSERT INTO wide VALUES (1)");
    let _running = copying.run();

    for (table, holder, before, hidden) in [
        ("narrow", "narrow", "", "DELETE FROM narrow"),
        (
            "narrow",
            "narrow",
            "TRUNCATE narrow;",
            "INSERT INTO narrow VALUES (2)",
        ),
        ("wide", "wide", "", "UPDATE wide SET s = 'x'"),
        ("t", "t0", "", "INSERT INTO t VALUES (1)"),
        ("t", "t1", "TRUNCATE t;", "INSERT INTO t VALUES (11)"),
    ] {
        let all = format!("TABLE {table} ORDER BY id");
        copying.agree_on(&all);
        server.sql(&format!(
            "{before} ALTER TABLE {holder} SET UNLOGGED; {hidden}; ALTER TABLE {holder} SET LOGGED"
        ));
        copying.agree_on(&all);
    }
}

#[test]
fn routine_work_on_the_tables_of_a_whole_database_is_no_reason_to_stop() {
    let copying = Copying::new(
        "CREATE TYPE mood AS ENUM ('sad'); CREATE TYPE place AS (x int, m mood);
        CREATE TABLE t (id int PRIMARY KEY, s varchar(5), p place); CREATE TABLE narrow (id int PRIMARY KEY);
        CREATE PUBLICATION p FOR ALL TABLES",
        "publication: p, on-unsent-change: stop",
    );
    let server = &copying.server;
    server.sql("INSERT INTO t VALUES (0, 'a', '(1,sad)'); INSERT INTO narrow VALUES (0)");
    let [source, _sink] = copying.run();

    let changes = [
        "VACUUM FULL t, narrow",
        "ALTER TYPE mood ADD VALUE 'glad'; ALTER TYPE place RENAME ATTRIBUTE x TO y; ALTER TABLE t ALTER s TYPE text",
        "TRUNCATE t; INSERT INTO t VALUES (0)",
        "TRUNCATE narrow",
    ];
    for (id, change) in (1..).zip(changes) {
        server.sql(change);
        server.sql(&format!(
            "INSERT INTO narrow VALUES ({id}); INSERT INTO t VALUES ({id})"
        ));
        copying.agree_on(ALL);
    }

    server.sql("ALTER TYPE place ADD ATTRIBUTE z int");
    source.fails_with(r#"table public.t may have new values in column "p""#);
}

#[test]
fn changes_of_the_types_within_a_column_are_followed() {
    let copying = Copying::new(
        "CREATE TYPE mood AS ENUM ('sad'); CREATE DOMAIN feeling AS mood; CREATE TYPE place AS (x int, m feeling[]);
        CREATE TYPE span AS RANGE (subtype = mood); CREATE TABLE t (id int PRIMARY KEY, p place[], r span, net cidr)",
        "tables: [t]",
    );
    let server = &copying.server;
    server.sql("INSERT INTO t VALUES (1, ARRAY['(1,{sad})'::place], '[sad,)', '10.0.0.1')");
    copying.in_copy("ALTER TABLE t ALTER p TYPE text, ALTER r TYPE text, ALTER net TYPE text");
    let _running = copying.run();

    for change in [
        "ALTER TYPE place ADD ATTRIBUTE y int",
        "ALTER TYPE place DROP ATTRIBUTE x, ADD ATTRIBUTE x int",
        "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
        "ALTER TABLE t ALTER net TYPE inet",
    ] {
        copying.agree_on(ALL);
        server.sql(change);
    }
    copying.agree_on(ALL);
}

#[test]
fn tables_that_join_or_leave_a_publication_are_followed_or_named() {
    let copying = Copying::new(
        "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t",
        "publication: p",
    );
    let server = &copying.server;
    let [mut source, _sink] = copying.run();

    server
        .sql("INSERT INTO u VALUES (1); ALTER PUBLICATION p ADD TABLE u; INSERT INTO u VALUES (2)");
    copying.agree_on("TABLE u ORDER BY id");
    server.sql("ALTER PUBLICATION p DROP TABLE u; DELETE FROM u WHERE id = 1");
    logs(
        &mut source,
        "table public.u was dropped or has left publication 'p'",
    );
    server.sql("ALTER PUBLICATION p ADD TABLE u");
    copying.agree_on("TABLE u ORDER BY id");

    server.sql(
        "CREATE TABLE k () INHERITS (t); ALTER PUBLICATION p SET (publish = 'insert, update')",
    );
    logs(
        &mut source,
        "table k inherits from public.t, but its changes are not captured",
    );
    logs(
        &mut source,
        "publication 'p' does not publish DELETE, TRUNCATE",
    );
}

#[test]
fn tables_that_were_published_only_while_the_source_was_stopped_do_not_stop_the_copy() {
    let table = |name| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY, v int, big text); ALTER TABLE {name} ALTER big SET STORAGE EXTERNAL;"
        )
    };
    let copying = Copying::new(
        &(["t", "whole", "keyed", "again"].map(table).concat()
            + "CREATE PUBLICATION p FOR TABLE t"),
        "publication: p",
    );
    let Copying { rig, server } = &copying;
    let [source, _sink] = copying.run();
    server.sql("INSERT INTO t VALUES (1)");
    copying.agree_on(ALL);
    source.stops();

    server.sql("ALTER TABLE whole REPLICA IDENTITY FULL; ALTER TABLE again REPLICA IDENTITY FULL");
    for change in [
        "INSERT INTO $ VALUES (1, 0, repeat('x', 12000))",
        "ALTER PUBLICATION p ADD TABLE $",
        "INSERT INTO $ VALUES (2, 0, repeat('y', 12000)), (3, 0, ''); UPDATE $ SET v = 1; DELETE FROM $ WHERE id = 3",
        "ALTER PUBLICATION p DROP TABLE $",
    ] {
        let names = ["whole", "keyed", "again"];
        server.sql(&names.map(|name| change.replace('$', name)).join(";"));
    }
    server.sql("CREATE SCHEMA archive; ALTER TABLE whole SET SCHEMA archive");
    server.sql(&format!(
        "DROP TABLE again; {} ALTER PUBLICATION p ADD TABLE again; INSERT INTO again VALUES (4); INSERT INTO t VALUES (2)",
        table("again")
    ));

    let mut source = rig.run("source");
    logs(&mut source, "public.keyed was published only for a time");
    copying.agree_on(ALL);
    copying.agree_on("TABLE again");
    let rows = |name| {
        copying.in_copy(&format!(
            "SELECT id, v, length(big) FROM {name} ORDER BY id"
        ))
    };
    assert_eq!(rows("whole"), "1|1|12000\n2|1|12000");
    assert_eq!(rows("keyed"), "2|1|12000");
}

#[test]
fn a_new_child_table_is_followed_if_it_has_a_key() {
    let copying = Copying::new("CREATE TABLE t (id int PRIMARY KEY)", "tables: [t]");
    let [source, _sink] = copying.run();

    let child = "CREATE TABLE k (PRIMARY KEY (id)) INHERITS (t)";
    copying.in_copy(child);
    copying
        .server
        .sql(&format!("{child}; INSERT INTO k VALUES (1)"));
    copying.agree_on(ALL);

    copying.server.sql("CREATE TABLE keyless () INHERITS (t)");
    source.fails_with("table keyless inherits from public.t");
}

#[test]
fn new_values_of_old_rows_are_sent_as_updates() {
    let copying = Copying::new(
        "CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE t (id int PRIMARY KEY, v int, m mood); ALTER TABLE t REPLICA IDENTITY FULL",
        "tables: [t]",
    );
    let Copying { rig, server } = &copying;
    server.sql("INSERT INTO t VALUES (1, 100, 'sad')");
    copying.in_copy("ALTER TABLE t ALTER m TYPE text, ADD added int");
    let _running = copying.run();
    let [unaffected, affected] = ["id", "v"].map(|column| {
        let table = copying.changes_table("id INT, v BIGINT", EARLIEST);
        let script = format!("{table}SELECT SUM({column}) FROM changes");
        rig.workspace.write(&format!("{column}.sql"), script);
        rig.spawn(&format!("{column}.sql"))
    });

    for change in [
        "ALTER TABLE t ADD added int DEFAULT 7",
        "ALTER TABLE t ALTER v TYPE bigint USING v * 1000",
        "ALTER TABLE t ALTER v TYPE bigint USING v + 1",
        "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
        "ALTER TYPE mood RENAME VALUE 'blue' TO 'x'; UPDATE t SET v = 1; ALTER TYPE mood RENAME VALUE 'x' TO 'blue'",
        "INSERT INTO t VALUES (2)",
    ] {
        server.sql(change);
        copying.agree_on(ALL);
    }

    let values = rig.broker.values("changes");
    assert!(!values.iter().any(|value| value.contains(r#""op":"t""#)));
    wait_until("the job without a key has the new values", || {
        affected.stdout().ends_with("[1]\n")
    });
    wait_until("the other job goes on", || {
        unaffected.stdout().ends_with("[3]\n")
    });
}

#[test]
fn values_that_change_before_a_column_is_first_seen_are_followed() {
    let copying = Copying::new(
        "CREATE TYPE mood AS ENUM ('sad'); CREATE PUBLICATION p FOR ALL TABLES",
        "publication: p",
    );
    copying.in_copy("CREATE TABLE t (id int PRIMARY KEY, m text, x int)");
    let _running = copying.run();

    for change in [
        "CREATE TABLE t (id int PRIMARY KEY, m mood); INSERT INTO t VALUES (1, 'sad'); ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
        "ALTER TABLE t ADD x int; UPDATE t SET x = 1; ALTER TABLE t DROP x; ALTER TABLE t ADD x int; INSERT INTO t VALUES (2)",
    ] {
        copying.server.sql(change);
        copying.agree_on("SELECT jsonb_strip_nulls(to_jsonb(t)) FROM t ORDER BY id");
    }
}

#[test]
fn a_column_that_takes_the_name_of_another_is_followed() {
    let copying = Copying::new(
        "CREATE TABLE t (id int PRIMARY KEY, a int, b int)",
        "tables: [t]",
    );
    copying.server.sql("INSERT INTO t VALUES (1, 10, 20)");
    let _running = copying.run();

    let query = "SELECT id, a FROM t ORDER BY id";
    let swap =
        "ALTER TABLE t RENAME a TO x; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME x TO b";
    for change in [
        &format!("{swap}; INSERT INTO t VALUES (2, 30, 40); {swap}"),
        swap,
        "ALTER TABLE t DROP a; ALTER TABLE t RENAME b TO a",
        "ALTER TABLE t RENAME a TO b; ALTER TABLE t ADD a int",
    ] {
        copying.agree_on(query);
        copying.server.sql(change);
    }
    copying.agree_on(query);
}

#[test]
fn a_generated_column_that_is_left_out_is_named() {
    let copying = Copying::new(
        "CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED); CREATE PUBLICATION p FOR TABLE t",
        "publication: p",
    );
    copying.server.sql("INSERT INTO t VALUES (1)");
    let [mut source, _sink] = copying.run();
    logs(
        &mut source,
        r#"table public.t has the generated column "twice""#,
    );
    copying.agree_on(ALL);
}
