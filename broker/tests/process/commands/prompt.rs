//! What people type, and what they are told.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use bytes::Bytes;
use serde_json::Value;
use thalweg_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use thalweg_wire::messages::join_group_request::JoinGroupRequestProtocol;
use thalweg_wire::messages::sync_group_request::SyncGroupRequestAssignment;
use thalweg_wire::messages::{
    AlterShareGroupOffsetsRequest, FindCoordinatorRequest, JoinGroupRequest, SyncGroupRequest,
};

use super::{Ended, done, run};
use crate::harness::{Broker, becomes, next_port, signal};

/// A broker with a topic of so many records, one a batch.
fn with_records(dir: &tempfile::TempDir, topic: &str, records: usize) -> Broker {
    let overrides = [
        "group.initial.rebalance.delay.ms=0",
        "auto.create.topics.enable=false",
    ];
    let broker = Broker::start_with(dir.path(), &overrides);
    done(&broker, &["topic", "create", topic], b"");
    let lines: String = (0..records).map(|number| format!("{number}\n")).collect();
    done(&broker, &["produce", topic], lines.as_bytes());
    broker
}

fn failed(broker: &Broker, words: &[&str]) -> Ended {
    let ended = run(broker, words, b"");
    assert_eq!(ended.code, Some(1), "{words:?}: {}{}", ended.out, ended.err);
    ended
}

#[test]
fn records_go_by_offset_or_time_and_the_rest_stays() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 107);
    let delete = |more: &[&str]| {
        let words = [&["topic", "delete-records", "t"], more].concat();
        run(&broker, &words, b"")
    };
    assert_eq!(delete(&["--before-time", "7d"]).code, Some(0));
    assert_eq!(
        delete(&["--before-offset", "50", "--dry-run"]).code,
        Some(0)
    );
    // An offset that is not there yet is a slip, and not everything.
    let ahead = delete(&["--before-offset", "500"]);
    assert_eq!(ahead.code, Some(1), "{}", ahead.err);
    let all = |words: &[&str]| run(&broker, &[&["consume", "t"], words].concat(), b"");
    assert_eq!(all(&["--from-beginning"]).out.lines().count(), 107);
    assert_eq!(delete(&["--before-offset", "50"]).code, Some(0));
    let left = all(&["--offset", "5"]);
    assert_eq!(left.out.lines().next(), Some("50"));
    assert!(left.err.contains("starting at 50"), "{}", left.err);
    assert_eq!(delete(&["--all"]).code, Some(0));
    assert_eq!(all(&["--from-beginning"]).out, "");
}

/// A member with every partition of a topic that has committed nothing.
fn join(broker: &Broker, group: &str, topic: &str) -> crate::harness::Client {
    let mut client = broker.connect();
    let find = FindCoordinatorRequest {
        key: group.into(),
        ..FindCoordinatorRequest::default()
    };
    assert!(becomes(|| client.ask(&find, 3).unwrap().error_code == 0));
    let name = [
        &[0, 0, 0, 0, 0, 1, 0, u8::try_from(topic.len()).unwrap()],
        topic.as_bytes(),
    ];
    let name = name.concat();
    // What it subscribes to, and the first partition, in the bytes of a Java member.
    let subscription = Bytes::from([&name[..], &[255; 4]].concat());
    let assignment = Bytes::from([&name[..], &[0, 0, 0, 1, 0, 0, 0, 0], &[255; 4]].concat());
    let request = JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 45_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: subscription,
        }],
        ..JoinGroupRequest::default()
    };
    let joined = client.ask(&request, 3).unwrap();
    assert_eq!(joined.error_code, 0);
    let request = SyncGroupRequest {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id,
            assignment,
        }],
        ..SyncGroupRequest::default()
    };
    assert_eq!(client.ask(&request, 2).unwrap().error_code, 0);
    client
}

