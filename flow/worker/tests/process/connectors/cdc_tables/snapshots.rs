//! Snapshots of tables that are written meanwhile. `FLOW_KILLS` sets how often a job is killed.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use fastrand::Rng;

use super::super::rig::logs;
use super::{Database, HAS_READ, Stage};
use crate::harness::{Process, wait_until, watch_until};

const ROWS: u32 = 3000;
const SMALL_CHUNKS: &str = ", 'scan.incremental.snapshot.chunk.size' = '20'";
const BOTH: &str = "(SELECT v FROM numbered UNION ALL SELECT v FROM named) AS t";
/// Collations sort them in another order than their bytes.
const NAMES: [&str; 8] = ["a", "B", "é", "F", "o''k", "Ü", "x", "Z"];

/// Ends a writer, also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Runs one script after another for as long as `work` takes.
pub(super) fn while_writing<T>(
    database: &Database,
    mut script: impl FnMut() -> String + Send,
    work: impl FnOnce() -> T,
) -> T {
    let is_stopped = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = Stop(&is_stopped);
        scope.spawn(|| {
            while !is_stopped.load(Relaxed) {
                database.sql(&script());
            }
        });
        work()
    })
}

pub(super) fn pause(database: &Database) -> &'static str {
    match database {
        Database::MySql(_) => "DO SLEEP(0.005);",
        Database::Postgres(_) => "SELECT pg_sleep(0.005);",
    }
}

/// A transaction. It frees an id before it uses that, so it never fails.
fn transaction(random: &mut Rng) -> String {
    let (table, name) = (
        ["numbered", "named"][random.usize(..2)],
        NAMES[random.usize(..NAMES.len())],
    );
    let [id, other, v] = [ROWS, ROWS, 1000].map(|limit| random.u32(..limit));
    let delete = format!("DELETE FROM {table} WHERE id = {id}");
    let sql = match random.u8(..8) {
        0 => delete,
        1 | 2 => format!("{delete}; INSERT INTO {table} VALUES ({id}, '{name}', {v})"),
        3 | 4 => {
            format!("{delete}; UPDATE {table} SET id = {id}, name = '{name}' WHERE id = {other}")
        }
        5 => format!("UPDATE {table} SET name = UPPER(name) WHERE id = {id}"),
        _ => {
            let ids: Vec<_> = (id % 101..ROWS)
                .step_by(101)
                .map(|id| id.to_string())
                .collect();
            format!(
                "UPDATE {table} SET v = v + {v} WHERE id IN ({})",
                ids.join(", ")
            )
        }
    };
    format!("BEGIN; {sql}; COMMIT;")
}

/// Only the kills count that interrupt the snapshots of both tables, after the job has committed.
pub(super) fn sum_is_exact_through_kills(stage: &mut Stage, text: &str) {
    let rows = (0..ROWS).map(|id| format!("({id}, '{}', {id})", NAMES[id as usize % NAMES.len()]));
    let (rows, mut tables) = (rows.collect::<Vec<_>>().join(","), String::new());
    for (table, key) in [("numbered", "id"), ("named", "name, id")] {
        stage.database.sql(&format!(
            "CREATE TABLE {table} (id int UNIQUE, name {text}, v bigint, PRIMARY KEY ({key})); INSERT INTO {table} VALUES {rows}"
        ));
        stage.database.log_old_rows(table);
        tables += &stage.database.table(table, "v BIGINT", SMALL_CHUNKS);
    }

    let mut remaining: u64 = std::env::var("FLOW_KILLS").map_or(3, |text| text.parse().unwrap());
    let (mut random, pause) = (Rng::with_seed(1), pause(&stage.database));
    while remaining > 0 {
        let script = || (0..30).map(|_| transaction(&mut random) + pause).collect();
        let mut total = while_writing(&stage.database, script, || {
            let mut total = stage.total_of(&tables, BOTH);
            while remaining > 0 {
                logs(&mut total.process, "reads the rows");
                let results = stage.rig.broker.values(&total.name).len();
                watch_until("the job commits", || {
                    assert!(total.process.is_running());
                    stage.rig.broker.values(&total.name).len() > results
                });
                std::thread::sleep(Duration::from_millis(remaining * 7 % 40));

                total.process.signal("KILL");
                total.process.exit_code();
                let is_late = total.process.stderr().contains(HAS_READ);
                if remaining.is_multiple_of(3) {
                    stage.rig.workspace.wipe_state();
                }
                total = stage.resume(total.kill());
                if is_late {
                    break;
                }
                remaining -= 1;
            }
            total
        });

        if remaining == 0 {
            stage.database.crash();
        }
        stage
            .database
            .sql("UPDATE named SET v = v + 1; UPDATE numbered SET v = v + 1");
        stage.agrees(&mut total, BOTH);
    }
}

