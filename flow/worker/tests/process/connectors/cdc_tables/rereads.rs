//! What reading a table again writes, and the events that need no new reading.

use serde_json::Value;

use super::super::mysql::Flavor;
use super::super::rig::logs;
use super::snapshots::{pause, while_writing};
use super::{Database, HAS_READ, STOP, Stage, Total};
use crate::broker::{EARLIEST, text};
use crate::harness::wait_until;

const AGAIN: &str = "reads the table again";

/// Returns the operation and the id of each envelope in the topic `changes`, as in `r1 d1`.
pub(super) fn operations(stage: &Stage) -> String {
    let values = stage.rig.broker.values("changes").into_iter();
    let operations = values.filter_map(|value| {
        let envelope: Value = serde_json::from_str(&value).unwrap();
        let id = ["after", "before"]
            .iter()
            .find_map(|row| envelope[row]["id"].as_i64());
        Some(format!("{}{}", envelope["op"].as_str()?, id.unwrap_or(0)))
    });
    Vec::from_iter(operations).join(" ")
}

/// Starts a job without a key on the topic, which is right only if each old row is.
pub(super) fn total_of_topic(stage: &Stage) -> Total {
    let table = stage.rig.broker.table("changes", "v BIGINT", EARLIEST);
    stage.total_of(&table.replace("'json'", "'debezium-json'"), "changes")
}

fn only_differences_are_sent(stage: &Stage, [columns, types]: [&str; 2]) {
    let Stage { rig, database, .. } = stage;
    database.create("t");
    database.sql(&format!(
        "ALTER TABLE t {columns}; INSERT INTO t (id, v) VALUES (3, 30), (4, 40)"
    ));

    // As in release 0.4.0, neither the source nor the job stores rows at first.
    stage.write_source("tables: [t], on-unsent-change: stop");
    let source = rig.run("source");
    let (mut of_topic, mut direct) = (total_of_topic(stage), stage.total("t", STOP));
    stage.reaches(&mut of_topic, "4|100");
    stage.reaches(&mut direct, "4|100");
    let headers = rig.broker.read("changes", |record| {
        Vec::from_iter(
            record
                .headers
                .map(|it| [text(Some(it.key)), text(it.value)]),
        )
    });
    let commit = &*headers[0].last().unwrap()[1];
    assert_eq!(
        headers[0],
        [["thalweg.types", types], ["thalweg.commit", commit]]
    );

    source.stops();
    stage.write_source("tables: [t]");
    stage.edit(&direct.name, STOP, "");
    let (mut source, mut direct) = (rig.run("source"), stage.resume(direct.kill()));
    logs(&mut source, HAS_READ);
    logs(&mut direct.process, HAS_READ);

    database.sql(match database {
        Database::MySql(_) => "CREATE TABLE new LIKE t",
        Database::Postgres(_) => "CREATE TABLE new (LIKE t INCLUDING ALL)",
    });
    database.log_old_rows("new");
    database.sql("INSERT INTO new (id, v) VALUES (2, 21), (3, 30), (4, 40), (5, 50); DROP TABLE t; ALTER TABLE new RENAME TO t");
    stage.reaches(&mut of_topic, "4|141");
    stage.reaches(&mut direct, "4|141");

    source.stops();
    database.sql("DELETE FROM t WHERE id = 3");
    let source = rig.flow("run source.yaml --reset");
    stage.reaches(&mut of_topic, "3|111");
    database.sql("TRUNCATE t; INSERT INTO t (id, v) VALUES (6, 60)");
    stage.reaches(&mut of_topic, "1|60");
    stage.reaches(&mut direct, "1|60");
    assert_eq!(operations(stage), "r1 r2 r3 r4 d1 u2 r5 d3 d2 d4 d5 c6");

    // Without the start of the topic, a reset cannot know what consumers have.
    source.stops();
    rig.broker
        .admin("topic alter changes --set cleanup.policy=delete");
    rig.broker.admin("topic delete-records changes --all --yes");
    let source = rig.flow("run source.yaml --reset");
    wait_until("the table is sent anew", || operations(stage) == "t0 r6");

    source.stops();
    rig.broker
        .admin("topic add-partitions changes --to 2 --yes");
    rig.flow("run source.yaml --reset")
        .fails_with("delete the topic");
    drop(of_topic);
    rig.broker.delete("changes");
    let _source = rig.run("source");
    stage.reaches(&mut total_of_topic(stage), "1|60");
}

