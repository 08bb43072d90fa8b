//! Changes of jobs that write or read PostgreSQL, Iceberg and files.

use super::stage::{LARGE_SUMS, REPLAYS, SUM, SUM_AND_COUNT, Stage, columns};
use crate::broker::{BOUNDED, batches, record};
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::{logs, output};
use crate::harness::Process;

pub(super) const TOTALS: &str = "CREATE TABLE totals (k text PRIMARY KEY, v bigint)";
const UNRECORDED: &str = "has keys that the job has not recorded";
pub(super) const ROWS: &str = "SELECT string_agg(t::text, ' ' ORDER BY k) FROM totals t";

pub(super) fn jdbc(server: &Postgres, name: &str, columns: &str) -> String {
    format!(
        "CREATE TABLE {name} ({columns}, PRIMARY KEY (k) NOT ENFORCED) WITH ('connector' = 'jdbc',
        'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres', 'table-name' = '{name}', 'username' = 'postgres');",
        server.0.port
    )
}

fn totals(stage: &Stage, server: &Postgres, query: &str) -> String {
    format!(
        "{} {} INSERT INTO totals {query};",
        stage.sales(),
        jdbc(server, "totals", columns(query))
    )
}

#[test]
fn a_database_table_is_corrected_saved_and_reset() {
    let (stage, server) = (
        Stage::new(),
        Postgres::start(&format!("{TOTALS}; INSERT INTO totals VALUES ('z', 0)")),
    );
    let script = |query| totals(&stage, &server, query);
    stage.run("", &script(SUM));
    stage.refuses(
        "",
        &script(LARGE_SUMS),
        &["had rows before this job wrote it", "--other-rows delete"],
    );
    let version = server.sql("SELECT xmin FROM totals WHERE k = 'a'");
    stage.run("--other-rows delete", &script(LARGE_SUMS));
    assert_eq!(
        [server.sql(ROWS), server.sql("SELECT xmin FROM totals")],
        ["(a,30)", &version]
    );

    stage.refuses("", &script(SUM_AND_COUNT), &["column"]);
    server.sql("ALTER TABLE totals ADD w bigint");
    stage.run("", &script(SUM_AND_COUNT));
    assert_eq!(server.sql(ROWS), "(a,30,2) (b,5,1)");

    stage
        .flow("savepoint create job s")
        .fails_with("add --file");
    stage
        .start("savepoint create job s --file", &script(SUM_AND_COUNT))
        .succeeds();
    stage.run("--reset", &script(LARGE_SUMS));
    assert_eq!(server.sql(ROWS), "(a,30,2)");
    stage.sell("a:1");
    stage.run("--from-savepoint s", &script(SUM_AND_COUNT));
    assert_eq!(server.sql(ROWS), "(a,31,3) (b,5,1)");
}

#[test]
fn a_database_gets_a_large_difference_whole_or_not_at_all() {
    let (stage, server) = (
        Stage::empty(),
        Postgres::start(&format!(
            "{TOTALS}; ALTER TABLE totals ADD CHECK (v < 30000)"
        )),
    );
    stage.sell(&String::from_iter(
        (1..=10_000).map(|key| format!("{key:05}:{key} ")),
    ));
    let script = |factor| {
        totals(
            &stage,
            &server,
            &format!("SELECT k, v * {factor} FROM sales"),
        )
    };
    stage.run("", &script(1));
    stage
        .start("run --memory 16MB", &script(3))
        .fails_with("violates check constraint");
    assert!(!stage.run("", &script(1)).contains(REPLAYS));
    assert_eq!(server.sql("SELECT sum(v) FROM totals"), "50005000");
    stage.run("--memory 16MB", &script(2));
    assert_eq!(server.sql("SELECT sum(v) FROM totals"), "100010000");
}

