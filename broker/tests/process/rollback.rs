//! A node is restored from a backup that lacks records which it acknowledged, while the only other
//! node that has them is down. A witness is a node that has seen the restored node's later state.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use thalweg_cluster::rollback::STATUS_INTERVAL_MS;
use thalweg_log::crc32c;

use crate::harness::{Broker, batch, eventually, eventually_within};
use crate::http::get;
use crate::lost_nodes::await_serving;
use crate::metrics::MetricsPage;
use crate::moves::{
    TrackedProducer, await_replicas, cluster_command, connect_any, create_on, partition,
    partitions_of,
};
use crate::restore_drill::copy;
use crate::transactions::reader::try_read_committed;
use crate::trio::{BROKER, COMBINED, CONTROLLER, TestCluster};
use crate::unclean::elect_unclean;

const COMPLETE: usize = 0;
const RESTORED: usize = 1;
const BEHIND: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Backup {
    StoppedNode,
    RunningNode,
    /// The node that falls behind is down already, so it is no witness.
    RunningNodeLater,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Medium {
    Files,
    /// A volume snapshot: the restored files are indistinguishable from the originals.
    Volume,
}

pub(crate) fn stop(nodes: &mut TestCluster, node: usize) {
    assert!(nodes.running[node].take().unwrap().terminate().success());
}

/// Starts a node without waiting until it serves, which needs a controller.
pub(crate) fn start_no_wait(nodes: &mut TestCluster, node: usize) {
    let (data, port, overrides) = &nodes.settings[node];
    let overrides: Vec<_> = overrides.iter().map(String::as_str).collect();
    nodes.running[node] = Some(Broker::start_no_wait(data, *port, &overrides));
}

/// Copies a data directory. Returns it and the copy.
pub(crate) fn snapshot(data: &Path, medium: Medium) -> (PathBuf, PathBuf) {
    let backup = data.with_extension("backup");
    copy(data, &backup);
    if medium == Medium::Volume {
        // The node replaces this file, and recognizes a copy by its inode.
        fs::remove_file(backup.join("history")).unwrap();
        fs::hard_link(data.join("history"), backup.join("history")).unwrap();
    }
    (data.to_owned(), backup)
}

pub(crate) fn restore((data, backup): (PathBuf, PathBuf)) {
    fs::remove_dir_all(&data).unwrap();
    fs::rename(backup, &data).unwrap();
    reboot(&data);
}

fn assert_restore_keeps_records(roles: &[&str], kind: Backup, medium: Medium) {
    let mut nodes = TestCluster::start_roles(roles);
    create_on(&nodes, "t", &[1, 2, 3]);
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 5);
    await_replicas(&nodes, &[1, 2, 3]);

    if kind == Backup::RunningNodeLater {
        stop(&mut nodes, BEHIND);
    }
    if kind == Backup::StoppedNode {
        stop(&mut nodes, RESTORED);
    } else {
        nodes.node(RESTORED).signal("STOP");
        assert!(eventually(|| nodes.node(RESTORED).is_stopped()));
    }

    let backup = snapshot(&nodes.settings[RESTORED].0, medium);

    if kind == Backup::StoppedNode {
        nodes.start_one(RESTORED);
        written.write(&nodes, 1);
        await_replicas(&nodes, &[1, 2, 3]);
    } else {
        nodes.node(RESTORED).signal("CONT");
    }
    if kind != Backup::RunningNodeLater {
        stop(&mut nodes, BEHIND);
    }

    written.write(&nodes, 20);
    // A witness learns of these writes from the next status. Until then, it cannot tell the restore
    // from a crash at the time of the snapshot.
    std::thread::sleep(Duration::from_millis(2 * STATUS_INTERVAL_MS));
    create_on(&nodes, "later", &[1, 2]);
    nodes.kill(RESTORED);
    nodes.kill(COMPLETE);
    restore(backup);

    start_no_wait(&mut nodes, RESTORED);
    start_no_wait(&mut nodes, BEHIND);
    let warning = "Committed records may exist only on node 1: do not wipe";
    let waits = eventually(|| nodes.node(RESTORED).log().contains(warning));
    assert!(waits, "{}", nodes.node(RESTORED).log());
    if roles.contains(&CONTROLLER) {
        assert!(eventually(
            || cluster_command(&nodes, &["health"]).contains(warning)
        ));
        assert!(eventually(|| partition(&nodes).is_some()));
        assert_eq!(partition(&nodes).unwrap().leader_id, -1);
    }

    nodes.start_one(COMPLETE);
    let serves = |node: &Broker| node.log().contains("Kafka Server started");
    assert!(eventually(|| nodes.running.iter().flatten().all(serves)));
    nodes.await_topic("later");
    written.write(&nodes, 5);
    await_replicas(&nodes, &[1, 2, 3]);

    // The restored node votes again, and has everything.
    nodes.kill(COMPLETE);
    written.write(&nodes, 1);
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn a_partition_waits_for_the_replica_that_has_the_records() {
    let roles = [BROKER, BROKER, BROKER, CONTROLLER];
    assert_restore_keeps_records(&roles, Backup::RunningNodeLater, Medium::Volume);
}

#[test]
fn the_metadata_quorum_waits_after_a_stopped_node_is_reverted() {
    assert_restore_keeps_records(&[COMBINED; 3], Backup::StoppedNode, Medium::Volume);
}

#[test]
fn the_metadata_quorum_waits_after_a_running_node_is_reverted() {
    assert_restore_keeps_records(&[COMBINED; 3], Backup::RunningNode, Medium::Volume);
}

#[test]
fn the_metadata_quorum_waits_although_no_node_has_witnessed_the_loss() {
    assert_restore_keeps_records(&[COMBINED; 3], Backup::RunningNodeLater, Medium::Files);
}

/// Returns a running controller and three brokers that are down. Only the first has the last three
/// records. After a shutdown, the journals of the first two cannot rebuild their replicas.
fn restore_beside_a_node_that_is_behind() -> (TestCluster, TrackedProducer) {
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, BROKER, CONTROLLER]);
    create_on(&nodes, "t", &[1, 2, 3]);
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 5);
    await_replicas(&nodes, &[1, 2, 3]);
    stop(&mut nodes, COMPLETE);
    nodes.start_one(COMPLETE);
    await_replicas(&nodes, &[1, 2, 3]);
    stop(&mut nodes, RESTORED);
    let backup = snapshot(&nodes.settings[RESTORED].0, Medium::Files);
    nodes.start_one(RESTORED);
    written.write(&nodes, 1);
    await_replicas(&nodes, &[1, 2, 3]);
    stop(&mut nodes, BEHIND);
    written.write(&nodes, 3);
    nodes.kill(RESTORED);
    nodes.kill(COMPLETE);
    restore(backup);
    (nodes, written)
}

