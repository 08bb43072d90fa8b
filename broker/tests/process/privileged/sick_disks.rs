//! Cluster nodes whose ext4 file systems, on loop devices, fill up, hang or suffer bit rot.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::{ElectLeadersRequest, MetadataRequest, ProduceRequest};

use super::require_root;
use crate::commands::run_ok;
use crate::harness::{Broker, batch, eventually, produce_request};
use crate::http::get;
use crate::metrics::MetricsPage;
use crate::moves::{await_replicas, cluster_command, connect_any, create_on, partition};
use crate::trio::{COMBINED, TestCluster};

/// A file system on a loop device, gone when dropped.
pub(super) struct LoopDisk {
    image: PathBuf,
    pub(super) mounted: PathBuf,
    _directory: tempfile::TempDir,
}

fn run(program: &str, options: &[&str], paths: &[&Path]) {
    let output = Command::new(program).args(options).args(paths).output();
    let output =
        output.unwrap_or_else(|_| panic!("this test needs {program}; run `scripts/setup.sh test`"));
    assert!(
        output.status.success(),
        "{program}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}

impl LoopDisk {
    fn mount() -> Self {
        Self::with_size(96 << 20)
    }

    pub(super) fn with_size(bytes: u64) -> Self {
        require_root("to mount a loop device");
        let directory = tempfile::tempdir().unwrap();
        let [image, mounted] = ["image", "mounted"].map(|name| directory.path().join(name));
        File::create(&image).unwrap().set_len(bytes).unwrap();
        fs::create_dir(&mounted).unwrap();

        run("mkfs.ext4", &["-q", "-m", "0", "-b", "4096"], &[&image]);
        run("mount", &["-o", "loop"], &[&image, &mounted]);
        Self {
            image,
            mounted,
            _directory: directory,
        }
    }

    /// Takes every block that is free.
    fn fill(&self) {
        let mut options = File::options();
        let ballast = options
            .create(true)
            .append(true)
            .open(self.mounted.join("ballast"));
        let mut ballast = ballast.unwrap();
        for bytes in [1 << 20, 4 << 10] {
            let block = vec![0; bytes];
            while ballast.write_all(&block).is_ok() {}
            ballast.sync_all().unwrap();
        }
    }

    fn make_room(&self) {
        fs::remove_file(self.mounted.join("ballast")).unwrap();
    }

    /// Flips a bit on the device wherever it has this text. The page cache keeps what it has.
    fn rot(&self, text: &str) {
        run("sync", &["--file-system"], &[&self.mounted]);
        let mut grep = Command::new("grep");
        grep.args(["--text", "--only-matching", "--byte-offset", text]);
        let found = grep
            .env("LC_ALL", "C")
            .arg(&self.image)
            .output()
            .unwrap()
            .stdout;

        let image = File::options().write(true).open(&self.image).unwrap();
        for line in String::from_utf8(found).unwrap().lines() {
            let position = line.split_once(':').unwrap().0.parse().unwrap();
            image
                .write_all_at(&[text.as_bytes()[0] ^ 1], position)
                .unwrap();
        }
    }

    /// Every write waits until the result is dropped.
    fn hang(&self) -> Hanging<'_> {
        run("fsfreeze", &["--freeze"], &[&self.mounted]);
        Hanging(self)
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        let _unmounted = Command::new("umount").arg("-l").arg(&self.mounted).status();
    }
}

struct Hanging<'a>(&'a LoopDisk);

impl Drop for Hanging<'_> {
    fn drop(&mut self) {
        let mut thaw = Command::new("fsfreeze");
        let _thawed = thaw.arg("--unfreeze").arg(&self.0.mounted).status();
    }
}

/// Three nodes, each on a disk of its own, and what they have acknowledged.
struct Nodes {
    cluster: TestCluster,
    disks: [LoopDisk; 3],
    acknowledged: Vec<(String, i64, Vec<u8>)>,
}

impl Nodes {
    fn start() -> Self {
        let disks = [(); 3].map(|()| LoopDisk::mount());
        let mut cluster =
            TestCluster::with_roles(&[COMBINED; 3], "controller.quorum.voters", |id| {
                format!("{id}@")
            });
        for (settings, disk) in cluster.settings.iter_mut().zip(&disks) {
            settings.0 = disk.mounted.join("data");
        }
        cluster.start_missing();
        Self {
            cluster,
            disks,
            acknowledged: Vec::new(),
        }
    }

    fn controller(&self) -> usize {
        let request = MetadataRequest {
            topics: Some(Vec::new()),
            ..MetadataRequest::default()
        };
        let mut controller = 0;
        assert!(eventually(|| {
            controller = connect_any(&self.cluster)
                .call(&request, 9)
                .unwrap()
                .controller_id;
            controller > 0
        }));
        usize::try_from(controller - 1).unwrap()
    }