/// Kills a job while the database commits an `operation` on `totals`. The commit then succeeds.
fn kill_at_commit(server: &Postgres, operation: &str, start: impl FnOnce() -> Process) {
    server.sql(&format!(
        "CREATE FUNCTION await() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER at_commit AFTER {operation} ON totals INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION await()",
    ));
    let _holder =
        Process::spawn(&mut server.psql("postgres", "SELECT pg_advisory_lock(7), pg_sleep(600)"));
    server.shows(
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
        "1",
    );
    let job = start();
    server.shows(
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'advisory'",
        "1",
    );
    drop(job);
    server
        .sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
}

#[test]
fn a_database_keeps_no_row_that_only_the_order_before_a_crash_has_given() {
    let (stage, server) = (Stage::empty(), Postgres::start(TOTALS));
    stage.broker.create("sales", 2);
    let sell = |keys: [&str; 2], v: i32| {
        let values = keys.map(|k| format!(r#"{{"k":"{k}","v":{v}}}"#));
        let both = (0..)
            .zip(&values)
            .flat_map(|(at, it)| batches("sales", at, [record(it)]));
        stage.broker.send(both.collect());
    };
    let script = totals(&stage, &server, LARGE_SUMS);
    sell(["a", "b"], 30);
    kill_at_commit(&server, "INSERT", || stage.start("run", &script));
    server.shows("SELECT count(*) > 0 FROM totals", "t");

    // Whichever partition is read first, one of the sums is never large.
    sell(["b", "a"], -30);
    sell(["c", "c"], 20);
    stage.run("", &script);
    assert_eq!(server.sql(ROWS), "(c,40)");
}

#[test]
fn the_old_script_repairs_a_database_that_has_committed_before_a_crash() {
    let (stage, server) = (Stage::new(), Postgres::start(TOTALS));
    stage.run("", &totals(&stage, &server, SUM));
    kill_at_commit(&server, "DELETE", || {
        stage.start("run", &totals(&stage, &server, LARGE_SUMS))
    });
    server.shows(ROWS, "(a,30)");

    stage.run("", &totals(&stage, &server, SUM));
    assert_eq!(server.sql(ROWS), "(a,30) (b,5)");
}

#[test]
fn a_lookup_is_repeated_only_on_request() {
    let (stage, server) = (
        Stage::new(),
        Postgres::start("CREATE TABLE rates AS SELECT 'a' AS k, 2 AS r"),
    );
    let script = |function| {
        let query = format!(
            "SELECT s.k, {function}(v * r) FROM sales s JOIN rates FOR SYSTEM_TIME AS OF s.p ON s.k = rates.k GROUP BY s.k"
        );
        jdbc(&server, "rates", "k STRING, r INT")
            + &stage
                .totals(&query)
                .replace("v INT", "v INT, p AS PROCTIME()")
    };
    stage.run("", &script("SUM"));
    server.sql("UPDATE rates SET r = 5");
    stage.refuses(
        "",
        &script("MAX"),
        &["depends on a lookup join", "--allow-inexact"],
    );
    stage.run("--allow-inexact", &script("MAX"));
    assert_eq!(stage.rows("totals"), "a:100");
}

#[test]
fn a_captured_table_is_read_again_for_a_new_column_and_for_a_reset() {
    let schema = "CREATE TABLE t (k text PRIMARY KEY, v int, w int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES ('a', 1, 7), ('b', 2, 8)";
    let (stage, server) = (Stage::empty(), Postgres::start(schema));
    let script = |columns: &str| {
        format!(
            "CREATE TABLE t ({columns}, PRIMARY KEY (k) NOT ENFORCED) WITH ('connector' = 'postgres-cdc', 'hostname' = '127.0.0.1', 'port' = '{}',
            'username' = 'postgres', 'password' = '', 'database-name' = 'postgres', 'schema-name' = 'public', 'table-name' = 't');
            {} INSERT INTO copies SELECT * FROM t; {}",
            server.0.port,
            stage.broker.upsert_table("copies", columns, ""),
            stage.upserts("totals", "SELECT 'all', SUM(v) FROM t")
        )
    };
    let _worker = stage.flow("worker");
    stage.start("deploy", &script("k STRING, v INT")).succeeds();
    stage.becomes("totals", "all:3");
    let wider = script("k STRING, v INT, w INT");
    stage.start("deploy", &wider).succeeds();
    stage.becomes("copies", "a:1:7 b:2:8");
    server.sql("UPDATE t SET v = 10 WHERE k = 'a'");
    stage.becomes("totals", "all:12");

    stage.flow("savepoint create job s").succeeds();
    stage.flow("pause job").succeeds();
    for flag in ["--rewind 1h", "--from-savepoint s"] {
        stage
            .start(&format!("run {flag}"), &wider)
            .fails_with("--rebuild reads the table again");
    }
    for (flag, old, new) in [("--reset", 'b', 'c'), ("--rebuild", 'c', 'd')] {
        server.sql(&format!("DELETE FROM t WHERE k = '{old}'"));
        let mut job = stage.start(&format!("run {flag}"), &wider);
        logs(&mut job, "resumes from");
        assert_eq!(
            [stage.rows("copies"), stage.rows("totals")],
            ["a:10:7", "all:10"]
        );
        server.sql(&format!("INSERT INTO t VALUES ('{new}', 5, 5)"));
        stage.becomes("totals", "all:15");
        job.stops();
    }
    assert_eq!(server.sql("SELECT count(*) FROM pg_replication_slots"), "1");
}

#[test]
fn files_are_read_again_and_a_new_directory_gets_all_results() {
    let stage = Stage::empty();
    stage.workspace.write("sales/1.csv", "a,10\na,20\nb,5\n");
    let files = |name| {
        format!(
            "CREATE TABLE {name} (k STRING, v INT) WITH ('connector' = 'filesystem', 'path' = '{name}', 'format' = 'csv');"
        )
    };
    stage.run("", &(files("sales") + &stage.upserts("totals", SUM)));
    let script = |query| {
        files("sales")
            + &files("copies")
            + &stage.upserts("totals", query)
            + "INSERT INTO copies SELECT * FROM sales;"
    };
    stage.run("", &script(LARGE_SUMS));
    assert_eq!(stage.rows("totals"), "a:30");
    let copied = stage
        .start("run", &(files("copies") + "SELECT v FROM copies"))
        .succeeds();
    assert_eq!(copied, "+I[10]\n+I[20]\n+I[5]\n");
    stage.refuses(
        "",
        &script(SUM),
        &["`copies` is append-only and `sales` has no log"],
    );
}

#[cfg(feature = "iceberg")]
#[test]
fn an_iceberg_table_is_corrected_with_the_rows_that_wait_in_its_outbox() {
    let stage = Stage::new();
    let table = |query| {
        format!(
            "CREATE TABLE totals ({}, PRIMARY KEY (k) NOT ENFORCED) WITH ('connector' = 'iceberg', 'catalog-name' = 'lake',
            'catalog-type' = 'hadoop', 'warehouse' = 'warehouse');",
            columns(query)
        )
    };
    let script = |query| {
        format!(
            "{} {} INSERT INTO totals {query};",
            stage.sales(),
            table(query)
        )
    };
    let rows = |query| {
        let printed = stage
            .start("run", &(table(query) + "SELECT * FROM totals"))
            .succeeds();
        crate::iceberg::scripts::sorted(printed.lines().map(str::to_owned)).join(" ")
    };
    let first = stage.start("run", &script(SUM).replace(BOUNDED, ""));
    stage.has_read(3);
    drop(first);
    stage.run("", &script(LARGE_SUMS));
    assert_eq!(rows(SUM), "+I[a, 30]");

    stage.sell("a:1");
    stage.run("", &script(SUM_AND_COUNT));
    assert_eq!(rows(SUM_AND_COUNT), "+I[a, 31, 3] +I[b, 5, 1]");
    stage
        .start("savepoint create job s --file", &script(SUM_AND_COUNT))
        .succeeds();
    stage.run("--reset", &script(LARGE_SUMS));
    assert_eq!(rows(SUM_AND_COUNT), "+I[a, 31, null]");
    stage.run("--from-savepoint s", &script(SUM_AND_COUNT));
    assert_eq!(rows(SUM_AND_COUNT), "+I[a, 31, 3] +I[b, 5, 1]");

    stage.run(
        "--name other",
        &(table(SUM_AND_COUNT) + "INSERT INTO totals VALUES ('z', 0, 0)"),
    );
    stage.flow("delete other --yes").succeeds();
    let wider = script(SUM_AND_COUNT)
        .replace("w BIGINT", "w BIGINT, x INT")
        .replace("(*) FROM sales", "(*), 1 FROM sales WHERE v > 5");
    stage.refuses("", &wider, &[UNRECORDED]);
    assert_eq!(rows(SUM), "+I[a, 31] +I[b, 5] +I[z, 0]");
    stage.run("--other-rows delete", &wider);
    assert_eq!(rows(SUM), "+I[a, 30]");
}