/// Each case is a type and some of its values. Every row is a chunk, and is updated meanwhile.
pub(super) fn keys_are_read_in_the_servers_order(stage: &Stage, cases: &[[&str; 2]]) {
    let database = &stage.database;
    let lenient = if matches!(database, Database::MySql(_)) {
        "SET sql_mode = '';"
    } else {
        ""
    };
    let (mut updates, mut selects) = (String::new(), Vec::new());
    for (at, [data_type, values]) in cases.iter().enumerate() {
        let rows = values.replace(", ", "), (");
        database.sql(&format!(
            "{lenient} CREATE TABLE keyed{at} (k {data_type} PRIMARY KEY, v int DEFAULT 1); INSERT INTO keyed{at} (k) VALUES ({rows})"
        ));
        database.log_old_rows(&format!("keyed{at}"));
        updates += &format!("UPDATE keyed{at} SET v = v + 1;");
        selects.push(format!("SELECT v FROM keyed{at}"));
    }

    let mut total = stage.total("keyed", ", 'scan.incremental.snapshot.chunk.size' = '1'");
    // Each chunk waits for the log, so a writer that is faster than the job would never let it end.
    let pauses = pause(database).repeat(5);
    let script = || format!("{lenient} BEGIN; {updates} COMMIT; {pauses}").repeat(20);
    while_writing(database, script, || {
        wait_until("all tables are read", || {
            assert!(total.process.is_running());
            total.process.stderr().matches(HAS_READ).count() == cases.len()
        });
    });
    stage.agrees(
        &mut total,
        &format!("({}) AS t", selects.join(" UNION ALL ")),
    );
}

/// With `hold`, a commit waits for a replica that does not exist, which `is_held` shows. Its change
/// is then in the log, and no query sees it until `release`.
pub(super) fn waits_for_a_logged_transaction(stage: &Stage, [hold, is_held, release]: [&str; 3]) {
    let database = &stage.database;
    let job = stage.follow("held", "").kill();
    database.create("held1");

    let writer = Process::spawn(&mut database.client(&format!("{hold}; UPDATE held1 SET v = 100")));
    wait_until("the commit waits", || database.sql(is_held).ends_with('1'));
    let mut total = stage.resume(job);
    logs(&mut total.process, "the snapshot waits for a transaction");

    database.sql(release);
    writer.succeeds();
    stage.reaches(&mut total, "4|230");
}

pub(super) fn resumes_within_a_transaction(stage: &Stage) {
    let mut total = stage.follow("large", "");
    let double = |bit| format!("INSERT INTO large SELECT id + (2 << {bit}), v + 1 FROM large;");
    let results = stage.rig.broker.values(&total.name).len();
    stage.database.sql(&format!(
        "BEGIN; {} COMMIT",
        (0..15).map(double).collect::<String>()
    ));

    watch_until("the job commits", || {
        stage.rig.broker.values(&total.name).len() > results
    });
    total = stage.resume(total.kill());
    stage.database.sql("DELETE FROM large WHERE id = 1");
    stage.agrees(&mut total, "large");
}
