//! Partitions that move between three nodes, while those are killed, lose their disks and go.

use std::fs;
use std::process::{Command, Stdio};

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ProducerEpoch, ProducerId};
use thalweg_wire::Str;
use thalweg_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use thalweg_wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use thalweg_wire::messages::elect_leaders_request::TopicPartitions;
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;
use thalweg_wire::messages::metadata_response::MetadataResponsePartition;
use thalweg_wire::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, MetadataRequest, MetadataResponse,
};

use crate::harness::{Broker, Client, becomes};
use crate::trio::{Trio, create};

/// The topic of the trio, with what its one producer wrote.
pub(crate) struct Written {
    producer: ProducerId,
    pub(crate) values: Vec<String>,
}

impl Written {
    fn begin(trio: &Trio) -> Self {
        create(&mut any(trio));
        Self::new(trio)
    }

    pub(crate) fn new(trio: &Trio) -> Self {
        Self {
            producer: ProducerId(any(trio).new_producer().unwrap()),
            values: Vec::new(),
        }
    }

    pub(crate) fn write(&mut self, trio: &Trio, count: usize) {
        for _ in 0..count {
            let stamp = ProducerStamp {
                id: self.producer,
                epoch: ProducerEpoch(0),
                base_sequence: i32::try_from(self.values.len()).unwrap(),
            };
            let value = self.values.len().to_string();
            trio.produce(&value, stamp);
            self.values.push(value);
        }
    }
}

pub(crate) fn any(trio: &Trio) -> Client {
    trio.running.iter().flatten().next().unwrap().connect()
}

pub(crate) fn metadata(trio: &Trio) -> Option<MetadataResponse> {
    metadata_of(trio, "t")
}

fn metadata_of(trio: &Trio, topic: &str) -> Option<MetadataResponse> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(Str::from(topic)),
            ..MetadataRequestTopic::default()
        }]),
        ..MetadataRequest::default()
    };
    any(trio).ask(&request, 9).ok()
}

pub(crate) fn partition(trio: &Trio) -> Option<MetadataResponsePartition> {
    partitions_of(trio, "t").into_iter().next()
}

pub(crate) fn partitions_of(trio: &Trio, topic: &str) -> Vec<MetadataResponsePartition> {
    let topics = metadata_of(trio, topic)
        .into_iter()
        .flat_map(|of| of.topics);
    topics.flat_map(|topic| topic.partitions).collect()
}

/// Creates a topic with one partition on these brokers.
pub(crate) fn create_on(trio: &Trio, name: &str, brokers: &[i32]) {
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from(name),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: brokers.to_vec(),
            }],
            ..CreatableTopic::default()
        }],
        timeout_ms: 10_000,
        ..CreateTopicsRequest::default()
    };
    let response = any(trio).ask(&request, 7).unwrap();
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    trio.await_topic(name);
}

/// Sends the partition to these brokers, or back; the code of the answer.
pub(crate) fn reassign(trio: &Trio, brokers: Option<&[i32]>) -> Option<i16> {
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 10_000,
        topics: vec![ReassignableTopic {
            name: Str::from("t"),
            partitions: vec![ReassignablePartition {
                partition_index: 0,
                replicas: brokers.map(<[i32]>::to_vec),
            }],
        }],
        ..AlterPartitionReassignmentsRequest::default()
    };
    let response = any(trio).ask(&request, 0).ok()?;
    if response.error_code != 0 {
        return Some(response.error_code);
    }
    Some(response.responses[0].partitions[0].error_code)
}

/// How many partitions are on their way.
fn moving(trio: &Trio) -> Option<usize> {
    let request = ListPartitionReassignmentsRequest::default();
    let response = any(trio).ask(&request, 0).ok()?;
    (response.error_code == 0).then_some(response.topics.len())
}

pub(crate) fn arrives(trio: &Trio, brokers: &[i32]) {
    let mut seen = None;
    let is_there = becomes(|| {
        seen = partition(trio);
        moving(trio) == Some(0)
            && seen.as_ref().is_some_and(|of| {
                let mut in_sync = of.isr_nodes.clone();
                in_sync.sort_unstable();
                let mut expected = brokers.to_vec();
                expected.sort_unstable();
                of.replica_nodes == brokers && in_sync == expected
            })
    });
    assert!(is_there, "{seen:?} instead of {brokers:?}");
}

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
fn a_move_to_a_dead_node_is_taken_back() {
    const NOTHING_MOVES: i16 = 85;
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let mut written = Written::begin(&trio);
    assert_eq!(reassign(&trio, Some(&[1, 2])), Some(0));
    arrives(&trio, &[1, 2]);
    written.write(&trio, 5);
    trio.kill(2);
    assert_eq!(reassign(&trio, None), Some(NOTHING_MOVES));
    let begun = becomes(|| reassign(&trio, Some(&[3, 1])) == Some(0));
    assert!(begun, "two of three nodes have no controller");
    written.write(&trio, 5);
    assert_eq!(moving(&trio), Some(1));
    assert_eq!(partition(&trio).unwrap().replica_nodes, [3, 1, 2]);
    assert_eq!(reassign(&trio, None), Some(0));
    arrives(&trio, &[1, 2]);
    trio.start_missing();
    written.write(&trio, 5);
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

pub(crate) fn await_ready_with_isr(trio: &Trio, replicas: usize) {
    let is_ready = |node| {
        crate::metrics::ask(node, "GET /readyz HTTP/1.1\r\nConnection: close\r\n\r\n")
            .starts_with("HTTP/1.1 200")
    };
    let is_healthy = becomes(|| {
        trio.running.iter().flatten().all(is_ready)
            && partition(trio).is_some_and(|of| of.isr_nodes.len() == replicas)
    });
    assert!(is_healthy, "{:?}", partition(trio));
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

/// Runs a command of the program against the cluster; what it printed.
pub(crate) fn command(trio: &Trio, words: &[&str]) -> String {
    let port = trio.running.iter().flatten().next().unwrap().port;
    let output = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .args(["-b", &format!("127.0.0.1:{port}"), "cluster"])
        .args(words)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    format!("{}{}", output.status, String::from_utf8(text).unwrap())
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