#[test]
fn a_restore_is_remembered_until_the_files_of_a_replica_are_back() {
    let (mut nodes, mut written) = restore_beside_a_node_that_is_behind();
    nodes.start_one(BEHIND);
    run_without_files(&mut nodes);
    nodes.start_one(RESTORED);
    let warning = "Committed records may exist only on node 1: do not wipe";
    let waits = eventually(|| nodes.node(RESTORED).log().contains(warning));
    assert!(waits, "{}", nodes.node(RESTORED).log());
    let log = nodes.node(RESTORED).log();
    assert!(!log.contains("stopped uncleanly"), "{log}");
    assert!(!has_new_leader(&nodes, "t"));

    nodes.start_one(COMPLETE);
    written.write(&nodes, 1);
    assert_eq!(nodes.records(), written.values);
}

/// Starts all brokers while the only complete replica lacks its files. Returns where they belong,
/// and where they are.
fn start_without_complete_files(nodes: &mut TestCluster) -> (PathBuf, PathBuf) {
    let files = move_files_away(&nodes.settings[COMPLETE].0);
    nodes.start_missing();
    let advice = "only on node 1: do not wipe that data. If files are missing there, put them back";
    let log = || nodes.node(RESTORED).log();
    assert!(eventually(|| log().contains(advice)), "{}", log());
    assert_waits_for_first_node(nodes);
    files
}

