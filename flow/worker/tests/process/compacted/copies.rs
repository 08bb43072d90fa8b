//! `sql-sink` orders partitions, and repairs or reports the deletions that compaction has removed.

use std::process::Command;

use thalweg_model::batch::NewRecord;

use super::jobs::keys_of;
use super::{Changes, TIME_STEP_MS, event, key};
use crate::broker::{batches, record};
use crate::connectors::rig::{logs, output};
use crate::harness::{Process, wait_until};

impl Changes {
    pub(super) fn sqlite(&self, name: &str, sql: &str) -> String {
        let file = self.rig.workspace.path(&format!("{name}.db"));
        output(
            Command::new("sqlite3")
                .args(["-cmd", ".timeout 60000"])
                .arg(file)
                .arg(sql),
        )
    }

    /// Starts a sink into a database of its own, with a filter for these operations if any.
    pub(super) fn copy(&self, name: &str, operations: &str, flags: &str) -> Process {
        for table in ["t", "u"] {
            self.sqlite(
                name,
                &format!("CREATE TABLE IF NOT EXISTS {table} (k int PRIMARY KEY, v int)"),
            );
        }
        let filter = match operations {
            "" => String::new(),
            _ => format!(
                r#"transforms: [{{uses: regex-filter, with: {{regex: '"op":"[{operations}]"'}}}}]"#
            ),
        };
        let sections = format!("sql: {{url: 'sqlite:{name}.db'}}\n{filter}");
        self.rig.file(
            name,
            ["sql-sink", self.topic],
            ", on-error: skip",
            &sections,
        );
        self.rig.flow(&format!("run {name}.yaml{flags}"))
    }

    #[track_caller]
    pub(super) fn has_keys(&self, mut sink: Process, name: &str, keys: &str) {
        logs(&mut sink, "connector: connected");
        wait_until(&format!("the copy has the keys {keys}"), || {
            assert!(sink.is_running());
            self.sqlite(name, "SELECT k FROM t WHERE v > 0 ORDER BY k")
                .replace('\n', " ")
                == keys
        });
        sink.stops();
    }

    /// Runs the sink `plain` until it has these rows, and has passed all records.
    #[track_caller]
    pub(super) fn copies(&self, rows: &[(i64, i64)]) {
        let (mut sink, broker) = (self.copy("plain", "", ""), &self.rig.broker);
        logs(&mut sink, "connector: connected");
        let partitions = broker.runtime.block_on(broker.client.topic(self.topic));
        let partitions = Vec::from_iter(0..partitions.unwrap().partitions.len() as i32);
        let bounds = broker.client.bounds(self.topic, &partitions);
        let bounds = broker.runtime.block_on(bounds).unwrap();
        wait_until("the sink has committed", || {
            assert!(sink.is_running());
            broker.committed("thalweg-flow-plain") == bounds.values().map(|it| it.end).sum::<i64>()
        });
        sink.stops();
        let mut rows = rows.to_vec();
        rows.sort_unstable();
        let rows = Vec::from_iter(rows.iter().map(|(k, v)| format!("{k}|{v}")));
        let found = self.sqlite("plain", "SELECT * FROM t WHERE v > 0 ORDER BY k");
        assert_eq!(found, rows.join("\n"));
    }

    /// Follows the remedy of the sink `plain`.
    #[track_caller]
    pub(super) fn copies_again(&self, keys: &str) {
        self.sqlite("plain", "DELETE FROM t");
        self.has_keys(self.copy("plain", "", " --reset"), "plain", keys);
    }
}

#[test]
fn a_tombstone_deletes_its_row_even_after_its_expiry_unless_a_transform_drops_deletions() {
    let changes = Changes::new(true, 1);
    let sinks = [
        ("plain", "", "2 3"),
        ("filtered", "cud", "2 3"),
        ("archive", "cu", "1 2 3"),
    ];
    (1..=2).for_each(|k| changes.put(0, k, k));
    for (name, operations, _) in sinks {
        changes.has_keys(changes.copy(name, operations, ""), name, "1 2");
    }
    changes.delete(0, 1);
    changes.compact(0, 0, "before");
    changes.put(0, 3, 3);
    for (name, operations, keys) in sinks {
        let mut sink = changes.copy(name, operations, "");
        if name == "archive" {
            logs(&mut sink, "deletes nothing: the transforms");
        }
        changes.has_keys(sink, name, keys);
    }

    changes.sqlite("plain", "INSERT INTO t VALUES (9, 9)");
    changes.delete(0, 2);
    changes.expire_tombstones(0, 0);
    changes.set("delete.retention.ms=86400000");
    logs(&mut changes.copy("plain", "", ""), "comparing");
    changes.has_keys(changes.copy("plain", "", ""), "plain", "3 9");
    changes.has_keys(changes.copy("filtered", "cud", ""), "filtered", "3");
    let mut archive = changes.copy("archive", "cu", "");
    logs(&mut archive, "deleted 0 of the destination's rows");
    changes.has_keys(archive, "archive", "1 2 3");
}

#[test]
fn a_running_sink_repairs_a_tombstone_that_has_expired_under_a_setting_that_it_never_saw() {
    let changes = Changes::new(true, 1);
    changes.set("cleanup.policy=compact");
    (1..=2).for_each(|k| changes.put(0, k, k));
    let sink = changes.copy("plain", "", "");
    wait_until("the sink has committed", || {
        changes.rig.broker.committed("thalweg-flow-plain") == 2
    });
    sink.signal("STOP");
    changes.delete_without_trace(1);
    sink.signal("CONT");
    changes.has_keys(sink, "plain", "2");
}

