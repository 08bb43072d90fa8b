//! `postgres-cdc`.

use super::super::rig::logs;
use super::{Database, HAS_READ, Stage, snapshots, values};
use crate::harness::wait_until;

const TEXT: &str = r#"text COLLATE "en-x-icu""#;
const KEYED: &str = "id INT PRIMARY KEY NOT ENFORCED, v BIGINT";
const LEFTOVERS: &str =
    "SELECT slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication";

fn stage(options: &str) -> Stage {
    Stage::new(Database::postgres(&format!(
        "-c max_replication_slots=100 {options}"
    )))
}

#[test]
fn snapshots_are_exact() {
    let mut stage = stage("-c synchronous_standby_names=absent -c synchronous_commit=local");
    let held = [
        "SET synchronous_commit = on",
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'",
        "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'",
    ];
    snapshots::waits_for_a_logged_transaction(&stage, held);
    snapshots::resumes_within_a_transaction(&stage);
    snapshots::sum_is_exact_through_kills(&mut stage, TEXT);
}

#[test]
fn each_type_is_read_as_value_and_key() {
    let stage = stage("-c timezone=Asia/Tokyo -c datestyle=German -c synchronous_commit=off");
    stage.database.sql(
        "CREATE EXTENSION hstore; CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('sad', 'glad');
        CREATE DOMAIN flag AS bool; CREATE DOMAIN moment AS timestamp(3); CREATE TYPE place AS (x int, y int)",
    );
    values::snapshot_and_log_agree(&stage, "", include_str!("postgres_types.txt"));

    let keys = [
        [TEXT, "'a', 'B', 'é', 'F', ''''"],
        ["citext", "'a', 'B', 'c'"],
        ["char(3)", "'a', 'ab', 'abc'"],
        ["numeric", "-1, 9, 10.0, 'NaN'"],
        ["mood", "'sad', 'glad'"],
        ["bytea", r"'', '\x00', '\xff'"],
        ["uuid", "gen_random_uuid(), gen_random_uuid()"],
        ["timestamptz", "'-infinity', '2020-01-01', '0001-01-01 BC'"],
        ["int[]", "'{}', '{9}', '{10}'"],
    ];
    snapshots::keys_are_read_in_the_servers_order(&stage, &keys);
}

#[test]
fn a_job_follows_its_table_or_names_the_cause() {
    let stage = stage("");
    let database = &stage.database;
    database.sql(
        "CREATE TABLE t (id int PRIMARY KEY, v int) PARTITION BY HASH (id);
        CREATE TABLE t0 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE t1 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 1);
        INSERT INTO t SELECT i, i FROM generate_series(1, 9) AS i",
    );

    // With a declared key, the default replica identity is enough.
    let modes = ["", ", 'changelog-mode' = 'upsert'"];
    let mut totals = modes.map(|mode| stage.total_of(&database.table("t", KEYED, mode), "t"));
    for sql in [
        "SELECT",
        "UPDATE t SET v = v * 2; UPDATE t SET id = id + 10 WHERE id > 4; DELETE FROM t WHERE id = 1",
        "ALTER TABLE t ADD unused int DEFAULT 7; UPDATE t SET v = v + 1",
    ] {
        database.sql(sql);
        totals.iter_mut().for_each(|total| stage.agrees(total, "t"));
    }
    database.sql("DROP TABLE t0");
    for mut total in totals {
        stage.agrees(&mut total, "t");
    }

    stage.repairs(&[
        ["TRUNCATE $t", "table public.$t was truncated"],
        [
            "ALTER TABLE $t RENAME TO old_$t; CREATE TABLE $t (LIKE old_$t INCLUDING ALL)",
            "table public.$t was dropped or renamed",
        ],
        [
            "ALTER TABLE $t RENAME v TO w; ALTER TABLE $t ADD v int",
            "column \"v\" dropped or renamed",
        ],
        [
            "ALTER TABLE $t ALTER v TYPE int USING v * 2",
            "new values in column \"v\"",
        ],
    ]);
    stage.stops_at(
        "",
        &[
            ["ALTER TABLE $t RENAME v TO w", "no longer has column `v`"],
            [
                "ALTER TABLE $t REPLICA IDENTITY DEFAULT; UPDATE $t SET v = 0",
                "lacks the old value of column `v`",
            ],
        ],
    );
}

