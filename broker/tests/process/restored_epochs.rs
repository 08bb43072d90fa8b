//! Leader epochs rise after a restore, so that a running consumer notices the truncation.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use thalweg_testkit::Process;

use crate::commands::run_ok;
use crate::harness::{Broker, eventually};
use crate::moves::create_on;
use crate::restore_drill::copy;
use crate::rollback::{Medium, restore, snapshot, stop};
use crate::trio::{COMBINED, TestCluster};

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

#[test]
fn the_epoch_of_a_single_node_rises_after_a_restore() {
    let folder = tempfile::tempdir().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| folder.path().join(name));
    let run = |data| {
        let mut broker = Broker::start(data);
        broker.connect().create_topic("t").unwrap();
        let epoch = epoch(&broker);
        assert!(broker.terminate().success());
        epoch
    };

    run(&data);
    copy(&data, &backup);
    assert_eq!([run(&data), run(&data)], [2, 3]);
    let restored = run(&backup);
    assert!(restored > 3);
    assert_eq!(run(&backup), restored + 1);
}
