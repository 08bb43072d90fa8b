//! Which records a transaction accepts, and which of them consumers see.

use thalweg_model::ErrorCode;

use super::producer::{Producer, TXN_V1, TXN_V2};
use super::reader::{read_committed, read_uncommitted};
use crate::commands::run_ok;
use crate::harness::{Broker, eventually};

#[test]
fn partition_outside_the_transaction_rejects_records() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let mut producer = Producer::new(broker.connect(), "id", TXN_V1);
    producer.create_topic("t");
    assert_eq!(producer.init().unwrap(), 0);

    let refused = ErrorCode::TransactionAbortable.code();
    assert_eq!(producer.write("t", 0, "early").unwrap().0, refused);
    assert_eq!(producer.add_partitions("t", &[0]).unwrap(), 0);
    assert_eq!(producer.write("t", 0, "in").unwrap().0, 0);
    assert_eq!(producer.write("t", 1, "out").unwrap().0, refused);
    let missing = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(producer.add_partitions("t", &[7]).unwrap(), missing);
    assert_eq!(producer.end(true).unwrap(), 0);

    // The marker follows the response, and ends the transaction in the partition.
    let mut client = broker.connect();
    assert!(eventually(|| read_committed(&mut client, "t", 0) == ["in"]));
    // The producer is still valid, but its transaction has ended.
    assert_ne!(producer.write("t", 0, "late").unwrap().0, 0);
    assert_eq!(read_uncommitted(&mut client, "t", 0), ["in"]);
    assert!(read_uncommitted(&mut client, "t", 1).is_empty());
}

#[test]
fn cli_omits_aborted_and_open_transactions() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let mut producer = Producer::new(broker.connect(), "t", TXN_V2);
    producer.create_topic("t");
    assert_eq!(producer.init().unwrap(), 0);
    for (value, ends) in [
        ("a", Some(true)),
        ("b", Some(false)),
        ("c", Some(true)),
        ("d", None),
    ] {
        assert_eq!(producer.add_partitions("t", &[0]).unwrap(), 0);
        assert_eq!(producer.write("t", 0, value).unwrap().0, 0);
        if let Some(committed) = ends {
            assert_eq!(producer.end(committed).unwrap(), 0);
        }
    }

    let read = ["consume", "t", "-p", "0", "--from-beginning"];
    assert_eq!(run_ok(&broker, &read, b""), "a\nc\n");
    let all = [&read[..], &["--uncommitted"]].concat();
    assert_eq!(run_ok(&broker, &all, b""), "a\nb\nc\nd\n");
    let committed = [&read[..], &["--committed"]].concat();
    assert_eq!(run_ok(&broker, &committed, b""), "a\nc\n");
}

#[test]
fn a_damaged_index_shows_no_aborted_record_as_committed() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path());
    let mut producer = Producer::new(broker.connect(), "t", TXN_V2);
    producer.create_topic("t");
    assert_eq!(producer.init().unwrap(), 0);
    for (value, commits) in [("a", true), ("b", false), ("c", true)] {
        assert_eq!(producer.add_partitions("t", &[0]).unwrap(), 0);
        assert_eq!(producer.write("t", 0, value).unwrap().0, 0);
        assert_eq!(producer.end(commits).unwrap(), 0);
    }
    assert!(eventually(
        || read_committed(&mut broker.connect(), "t", 0) == ["a", "c"]
    ));
    assert!(broker.terminate().success());

    // The last bytes of the producer id, of the first offset and of the marker's offset.
    let index = dir.path().join("t-0/00000000000000000000.txnindex");
    let intact = std::fs::read(&index).unwrap();
    for (position, bit) in [(9, 1), (17, 4), (25, 1)] {
        let mut bytes = intact.clone();
        bytes[position] ^= bit;
        std::fs::write(&index, bytes).unwrap();

        let broker = Broker::start(dir.path());
        assert_eq!(
            read_committed(&mut broker.connect(), "t", 0),
            ["a", "c"],
            "{position}"
        );
        assert!(eventually(|| broker
            .log()
            .contains(".txnindex was damaged")));
        assert_eq!(std::fs::read(&index).unwrap(), intact);
    }
}
