//! A node with the only replica starts after a bit has flipped in a batch that opens a transaction,
//! or seems to. The operator does what the node advises.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_model::batch::{HEADER_BYTES, ProducerStamp, StoredBatch};
use thalweg_model::{ProducerEpoch, ProducerId};

use super::producer::{Producer, TXN_V2};
use super::reader::{read_committed, read_uncommitted, try_read_committed};
use crate::commands::cli;
use crate::harness::{Broker, batch, eventually};
use crate::lost_nodes::output;
use crate::metrics::{ANY_PORT, MetricsPage};

/// With so many producers, a checkpoint does not store their states, so a start reads the headers.
const IDEMPOTENT: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];

/// The offset of `first`, which opens the last transaction.
const FIRST: i64 = 13;

/// Bits of a batch, each as the position of its byte and a mask.
const TRANSACTIONAL_FLAG: (usize, u8) = (22, 0x10);
const PRODUCER_ID: (usize, u8) = (50, 0x40);
const VALUE: (usize, u8) = (HEADER_BYTES + 7, 1);

fn start(data: &Path) -> Broker {
    let settings = [
        ANY_PORT,
        "num.partitions=1",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
        "log.retention.check.interval.ms=200",
    ];
    Broker::start_with(data, &settings)
}

fn produce(node: &Broker, topic: &str, value: &str, stamp: Option<ProducerStamp>) {
    let records = batch(&[value.into()], stamp);
    assert_eq!(node.connect().produce(topic, 0, records).unwrap().0, 0);
}

/// Kills a node while a transaction is open, flips a bit in the batch at this offset, and starts the
/// node again.
fn start_with_flip(offset: i64, (byte, mask): (usize, u8)) -> (Broker, Producer, TempDir) {
    let data = tempfile::tempdir().unwrap();
    let node = start(data.path());
    let mut client = node.connect();
    client.create_topic("t").unwrap();
    client.create_topic("other").unwrap();
    for value in IDEMPOTENT {
        let stamp = ProducerStamp {
            id: ProducerId(client.init_producer_id().unwrap()),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        };
        produce(&node, "t", value, Some(stamp));
    }
    let mut producer = Producer::new(node.connect(), "txn", TXN_V2);
    assert_eq!(producer.init_with_timeout(600_000).unwrap(), 0);
    for (value, is_committed) in [("aborted", false), ("committed", true)] {
        assert_eq!(producer.write("t", 0, value).unwrap().0, 0);
        assert_eq!(producer.end(is_committed).unwrap(), 0);
    }
    assert_eq!(producer.write("t", 0, "first").unwrap(), (0, FIRST));
    produce(&node, "t", "plain", None);
    assert_eq!(producer.write("t", 0, "second").unwrap().0, 0);

    // Until a checkpoint, the journal would repair the batch.
    let checkpoints = || MetricsPage::scrape(&node).count("thalweg_checkpoint_seconds_count");
    let before = checkpoints();
    assert!(eventually(|| {
        produce(&node, "other", "filler", None);
        checkpoints() >= before + 2
    }));
    node.kill();

    let path = data.path().join("t-0/00000000000000000000.log");
    let mut bytes = fs::read(&path).unwrap();
    let mut rest = Bytes::from(bytes.clone());
    for _ in 0..offset {
        StoredBatch::split_first(&mut rest).unwrap();
    }
    let position = bytes.len() - rest.len();
    bytes[position + byte] ^= mask;
    fs::write(path, bytes).unwrap();

    let node = start(data.path());
    producer.connect(node.connect());
    (node, producer, data)
}

fn assert_is_offline(node: &Broker) {
    for text in [
        "00000000000000000000.log is damaged at",
        "where a transaction seems to begin; this replica is offline",
    ] {
        assert!(eventually(|| node.log().contains(text)), "{}", node.log());
    }
    assert!(try_read_committed(&mut node.connect(), "t", 0).is_err());
}

fn follow_advice(node: &Broker) {
    let health = || output(node, "cluster health");
    let advice = "`thalweg cluster elect --unclean --topic NAME` continues";
    assert!(eventually(|| health().contains(advice)), "{}", health());
    cli(node, "cluster elect --unclean --topic t --yes");
    cli(node, "cluster health --wait");
}

/// Compares the records of both isolation levels. The arguments are those before and after the first
/// two transactions.
#[track_caller]
fn assert_reads(node: &Broker, idempotent: &[&str], last_committed: &[&str], last: &[&str]) {
    let mut client = node.connect();
    let all = [idempotent, &["aborted", "committed"], last].concat();
    assert_eq!(read_uncommitted(&mut client, "t", 0), all);

    // A transaction's markers are written after its end is acknowledged.
    let committed = [idempotent, &["committed"], last_committed].concat();
    eventually(|| read_committed(&mut client, "t", 0) == committed);
    assert_eq!(read_committed(&mut client, "t", 0), committed);
}

#[test]
fn a_replica_with_a_flipped_bit_in_the_records_stays_online() {
    let (node, mut producer, _data) = start_with_flip(FIRST, VALUE);
    let committed = [&IDEMPOTENT[..], &["committed"]].concat();
    assert_eq!(read_committed(&mut node.connect(), "t", 0), committed);
    assert_eq!(producer.write("t", 0, "third").unwrap(), (0, FIRST + 3));
    assert_eq!(producer.end(false).unwrap(), 0);
    assert!(!node.log().contains("offline"), "{}", node.log());

    assert!(node.connect().read_from("t", 0, FIRST).is_err());
    follow_advice(&node);
    let last = ["plain", "second", "third"];
    assert_reads(&node, &IDEMPOTENT, &["plain"], &last);
}

#[test]
fn a_salvage_drops_the_batch_with_a_wrong_producer_id() {
    for (is_committed, visible) in [(false, &["plain"][..]), (true, &["plain", "second"])] {
        let (node, mut producer, _data) = start_with_flip(FIRST, PRODUCER_ID);
        assert_is_offline(&node);
        follow_advice(&node);
        assert_reads(&node, &IDEMPOTENT, &["plain"], &["plain", "second"]);
        assert_eq!(producer.end(is_committed).unwrap(), 0);
        produce(&node, "t", "new", None);
        let visible = [visible, &["new"]].concat();
        assert_reads(&node, &IDEMPOTENT, &visible, &["plain", "second", "new"]);
    }
}

#[test]
fn a_salvage_drops_the_batch_that_only_seems_to_open_a_transaction() {
    let (node, mut producer, _data) = start_with_flip(8, TRANSACTIONAL_FLAG);
    assert_is_offline(&node);
    follow_advice(&node);
    let (idempotent, last) = (&IDEMPOTENT[..8], ["first", "plain", "second"]);
    assert_reads(&node, idempotent, &[], &last);
    assert_eq!(producer.end(true).unwrap(), 0);
    assert_reads(&node, idempotent, &last, &last);
}
