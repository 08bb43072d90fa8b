//! Copies outside a job's transaction, when the job fails between two of them or keys move.

use std::collections::BTreeMap;

use super::super::rig::logs;
use super::{Database, Stage};
use crate::broker::{EARLIEST, text};
use crate::harness::{Process, wait_until};

const COLUMNS: &str = "id INT PRIMARY KEY NOT ENFORCED, v INT";
/// Makes a job fail at a large value, after it has written the table `early`.
const RESTRICT: &str = "ALTER TABLE late ADD CONSTRAINT small CHECK (v < 90)";
const ACCEPT: &str = "ALTER TABLE late DROP CONSTRAINT small";

/// Writes a job that copies the `source`, whose name is `t`, to two tables and a topic.
fn write_job(stage: &Stage, source: &str) {
    let Stage { rig, database, .. } = stage;
    let tables = ["early", "late"].map(|name| {
        database.sql(&format!("CREATE TABLE {name} (id int PRIMARY KEY, v int)"));
        format!(
            "CREATE TABLE {name} ({COLUMNS}) WITH ('connector' = 'jdbc', 'table-name' = '{name}',
                'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres', 'username' = 'postgres');
            INSERT INTO {name} SELECT id, v FROM t;",
            database.port()
        )
    });
    rig.broker.create("plain", 1);
    let guarantee = ", 'sink.delivery-guarantee' = 'at-least-once'";
    let topic = rig.broker.upsert_table("plain", "k INT, v INT", guarantee);
    let script = format!(
        "{source}{topic}{} INSERT INTO plain SELECT id, v FROM t;",
        tables.concat()
    );
    rig.workspace.write("job.sql", script);
}

/// Waits until all three copies have the `rows` of the database.
#[track_caller]
fn agree(stage: &Stage, job: &mut Process, rows: &str) {
    let read = |rows: &str| {
        let query = format!(
            r#"SELECT format('{{"k":%s,"v":%s}}', k, v) FROM {rows} AS r (k, v) ORDER BY k"#
        );
        stage.database.sql(&query)
    };
    let expected = read(rows);
    wait_until(&format!("the copies have {expected}"), || {
        assert!(job.is_running());
        let records = stage.rig.broker.read("plain", |it| {
            (text(it.key), it.value.map(|_| text(it.value)))
        });
        let topic = Vec::from_iter(BTreeMap::from_iter(records).into_values().flatten());
        topic.join("\n") == expected && read("early") == expected && read("late") == expected
    });
}

#[test]
fn the_rows_of_a_failed_epoch_are_taken_back_when_the_log_is_lost() {
    let stage = Stage::new(Database::postgres(""));
    let Stage { rig, database, .. } = &stage;
    database.create("t");
    write_job(&stage, &database.table("t", COLUMNS, ""));
    let mut job = rig.spawn("job.sql");
    agree(&stage, &mut job, "t");

    database.sql(RESTRICT);
    database.sql("INSERT INTO t VALUES (3, 99); UPDATE t SET v = 11 WHERE id = 1; DELETE FROM t WHERE id = 2");
    job.fails_with("small");
    assert_eq!(database.sql("SELECT v FROM early WHERE id = 3"), "99");
    database.sql("DELETE FROM t; INSERT INTO t VALUES (1, 10), (2, 20), (4, 40)");
    database.lose_log();
    database.sql(ACCEPT);
    rig.workspace.wipe_state();
    job = rig.spawn("job.sql");
    agree(&stage, &mut job, "t");

    database.sql(RESTRICT);
    database.sql("UPDATE t SET id = 5, v = 99 WHERE id = 1");
    job.fails_with("correct the script or its input and use --rebuild");
    database.sql("UPDATE t SET v = 50 WHERE id = 5");
    agree(&stage, &mut rig.flow("run job.sql --rebuild"), "t");
}

