//! Leader epochs rise after a restore, so that a running consumer notices the truncation.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use thalweg_testkit::Process;

use crate::commands::{cli, run_ok};
use crate::harness::{Broker, eventually};
use crate::moves::create_on;
use crate::restore_drill::copy;
use crate::rollback::{Medium, move_files_away, restore, snapshot, stop};
use crate::trio::{BROKER, COMBINED, CONTROLLER, TestCluster};

/// A librdkafka that validates leader epochs, which the system's may be too old for.
fn current_librdkafka() -> PathBuf {
    let in_home = || std::env::home_dir().unwrap().join(".cache");
    let cache = std::env::var_os("XDG_CACHE_HOME").map_or_else(in_home, PathBuf::from);
    let library = cache.join("thalweg/librdkafka/librdkafka.so");
    library.canonicalize().expect("run `scripts/setup.sh test`")
}

fn epoch(broker: &Broker) -> i32 {
    let mut found = None;
    assert!(eventually(|| {
        found = broker.connect().leader_and_epoch("t");
        found.is_some()
    }));
    found.unwrap().1
}

/// Produces numbered lines, and returns them.
fn produce(broker: &Broker, prefix: &str, count: usize) -> String {
    let lines = Vec::from_iter((0..count).map(|number| format!("{prefix}{number}\n"))).concat();
    run_ok(broker, &["produce", "t"], lines.as_bytes());
    lines
}

fn assert_consumer_continues(medium: Medium) {
    let mut nodes = TestCluster::start_roles(&[COMBINED; 3]);
    create_on(&nodes, "t", &[2]);
    produce(nodes.node(0), "kept", 100);
    stop(&mut nodes, 1);
    let backup = snapshot(&nodes.settings[1].0, medium);
    for _ in 0..2 {
        nodes.start_one(1);
        stop(&mut nodes, 1);
    }
    nodes.start_one(1);
    let lost = produce(nodes.node(0), "lost", 100);

    let output = nodes.settings[0].0.with_extension("consumed");
    let mut kcat = Command::new("kcat");
    kcat.env("LD_PRELOAD", current_librdkafka());
    kcat.args(["-C", "-q", "-u", "-E", "-t", "t", "-o", "beginning", "-b"])
        .arg(format!("127.0.0.1:{}", nodes.node(0).port))
        .stdout(File::create(&output).unwrap());
    let _consumer = Process::spawn(&mut kcat).unwrap();
    let consumed = || fs::read_to_string(&output).unwrap();
    assert!(eventually(|| consumed().ends_with(&lost)));

    let before = epoch(nodes.node(1));
    stop(&mut nodes, 1);
    await_clock(before);
    restore(backup);
    nodes.start_one(1);
    assert!(epoch(nodes.node(1)) > before);
    let new = produce(nodes.node(0), "new", 150);
    assert!(eventually(|| consumed().ends_with(&new)), "{}", consumed());
}

#[test]
fn a_running_consumer_gets_the_records_after_a_restore_from_files() {
    assert_consumer_continues(Medium::Files);
}

#[test]
fn a_running_consumer_gets_the_records_after_a_volume_is_reverted() {
    assert_consumer_continues(Medium::Volume);
}

/// Runs a single node with the topic `t`, and returns its epoch.
fn run(data: &Path) -> i32 {
    let mut broker = Broker::start(data);
    broker.connect().create_topic("t").unwrap();
    let epoch = epoch(&broker);
    assert!(broker.terminate().success());
    epoch
}

#[test]
fn the_epoch_of_a_single_node_rises_after_a_restore() {
    let folder = tempfile::tempdir().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| folder.path().join(name));
    run(&data);
    copy(&data, &backup);
    let latest = run(&data).max(run(&data));
    await_clock(latest);
    // The files keep their inodes.
    copy(&backup.join("."), &data);
    let restored = run(&data);
    assert!(restored > latest);

    let volume = snapshot(&data, Medium::Volume);
    let latest = run(&data).max(run(&data));
    assert!(latest > restored);
    await_clock(latest);
    restore(volume);
    assert!(run(&data) > latest);
}

#[test]
fn the_epoch_also_rises_if_the_files_of_a_replica_are_restored_later() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut broker = Broker::start(&data);
    broker.connect().create_topic("t").unwrap();
    produce(&broker, "kept", 1);
    assert!(broker.terminate().success());

    let backup = snapshot(&data, Medium::Files);
    let latest = run(&data).max(run(&data));
    await_clock(latest);
    restore(backup);
    let (present, away) = move_files_away(&data);
    assert!(Broker::start(&data).terminate().success());
    fs::rename(away, present).unwrap();
    assert!(run(&data) > latest);
}

/// A test holds more than one election a second, so its epochs get a few seconds ahead of the clock.
fn await_clock(epoch: i32) {
    const START_OF_2026: i64 = 1_767_225_600;
    let now = || UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed() - START_OF_2026;
    assert!(eventually(|| now() > i64::from(epoch)));
}

#[test]
fn epochs_rise_each_time_that_all_volumes_are_reverted() {
    let mut nodes = TestCluster::start_roles(&[BROKER, CONTROLLER]);
    create_on(&nodes, "t", &[1]);
    produce(nodes.node(0), "kept", 1);
    for _ in 0..2 {
        let volumes = [0, 1].map(|node| {
            stop(&mut nodes, node);
            snapshot(&nodes.settings[node].0, Medium::Volume)
        });
        nodes.lose_disks(&[0]);
        nodes.start_missing();
        cli(nodes.node(0), "cluster elect --unclean --yes");
        let before = epoch(nodes.node(0));

        nodes.running.fill_with(|| None);
        await_clock(before);
        volumes.into_iter().for_each(restore);
        nodes.start_missing();
        assert_eq!(nodes.records(), ["kept0"]);
        assert!(epoch(nodes.node(0)) > before);
    }
}