    /// Creates topics whose replica on the node `faulty` leads or follows, with two and with three
    /// replicas.
    fn create_around(&self, faulty: usize) -> [&'static str; 4] {
        let [faulty, next, last] =
            [0, 1, 2].map(|step| i32::try_from((faulty + step) % 3).unwrap() + 1);
        let topics: [(_, &[i32]); 4] = [
            ("t", &[faulty, next, last]),
            ("follows", &[next, last, faulty]),
            ("pair-leads", &[faulty, next]),
            ("pair-follows", &[last, faulty]),
        ];
        for (topic, brokers) in topics {
            create_on(&self.cluster, topic, brokers);
            // On a slow disk, the preferred replica can lose the first election.
            assert!(eventually(|| {
                let mut client = connect_any(&self.cluster);
                let leader = client.leader_and_epoch(topic).map(|(leader, _)| leader);
                if leader.is_some_and(|leader| leader != brokers[0]) {
                    let preferred = ElectLeadersRequest {
                        topic_partitions: None,
                        ..ElectLeadersRequest::default()
                    };
                    client.call(&preferred, 2).unwrap();
                }
                leader == Some(brokers[0])
            }));
        }
        topics.map(|(topic, _)| topic)
    }
}

/// Sends a record of 60 kB to a node, and returns the error code.
fn produce(node: &Broker, topic: &str, acknowledged: &mut Vec<(String, i64, Vec<u8>)>) -> i16 {
    let value = format!("{:060000}", acknowledged.len()).into_bytes();
    let request = ProduceRequest {
        timeout_ms: 200,
        ..produce_request(topic, 0, batch(std::slice::from_ref(&value), None))
    };

    let response = node.connect().call(&request, 9).unwrap();
    let response = &response.responses[0].partition_responses[0];
    if response.error_code == 0 {
        acknowledged.push((topic.to_owned(), response.base_offset, value));
    }
    response.error_code
}

/// Writes to each topic until one of these nodes acknowledges.
fn write(
    cluster: &TestCluster,
    nodes: &[usize],
    topics: &[&str],
    acknowledged: &mut Vec<(String, i64, Vec<u8>)>,
) {
    for topic in topics {
        let is_written = eventually(|| {
            nodes
                .iter()
                .any(|&node| produce(cluster.node(node), topic, acknowledged) == 0)
        });
        assert!(is_written, "{topic}: {}", cluster.node(nodes[0]).log());
    }
}

fn assert_kept(cluster: &TestCluster, acknowledged: &[(String, i64, Vec<u8>)]) {
    for (topic, offset, value) in acknowledged {
        let is_kept = eventually(|| {
            let mut read = cluster
                .running
                .iter()
                .flatten()
                .filter_map(|node| node.connect().read_some(topic, 0, *offset).ok());
            read.any(|records| {
                records
                    .iter()
                    .any(|record| (&record.0, &record.1) == (offset, value))
            })
        });
        assert!(is_kept, "{topic} at {offset}");
    }
}

fn await_health(cluster: &TestCluster, expected: &str) {
    let mut health = String::new();
    let is_reported = eventually(|| {
        health = cluster_command(cluster, &["health"]);
        health.contains(expected)
    });
    assert!(is_reported, "{health}");
}

#[test]
fn controller_with_a_full_disk_leaves_leadership_and_isr() {
    steps_aside_with_a_full_disk(0);
}

#[test]
fn other_node_with_a_full_disk_leaves_leadership_and_isr() {
    steps_aside_with_a_full_disk(1);
}

/// `distance` is the faulty node's index relative to the controller.
fn steps_aside_with_a_full_disk(distance: usize) {
    let mut nodes = Nodes::start();
    let faulty = (nodes.controller() + distance) % 3;
    let (topics, others) = (
        nodes.create_around(faulty),
        [(faulty + 1) % 3, (faulty + 2) % 3],
    );
    create_on(
        &nodes.cluster,
        "alone",
        &[i32::try_from(faulty).unwrap() + 1],
    );
    write(&nodes.cluster, &[0, 1, 2], &topics, &mut nodes.acknowledged);
    write(
        &nodes.cluster,
        &[faulty],
        &["alone"],
        &mut nodes.acknowledged,
    );

    nodes.disks[faulty].fill();
    await_health(
        &nodes.cluster,
        &format!("node {} cannot write: its disk is full", faulty + 1),
    );
    write(&nodes.cluster, &others, &topics, &mut nodes.acknowledged);
    assert!(eventually(|| others.contains(&nodes.controller())));
    assert!(eventually(|| partition(&nodes.cluster)
        .unwrap()
        .isr_nodes
        .len()
        == 2));

    let full = nodes.cluster.node(faulty);
    let refused = produce(full, "alone", &mut nodes.acknowledged);
    assert_eq!(refused, ErrorCode::KafkaStorageError.code());
    let ready =
        crate::metrics::http_request(full, "GET /readyz HTTP/1.1\r\nConnection: close\r\n\r\n");
    assert!(
        ready.starts_with("HTTP/1.1 503") && ready.contains("its disk is full"),
        "{ready}"
    );
    get(full, "/readyz?exclude=full-disk").assert(200, "its disk is full");
    get(full, "/metrics").assert(200, "thalweg_problems{kind=\"cannot_write\"} 1");
    get(full, "/api/v1/cluster").assert(200, "cannot write: its disk is full");
    assert_kept(&nodes.cluster, &nodes.acknowledged);

    nodes.disks[faulty].make_room();
    await_health(&nodes.cluster, "exit status: 0");
    write(
        &nodes.cluster,
        &[faulty],
        &["alone"],
        &mut nodes.acknowledged,
    );
    assert_kept(&nodes.cluster, &nodes.acknowledged);
}