#[test]
fn a_slot_advances_and_lasts_only_as_long_as_it_is_needed() {
    let stage = stage("");
    let Stage { rig, database, .. } = &stage;
    database.create("t");

    let metadata = ["database_name", "schema_name", "table_name", "row_kind"];
    let columns = metadata
        .map(|key| format!(", {key} STRING METADATA VIRTUAL"))
        .concat();
    let table = database.table("t", &format!("{KEYED}{columns}"), "");
    rig.workspace.write("query.sql", table + "SELECT * FROM t;");
    let query = rig.spawn("query.sql");
    wait_until("the query prints", || {
        query
            .stdout()
            .contains("+I[2, 20, postgres, public, t, +I]")
    });
    query.stops();
    stage
        .total("t", ", 'scan.startup.mode' = 'snapshot'")
        .process
        .succeeds();
    assert_eq!(database.sql(LEFTOVERS), "");

    // A user who owns no table takes the publication that was made for Flink, and not its slot.
    database.sql("SELECT pg_create_logical_replication_slot('flink', 'pgoutput')");
    database.sql("CREATE PUBLICATION dbz_publication FOR ALL TABLES; ALTER USER app NOSUPERUSER REPLICATION; GRANT SELECT ON t TO app");
    let mut total = stage.total("t", ", 'slot.name' = 'flink'");
    stage.reaches(&mut total, "2|30");
    database.create("other");
    database.sql("TRUNCATE other");
    let end = database.sql("SELECT pg_current_wal_lsn()");
    let advanced = format!(
        "SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots ORDER BY slot_name"
    );
    wait_until("only the job's slot advances", || {
        database.sql(&advanced) == "f\nt"
    });

    let job = total.kill();
    let drop =
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active;";
    wait_until("the slots are dropped", || {
        database.sql(&format!("{drop}{LEFTOVERS}")).trim() == "dbz_publication"
    });
    database.sql("DELETE FROM t WHERE id = 1");
    let mut total = stage.resume(job);
    stage.reaches(&mut total, "1|20");
    assert!(total.process.stderr().contains("is gone"));
}

#[test]
fn delete_and_its_advice_drop_only_the_slot_of_the_job_in_its_own_pool() {
    let stage = stage("");
    let Stage { rig, database, .. } = &stage;
    let default = stage.follow("t", "");
    let (job, kept) = (default.name, database.sql(LEFTOVERS));
    default.process.stops();

    // `delete` has the script of a deployed job, and only the stored state of any other.
    for (pool, is_deployed) in [("sales", true), ("support", false)] {
        let mut namesake = rig.flow(&format!("run {job}.sql --pool {pool}"));
        logs(&mut namesake, HAS_READ);
        namesake.stops();
        assert_eq!(database.sql(LEFTOVERS).lines().count(), 2);
        wait_until("no slot is in use", || {
            database.sql("SELECT count(*) FROM pg_replication_slots WHERE active") == "0"
        });
        if is_deployed {
            rig.flow(&format!("deploy {job}.sql --pool {pool} --allow-password"))
                .succeeds();
        }

        let printed = rig
            .flow(&format!("delete {job} --pool {pool} --yes"))
            .succeeds();
        let advice = printed.split_once("until you run: ");
        assert_eq!(advice.is_none(), is_deployed, "{printed}");
        if let Some((_, advice)) = advice {
            let dropped = database.sql(advice.lines().next().unwrap());
            let slot = dropped.trim_end_matches('|');
            database.sql(&format!("DROP PUBLICATION {slot}"));
        }
        assert_eq!(database.sql(LEFTOVERS), kept, "{pool}");
    }

    database.sql("DELETE FROM t WHERE id = 1");
    let mut total = stage.resume(job);
    stage.reaches(&mut total, "1|20");
    assert!(!total.process.stderr().contains("is gone"));
}
