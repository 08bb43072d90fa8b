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

use crate::harness::{Broker, Client, batch, becomes, next_port};

const TOPICS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Starts a node with these folders; what it said if it ended instead.
fn start(folders: &[&Path]) -> Result<Broker, String> {
    loop {
        let port = next_port();
        let plain = Broker::command(Path::new("data"), port, &[]);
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
        match Broker::await_ready(command, Path::new(&folders[0]), port) {
            Err(said) if said.contains("Address already in use") => {}
            outcome => return outcome,
        }
    }
}

/// The topics whose only partitions lie in each folder, as the node says.
fn described(client: &mut Client) -> Vec<(PathBuf, BTreeSet<String>)> {
    let answer = client
        .ask(&DescribeLogDirsRequest { topics: None }, 4)
        .unwrap();
    let results = answer.results.iter().map(|result| {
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

fn all_are_there(client: &mut Client) {
    for topic in TOPICS {
        let found = client.read_all(topic, 0).unwrap();
        assert_eq!(found, [(0, topic.as_bytes().to_vec())], "{topic}");
    }
}

fn delete(client: &mut Client, topic: &str) {
    let request = DeleteTopicsRequest {
        topic_names: vec![Str::from(topic)],
        timeout_ms: 5000,
        ..DeleteTopicsRequest::default()
    };
    assert_eq!(client.ask(&request, 5).unwrap().responses[0].error_code, 0);
}

/// A node with one partition of each topic in two folders.
fn filled(first: &Path, second: &Path) -> Broker {
    let broker = start(&[first, second]).unwrap();
    let mut client = broker.connect();
    for topic in TOPICS {
        client.create(topic).unwrap();
        let records = batch(&[topic.as_bytes().to_vec()], None);
        assert_eq!(client.produce(topic, 0, records).unwrap(), (0, 0));
    }
    broker
}

#[test]
fn partitions_are_spread_over_the_folders() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["one", "two"].map(|name| dir.path().join(name));
    let mut broker = filled(&first, &second);
    let mut client = broker.connect();
    let found = described(&mut client);
    let [(one, here), (two, there)] = found.as_slice() else {
        panic!("{found:?}");
    };
    assert_eq!((one, two), (&first, &second));
    assert_eq!((here.len(), there.len()), (3, 3), "{found:?}");
    assert_eq!(&names(&second), there);
    for folder in [&first, &second] {
        let mode = fs::metadata(folder).unwrap().permissions().mode();
        assert_eq!(mode & 0o007, 0, "others stay out, but {mode:o}");
    }

    // One is sent to where it is, to another folder of this node, and to a strange one.
    let moved = there.first().unwrap();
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
        let answer = client.ask(&request, 2).unwrap();
        assert_eq!(answer.results[0].partitions[0].error_code, error);
    }

    // A deleted topic leaves nothing.
    delete(&mut client, moved);
    assert!(becomes(|| names(&second).len() == 2));
    client.create(moved).unwrap();
    let records = batch(&[moved.as_bytes().to_vec()], None);
    assert_eq!(client.produce(moved, 0, records).unwrap(), (0, 0));
    assert_eq!(names(&second).len(), 3, "it comes where there are fewest");
    assert!(broker.terminate().success());
    all_are_there(&mut start(&[&first, &second]).unwrap().connect());
}

#[test]
fn folders_that_changed_are_found_or_named() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, third] = ["one", "two", "three"].map(|name| dir.path().join(name));
    filled(&first, &second).kill();
    // The other way round.
    let said = start(&[&second, &first]).err().unwrap();
    assert!(said.contains("list that one first in log.dirs"), "{said}");
    let said = start(&[&third, &first]).err().unwrap();
    assert!(said.contains("log.dirs: list it first"), "{said}");
    // Another node's.
    let said = start(&[&third, &second]).err().unwrap();
    assert!(said.contains("or use another directory"), "{said}");
    fs::remove_dir_all(&third).unwrap();

    // Not named any more: what lies there stays in use.
    let mut broker = start(&[&first]).unwrap();
    all_are_there(&mut broker.connect());
    broker.connect().create("later").unwrap();
    assert_eq!(names(&second).len(), 3);
    assert!(broker.terminate().success());
    assert!(
        broker.said().contains("log.dirs does not list"),
        "{}",
        broker.said()
    );

    // Under another path.
    fs::rename(&second, &third).unwrap();
    let said = start(&[&first]).err().unwrap();
    assert!(said.contains("the volume is mounted"), "{said}");
    assert!(said.contains(&second.display().to_string()), "{said}");
    let broker = start(&[&first, &third]).unwrap();
    all_are_there(&mut broker.connect());
    broker.kill();
    let mut broker = start(&[&first, &third]).unwrap();
    all_are_there(&mut broker.connect());
    assert!(broker.terminate().success());

    // Lost for ever.
    let far = names(&third);
    fs::remove_dir_all(&third).unwrap();
    assert!(start(&[&first]).is_err());
    for entry in fs::read_dir(&first).unwrap() {
        let path = entry.unwrap().path();
        if path.is_symlink() {
            fs::remove_file(path).unwrap();
        }
    }
    let broker = start(&[&first]).unwrap();
    let mut client = broker.connect();
    let (lost, kept): (Vec<_>, Vec<_>) = TOPICS.iter().partition(|name| far.contains(**name));
    for topic in kept {
        assert_eq!(client.read_all(topic, 0).unwrap().len(), 1, "{topic}");
    }
    for topic in lost {
        assert!(client.read_all(topic, 0).is_err(), "{topic}");
        delete(&mut client, topic);
        assert!(becomes(|| client.create(topic).is_ok()));
        let records = batch(&[topic.as_bytes().to_vec()], None);
        assert_eq!(client.produce(topic, 0, records).unwrap(), (0, 0));
    }
    all_are_there(&mut client);
}
