//! Recovery from the loss of a metadata quorum's majority, and from a backup of all nodes.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::commands::{cli, run_ok};
use crate::harness::eventually;
use crate::moves::{TrackedProducer, await_replicas, connect_any, create_on};
use crate::restore_drill::copy;
use crate::roles::{await_quorum, quorum};
use crate::trio::{BROKER, COMBINED, CONTROLLER, TestCluster};
use crate::unclean::{append, await_offline, elect_unclean};

/// A cluster with records in `t`, a setting, a user and a group's offset, all of which every
/// replica has.
fn filled(roles: &[&str], brokers: &[i32]) -> (TestCluster, TrackedProducer) {
    let nodes = TestCluster::start_roles(roles);
    create_on(&nodes, "t", brokers);
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 3);
    assert_eq!(
        connect_any(&nodes).set_config(2, "t", "retention.ms", "-1"),
        0
    );
    run_ok(nodes.node(0), &["user", "set", "alice"], b"secret\n");
    cli(nodes.node(0), "consume t --group g --from-beginning -n 2");
    cli(nodes.node(0), "cluster health --wait");
    assert!(eventually(|| {
        let quorum = quorum(nodes.node(0));
        let mut all = quorum.current_voters.iter().chain(&quorum.observers);
        all.all(|of| of.log_end_offset == quorum.high_watermark)
    }));
    (nodes, written)
}

/// Asserts that the first running node has everything that [`filled`] stored.
fn assert_kept(nodes: &TestCluster, values: &[String]) {
    let node = nodes.running.iter().flatten().next().unwrap();
    assert_eq!(nodes.records(), values);
    assert!(cli(node, "topic describe t").contains("retention.ms"));
    assert!(cli(node, "user list").contains("alice"));
    assert_eq!(cli(node, "consume t --group g -n 1"), "2\n");
}

pub(crate) fn configure_as_sole_voter(nodes: &mut TestCluster, voter: usize, on: &[usize]) {
    let (_, listed) = nodes.settings[voter].2[3].split_once('=').unwrap();
    let own = listed
        .split(',')
        .find(|of| of.starts_with(&format!("{}@", voter + 1)));
    let setting = format!("controller.quorum.voters={}", own.unwrap());
    for &node in on {
        nodes.settings[node].2.push(setting.clone());
    }
}

pub(crate) fn recover(directories: &[&Path], flags: &[&str]) -> (String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.arg("recover").args(flags);
    for directory in directories {
        command.arg("--data").arg(directory);
    }
    let Output { stdout, stderr, .. } = command.output().unwrap();
    (
        String::from_utf8(stdout).unwrap(),
        String::from_utf8(stderr).unwrap(),
    )
}

#[test]
fn two_of_three_disks_are_replaced() {
    let (mut nodes, mut written) = filled(&[COMBINED; 3], &[1, 2, 3]);
    nodes.lose_disks(&[0, 1]);
    nodes.start_missing();
    await_quorum(nodes.node(0), &[1, 2, 3], &[]);
    await_offline(&nodes);
    assert_eq!(elect_unclean(nodes.node(0)), [0; 3]);
    written.write(&nodes, 3);
    await_replicas(&nodes, &[1, 2, 3]);
    cli(nodes.node(0), "cluster health --wait");
    nodes.kill(2);
    assert_kept(&nodes, &written.values);
}

#[test]
fn two_nodes_survive_the_loss_of_the_voters_disk() {
    let (mut nodes, mut written) = filled(&[COMBINED; 2], &[1, 2]);
    nodes.lose_disks(&[0]);
    nodes.start_missing();
    written.write(&nodes, 3);
    await_replicas(&nodes, &[1, 2]);
    assert_kept(&nodes, &written.values);
}

#[test]
fn a_survivor_that_is_configured_as_the_sole_voter_continues() {
    let (mut nodes, mut written) = filled(&[COMBINED; 3], &[1, 2, 3]);
    for node in 0..3 {
        nodes.kill(node);
    }

    configure_as_sole_voter(&mut nodes, 1, &[1]);
    let settings = [
        "unclean.leader.election.enable=true",
        "broker.session.timeout.ms=1000",
    ];
    nodes.settings[1].2.extend(settings.map(str::to_owned));
    nodes.start_one(1);
    written.write(&nodes, 3);

    // The others were not lost after all, and could form their old quorum.
    nodes.start_missing();
    await_quorum(nodes.node(1), &[1, 2, 3], &[]);
    cli(nodes.node(1), "cluster health --wait");
    await_replicas(&nodes, &[1, 2, 3]);
    nodes.kill(1);
    assert_kept(&nodes, &written.values);
}

