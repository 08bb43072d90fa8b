//! CLI usability: typo suggestions, warnings, and the advice in error messages.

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

use super::{CommandOutput, cli, run, run_ok};
use crate::harness::{Broker, eventually, next_port, signal};

/// Starts a broker with a topic that holds the given number of records.
fn with_records(dir: &tempfile::TempDir, topic: &str, records: usize) -> Broker {
    let overrides = [
        "group.initial.rebalance.delay.ms=0",
        "auto.create.topics.enable=false",
    ];
    let broker = Broker::start_with(dir.path(), &overrides);
    run_ok(&broker, &["topic", "create", topic], b"");
    let lines: String = (0..records).map(|number| format!("{number}\n")).collect();
    run_ok(&broker, &["produce", topic], lines.as_bytes());
    broker
}

fn failed(broker: &Broker, args: &[&str]) -> CommandOutput {
    let output = run(broker, args, b"");
    assert_eq!(
        output.code,
        Some(1),
        "{args:?}: {}{}",
        output.stdout,
        output.stderr
    );
    output
}

#[test]
fn delete_records_by_offset_or_time_keeps_the_rest() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 107);
    let delete = |more: &[&str]| {
        let args = [&["topic", "delete-records", "t", "--yes"], more].concat();
        run(&broker, &args, b"")
    };

    assert_eq!(delete(&["--before-time", "7d"]).code, Some(0));
    assert_eq!(
        delete(&["--before-offset", "50", "--dry-run"]).code,
        Some(0)
    );
    // An offset beyond the log end is a mistake, and must not delete everything.
    let ahead = delete(&["--before-offset", "500"]);
    assert_eq!(ahead.code, Some(1), "{}", ahead.stderr);
    let all = |args: &[&str]| run(&broker, &[&["consume", "t"], args].concat(), b"");
    assert_eq!(all(&["--from-beginning"]).stdout.lines().count(), 107);

    assert_eq!(delete(&["--before-offset", "50"]).code, Some(0));
    let left = all(&["--offset", "5"]);
    assert_eq!(left.stdout.lines().next(), Some("50"));
    assert!(left.stderr.contains("starting at 50"), "{}", left.stderr);
    assert_eq!(delete(&["--all"]).code, Some(0));
    assert_eq!(all(&["--from-beginning"]).stdout, "");
}

/// Joins a group as a member that owns the topic's only partition and commits nothing.
fn join(broker: &Broker, group: &str, topic: &str) -> crate::harness::Client {
    let mut client = broker.connect();
    let find = FindCoordinatorRequest {
        key: group.into(),
        ..FindCoordinatorRequest::default()
    };
    assert!(eventually(|| client.call(&find, 3).unwrap().error_code == 0));
    let name = [
        &[0, 0, 0, 0, 0, 1, 0, u8::try_from(topic.len()).unwrap()],
        topic.as_bytes(),
    ];
    let name = name.concat();
    // The subscription and the assignment of partition 0, encoded as the Java client does.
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

    let joined = client.call(&request, 3).unwrap();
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
    assert_eq!(client.call(&request, 2).unwrap().error_code, 0);
    client
}

#[test]
fn group_without_commits_has_lag_and_unknown_names_hide_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 107);
    let _member = join(&broker, "billing", "t");
    let lag = run_ok(&broker, &["group", "lag", "-o", "json"], b"");
    let lag: Value = serde_json::from_str(&lag).unwrap();
    assert_eq!(lag[0]["group"], "billing");
    assert_eq!(lag[0]["lag"], 107);
    let described = failed(&broker, &["group", "describe", "biling", "billing"]);
    assert!(
        described.stdout.contains("lag\t107"),
        "{}",
        described.stdout
    );
    assert!(
        described.stderr.contains("did you mean 'billing'"),
        "{}",
        described.stderr
    );
    let described = failed(&broker, &["topic", "describe", "tt", "t"]);
    assert!(described.stdout.contains("107"), "{}", described.stdout);
}

#[test]
fn share_group_supports_lag_describe_and_reset_offsets() {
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
    client.call(&find, 3).unwrap();
    assert!(eventually(
        || client.call(&begin, 0).unwrap().error_code == 0
    ));
    let lag = run_ok(&broker, &["group", "lag"], b"");
    assert_eq!(lag, "sharers\tEmpty\t0\t100\tt:100\n");
    let reset = ["group", "reset-offsets", "sharers", "--topic", "t"];
    let reset = [&reset[..], &["--shift-by", "10", "--execute"]].concat();
    assert_eq!(run_ok(&broker, &reset, b""), "t\t0\t7\t17\n");
    let described = run_ok(&broker, &["group", "describe", "sharers"], b"");
    assert!(described.contains("t\t0\t17\t107\t90\t"), "{described}");
}

#[test]
fn reset_offsets_warns_when_it_creates_a_group() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 5);
    let reset = |group| {
        let args = ["group", "reset-offsets", group, "--topic", "t"];
        let output = run(
            &broker,
            &[&args[..], &["--to-earliest", "--execute"]].concat(),
            b"",
        );
        assert_eq!(output.code, Some(0), "{}", output.stderr);
        output.stderr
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
fn auto_created_topic_with_a_likely_typo_gets_a_suggestion() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    let stderr = |topic| {
        let output = run(&broker, &["produce", topic, "-v", "1"], b"");
        assert_eq!(output.code, Some(0), "{}", output.stderr);
        output.stderr
    };
    assert!(!stderr("orders").contains("Created topic"));
    let misspelt = stderr("ordesr");
    assert!(
        misspelt.contains("Created topic 'ordesr'; did you mean 'orders'"),
        "{misspelt}"
    );
    assert!(!stderr("ordesr").contains("Created topic"));
}

