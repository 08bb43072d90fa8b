//! Nodes are restored from backups, and start without the node that has the newest data.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_testkit::{Member, loopback, static_quorum};

use crate::commands::{cli, run};
use crate::disasters::recover;
use crate::harness::{Broker, eventually};
use crate::lost_nodes::{await_serving, output};
use crate::moves::{await_replicas, create_on};
use crate::old_data::snapshots::grow_metadata_log;
use crate::rollback::{Medium, restore, snapshot, start_no_wait, stop};
use crate::trio::{BROKER, COMBINED, CONTROLLER, TestCluster, free_port};

const NEWEST: usize = 2;

fn produce(nodes: &TestCluster, value: &str) {
    cli(nodes.node(0), &format!("produce t -v {value}"));
}

#[track_caller]
fn await_health(node: &Broker, text: &str) {
    let health = || output(node, "cluster health");
    assert!(eventually(|| health().contains(text)), "{}", health());
}

/// The values that `thalweg export` finds in a folder.
pub(crate) fn exported(node: &Broker, topic: &str, folder: &Path) -> Vec<String> {
    let lines = cli(
        node,
        &format!("export {topic} --partition 0 --data {}", folder.display()),
    );
    let records = lines
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    records
        .map(|record| record["value"].as_str().unwrap().to_owned())
        .collect()
}

/// Does what the health says about the third node's quarantine, which must have these values.
pub(crate) fn assert_quarantines(nodes: &TestCluster, topics: &[(&str, &[&str])]) {
    let data = &nodes.settings[NEWEST].0;
    await_health(
        nodes.node(0),
        &format!("node 3 keeps {} folders", topics.len()),
    );
    await_replicas(nodes, &[1, 2, 3]);
    let listed = fs::read_to_string(data.join("quarantined")).unwrap();
    assert_eq!(listed.lines().count(), topics.len());
    for (name, (topic, values)) in listed.lines().zip(topics) {
        assert!(nodes.any_logged(&format!("{name} is quarantined")));
        assert_eq!(exported(nodes.node(0), topic, &data.join(name)), *values);
        fs::remove_dir_all(data.join(name)).unwrap();
    }
    cli(nodes.node(0), "cluster health --wait --timeout 60");
}

/// Three stopped nodes with the record `old`, and backups of the first two.
fn backed_up(medium: Medium) -> (TestCluster, [(PathBuf, PathBuf); 2]) {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    create_on(&nodes, "t", &[1, 2, 3]);
    produce(&nodes, "old");
    await_replicas(&nodes, &[1, 2, 3]);
    for node in [NEWEST, 0, 1] {
        stop(&mut nodes, node);
    }
    let backups = [0, 1].map(|node| snapshot(&nodes.settings[node].0, medium));
    (nodes, backups)
}

/// Starts the nodes, writes `new` to all replicas of `t` and `later`, and kills the nodes. They
/// then do not know that it is committed.
fn write_and_crash(nodes: &mut TestCluster) {
    nodes.start_missing();
    cli(nodes.node(0), "cluster health --wait");
    cli(nodes.node(0), "config set topic t min.insync.replicas=3");
    create_on(nodes, "later", &[3]);
    produce(nodes, "new");
    cli(nodes.node(0), "produce later -v new");
    for node in [NEWEST, 0, 1] {
        nodes.kill(node);
    }
}

/// Two volumes were reverted to a clean shutdown, which nothing shows. The third node has returned.
fn bypassed(has_rejoined_empty: bool) -> TestCluster {
    let (mut nodes, backups) = backed_up(Medium::Volume);
    if has_rejoined_empty {
        nodes.lose_disks(&[NEWEST]);
    }
    write_and_crash(&mut nodes);
    backups.into_iter().for_each(restore);
    nodes.start_some(&[0, 1]);
    produce(&nodes, "other");

    start_no_wait(&mut nodes, NEWEST);
    await_health(
        nodes.node(0),
        "use `thalweg recover` with only its data directory",
    );
    await_health(
        nodes.node(0),
        "stop node 3, use `thalweg cluster give-up 3`",
    );
    nodes
}

fn assert_keeps_both_histories(mut nodes: TestCluster) {
    nodes.kill(NEWEST);
    let give_up = ["cluster", "give-up", "3", "--yes"];
    assert!(eventually(
        || run(nodes.node(0), &give_up, b"").code == Some(0)
    ));
    start_no_wait(&mut nodes, NEWEST);
    await_serving(&nodes);
    assert_quarantines(&nodes, &[("later", &["new"]), ("t", &["old", "new"])]);
    nodes.kill(0);
    assert_eq!(nodes.records(), ["old", "other"]);
}