#[test]
fn another_database_is_a_new_sink_and_another_address_is_not() {
    let (stage, server) = (Stage::new(), Postgres::start(TOTALS));
    let script = totals(&stage, &server, SUM);
    stage.run("", &script);
    server.sql("TRUNCATE totals");
    let moved = script.replace("//127.0.0.1", "//localhost");
    assert!(stage.run("", &moved).contains("--rebuild writes them"));
    stage.run("--rebuild", &moved);
    assert_eq!(server.sql(ROWS), "(a,30) (b,5)");

    server.sql("CREATE DATABASE other");
    output(&mut server.psql("other", TOTALS));
    stage.run("--allow-drop", &script.replace("/postgres'", "/other'"));
    assert_eq!(output(&mut server.psql("other", ROWS)), "(a,30) (b,5)");
}

#[test]
fn a_source_in_another_database_is_read_again() {
    let fill = |row| format!("{TOTALS}; INSERT INTO totals VALUES ({row})");
    let (stage, server) = (Stage::empty(), Postgres::start(&fill("'a', 1")));
    server.sql("CREATE DATABASE other");
    output(&mut server.psql("other", &fill("'b', 2")));
    let script =
        jdbc(&server, "totals", columns(SUM)) + &stage.upserts("copies", "SELECT * FROM totals");
    stage.run("", &script);
    stage.run("", &script.replace("/postgres'", "/other'"));
    assert_eq!(stage.rows("copies"), "b:2");
}

