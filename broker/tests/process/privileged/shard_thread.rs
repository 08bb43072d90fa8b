//! The system calls of the shard thread, and what the cluster does if they are slow or never end.

use std::fs;

use thalweg_wire::Str;
use thalweg_wire::messages::ListOffsetsRequest;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::syscalls::SyscallFault;
use crate::cold_reads::{PARTITIONS, append, evict, fetch};
use crate::harness::{Broker, THREADS, batch, eventually};
use crate::metrics::MetricsPage;
use crate::noisy::{create_topics, disturbances};
use crate::trio::{COMBINED, TestCluster, create};

#[test]
fn cold_reads_make_no_blocking_call_on_the_shard_thread() {
    const END: i64 = 20;
    crate::platforms::use_linux_calls();
    // The system's temporary folder may be in memory.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (data, trace) = (dir.path().join("data"), dir.path().join("trace"));
    let settings = [
        &*format!("{THREADS}=0"),
        &*format!("num.partitions={PARTITIONS}"),
        "thalweg.scrub.bytes.per.second=0",
        "log.message.timestamp.type=LogAppendTime",
    ];
    let mut broker = Broker::start_with(&data, &settings);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    (0..END).for_each(|offset| append(&mut client, offset));
    assert!(broker.terminate().success());
    let broker = Broker::start_with(&data, &settings);
    let mut client = broker.connect();

    let calls = "trace=openat,read,pread64,preadv,preadv2,pwrite64,pwritev,fsync,fdatasync";
    let strace = SyscallFault::on_shard_thread(
        &broker,
        &["-y", "-s0", "-e", calls, "-o", trace.to_str().unwrap()],
    );
    let mut offsets = [0; PARTITIONS as usize];
    while offsets != [END; PARTITIONS as usize] {
        evict(&data);
        fetch(&mut client, &mut offsets, 7);
    }
    evict(&data);
    let by_time = |partition_index| ListOffsetsPartition {
        partition_index,
        timestamp: 1,
        ..ListOffsetsPartition::default()
    };
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: Str::from("t"),
            partitions: (0..PARTITIONS).map(by_time).collect(),
        }],
        ..ListOffsetsRequest::default()
    };
    let found = client
        .call(&request, 5)
        .unwrap()
        .topics
        .remove(0)
        .partitions;
    assert!(
        found.iter().all(|it| (it.error_code, it.offset) == (0, 0)),
        "{found:?}"
    );
    drop(strace);

    let trace = fs::read_to_string(trace).unwrap();
    let on_partitions = trace.lines().filter(|call| call.contains("/data/t-"));
    let (cached, blocking): (Vec<_>, Vec<_>) =
        on_partitions.partition(|call| call.contains("RWF_NOWAIT"));
    assert_eq!(blocking, [""; 0]);
    assert!(cached.len() > 4 * PARTITIONS as usize, "{trace}");
}

#[test]
fn a_long_step_keeps_the_leadership_and_a_stuck_thread_loses_it() {
    crate::platforms::use_linux_calls();
    let cluster = TestCluster::start_roles(&[COMBINED; 3]);
    create(&mut cluster.node(0).connect());
    let index = cluster.await_leader();
    let (leader, other) = (cluster.node(index), cluster.node((index + 1) % 3));
    let (before, first) = (
        disturbances(&cluster),
        leader.connect().leader_and_epoch("t").unwrap(),
    );

    // The node looks for the directories of its 100 new replicas in one step.
    let slow = SyscallFault::on_shard_thread(
        leader,
        &[
            "-e",
            "trace=openat",
            "-e",
            "inject=openat:delay_enter=9000:when=1..100",
        ],
    );
    create_topics(leader, 1, 300);
    drop(slow);
    let page = MetricsPage::scrape(leader);
    assert!(
        page.0.iter().any(
            |(name, &seconds)| name.starts_with("thalweg_shard_stall_seconds") && seconds > 0.7
        )
    );
    assert_eq!(
        leader
            .connect()
            .produce("t", 0, batch(&[vec![1]], None))
            .unwrap(),
        (0, 0)
    );
    assert_eq!(disturbances(&cluster), before);

    let stuck = SyscallFault::on_shard_thread(
        leader,
        &["-e", "inject=/^epoll_p?wait:delay_enter=600000000"],
    );
    assert!(eventually(|| other
        .connect()
        .leader_and_epoch("t")
        .is_some_and(|now| now.1 > first.1)));
    drop(stuck);
    let [elections, timeouts] = disturbances(&cluster);
    assert!(elections > before[0] && timeouts > before[1]);
}