#[test]
fn a_group_that_committed_nothing_has_a_lag_and_an_unknown_one_hides_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 107);
    let _member = join(&broker, "billing", "t");
    let lag = done(&broker, &["group", "lag", "-o", "json"], b"");
    let lag: Value = serde_json::from_str(&lag).unwrap();
    assert_eq!(lag[0]["group"], "billing");
    assert_eq!(lag[0]["lag"], 107);
    let described = failed(&broker, &["group", "describe", "biling", "billing"]);
    assert!(described.out.contains("lag\t107"), "{}", described.out);
    assert!(
        described.err.contains("did you mean 'billing'"),
        "{}",
        described.err
    );
    let described = failed(&broker, &["topic", "describe", "tt", "t"]);
    assert!(described.out.contains("107"), "{}", described.out);
}

#[test]
fn a_share_group_is_looked_at_and_moved_like_any_other() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 107);
    let begin = AlterShareGroupOffsetsRequest {
        group_id: "sharers".into(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions: vec![AlterShareGroupOffsetsRequestPartition {
                partition_index: 0,
                start_offset: 7,
            }],
        }],
    };
    let mut client = broker.connect();
    let find = FindCoordinatorRequest {
        key: "sharers".into(),
        ..FindCoordinatorRequest::default()
    };
    client.ask(&find, 3).unwrap();
    assert!(becomes(|| client.ask(&begin, 0).unwrap().error_code == 0));
    let lag = done(&broker, &["group", "lag"], b"");
    assert_eq!(lag, "sharers\tEmpty\t0\t100\tt:100\n");
    let reset = ["group", "reset-offsets", "sharers", "--topic", "t"];
    let reset = [&reset[..], &["--shift-by", "10", "--execute"]].concat();
    assert_eq!(done(&broker, &reset, b""), "t\t0\t7\t17\n");
    let described = done(&broker, &["group", "describe", "sharers"], b"");
    assert!(described.contains("t\t0\t17\t107\t90\t"), "{described}");
}

#[test]
fn a_new_group_is_not_made_without_a_word() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 5);
    let reset = |group| {
        let words = ["group", "reset-offsets", group, "--topic", "t"];
        let ended = run(
            &broker,
            &[&words[..], &["--to-earliest", "--execute"]].concat(),
            b"",
        );
        assert_eq!(ended.code, Some(0), "{}", ended.err);
        ended.err
    };
    assert!(reset("billing").contains("'billing' is new"));
    assert_eq!(reset("billing"), "");
    let misspelt = reset("biling");
    assert!(
        misspelt.contains("'biling' is new; did you mean 'billing'"),
        "{misspelt}"
    );
}

#[test]
fn a_topic_that_is_made_by_a_slip_of_the_hand_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let said = |topic| {
        let ended = run(&broker, &["produce", topic, "-v", "1"], b"");
        assert_eq!(ended.code, Some(0), "{}", ended.err);
        ended.err
    };
    assert!(!said("orders").contains("Created topic"));
    let misspelt = said("ordesr");
    assert!(
        misspelt.contains("Created topic 'ordesr'; did you mean 'orders'"),
        "{misspelt}"
    );
    assert!(!said("ordesr").contains("Created topic"));
}

#[test]
fn a_slip_of_the_hand_is_recognised_and_durations_are_understood() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "orders", 1);
    for (words, meant) in [
        (
            &["config", "set", "topic", "orders", "retenion.ms=1"][..],
            "retention.ms",
        ),
        (
            &["config", "get", "topic", "orders", "retenion.ms"],
            "retention.ms",
        ),
        (
            &["config", "delete", "topic", "orders", "retenion.ms"],
            "retention.ms",
        ),
        (
            &["config", "set", "broker", "1", "log.retenion.ms=1"],
            "log.retention.ms",
        ),
        (
            &["topic", "alter", "orders", "--set", "retenion.ms=1"],
            "retention.ms",
        ),
        (
            &["topic", "create", "new", "-c", "retenion.ms=1"],
            "retention.ms",
        ),
        (&["config", "get", "topic", "ordesr"], "orders"),
        (&["topic", "delete", "ordesr"], "orders"),
        (&["topic", "delete-records", "ordesr", "--all"], "orders"),
        (&["consume", "ordesr"], "orders"),
        (&["produce", "ordesr", "-v", "1"], "orders"),
    ] {
        let said = failed(&broker, words).err;
        assert!(
            said.contains(&format!("did you mean '{meant}'")),
            "{words:?}: {said}"
        );
    }
    done(
        &broker,
        &["config", "set", "topic", "orders", "retention.ms=7d"],
        b"",
    );
    let set = done(
        &broker,
        &["config", "get", "topic", "orders", "retention.ms"],
        b"",
    );
    assert!(set.contains("604800000"), "{set}");
}