#[test]
fn a_job_of_an_earlier_release_asks_before_it_deletes_from_a_database() {
    let (stage, server) = (Stage::new(), Postgres::start(TOTALS));
    stage.sell("c:1");
    stage.run("", &totals(&stage, &server, SUM));
    stage.forget_lineage();
    stage.forget_keys();
    stage.sell("b:1");
    let edited = totals(&stage, &server, LARGE_SUMS);
    assert!(stage.run("", &edited).contains("if you have edited"));
    stage
        .start("savepoint create job s --file", &edited)
        .succeeds();
    stage.refuses(
        "--from-savepoint s",
        &edited,
        &["sets the whole table back"],
    );
    for flag in ["--rebuild", "--reset"] {
        stage.refuses(flag, &edited, &[UNRECORDED, "--other-rows delete"]);
    }
    stage.run("--rebuild --other-rows delete", &edited);
    assert_eq!(server.sql(ROWS), "(a,30)");
    stage.run("--from-savepoint s --other-rows delete", &edited);
    assert_eq!(server.sql(ROWS), "(a,30) (b,5) (c,1)");
}

#[cfg(feature = "iceberg")]
#[test]
fn a_difference_that_exceeds_the_memory_is_one_iceberg_snapshot() {
    let stage = Stage::empty();
    let table = "CREATE TABLE totals (k STRING PRIMARY KEY NOT ENFORCED, v BIGINT) WITH ('connector' = 'iceberg', 'catalog-name' = 'lake',
        'catalog-type' = 'hadoop', 'warehouse' = 'warehouse', 'catalog-database' = 'db');";
    let script = |query| format!("{} {table} INSERT INTO totals {query};", stage.sales());
    let snapshots = || {
        let files =
            std::fs::read_dir(stage.workspace.path("warehouse/db/totals/metadata")).unwrap();
        let versions = files.filter_map(|it| {
            serde_json::from_slice::<serde_json::Value>(&std::fs::read(it.unwrap().path()).unwrap())
                .ok()
        });
        versions
            .filter_map(|it| it["snapshots"].as_array().map(Vec::len))
            .max()
            .unwrap()
    };
    stage.sell(&String::from_iter(
        (1..=20_000).map(|key| format!("{key}:{key} ")),
    ));
    stage.run("", &script("SELECT k, v FROM sales"));
    assert_eq!(snapshots(), 1);
    let edited = script("SELECT k, 2 * v FROM sales WHERE v > 100");
    stage.run(
        "--memory 16MB",
        &format!("SET 'execution.checkpointing.interval' = '10 ms'; {edited}"),
    );
    assert_eq!(snapshots(), 2);
    let query = format!(
        "SET 'execution.runtime-mode' = 'batch'; {table} SELECT COUNT(*), SUM(v) FROM totals"
    );
    assert_eq!(
        stage.start("run", &query).succeeds(),
        "+I[19900, 400009900]\n"
    );
}