#[test]
fn a_restored_node_waits_for_the_files_of_a_damaged_replica() {
    let (mut nodes, mut written) = restore_beside_a_node_that_is_behind();
    let (present, away) = start_without_complete_files(&mut nodes);
    stop(&mut nodes, COMPLETE);
    fs::rename(away, present).unwrap();
    nodes.start_one(COMPLETE);
    written.write(&nodes, 1);
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn an_unclean_election_ends_the_wait_for_a_damaged_replica() {
    let (mut nodes, written) = restore_beside_a_node_that_is_behind();
    start_without_complete_files(&mut nodes);
    assert_eq!(elect_unclean(nodes.node(BEHIND)), [0]);
    await_replicas(&nodes, &[1, 2, 3]);
    // The first node's journal still has the records that the others lack.
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn a_restored_node_waits_for_the_files_of_its_only_partner() {
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, CONTROLLER]);
    create_on(&nodes, "t", &[1, 2]);
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 5);
    // After a shutdown, the journal alone cannot rebuild the replica.
    stop(&mut nodes, COMPLETE);
    nodes.start_one(COMPLETE);
    written.write(&nodes, 1);
    await_replicas(&nodes, &[1, 2]);

    nodes.node(RESTORED).signal("STOP");
    assert!(eventually(|| nodes.node(RESTORED).is_stopped()));
    let backup = snapshot(&nodes.settings[RESTORED].0, Medium::Files);
    nodes.node(RESTORED).signal("CONT");
    await_replicas(&nodes, &[1, 2]);
    written.write(&nodes, 10);
    // The controller learns of these writes from the next status.
    std::thread::sleep(Duration::from_millis(10 * STATUS_INTERVAL_MS));
    nodes.node(RESTORED).signal("STOP");
    nodes.kill(COMPLETE);
    nodes.kill(RESTORED);
    restore(backup);

    let (present, away) = start_without_complete_files(&mut nodes);
    // After a minute, the node with the damaged replica names the remedy too.
    let log = || nodes.node(COMPLETE).log();
    let is_advised = || log().contains("Otherwise restore the files and restart");
    assert!(
        eventually_within(Duration::from_secs(120), is_advised),
        "{}",
        log()
    );
    stop(&mut nodes, COMPLETE);
    fs::rename(away, present).unwrap();
    nodes.start_one(COMPLETE);
    written.write(&nodes, 1);
    assert_eq!(nodes.records(), written.values);
}

/// Three nodes with records, which then crash at the same moment.
pub(crate) fn crash_all() -> (TestCluster, TrackedProducer) {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    let mut written = TrackedProducer::with_new_topic(&nodes);
    nodes.await_topic("t");
    written.write(&nodes, 5);

    for node in 0..3 {
        nodes.node(node).signal("STOP");
    }
    for node in 0..3 {
        nodes.kill(node);
    }
    (nodes, written)
}

#[test]
fn after_a_power_loss_only_cached_topics_wait_for_an_absent_node() {
    assert_only_cached_topics_wait(lose_power);
}

#[test]
fn a_power_loss_is_remembered_until_the_files_of_a_replica_are_back() {
    assert_only_cached_topics_wait(|nodes| {
        lose_power(nodes);
        run_without_files(nodes);
    });
}

#[test]
fn a_clean_shutdown_does_not_vouch_for_the_cache_of_a_damaged_replica() {
    assert_only_cached_topics_wait(|nodes| {
        run_without_files(nodes);
        lose_power(nodes);
    });
}

fn lose_power(nodes: &mut TestCluster) {
    let data = &nodes.settings[RESTORED].0;
    fs::remove_file(data.join("write-cache")).unwrap();
    reboot(data);
}

/// Whether a partition has another leader than the node that is down.
fn has_new_leader(nodes: &TestCluster, topic: &str) -> bool {
    let partitions = partitions_of(nodes, topic);
    partitions.first().is_some_and(|it| it.leader_id > 1)
}

/// Takes the folder of `t` out of a data directory. Returns its old and its new path.
pub(crate) fn move_files_away(data: &Path) -> (PathBuf, PathBuf) {
    let (present, away) = (data.join("t-0"), data.with_extension("away"));
    fs::rename(&present, &away).unwrap();
    (present, away)
}

/// Runs the second node for a while without its replica of `t`.
fn run_without_files(nodes: &mut TestCluster) {
    let (present, away) = move_files_away(&nodes.settings[RESTORED].0);
    nodes.start_one(RESTORED);
    let log = || nodes.node(RESTORED).log();
    let is_offline = eventually(|| log().contains("this replica is offline"));
    assert!(is_offline, "{}", log());
    // The node needs a few rounds to find that all its open replicas have caught up.
    std::thread::sleep(Duration::from_millis(20 * STATUS_INTERVAL_MS));
    stop(nodes, RESTORED);
    fs::rename(away, present).unwrap();
}

