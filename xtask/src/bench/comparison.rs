//! Alternating rounds of one scenario on several systems, and the figures that they give.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};

use super::deployment::Deployment;
use super::measure::{Measured, Metric};
use super::options::Options;
use super::page::{figure, range};
use super::statistics::median;
use crate::stopwatch::Stopwatch;

/// A JVM is warm when its compilers take less than this share of a run's CPU time.
const WARM_COMPILER_PERCENT: f64 = 5.0;
/// Thread pools below this share of the CPU time are not listed.
const LISTED_PERCENT_MIN: f64 = 2.0;
const MISSING: &str = "–";

/// The runs of one system in one scenario.
#[derive(Debug)]
pub(super) struct Series {
    pub(super) label: String,
    runs: Vec<Measured>,
}

/// Warms up each system, then runs them in alternating order. `run` gets a system's index and a name for the round.
pub(super) fn alternate(
    scenario: &str,
    systems: &[Deployment],
    options: &Options,
    mut run: impl FnMut(usize, &str) -> Result<Measured>,
) -> Result<Vec<Series>> {
    let mut logged = |index: usize, round: String| -> Result<Measured> {
        let name = format!("{scenario}, {}, {round}", systems[index].label);
        let measured = run(index, &round).with_context(|| name.clone())?;
        let of = |metric| {
            measured
                .sample
                .get(&metric)
                .map_or_else(|| MISSING.to_owned(), |&value| figure(value))
        };
        let (rate, cpu) = (
            of(Metric::MegabytesPerSecond),
            of(Metric::CpuSecondsPerGigabyte),
        );
        eprintln!("{name}: {rate} MB/s, {cpu} CPU-s/GB");
        Ok(measured)
    };
    let mut all = Vec::new();
    for (index, system) in systems.iter().enumerate() {
        // The nodes share the cores, so three need three times as long.
        let limit = Duration::from_secs(options.warm_up * u64::try_from(system.pids.len())?);
        let started = Stopwatch::start();
        for attempt in 1.. {
            let sample = logged(index, format!("warm-up-{attempt}"))?.sample;
            let is_warm = sample
                .get(&Metric::CompilerPercent)
                .is_none_or(|&share| share < WARM_COMPILER_PERCENT);
            if is_warm || started.elapsed() >= limit {
                break;
            }
        }
        all.push(Series {
            label: system.label.clone(),
            runs: Vec::new(),
        });
    }
    let mut order: Vec<usize> = (0..systems.len()).collect();
    for round in 1..=options.rounds {
        for &index in &order {
            all[index]
                .runs
                .push(logged(index, format!("round-{round}"))?);
        }
        order.reverse();
    }
    Ok(all)
}

impl Series {
    /// The median over the rounds.
    pub(super) fn median(&self, metric: Metric) -> String {
        let values = self.values(metric);
        if values.is_empty() {
            return MISSING.to_owned();
        }
        figure(median(&values))
    }

    /// The median with the lowest and the highest value.
    pub(super) fn range(&self, metric: Metric) -> String {
        range(&self.values(metric))
    }

    /// The ratio to another system, taken within each round.
    pub(super) fn ratio(&self, baseline: &Self, metric: Metric) -> String {
        let pairs = self.values(metric).into_iter().zip(baseline.values(metric));
        range(
            &pairs
                .map(|(above, below)| above / below)
                .collect::<Vec<_>>(),
        )
    }

    /// The thread pools with their shares of the CPU time, the largest first.
    pub(super) fn pools(&self) -> String {
        let mut pools = BTreeMap::<String, f64>::new();
        for (name, seconds) in self.runs.iter().flat_map(|run| run.threads.by_name()) {
            *pools.entry(name).or_default() += seconds;
        }
        let total: f64 = pools.values().sum();
        let mut shares: Vec<_> = pools
            .iter()
            .map(|(name, seconds)| (name, 100.0 * seconds / total))
            .collect();
        shares.retain(|&(_, share)| share >= LISTED_PERCENT_MIN);
        shares.sort_by(|a, b| b.1.total_cmp(&a.1));
        let listed = shares
            .iter()
            .map(|(name, share)| format!("`{name}` {share:.0}"));
        listed.collect::<Vec<_>>().join(", ")
    }

    fn values(&self, metric: Metric) -> Vec<f64> {
        let values = self.runs.iter().filter_map(|run| run.sample.get(&metric));
        values.copied().collect()
    }
}
