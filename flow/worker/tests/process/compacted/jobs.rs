//! SQL jobs repair what compaction and the order of partitions have done to their rows.

use std::collections::BTreeMap;

use serde_json::Value;
use thalweg_client::murmur2;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::{Changes, TIME_STEP_MS, event, key};
use crate::broker::{BOUNDED, EARLIEST, batches, record, text};
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::{PASSWORD, logs};
use crate::harness::{Process, wait_until};

/// Each has the keys in another kind of state, or in none. All give the rows of `t`.
pub(super) const QUERIES: [(&str, &str); 4] = [
    ("sums", "SELECT k + 0, SUM(v) FROM t GROUP BY k + 0"),
    ("copied", "SELECT k, v FROM t"),
    ("joined", "SELECT a.k, b.v FROM t a JOIN t b ON a.k = b.k"),
    (
        "widened",
        "SELECT a.k, b.v FROM t a JOIN t b ON CAST(a.k AS BIGINT) = CAST(b.k AS BIGINT)",
    ),
];
const ACCEPTS: &str = ", 'scan.on-gap' = 'continue'";

/// The keys that the Java client puts into one of two partitions.
pub(super) fn keys_of<const N: usize>(partition: u32) -> [i64; N] {
    let mut keys = (1..).filter(|k| murmur2(key(*k).as_bytes()) % 2 == partition);
    [(); N].map(|()| keys.next().unwrap())
}

impl Changes {
    pub(super) fn start(&self, (name, query): (&str, &str), options: &str, flags: &str) -> Process {
        let broker = &self.rig.broker;
        let source = if self.has_events {
            let table = broker.table(
                "t",
                "k INT PRIMARY KEY NOT ENFORCED, v INT",
                &[EARLIEST, options].concat(),
            );
            table.replace("'json'", "'debezium-json'")
        } else {
            broker.upsert_table("t", "k INT, v INT", options)
        };
        let source = source.replace("'t'", &format!("'{}'", self.topic));
        let sink = broker.upsert_table(name, "k INT, v INT", "");
        self.rig.workspace.write(
            &format!("{name}.sql"),
            format!("{source}{sink} INSERT INTO {name} {query}"),
        );
        self.rig.flow(&format!("run {name}.sql{flags}"))
    }

    /// The rows of a job's sink, without the fillers.
    pub(super) fn rows(&self, name: &str) -> BTreeMap<i64, i64> {
        let records = self.rig.broker.read(name, |it| {
            let number = |part, name| {
                text(part).parse::<Value>().unwrap()[name]
                    .as_i64()
                    .unwrap_or(0)
            };
            (number(it.key, "k"), number(it.value, "v"))
        });
        let mut rows = BTreeMap::from_iter(records);
        rows.retain(|_, v| *v != 0);
        rows
    }

    #[track_caller]
    fn reaches(&self, job: &mut Process, name: &str, rows: &[(i64, i64)]) {
        wait_until(&format!("`{name}` has {rows:?}"), || {
            assert!(job.is_running());
            self.rows(name) == rows.iter().copied().collect()
        });
    }

    /// Runs each job to the end of the topic, and compares its sink.
    #[track_caller]
    fn give(&self, queries: &[(&str, &str)], rows: &[(i64, i64)]) {
        self.give_with("", queries, rows);
    }

    #[track_caller]
    pub(super) fn give_with(&self, options: &str, queries: &[(&str, &str)], rows: &[(i64, i64)]) {
        for query in queries {
            let mut job = self.start(*query, &[BOUNDED, options].concat(), "");
            assert_eq!(job.exit_code(), Some(0));
            assert_eq!(
                self.rows(query.0),
                rows.iter().copied().collect(),
                "{}",
                query.0
            );
        }
    }

    pub(super) fn add_partition(&self) {
        self.rig.broker.admin("topic add-partitions t --to 2 --yes");
        self.rig.broker.client.forget("t");
    }
}

