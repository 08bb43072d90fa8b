//! Faults of the host: a suspended process, exhausted file descriptors, a removed directory and
//! clock jumps. No acknowledged record is lost, and a node that cannot continue exits with an
//! error.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use thalweg_wire::messages::DeleteRecordsRequest;
use thalweg_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use crate::commands::run_ok;
use crate::faults::KAFKA_STORAGE_ERROR;
use crate::harness::{Broker, Client, batch, eventually};
use crate::http::get;
use crate::member::Member;
use crate::moves::{TrackedProducer, await_ready_with_isr, cluster_command, create_on};
use crate::moving_clock::moving_clock;
use crate::trio::{COMBINED, TestCluster};

pub(crate) fn start(overrides: &[&str]) -> (tempfile::TempDir, Broker) {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(dir.path(), overrides);
    broker.connect().create_topic("t").unwrap();
    (dir, broker)
}

pub(crate) type Records = BTreeMap<i64, Vec<u8>>;

/// Produces up to `max_records` numbered records, and stops at the first that is not acknowledged.
pub(crate) fn produce(client: &mut Client, acked: &mut Records, max_records: usize) {
    for _ in 0..max_records {
        let value = format!("{}", acked.len()).into_bytes();
        match client.produce("t", 0, batch(std::slice::from_ref(&value), None)) {
            Ok((0, base)) => assert!(acked.insert(base, value).is_none()),
            Ok(_) | Err(_) => return,
        }
    }
}

/// Asserts that the broker has every acknowledged record.
pub(crate) fn assert_kept(broker: &Broker, acked: &Records) {
    let found: Records = broker
        .connect()
        .read_all("t", 0)
        .unwrap()
        .into_iter()
        .collect();
    for (offset, value) in acked {
        assert_eq!(found.get(offset), Some(value), "{offset}");
    }
}

#[test]
fn suspended_process_resumes() {
    let (_dir, broker) = start(&[]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    produce(&mut client, &mut acked, 10);
    broker.signal("STOP");
    assert!(eventually(|| broker.is_stopped()));
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| produce(&mut client, &mut acked, 10));
        sleep(Duration::from_secs(1));
        assert!(!producer.is_finished(), "a stopped broker has responded");
        broker.signal("CONT");
    });
    assert_eq!(acked.len(), 20, "{}", broker.log());
    assert_kept(&broker, &acked);
}

#[test]
fn connection_limit_reserves_descriptors_for_files() {
    let (_dir, broker) = start(&[]);
    let (data, port) = broker.kill();
    let broker = Broker::start_limited(&data, port, "ulimit -n 200").unwrap();
    let mut client = broker.connect();
    let mut acked = Records::new();
    let connections: Vec<_> = (0..300).map(|_| broker.connect()).collect();
    produce(&mut client, &mut acked, 50);
    assert_eq!(acked.len(), 50, "{}", broker.log());
    client.create_topic("another").unwrap();
    assert!(eventually(|| broker
        .log()
        .contains("connection limit reached")));
    drop(connections);
    // New clients are served once others have disconnected.
    let mut late = broker.connect();
    produce(&mut late, &mut acked, 1);
    assert_eq!(acked.len(), 51, "{}", broker.log());
}

#[test]
fn a_follower_without_a_free_descriptor_continues_when_it_has_one() {
    let mut cluster = TestCluster::start_roles(&[COMBINED; 3]);
    let pid = Pid::from_raw(i32::try_from(cluster.node(2).pid()).unwrap());
    let maximum = getrlimit(Resource::Nofile).maximum;
    let limit = |current| prlimit(pid, Resource::Nofile, Rlimit { current, maximum }).unwrap();
    create_on(&cluster, "t", &[1, 2, 3]);
    create_on(&cluster, "gone", &[1, 2, 3]);
    let mut written = TrackedProducer::new(&cluster);

    // A deletion causes a checkpoint, which opens files.
    limit(Some(3));
    written.write(&cluster, 5);
    run_ok(cluster.node(0), &["topic", "delete", "gone", "--yes"], b"");
    let has_run_out = eventually(|| cluster.node(2).log().contains("this node cannot write"));
    assert!(has_run_out, "{}", cluster.node(2).log());

    limit(maximum);
    await_ready_with_isr(&cluster, 3);
    cluster.kill(0);
    written.write(&cluster, 5);
    assert_eq!(cluster.records(), written.values);
}