/// Two nodes are killed, and the second returns after `meanwhile`. The third node has seen it stop,
/// which is enough for a synced topic.
fn assert_only_cached_topics_wait(meanwhile: impl Fn(&mut TestCluster)) {
    const TOPIC: i8 = 2;
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, BROKER, CONTROLLER]);
    create_on(&nodes, "t", &[1, 2, 3]);
    create_on(&nodes, "synced", &[1, 2, 3]);

    // After a shutdown, the journal alone cannot rebuild the replica.
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 1);
    await_replicas(&nodes, &[1, 2, 3]);
    stop(&mut nodes, RESTORED);
    nodes.start_one(RESTORED);

    // The node that loses power must have been a partner in a cached write.
    let mut client = connect_any(&nodes);
    assert_eq!(client.set_config(TOPIC, "t", "write.caching", "true"), 0);
    await_replicas(&nodes, &[1, 2, 3]);
    nodes.node(BEHIND).signal("STOP");
    assert!(eventually(|| {
        written.write(&nodes, 1);
        let leader = nodes.node(nodes.await_leader());
        MetricsPage::scrape(leader).count("thalweg_write_cache_batches_total") > 0
    }));
    assert!(eventually(|| {
        let mut leader = nodes.node(nodes.await_leader()).connect();
        try_read_committed(&mut leader, "t", 0).is_ok_and(|found| found == written.values)
    }));
    nodes.node(BEHIND).signal("CONT");
    await_replicas(&nodes, &[1, 2, 3]);

    nodes.kill(RESTORED);
    nodes.kill(COMPLETE);
    meanwhile(&mut nodes);
    nodes.start_one(RESTORED);

    let is_led = |topic| has_new_leader(&nodes, topic);
    assert!(eventually(|| is_led("synced")));
    let advice = ["may have lost its write cache", "thalweg cluster give-up 1"];
    let mut health = String::new();
    let is_explained = eventually(|| {
        health = cluster_command(&nodes, &["health"]);
        advice.iter().all(|text| health.contains(text))
    });
    assert!(is_explained, "{health}");
    assert!(!is_led("t"));

    let given_up = cluster_command(&nodes, &["give-up", "1", "--yes"]);
    assert!(given_up.starts_with("exit status: 0"), "{given_up}");
    written.write(&nodes, 1);
    assert_eq!(nodes.records(), written.values);
}

/// Gives a node's history file another boot id, and keeps the file itself.
pub(crate) fn reboot(data: &Path) {
    const CHECKSUM_END: usize = 4;
    const BOOT_ID: usize = 20;
    let path = data.join("history");
    let mut content = fs::read(&path).unwrap();
    content[BOOT_ID] ^= 1;
    let checksum = crc32c(&content[CHECKSUM_END..]).to_be_bytes();
    content[..CHECKSUM_END].copy_from_slice(&checksum);
    fs::write(path, content).unwrap();
}

