//! One run: a load on a broker, and what it cost.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_testkit::{Pid, Usage};

use super::generator::Load;
use super::thread_cpu::{COMPILERS, NETWORK, SHARD, Threads};
use crate::brokers::Running;
use crate::stopwatch::Stopwatch;

/// How long a broker rests before and while it is measured at rest.
const SETTLE: Duration = Duration::from_secs(3);
const REST: Duration = Duration::from_secs(10);

/// The error of a process's CPU time: user and system time are each rounded to 10 ms.
const TICK_ERROR_SECONDS: f64 = 0.02;

/// What is measured, in the order of the page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Metric {
    MegabytesPerSecond,
    RecordsPerSecond,
    CpuSecondsPerGigabyte,
    CpuMicrosPerRecord,
    ShardCpuPerGigabyte,
    NetworkCpuPerGigabyte,
    OtherCpuPerGigabyte,
    BusiestThreadPercent,
    NetworkSpreadPercent,
    /// The throughput at which the busiest thread would fill a core.
    ProjectedCeiling,
    CompilerPercent,
    JournalBlocksPerGigabyte,
    CopierCpuPerGigabyte,
    SourceCpuPerGigabyte,
    GeneratorCpuPerGigabyte,
    LatencyP50,
    LatencyP99,
    LatencyP999,
    QuietLatencyP99,
    LatencyP99ByQuiet,
    LeftMegabytes,
    ReadyMs,
    FirstProduceMs,
    RestCpuPercent,
    ResidentMegabytes,
    /// Processor time of everything but broker and generator: noise, not a result.
    ForeignCpuPercent,
}

impl Metric {
    /// Its name with its unit.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::MegabytesPerSecond => "MB/s",
            Self::RecordsPerSecond => "records/s",
            Self::CpuSecondsPerGigabyte => "broker CPU-s per GB",
            Self::CpuMicrosPerRecord => "broker CPU-µs per record",
            Self::ShardCpuPerGigabyte => "shard thread, CPU-s per GB",
            Self::NetworkCpuPerGigabyte => "network threads, CPU-s per GB",
            Self::OtherCpuPerGigabyte => "other threads, CPU-s per GB",
            Self::BusiestThreadPercent => "busiest thread, % of its process",
            Self::NetworkSpreadPercent => "spread between network threads, %",
            Self::ProjectedCeiling => "projected ceiling, GB/s",
            Self::CompilerPercent => "JIT compilers, % of broker CPU",
            Self::JournalBlocksPerGigabyte => "journal blocks per GB",
            Self::CopierCpuPerGigabyte => "copier CPU-s per GB",
            Self::SourceCpuPerGigabyte => "source CPU-s per GB",
            Self::GeneratorCpuPerGigabyte => "generator CPU-s per GB",
            Self::LatencyP50 => "latency p50, ms",
            Self::LatencyP99 => "latency p99, ms",
            Self::LatencyP999 => "latency p99.9, ms",
            Self::QuietLatencyP99 => "latency p99 before, ms",
            Self::LatencyP99ByQuiet => "latency p99 by that before",
            Self::LeftMegabytes => "left, MB",
            Self::ReadyMs => "ready after, ms",
            Self::FirstProduceMs => "first produce acknowledged after, ms",
            Self::RestCpuPercent => "CPU at rest, % of a core",
            Self::ResidentMegabytes => "resident memory, MB",
            Self::ForeignCpuPercent => "foreign CPU, % of the machine",
        }
    }

    /// Whether a ratio of it says something.
    pub(super) fn is_result(self) -> bool {
        self != Self::ForeignCpuPercent
    }
}

/// One run's figures.
pub(super) type Sample = BTreeMap<Metric, f64>;

/// One run's figures with the threads behind them.
#[derive(Debug)]
pub(super) struct Measured {
    pub(super) sample: Sample,
    pub(super) threads: Threads,
    /// The divisor of the figures per GB.
    pub(super) gigabytes: f64,
}

/// Runs `load` and charges the processor time of the brokers to it.
pub(super) fn under_load(brokers: &[Pid], load: impl FnOnce() -> Result<Load>) -> Result<Sample> {
    Ok(by_thread(brokers, load)?.sample)
}

