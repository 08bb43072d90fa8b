//! Reassignments and leader elections while nodes are killed, wiped or removed.

use std::fs;

use thalweg_wire::Str;
use thalweg_wire::messages::ElectLeadersRequest;
use thalweg_wire::messages::elect_leaders_request::TopicPartitions;

use crate::harness::{Broker, becomes};
use crate::moves::{
    Written, any, arrives, await_ready_with_isr, command, metadata, partition, reassign,
};
use crate::trio::{Trio, create};

#[test]
fn a_partition_moves_whoever_is_killed_meanwhile() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = Written::begin(&trio);
    written.write(&trio, 5);
    for (round, brokers) in [&[2_i32][..], &[3, 1], &[1, 2, 3], &[3]].iter().enumerate() {
        assert_eq!(reassign(&trio, Some(brokers)), Some(0));
        let killed = if round % 2 == 0 {
            trio.leader()
        } else {
            let controller = metadata(&trio).unwrap().controller_id;
            usize::try_from(controller - 1).ok()
        };
        if let Some(node) = killed {
            trio.kill(node);
            trio.start_missing();
        }
        written.write(&trio, 5);
        arrives(&trio, brokers);
        written.write(&trio, 5);
    }
    assert_eq!(trio.records(), written.values);
    for node in 0..3 {
        trio.kill(node);
    }
    trio.start_missing();
    assert_eq!(trio.records(), written.values);
}

#[test]
fn three_nodes_get_empty_disks_one_after_the_other_and_nothing_is_lost() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = Written::begin(&trio);
    written.write(&trio, 5);
    let replicas = partition(&trio).unwrap().replica_nodes;
    for lost in [2, 0, 1] {
        await_healthy(&trio);
        trio.kill(lost);
        fs::remove_dir_all(&trio.settings[lost].0).unwrap();
        trio.start_missing();
    }
    await_healthy(&trio);
    assert_eq!(trio.records(), written.values);
    arrives(&trio, &replicas);
    trio.kill(0);
    written.write(&trio, 5);
    assert_eq!(trio.records(), written.values);
}

/// Waits for no more than an operator does: `/readyz` of every node, and three replicas in the ISR.
fn await_healthy(trio: &Trio) {
    await_ready_with_isr(trio, 3);
}

#[test]
fn two_nodes_are_ready_while_any_third_is_down() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    create(&mut trio.running[0].as_ref().unwrap().connect());
    for node in 0..3 {
        await_healthy(&trio);
        trio.kill(node);
        await_ready_with_isr(&trio, 2);
        trio.start_missing();
    }
}

#[test]
fn a_node_is_emptied_and_removed_and_comes_back_as_a_new_one() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = Written::begin(&trio);
    written.write(&trio, 5);
    // It moves with its source, and is no part of any plan.
    crate::views::view(&mut any(&trio), "view", "t", "");
    let controller = metadata(&trio).unwrap().controller_id;
    let goes = if controller == 3 { 2 } else { 3 };
    let goes_text = goes.to_string();
    let refused = command(&trio, &["drain", &goes_text]);
    assert!(
        refused.contains("has 3 replicas, and 2 nodes are left"),
        "{refused}"
    );
    let refused = command(&trio, &["remove", &goes_text]);
    assert!(
        refused.contains("still has replicas of 1 partitions"),
        "{refused}"
    );
    let drained = command(&trio, &["drain", &goes_text, "--fewer-replicas"]);
    assert!(drained.contains("1 partition reassigned"), "{drained}");
    assert!(!partition(&trio).unwrap().replica_nodes.contains(&goes));
    let removed = command(&trio, &["remove", &goes_text]);
    assert!(removed.contains("removed"), "{removed}");
    let at = usize::try_from(goes - 1).unwrap();
    let mut gone = trio.running[at].take().unwrap();
    assert!(
        becomes(|| gone.ended().is_some()),
        "it goes on: {}",
        gone.said()
    );
    let (data, port, overrides) = trio.settings[at].clone();
    let overrides: Vec<_> = overrides.iter().map(String::as_str).collect();
    let again = Broker::start_on(&data, port, &overrides).err().unwrap();
    assert!(again.contains("was removed from this cluster"), "{again}");
    fs::remove_dir_all(&data).unwrap();
    trio.start_missing();
    let spread = command(&trio, &["rebalance", "--replicas", "3"]);
    assert!(spread.contains("1 partition reassigned"), "{spread}");
    assert!(partition(&trio).unwrap().replica_nodes.contains(&goes));
    written.write(&trio, 5);
    assert_eq!(trio.records(), written.values);
}

/// Asks for the preferred leader; the code of the partition.
fn elect(trio: &Trio) -> i16 {
    let request = ElectLeadersRequest {
        topic_partitions: Some(vec![TopicPartitions {
            topic: Str::from("t"),
            partitions: vec![0],
        }]),
        timeout_ms: 10_000,
        ..ElectLeadersRequest::default()
    };
    let response = any(trio).ask(&request, 2).unwrap();
    response.replica_election_results[0].partition_result[0].error_code
}

#[test]
fn the_preferred_replica_leads_when_somebody_asks_and_by_itself() {
    const NOT_NEEDED: i16 = 84;
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = Written::begin(&trio);
    for first in 0..3 {
        let order = [first + 1, (first + 1) % 3 + 1, (first + 2) % 3 + 1];
        reassign(&trio, Some(&order)).unwrap();
        arrives(&trio, &order);
        let code = elect(&trio);
        assert!(code == 0 || code == NOT_NEEDED, "{code}");
        assert_eq!(trio.leader(), usize::try_from(first).ok());
        assert_eq!(elect(&trio), NOT_NEEDED);
        written.write(&trio, 3);
    }
    for node in 0..3 {
        trio.kill(node);
        let interval = "leader.imbalance.check.interval.seconds=1";
        trio.settings[node].2.push(interval.to_owned());
    }
    trio.start_missing();
    for node in [2, 2] {
        trio.kill(node);
        written.write(&trio, 1);
        trio.start_missing();
        assert!(
            becomes(|| trio.leader() == Some(2)),
            "{:?} leads",
            trio.leader()
        );
    }
    assert_eq!(trio.records(), written.values);
}
