//! What coordinators write down of groups and transactions does not grow with their work.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use thalweg_wire::Str;
use thalweg_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_wire::messages::{DescribeCompactionRequest, OffsetCommitRequest};

use super::producer::{FIRST, Producer};
use super::reader::try_position;
use crate::compaction::size;
use crate::harness::{Broker, Client, becomes_within};
use crate::old_data;

const TOPIC: &str = "wide";
const PARTITIONS: i32 = 1000;
/// Of each internal topic's segments, so that some are sealed soon.
const SEGMENT_BYTES: u64 = 1 << 20;

/// Commits positions with long notes until 8 MiB of them were written.
fn commit_positions(client: &mut Client, group: &str) {
    let note = "x".repeat(4000);
    for round in 0..100 {
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: round,
            committed_metadata: Some(Str::from(note.as_str())),
            ..OffsetCommitRequestPartition::default()
        };
        let request = OffsetCommitRequest {
            group_id: Str::from(group),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: Str::from(TOPIC),
                partitions: (0..20).map(partition).collect(),
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        let answer = client.ask(&request, 8).unwrap();
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }
}

/// Three transactions that partition after partition joins: each time all that joined are written down again, 3 MB together.
fn widen_transactions(broker: &Broker, round: u32) {
    let widen = |n| {
        let mut producer = Producer::new(broker.connect(), &format!("{round}/{n}"), FIRST);
        // Hundreds of steps are to fit into one transaction, on a slow machine too.
        assert_eq!(producer.init_for(600_000).unwrap(), 0);
        let first: Vec<i32> = (0..700).collect();
        assert_eq!(producer.join(TOPIC, &first).unwrap(), 0);
        for partition in 700..PARTITIONS {
            assert_eq!(producer.join(TOPIC, &[partition]).unwrap(), 0);
        }
    };
    // Side by side, they share the waits for the disk.
    thread::scope(|scope| {
        for n in 0..3 {
            scope.spawn(move || widen(n));
        }
    });
}

/// Works for a group and for transactions; what is kept of that stays small.
fn work(broker: &Broker, group: &str, dir: &Path) {
    for round in 0..2 {
        commit_positions(&mut broker.connect(), group);
        widen_transactions(broker, round);
        for topic in ["__consumer_offsets-", "__transaction_state-"] {
            let bytes = || {
                let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
                let of_topic =
                    names.filter(|name| name.file_name().to_string_lossy().starts_with(topic));
                of_topic.map(|name| size(&name.path())).sum::<u64>()
            };
            let is_small = || bytes() < 2 * SEGMENT_BYTES + SEGMENT_BYTES / 2;
            assert!(
                becomes_within(Duration::from_secs(60), is_small),
                "{topic} has {} bytes after round {round}: {}",
                bytes(),
                broker.said()
            );
        }
    }
}

const OVERRIDES: [&str; 6] = [
    "offsets.topic.num.partitions=1",
    "offsets.topic.segment.bytes=1048576",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.segment.bytes=1048576",
    "log.cleaner.backoff.ms=50",
    // Replaced files go with the next checkpoint.
    "log.retention.check.interval.ms=300",
];

#[test]
fn internal_topics_are_compacted_and_stop_growing() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(dir.path(), &OVERRIDES);
    Producer::new(broker.connect(), "first", FIRST).create_wide(TOPIC, (PARTITIONS, 1));
    work(&broker, "readers", dir.path());
}

/// Positions that the build before committed: group, topic, partition and offset.
const KEPT: [(&str, &str, i32, i64); 4] = [
    ("billing", "codecs", 0, 90),
    ("billing", "codecs", 1, 60),
    ("billing", "keyed", 0, 3),
    ("audit", "segments", 1, 100),
];

/// Partitions of `__consumer_offsets` that it wrote.
const WRITTEN: [i32; 2] = [5, 9];

fn are_compacted(client: &mut Client) -> bool {
    let request = DescribeCompactionRequest {
        topic: Str::from("__consumer_offsets"),
        partitions: WRITTEN.to_vec(),
    };
    let answer = client.ask(&request, 0).unwrap();
    assert_eq!(answer.partitions.len(), WRITTEN.len());
    answer.partitions.iter().all(|of| of.last_pass_ms >= 0)
}

/// Its positions are in partitions that nothing was ever compacted in, and one of them goes on there.
#[test]
fn internal_topics_of_an_earlier_build_stop_growing_too() {
    let dir = tempfile::tempdir().unwrap();
    old_data::unpack("0.1.0-killed", dir.path());
    let broker = Broker::start_with(dir.path(), &OVERRIDES);
    let mut client = broker.connect();
    // Coordinators load their logs first.
    let is_there = |client: &mut Client, (group, topic, partition, offset)| {
        let is_there =
            || try_position(client, group, (topic, partition), true).unwrap() == (0, 0, offset);
        becomes_within(Duration::from_secs(30), is_there)
    };
    for position in KEPT {
        assert!(is_there(&mut client, position), "{position:?}");
    }
    // Also what is never written to again is compacted.
    let set = (2, "__consumer_offsets");
    for (name, value) in [
        ("segment.bytes", "1048576"),
        ("max.compaction.lag.ms", "1000"),
    ] {
        assert_eq!(client.set(set, name, value), 0);
    }
    Producer::new(broker.connect(), "first", FIRST).create_wide(TOPIC, (PARTITIONS, 1));
    work(&broker, "billing", dir.path());
    assert!(
        becomes_within(Duration::from_secs(30), || are_compacted(&mut client)),
        "{}",
        broker.said()
    );
    let (data, _) = broker.kill();
    let broker = Broker::start_with(&data, &OVERRIDES);
    let mut client = broker.connect();
    for position in KEPT.into_iter().chain([("billing", TOPIC, 0, 99)]) {
        assert!(is_there(&mut client, position), "{position:?}");
    }
}
