//! Several folders in `log.dirs`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use thalweg_wire::Str;
use thalweg_wire::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use thalweg_wire::messages::{
    AlterReplicaLogDirsRequest, DeleteTopicsRequest, DescribeLogDirsRequest,
};

use crate::harness::{Broker, Client, batch, eventually, next_port};
use crate::moves::{TrackedProducer, await_ready_with_isr, create_on};
use crate::trio::{COMBINED, TestCluster};

const TOPICS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Starts a node with these log directories. If it exits instead, the error is its log output.
pub(crate) fn start(folders: &[&Path]) -> Result<Broker, String> {
    start_on(folders, next_port(), &[])
}

fn start_on(folders: &[&Path], port: u16, settings: &[&str]) -> Result<Broker, String> {
    let plain = Broker::command(Path::new("data"), port, settings);
    let mut command = Command::new(plain.get_program());
    command.envs([crate::harness::METRICS_DEFAULT]);
    let arguments: Vec<_> = plain.get_args().collect();
    let named = arguments.iter().position(|argument| *argument == "--data");
    let (before, after) = arguments.split_at(named.unwrap());
    command.args(before).args(&after[2..]);
    let folders: Vec<_> = folders
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    command
        .arg("--override")
        .arg(format!("log.dirs={}", folders.join(",")));
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    Broker::await_ready(command, Path::new(&folders[0]), port)
}

/// The single-partition topics in each log directory, according to DescribeLogDirs.
pub(crate) fn describe_log_dirs(client: &mut Client) -> Vec<(PathBuf, BTreeSet<String>)> {
    let response = client
        .call(&DescribeLogDirsRequest { topics: None }, 4)
        .unwrap();
    let results = response.results.iter().map(|result| {
        assert!(result.total_bytes > 0 && result.usable_bytes > 0);
        let topics = result.topics.iter().map(|topic| topic.name.to_string());
        (PathBuf::from(&*result.log_dir), topics.collect())
    });
    results.collect()
}

fn names(folder: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names
        .filter_map(|name| Some(name.strip_suffix("-0")?.to_owned()))
        .collect()
}

fn assert_all_readable(client: &mut Client) {
    for topic in TOPICS {
        let found = client.read_all(topic, 0).unwrap();
        assert_eq!(found, [(0, topic.as_bytes().to_vec())], "{topic}");
    }
}

fn delete(client: &mut Client, topic: &str) {
    let request = DeleteTopicsRequest {
        topic_names: vec![Str::from(topic)],
        timeout_ms: 60_000,
        ..DeleteTopicsRequest::default()
    };
    assert_eq!(client.call(&request, 5).unwrap().responses[0].error_code, 0);
}

/// A node with one partition of each topic in two folders.
fn start_with_topics(first: &Path, second: &Path) -> Broker {
    let broker = start(&[first, second]).unwrap();
    let mut client = broker.connect();
    for topic in TOPICS {
        client.create_topic(topic).unwrap();
        let records = batch(&[topic.as_bytes().to_vec()], None);
        assert_eq!(client.produce(topic, 0, records).unwrap(), (0, 0));
    }
    broker
}

#[test]
fn partitions_are_spread_over_the_folders() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["one", "two"].map(|name| dir.path().join(name));
    let mut broker = start_with_topics(&first, &second);
    let mut client = broker.connect();
    let found = describe_log_dirs(&mut client);
    let [(one, in_first), (two, in_second)] = found.as_slice() else {
        panic!("{found:?}");
    };
    assert_eq!((one, two), (&first, &second));
    assert_eq!((in_first.len(), in_second.len()), (3, 3), "{found:?}");
    assert_eq!(&names(&second), in_second);
    for folder in [&first, &second] {
        let mode = fs::metadata(folder).unwrap().permissions().mode();
        assert_eq!(mode & 0o007, 0, "other users have access: {mode:o}");
    }

    // Move a replica to its current directory, to the node's other one, and to an unknown one.
    let moved = in_second.first().unwrap();
    for (to, error) in [(&second, 0), (&first, 44), (&dir.path().to_path_buf(), 57)] {
        let topic = AlterReplicaLogDirTopic {
            name: Str::from(&**moved),
            partitions: vec![0],
        };
        let to = AlterReplicaLogDir {
            path: Str::from(&*to.display().to_string()),
            topics: vec![topic],
        };
        let request = AlterReplicaLogDirsRequest { dirs: vec![to] };
        let response = client.call(&request, 2).unwrap();
        assert_eq!(response.results[0].partitions[0].error_code, error);
    }

    // Deleting a topic removes its folder.
    delete(&mut client, moved);
    assert!(eventually(|| names(&second).len() == 2));
    client.create_topic(moved).unwrap();
    let records = batch(&[moved.as_bytes().to_vec()], None);
    assert_eq!(client.produce(moved, 0, records).unwrap(), (0, 0));
    assert_eq!(names(&second).len(), 3, "the emptiest directory gets it");
    assert!(broker.terminate().success());
    assert_all_readable(&mut start(&[&first, &second]).unwrap().connect());
}