#[test]
fn rows_that_another_application_adds_later_are_not_deleted_unasked() {
    let (stage, server) = (Stage::new(), Postgres::start(TOTALS));
    let script = |query| totals(&stage, &server, query);
    stage.run("", &script(SUM));
    stage.workspace.wipe_state();
    stage.run("", &script(LARGE_SUMS));
    server.sql("INSERT INTO totals VALUES ('z', 0)");
    for flag in ["", "--reset"] {
        stage.refuses(flag, &script(SUM), &[UNRECORDED, "--other-rows keep"]);
        assert_eq!(server.sql(ROWS), "(a,30) (z,0)");
    }
    stage.run("--other-rows keep", &script(SUM));
    assert_eq!(server.sql(ROWS), "(a,30) (b,5) (z,0)");
    stage
        .start("savepoint create job s --file", &script(SUM))
        .succeeds();
    server.sql("UPDATE totals SET v = 9");
    stage.run("--from-savepoint s --other-rows keep", &script(SUM));
    assert_eq!(server.sql(ROWS), "(a,30) (b,5) (z,9)");
    stage.run("--reset --other-rows delete", &script(SUM));
    stage.run("", &script(LARGE_SUMS));
    assert_eq!(server.sql(ROWS), "(a,30)");
}

#[cfg(feature = "iceberg")]
fn iceberg(name: &str) -> String {
    format!("CREATE TABLE {name} (k STRING PRIMARY KEY NOT ENFORCED, v BIGINT) WITH ('connector' = 'iceberg',
         'catalog-name' = 'lake', 'catalog-type' = 'hadoop', 'warehouse' = 'warehouse');")
}

/// Returns the rows of the table that `declaration` declares, in the form of [`Stage::rows`].
fn select(stage: &Stage, declaration: &str) -> String {
    let name = declaration.split(' ').nth(2).unwrap();
    let printed = stage
        .start("run", &format!("{declaration} SELECT * FROM {name}"))
        .succeeds();
    let mut rows = Vec::from_iter(
        printed
            .lines()
            .map(|it| it[3..it.len() - 1].replace(", ", ":")),
    );
    rows.sort();
    rows.join(" ")
}

