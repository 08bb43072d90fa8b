//! The suite that compares a build with an older one, to detect performance regressions.

use anyhow::Result;

use super::replicated::SPARSE;
use super::{Entry, Suite};
use crate::bench::deployment::Topology;
use crate::bench::options::Subject;
use crate::bench::scenario::{self, Scenario, Work};
use crate::bench::session::Session;
use crate::bench::workload::{PLAIN, Run, SMALL_BATCHES};

pub(in crate::bench) const SUITE: Suite = Suite {
    name: "builds",
    title: "Beside an older build",
    method: include_str!("builds.md"),
    is_charted: false,
    scenarios: || {
        let [latency, sparse] =
            [LATENCY, SPARSE].map(|load| Entry::new(load.name, load.description));
        vec![latency, PLAIN.entry(), sparse, SMALL_BATCHES.entry()]
    },
    run,
};

/// The differences are small, so they need more rounds than a comparison with Kafka.
const ROUNDS: u32 = 9;
const MEGABYTES: u64 = 1000;

const LATENCY: Scenario = Scenario {
    name: "latency",
    description: "End-to-end latency with franz-go at 1 MB/s in an open loop: 1 KiB records, 16 partitions",
    partitions: 16,
    thalweg: &[],
    work: Work::BenchLoad {
        command: "latency",
        flags: &["--rate=1e6"],
    },
};

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    let contenders = session.contenders(&[Subject::Before, Subject::Thalweg])?;
    let systems = session.start_all(&contenders, Topology::Single)?;
    if names.contains(&LATENCY.name) {
        session.record(LATENCY.compare(session, &systems, ROUNDS)?)?;
    }
    if names.contains(&PLAIN.name) {
        let run = Run {
            rounds: ROUNDS,
            ..PLAIN.sized(session, MEGABYTES)
        };
        session.record(run.compare(&systems)?)?;
    }
    drop(systems);

    let systems = session.start_all(&contenders, Topology::Three)?;
    if names.contains(&SPARSE.name) {
        session.record(SPARSE.compare(session, &systems, scenario::ROUNDS)?)?;
    }
    if names.contains(&SMALL_BATCHES.name) {
        session.record(SMALL_BATCHES.sized(session, MEGABYTES).compare(&systems)?)?;
    }
    Ok(())
}