/// Whether a node can detect that its volume has stayed mounted, by the rule in the manual.
fn can_detect_remounts(data: &Path) -> bool {
    let run = |program: &str, options: &[&str]| {
        let output = Command::new(program).args(options).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let kind = run("stat", &["-f", "-c", "%T", data.to_str().unwrap()]);
    let release = run("uname", &["-r"]);
    let numbers = release.split(|of: char| !of.is_ascii_digit()).take(2);
    let version: Vec<u32> = numbers.map(|number| number.parse().unwrap()).collect();
    crate::platforms::chosen() == "linux"
        && version >= vec![6, 8]
        && ["ext2/ext3", "xfs", "f2fs", "tmpfs"].contains(&kind.trim())
}

fn assert_waits_for_first_node(nodes: &TestCluster) {
    let warning = "Committed records may exist only on node 1: do not wipe";
    assert!(eventually(
        || cluster_command(nodes, &["health"]).contains(warning)
    ));
    assert_eq!(partition(nodes).unwrap().leader_id, -1);
}

/// Starts the last two of three voters, which must not elect a controller without the first.
fn start_without_first_node(nodes: &mut TestCluster) {
    start_no_wait(nodes, RESTORED);
    start_no_wait(nodes, BEHIND);
    let warning = "Committed records may exist only on node 1: do not wipe";
    assert!(eventually(
        || cluster_command(nodes, &["health"]).contains(warning)
    ));
    assert!(!nodes.any_logged("Kafka Server started"));
}

#[test]
fn two_nodes_continue_after_all_three_have_crashed() {
    let (mut nodes, mut written) = crash_all();
    if can_detect_remounts(&nodes.settings[1].0) {
        nodes.start_some(&[1, 2]);
    } else {
        start_without_first_node(&mut nodes);
        nodes.start_one(0);
        await_serving(&nodes);
    }
    written.write(&nodes, 5);
    assert_eq!(nodes.records(), written.values);
}

/// All nodes lose power. Two return, and wait for the first node.
fn two_return_from_power_loss() -> (TestCluster, TrackedProducer) {
    let (mut nodes, written) = crash_all();
    nodes.settings.iter().for_each(|(data, ..)| reboot(data));
    start_without_first_node(&mut nodes);
    (nodes, written)
}

#[test]
fn giving_up_the_third_resumes_two_nodes_after_total_power_loss() {
    let (mut nodes, mut written) = two_return_from_power_loss();
    let given_up = cluster_command(&nodes, &["give-up", "1", "--yes"]);
    assert!(given_up.starts_with("exit status: 0"), "{given_up}");
    await_serving(&nodes);
    written.write(&nodes, 5);
    nodes.start_one(0);
    let health = cluster_command(&nodes, &["health", "--wait"]);
    assert!(health.starts_with("exit status: 0"), "{health}");
    assert_eq!(nodes.records(), written.values);
}

#[test]
fn third_node_may_return_empty_after_total_power_loss() {
    let (mut nodes, mut written) = two_return_from_power_loss();
    nodes.lose_disks(&[0]);
    nodes.start_one(0);
    await_serving(&nodes);
    written.write(&nodes, 5);
    assert_eq!(nodes.records(), written.values);
}

/// The third node crashes when the snapshot is taken, so it has seen nothing that contradicts it.
fn snapshot_as_third_node_crashes(nodes: &mut TestCluster) -> (PathBuf, PathBuf) {
    nodes.node(RESTORED).signal("STOP");
    assert!(eventually(|| nodes.node(RESTORED).is_stopped()));
    nodes.kill(BEHIND);
    let volume = snapshot(&nodes.settings[RESTORED].0, Medium::Volume);
    nodes.node(RESTORED).signal("CONT");
    volume
}

/// Returns three nodes that are down, of which only the first has all records.
fn revert_to_crash_of_third_node() -> (TestCluster, TrackedProducer) {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    let mut written = TrackedProducer::with_new_topic(&nodes);
    nodes.await_topic("t");
    written.write(&nodes, 5);

    let volume = snapshot_as_third_node_crashes(&mut nodes);

    written.write(&nodes, 20);
    create_on(&nodes, "later", &[1, 2]);
    nodes.kill(RESTORED);
    stop(&mut nodes, COMPLETE);
    restore(volume);
    (nodes, written)
}

#[test]
fn the_metadata_quorum_waits_although_the_only_witness_has_crashed() {
    let (mut nodes, written) = revert_to_crash_of_third_node();
    start_without_first_node(&mut nodes);
    nodes.start_one(COMPLETE);
    await_serving(&nodes);
    nodes.await_topic("later");
    assert_eq!(nodes.records(), written.values);
}

/// Returns a running controller and two brokers that are down. The second is back in a time when it
/// was the only voter of `t`, and has forgotten the records that it wrote with the first one
/// afterwards. The controller has crashed without saving that it saw them.
fn revert_sole_voter() -> TestCluster {
    const CONTROLLING: usize = 2;
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, CONTROLLER]);
    create_on(&nodes, "t", &[1, 2]);
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 5);
    await_replicas(&nodes, &[1, 2]);
    // After a shutdown, the journal alone cannot rebuild the replica.
    stop(&mut nodes, RESTORED);
    nodes.start_one(RESTORED);
    written.write(&nodes, 1);
    await_replicas(&nodes, &[1, 2]);
    nodes.kill(COMPLETE);
    written.write(&nodes, 1);
    assert_eq!(
        connect_any(&nodes).set_config(2, "t", "min.insync.replicas", "2"),
        0
    );

    nodes.node(RESTORED).signal("STOP");
    assert!(eventually(|| nodes.node(RESTORED).is_stopped()));
    let volume = snapshot(&nodes.settings[RESTORED].0, Medium::Volume);
    let history = nodes.settings[CONTROLLING].0.join("history");
    let earlier = nodes.settings[CONTROLLING].0.with_extension("history");
    fs::hard_link(&history, &earlier).unwrap();
    nodes.node(RESTORED).signal("CONT");

    nodes.start_one(COMPLETE);
    written.write(&nodes, 3);
    [CONTROLLING, RESTORED, COMPLETE]
        .into_iter()
        .for_each(|node| nodes.kill(node));
    restore(volume);
    fs::rename(earlier, history).unwrap();
    nodes.start_one(CONTROLLING);
    nodes
}