#[cfg(feature = "iceberg")]
#[test]
fn the_iceberg_table_of_an_earlier_release_is_rebuilt_as_advised() {
    let (stage, table) = (Stage::new(), iceberg("totals"));
    let script = |query| format!("{} {table} INSERT INTO totals {query};", stage.sales());
    let killed = stage.start("run", &script(SUM).replace(BOUNDED, ""));
    stage.has_read(3);
    drop(killed);
    stage.forget_lineage();
    stage.forget_keys();
    assert!(
        stage
            .run("", &script(LARGE_SUMS))
            .contains("if you have edited")
    );
    stage.run("--rebuild --other-rows delete", &script(LARGE_SUMS));
    assert_eq!(select(&stage, &table), "a:30");
}

#[cfg(feature = "iceberg")]
#[test]
fn a_reset_fills_an_iceberg_table_whose_outbox_was_deleted() {
    let (stage, table) = (Stage::new(), iceberg("totals"));
    let script = format!("{} {table} INSERT INTO totals {SUM};", stage.sales());
    stage.run("", &script);
    stage.sell("a:1 c:2");
    let killed = stage.start("run", &script.replace(BOUNDED, ""));
    stage.has_read(5);
    drop(killed);
    let topics = stage
        .broker
        .runtime
        .block_on(stage.broker.client.all_topics())
        .unwrap();
    stage.broker.delete(
        &topics
            .iter()
            .find(|it| it.name.contains("outbox"))
            .unwrap()
            .name,
    );
    stage
        .start("run", &script)
        .fails_with("may lack its rows; --reset");
    stage.run("--reset", &script);
    assert_eq!(select(&stage, &table), "a:31 b:5 c:2");
}

#[cfg(feature = "iceberg")]
#[test]
fn a_killed_job_is_saved_after_a_clean_stop_has_emptied_its_iceberg_outbox() {
    let stage = Stage::new();
    let script = |name| {
        format!(
            "SET 'execution.checkpointing.interval' = '1 h'; {} {} INSERT INTO {name} {SUM};",
            stage.sales(),
            iceberg(name)
        )
    };
    let killed = stage.start("run", &script("totals").replace(BOUNDED, ""));
    stage.has_read(3);
    drop(killed);
    let save = || stage.start("savepoint create job s --file", &script("totals"));
    save().fails_with("a clean stop of the job commits them");
    stage.run("", &script("totals"));
    save().succeeds();
    stage.run("--name second --from-savepoint job/s", &script("restored"));
    assert_eq!(select(&stage, &iceberg("restored")), "a:30 b:5");
}

#[test]
fn a_savepoint_that_an_edit_has_overtaken_is_taken_again() {
    let (stage, server) = (Stage::new(), Postgres::start(TOTALS));
    let script = totals(&stage, &server, SUM) + &stage.upserts("sums", SUM);
    stage.run("", &script);
    let waiting = |event| format!("FROM pg_stat_activity WHERE wait_event = '{event}'");
    let _holder =
        Process::spawn(&mut server.psql("postgres", "BEGIN; LOCK totals; SELECT pg_sleep(600)"));
    server.shows(&format!("SELECT count(*) {}", waiting("PgSleep")), "1");
    let taking = stage.start("savepoint create job s --file", &script);
    server.shows(&format!("SELECT count(*) {}", waiting("relation")), "1");
    stage.run(
        "--allow-drop",
        &(stage.sales() + &stage.upserts("sums", LARGE_SUMS)),
    );
    server.sql(&format!(
        "SELECT pg_terminate_backend(pid) {}",
        waiting("PgSleep")
    ));
    taking.fails_with("take the savepoint again");
    stage.flow("savepoint create job s").succeeds();
    stage.run(
        "--name second --from-savepoint job/s",
        &(stage.sales() + &stage.upserts("restored", LARGE_SUMS)),
    );
    assert_eq!(stage.rows("restored"), "a:30");
}

