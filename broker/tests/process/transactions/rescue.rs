//! Tests the manual's `thalweg export | thalweg produce` pipeline, which copies a stopped node's
//! records to a new cluster.

use std::path::Path;
use std::process::Command;

use thalweg_wire::messages::DeleteRecordsRequest;
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::producer::{Producer, TXN_V2};
use crate::commands::{run_failing, run_ok};
use crate::harness::{Broker, batch, eventually};
use crate::trio::TestCluster;

/// Runs the pipe of the manual, and returns its standard error.
fn rescue(data: &Path, target: &Broker) -> String {
    let manual = include_str!("../../../../docs/reference/failures.md");
    let pipe = manual.split("```").find_map(|block| {
        block
            .strip_prefix("sh no-run\n")
            .filter(|code| code.contains("thalweg export"))
    });
    let pipe = pipe
        .unwrap()
        .replace("thalweg ", "\"$0\" ")
        .replace("DATA", "\"$1\"")
        .replace("new.example", &format!("127.0.0.1:{}", target.port));

    let output = Command::new("bash")
        .args(["-o", "pipefail", "-c", &pipe, env!("CARGO_BIN_EXE_thalweg")])
        .arg(data)
        .output()
        .unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{errors}");
    errors
}

/// The committed records of `orders`, with all fields but the offset.
fn records(broker: &Broker) -> Vec<serde_json::Value> {
    let read = [
        "consume",
        "orders",
        "--from-beginning",
        "--committed",
        "-o",
        "json",
    ];
    let without_offset = |line| {
        let mut record: serde_json::Value = serde_json::from_str(line).unwrap();
        record["offset"].take();
        record
    };
    let lines = run_ok(broker, &read, b"");
    lines.lines().map(without_offset).collect()
}

fn delete_first_record(broker: &Broker) -> bool {
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "orders".into(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset: 1,
            }],
        }],
        timeout_ms: 10_000,
    };
    broker.connect().call(&request, 2).unwrap().topics[0].partitions[0].error_code == 0
}

#[test]
fn the_pipe_copies_exact_bytes_and_committed_records_only() {
    let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let source = Broker::start(old.path());
    let mut client = source.connect();
    client.create_topic("orders").unwrap();
    let values = [&b"deleted"[..], br#"{"a":1}"#, b"a\\b\n\t'", b"\xff\0", b""].map(<[u8]>::to_vec);
    assert_eq!(
        client.produce("orders", 0, batch(&values, None)).unwrap().0,
        0
    );
    let tombstone = br#"{"key_base64":"/wA=","value":null,"timestamp":77,"headers":[{"name":"h","value_base64":"/g=="},{"name":"h","value":null}]}"#;
    run_ok(
        &source,
        &["produce", "orders", "--json", "-z", "zstd"],
        tombstone,
    );
    assert!(delete_first_record(&source));
    let mut producer = Producer::new(source.connect(), "txn", TXN_V2);
    assert_eq!(producer.init().unwrap(), 0);
    for (value, commit) in [
        ("aborted", Some(false)),
        ("committed", Some(true)),
        ("open", None),
    ] {
        assert!(eventually(
            || producer.write("orders", 0, value).unwrap().0 == 0
        ));
        if let Some(commit) = commit {
            assert_eq!(producer.end(commit).unwrap(), 0);
        }
    }
    let expected = records(&source);
    assert_eq!(expected.len(), 6);
    run_ok(&source, &["produce", "orders", "-v", "last"], b"");
    let export = [
        "export",
        "orders",
        "-p",
        "1",
        "--data",
        old.path().to_str().unwrap(),
    ];
    let error = run_failing(&source, &export);
    assert!(error.contains("in use"), "{error}");
    source.kill();

    let target = Broker::start(new.path());
    assert!(run_failing(&target, &export).contains("has no replica"));
    assert!(rescue(old.path(), &target).contains("open transactions left out: 1"));
    let mut copied = records(&target);
    assert_eq!(copied.pop().unwrap()["value"], "last");
    // `produce` gives the current time to a record without a timestamp.
    assert_eq!(copied[4]["timestamp"], 77);
    for (copy, original) in copied.iter_mut().zip(&expected) {
        if original["timestamp"] == -1 {
            assert!(copy["timestamp"].as_i64() > Some(0));
            copy["timestamp"] = (-1).into();
        }
    }
    assert_eq!(copied, expected);
    assert_eq!(records(&Broker::start(old.path()))[..6], expected);
}

#[test]
fn the_pipe_copies_all_acknowledged_records_of_a_killed_quorum() {
    let mut cluster = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    let node = cluster.running[0].as_ref().unwrap();
    run_ok(node, &["topic", "create", "orders", "-r", "3"], b"");
    run_ok(
        node,
        &["produce", "orders"],
        "x\n".repeat(10_002).as_bytes(),
    );
    assert!(eventually(|| cluster
        .running
        .iter()
        .flatten()
        .any(delete_first_record)));

    (0..3).for_each(|node| cluster.kill(node));
    let complete = cluster.settings.iter().filter(|(data, ..)| {
        let new = tempfile::tempdir().unwrap();
        let target = Broker::start(new.path());
        rescue(data, &target);
        records(&target).len() == 10_001
    });
    assert!(complete.count() >= 2);
}

#[test]
fn the_pipe_copies_the_committed_records_of_a_folder_whose_journal_is_lost() {
    let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut source = Broker::start(old.path());
    source.connect().create_topic("orders").unwrap();
    let mut producer = Producer::new(source.connect(), "txn", TXN_V2);
    assert_eq!(producer.init().unwrap(), 0);
    for value in ["aborted", "committed", "open"] {
        assert!(eventually(
            || producer.write("orders", 0, value).unwrap().0 == 0
        ));
        if value != "open" {
            assert_eq!(producer.end(value == "committed").unwrap(), 0);
        }
    }
    run_ok(&source, &["produce", "orders", "-v", "last"], b"");
    assert!(source.terminate().success());
    std::fs::remove_dir_all(old.path().join("journal")).unwrap();
    let log = Broker::start_on(old.path(), source.port, &[])
        .err()
        .unwrap();
    assert!(log.contains("--partition N --data FOLDER"), "{log}");

    let target = Broker::start(new.path());
    assert!(
        rescue(&old.path().join("orders-0"), &target).contains("open transactions left out: 1")
    );
    let values = records(&target)
        .into_iter()
        .map(|record| record["value"].clone());
    assert_eq!(Vec::from_iter(values), ["committed", "last"]);
}
