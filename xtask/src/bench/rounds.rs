//! Rounds of one scenario: the same load on every system in turn.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::deployment::Deployment;
use super::device;
use super::measure::Measured;
use super::metric::{Metric, Role};
use super::outcome::{Outcome, Series};
use super::report::figure;
use super::session::Session;
use super::statistics;
use super::thread_cpu::Threads;
use crate::stopwatch::Stopwatch;

/// A JVM is warm when its compilers take less than this share of a run's CPU time.
const WARM_COMPILER_PERCENT: f64 = 5.0;

/// The priority of a JVM's compilers during its warm-up.
const WARM_UP_NICENESS: i32 = -15;

/// The number of figures in a progress line.
const LOGGED_FIGURES: usize = 3;

/// The rounds of a scenario. Their `run` gets a system's index and a name for the round.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rounds<'a> {
    pub(super) session: &'a Session<'a>,
    pub(super) scenario: &'a str,
    pub(super) count: u32,
    pub(super) has_probes: bool,
}

impl<'a> Rounds<'a> {
    /// Takes the count from `--rounds`, or else `default`.
    pub(super) fn new(session: &'a Session<'a>, scenario: &'a str, default: u32) -> Self {
        Self {
            session,
            scenario,
            count: session.options.rounds.unwrap_or(default),
            has_probes: true,
        }
    }

    /// Leaves out the probes of the device, which take longer than a short round.
    pub(super) fn without_probes(self) -> Self {
        Self {
            has_probes: false,
            ..self
        }
    }

    /// Warms up each of the running systems, and then alternates between them.
    pub(super) fn compare(
        self,
        systems: &[Deployment],
        mut run: impl FnMut(usize, &str) -> Result<Measured>,
    ) -> Result<Outcome> {
        for (index, system) in systems.iter().enumerate() {
            // The nodes share the cores, so three need three times as long.
            let limit = Duration::from_secs(self.session.options.warm_up * system.node_count());
            let (started, threads) = (Stopwatch::start(), Threads::read(&system.pids())?);
            // A load that takes all cores would starve the compilers.
            threads.renice_compilers(WARM_UP_NICENESS);
            for attempt in 1.. {
                let round = format!("warm-up-{attempt}");
                let sample = self
                    .logged(&system.label, &round, run(index, &round))?
                    .sample;
                let compiling = sample.get(&Metric::CompilerPercent);
                let is_warm = compiling.is_none_or(|&share| share < WARM_COMPILER_PERCENT);
                if is_warm || started.elapsed() >= limit {
                    break;
                }
            }
            threads.renice_compilers(0);
        }

        let mut outcome = self.alternate(systems.iter().map(|system| system.label.clone()), run)?;
        let series = outcome.cases.iter().flat_map(|case| &case.series);
        outcome.notes = series.filter_map(cold_note).collect();
        Ok(outcome)
    }

    /// Runs the systems forwards and backwards in turn, so that a drift of the machine affects all
    /// alike, and probes the device after each round.
    pub(super) fn alternate(
        self,
        labels: impl IntoIterator<Item = String>,
        mut run: impl FnMut(usize, &str) -> Result<Measured>,
    ) -> Result<Outcome> {
        ensure!(self.count > 0, "{} needs at least one round", self.scenario);
        let mut series = Vec::from_iter(labels.into_iter().map(|label| Series::new(&label)));
        let (mut order, mut probes) = (Vec::from_iter(0..series.len()), Vec::new());
        for round in 1..=self.count {
            let round = format!("round-{round}");
            for &index in &order {
                let measured = self.logged(&series[index].system, &round, run(index, &round))?;
                series[index].push(measured);
            }
            order.reverse();
            if self.has_probes {
                probes.push(device::probe(self.session.home)?);
            }
        }
        Ok(Outcome {
            conditions: vec![format!("rounds: {}", self.count)],
            probes,
            ..Outcome::new(self.scenario, series)
        })
    }

    fn logged(self, system: &str, round: &str, run: Result<Measured>) -> Result<Measured> {
        let name = format!("{}, {system}, {round}", self.scenario);
        let measured = run.with_context(|| name.clone())?;
        let figures = measured.sample.iter();
        let figures = figures.filter(|(metric, _)| metric.role() == Role::Main);
        let figures =
            figures.map(|(metric, &value)| format!("{} {}", metric.label(), figure(value)));
        let figures = Vec::from_iter(figures.take(LOGGED_FIGURES));
        eprintln!("{name}: {}", figures.join("; "));
        Ok(measured)
    }
}

/// A warning for the report if a JVM was not warm in most of the measured runs.
fn cold_note(series: &Series) -> Option<String> {
    let shares = series.values(Metric::CompilerPercent);
    let is_cold = !shares.is_empty() && statistics::median(&shares) >= WARM_COMPILER_PERCENT;
    is_cold.then(|| {
        format!(
            "The JVM of {} was still compiling, so its figures may improve with a longer `--warm-up`.",
            series.system
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_jvm_that_compiles_in_most_runs_is_reported_as_cold() {
        let note = |shares| cold_note(&Series::of("Kafka", Metric::CompilerPercent, shares));
        assert!(note(&[20.0, 6.0, 1.0]).unwrap().contains("JVM of Kafka"));
        assert_eq!(note(&[20.0, 2.0, 1.0]), None);
        assert_eq!(note(&[]), None);
    }
}
