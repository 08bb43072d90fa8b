//! The suite that shows within minutes whether a change has made either program more expensive.

mod broker;
mod worker;

use anyhow::Result;

use super::{Entry, Suite};
use crate::bench::metric::{Metric, Sample};
use crate::bench::outcome::Outcome;
use crate::bench::session::Session;
use crate::cargo;

pub(super) const SUITE: Suite = Suite {
    name: "short",
    title: "The short benchmark",
    method: include_str!("method.md"),
    is_charted: false,
    scenarios: || {
        let loads = broker::LOADS.map(|load| Entry::new(load.name, load.description));
        let jobs = worker::JOBS.map(|job| Entry::new(job.name, job.description));
        [&loads[..], &jobs].concat()
    },
    run,
};

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    cargo::run(&mut cargo::script("scripts/setup.sh valgrind"))?;
    for load in broker::LOADS.iter().filter(|it| names.contains(&it.name)) {
        load.compare(session)?;
    }
    let jobs = Vec::from_iter(worker::JOBS.iter().filter(|it| names.contains(&it.name)));
    if !jobs.is_empty() {
        worker::compare(session, &jobs)?;
    }
    Ok(())
}

/// The share of `records` that `--percent` asks for.
fn scaled(session: &Session<'_>, records: u64) -> u64 {
    (records * u64::from(session.options.percent)).div_ceil(100)
}

/// Records the native rounds, with each system's counts as figures of its first round.
fn record(session: &Session<'_>, mut outcome: Outcome, counts: Vec<Sample>) -> Result<()> {
    for (series, counts) in outcome.cases[0].series.iter_mut().zip(counts) {
        series.samples[0].extend(counts);
    }
    outcome.details = vec![Metric::CpuMicrosPerRecord];
    outcome
        .conditions
        .push(format!("size: {} %", session.options.percent));
    session.record(outcome)
}