#[test]
fn changed_log_dirs_are_found_or_reported() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, third] = ["one", "two", "three"].map(|name| dir.path().join(name));
    start_with_topics(&first, &second).kill();
    // The directories are listed in the wrong order.
    let log = start(&[&second, &first]).err().unwrap();
    assert!(log.contains("list that one first in log.dirs"), "{log}");
    let log = start(&[&third, &first]).err().unwrap();
    assert!(log.contains("log.dirs: list it first"), "{log}");
    // A directory belongs to another node.
    let log = start(&[&third, &second]).err().unwrap();
    assert!(log.contains("or use another directory"), "{log}");
    fs::remove_dir_all(&third).unwrap();

    // A directory is no longer listed, but its partitions stay in use.
    let mut broker = start(&[&first]).unwrap();
    assert_all_readable(&mut broker.connect());
    broker.connect().create_topic("later").unwrap();
    assert_eq!(names(&second).len(), 3);
    assert!(broker.terminate().success());
    assert!(
        broker.log().contains("log.dirs does not list"),
        "{}",
        broker.log()
    );

    // A directory has moved to another path.
    fs::rename(&second, &third).unwrap();
    let mut broker = start(&[&first]).unwrap();
    assert!(broker.terminate().success());
    let log = broker.log();
    assert!(log.contains("the volume is mounted"), "{log}");
    assert!(log.contains(&second.display().to_string()), "{log}");
    let broker = start(&[&first, &third]).unwrap();
    assert_all_readable(&mut broker.connect());
    broker.kill();
    let mut broker = start(&[&first, &third]).unwrap();
    assert_all_readable(&mut broker.connect());
    assert!(broker.terminate().success());

    // A directory is lost permanently.
    let lost_topics = names(&third);
    fs::remove_dir_all(&third).unwrap();
    let broker = start(&[&first]).unwrap();
    let mut client = broker.connect();
    let (lost, kept): (Vec<_>, Vec<_>) =
        TOPICS.iter().partition(|name| lost_topics.contains(**name));
    for topic in kept {
        assert_eq!(client.read_all(topic, 0).unwrap().len(), 1, "{topic}");
    }
    for topic in lost {
        assert!(client.read_all(topic, 0).is_err(), "{topic}");
        delete(&mut client, topic);
        assert!(eventually(|| client.create_topic(topic).is_ok()));
        let records = batch(&[topic.as_bytes().to_vec()], None);
        assert_eq!(client.produce(topic, 0, records).unwrap(), (0, 0));
    }
    assert_all_readable(&mut client);
}

#[test]
fn the_partitions_of_a_replaced_second_disk_are_copied_again() {
    let mut cluster = TestCluster::start_roles(&[COMBINED; 3]);
    let (first, port, settings) = cluster.settings[2].clone();
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    let second = first.with_extension("second");
    let stop = |cluster: &mut TestCluster| {
        assert!(cluster.running[2].take().unwrap().terminate().success());
    };
    stop(&mut cluster);
    cluster.running[2] = Some(start_on(&[&first, &second], port, &settings).unwrap());
    create_on(&cluster, "t", &[1, 2, 3]);
    let mut written = TrackedProducer::new(&cluster);
    written.write(&cluster, 5);
    assert!(eventually(|| names(&second).contains("t")));

    stop(&mut cluster);
    fs::remove_dir_all(&second).unwrap();
    cluster.running[2] = Some(start_on(&[&first, &second], port, &settings).unwrap());
    assert!(eventually(
        || cluster.any_logged("partitions are missing from the log directory")
    ));
    await_ready_with_isr(&cluster, 3);
    cluster.kill(0);
    written.write(&cluster, 5);
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn an_unclean_election_waits_for_a_volume_that_is_not_mounted() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, away] = ["one", "two", "away"].map(|name| dir.path().join(name));
    assert!(start_with_topics(&first, &second).terminate().success());
    fs::rename(&second, &away).unwrap();

    let mut broker = start(&[&first]).unwrap();
    assert!(eventually(|| {
        let output =
            crate::commands::run(&broker, &["cluster", "elect", "--unclean", "--yes"], b"");
        (output.stdout + &output.stderr).contains("mount its volume and restart")
    }));
    assert!(broker.terminate().success());

    fs::rename(&away, &second).unwrap();
    assert_all_readable(&mut start(&[&first, &second]).unwrap().connect());
}