fn a_busy_table_without_a_key_is_read(stage: &Stage) {
    let database = &stage.database;
    let doublings = "INSERT INTO clicks SELECT v + 1 FROM clicks;".repeat(14);
    database.sql(&format!(
        "CREATE TABLE clicks (v int); INSERT INTO clicks VALUES (1); {doublings}"
    ));
    database.log_old_rows("clicks");
    let script = || {
        format!(
            "BEGIN; INSERT INTO clicks VALUES (1); COMMIT; {}",
            pause(database)
        )
        .repeat(100)
    };
    let mut total = while_writing(database, script, || {
        let mut total = stage.total("clicks", "");
        logs(&mut total.process, HAS_READ);
        total
    });
    stage.agrees(&mut total, "clicks");

    // A job loses the rows of a shard that is dropped.
    database.create("clicks1");
    database.sql("DROP TABLE clicks");
    stage.reaches(&mut total, "2|30");
}

#[test]
fn postgres_is_read_again() {
    let stage = Stage::new(Database::postgres(""));
    let columns = "ADD a numeric(9, 2)[], ADD b numeric, ADD c float8, ADD d timestamptz, ADD e bytea, ADD f uuid, ADD g json";
    let types = r#"{"id":"int","v":"int","a":"list<decimal(9,2)>","b":"decimal","c":"double","d":"timestamptz","e":"binary","f":"uuid","g":"string"}"#;
    only_differences_are_sent(&stage, [columns, types]);
    a_busy_table_without_a_key_is_read(&stage);
}

#[test]
fn a_reset_moves_no_key_to_an_added_partition() {
    let stage = Stage::new(Database::postgres(""));
    let Stage { rig, database, .. } = &stage;
    database.create("t");
    database.sql("INSERT INTO t VALUES (3, 30), (4, 40)");
    stage.write_source("tables: [t]");
    let source = rig.run("source");
    rig.values("changes", 4);
    source.stops();

    rig.broker
        .admin("topic add-partitions changes --to 7 --yes");
    database.sql("UPDATE t SET v = 0");
    let mut source = rig.flow("run source.yaml --reset");
    rig.values("changes", 8);
    assert_eq!(operations(&stage), "r1 r2 r3 r4 u1 u2 u3 u4");
    assert!(
        rig.broker
            .read("changes", |it| it.offset.value())
            .is_sorted()
    );
    logs(&mut source, "keeps writing 1 partitions");
}

#[test]
fn records_without_a_key_stay_in_order_around_their_marker() {
    let stage = Stage::new(Database::postgres(""));
    let Stage { rig, database, .. } = &stage;
    database.sql("CREATE TABLE t (id int); INSERT INTO t VALUES (1)");
    database.log_old_rows("t");
    rig.broker.create("changes", 7);
    stage.write_source("tables: [t]");
    let _source = rig.run("source");
    rig.values("changes", 1);
    database.sql("INSERT INTO t VALUES (2); TRUNCATE t; INSERT INTO t VALUES (3)");
    rig.values("changes", 4);
    assert_eq!(operations(&stage), "r1 c2 t0 c3");
    let places = rig
        .broker
        .read("changes", |it| (it.offset.value(), it.timestamp.0));
    assert!(
        places.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1),
        "{places:?}"
    );
}

#[test]
fn mysql_is_read_again() {
    let stage = Stage::new(Database::mysql(Flavor::MySql, ""));
    let columns = "ADD a decimal(9, 2), ADD b bigint unsigned, ADD c int unsigned, ADD d datetime, ADD e blob";
    let types = r#"{"id":"int","v":"int","a":"decimal(9,2)","b":"decimal(20,0)","c":"long","d":"timestamp","e":"binary"}"#;
    only_differences_are_sent(&stage, [columns, types]);
    a_busy_table_without_a_key_is_read(&stage);
}