#[test]
fn small_records_fit_into_a_topic_that_takes_small_batches() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 0);
    let small = ["topic", "alter", "t", "--set", "max.message.bytes=500"];
    done(&broker, &small, b"");
    let lines: String = (0..1000).map(|number| format!("{number}\n")).collect();
    done(&broker, &["produce", "t"], lines.as_bytes());
    let stored = done(&broker, &["consume", "t", "--from-beginning"], b"");
    assert_eq!(stored, lines);
}

/// Every command between backticks in what failing commands say does its work when it is typed.
#[test]
fn advice_leads_to_commands_that_work() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 1);
    let address = format!("127.0.0.1:{}", broker.port);
    let mut followed = 0;
    for words in [
        &["consume", "nowhere"][..],
        &["produce", "elsewhere-9", "-v", "1"],
        &["group", "describe", "nobody"],
        &["config", "set", "topic", "t", "retention.ms=soon"],
        &["topic", "create", "u", "-r", "9"],
    ] {
        let said = failed(&broker, &[&["-b", &address], words].concat()).err;
        for command in said.split('`').skip(1).step_by(2) {
            let words: Vec<&str> = command.split_whitespace().skip(1).collect();
            // The address is in the command, and not in a variable.
            let ended = Command::new(env!("CARGO_BIN_EXE_thalweg"))
                .args(&words)
                .output();
            let ended = ended.unwrap();
            let why = String::from_utf8(ended.stderr).unwrap();
            assert!(ended.status.success(), "{command}: {why}");
            followed += 1;
        }
    }
    assert!(
        followed >= 5,
        "only {followed} pieces of advice name a command"
    );
}

#[test]
fn an_export_that_ends_early_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 0);
    // More than one fetch brings.
    let lines = format!("{:1000}\n", "x").repeat(5000);
    done(&broker, &["produce", "t"], lines.as_bytes());
    let mut export = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .args(["consume", "t", "--from-beginning", "-o", "json"])
        .env("THALWEG_BOOTSTRAP", format!("127.0.0.1:{}", broker.port))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The pipe is full long before the end, so that the signal comes in the middle.
    let mut lines = BufReader::new(export.stdout.take().unwrap());
    lines.read_line(&mut String::new()).unwrap();
    signal(&export, "INT");
    let mut rest = String::new();
    lines.read_to_string(&mut rest).unwrap();
    let ended = export.wait_with_output().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.code(), Some(1), "{said}");
    let written = rest.lines().count() + 1;
    assert!(written < 5000);
    assert!(
        said.contains(&format!("{written} records written")),
        "{written}: {said}"
    );
    assert!(said.contains(&format!("--offset {written}")), "{said}");
}

#[test]
fn the_name_alone_starts_a_broker_and_says_where_help_is() {
    let dir = tempfile::tempdir().unwrap();
    let mut bare = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .arg("--data")
        .arg(dir.path())
        .arg("--override")
        .arg(format!("listeners=PLAINTEXT://127.0.0.1:{}", next_port()))
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut first = String::new();
    let mut said = BufReader::new(bare.stderr.take().unwrap());
    said.read_line(&mut first).unwrap();
    bare.kill().unwrap();
    bare.wait().unwrap();
    assert!(first.contains("Starting a broker"), "{first}");
    assert!(first.contains("thalweg --help"), "{first}");
}