/// The same, with the CPU time of each thread.
pub(super) fn by_thread(brokers: &[Pid], load: impl FnOnce() -> Result<Load>) -> Result<Measured> {
    let (before, machine) = (used_by(brokers)?, Machine::read()?);
    let threads_before = Threads::read(brokers)?;
    let done = load()?;
    let threads = Threads::read(brokers)?.since(&threads_before);
    let (after, machine) = (used_by(brokers)?, Machine::read()?.since(machine));
    // The threads' counters are exact, but only the process's include threads that have ended.
    let error = TICK_ERROR_SECONDS * f64::from(u32::try_from(brokers.len())?);
    let cpu = threads
        .seconds(|_| true)
        .max(after.cpu_seconds - before.cpu_seconds - error);
    let generators = machine.generators + done.generator_cpu_seconds.unwrap_or_default();
    let foreign = (machine.busy - cpu - generators).max(0.0);
    let gigabytes = done.bytes / 1e9;
    let mut sample = Sample::from([
        (Metric::MegabytesPerSecond, done.bytes / 1e6 / done.seconds),
        (Metric::RecordsPerSecond, done.records / done.seconds),
        (Metric::CpuMicrosPerRecord, cpu * 1e6 / done.records),
        (Metric::CpuSecondsPerGigabyte, cpu / gigabytes),
        (Metric::ResidentMegabytes, megabytes(after.resident_bytes)?),
        (Metric::ForeignCpuPercent, 100.0 * foreign / machine.total),
    ]);
    sample.extend(of_threads(&threads, cpu, gigabytes));
    if let Some(seconds) = done.generator_cpu_seconds {
        sample.insert(Metric::GeneratorCpuPerGigabyte, seconds / gigabytes);
    }
    if let Some(latency) = done.latency_ms {
        sample.insert(Metric::LatencyP50, latency.p50);
        sample.insert(Metric::LatencyP99, latency.p99);
        sample.insert(Metric::LatencyP999, latency.p999);
        if let Some(beside) = done.beside {
            let quiet = beside.quiet_ms.p99;
            sample.insert(Metric::QuietLatencyP99, quiet);
            sample.insert(Metric::LatencyP99ByQuiet, latency.p99 / quiet);
            sample.insert(Metric::LeftMegabytes, beside.left / 1e6);
        }
    }
    Ok(Measured {
        sample,
        threads,
        gigabytes,
    })
}

/// How `cpu` seconds are divided among the threads.
fn of_threads(threads: &Threads, cpu: f64, gigabytes: f64) -> Sample {
    let mut sample = Sample::new();
    let pool = |name: &str| threads.seconds(|thread| thread.name == name);
    if let Some(busiest) = threads.busiest() {
        let process = threads.seconds(|thread| thread.process == busiest.process);
        sample.insert(
            Metric::BusiestThreadPercent,
            100.0 * busiest.seconds / process,
        );
        if threads.named(SHARD).next().is_some() {
            sample.extend([
                (Metric::ShardCpuPerGigabyte, pool(SHARD) / gigabytes),
                (
                    Metric::OtherCpuPerGigabyte,
                    (cpu - pool(SHARD) - pool(NETWORK)) / gigabytes,
                ),
                (Metric::ProjectedCeiling, gigabytes / busiest.seconds),
            ]);
        } else {
            let compilers: f64 = COMPILERS.map(pool).iter().sum();
            sample.insert(Metric::CompilerPercent, 100.0 * compilers / cpu);
        }
    }
    if threads.named(NETWORK).next().is_some() {
        sample.insert(Metric::NetworkCpuPerGigabyte, pool(NETWORK) / gigabytes);
    }
    if let Some(spread) = threads.network_spread() {
        sample.insert(Metric::NetworkSpreadPercent, 100.0 * spread);
    }
    sample
}

/// What several processes used together.
fn used_by(brokers: &[Pid]) -> Result<Usage> {
    let mut all = Usage {
        cpu_seconds: 0.0,
        resident_bytes: 0,
    };
    for broker in brokers {
        let one = broker.usage()?;
        all.cpu_seconds += one.cpu_seconds;
        all.resident_bytes += one.resident_bytes;
    }
    Ok(all)
}

/// Lets the broker settle, then watches it do nothing.
pub(super) fn at_rest(broker: &Running) -> Result<Sample> {
    std::thread::sleep(SETTLE);
    let (before, started) = (broker.pid.usage()?, Stopwatch::start());
    std::thread::sleep(REST);
    let after = broker.pid.usage()?;
    let cpu = (after.cpu_seconds - before.cpu_seconds) / started.elapsed().as_secs_f64();
    Ok(Sample::from([
        (Metric::RestCpuPercent, 100.0 * cpu),
        (Metric::ResidentMegabytes, megabytes(after.resident_bytes)?),
    ]))
}

fn megabytes(bytes: u64) -> Result<f64> {
    Ok(f64::from(u32::try_from(bytes / 1000)?) / 1000.0)
}

/// Processor seconds of the whole machine, and of the generators this process has waited for.
#[derive(Debug, Clone, Copy)]
struct Machine {
    busy: f64,
    total: f64,
    generators: f64,
}

impl Machine {
    fn read() -> Result<Self> {
        let stat = fs::read_to_string("/proc/stat")?;
        let line = stat.lines().next().context("an empty /proc/stat")?;
        let ticks: Vec<f64> = line
            .split_whitespace()
            .skip(1)
            .flat_map(str::parse)
            .collect();
        let hz = f64::from(u32::try_from(rustix::param::clock_ticks_per_second())?);
        // user nice system idle iowait irq softirq steal; guest time is in user already.
        let all: f64 = ticks.iter().take(8).sum();
        let idle = ticks
            .get(3..5)
            .context("a short /proc/stat")?
            .iter()
            .sum::<f64>();
        let own = Pid::new(i32::try_from(std::process::id())?)?.usage()?;
        Ok(Self {
            busy: (all - idle) / hz,
            total: all / hz,
            generators: own.cpu_seconds,
        })
    }

    fn since(self, before: Self) -> Self {
        Self {
            busy: self.busy - before.busy,
            total: (self.total - before.total).max(0.01),
            generators: self.generators - before.generators,
        }
    }
}