#[test]
fn a_repair_of_several_pages_deletes_only_the_rows_of_expired_tombstones() {
    let changes = Changes::new(true, 1);
    changes.set("cleanup.policy=compact");
    let send = |keys: Vec<i64>, has_values: bool| {
        let texts = Vec::from_iter(
            keys.iter()
                .map(|k| (key(*k), event("t", "c", *k, *k).to_string())),
        );
        let records = texts.iter().map(|(key, value)| NewRecord {
            key: Some(key.as_bytes()),
            value: has_values.then_some(value.as_bytes()),
            ..record("")
        });
        changes.rig.broker.send(batches("t", 0, records));
    };
    let rows = |step| Vec::from_iter((1..=8000).step_by(step).map(|k| (k, k)));
    for first in (1..=8000).step_by(2000) {
        send((first..first + 2000).collect(), true);
    }
    changes.copies(&rows(1));
    send((2..=8000).step_by(2).collect(), false);
    changes.expire_tombstones(0, 0);
    let mut sink = changes.copy("plain", "", "");
    logs(&mut sink, "deleted 4000 of the destination's rows");
    sink.stops();
    changes.copies(&rows(2));
}

#[test]
fn an_expired_tombstone_is_a_gap_without_stored_keys_or_beside_retention() {
    let mut changes = Changes::new(true, 1);
    (1..=3).for_each(|k| changes.put(0, k, k));
    changes.copies(&[(1, 1), (2, 2), (3, 3)]);
    changes.delete_without_trace(2);
    for _ in 0..2 {
        changes
            .copy("plain", "", "")
            .fails_with("may keep deleted rows. Empty the destination");
    }
    changes.copies_again("1 3");

    changes.delete(0, 3);
    changes.expire_tombstones(0, 0);
    changes.set("cleanup.policy=compact,delete");
    let trim = "topic delete-records t --partition 0 --before-offset 1 --yes";
    changes.rig.broker.admin(trim);
    for _ in 0..2 {
        changes
            .copy("plain", "", "")
            .fails_with("retention may have removed their records");
    }
    assert_eq!(changes.sqlite("plain", "SELECT v FROM t WHERE k = 1"), "1");
    changes.switch_topic();
    changes.put(0, 1, 1);
    changes.copies_again("1");
}

#[test]
fn a_key_in_two_partitions_has_its_newest_row() {
    let (changes, [a, b, c, d]) = (Changes::new(true, 2), keys_of(0));
    for k in [a, b, c] {
        changes.put(1, k, 1);
    }
    changes.put(0, a, 2);
    changes.delete(0, b);
    changes.put(0, c, 2);
    changes.put(1, c, 3);
    changes.copies(&[(a, 2), (c, 3)]);

    // A timestamp in the future holds back the older change behind it.
    changes.time.update(|it| it + 99 * TIME_STEP_MS);
    changes.put(1, b, 4);
    changes.time.update(|it| it - 99 * TIME_STEP_MS);
    changes.put(1, d, 5);
    changes.put(0, d, 6);
    changes.copies(&[(a, 2), (b, 4), (c, 3), (d, 6)]);
}

#[test]
fn the_expired_tombstone_of_a_key_that_has_moved_stops_a_sink_and_a_backfill() {
    let (mut changes, [a, b, filler]) = (Changes::new(true, 1), keys_of(1));
    changes.set("cleanup.policy=compact");
    changes.put(0, a, 1);
    changes.copies(&[(a, 1)]);
    changes.add_partition();
    changes.put(1, a, 777);
    changes.put(1, a, 2);
    changes.compact(1, filler, "777");
    let mut sink = changes.copy("plain", "", "");
    logs(&mut sink, "the sink's keys agree");
    sink.stops();
    changes.copies(&[(a, 2)]);

    changes.delete(1, a);
    changes.put(1, b, 2);
    changes.expire_tombstones(1, filler);
    for name in ["plain", "plain", "new", "new"] {
        changes
            .copy(name, "", "")
            .fails_with("the keys may have changed partitions");
    }
    changes.switch_topic();
    changes.put(0, b, 2);
    changes.copies_again(&b.to_string());
}

#[test]
fn a_tombstone_that_fits_two_shards_is_a_gap_once_its_deletion_is_compacted() {
    let mut changes = Changes::new(true, 1);
    changes.sqlite("plain", "CREATE TABLE t2 (k int PRIMARY KEY, v int)");
    let mut of_shard = event("t2", "c", 9, 9);
    of_shard["source"]["version"] = "3".into();
    changes.delete(0, 7);
    (1..=2).for_each(|k| changes.put(0, k, k));
    changes.send(0, &key(9), Some(of_shard));
    changes.copies(&[(1, 1), (2, 2)]);
    changes.delete(0, 1);
    changes.compact(0, 0, "before");
    changes
        .copy("plain", "", "")
        .fails_with("its tombstone fits several tables");
    changes.switch_topic();
    changes.put(0, 2, 2);
    changes.copies_again("2");
}

#[test]
fn a_truncate_deletes_the_older_rows_of_all_partitions() {
    let mut changes = Changes::new(true, 2);
    changes.put(0, 1, 1);
    changes.put(1, 2, 2);
    changes.truncate(1);
    changes.put(0, 3, 3);
    changes.put(1, 4, 4);
    changes.copies(&[(3, 3), (4, 4)]);
    changes.put(1, 5, 5);
    changes.truncate(0);
    changes.put(1, 6, 6);
    changes.copies(&[(6, 6)]);

    changes.truncate(0);
    changes.time.update(|it| it - TIME_STEP_MS);
    changes.put(1, 7, 7);
    for _ in 0..2 {
        changes
            .copy("plain", "", "")
            .fails_with("whether a TRUNCATE came before");
    }
    changes.switch_topic();
    changes.put(0, 7, 7);
    changes.copies_again("7");
}
