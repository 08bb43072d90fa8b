//! The node of an earlier build's directory becomes three while somebody writes.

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
use crate::harness::{Client, batch, becomes};
use crate::moves::command;
use crate::trio::Trio;

/// An election takes a part of a second; other tests run beside this one.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The partitions of a topic, as one of the nodes tells of them.
fn partitions(port: u16, topic: &str) -> Option<Vec<MetadataResponsePartition>> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(Str::from(topic)),
            ..MetadataRequestTopic::default()
        }]),
        ..MetadataRequest::default()
    };
    let answer = Client::connect(port).ok()?.ask(&request, 9).ok()?;
    Some(answer.topics.into_iter().next()?.partitions)
}

/// A connection to whoever leads the first partition of a topic.
fn leader(ports: &[u16], topic: &str) -> Option<Client> {
    let mut known = ports.iter().filter_map(|&port| partitions(port, topic));
    let leader = known.find_map(|of| of.first().map(|of| of.leader_id).filter(|&id| id > 0))?;
    let port = ports[usize::try_from(leader - 1).ok()?];
    Client::connect(port).ok()
}

fn records(ports: &[u16], topic: &str) -> Vec<(i64, Vec<u8>)> {
    let mut found = None;
    let is_read = becomes(|| {
        let leader = leader(ports, topic);
        found = leader.and_then(|mut leader| leader.read_all(topic, 0).ok());
        found.is_some()
    });
    assert!(is_read, "nobody answers for {topic}");
    found.unwrap()
}

/// Writes one record after the other until it is told to end; the longest time that one took.
fn write(ports: &[u16], written: &AtomicUsize, ends: &AtomicBool) -> Duration {
    let mut client = leader(ports, "t").unwrap();
    let id = ProducerId(client.new_producer().unwrap());
    let mut longest = Duration::ZERO;
    while !ends.load(Ordering::Relaxed) {
        let number = written.load(Ordering::Relaxed);
        let stamp = ProducerStamp {
            id,
            epoch: ProducerEpoch(0),
            base_sequence: i32::try_from(number).unwrap(),
        };
        let records = batch(&[number.to_string().into_bytes()], Some(stamp));
        let begun = Instant::now();
        while !matches!(client.produce("t", 0, records.clone()), Ok((0, _))) {
            assert!(begun.elapsed() < 4 * PAUSE_MAX, "{number} is not taken");
            thread::sleep(Duration::from_millis(5));
            if let Some(other) = leader(ports, "t") {
                client = other;
            }
        }
        longest = longest.max(begun.elapsed());
        written.store(number + 1, Ordering::Relaxed);
    }
    longest
}

/// Ends the writer, also when the test fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn the_node_of_an_earlier_build_becomes_three_under_load() {
    let mut trio = Trio::prepare("controller.quorum.voters", |id| format!("{id}@"));
    let ports: Vec<u16> = trio.settings.iter().map(|(_, port, _)| *port).collect();
    let data = &trio.settings[0].0;
    fs::create_dir_all(data).unwrap();
    unpack("0.1.0-killed", data);
    trio.start_one(0);
    trio.running[0]
        .as_ref()
        .unwrap()
        .connect()
        .create("t")
        .unwrap();
    let before = records(&ports, "counted");
    assert!(!before.is_empty());

    let (written, ends) = (AtomicUsize::new(0), AtomicBool::new(false));
    let goes_on = |what: &str| {
        let from = written.load(Ordering::Relaxed);
        let more = becomes(|| written.load(Ordering::Relaxed) >= from + 20);
        assert!(more, "{what}: nothing is written any more");
    };
    thread::scope(|scope| {
        let ended = Ends(&ends);
        let writes = scope.spawn(|| write(&ports, &written, &ends));
        goes_on("alone");
        trio.start_missing();
        goes_on("with two more nodes");
        let mut positions = None;
        let is_raised = becomes(|| {
            positions = partitions(ports[0], "__consumer_offsets");
            let partitions = positions.iter().flatten();
            partitions.clone().count() > 0 && partitions.clone().all(|of| of.isr_nodes.len() == 3)
        });
        assert!(is_raised, "positions are on fewer nodes: {positions:?}");
        let spread = command(&trio, &["rebalance"]);
        assert!(spread.contains("partitions reassigned"), "{spread}");
        goes_on("with all replicas");
        trio.kill(0);
        goes_on("without the first node");
        drop(ended);
        let longest = writes.join().unwrap();
        assert!(longest < PAUSE_MAX, "a record took {longest:?}");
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