#[test]
fn reverted_sole_voter_waits_for_its_min_isr_partner() {
    let mut nodes = revert_sole_voter();
    nodes.start_one(RESTORED);
    assert_waits_for_first_node(&nodes);
}

#[test]
fn reverted_sole_voter_also_waits_after_a_run_without_its_files() {
    let mut nodes = revert_sole_voter();
    run_without_files(&mut nodes);
    nodes.start_one(RESTORED);
    assert_waits_for_first_node(&nodes);
}

#[test]
fn restarted_witness_lets_a_node_continue_after_power_loss() {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    let mut written = TrackedProducer::with_new_topic(&nodes);
    nodes.await_topic("t");
    nodes.kill(1);
    reboot(&nodes.settings[1].0);
    written.write(&nodes, 3);
    // After 3 s of silence the node no longer counts as in contact, so the witness has seen its
    // final state.
    std::thread::sleep(Duration::from_secs(5));

    stop(&mut nodes, 2);
    nodes.start_one(2);
    written.write(&nodes, 3);
    stop(&mut nodes, 0);
    nodes.start_one(1);
    written.write(&nodes, 1);
    assert_eq!(nodes.records(), written.values);
}

/// No running node has seen the records that the restored nodes lost, so they cannot detect the
/// loss.
#[test]
fn records_that_were_lost_without_a_witness_are_reported() {
    const CONTROLLING: usize = 3;
    let mut nodes = TestCluster::start_roles(&[BROKER, BROKER, BROKER, CONTROLLER]);
    create_on(&nodes, "t", &[1, 2, 3]);
    let mut written = TrackedProducer::new(&nodes);
    written.write(&nodes, 5);
    await_replicas(&nodes, &[1, 2, 3]);
    for node in 0..3 {
        stop(&mut nodes, node);
    }

    // The controller keeps its term. With a higher one that it forgets, it would wait for node 1.
    nodes.node(CONTROLLING).signal("STOP");
    assert!(eventually(|| nodes.node(CONTROLLING).is_stopped()));
    let volumes =
        [RESTORED, CONTROLLING].map(|node| snapshot(&nodes.settings[node].0, Medium::Volume));
    let write = |nodes: &TestCluster, value: &str, count| {
        for _ in 0..count {
            assert!(eventually(|| nodes.leader().is_some_and(|leader| {
                let records = batch(&[value.into()], None);
                matches!(
                    nodes.node(leader).connect().produce("t", 0, records),
                    Ok((0, _))
                )
            })));
        }
    };

    nodes.node(CONTROLLING).signal("CONT");
    nodes.start_some(&[COMPLETE, RESTORED]);
    write(&nodes, "forgotten", 20);
    for node in [RESTORED, CONTROLLING, COMPLETE] {
        stop(&mut nodes, node);
    }
    volumes.into_iter().for_each(restore);

    // These entries have the indexes and the offsets of the forgotten ones.
    nodes.start_some(&[RESTORED, BEHIND, CONTROLLING]);
    write(&nodes, "different", 3);
    start_no_wait(&mut nodes, COMPLETE);

    let reason = "partitions exist only on node";
    let is_reported = || {
        get(nodes.node(BEHIND), "/api/v1/cluster")
            .body
            .contains(reason)
    };
    assert!(eventually(is_reported), "{}", nodes.node(COMPLETE).log());

    // A node that finds its metadata log diverged may never get to compare the topic.
    assert!(eventually(
        || nodes.any_logged("has diverged from its leader")
    ));
    for log in nodes.running.iter().flatten().map(Broker::log) {
        assert!(log.matches("t-0 has diverged").count() <= 1, "{log}");
        assert!(!log.contains("rejected Raft entries"), "{log}");
    }
    let kept = fs::read(
        nodes.settings[COMPLETE]
            .0
            .join("t-0/00000000000000000000.log"),
    )
    .unwrap();
    assert_eq!(
        String::from_utf8_lossy(&kept).matches("forgotten").count(),
        20
    );
}