#[test]
fn a_bypassed_node_quarantines_its_records() {
    assert_keeps_both_histories(bypassed(false));
}

#[test]
fn a_node_whose_join_the_backups_lack_quarantines_its_records() {
    assert_keeps_both_histories(bypassed(true));
}

/// The restored node postpones the metadata's snapshot until it has reported to node 4, whose address
/// is only in that snapshot.
#[test]
fn a_restored_node_catches_up_after_a_newer_node_has_bypassed_it() {
    let roles = [COMBINED, COMBINED, COMBINED, BROKER];
    let mut nodes =
        TestCluster::with_roles(&roles, "controller.quorum.voters", |id| format!("{id}@"));
    nodes.start_some(&[0, 1, 2]);
    stop(&mut nodes, 2);
    let backup = snapshot(&nodes.settings[2].0, Medium::Files);
    nodes.start_missing();
    create_on(&nodes, "t", &[1, 3, 4]);
    produce(&nodes, "old");
    await_replicas(&nodes, &[1, 3, 4]);
    grow_metadata_log(nodes.node(0));
    assert!(eventually(|| nodes.any_logged("starts with the snapshot")));

    nodes.kill(2);
    nodes.kill(3);
    nodes.start_one(3);
    produce(&nodes, "new");
    restore(backup);

    // Node 4 has to be heard before the controller.
    (0..2).for_each(|node| nodes.node(node).signal("STOP"));
    let connections = |nodes: &TestCluster| nodes.node(3).log().matches("3 is connected").count();
    let before = connections(&nodes);
    start_no_wait(&mut nodes, 2);
    assert!(eventually(|| connections(&nodes) > before));
    std::thread::sleep(std::time::Duration::from_millis(500));
    (0..2).for_each(|node| nodes.node(node).signal("CONT"));
    await_serving(&nodes);
    await_replicas(&nodes, &[1, 3, 4]);
    assert_eq!(nodes.records(), ["old", "new"]);
}

#[test]
fn the_cluster_can_return_to_the_state_of_a_bypassed_node() {
    let mut nodes = bypassed(false);
    nodes.running.fill_with(|| None);
    recover(&[&nodes.settings[NEWEST].0], &["--yes"]);
    nodes.start_one(NEWEST);
    nodes.start_missing();
    cli(nodes.node(NEWEST), "cluster health --wait --timeout 60");
    assert_eq!(
        cli(nodes.node(NEWEST), "consume later --from-beginning"),
        "new\n"
    );
    nodes.kill(NEWEST);
    assert_eq!(nodes.records(), ["old", "new"]);
}

/// `cp` keeps the inodes of the files that it overwrites, and those may have recurred since the backup.
#[test]
fn backups_that_are_seconds_old_wait_for_the_newest_node() {
    let (mut nodes, backups) = backed_up(Medium::Files);
    write_and_crash(&mut nodes);
    let [replaced, (data, backup)] = backups;
    restore(replaced);
    let mut overwrite = Command::new("cp");
    overwrite.arg("-a").arg(backup.join(".")).arg(data);
    assert!(overwrite.status().unwrap().success());

    for node in 0..2 {
        start_no_wait(&mut nodes, node);
    }
    for node in 0..2 {
        await_health(
            nodes.node(node),
            &format!("node {} waits for node 3", node + 1),
        );
    }
    await_health(nodes.node(0), "It waits without a time limit. Start node 3");

    start_no_wait(&mut nodes, NEWEST);
    await_serving(&nodes);
    assert_eq!(nodes.records(), ["old", "new"]);
}

#[test]
fn a_backup_waits_for_a_node_that_an_earlier_recovery_gave_up() {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    create_on(&nodes, "t", &[1, 2, 3]);
    produce(&nodes, "old");
    nodes.running.fill_with(|| None);
    recover(&[&nodes.settings[0].0, &nodes.settings[1].0], &["--yes"]);
    nodes.start_some(&[0, 1]);
    assert_eq!(nodes.records(), ["old"]);
    stop(&mut nodes, 0);
    nodes.kill(1);
    let backup = snapshot(&nodes.settings[0].0, Medium::Files);

    nodes.start_one(0);
    nodes.start_one(NEWEST);
    produce(&nodes, "new");
    stop(&mut nodes, NEWEST);
    stop(&mut nodes, 0);
    restore(backup);
    nodes.start_some(&[0, 1]);
    await_health(nodes.node(0), "node 1 waits for node 3");

    nodes.start_one(NEWEST);
    assert_eq!(nodes.records(), ["old", "new"]);
}

