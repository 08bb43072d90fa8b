//! Production loads on Apache Kafka and Thalweg.

use anyhow::Result;

use super::Suite;
use crate::bench::deployment::Topology;
use crate::bench::session::{BOTH_MODES, Session};
use crate::bench::workload::{GROUPS, PLAIN, Phase, REPLICAS, TLS, Workload, ZSTD};

pub(super) const SUITE: Suite = Suite {
    name: "workloads",
    title: "Production workloads",
    method: include_str!("workloads.md"),
    is_charted: true,
    scenarios: || {
        Vec::from(WORKLOADS.map(|workload| workload.entry().on_request_if(&[REPLICAS.name])))
    },
    run,
};

const MEGABYTES: u64 = 1000;

const CONNECTIONS: Workload = Workload {
    name: "connections",
    description: "Writes on 2,000 connections, each with one request of ten 100 B records in flight",
    percent: 10,
    record_bytes: 100,
    flags: &[
        "--connections=2000",
        "--batch=1080",
        "--spread=1",
        "--inflight=1",
    ],
    ..PLAIN
};

const CONNECTIONS_200: Workload = Workload {
    name: "connections-200",
    description: "Writes on 200 connections, each with one request of ten 100 B records in flight",
    flags: &[
        "--connections=200",
        "--batch=1080",
        "--spread=1",
        "--inflight=1",
        "--timed",
    ],
    ..CONNECTIONS
};

const WORKLOADS: [Workload; 15] = [
    PLAIN,
    Workload {
        name: "small-records",
        description: "Uncompressed writes of 100 B records",
        record_bytes: 100,
        ..PLAIN
    },
    TLS,
    ZSTD,
    GROUPS,
    CONNECTIONS_200,
    Workload {
        name: "connections-200-secured",
        description: "The same through TLS 1.3 with SASL/PLAIN, topic ACLs and a quota that is not reached",
        topology: Topology::Secured,
        flags: &[
            "--connections=200",
            "--batch=1080",
            "--spread=1",
            "--inflight=1",
            "--timed",
            "--quota=1e11",
        ],
        ..CONNECTIONS_200
    },
    CONNECTIONS,
    Workload {
        name: "ordinary",
        description: "Writes to 96 partitions, with four batches of 16 KiB in each request",
        percent: 200,
        partitions: 96,
        flags: &["--spread=4"],
        ..PLAIN
    },
    Workload {
        name: "consumers-200",
        description: "200 consumers wait at the end of one partition each, while 5,000 batches of ten \
                100 B records are written in a second",
        percent: 3,
        record_bytes: 100,
        partitions: 200,
        flags: &["--batch=1080", "--spread=1", "--rate=5e6", "--split"],
        ..PLAIN
    },
    Workload {
        name: "share",
        description: "Writes, until a share group of four franz-go members has received them. The \
                figures count the data once",
        percent: 50,
        flags: &["--sharers=4"],
        ..PLAIN
    },
    Workload {
        name: "catch-up",
        description: "One read of a topic that was evicted from the page cache, during writes of \
                100 MB/s. The figures count the bytes read",
        phase: Phase::ColdRead,
        flags: &["--rate=100e6"],
        ..PLAIN
    },
    Workload {
        name: "resume",
        description: "A group reads a topic, commits and stops. After a backlog has been written and \
                synced, a new member reads it from the committed offsets",
        phase: Phase::Resume,
        percent: 200,
        ..PLAIN
    },
    Workload {
        name: "read-back",
        description: "The first read of a topic that has just been written, with the caches as the \
                writes left them",
        phase: Phase::Read,
        percent: 200,
        flags: &["--connections=0"],
        ..PLAIN
    },
    REPLICAS,
];

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    let contenders = session.contenders(&BOTH_MODES)?;
    let selected = WORKLOADS
        .iter()
        .filter(|workload| names.contains(&workload.name));
    let (three, single): (Vec<&Workload>, Vec<&Workload>) =
        selected.partition(|workload| workload.topology == Topology::Three);
    // All single-node scenarios share one start, so that Kafka's code stays compiled.
    for (topology, workloads) in [(Topology::Secured, single), (Topology::Three, three)] {
        if workloads.is_empty() {
            continue;
        }
        let systems = session.start_all(&contenders, topology)?;
        for workload in workloads {
            session.record(workload.sized(session, MEGABYTES).compare(&systems)?)?;
        }
    }
    Ok(())
}