#[test]
fn running_brokers_keep_their_partitions_when_one_controller_recovers() {
    let (mut nodes, mut written) = filled(
        &[BROKER, BROKER, CONTROLLER, CONTROLLER, CONTROLLER],
        &[1, 2],
    );

    nodes.lose_disks(&[2, 3]);
    nodes.kill(4);
    configure_as_sole_voter(&mut nodes, 4, &[4]);
    nodes.start_one(4);
    await_quorum(nodes.node(4), &[5], &[1, 2]);
    for node in 0..2 {
        assert!(eventually(|| nodes
            .node(node)
            .log()
            .matches("Kafka Server started")
            .count()
            == 2));
    }

    written.write(&nodes, 3);
    assert_kept(&nodes, &written.values);
}

#[test]
fn the_command_makes_a_cluster_of_the_surviving_disks() {
    let (mut nodes, mut written) = filled(&[COMBINED; 5], &[1, 2, 3]);
    create_on(&nodes, "gone", &[2]);
    create_on(&nodes, "whole", &[4, 5]);
    cli(nodes.node(0), "cluster health --wait");
    nodes.running.fill_with(|| None);

    nodes.lose_disks(&[0, 1]);
    let survivors = [2, 3, 4].map(|node| nodes.settings[node].0.clone());
    let survivors = survivors.each_ref().map(|of| of.as_path());

    let (_, refusal) = recover(&[survivors[0], &nodes.settings[0].0], &["--yes"]);
    assert!(refusal.contains("was not recovered"), "{refusal}");
    let (plan, notices) = recover(&survivors, &["--dry-run"]);
    let row = |topic| {
        plan.lines()
            .find(|line| line.split_whitespace().next() == Some(topic))
    };
    assert!(
        row("t").unwrap().contains("last records may be lost"),
        "{plan}"
    );
    assert!(
        row("gone").unwrap().contains("all records are lost"),
        "{plan}"
    );
    assert_eq!(row("whole"), None);
    assert!(notices.contains("count as lost: 1, 2."), "{notices}");
    let (_, unconfirmed) = recover(&survivors, &[]);
    assert!(unconfirmed.contains("pass --yes"), "{unconfirmed}");
    assert_eq!(recover(&survivors, &["--yes"]).0, plan);
    nodes.start_some(&[2, 3, 4]);

    written.write(&nodes, 3);
    for line in [
        "cluster drain 1 2",
        "cluster remove 1 --yes",
        "cluster remove 2 --yes",
        "cluster health --wait",
    ] {
        cli(nodes.node(2), line);
    }
    assert_kept(&nodes, &written.values);
}

#[test]
fn a_node_with_a_damaged_metadata_log_copies_it_again() {
    let (mut nodes, written) = filled(&[COMBINED; 3], &[1]);
    for is_deleted in [true, false] {
        assert!(nodes.running[0].take().unwrap().terminate().success());
        let folders = fs::read_dir(&nodes.settings[0].0)
            .unwrap()
            .map(|of| of.unwrap().path());
        for folder in folders.filter(|of| of.to_str().unwrap().contains("__cluster_metadata")) {
            let files = fs::read_dir(&folder).unwrap().map(|of| of.unwrap().path());
            for file in files.filter(|of| of.extension().is_some_and(|end| end == "log")) {
                let mut bytes = fs::read(&file).unwrap();
                bytes[70] ^= 1;
                fs::write(file, bytes).unwrap();
            }
            if is_deleted {
                fs::remove_dir_all(folder).unwrap();
            }
        }
        nodes.start_missing();
        await_quorum(nodes.node(0), &[1, 2, 3], &[]);
        assert_eq!(nodes.records(), written.values);
    }
}

#[test]
fn a_backup_of_all_nodes_is_restored_whole() {
    let (mut nodes, written) = filled(&[COMBINED; 3], &[1, 2, 3]);
    for node in &mut nodes.running {
        assert!(node.take().unwrap().terminate().success());
    }
    for (data, ..) in &nodes.settings {
        copy(data, &data.with_extension("backup"));
    }
    nodes.start_missing();
    append(&nodes, &mut written.values.clone(), "after the backup");
    cli(nodes.node(0), "topic delete t --yes");
    nodes.lose_disks(&[0, 1, 2]);
    for (data, ..) in &nodes.settings {
        copy(&data.with_extension("backup"), data);
    }
    nodes.start_missing();
    assert_kept(&nodes, &written.values);
}