/// Two brokers with a record in `earlier` and in `t`, and a controller that is restored to before
/// `t`. `end` stops each node.
fn restored_sole_controller(medium: Medium, end: fn(&mut TestCluster, usize)) -> TestCluster {
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, CONTROLLER]);
    create_on(&nodes, "earlier", &[1, 2]);
    cli(nodes.node(0), "produce earlier -v old");
    stop(&mut nodes, 2);
    let backup = snapshot(&nodes.settings[2].0, medium);
    nodes.start_one(2);
    create_on(&nodes, "t", &[1, 2]);
    produce(&nodes, "new");
    (0..3).for_each(|node| end(&mut nodes, node));
    restore(backup);
    nodes
}

#[test]
fn a_restored_sole_controller_is_recovered_from_its_brokers() {
    let mut nodes = restored_sole_controller(Medium::Files, stop);
    (0..2).for_each(|node| start_no_wait(&mut nodes, node));
    await_health(nodes.node(0), "Start node 3 with its data");
    start_no_wait(&mut nodes, 2);
    assert!(eventually(|| nodes.any_logged("has seen a later state")));
    await_health(
        nodes.node(0),
        "If that lasts for a minute, stop all nodes and use `thalweg recover`",
    );
    nodes.running.fill_with(|| None);
    recover(
        &[0, 1, 2].map(|node| nodes.settings[node].0.as_path()),
        &["--yes"],
    );
    nodes.start_missing();
    assert_eq!(nodes.records(), ["new"]);
}

/// The controller's volume is reverted. It starts without its brokers, so its log gets the latest
/// term. A recovery from all directories, which are returned, is then refused.
fn diverged(end: fn(&mut TestCluster, usize)) -> (TestCluster, [PathBuf; 3]) {
    let mut nodes = restored_sole_controller(Medium::Volume, end);
    nodes.start_one(2);
    stop(&mut nodes, 2);

    let data = [0, 1, 2].map(|node| nodes.settings[node].0.clone());
    let (_, refusal) = recover(&[&data[0], &data[1], &data[2]], &["--yes"]);
    let advice = "To keep the state of node 1, node 2, leave out node 3. To keep the state of \
                  node 3, leave out node 1, node 2. Do not wipe";
    assert!(refusal.contains(advice), "{refusal}");
    (nodes, data)
}

/// After a crash, the brokers do not know that their last metadata records are committed.
#[test]
fn a_recovery_can_keep_the_metadata_of_crashed_brokers_that_a_restored_controller_lacks() {
    let (mut nodes, data) = diverged(TestCluster::kill);
    let (_, notices) = recover(&[&data[0], &data[1]], &["--yes"]);
    let advice = "start node 1 with process.roles=broker,controller";
    assert!(notices.contains(advice), "{notices}");

    let controller = loopback(free_port());
    let quorum = static_quorum([controller]);
    let first = Member {
        id: 1,
        broker: Some(loopback(nodes.settings[0].1).to_string()),
        controller: Some(controller.to_string()),
    };
    nodes.settings[0].2.extend(first.settings(&quorum));
    nodes.settings[1].2.push(quorum);
    nodes.start_some(&[0, 1]);
    assert_eq!(nodes.records(), ["new"]);
}

#[test]
fn a_recovery_can_keep_the_metadata_of_a_restored_controller_and_the_records_of_its_topics() {
    let (mut nodes, data) = diverged(stop);
    let (_, notices) = recover(&[&data[2]], &["--yes"]);
    let advice = "count as lost: 1, 2. Start them with their data";
    assert!(notices.contains(advice), "{notices}");

    nodes.start_one(2);
    (0..2).for_each(|node| start_no_wait(&mut nodes, node));
    await_serving(&nodes);
    // Node 2 may have continued alone at the shutdown. The restored metadata lacks that grant.
    cli(nodes.node(0), "cluster elect --unclean --yes");
    assert_eq!(
        cli(nodes.node(0), "consume earlier --from-beginning -n 1"),
        "old\n"
    );
}
