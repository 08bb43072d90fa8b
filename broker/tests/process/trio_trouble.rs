//! What nodes of a cluster say when something is wrong between them, for the person who has to mend it.

use std::process::Command;
use std::time::Duration;

use crate::harness::{Broker, becomes, becomes_within};
use crate::metrics::ANY_PORT;
use crate::moving_clock::moving_clock;
use crate::trio::{Trio, create, free_port};

/// Much longer than two looks: a busy machine takes its time.
const SAID_WITHIN: Duration = Duration::from_secs(90);

fn says(node: &Broker, words: &[&str]) {
    let has_said = |said: String| {
        said.lines()
            .any(|line| words.iter().all(|of| line.contains(of)))
    };
    assert!(
        becomes_within(SAID_WITHIN, || has_said(node.said())),
        "nothing of {words:?}: {}",
        node.said()
    );
}

/// What `thalweg cluster info` prints.
fn info(port: u16) -> String {
    let mut info = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    info.args(["cluster", "info", "-b", &format!("127.0.0.1:{port}")]);
    let said = info.output().unwrap();
    let text = [said.stdout, said.stderr].concat();
    String::from_utf8(text).unwrap()
}

#[test]
fn without_a_majority_the_last_node_says_for_whom_partitions_wait() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    create(&mut trio.running[0].as_ref().unwrap().connect());
    trio.kill(1);
    trio.kill(2);
    let last = trio.running[0].as_ref().unwrap();
    says(
        last,
        &[
            "no controller",
            "no leader: ",
            "t-0",
            "1 of node 2 (",
            "node 3 (",
        ],
    );
    let said = info(last.port);
    for words in [
        "no leader: t-0; waiting for 1 of node 2, node 3",
        "no controller",
        "unreachable nodes\t2, 3",
    ] {
        assert!(said.contains(words), "{said}");
    }
    trio.start_missing();
    let last = trio.running[0].as_ref().unwrap();
    says(last, &["all partitions have a quorum again"]);
    assert!(becomes(|| !info(last.port).contains("no leader")));
}

#[test]
fn a_wrong_clock_is_told_by_the_others() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let beside = tempfile::tempdir().unwrap();
    let library = moving_clock(beside.path());
    let moved = beside.path().join("moved");
    std::fs::write(&moved, "7200").unwrap();
    trio.kill(2);
    let (data, port, settings) = &trio.settings[2];
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    let mut command = Broker::command(data, *port, &settings);
    command
        .env("LD_PRELOAD", library)
        .env("MOVED_SECONDS_FILE", &moved);
    let wrong = Broker::await_ready(command, data, *port).unwrap();
    for right in trio.running.iter().flatten() {
        says(right, &["the clock of node 3 is 2 h ahead of this node's"]);
    }
    says(&wrong, &["the clock of node 1 is", "behind this node's"]);
    std::fs::write(&moved, "0").unwrap();
    says(
        &wrong,
        &["the clocks of node 1 and of this one agree again"],
    );
}

#[test]
fn a_copy_of_a_node_that_runs_is_told_apart() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    trio.kill(2);
    let (data, _, settings) = trio.settings[2].clone();
    let copy = data.with_extension("copy");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&data, &copy])
            .status()
            .unwrap()
            .success()
    );
    trio.start_missing();
    let (clients, peers) = (free_port(), free_port());
    let listeners =
        format!("listeners=PLAINTEXT://127.0.0.1:{clients},CONTROLLER://127.0.0.1:{peers}");
    let own = settings.iter().map(String::as_str);
    let settings: Vec<_> = own.chain([&*listeners]).collect();
    let _second = Broker::begin(&copy, clients, &settings);
    let there = trio.running[0].as_ref().unwrap();
    says(
        there,
        &[
            "two running nodes have node.id 3",
            "give one of them another",
        ],
    );
}

#[test]
fn a_first_start_names_the_voter_that_it_cannot_reach() {
    let directory = tempfile::tempdir().unwrap();
    let (clients, own, silent) = (free_port(), free_port(), free_port());
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{own},2@127.0.0.1:{silent}");
    let listeners =
        format!("listeners=PLAINTEXT://127.0.0.1:{clients},CONTROLLER://127.0.0.1:{own}");
    let settings = [
        "node.id=1",
        "process.roles=broker,controller",
        "controller.listener.names=CONTROLLER",
        &voters,
        &listeners,
        ANY_PORT,
    ];
    let node = Broker::begin(directory.path(), clients, &settings);
    says(&node, &[&format!("waiting for 127.0.0.1:{silent}: ")]);
}

#[test]
fn a_restart_names_the_voters_that_it_cannot_reach() {
    let mut trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    for node in 0..3 {
        trio.kill(node);
    }
    let (data, port, settings) = &trio.settings[1];
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    let alone = Broker::begin(data, *port, &settings);
    says(
        &alone,
        &["unreachable: ", "node 1 (", "node 3 (", "refused"],
    );
}

#[test]
fn a_node_of_another_cluster_is_refused_and_both_are_named() {
    let trio = Trio::start("controller.quorum.voters", |id| format!("{id}@"));
    let directory = tempfile::tempdir().unwrap();
    let (clients, peers) = (free_port(), free_port());
    let start = |voters: &str| {
        let listeners =
            format!("listeners=PLAINTEXT://127.0.0.1:{clients},CONTROLLER://127.0.0.1:{peers}");
        let voters = format!("controller.quorum.voters={voters}");
        let settings = [
            "node.id=4",
            "process.roles=broker,controller",
            "controller.listener.names=CONTROLLER",
            &voters,
            &listeners,
            ANY_PORT,
        ];
        Broker::start_on(directory.path(), clients, &settings).unwrap()
    };
    let own = format!("4@127.0.0.1:{peers}");
    start(&own).kill();
    let theirs = trio.settings[0]
        .2
        .iter()
        .find_map(|of| of.strip_prefix("controller.quorum.voters="));
    let stranger = start(&format!("{own},{}", theirs.unwrap()));
    says(&stranger, &["belongs to cluster", "node 4"]);
    says(
        trio.running[0].as_ref().unwrap(),
        &["refused", "belongs to cluster", "node 4"],
    );
}