/// Saves a busy job and upgrades it. `declare` declares the tables `totals` and `restored`.
fn save_and_upgrade_while_busy(declare: impl Fn(&str) -> String) -> String {
    let stage = Stage::new();
    let script = |name, query: &str| {
        format!("SET 'execution.checkpointing.interval' = '200 ms'; SET 'table.exec.mini-batch.enabled' = 'true';
             {} {} INSERT INTO {name} {query}; {}", stage.sales(), declare(name), stage.changes(&format!("{name}_log"), query))
    };
    let old = stage.start("run", &script("totals", SUM).replace(BOUNDED, ""));
    stage.has_read(3);
    let mut taking = stage.start("savepoint create job s --file", &script("totals", SUM));
    let mut sales = stage.sell_until(|| !taking.is_running());
    taking.succeeds();
    // This job reads nothing, so both of its sinks keep the rows of the savepoint.
    let idle = ", 'scan.bounded.mode' = 'timestamp', 'scan.bounded.timestamp-millis' = '1'";
    stage.run(
        "--name second --from-savepoint job/s",
        &script("restored", SUM).replace(BOUNDED, idle),
    );
    assert!(stage.rows("restored_log").contains("b:5"));
    assert_eq!(
        select(&stage, &declare("restored")),
        stage.rows("restored_log")
    );

    let edited = script("totals", &LARGE_SUMS.replace("(v)", "(2 * v)"));
    let mut new = stage.start("run", &edited.replace(BOUNDED, ""));
    sales += stage.sell_until(|| {
        stage.sell(&format!("x{}:1", fastrand::u64(..)));
        !new.is_running() || new.stderr().contains("resumes from")
    });
    stage.sell("y:1");
    old.fails_with("fenced");
    let log = new.stderr();
    new.stops();
    // This run finds the store of the old version, which lacks the staged state.
    stage.sell("b:10");
    stage.run("", &edited);
    assert_eq!(
        select(&stage, &declare("totals")),
        format!("a:{} b:30", 60 + 2 * sales)
    );
    log
}

#[test]
fn a_busy_database_table_is_saved_at_one_commit_and_read_before_the_pause() {
    let server = Postgres::start(&format!(
        "{TOTALS}; {}",
        TOTALS.replace("totals", "restored")
    ));
    let log = save_and_upgrade_while_busy(|name| jdbc(&server, name, columns(SUM)));
    assert!(
        log.contains("stores its new state")
            && log.contains("was read while the previous version ran"),
        "{log}"
    );
}

#[cfg(feature = "iceberg")]
#[test]
fn a_busy_iceberg_table_is_saved_at_one_commit_and_upgraded() {
    save_and_upgrade_while_busy(iceberg);
}

#[test]
fn a_savepoint_waits_for_the_rows_that_an_earlier_script_has_left_with_other_columns() {
    let table =
        format!("{TOTALS}; ALTER TABLE totals ADD w bigint, ADD CONSTRAINT small CHECK (v < 40)");
    let (stage, server) = (Stage::new(), Postgres::start(&table));
    let narrow = totals(&stage, &server, LARGE_SUMS);
    stage.run("", &narrow);
    stage.sell("a:20");
    stage
        .start("run", &narrow)
        .fails_with("let the table accept them");
    let wide = totals(
        &stage,
        &server,
        &LARGE_SUMS.replace("(v) FROM", "(v), COUNT(*) FROM"),
    );
    server.sql("ALTER TABLE totals DROP CONSTRAINT small");
    server.sql("ALTER TABLE totals RENAME TO away");
    stage
        .start("run --no-replay --set-watermark 0", &wide)
        .fails_with("totals");
    server.sql("ALTER TABLE away RENAME TO totals");
    let take = || stage.start("savepoint create job s --file", &wide);
    take().fails_with("let the job write them first");
    stage.run("", &wide);
    take().succeeds();
    server.sql("UPDATE totals SET v = 0");
    stage.run("--from-savepoint s", &wide);
    assert_eq!(server.sql(ROWS), "(a,50,)");
}
