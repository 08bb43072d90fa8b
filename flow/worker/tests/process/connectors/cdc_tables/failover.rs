//! A job and a source continue when a standby of PostgreSQL replaces their server.

use super::super::postgres::Postgres;
use super::super::rig::logs;
use super::rereads::{operations, total_of_topic};
use super::{Database, Stage};
use crate::harness::wait_until;

const LACKS_CHANGES: &str = "the server lacks changes that were read from its predecessor";

fn primary(stage: &mut Stage) -> &mut Postgres {
    match &mut stage.database {
        Database::Postgres(server) => server,
        Database::MySql(_) => unreachable!("the stage has PostgreSQL"),
    }
}

/// Waits until a standby has a usable copy of the job's slot and of the source's.
fn copy_slots(stage: &Stage, standby: &Postgres) {
    let copies = "SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary";
    // A copy is temporary until its original has advanced, and ends with the session until then.
    let synchronize = "DO $$ BEGIN FOR n IN 1..10 LOOP PERFORM pg_sync_replication_slots(), pg_sleep(0.1); END LOOP; END $$";
    wait_until("the standby has both slots", || {
        stage.database.sql("SELECT pg_log_standby_snapshot()");
        standby.sql(synchronize);
        standby.sql(copies) == "2"
    });
}

#[test]
fn a_failover_slot_needs_no_new_reading_unless_the_standby_lacks_changes() {
    let server = Postgres::start_newest("", "CREATE USER app SUPERUSER");
    let mut stage = Stage::new(Database::Postgres(server));
    let standby = primary(&mut stage).start_standby();
    let mut direct = stage.follow("t", "");
    stage.write_source("tables: [t]");
    let mut source = stage.rig.run("source");
    let mut of_topic = total_of_topic(&stage);
    stage.reaches(&mut of_topic, "2|30");
    copy_slots(&stage, &standby);
    for command in [
        "ALTER SYSTEM SET synchronized_standby_slots = standby",
        "SELECT pg_reload_conf()",
        "INSERT INTO t VALUES (3, 30)",
    ] {
        stage.database.sql(command);
    }
    stage.reaches(&mut direct, "3|60");
    stage.reaches(&mut of_topic, "3|60");
    standby.shows("SELECT count(*) FROM t", "3");

    let section = format!(
        "postgres: {{url: '{}', tables: [t]}}",
        standby.url("postgres")
    );
    let rig = &stage.rig;
    rig.file("early", ["postgres-source", "early"], "", &section);
    let mut early = rig.spawn("early");
    logs(&mut early, "the server is a standby; promote it");
    primary(&mut stage).0.kill();
    standby.sql("SELECT pg_promote()");
    logs(&mut early, "connector: connected");
    assert_eq!(stage.rig.values("early", 3).len(), 3);
    early.stops();

    standby.sql("DELETE FROM t WHERE id = 1");
    standby.shows(
        "SELECT active FROM pg_replication_slots WHERE slot_name = 'thalweg_early'",
        "f",
    );
    standby.sql("SELECT pg_drop_replication_slot('thalweg_early')");
    primary(&mut stage).replace_by(standby);
    stage.database.sql("UPDATE t SET v = 21 WHERE id = 2");
    stage.reaches(&mut direct, "2|51");
    stage.reaches(&mut of_topic, "2|51");
    assert_eq!(operations(&stage), "r1 r2 c3 d1 u2");
    for log in [source.stderr(), direct.process.stderr()] {
        assert_eq!(log.matches("created replication slot").count(), 1, "{log}");
    }

    // This standby misses a row that the readers have, and its own WAL then passes their position.
    let standby = primary(&mut stage).start_standby();
    copy_slots(&stage, &standby);
    standby.sql("ALTER SYSTEM SET primary_conninfo = ''");
    standby.sql("SELECT pg_reload_conf()");
    standby.shows("SELECT count(*) FROM pg_stat_wal_receiver", "0");
    stage.database.sql("INSERT INTO t VALUES (4, 40)");
    stage.reaches(&mut direct, "3|91");
    stage.reaches(&mut of_topic, "3|91");
    primary(&mut stage).0.kill();
    standby.sql("SELECT pg_promote()");
    standby.sql("INSERT INTO t VALUES (5, 500); SELECT pg_switch_wal()");
    primary(&mut stage).replace_by(standby);
    stage.reaches(&mut direct, "3|551");
    stage.reaches(&mut of_topic, "3|551");
    logs(&mut source, LACKS_CHANGES);
    logs(&mut direct.process, LACKS_CHANGES);
}

#[test]
fn a_standby_that_is_down_is_named_and_holds_back_only_failover_slots() {
    const OPTION: &str = "'debezium.slot.failover' = 'false'";
    let server = Postgres::start_newest("", "CREATE USER app SUPERUSER");
    let stage = Stage::new(Database::Postgres(server));
    let mut held = stage.follow("t", "");
    stage.write_source("tables: [t]");
    let mut source = stage.rig.run("source");
    for command in [
        "SELECT pg_create_physical_replication_slot('standby', true)",
        "ALTER SYSTEM SET synchronized_standby_slots = standby",
        "SELECT pg_reload_conf()",
    ] {
        stage.database.sql(command);
    }
    let mut free = stage.total("t", &format!(", {OPTION}"));
    stage.reaches(&mut free, "2|30");
    logs(&mut source, "the standby of slot 'standby' is down");
    logs(&mut held.process, OPTION);
    stage.database.sql("INSERT INTO t VALUES (3, 30)");
    stage.reaches(&mut free, "3|60");
    assert!(!free.process.stderr().contains("is down"));

    let job = held.kill();
    stage.edit(&job, "'hostname'", &format!("{OPTION}, 'hostname'"));
    stage.reaches(&mut stage.resume(job), "3|60");
    stage
        .database
        .sql("ALTER SYSTEM RESET synchronized_standby_slots");
    stage.database.sql("SELECT pg_reload_conf()");
    assert_eq!(stage.rig.values("changes", 3).len(), 3);
}
