//! A job, a sink, an Iceberg table and a query get one history, and have the same rows or all stop.
//!
//! `FLOW_AGREEMENT_SEED` chooses another history.

use std::collections::BTreeMap;

use thalweg_client::murmur2;

use super::jobs::{QUERIES, keys_of};
use super::{Changes, TIME_STEP_MS, event, key};
use crate::broker::BOUNDED;
use crate::connectors::rig::logs;
use crate::harness::{Process, wait_until};
use crate::iceberg::scripts::Scripts;

const ROWS: &str = "SELECT k, v FROM t WHERE v > 0";

fn parse<'a>(lines: impl Iterator<Item = &'a str>) -> BTreeMap<i64, i64> {
    let pairs = lines.map(|it| it.split_once([',', '|']).unwrap());
    pairs
        .map(|(k, v)| (k.parse().unwrap(), v.trim().parse().unwrap()))
        .collect()
}

impl Changes {
    fn warehouse(&self) -> String {
        self.rig.workspace.path("lake").display().to_string()
    }

    pub(super) fn start_iceberg(&self, options: &str) -> Process {
        let catalog = format!(
            "catalog: {{type: hadoop, warehouse: '{}'}}",
            self.warehouse()
        );
        let section = format!(
            "iceberg: {{{catalog}, table: db.t, format: debezium-json, commit-interval: 20ms{options}}}"
        );
        self.rig
            .file("lake", ["iceberg-sink", self.topic], "", &section);
        self.rig.spawn("lake")
    }

    pub(super) fn iceberg_rows(&self) -> BTreeMap<i64, i64> {
        let scripts = Scripts::new(
            &[
                ("catalog-type", "hadoop".into()),
                ("warehouse", self.warehouse()),
            ]
            .into(),
        );
        parse(scripts.rows(ROWS).iter().map(String::as_str))
    }

    /// Runs the four consumers until each has passed all records and has these rows.
    #[track_caller]
    fn all_have(&self, partitions: i32, rows: &BTreeMap<i64, i64>) {
        let broker = &self.rig.broker;
        let bounds = broker
            .runtime
            .block_on(broker.client.bounds("t", &Vec::from_iter(0..partitions)));
        let end: i64 = bounds.unwrap().values().map(|it| it.end).sum();
        let (mut sink, mut iceberg) = (self.copy("plain", "", ""), self.start_iceberg(""));

        self.give_with("", &QUERIES[..1], &Vec::from_iter(rows.clone()));
        assert_eq!(parse(self.query(ROWS).succeeds().lines().skip(1)), *rows);
        logs(&mut sink, "connector: connected");
        logs(&mut iceberg, "connector: connected");
        wait_until(&format!("both connectors have {rows:?}"), || {
            assert!(sink.is_running() && iceberg.is_running());
            ["thalweg-flow-plain", "thalweg-flow-lake"].map(|it| broker.committed(it)) == [end; 2]
                && parse(self.sqlite("plain", ROWS).lines()) == *rows
                && self.iceberg_rows() == *rows
        });
        sink.stops();
        iceberg.stops();
    }

    #[track_caller]
    fn all_stop(&self, cause: &str) {
        self.start(QUERIES[0], BOUNDED, "").fails_with(cause);
        self.copy("plain", "", "").fails_with(cause);
        self.start_iceberg("").fails_with(cause);
        self.query(ROWS).fails_with(cause);
    }
}

#[test]
fn all_consumers_agree_on_a_history_of_writes_compactions_and_an_added_partition() {
    let seed = std::env::var("FLOW_AGREEMENT_SEED").map_or(0, |it| it.parse().unwrap());
    let (changes, mut rng) = (Changes::new(true, 1), fastrand::Rng::with_seed(seed));
    let ([first_filler], [second_filler, moved]) = (keys_of(0), keys_of(1));
    changes.set("cleanup.policy=compact");
    changes.put(0, moved, 1);
    let mut rows = BTreeMap::from([(moved, 1)]);

    for round in 0..5 {
        let partitions = if round < 3 { 1 } else { 2 };
        if round == 3 {
            changes.set("delete.retention.ms=86400000");
            changes.add_partition();
        }
        for _ in 0..16 {
            let (k, v) = (rng.i64(100..110), rng.i64(-40..100));
            let partition = (murmur2(key(k).as_bytes()) & 0x7fff_ffff) as i32 % partitions;
            if v > 0 {
                changes.put(partition, k, v);
                rows.insert(k, v);
            } else if rows.remove(&k).is_some() {
                changes.delete(partition, k);
            }
        }

        if round == 2 || (round < 2 && rng.bool()) {
            changes.expire_tombstones(0, first_filler);
        } else if round == 4 || rng.bool() {
            let partition = rng.i32(0..partitions);
            let filler = [first_filler, second_filler][partition as usize];
            changes.put(partition, filler, 777);
            changes.compact(partition, filler, "777");
        }
        changes.all_have(partitions, &rows);
    }

    changes.delete(1, moved);
    changes.set("delete.retention.ms=1");
    wait_until("the tombstone has expired", || {
        changes.put(1, second_filler, 0);
        let is_left = changes.rig.broker.read("t", |it| {
            it.key == Some(key(moved).as_bytes()) && it.value.is_none()
        });
        !is_left.contains(&true)
    });
    changes.all_stop("the keys may have changed partitions");
}

#[test]
fn a_moved_key_with_an_older_timestamp_stops_all_consumers_until_it_is_written_again() {
    let (changes, [moved]) = (Changes::new(true, 1), keys_of(1));
    changes.put(0, moved, 1);
    changes.add_partition();
    changes.time.update(|it| it - 10 * TIME_STEP_MS);
    changes.put(1, moved, 2);
    for _ in 0..2 {
        changes.all_stop("Write the current row of such keys again");
    }

    changes.time.update(|it| it + 10 * TIME_STEP_MS);
    changes.put(1, moved, 2);
    changes.all_have(2, &[(moved, 2)].into());
}

#[test]
fn the_expired_tombstone_of_a_key_with_two_schemas_stops_all_consumers() {
    let changes = Changes::new(true, 1);
    changes.send(
        0,
        r#"{"schema":null,"payload":{"k":1}}"#,
        Some(event("t", "c", 1, 1)),
    );
    changes.delete(0, 1);
    changes.expire_tombstones(0, 0);
    changes.all_stop("the keys have more than one schema");
}
