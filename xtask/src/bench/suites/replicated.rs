//! Three nodes of Apache Kafka and of Thalweg, under the same load on topics with three replicas.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{Entry, Suite};
use crate::bench::deployment::{Deployment, Topology};
use crate::bench::options::Subject;
use crate::bench::outcome::Outcome;
use crate::bench::rounds::Rounds;
use crate::bench::scenario::{ROUNDS, Scenario, Work};
use crate::bench::session::{BOTH_MODES, Session};
use crate::bench::slow_syncs::with_slow_syncs;
use crate::bench::workload::{REPLICAS, SMALL_BATCHES, Workload};

pub(super) const SUITE: Suite = Suite {
    name: "replicated",
    title: "Three replicas",
    method: include_str!("replicated.md"),
    is_charted: true,
    scenarios: || {
        let loads = LOADS.iter().chain([&YOUNG, &SLOW_SYNCS]);
        let all = loads
            .map(|load| Entry::new(load.name, load.description))
            .chain(WORKLOADS.map(|workload| workload.entry()));
        let on_request = ["replicated-latency", YOUNG.name, SLOW_SYNCS.name];
        Vec::from_iter(all.map(|entry| entry.on_request_if(&on_request)))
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

const LATENCY: Scenario = Scenario {
    name: "latency",
    description: "End-to-end latency at 500 batches of 10 KiB a second, in an open loop",
    partitions: 16,
    thalweg: &[],
    work: Work::BenchLoad {
        command: "latency",
        flags: &["--size=10240", "--rate=5.12e6"],
    },
};

const YOUNG: Scenario = Scenario {
    name: "young-cluster",
    description: "End-to-end latency at 500 batches of 10 KiB a second, in the first minute of a new \
            cluster of Thalweg, whose journals still grow",
    work: Work::BenchLoad {
        command: "latency",
        flags: &["--size=10240", "--rate=5.12e6", "--seconds=60"],
    },
    ..LATENCY
};

const SYNC_DELAY: Duration = Duration::from_millis(4);
const SLOW_SYNCS: Scenario = Scenario {
    name: "slow-syncs",
    description: "End-to-end latency at 500 batches of 10 KiB a second, while `strace` adds 4 ms to each \
            write of Thalweg's journal",
    ..LATENCY
};

const LOADS: [Scenario; 5] = [
    LATENCY,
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
    if names.contains(&YOUNG.name) {
        session.record(on_new_clusters(session)?)?;
    }
    if names.contains(&SLOW_SYNCS.name) {
        session.record(on_slow_disks(session)?)?;
    }
    if names
        .iter()
        .all(|name| [YOUNG.name, SLOW_SYNCS.name].contains(name))
    {
        return Ok(());
    }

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

fn on_new_clusters(session: &Session<'_>) -> Result<Outcome> {
    let contenders = session.contenders(&[Subject::Thalweg])?;
    let labels = contenders.iter().map(|it| it.label.clone());
    Rounds::new(session, YOUNG.name, 3).alternate(labels, |index, round| {
        let mut system = session.prepare(index, &contenders[index], Topology::Three)?;
        system.start()?;
        system.settle()?;
        YOUNG.run_once(session, &system, round)
    })
}

fn on_slow_disks(session: &Session<'_>) -> Result<Outcome> {
    let contenders = session.contenders(&[Subject::Thalweg])?;
    ensure!(
        contenders.iter().all(|it| it.binary.is_some()),
        "Kafka has no journal whose writes could be delayed"
    );
    let systems = session.start_all(&contenders, Topology::Three)?;
    let nodes = Vec::from_iter(systems.iter().flat_map(Deployment::pids));
    with_slow_syncs(&nodes, SYNC_DELAY, || {
        SLOW_SYNCS.compare(session, &systems, ROUNDS)
    })
}