#[test]
fn a_leader_that_cannot_accept_connections_hands_over() {
    let cluster = TestCluster::start_roles(&[COMBINED; 3]);
    create_on(&cluster, "t", &[3, 1, 2]);
    let mut written = TrackedProducer::new(&cluster);
    written.write(&cluster, 1);
    assert!(eventually(|| {
        cluster_command(&cluster, &["rebalance"]);
        cluster.leader() == Some(2)
    }));

    let pid = Pid::from_raw(i32::try_from(cluster.node(2).pid()).unwrap());
    let maximum = getrlimit(Resource::Nofile).maximum;
    let limit = |current| prlimit(pid, Resource::Nofile, Rlimit { current, maximum }).unwrap();
    limit(Some(3));
    let _waiting = TcpStream::connect(("127.0.0.1", cluster.node(2).port)).unwrap();
    assert!(eventually(|| cluster
        .leader()
        .is_some_and(|leader| leader != 2)));
    written.write(&cluster, 5);
    let problem = "node 3 cannot accept connections";
    assert!(eventually(|| get(cluster.node(0), "/api/v1/cluster")
        .body
        .contains(problem)));

    limit(maximum);
    await_ready_with_isr(&cluster, 3);
    assert_eq!(cluster.records(), written.values);
    assert_eq!(
        cluster
            .node(2)
            .log()
            .matches("cannot accept a connection")
            .count(),
        1
    );
}

#[test]
fn removing_the_data_directory_stops_the_node() {
    let (dir, mut broker) = start(&[]);
    let mut client = broker.connect();
    let mut acked = Records::new();
    produce(&mut client, &mut acked, 10);
    fs::remove_dir_all(dir.path()).unwrap();
    let code = broker.wait_for_exit();
    let log = broker.log();
    assert_eq!(code, Some(1), "{log}");
    let path = dir.path().display().to_string();
    assert!(log.contains("stable storage failed"), "{log}");
    assert!(log.contains(&path), "{log}");
}

#[test]
fn removing_files_that_hold_the_only_copy_stops_the_node() {
    for name in ["journal", "meta.properties", "t-0"] {
        let (dir, mut broker) = start(&[]);
        let mut client = broker.connect();
        let mut acked = Records::new();
        produce(&mut client, &mut acked, 10);
        let path = dir.path().join(name);
        fs::remove_dir_all(&path)
            .or_else(|_| fs::remove_file(&path))
            .unwrap();
        if name == "journal" {
            produce(&mut client, &mut acked, 10);
            assert_eq!(acked.len(), 10, "a write to a deleted file is not durable");
        }

        let code = broker.wait_for_exit();
        let log = broker.log();
        assert_eq!(code, Some(1), "{name}: {log}");
        assert!(
            log.contains("was removed") || log.contains("was deleted"),
            "{log}"
        );
        assert!(!log.contains("are on disk"), "{log}");
    }
}

#[test]
fn delete_records_fails_unless_the_new_log_start_is_durable() {
    let (dir, broker) = start(&[]);
    let mut client = broker.connect();
    // So many entries that a checkpoint has to write their index, which a directory prevents.
    produce(&mut client, &mut Records::new(), 200);
    let obstacle = dir.path().join("t-0/00000000000000000000.raft");
    fs::create_dir(&obstacle).unwrap();
    let request = |timeout_ms| DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "t".into(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset: 150,
            }],
        }],
        timeout_ms,
    };
    let mut delete = |timeout_ms| {
        let response = client.call(&request(timeout_ms), 2).unwrap();
        let result = &response.topics[0].partitions[0];
        (result.error_code, result.low_watermark)
    };

    assert_eq!(delete(100), (KAFKA_STORAGE_ERROR, -1));
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(delete(60_000), (0, 150));
    let broker = Broker::start(&broker.kill().0);
    assert!(broker.connect().read_from("t", 0, 149).is_err());
    assert_eq!(broker.connect().read_from("t", 0, 150).unwrap().len(), 50);
}

#[test]
fn clock_jumps_lose_no_records_and_expire_no_sessions() {
    let (dir, broker) = start(&[]);
    let mut acked = Records::new();
    produce(&mut broker.connect(), &mut acked, 5);
    let (data, port) = broker.kill();
    let clock_dir = tempfile::tempdir().unwrap();
    let library = moving_clock(clock_dir.path());
    let offset_file = clock_dir.path().join("moved");
    fs::write(&offset_file, "0").unwrap();
    let (library, file) = (library.display(), offset_file.display());
    let setting = "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0";
    let line = format!("export LD_PRELOAD={library} MOVED_SECONDS_FILE={file} {setting}");
    let broker = Broker::start_limited(&data, port, &line).unwrap();
    let mut member = Member::new("steady", "t", 1);
    member.consume(port, |member| member.seen.acknowledged.get(&0) == Some(&5));

    // One hour forward, two hours back, then a day forward.
    for seconds in ["3600", "-3600", "86400"] {
        fs::write(&offset_file, seconds).unwrap();
        let before = acked.len();
        produce(&mut broker.connect(), &mut acked, 5);
        assert_eq!(acked.len(), before + 5, "{seconds}: {}", broker.log());
        let end = i64::try_from(acked.len()).unwrap();
        member.consume(port, |member| {
            member.seen.acknowledged.get(&0) == Some(&end)
        });
        assert_eq!(member.seen.joins, 1, "a clock jump expires no session");
        assert_kept(&broker, &acked);
    }

    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    assert_kept(&broker, &acked);
    drop(dir);
}
