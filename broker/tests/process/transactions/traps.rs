//! Known pitfalls of transactions in other brokers: batches in flight while the coordinator is
//! busy, late writes, and transactional offsets in a compacted log.

use std::time::Duration;

use super::producer::{Producer, TXN_V1, TXN_V2};
use super::reader::{committed_offset, read_committed, read_uncommitted};
use crate::compaction::size;
use crate::harness::{Broker, eventually, eventually_within};

/// A transaction's first batch may wait for the previous transaction to complete, or for the
/// coordinator to load. Later batches must not overtake it, or it would be out of sequence
/// permanently.
#[test]
fn batches_in_flight_keep_their_order_while_the_coordinator_is_busy() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path());
    for version in [TXN_V1, TXN_V2] {
        let topic = format!("v{}", version.end);
        let mut producer = Producer::new(broker.connect(), &topic, version);
        producer.create_topic(&topic);
        assert_eq!(producer.init().unwrap(), 0);
        let mut expected = Vec::new();
        for round in 0..20 {
            assert_eq!(producer.add_partitions(&topic, &[0]).unwrap(), 0);
            if round % 5 == 4 {
                let (data, _) = broker.kill();
                broker = Broker::start(&data);
                producer.connect(broker.connect());
            }
            let values: Vec<String> = (0..5).map(|n| format!("{round}-{n}")).collect();
            let codes = producer.write_pipelined(&topic, 0, &values).unwrap();
            assert_eq!(codes, [0; 5], "{topic}, round {round}");
            expected.extend(values);
            assert_eq!(producer.end(true).unwrap(), 0);
        }
        let mut client = broker.connect();
        assert_eq!(
            read_uncommitted(&mut client, &topic, 0),
            expected,
            "{topic}"
        );
    }
}

/// A record that arrives after its transaction timed out belongs to no transaction. If accepted, it
/// would block `read_committed` consumers forever.
#[test]
fn a_record_that_comes_after_the_abort_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    for version in [TXN_V1, TXN_V2] {
        let topic = format!("v{}", version.end);
        let mut late = Producer::new(broker.connect(), &topic, version);
        late.create_topic(&topic);
        // The first write must precede the timeout, even on a busy machine.
        assert_eq!(late.init_with_timeout(5_000).unwrap(), 0);
        assert_eq!(late.add_partitions(&topic, &[0]).unwrap(), 0);
        assert_eq!(late.write(&topic, 0, "aborted").unwrap().0, 0);
        let mut other = Producer::new(broker.connect(), &format!("{topic}-other"), version);
        assert_eq!(other.init().unwrap(), 0);
        let mut write = |value: &str| {
            assert_eq!(other.add_partitions(&topic, &[0]).unwrap(), 0);
            assert_eq!(other.write(&topic, 0, value).unwrap().0, 0);
            assert_eq!(other.end(true).unwrap(), 0);
        };
        write("a");
        let mut client = broker.connect();
        let mut sees =
            |expected: &[&str]| eventually(|| read_committed(&mut client, &topic, 0) == expected);
        assert!(sees(&["a"]), "{topic}: the timeout aborts the transaction");
        assert_ne!(late.write(&topic, 0, "late").unwrap().0, 0, "{topic}");
        write("b");
        assert!(sees(&["a", "b"]), "{topic}: nothing holds readers back");
    }
}

/// All transactional offset commits have the same sequence number. Compaction must not retain each
/// as its producer's last batch.
#[test]
fn offsets_of_many_transactions_are_compacted() {
    const COMMITS: u32 = 600;
    const METADATA_BYTES: u32 = 4_000;
    let dir = tempfile::tempdir().unwrap();
    let overrides = [
        "offsets.topic.num.partitions=1",
        "offsets.topic.segment.bytes=1048576",
        "log.cleaner.backoff.ms=50",
        "log.cleaner.min.cleanable.ratio=0.01",
    ];
    let broker = Broker::start_with(dir.path(), &overrides);
    let mut producer = Producer::new(broker.connect(), "t", TXN_V2);
    producer.create_topic("t");
    assert_eq!(producer.init().unwrap(), 0);
    let metadata = "m".repeat(METADATA_BYTES as usize);
    for offset in 1..=i64::from(COMMITS) {
        assert_eq!(producer.commit_with("t", "t", offset, &metadata), 0);
        assert_eq!(producer.end(true).unwrap(), 0);
    }

    let written = u64::from(COMMITS * METADATA_BYTES);
    let folder = dir.path().join("__consumer_offsets-0");
    let limit = Duration::from_secs(60);
    assert!(
        eventually_within(limit, || size(&folder) < written / 2),
        "{} of {written} bytes are left: {}",
        size(&folder),
        broker.log()
    );

    let (data, _) = broker.kill();
    let broker = Broker::start_with(&data, &overrides);
    let mut client = broker.connect();
    assert!(eventually(|| {
        committed_offset(&mut client, "t", "t", true) == (0, i64::from(COMMITS))
    }));
}
