//! A single node with an earlier build's data grows into a three-node cluster while a producer
//! writes.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ProducerEpoch, ProducerId};
use thalweg_wire::Str;
use thalweg_wire::messages::MetadataRequest;
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;
use thalweg_wire::messages::metadata_response::MetadataResponsePartition;

use super::unpack;
use crate::harness::{Client, batch, eventually};
use crate::moves::cluster_command;
use crate::trio::TestCluster;

/// Every record must be acknowledged within this time, even during an election.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// The partitions of a topic, from one node's metadata.
fn partitions(port: u16, topic: &str) -> Option<Vec<MetadataResponsePartition>> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(Str::from(topic)),
            ..MetadataRequestTopic::default()
        }]),
        ..MetadataRequest::default()
    };
    let response = Client::connect(port).ok()?.call(&request, 9).ok()?;
    Some(response.topics.into_iter().next()?.partitions)
}

/// Connects to the leader of a topic's first partition.
fn leader(ports: &[u16], topic: &str) -> Option<Client> {
    let mut known = ports.iter().filter_map(|&port| partitions(port, topic));
    let leader = known.find_map(|of| of.first().map(|of| of.leader_id).filter(|&id| id > 0))?;
    let port = ports[usize::try_from(leader - 1).ok()?];
    Client::connect(port).ok()
}

fn records(ports: &[u16], topic: &str) -> Vec<(i64, Vec<u8>)> {
    let mut found = None;
    let is_read = eventually(|| {
        let leader = leader(ports, topic);
        found = leader.and_then(|mut leader| leader.read_all(topic, 0).ok());
        found.is_some()
    });
    assert!(is_read, "no broker serves {topic}");
    found.unwrap()
}

/// Produces one record at a time until `stop` is set.
fn write(ports: &[u16], written: &AtomicUsize, stop: &AtomicBool) {
    let mut client = leader(ports, "t").unwrap();
    let id = ProducerId(client.init_producer_id().unwrap());
    while !stop.load(Ordering::Relaxed) {
        let number = written.load(Ordering::Relaxed);
        let stamp = ProducerStamp {
            id,
            epoch: ProducerEpoch(0),
            base_sequence: i32::try_from(number).unwrap(),
        };
        let records = batch(&[number.to_string().into_bytes()], Some(stamp));
        let started = Instant::now();
        while !matches!(client.produce("t", 0, records.clone()), Ok((0, _))) {
            assert!(
                started.elapsed() < DELIVERY_TIMEOUT,
                "{number} is not acknowledged"
            );
            thread::sleep(Duration::from_millis(5));
            if let Some(other) = leader(ports, "t") {
                client = other;
            }
        }
        written.store(number + 1, Ordering::Relaxed);
    }
}

/// Stops the writer, even if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn upgraded_single_node_grows_to_three_under_load() {
    let mut cluster = TestCluster::prepare("controller.quorum.voters", |id| format!("{id}@"));
    let ports: Vec<u16> = cluster.settings.iter().map(|(_, port, _)| *port).collect();
    let data = &cluster.settings[0].0;
    fs::create_dir_all(data).unwrap();
    unpack("0.1.0-killed", data);
    cluster.start_one(0);
    cluster.running[0]
        .as_ref()
        .unwrap()
        .connect()
        .create_topic("t")
        .unwrap();
    let before = records(&ports, "counted");
    assert!(!before.is_empty());

    let (written, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
    let assert_progress = |phase: &str| {
        let from = written.load(Ordering::Relaxed);
        let more = eventually(|| written.load(Ordering::Relaxed) >= from + 20);
        assert!(more, "{phase}: nothing is written any more");
    };
    thread::scope(|scope| {
        let stop_guard = StopOnDrop(&stop);
        let writes = scope.spawn(|| write(&ports, &written, &stop));
        assert_progress("alone");
        cluster.start_missing();
        assert_progress("with two more nodes");
        let mut offsets_partitions = None;
        let is_raised = eventually(|| {
            offsets_partitions = partitions(ports[0], "__consumer_offsets");
            let partitions = offsets_partitions.iter().flatten();
            partitions.clone().count() > 0 && partitions.clone().all(|of| of.isr_nodes.len() == 3)
        });
        assert!(
            is_raised,
            "the offsets topic has too few replicas: {offsets_partitions:?}"
        );
        let spread = cluster_command(&cluster, &["rebalance"]);
        assert!(spread.contains("partitions reassigned"), "{spread}");
        assert_progress("with all replicas");
        cluster.kill(0);
        assert_progress("without the first node");
        drop(stop_guard);
        writes.join().unwrap();
    });
    assert_eq!(records(&ports, "counted"), before);
    let written: Vec<_> = (0..written.load(Ordering::Relaxed))
        .map(|number| {
            (
                i64::try_from(number).unwrap(),
                number.to_string().into_bytes(),
            )
        })
        .collect();
    assert_eq!(records(&ports, "t"), written);
}
