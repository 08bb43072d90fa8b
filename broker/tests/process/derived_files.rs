//! A node whose indexes and producer snapshots are all lost serves the same records as before.

use std::fs;

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ProducerEpoch, ProducerId};

use crate::files::files;
use crate::harness::{batch, eventually};
use crate::moves::{await_replicas, create_on, reassign};
use crate::trio::{BROKER, COMBINED, TestCluster};

#[test]
fn an_only_replica_rebuilds_its_files_and_can_then_be_moved() {
    let mut cluster = TestCluster::start_roles(&[COMBINED, BROKER]);
    create_on(&cluster, "t", &[1]);
    assert_eq!(
        cluster
            .node(0)
            .connect()
            .set_config(2, "t", "internal.segment.bytes", "20000"),
        0
    );
    let value = |number: i32| format!("{number:01000}");
    let stamp = |number: i32| ProducerStamp {
        id: ProducerId((number % 10).into()),
        epoch: ProducerEpoch(0),
        base_sequence: number / 10,
    };
    // Each start begins another term.
    for first in [0, 100] {
        cluster.start_missing();
        for number in first..first + 100 {
            cluster.produce(&value(number), stamp(number));
        }
        assert!(cluster.running[0].take().unwrap().terminate().success());
    }

    let mut derived = files(&cluster.settings[0].0);
    let kinds = ["index", "timeindex", "raft", "snapshot"];
    derived.retain(|path, _| {
        kinds
            .iter()
            .any(|&kind| path.extension() == Some(kind.as_ref()))
    });
    derived.retain(|path, _| path.parent().unwrap().ends_with("t-0"));
    assert!(derived.len() > 25, "{:?}", derived.keys());
    derived
        .keys()
        .for_each(|path| fs::remove_file(path).unwrap());

    cluster.start_missing();
    let expected: Vec<_> = (0..200).map(value).collect();
    assert_eq!(cluster.records(), expected);
    let retry = batch(&[value(185).into_bytes()], Some(stamp(185)));
    assert_eq!(
        cluster.node(0).connect().produce("t", 0, retry).unwrap(),
        (0, 185)
    );
    // The scrub finds the files that no read has needed.
    assert!(
        eventually(|| derived.keys().all(|path| path.exists())),
        "{}",
        cluster.node(0).log()
    );

    assert_eq!(reassign(&cluster, Some(&[2])), Some(0));
    await_replicas(&cluster, &[2]);
    assert_eq!(cluster.records(), expected);
}
