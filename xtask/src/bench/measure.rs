//! Measures the CPU and memory that brokers use during one run.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_testkit::{Pid, Usage};

use super::generator::LoadResult;
use super::metric::{Metric, Sample};
use super::thread_cpu::{NETWORK, SHARD, Thread, Threads};
use crate::stopwatch::Stopwatch;

/// The error of a process's CPU time: user and system time are each rounded to 10 ms.
const TICK_ERROR_SECONDS: f64 = 0.02;

/// One run's figures and its CPU time per thread.
#[derive(Debug)]
pub(super) struct Measured {
    pub(super) sample: Sample,
    pub(super) threads: Threads,
    /// The divisor of the figures per GB.
    pub(super) gigabytes: f64,
}

impl From<Sample> for Measured {
    fn from(sample: Sample) -> Self {
        Self {
            sample,
            threads: Threads::default(),
            gigabytes: 0.0,
        }
    }
}

/// Runs `load` and charges the CPU time of the brokers to it, without that of JIT compilers.
pub(super) fn under_load(
    brokers: &[Pid],
    load: impl FnOnce() -> Result<LoadResult>,
) -> Result<Measured> {
    let (before, machine) = (total_usage(brokers)?, MachineTime::read()?);
    let threads_before = Threads::read(brokers)?;

    let load_result = load()?;
    let threads = Threads::read(brokers)?.since(&threads_before);
    let (after, machine) = (total_usage(brokers)?, MachineTime::read()?.since(machine));

    // The threads' counters are exact, but only the process's include threads that have ended.
    let error = TICK_ERROR_SECONDS * f64::from(u32::try_from(brokers.len())?);
    let cpu = threads
        .seconds(|_| true)
        .max(after.cpu_seconds - before.cpu_seconds - error);
    let generators = machine.generators + load_result.generator_cpu_seconds.unwrap_or_default();
    let foreign = (machine.busy - cpu - generators).max(0.0);
    let charged = cpu - threads.seconds(Thread::is_compiler);

    let gigabytes = load_result.bytes / 1e9;
    let mut sample = Sample::from([
        (
            Metric::MegabytesPerSecond,
            load_result.bytes / 1e6 / load_result.seconds,
        ),
        (
            Metric::RecordsPerSecond,
            load_result.records / load_result.seconds,
        ),
        (
            Metric::CpuMicrosPerRecord,
            charged * 1e6 / load_result.records,
        ),
        (Metric::CpuSecondsPerGigabyte, charged / gigabytes),
        (Metric::ResidentMegabytes, megabytes(after.resident_bytes)?),
        (Metric::ForeignCpuPercent, 100.0 * foreign / machine.total),
    ]);

    sample.extend(thread_metrics(&threads, cpu, gigabytes));
    if let Some(seconds) = load_result.generator_cpu_seconds {
        sample.insert(Metric::GeneratorCpuPerGigabyte, seconds / gigabytes);
    }

    if let Some(latency) = load_result.latency_ms {
        sample.insert(Metric::LatencyP50, latency.p50);
        sample.insert(Metric::LatencyP99, latency.p99);
        sample.insert(Metric::LatencyP999, latency.p999);
        if let Some(interference) = load_result.interference {
            let quiet = interference.quiet_ms.p99;
            sample.insert(Metric::QuietLatencyP99, quiet);
            sample.insert(Metric::LatencyP99ByQuiet, latency.p99 / quiet);
            if let Some(bytes) = interference.retained_bytes {
                sample.insert(Metric::LeftMegabytes, bytes / 1e6);
            }
        }
    }

    Ok(Measured {
        sample,
        threads,
        gigabytes,
    })
}

/// How `cpu` seconds are divided among the threads.
fn thread_metrics(threads: &Threads, cpu: f64, gigabytes: f64) -> Sample {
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
            let compilers = threads.seconds(Thread::is_compiler);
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

/// The combined resource usage of several processes.
fn total_usage(brokers: &[Pid]) -> Result<Usage> {
    let mut total = Usage {
        cpu_seconds: 0.0,
        resident_bytes: 0,
    };
    for broker in brokers {
        let usage = broker.usage()?;
        total.cpu_seconds += usage.cpu_seconds;
        total.resident_bytes += usage.resident_bytes;
    }
    Ok(total)
}

/// Watches idle brokers for some time, and returns a sample for each.
pub(super) fn idle(brokers: &[Pid], time: Duration) -> Result<Vec<Sample>> {
    let usage = || Result::<Vec<_>, _>::from_iter(brokers.iter().map(|broker| broker.usage()));
    let (before, started) = (usage()?, Stopwatch::start());
    std::thread::sleep(time);
    let (after, seconds) = (usage()?, started.elapsed().as_secs_f64());
    let samples = before.iter().zip(after).map(|(before, after)| {
        let cpu = (after.cpu_seconds - before.cpu_seconds) / seconds;
        Ok(Sample::from([
            (Metric::IdleCpuPercent, 100.0 * cpu),
            (Metric::ResidentMegabytes, megabytes(after.resident_bytes)?),
        ]))
    });
    samples.collect()
}

fn megabytes(bytes: u64) -> Result<f64> {
    Ok(f64::from(u32::try_from(bytes / 1000)?) / 1000.0)
}

/// Processor seconds of the whole machine, and of the generators this process has waited for.
#[derive(Debug, Clone, Copy)]
struct MachineTime {
    busy: f64,
    total: f64,
    generators: f64,
}

impl MachineTime {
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