#[test]
fn held_rows_outlast_edits_and_are_part_of_a_savepoint() {
    let stage = Stage::new(Database::postgres(""));
    let Stage { rig, database, .. } = &stage;
    database.create("t");
    stage.write_source("tables: [t]");
    let _source = rig.run("source");
    let table = rig.broker.table("t", COLUMNS, EARLIEST);
    write_job(
        &stage,
        &table
            .replace("'json'", "'debezium-json'")
            .replace("'t'", "'changes'"),
    );
    let mut job = rig.spawn("job.sql");
    agree(&stage, &mut job, "t");

    database.sql(RESTRICT);
    database.sql("UPDATE t SET id = 3, v = 99 WHERE id = 1");
    job.fails_with("let the table accept them");
    rig.flow("savepoint create job failed --file job.sql")
        .succeeds();

    // The edit keeps all keys, so only the held rows say that one of them is gone.
    stage.edit("job", "id, v FROM", "id, v / 2 FROM");
    job = rig.spawn("job.sql");
    agree(&stage, &mut job, "(SELECT id, v / 2 FROM t)");
    job.stops();

    database.sql(ACCEPT);
    stage.edit("job", "v / 2", "v");
    job = rig.flow("run job.sql --from-savepoint failed");
    agree(&stage, &mut job, "t");

    // The rows are delivered with the columns that they had.
    database.sql(&format!("{RESTRICT} NOT VALID"));
    database.sql("UPDATE t SET id = 4 WHERE id = 3");
    job.fails_with("let the table accept them");
    database.sql(ACCEPT);
    stage.edit(
        "job",
        &format!("late ({COLUMNS})"),
        "late (v INT, id INT PRIMARY KEY NOT ENFORCED)",
    );
    stage.edit("job", "late SELECT id, v", "late SELECT v, id");
    job = rig.flow("run job.sql --no-replay");
    agree(&stage, &mut job, "t");

    // Without its input, the job cannot replay. It skips only the row that is refused.
    rig.broker
        .admin("topic alter changes --set cleanup.policy=delete");
    rig.broker.admin("topic delete-records changes --all --yes");
    database.sql(&format!("{RESTRICT} NOT VALID"));
    database.sql("INSERT INTO t VALUES (5, 5), (6, 96), (7, 7)");
    job.fails_with("start it once with --no-replay");
    job = rig.flow("run job.sql --no-replay");
    logs(&mut job, "skipped");
    database.sql("DELETE FROM t WHERE id = 6");
    agree(&stage, &mut job, "t");
}

#[test]
fn rows_can_share_a_deferrable_key_within_a_transaction() {
    let stage = Stage::new(Database::postgres(""));
    let Stage { rig, database, .. } = &stage;
    database.sql(
        "CREATE TABLE t (id int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, v int);
        INSERT INTO t VALUES (1, 10), (2, 20), (3, 20), (4, 40)",
    );
    database.log_old_rows("t");
    let table = database.table("t", COLUMNS, "").replace("[0-9]*", "");
    write_job(&stage, &table);
    let (mut job, mut total) = (rig.spawn("job.sql"), stage.total_of(&table, "t"));
    for statements in [
        "SELECT",
        "UPDATE t SET id = id + 1",
        "UPDATE t SET id = 7 - id",
        "INSERT INTO t VALUES (2, 0); UPDATE t SET v = -v WHERE id = 2; DELETE FROM t WHERE v = 0",
        "UPDATE t SET id = 5; DELETE FROM t WHERE v >= 20; UPDATE t SET id = 1 WHERE v < 0",
    ] {
        // The last update shows that the sum is not an earlier one.
        database.sql(&format!(
            "{statements}; UPDATE t SET v = v + 1 WHERE id = 5"
        ));
        agree(&stage, &mut job, "t");
        stage.agrees(&mut total, "t");
    }
}

#[test]
fn a_row_stays_when_it_moves_to_a_new_shard_or_its_shard_is_renamed() {
    let stage = Stage::new(Database::postgres(""));
    let Stage { rig, database, .. } = &stage;
    database.create("t1");
    write_job(
        &stage,
        &database.table("t", COLUMNS, ", 'shard-keys' = 'distinct'"),
    );
    let mut job = rig.spawn("job.sql");
    agree(&stage, &mut job, "t1");
    let mut total = stage.total_of(
        &database.table("t", COLUMNS, ", 'shard-keys' = 'distinct'"),
        "t",
    );
    stage.agrees(&mut total, "t1");
    job.stops();
    let name = total.kill();

    database.sql("CREATE TABLE t0 (LIKE t1 INCLUDING ALL); INSERT INTO t0 VALUES (1, 11); UPDATE t1 SET id = 3 WHERE id = 1");
    database.log_old_rows("t0");
    database.lose_log();
    (job, total) = (rig.spawn("job.sql"), stage.resume(name));
    agree(&stage, &mut job, "(TABLE t0 UNION ALL TABLE t1)");
    stage.reaches(&mut total, "3|41");

    database.sql("ALTER TABLE t1 RENAME TO t2; UPDATE t2 SET v = 21 WHERE id = 2");
    logs(&mut job, "has read the rows of table public.t2");
    agree(&stage, &mut job, "(TABLE t0 UNION ALL TABLE t2)");
    stage.reaches(&mut total, "3|42");

    // The former shard loses this row only after the new one has sent it.
    database.sql("INSERT INTO t2 TABLE t0; TRUNCATE t0; UPDATE t2 SET v = 22 WHERE id = 2");
    agree(&stage, &mut job, "t2");
    stage.reaches(&mut total, "3|43");
}