#[test]
fn controller_with_a_hung_disk_leaves_leadership_and_isr() {
    steps_aside_with_a_hung_disk(0);
}

#[test]
fn other_node_with_a_hung_disk_leaves_leadership_and_isr() {
    steps_aside_with_a_hung_disk(1);
}

fn steps_aside_with_a_hung_disk(distance: usize) {
    let mut nodes = Nodes::start();
    let faulty = (nodes.controller() + distance) % 3;
    let (topics, others) = (
        nodes.create_around(faulty),
        [(faulty + 1) % 3, (faulty + 2) % 3],
    );
    create_on(
        &nodes.cluster,
        "alone",
        &[i32::try_from(faulty).unwrap() + 1],
    );
    write(&nodes.cluster, &[0, 1, 2], &topics, &mut nodes.acknowledged);
    write(
        &nodes.cluster,
        &[faulty],
        &["alone"],
        &mut nodes.acknowledged,
    );

    let hanging = nodes.disks[faulty].hang();
    let following = ["follows", "pair-follows"];
    write(&nodes.cluster, &others, &following, &mut nodes.acknowledged);
    write(&nodes.cluster, &others, &topics, &mut nodes.acknowledged);
    run_ok(
        nodes.cluster.node(others[0]),
        &["topic", "create", "new", "-r", "1", "-p", "1"],
        b"",
    );

    // An only replica can do nothing but wait for its disk.
    let (mut waiting, value) = (nodes.cluster.node(faulty).connect(), b"waits".to_vec());
    let request = produce_request("alone", 0, batch(std::slice::from_ref(&value), None));
    waiting.send(&request, 9).unwrap();
    drop(hanging);
    let response = waiting.receive_response::<ProduceRequest>(9).unwrap();
    let response = &response.responses[0].partition_responses[0];
    assert_eq!(response.error_code, 0);
    nodes
        .acknowledged
        .push(("alone".to_owned(), response.base_offset, value));
    assert_kept(&nodes.cluster, &nodes.acknowledged);
}

/// Waits until a node has written nothing for 3 s, by which time a new cluster has settled.
fn await_idle_journal(node: &Broker) {
    let state = || {
        let page = MetricsPage::scrape(node);
        ["write_seconds_count", "blocks_in_flight"]
            .map(|name| page.count(&format!("thalweg_journal_{name}")))
    };
    assert!(eventually(|| {
        let before = state();
        std::thread::sleep(Duration::from_secs(3));
        before[1] == 0 && state() == before
    }));
}

#[test]
fn node_blocked_on_its_disk_disconnects_its_clients() {
    crate::platforms::use_linux_calls();
    let mut nodes = Nodes::start();
    create_on(&nodes.cluster, "t", &[1, 2, 3]);
    // A leader that is still taking over would refuse the record below, and never touch its disk.
    await_replicas(&nodes.cluster, &[1, 2, 3]);
    assert!(nodes.cluster.records().is_empty());
    let faulty = nodes.cluster.await_leader();
    let mut idle = nodes.cluster.node(faulty).connect();
    idle.call(&MetadataRequest::default(), 9).unwrap();

    // Behind a journal write that hangs, the record would wait without blocking anything.
    await_idle_journal(nodes.cluster.node(faulty));

    // The first record of a partition makes its directory, on the shard thread.
    let hanging = nodes.disks[faulty].hang();
    assert!(!nodes.cluster.settings[faulty].0.join("t-0").exists());
    let request = produce_request("t", 0, batch(&[b"first".to_vec()], None));
    let mut producer = nodes.cluster.node(faulty).connect();
    producer.send(&request, 9).unwrap();
    assert_eq!(
        idle.receive_frame().unwrap_err().kind(),
        ErrorKind::UnexpectedEof
    );
    let again = nodes.cluster.node(faulty).connect().receive_frame();
    assert_eq!(again.unwrap_err().kind(), ErrorKind::UnexpectedEof);

    let others = [(faulty + 1) % 3, (faulty + 2) % 3];
    write(&nodes.cluster, &others, &["t"], &mut nodes.acknowledged);
    drop(hanging);
    await_replicas(&nodes.cluster, &[1, 2, 3]);
    assert_kept(&nodes.cluster, &nodes.acknowledged);
}