#[test]
fn postgres_updates_keep_their_large_values_during_a_snapshot() {
    let stage = Stage::new(Database::postgres(""));
    let database = &stage.database;
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int, big text); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
        INSERT INTO t SELECT i, 0, repeat('x', 3000 + i) FROM generate_series(1, 30) AS i");
    let columns = "id INT PRIMARY KEY NOT ENFORCED, n INT, big STRING";
    let table = database.table(
        "t",
        columns,
        ", 'scan.incremental.snapshot.chunk.size' = '2'",
    );
    let rows = "(SELECT n + CHAR_LENGTH(big) AS v FROM t) AS sizes";
    let updates = "UPDATE t SET n = n + 1; UPDATE t SET id = -id WHERE abs(id) = 20";
    let script = || format!("BEGIN; {updates}; COMMIT; SELECT pg_sleep(0.03);").repeat(5);
    let mut total = while_writing(database, script, || {
        let mut total = stage.total_of(&table, rows);
        logs(&mut total.process, HAS_READ);
        total
    });
    stage.agrees(&mut total, rows);
}

#[test]
fn mysql_cascades_are_followed_without_reading_the_table() {
    let stage = Stage::new(Database::mysql(Flavor::MariaDb, ""));
    let Stage { rig, database, .. } = &stage;
    database.sql("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT seq FROM seq_0_to_99;
        CREATE TABLE t (id int PRIMARY KEY, p int, v int, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE ON UPDATE CASCADE);
        INSERT INTO t SELECT seq, seq % 90, seq FROM seq_1_to_600");
    stage.write_source("tables: [t], chunk-size: 10");
    let mut source = rig.run("source");
    let mut totals = [
        total_of_topic(&stage),
        stage.total("t", ", 'scan.incremental.snapshot.chunk.size' = '10'"),
    ];
    let mut agree = || totals.iter_mut().for_each(|it| stage.agrees(it, "t"));
    agree();
    database.sql("DELETE FROM p WHERE id = 99; UPDATE t SET p = 2 WHERE id = 1; DELETE FROM p WHERE id IN (1, 3)");
    agree();
    assert!(!source.stderr().contains(AGAIN));

    // An update of a parent has the table read again, and the deletions go on meanwhile.
    let mut random = fastrand::Rng::with_seed(1);
    let mut transaction = || {
        let (parent, id) = (random.u8(10..90), random.u16(..600));
        format!(
            "BEGIN; DELETE FROM p WHERE id = {parent}; INSERT INTO p VALUES ({parent}); REPLACE INTO t VALUES ({id}, {parent}, 1); COMMIT; DO SLEEP(0.01);"
        )
    };
    while_writing(
        database,
        || (0..10).map(|_| transaction()).collect(),
        || {
            database.sql("UPDATE p SET id = 100 WHERE id = 2");
            logs(&mut source, AGAIN);
            wait_until("the table is read", || {
                source.stderr().matches(HAS_READ).count() == 2
            });
        },
    );
    database.sql("DELETE FROM p WHERE id = 100");
    agree();
}

#[test]
fn mysql_tables_can_move_and_disappear_while_their_readers_are_stopped() {
    let stage = Stage::new(Database::mysql(Flavor::MariaDb, ""));
    let Stage { rig, database, .. } = &stage;
    for n in 1..4 {
        database.create(&format!("t{n}"));
        database.sql(&format!("UPDATE t{n} SET id = id + {n}0"));
    }
    let table = database.table(
        "t",
        "id INT PRIMARY KEY NOT ENFORCED, v BIGINT",
        ", 'shard-keys' = 'distinct'",
    );
    let mut total = stage.total_of(&table, "t");
    stage.write_source("tables: [t1, t3], on-unsent-change: warn");
    let mut source = rig.run("source");
    stage.reaches(&mut total, "6|90");
    rig.values("changes", 4);

    let job = total.kill();
    database.sql("RENAME TABLE t3 TO t0; SET binlog_format = STATEMENT; DELETE FROM t2 WHERE id = 21; INSERT INTO t1 VALUES (21, 11)");
    let mut total = stage.resume(job);
    wait_until("the shards are read", || {
        total.process.stderr().matches(HAS_READ).count() == 3
    });
    database.sql("INSERT INTO t1 VALUES (1, 100)");
    stage.reaches(&mut total, "7|191");

    // The source has sent rows of the dropped table, and cannot read a baseline of it.
    rig.values("changes", 5);
    source.stops();
    stage.write_source("tables: [t1, t3]");
    source = rig.run("source");
    logs(&mut source, "cannot store the rows of table shop.t3");
    database.sql("INSERT INTO t1 VALUES (2, 0)");
    rig.values("changes", 6);
    assert_eq!(operations(&stage), "r11 r12 r31 r32 c1 c2");
}
