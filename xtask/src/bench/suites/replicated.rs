//! Three nodes of Apache Kafka and of Thalweg, under the same load on topics with three replicas.

use anyhow::Result;

use super::{Entry, Suite};
use crate::bench::deployment::Topology;
use crate::bench::scenario::{ROUNDS, Scenario, Work};
use crate::bench::session::{BOTH_MODES, Session};
use crate::bench::workload::{REPLICAS, SMALL_BATCHES, Workload};

pub(super) const SUITE: Suite = Suite {
    name: "replicated",
    title: "Three replicas",
    method: include_str!("replicated.md"),
    is_charted: true,
    scenarios: || {
        let loads = LOADS.map(|load| Entry::new(load.name, load.description));
        let all = loads
            .into_iter()
            .chain(WORKLOADS.map(|workload| workload.entry()));
        Vec::from_iter(all.map(|entry| entry.on_request_if(&["replicated-latency"])))
    },
    run,
};

const MEGABYTES: u64 = 1000;
const WORKLOADS: [Workload; 2] = [REPLICAS, SMALL_BATCHES];

/// Many partitions that get little.
pub(super) const SPARSE: Scenario = Scenario {
    name: "sparse",
    description: "franz-go writes a record of 100 B a second to each of 1,000 partitions with three \
            replicas, with the Java client's linger time of 5 ms",
    partitions: 1000,
    thalweg: &[],
    work: Work::BenchLoad {
        command: "trickle",
        flags: &["--size=100", "--rate=1e5"],
    },
};

const LOADS: [Scenario; 5] = [
    Scenario {
        name: "latency",
        description: "End-to-end latency at 500 batches of 10 KiB a second, in an open loop",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "latency",
            flags: &["--size=10240", "--rate=5.12e6"],
        },
    },
    Scenario {
        name: "replicated-java-16",
        description: "Kafka's producer with its default settings",
        partitions: 16,
        thalweg: &[],
        work: Work::JavaProduce {
            records: 500_000,
            size: 1024,
        },
    },
    Scenario {
        name: "replicated-16",
        description: "franz-go with 16 KiB batches",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "produce",
            flags: &[],
        },
    },
    Scenario {
        name: "replicated-latency",
        description: "End-to-end latency at 10 MB/s in an open loop",
        partitions: 16,
        thalweg: &[],
        work: Work::BenchLoad {
            command: "latency",
            flags: &["--rate=10e6"],
        },
    },
    SPARSE,
];

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    let contenders = session.contenders(&BOTH_MODES)?;
    let systems = session.start_all(&contenders, Topology::Three)?;
    for workload in WORKLOADS.iter().filter(|load| names.contains(&load.name)) {
        session.record(workload.sized(session, MEGABYTES).compare(&systems)?)?;
    }
    // Latency comes last, because its few requests would take very long to warm a JVM up.
    for load in LOADS.iter().rev().filter(|load| names.contains(&load.name)) {
        session.record(load.compare(session, &systems, ROUNDS)?)?;
    }
    Ok(())
}
