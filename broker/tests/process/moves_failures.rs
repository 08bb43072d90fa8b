//! Reassignments and leader elections while nodes are killed, wiped or removed.

use std::fs;

use thalweg_wire::Str;
use thalweg_wire::messages::ElectLeadersRequest;
use thalweg_wire::messages::elect_leaders_request::TopicPartitions;

use crate::harness::{Broker, eventually};
use crate::moves::{
    TrackedProducer, await_ready_with_isr, await_replicas, cluster_command, connect_any, metadata,
    partition, reassign,
};
use crate::trio::{TestCluster, create};

#[test]
fn reassignment_survives_kills_of_the_leader_and_the_controller() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = TrackedProducer::with_new_topic(&cluster);
    written.write(&cluster, 5);
    for (round, brokers) in [&[2_i32][..], &[3, 1], &[1, 2, 3], &[3]].iter().enumerate() {
        assert_eq!(reassign(&cluster, Some(brokers)), Some(0));
        let killed = if round % 2 == 0 {
            cluster.leader()
        } else {
            let controller = metadata(&cluster).unwrap().controller_id;
            usize::try_from(controller - 1).ok()
        };
        if let Some(node) = killed {
            cluster.kill(node);
            cluster.start_missing();
        }
        written.write(&cluster, 5);
        await_replicas(&cluster, brokers);
        written.write(&cluster, 5);
    }

    assert_eq!(cluster.records(), written.values);
    for node in 0..3 {
        cluster.kill(node);
    }
    cluster.start_missing();
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn replacing_all_three_disks_in_turn_loses_nothing() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = TrackedProducer::with_new_topic(&cluster);
    written.write(&cluster, 5);
    let replicas = partition(&cluster).unwrap().replica_nodes;
    for lost in [2, 0, 1] {
        await_healthy(&cluster);
        cluster.kill(lost);
        fs::remove_dir_all(&cluster.settings[lost].0).unwrap();
        cluster.start_missing();
    }
    await_healthy(&cluster);
    assert_eq!(cluster.records(), written.values);
    await_replicas(&cluster, &replicas);
    cluster.kill(0);
    written.write(&cluster, 5);
    assert_eq!(cluster.records(), written.values);
}

/// Waits for no more than an operator does: `/readyz` of every node, and three replicas in the ISR.
fn await_healthy(cluster: &TestCluster) {
    await_ready_with_isr(cluster, 3);
}

#[test]
fn two_nodes_are_ready_while_any_third_is_down() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    create(&mut cluster.running[0].as_ref().unwrap().connect());
    for node in 0..3 {
        await_healthy(&cluster);
        cluster.kill(node);
        await_ready_with_isr(&cluster, 2);
        cluster.start_missing();
    }
}

#[test]
fn drained_and_removed_node_rejoins_with_an_empty_disk() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = TrackedProducer::with_new_topic(&cluster);
    written.write(&cluster, 5);
    // A view follows its source, so no reassignment plan lists it.
    crate::views::create_view(&mut connect_any(&cluster), "view", "t", "");
    let controller = metadata(&cluster).unwrap().controller_id;
    let leaving = if controller == 3 { 2 } else { 3 };
    let leaving_id = leaving.to_string();

    let refused = cluster_command(&cluster, &["drain", &leaving_id]);
    assert!(
        refused.contains("has 3 replicas, and 2 nodes are left"),
        "{refused}"
    );
    let refused = cluster_command(&cluster, &["remove", &leaving_id, "--yes"]);
    assert!(
        refused.contains("still has replicas of 1 partitions"),
        "{refused}"
    );

    let drained = cluster_command(
        &cluster,
        &["drain", &leaving_id, "--fewer-replicas", "--yes"],
    );
    assert!(drained.contains("1 partition reassigned"), "{drained}");
    assert!(
        !partition(&cluster)
            .unwrap()
            .replica_nodes
            .contains(&leaving)
    );
    let removed = cluster_command(&cluster, &["remove", &leaving_id, "--yes"]);
    assert!(removed.contains("removed"), "{removed}");
    let at = usize::try_from(leaving - 1).unwrap();
    let mut gone = cluster.running[at].take().unwrap();
    assert!(
        eventually(|| gone.wait_for_exit().is_some()),
        "the removed node still runs: {}",
        gone.log()
    );

    let (data, port, overrides) = cluster.settings[at].clone();
    let overrides: Vec<_> = overrides.iter().map(String::as_str).collect();
    let again = Broker::start_on(&data, port, &overrides).err().unwrap();
    assert!(again.contains("was removed from this cluster"), "{again}");
    fs::remove_dir_all(&data).unwrap();
    cluster.start_missing();

    let spread = cluster_command(&cluster, &["rebalance", "--replicas", "3"]);
    assert!(spread.contains("1 partition reassigned"), "{spread}");
    assert!(
        partition(&cluster)
            .unwrap()
            .replica_nodes
            .contains(&leaving)
    );
    written.write(&cluster, 5);
    assert_eq!(cluster.records(), written.values);
}

/// Requests a preferred leader election, and returns the partition's error code.
pub(crate) fn elect(cluster: &TestCluster) -> i16 {
    let request = ElectLeadersRequest {
        topic_partitions: Some(vec![TopicPartitions {
            topic: Str::from("t"),
            partitions: vec![0],
        }]),
        timeout_ms: 10_000,
        ..ElectLeadersRequest::default()
    };
    let response = connect_any(cluster).call(&request, 2).unwrap();
    response.replica_election_results[0].partition_result[0].error_code
}

#[test]
fn preferred_leader_is_elected_on_request_and_automatically() {
    const NOT_NEEDED: i16 = 84;
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = TrackedProducer::with_new_topic(&cluster);
    for first in 0..3 {
        let order = [first + 1, (first + 1) % 3 + 1, (first + 2) % 3 + 1];
        reassign(&cluster, Some(&order)).unwrap();
        await_replicas(&cluster, &order);
        let code = elect(&cluster);
        assert!(code == 0 || code == NOT_NEEDED, "{code}");
        assert_eq!(cluster.leader(), usize::try_from(first).ok());
        assert_eq!(elect(&cluster), NOT_NEEDED);
        written.write(&cluster, 3);
    }

    for node in 0..3 {
        cluster.kill(node);
        let interval = "leader.imbalance.check.interval.seconds=1";
        cluster.settings[node].2.push(interval.to_owned());
    }
    cluster.start_missing();
    for node in [2, 2] {
        cluster.kill(node);
        written.write(&cluster, 1);
        cluster.start_missing();
        assert!(
            eventually(|| cluster.leader() == Some(2)),
            "{:?} leads",
            cluster.leader()
        );
    }
    assert_eq!(cluster.records(), written.values);
}