#[test]
fn the_scrub_finds_damage_beneath_the_page_cache() {
    crate::platforms::use_linux_calls();
    let mut nodes = Nodes::start();
    create_on(&nodes.cluster, "t", &[1, 2, 3]);
    let value = "a record that rots on one disk";
    let records = batch(&[value.into()], None);
    let mut leader = nodes.cluster.node(nodes.cluster.await_leader()).connect();
    assert_eq!(leader.produce("t", 0, records).unwrap().0, 0);
    await_replicas(&nodes.cluster, &[1, 2, 3]);

    // A shutdown writes the segments.
    for node in 0..3 {
        assert!(
            nodes.cluster.running[node]
                .take()
                .unwrap()
                .terminate()
                .success()
        );
    }
    nodes.cluster.start_missing();
    let segment = nodes.cluster.settings[0]
        .0
        .join("t-0/00000000000000000000.log");
    let intact = fs::read(&segment).unwrap();
    nodes.disks[0].rot(value);

    let node = nodes.cluster.node(0);
    let is_repaired = eventually(|| node.log().contains("the replica in t-0 was repaired"));
    assert!(is_repaired, "{}", node.log());
    assert_eq!(fs::read(&segment).unwrap(), intact);
}

#[test]
fn deletion_and_retention_free_space_when_all_disks_are_full() {
    let mut nodes = Nodes::start();
    let topics = ["t", "deleted", "expired"];
    for topic in topics {
        create_on(&nodes.cluster, topic, &[1, 2, 3]);
    }
    let mut dropped = Vec::new();
    // More than the 7 MB that a node wants free before it accepts producers again.
    for _ in 0..170 {
        write(&nodes.cluster, &[0, 1, 2], &topics[1..], &mut dropped);
    }

    let remedies = [
        "topic delete deleted --yes",
        "topic alter expired --set retention.ms=1 --yes",
    ];
    for remedy in remedies {
        write(&nodes.cluster, &[0, 1, 2], &["t"], &mut nodes.acknowledged);
        for (node, disk) in nodes.disks.iter().enumerate() {
            disk.fill();

            await_health(&nodes.cluster, &format!("node {} cannot write", node + 1));
        }
        assert_ne!(
            connect_any(&nodes.cluster)
                .produce("t", 0, batch(&[vec![0]], None))
                .unwrap()
                .0,
            0
        );
        assert_kept(&nodes.cluster, &nodes.acknowledged);

        run_ok(
            nodes.cluster.node(0),
            &remedy.split(' ').collect::<Vec<_>>(),
            b"",
        );
        await_health(&nodes.cluster, "exit status: 0");
    }

    write(&nodes.cluster, &[0, 1, 2], &["t"], &mut nodes.acknowledged);
    await_replicas(&nodes.cluster, &[1, 2, 3]);
    assert_kept(&nodes.cluster, &nodes.acknowledged);
    for node in nodes.cluster.running.iter().flatten() {
        assert!(
            node.log().matches("will be retried").count() < 10,
            "{}",
            node.log()
        );
    }
}

#[test]
fn deletion_frees_space_after_a_start_on_a_full_disk() {
    let disk = LoopDisk::mount();
    let data = disk.mounted.join("data");
    let mut broker = Broker::start(&data);
    let mut acknowledged = Vec::new();
    for (topic, count) in [("deleted", 170), ("t", 1)] {
        broker.connect().create_topic(topic).unwrap();
        acknowledged.clear();
        for _ in 0..count {
            assert!(eventually(
                || produce(&broker, topic, &mut acknowledged) == 0
            ));
        }
    }

    // Another program takes the reserve, which is free while the node is down.
    assert!(broker.terminate().success());
    disk.fill();
    let broker = Broker::start(&data);
    assert!(eventually(|| get(&broker, "/readyz").status == 503));

    run_ok(&broker, &["topic", "delete", "deleted", "--yes"], b"");
    assert!(
        eventually(|| !data.join("deleted-0").exists()),
        "{}",
        broker.log()
    );
    let kept = broker.connect().read_all("t", 0).unwrap();
    assert!(kept.contains(&(acknowledged[0].1, acknowledged[0].2.clone())));
}