#[test]
fn a_tombstone_that_has_expired_unread_deletes_its_row() {
    for has_events in [true, false] {
        let changes = Changes::new(has_events, 1);
        (1..=3).for_each(|k| changes.put(0, k, k));
        changes.give(&QUERIES, &[(1, 1), (2, 2), (3, 3)]);
        changes.delete(0, 1);
        changes.put(0, 2, 20);
        changes.expire_tombstones(0, 0);
        changes.give(&QUERIES[1..], &[(2, 20), (3, 3)]);
        changes.set("delete.retention.ms=86400000");
        changes.give(&QUERIES[..1], &[(2, 20), (3, 3)]);
        changes.put(0, 1, 1);
        changes.give(&QUERIES, &[(1, 1), (2, 20), (3, 3)]);
    }
}

#[test]
fn a_repair_survives_a_suspension_and_a_kill_and_keeps_the_row_of_a_bad_record() {
    let (changes, options) = (Changes::new(true, 1), ", 'scan.dead-letter-topic' = 'dead'");
    (1..=3).for_each(|k| changes.put(0, k, k));
    changes.send(0, &key(3), Some("bad".into()));
    let mut job = changes.start(QUERIES[0], options, "");
    changes.reaches(&mut job, "sums", &[(1, 1), (2, 2), (3, 3)]);
    drop(job);
    changes.delete(0, 1);
    changes.expire_tombstones(0, 0);
    logs(
        &mut changes.start(QUERIES[0], options, ""),
        "comparing the rows",
    );
    let mut job = changes.start(QUERIES[0], options, "");
    changes.put(0, 4, 4);
    changes.reaches(&mut job, "sums", &[(2, 2), (3, 3), (4, 4)]);

    job.signal("STOP");
    (0..3).for_each(|_| changes.put(0, 0, 0));
    changes.delete(0, 2);
    changes.expire_tombstones(0, 0);
    job.signal("CONT");
    changes.reaches(&mut job, "sums", &[(3, 3), (4, 4)]);
}

#[test]
fn a_running_job_repairs_a_tombstone_that_has_expired_under_a_setting_that_it_never_saw() {
    let changes = Changes::new(true, 1);
    changes.set("cleanup.policy=compact");
    (1..=2).for_each(|k| changes.put(0, k, k));
    let mut jobs = [0, 1].map(|at| (changes.start(QUERIES[at], "", ""), QUERIES[at].0));
    for (job, name) in &mut jobs {
        changes.reaches(job, name, &[(1, 1), (2, 2)]);
        job.signal("STOP");
    }
    changes.delete_without_trace(1);
    for (job, name) in &mut jobs {
        job.signal("CONT");
        changes.reaches(job, name, &[(2, 2)]);
    }
}

