//! `thalweg debug` on the data directory of a running and of a stopped node.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use serde_json::Value;
use thalweg_wire::Str;
use thalweg_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_wire::messages::{FindCoordinatorRequest, OffsetCommitRequest};

use crate::harness::{Broker, Client, batch, eventually};

/// Runs `thalweg debug`, and returns its rows and its standard error.
fn debug(args: &[&str]) -> (Vec<Value>, String) {
    let binary = env!("CARGO_BIN_EXE_thalweg");
    let mut command = Command::new(binary);
    let out = command
        .arg("debug")
        .args(args)
        .args(["-o", "json"])
        .output();
    let out = out.unwrap();
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(out.status.success(), "{args:?}: {stderr}");
    (serde_json::from_slice(&out.stdout).unwrap(), stderr)
}

/// Whether the journal ends with the empty block that confirms the last write.
pub(crate) fn is_journal_confirmed(data: &Path) -> bool {
    let (blocks, _) = debug(&["journal", data.to_str().unwrap()]);
    blocks.last().is_some_and(|block| block["entries"] == 0)
}

/// The length and modification time of every file in a directory.
fn fingerprint(dir: &Path) -> BTreeMap<String, (u64, SystemTime)> {
    let mut files = BTreeMap::new();
    let mut pending = vec![dir.to_path_buf()];
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let meta = fs::metadata(&path).unwrap();
            if meta.is_dir() {
                pending.push(path);
            } else {
                let stamp = (meta.len(), meta.modified().unwrap());
                files.insert(path.display().to_string(), stamp);
            }
        }
    }
    files
}

fn commit(client: &mut Client, offset: i64) -> i16 {
    let request = OffsetCommitRequest {
        group_id: Str::from("readers"),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: offset,
                committed_metadata: Some(Str::from("note")),
                ..OffsetCommitRequestPartition::default()
            }],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    };
    let response = client.call(&request, 8).unwrap();
    response.topics[0].partitions[0].error_code
}

/// This holds whether or not the node runs: every acknowledged record is in the journal, though
/// perhaps not yet in its segment.
fn assert_journal(data: &str) {
    let (blocks, _) = debug(&["journal", data]);
    assert!(blocks.iter().all(|block| block["payload"] == "ok"));
    assert!(blocks.iter().skip(1).all(|block| block["follows"] == "yes"));
    let (entries, _) = debug(&["journal", data, "--entries"]);
    assert!(
        entries
            .iter()
            .any(|entry| entry["kind"] == "append" && entry["offset"] == 4)
    );
}

/// This holds once the node has stopped.
fn assert_segments(dir: &Path) {
    let data = dir.to_str().unwrap();
    let partition = dir.join("t-0");
    let partition = partition.to_str().unwrap();
    let (batches, _) = debug(&["log", partition]);
    assert_eq!(batches.len(), 3);
    assert_eq!(batches[2]["first"], 4);
    assert_eq!(batches[2]["last"], 5);
    assert_eq!(batches[2]["records"], 2);
    assert!(batches.iter().all(|batch| batch["crc"] == "ok"));
    let (later, _) = debug(&["log", partition, "--from", "3"]);
    assert_eq!(later.len(), 2, "a batch that holds the offset is shown");
    let (records, stderr) = debug(&["log", partition, "--records", "--max", "5"]);
    assert_eq!(records.len(), 5);
    assert_eq!(
        (&records[3]["offset"], &records[3]["value"]),
        (&3.into(), &"b1".into())
    );
    assert!(stderr.contains("5 of 6 rows"), "{stderr}");

    let (offsets, _) = debug(&["groups", data]);
    assert_eq!(offsets.len(), 1);
    assert_eq!(offsets[0]["group"], "readers");
    assert_eq!(
        (&offsets[0]["topic"], &offsets[0]["offset"]),
        (&"t".into(), &5.into())
    );
    assert_eq!(offsets[0]["metadata"], "note");
}

#[test]
fn debug_shows_a_directory_without_changing_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    for name in ["a", "b", "c"] {
        let values: Vec<Vec<u8>> = (0..2).map(|i| format!("{name}{i}").into_bytes()).collect();
        assert_eq!(client.produce("t", 0, batch(&values, None)).unwrap().0, 0);
    }

    // The first FindCoordinator request creates the offsets topic.
    let find = FindCoordinatorRequest {
        key: Str::from("readers"),
        ..FindCoordinatorRequest::default()
    };
    client.call(&find, 3).unwrap();
    assert!(eventually(|| commit(&mut client, 3) == 0));
    assert_eq!(commit(&mut client, 5), 0);

    let data = dir.path().to_str().unwrap();
    // Shortly after the last write, the journal appends a block that confirms it. Wait for that.
    assert!(eventually(|| {
        let before = fingerprint(dir.path());
        std::thread::sleep(std::time::Duration::from_millis(200));
        before == fingerprint(dir.path()) && is_journal_confirmed(dir.path())
    }));

    let before = fingerprint(dir.path());
    assert_journal(data);
    debug(&["groups", data]);
    debug(&["manifest", data]);
    let after = fingerprint(dir.path());
    assert_eq!(after, before, "a running node's directory is unchanged");

    drop(client);
    assert!(broker.terminate().success());
    let before = fingerprint(dir.path());
    assert_journal(data);
    assert_segments(dir.path());
    let (groups, stderr) = debug(&["manifest", dir.path().to_str().unwrap()]);
    let is_t = |group: &&Value| group["topic"] == "t";
    assert_eq!(groups.iter().find(is_t).unwrap()["log_end"], 6);
    assert!(stderr.contains("commit "), "{stderr}");
    assert_eq!(
        fingerprint(dir.path()),
        before,
        "a stopped node's directory is unchanged"
    );
}

#[test]
fn debug_shows_the_location_of_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(dir.path());
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    for _ in 0..2 {
        client
            .produce("t", 0, batch(&[vec![1; 100]], None))
            .unwrap();
    }
    drop(client);
    assert!(broker.terminate().success());
    let file = dir.path().join("t-0/00000000000000000000.log");

    let mut bytes = fs::read(&file).unwrap();
    bytes[80] ^= 1;
    let cut = bytes.len() - 10;
    fs::write(&file, &bytes[..cut]).unwrap();
    let (batches, stderr) = debug(&["log", file.to_str().unwrap()]);
    assert_eq!(batches.len(), 1);
    assert_eq!(batches[0]["crc"], "its checksum is wrong");
    assert!(stderr.contains("the batch is cut off"), "{stderr}");
    let missing = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .args(["debug", "journal", "/nowhere"])
        .output()
        .unwrap();
    assert!(!missing.status.success());
    let stderr = String::from_utf8(missing.stderr).unwrap();
    assert!(stderr.contains("/nowhere/journal"), "{stderr}");
}
