//! Loads from client libraries, which run for a time or for a number of records.

use std::time::Duration;

use anyhow::Result;

use super::deployment::Deployment;
use super::generator::{self, LoadResult, Target};
use super::measure::{self, Measured};
use super::metric::Metric;
use super::outcome::Outcome;
use super::rounds::Rounds;
use super::session::Session;

/// The default number of rounds.
pub(super) const ROUNDS: u32 = 5;

/// How long a broker is idle before and while it is measured.
const SETTLE_TIME: Duration = Duration::from_secs(3);
const IDLE_TIME: Duration = Duration::from_secs(10);

/// One comparison.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) partitions: u32,
    /// Further settings of Thalweg, for choices that Kafka does not have.
    pub(super) thalweg: &'static [(&'static str, &'static str)],
    pub(super) work: Work,
}

/// The load that a run generates.
#[derive(Debug, Clone, Copy)]
pub(super) enum Work {
    /// A command of `bench-load` with its flags, for the time of a run, on a new topic.
    BenchLoad {
        command: &'static str,
        flags: &'static [&'static str],
    },
    /// Reads a topic for the duration of a run. The topic is filled once with this many records.
    BenchLoadRead { filled: u64 },
    /// One read of such a topic, with none of it in the page cache.
    ColdRead { filled: u64 },
    /// Kafka's ProducerPerformance with `acks=all`, on a new topic.
    JavaProduce { records: u64, size: u32 },
    /// Kafka's ConsumerPerformance on a topic that was filled once.
    JavaConsume { records: u64 },
    /// Kafka's EndToEndLatency.
    JavaEndToEnd { records: u64 },
    /// No load, with a topic of `partitions` partitions.
    Idle,
}

impl Scenario {
    /// Runs all rounds. `rounds` is their default number.
    pub(super) fn compare(
        &self,
        session: &Session<'_>,
        systems: &[Deployment],
        rounds: u32,
    ) -> Result<Outcome> {
        for system in systems {
            self.prepare(session, system)?;
        }

        let mut outcome =
            Rounds::new(session, self.name, rounds).compare(systems, |index, round| {
                systems[index].settle()?;
                self.run_once(session, &systems[index], round)
            })?;
        let is_timed = match self.work {
            Work::BenchLoad { command, .. } => command != "compact",
            Work::BenchLoadRead { .. } => true,
            Work::ColdRead { .. }
            | Work::JavaProduce { .. }
            | Work::JavaConsume { .. }
            | Work::JavaEndToEnd { .. }
            | Work::Idle => false,
        };

        if is_timed {
            let seconds = session.options.seconds;
            outcome.conditions.push(format!("duration: {seconds} s"));
        }
        if let Work::BenchLoad {
            command: "sync" | "transact" | "trickle",
            ..
        } = self.work
        {
            outcome.details = vec![Metric::RecordsPerSecond, Metric::CpuMicrosPerRecord];
        }

        Ok(outcome)
    }

    /// Creates the topic that all runs share, if there is one.
    fn prepare(&self, session: &Session<'_>, system: &Deployment) -> Result<()> {
        let records = match self.work {
            Work::BenchLoadRead { filled } | Work::ColdRead { filled } => filled,
            Work::JavaConsume { records } => records,
            Work::Idle => 0,
            Work::BenchLoad { .. } | Work::JavaProduce { .. } | Work::JavaEndToEnd { .. } => {
                return Ok(());
            }
        };
        let target = self.target(system, "filled");
        session
            .generators()?
            .run_bench_load(&target, "create", &[])?;
        fill(session, &target, records)
    }

    /// Measures one run on a topic that is named for the round.
    pub(super) fn run_once(
        &self,
        session: &Session<'_>,
        system: &Deployment,
        round: &str,
    ) -> Result<Measured> {
        let (generators, options) = (session.generators()?, session.options);
        let (filled, pids) = (self.target(system, "filled"), system.pids());
        let bench_load = |target: &Target, command: &str, scenario_flags: &[&str]| {
            let mut flags = vec![format!("--seconds={}", options.seconds)];
            flags.extend(scenario_flags.iter().map(|&flag| flag.to_owned()));
            flags.extend_from_slice(&options.load);
            generators.run_bench_load(target, command, &flags)
        };
        let on_new_topic = |load: &dyn Fn(&Target) -> Result<LoadResult>| -> Result<Measured> {
            let target = self.target(system, round);
            let replicas = format!("--replicas={}", system.node_count());
            generators.run_bench_load(&target, "create", &[replicas])?;
            if matches!(
                self.work,
                Work::BenchLoad {
                    command: "trickle",
                    ..
                }
            ) {
                // The first write to a partition has its own cost, which `disk/first-writes` shows.
                let flags = [
                    format!("--records={}", self.partitions),
                    "--size=100".to_owned(),
                ];
                generators.run_bench_load(&target, "produce", &flags)?;
                system.settle()?;
            }
            let measured = measure::under_load(&pids, || load(&target))?;
            generators.run_bench_load(&target, "delete", &[])?;
            Ok(measured)
        };

        match self.work {
            Work::Idle => idle(system),
            Work::ColdRead { filled: records } => {
                system.evict()?;
                let records = format!("--records={records}");
                let flags = [records.as_str(), "--seconds=600"];
                measure::under_load(&pids, || bench_load(&filled, "fetch", &flags))
            }
            Work::BenchLoadRead { .. } => {
                measure::under_load(&pids, || bench_load(&filled, "fetch", &[]))
            }
            Work::JavaConsume { records } => {
                measure::under_load(&pids, || generator::java_consume(&filled, records))
            }
            Work::BenchLoad { command, flags } => {
                on_new_topic(&|target| bench_load(target, command, flags))
            }
            Work::JavaProduce { records, size } => {
                on_new_topic(&|target| generator::java_produce(target, records, size))
            }
            Work::JavaEndToEnd { records } => {
                on_new_topic(&|target| generator::java_end_to_end(target, records))
            }
        }
    }

    fn target(&self, system: &Deployment, suffix: &str) -> Target {
        Target {
            address: system.address,
            topic: format!("{}-{suffix}", self.name),
            partitions: self.partitions,
        }
    }
}

/// Writes `records` records of 1 KiB, with a time limit of ten minutes.
pub(super) fn fill(session: &Session<'_>, target: &Target, records: u64) -> Result<()> {
    if records > 0 {
        let records = format!("--records={records}");
        let flags = [records.as_str(), "--batch=65536", "--seconds=600"].map(str::to_owned);
        session
            .generators()?
            .run_bench_load(target, "produce", &flags)?;
    }
    Ok(())
}

/// Lets a single node settle, and then measures it while it is idle.
pub(super) fn idle(system: &Deployment) -> Result<Measured> {
    std::thread::sleep(SETTLE_TIME);
    Ok(measure::idle(&[system.node()?.pid], IDLE_TIME)?
        .remove(0)
        .into())
}