#[test]
fn typos_get_suggestions_and_durations_are_parsed() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "orders", 1);
    for (args, suggestion) in [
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
        (&["topic", "delete", "ordesr", "--yes"], "orders"),
        (&["topic", "delete-records", "ordesr", "--all"], "orders"),
        (&["consume", "ordesr"], "orders"),
        (&["produce", "ordesr", "-v", "1"], "orders"),
    ] {
        let stderr = failed(&broker, args).stderr;
        assert!(
            stderr.contains(&format!("did you mean '{suggestion}'")),
            "{args:?}: {stderr}"
        );
    }

    run_ok(
        &broker,
        &["config", "set", "topic", "orders", "retention.ms=7d"],
        b"",
    );
    let set = run_ok(
        &broker,
        &["config", "get", "topic", "orders", "retention.ms"],
        b"",
    );
    assert!(set.contains("604800000"), "{set}");
}

#[test]
fn produce_keeps_batches_within_max_message_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 0);
    let small = ["topic", "alter", "t", "--set", "max.message.bytes=500"];
    run_ok(&broker, &small, b"");
    let lines: String = (0..1000).map(|number| format!("{number}\n")).collect();
    run_ok(&broker, &["produce", "t"], lines.as_bytes());
    let stored = run_ok(&broker, &["consume", "t", "--from-beginning"], b"");
    assert_eq!(stored, lines);
}

/// Every command that an error message suggests between backticks succeeds.
#[test]
fn advice_leads_to_commands_that_work() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 1);
    let address = format!("127.0.0.1:{}", broker.port);
    let mut followed = 0;
    for args in [
        &["consume", "nowhere"][..],
        &["produce", "elsewhere-9", "-v", "1"],
        &["group", "describe", "nobody"],
        &["config", "set", "topic", "t", "retention.ms=soon"],
        &["topic", "create", "u", "-r", "9"],
    ] {
        let stderr = failed(&broker, &[&["-b", &address], args].concat()).stderr;
        for command in stderr.split('`').skip(1).step_by(2) {
            let args: Vec<&str> = command.split_whitespace().skip(1).collect();
            // The address is in the command, and not in a variable.
            let output = Command::new(env!("CARGO_BIN_EXE_thalweg"))
                .args(&args)
                .output();
            let output = output.unwrap();
            let error = String::from_utf8(output.stderr).unwrap();
            assert!(output.status.success(), "{command}: {error}");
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
    // More than one fetch returns.
    let lines = format!("{:1000}\n", "x").repeat(5000);
    run_ok(&broker, &["produce", "t"], lines.as_bytes());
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
    let output = export.wait_with_output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();

    assert_eq!(output.status.code(), Some(1), "{stderr}");
    let written = rest.lines().count() + 1;
    assert!(written < 5000);
    assert!(
        stderr.contains(&format!("{written} records written")),
        "{written}: {stderr}"
    );
    assert!(stderr.contains(&format!("--offset {written}")), "{stderr}");
}

#[test]
fn bare_command_starts_a_broker_and_mentions_help() {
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
    let mut stderr = BufReader::new(bare.stderr.take().unwrap());
    stderr.read_line(&mut first).unwrap();
    bare.kill().unwrap();
    bare.wait().unwrap();
    assert!(first.contains("Starting a broker"), "{first}");
    assert!(first.contains("thalweg --help"), "{first}");
}

#[test]
fn without_a_terminal_nothing_is_destroyed_unless_yes_is_given() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_records(&dir, "t", 3);
    cli(
        &broker,
        "group reset-offsets g --topic t --to-earliest --execute",
    );
    let state = || {
        ["apply --export", "group list", "consume t --from-beginning"]
            .map(|line| run(&broker, &Vec::from_iter(line.split(' ')), b"").stdout)
    };
    for line in [
        "topic add-partitions t --by 1",
        "topic delete-records t --all",
        "group delete g",
        "topic delete t",
    ] {
        let before = state();
        let refused = failed(&broker, &Vec::from_iter(line.split(' ')));
        assert!(
            refused.stderr.contains("pass --yes"),
            "{line}: {}",
            refused.stderr
        );
        assert_eq!(state(), before, "{line}");
        cli(&broker, &format!("{line} --yes"));
        assert_ne!(state(), before, "{line}");
    }
}

#[test]
fn an_acl_that_would_match_nothing_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path());
    for arguments in [
        &["ann", "read", "--topic", "pii.*"][..],
        &["ann", "read", "--topic", "*", "--prefix"],
        &["ann", "read", "--topic", "t", "--host", "localhost"],
        &["user:ann", "read", "--topic", "t"],
    ] {
        let error = failed(&broker, &[&["acl", "deny"], arguments].concat()).stderr;
        assert!(error.contains("would match no"), "{error}");
    }
}