#[test]
fn a_truncate_that_compaction_has_dropped_stops_a_job_and_a_sink() {
    let mut changes = Changes::new(true, 1);
    changes.put(0, 1, 1);
    changes.give(&QUERIES[..1], &[(1, 1)]);
    changes.copies(&[(1, 1)]);
    let truncation = event("t", "t", 0, 0).to_string();
    changes.rig.broker.produce("t", &[&truncation]);
    changes.compact(0, 0, r#""op":"t""#);
    changes
        .start(QUERIES[0], BOUNDED, "")
        .fails_with("one of them had no key");
    changes
        .copy("plain", "", "")
        .fails_with("one of them had no key");
    changes.switch_topic();
    changes.put(0, 2, 2);
    changes
        .start(QUERIES[0], BOUNDED, " --reset --allow-inexact")
        .succeeds();
    assert_eq!(changes.rows("sums"), [(2, 2)].into());
    changes.copies_again("2");
}

#[test]
fn a_key_that_has_moved_stops_nobody_while_no_tombstone_has_expired() {
    let (mut changes, [a, b, filler]) = (Changes::new(true, 1), keys_of(1));
    changes.set("cleanup.policy=compact");
    changes.put(0, a, 1);
    changes.give(&QUERIES[..1], &[(a, 1)]);
    changes.copies(&[(a, 1)]);
    changes.add_partition();
    changes.put(1, b, 777);
    changes.put(1, b, 2);
    changes.compact(1, filler, "777");
    changes.set("delete.retention.ms=1");
    changes.rig.broker.stop();
    changes.rig.broker.restart();

    changes.give(&QUERIES[..2], &[(a, 1), (b, 2)]);
    for name in ["plain", "new"] {
        let mut sink = changes.copy(name, "", "");
        logs(&mut sink, "the sink's keys agree");
        changes.has_keys(sink, name, &format!("{a} {b}"));
    }
    if cfg!(feature = "query") {
        let query = changes.query("SELECT sum(v) AS v FROM t");
        assert_eq!(query.succeeds(), "v\n3\n");
    }
}

#[test]
fn a_key_in_two_partitions_has_its_newest_row() {
    for has_events in [true, false] {
        let (changes, [a, b, c, d]) = (Changes::new(has_events, 1), keys_of(1));
        changes.put(0, a, 1);
        changes.give(&QUERIES[..2], &[(a, 1)]);
        changes.add_partition();
        let change = |old, updated, deleted| {
            changes.put(old, updated, 2);
            changes.put(old, deleted, 2);
            changes.put(1 - old, updated, 3);
            changes.delete(1 - old, deleted);
        };
        change(0, a, b);
        changes.give(&QUERIES[..2], &[(a, 3)]);

        // A second producer has not noticed the partition. For a new job, two of the keys are now
        // wrong whichever partition it reads first.
        change(1, c, d);
        changes.start(QUERIES[0], "", "").fails_with(&ACCEPTS[2..]);
        changes.give_with(ACCEPTS, &QUERIES[..3], &[(a, 3), (c, 3)]);
        let options = [BOUNDED, ACCEPTS].concat();
        changes.start(QUERIES[0], &options, " --rebuild").succeeds();
        assert_eq!(changes.rows("sums"), [(a, 3), (c, 3)].into());
    }
}

#[test]
fn an_update_with_an_older_timestamp_in_an_added_partition_is_not_reverted() {
    let (changes, [a, filler, unused]) = (Changes::new(false, 1), keys_of(1));
    changes.put(0, a, 1);
    changes.give(&QUERIES[..2], &[(a, 1)]);
    changes.add_partition();
    changes.time.update(|it| it - 1000 * TIME_STEP_MS);
    changes.put(1, a, 2);
    changes.time.update(|it| it + 1000 * TIME_STEP_MS);
    changes.give(&QUERIES[1..2], &[(a, 2)]);
    // After an expiry, the comparison also reads the older record.
    changes.delete(1, unused);
    changes.expire_tombstones(1, filler);
    changes.give(&QUERIES[..1], &[(a, 2)]);

    changes
        .start(QUERIES[2], "", "")
        .fails_with("Write the current row of such keys again");
    changes.put(1, a, 2);
    changes.give(&QUERIES[..3], &[(a, 2)]);
}

#[test]
fn a_table_without_a_key_starts_from_compacted_changes_but_stops_once_it_has_missed_some() {
    let changes = Changes::new(true, 1);
    let update = |k: i64, old: i64, new| {
        let mut change = event("t", "u", k, new);
        change["before"] = serde_json::json!({"k": k, "v": old});
        changes.send(0, &key(k), Some(change));
    };
    (1..=3).for_each(|k| changes.put(0, k, k));
    update(2, 2, 20);
    changes.delete(0, 1);
    changes.compact(0, 0, r#""op":"d""#);
    changes.set("min.compaction.lag.ms=9000000000000");
    update(2, 20, 21);
    changes
        .start(QUERIES[0], BOUNDED, " --name first")
        .succeeds();

    let workspace = &changes.rig.workspace;
    let keyed = std::fs::read_to_string(workspace.path("sums.sql")).unwrap();
    let keyless = keyed.replace("k INT PRIMARY KEY NOT ENFORCED", "k INT");
    let run = |name: &str, script: &str| {
        workspace.write(&format!("{name}.sql"), script.replace("sums", name));
        changes.rig.flow(&format!("run {name}.sql"))
    };
    for name in ["declared", "accepted"] {
        run(name, &keyless).succeeds();
        assert_eq!(changes.rows(name), [(2, 21), (3, 3)].into());
    }
    update(2, 21, 22);
    for name in ["declared", "accepted"] {
        run(name, &keyless).succeeds();
        assert_eq!(changes.rows(name), [(2, 22), (3, 3)].into());
    }

    changes.delete(0, 3);
    changes.set("min.compaction.lag.ms=0");
    changes.compact(0, 0, r#""op":"d""#);
    let accepting = keyless.replace(BOUNDED, &[BOUNDED, ACCEPTS].concat());
    for (name, script, rows) in [
        ("declared", &keyed, &[(2, 22)][..]),
        ("accepted", &accepting, &[(2, 22), (3, 3)]),
    ] {
        run(name, &keyless).fails_with("Declare the PRIMARY KEY, or set 'scan.on-gap'");
        run(name, script).succeeds();
        assert_eq!(Vec::from_iter(changes.rows(name)), rows);
    }

    let _job = run("accepted", &accepting.replace(BOUNDED, ""));
    wait_until("the status shows the loss after a restart", || {
        let mut status = changes.rig.flow("describe accepted");
        status.exit_code() == Some(0) && status.stdout().contains("may keep deleted rows")
    });
}

#[test]
fn an_ordinary_backfill_and_restart_read_the_topic_once() {
    let (changes, [a], [b]) = (Changes::new(false, 2), keys_of(0), keys_of(1));
    changes.put(0, a, 777);
    changes.compact(0, a, "777");
    changes.set("min.compaction.lag.ms=9000000000000");
    for v in 1..=2 {
        changes.put(0, a, v);
        changes.put(1, b, v);
        let mut job = changes.start(QUERIES[0], BOUNDED, "");
        assert_eq!(job.exit_code(), Some(0));
        assert!(!job.stderr().contains("comparing"));
        assert_eq!(changes.rows("sums"), [(a, v), (b, v)].into());
    }
}

#[test]
fn the_expired_tombstone_of_a_key_that_has_moved_stops_a_job_that_has_missed_it() {
    let (mut changes, [a, b, filler]) = (Changes::new(true, 1), keys_of(1));
    changes.put(0, a, 1);
    changes.give(&QUERIES[..3], &[(a, 1)]);
    changes.add_partition();
    changes.delete(1, a);
    changes.put(1, b, 2);
    changes.give(&QUERIES[2..3], &[(b, 2)]);
    changes.expire_tombstones(1, filler);
    changes.give(&QUERIES[2..3], &[(b, 2)]);

    // The last of them is a new job, and the first one's replay would bring the row back.
    for (query, flags) in [
        (2, " --rebuild"),
        (0, ""),
        (0, ""),
        (1, ""),
        (3, ""),
        (3, ""),
    ] {
        changes
            .start(QUERIES[query], "", flags)
            .fails_with("keys may have changed partitions");
    }
    changes.give(&QUERIES[2..3], &[(b, 2)]);
    changes.give_with(ACCEPTS, &[("accepted", QUERIES[1].1)], &[(a, 1), (b, 2)]);
    changes.switch_topic();
    changes.put(0, b, 2);
    for query in &[QUERIES[0], QUERIES[1], QUERIES[3]] {
        changes
            .start(*query, BOUNDED, " --reset --allow-inexact")
            .succeeds();
        assert_eq!(changes.rows(query.0), [(b, 2)].into());
    }
}

#[test]
fn a_row_whose_record_retention_has_removed_is_not_deleted() {
    let (changes, rows) = (Changes::new(false, 1), [(1, 1), (2, 2)]);
    (1..=2).for_each(|k| changes.put(0, k, k));
    changes.give(&QUERIES, &rows);
    changes
        .rig
        .broker
        .admin("topic delete-records t --partition 0 --before-offset 1 --yes");
    changes.put(0, 0, 777);
    changes.compact(0, 0, "777");
    changes.set("delete.retention.ms=1");
    changes.give(&QUERIES[..2], &rows);

    changes.delete_without_trace(9);
    changes
        .start(QUERIES[2], BOUNDED, "")
        .fails_with(&ACCEPTS[2..]);
    changes.put(0, 3, 3);
    changes
        .start(QUERIES[2], &[BOUNDED, ACCEPTS].concat(), "")
        .succeeds();
    assert_eq!(changes.rows("joined"), [(1, 1), (2, 2), (3, 3)].into());
}

#[test]
fn a_truncate_deletes_the_older_rows_of_all_partitions() {
    let (mut changes, [a, b], [c, d, e]) = (Changes::new(true, 2), keys_of(0), keys_of(1));
    changes.put(0, a, 1);
    changes.put(1, c, 1);
    changes.give(&QUERIES[..2], &[(a, 1), (c, 1)]);
    changes.put(1, d, 1);
    changes.truncate(0);
    changes.put(0, b, 2);
    changes.put(1, c, 4);
    changes.give(&QUERIES[..3], &[(b, 2), (c, 4)]);
    if cfg!(feature = "query") {
        let mut query = changes
            .rig
            .workspace
            .command(&format!("sql -b {} -o csv -e", changes.rig.broker.address));
        assert_eq!(
            Process::spawn(query.arg("SELECT v FROM t ORDER BY v")).succeeds(),
            "v\n2\n4\n"
        );
    }

    changes.truncate(0);
    changes.time.update(|it| it - TIME_STEP_MS);
    changes.put(1, e, 5);
    changes
        .start(QUERIES[0], "", "")
        .fails_with("has the same timestamp");
    changes.switch_topic();
    changes.put(0, e, 5);
    changes
        .start(QUERIES[0], BOUNDED, " --reset --allow-inexact")
        .succeeds();
    assert_eq!(changes.rows("sums"), [(e, 5)].into());
}

#[test]
fn a_comparison_of_several_pages_writes_only_the_deletions() {
    let changes = Changes::new(false, 1);
    let write = |step, has_value: bool| {
        let texts = Vec::from_iter(
            (1..=12_000)
                .step_by(step)
                .map(|k| (key(k), format!(r#"{{"k":{k},"v":1}}"#))),
        );
        let records = texts.iter().map(|(key, value)| NewRecord {
            key: Some(key.as_bytes()),
            value: has_value.then_some(value.as_bytes()),
            ..record("")
        });
        changes.rig.broker.send(batches("t", 0, records));
    };
    write(1, true);
    changes.start(QUERIES[0], BOUNDED, "").succeeds();
    write(2, false);
    changes.expire_tombstones(0, 0);
    logs(
        &mut changes.start(QUERIES[0], BOUNDED, ""),
        ": 6000 updated or deleted",
    );
    changes.give(
        &QUERIES[..1],
        &Vec::from_iter((1..=6000).map(|it| (it * 2, 1))),
    );
}

#[test]
fn a_temporal_join_and_a_copy_in_a_database_lose_the_row_of_an_expired_tombstone() {
    let (changes, server) = (
        Changes::new(true, 1),
        Postgres::start("CREATE TABLE copies (k int PRIMARY KEY, v int)"),
    );
    let (rig, broker) = (&changes.rig, &changes.rig.broker);
    let time = "ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp', WATERMARK FOR ts AS ts";
    let tables = [
        broker.table("t", &format!("k INT PRIMARY KEY NOT ENFORCED, v INT, {time}"), EARLIEST).replace("'json'", "'debezium-json'"),
        broker.table("probes", &format!("k INT, {time}"), EARLIEST),
        broker.table("matched", "v INT", ""),
        format!(
            "CREATE TABLE copies (k INT PRIMARY KEY NOT ENFORCED, v INT) WITH ('connector' = 'jdbc', 'table-name' = 'copies',
            'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres', 'username' = 'postgres', 'password' = '{PASSWORD}');",
            server.0.port
        ),
    ].concat();
    let join = "INSERT INTO matched SELECT v FROM probes p LEFT JOIN t FOR SYSTEM_TIME AS OF p.ts ON p.k = t.k";
    rig.workspace.write("join.sql", format!("{tables}{join}"));
    rig.workspace.write(
        "copy.sql",
        format!("{tables} INSERT INTO copies SELECT k, v FROM t"),
    );
    let probe = |ks: [i64; 3]| {
        for k in ks {
            changes.put(0, 0, 0);
            let (timestamp, value) = (Timestamp(changes.time.get()), key(k));
            broker.send(batches(
                "probes",
                0,
                [NewRecord {
                    timestamp,
                    ..record(&value)
                }],
            ));
        }
    };
    broker.create("probes", 1);
    (1..=2).for_each(|k| changes.put(0, k, k));
    probe([1, 2, 0]);
    let jobs = ["join.sql", "copy.sql"].map(|it| rig.spawn(it));
    assert_eq!(rig.values("matched", 2)[..2], [r#"{"v":1}"#, r#"{"v":2}"#]);
    server.shows("SELECT sum(v) FROM copies", "3");
    for job in jobs {
        job.stops();
    }

    changes.delete(0, 1);
    changes.expire_tombstones(0, 0);
    let [mut join, _copy] = ["join.sql", "copy.sql"].map(|it| rig.spawn(it));
    logs(&mut join, "compared the rows");
    probe([1, 2, 0]);
    assert_eq!(
        rig.values("matched", 5)[3..5],
        [r#"{"v":null}"#, r#"{"v":2}"#]
    );
    server.shows("SELECT sum(v) FROM copies", "2");
}

#[test]
fn a_replay_for_an_expired_tombstone_changes_no_other_row_and_undoes_no_edit() {
    let changes = Changes::new(false, 1);
    let random = ("random", "SELECT k, 1 + RAND_INTEGER(1000000) FROM t");
    let (edited, late) = (
        ("copied", "SELECT k, v * 100 FROM t WHERE k <> 2"),
        ("late", QUERIES[1].1),
    );
    (1..=2).for_each(|k| changes.put(0, k, k));
    let copies = ["copied", "kept", "late", "grown"].map(|name| (name, late.1));
    changes.give(&copies, &[(1, 1), (2, 2)]);
    changes.start(random, BOUNDED, "").succeeds();
    for name in ["copied", "kept"] {
        changes
            .start((name, edited.1), BOUNDED, " --no-replay")
            .succeeds();
    }
    let drawn = changes.rows("random")[&2];
    changes.delete(0, 1);
    changes.expire_tombstones(0, 0);

    changes.start(random, BOUNDED, "").succeeds();
    let rows = changes.rows("random");
    assert_eq!((rows.get(&1), rows[&2]), (None, drawn));
    changes.start(edited, BOUNDED, "").fails_with(
        "has rows of an earlier script), so the job may keep deleted rows. Start it with --rebuild",
    );
    assert_eq!(changes.rows("copied"), [(1, 1), (2, 2)].into());
    changes.put(0, 3, 3);
    changes.start(edited, BOUNDED, " --rebuild").succeeds();
    assert_eq!(changes.rows("copied"), [(3, 300)].into());
    changes.give_with(ACCEPTS, &[("kept", edited.1)], &[(1, 1), (2, 2), (3, 300)]);
    // The state of the added statement has never had the deleted key.
    let sink = changes.rig.broker.upsert_table("sums", "k INT, v INT", "");
    let grown = format!("{}; {sink} INSERT INTO sums {}", late.1, QUERIES[0].1);
    changes.give(&[("grown", &grown)], &[(2, 2), (3, 3)]);

    changes.set("delete.retention.ms=86400000");
    changes.give(&[late], &[(2, 2), (3, 3)]);
}

#[test]
fn a_comparison_keeps_the_rows_of_a_topic_that_the_job_no_longer_reads() {
    let mut changes = Changes::new(false, 1);
    changes.switch_topic();
    changes.put(0, 1, 1);
    changes.give(&QUERIES[..1], &[(1, 1)]);
    changes.topic = "t";
    changes.put(0, 2, 2);
    changes
        .start(QUERIES[0], BOUNDED, " --no-replay --allow-drop")
        .succeeds();
    changes.delete_without_trace(9);
    changes.give_with(ACCEPTS, &QUERIES[..1], &[(1, 1), (2, 2)]);
}

#[test]
fn a_row_is_deleted_if_a_view_hides_the_record_that_has_replaced_its_tombstone() {
    let mut changes = Changes::new(false, 1);
    let view =
        "--config view.source=t --config view.transforms=filter-json(field:v,equals:777,not:true)";
    changes
        .rig
        .broker
        .admin(&format!("topic create view {view}"));
    (1..=2).for_each(|k| changes.put(0, k, k));
    changes.topic = "view";
    changes.give(&QUERIES[..2], &[(1, 1), (2, 2)]);
    changes.topic = "t";
    changes.delete(0, 1);
    changes.put(0, 1, 777);
    changes.compact(0, 0, "null");
    changes.topic = "view";
    changes.give(&QUERIES[..2], &[(2, 2)]);
}
