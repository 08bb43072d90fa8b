//! Partitions with replication factor 2 in a cluster of three nodes.

use std::fs;

use thalweg_model::ErrorCode;

use crate::commands::done;
use crate::harness::{batch, becomes};
use crate::moves::{
    Written, any, arrives, await_ready_with_isr, create_on, metadata, partition, partitions_of,
};
use crate::trio::Trio;

const TOPIC: i8 = 2;

/// Topic `t` on nodes 1 and 2, with some records.
pub(crate) fn paired() -> (Trio, Written) {
    let trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    create_on(&trio, "t", &[1, 2]);
    let mut written = Written::new(&trio);
    written.write(&trio, 5);
    arrives(&trio, &[1, 2]);
    let is_enabled = becomes(|| {
        let mut nodes = trio.running.iter().flatten();
        nodes.any(|node| node.said().contains("now tolerate the loss of one"))
    });
    assert!(is_enabled);
    (trio, written)
}

#[test]
fn either_replica_continues_alone_and_the_other_catches_up() {
    let (mut trio, mut written) = paired();
    for kills_leader in [true, false, true] {
        let leader = trio.await_leader();
        trio.kill(if kills_leader { leader } else { 1 - leader });
        written.write(&trio, 5);
        await_ready_with_isr(&trio, 1);
        trio.start_missing();
        arrives(&trio, &[1, 2]);
    }
    assert_eq!(trio.records(), written.values);
}

#[test]
fn a_replica_that_missed_records_never_leads() {
    let (mut trio, mut written) = paired();
    trio.kill(1);
    written.write(&trio, 5);
    trio.kill(0);
    trio.start_one(1);
    // A round trip through the controller after node 2 has started: it has had its chance.
    create_on(&trio, "other", &[2, 3]);
    assert_eq!(partition(&trio).unwrap().leader_id, -1);
    await_ready_with_isr(&trio, 0);
    trio.start_missing();
    written.write(&trio, 5);
    arrives(&trio, &[1, 2]);
    assert_eq!(trio.records(), written.values);
}

#[test]
fn min_insync_replicas_decides_whether_one_replica_acknowledges() {
    let (mut trio, mut written) = paired();
    assert_eq!(any(&trio).set((TOPIC, "t"), "min.insync.replicas", "2"), 0);
    trio.kill(1);
    await_ready_with_isr(&trio, 1);
    let records = batch(&[b"refused".to_vec()], None);
    let (code, _) = any(&trio).produce("t", 0, records).unwrap();
    assert_eq!(code, ErrorCode::NotEnoughReplicas.code());
    assert_eq!(trio.records(), written.values);
    trio.start_missing();
    written.write(&trio, 5);
    assert_eq!(trio.records(), written.values);
}

#[test]
fn either_replica_is_restored_on_an_empty_disk() {
    let (mut trio, mut written) = paired();
    for (lost, restarts_other) in [(1, false), (0, true)] {
        if restarts_other {
            // Without a controller, the other replica cannot take over before it stops.
            trio.kill(2);
            trio.kill(lost);
            trio.kill(1 - lost);
        } else {
            trio.kill(lost);
        }
        fs::remove_dir_all(&trio.settings[lost].0).unwrap();
        trio.start_missing();
        written.write(&trio, 5);
        arrives(&trio, &[1, 2]);
        await_ready_with_isr(&trio, 2);
    }
    trio.kill(1);
    assert_eq!(trio.records(), written.values);
}

#[test]
fn new_partitions_avoid_a_node_that_is_down() {
    let (mut trio, _) = paired();
    trio.kill(2);
    let is_missed = becomes(|| metadata(&trio).is_some_and(|of| of.brokers.len() == 2));
    assert!(is_missed);
    let node = trio.running[0].as_ref().unwrap();
    let run = |line: &str| done(node, &line.split(' ').collect::<Vec<_>>(), b"");
    for factor in 1..=3 {
        run(&format!("topic create f{factor} -p 3 -r {factor}"));
        run(&format!("topic add-partitions f{factor} --to 6"));
        trio.await_topic(&format!("f{factor}"));
        let mut partitions = Vec::new();
        let are_led = becomes(|| {
            partitions = partitions_of(&trio, &format!("f{factor}"));
            partitions.len() == 6 && partitions.iter().all(|of| of.leader_id > 0)
        });
        assert!(are_led, "{partitions:?}");
        for of in partitions {
            assert_eq!(of.replica_nodes.len(), factor);
            assert!(!of.replica_nodes[..factor.min(2)].contains(&3), "{of:?}");
        }
    }
}
