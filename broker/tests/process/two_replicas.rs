//! Partitions with replication factor 2 in a cluster of three nodes.

use std::fs;

use thalweg_model::ErrorCode;

use crate::commands::run_ok;
use crate::harness::{batch, eventually};
use crate::moves::{
    TrackedProducer, await_ready_with_isr, await_replicas, connect_any, create_on, metadata,
    partition, partitions_of,
};
use crate::trio::TestCluster;

const TOPIC: i8 = 2;

/// Topic `t` on nodes 1 and 2, with some records.
pub(crate) fn paired() -> (TestCluster, TrackedProducer) {
    let cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    create_on(&cluster, "t", &[1, 2]);
    let mut written = TrackedProducer::new(&cluster);
    written.write(&cluster, 5);
    await_replicas(&cluster, &[1, 2]);
    (cluster, written)
}

#[test]
fn either_replica_continues_alone_and_the_other_catches_up() {
    let (mut cluster, mut written) = paired();
    for kills_leader in [true, false, true] {
        let leader = cluster.await_leader();
        cluster.kill(if kills_leader { leader } else { 1 - leader });
        written.write(&cluster, 5);
        await_ready_with_isr(&cluster, 1);
        cluster.start_missing();
        await_replicas(&cluster, &[1, 2]);
    }
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn a_replica_that_missed_records_never_leads() {
    let (mut cluster, mut written) = paired();
    cluster.kill(1);
    written.write(&cluster, 5);
    cluster.kill(0);
    cluster.start_one(1);
    // A round trip through the controller after node 2 has started: it has had its chance.
    create_on(&cluster, "other", &[2, 3]);
    assert_eq!(partition(&cluster).unwrap().leader_id, -1);
    await_ready_with_isr(&cluster, 0);
    cluster.start_missing();
    written.write(&cluster, 5);
    await_replicas(&cluster, &[1, 2]);
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn min_insync_replicas_decides_whether_one_replica_acknowledges() {
    let (mut cluster, mut written) = paired();
    assert_eq!(
        connect_any(&cluster).set_config(TOPIC, "t", "min.insync.replicas", "2"),
        0
    );
    cluster.kill(1);
    await_ready_with_isr(&cluster, 1);
    let records = batch(&[b"refused".to_vec()], None);
    let (code, _) = connect_any(&cluster).produce("t", 0, records).unwrap();
    assert_eq!(code, ErrorCode::NotEnoughReplicas.code());
    assert_eq!(cluster.records(), written.values);
    cluster.start_missing();
    written.write(&cluster, 5);
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn either_replica_is_restored_on_an_empty_disk() {
    let (mut cluster, mut written) = paired();
    for (lost, restarts_other) in [(1, false), (0, true)] {
        if restarts_other {
            // Without a controller, the other replica cannot take over before it stops.
            cluster.kill(2);
            cluster.kill(lost);
            cluster.kill(1 - lost);
        } else {
            cluster.kill(lost);
        }
        fs::remove_dir_all(&cluster.settings[lost].0).unwrap();
        cluster.start_missing();
        written.write(&cluster, 5);
        await_replicas(&cluster, &[1, 2]);
        await_ready_with_isr(&cluster, 2);
    }
    cluster.kill(1);
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn new_partitions_avoid_a_node_that_is_down() {
    let (mut cluster, _) = paired();
    cluster.kill(2);
    let is_missed = eventually(|| metadata(&cluster).is_some_and(|of| of.brokers.len() == 2));
    assert!(is_missed);
    let node = cluster.running[0].as_ref().unwrap();
    let run = |line: &str| run_ok(node, &line.split(' ').collect::<Vec<_>>(), b"");
    for factor in 1..=3 {
        run(&format!("topic create f{factor} -p 3 -r {factor}"));
        run(&format!("topic add-partitions f{factor} --to 6 --yes"));
        cluster.await_topic(&format!("f{factor}"));
        let mut partitions = Vec::new();
        let are_led = eventually(|| {
            partitions = partitions_of(&cluster, &format!("f{factor}"));
            partitions.len() == 6 && partitions.iter().all(|of| of.leader_id > 0)
        });
        assert!(are_led, "{partitions:?}");
        for of in partitions {
            assert_eq!(of.replica_nodes.len(), factor);
            assert!(!of.replica_nodes[..factor.min(2)].contains(&3), "{of:?}");
        }
    }
}
