//! Loads of a fixed size from prebuilt batches, and one run of each.

use anyhow::Result;

use super::deployment::{Deployment, Topology};
use super::device::Device;
use super::generator::{ConnectedGenerator, Target};
use super::measure::{self, Measured};
use super::memory;
use super::metric::Metric;
use super::outcome::Outcome;
use super::rounds::Rounds;
use super::session::Session;
use super::suites::Entry;

/// Partitions of a topic, unless its workload has another number.
pub(super) const PARTITIONS: u32 = 16;
/// The size of the unmeasured writes before a sustained run, in percent of `--megabytes`.
pub(super) const LEAD_IN_PERCENT: u64 = 200;
const ROUNDS: u32 = 3;
/// Writers stop after this time even if records are left, so that a slow system does not hold up
/// the rest.
const WRITE_SECONDS_MAX: u64 = 8;
/// Slower writes than this, in MB/s, may be cut short in a large run.
const WRITE_RATE_MIN: u64 = 125;
/// For writes whose size is the point of a scenario, and must not be cut short.
const LONG_TIME_LIMIT: &str = "--seconds=600";

/// A load on a new topic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) topology: Topology,
    pub(super) phase: Phase,
    /// Its size in percent of `--megabytes`, so that all take a similar time.
    pub(super) percent: u64,
    pub(super) record_bytes: u64,
    pub(super) partitions: u32,
    /// Flags of `bench-load`, after 16 connections with a 16 KiB batch for each partition in a
    /// request.
    pub(super) flags: &'static [&'static str],
}

/// The part of the load that is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The writes, and the groups that follow them.
    Stream,
    /// The writes, and what reaches the device until the file system is synced after them.
    Flushed,
    /// Writes that directly follow others, which have filled the page cache with dirty pages.
    Sustained,
    /// One read of what has just been written.
    Read,
    /// The same after eviction from the page cache.
    ColdRead,
    /// A group's read of what was written while it was stopped.
    Resume,
}

/// Uncompressed writes.
pub(super) const PLAIN: Workload = Workload {
    name: "plain",
    description: "Uncompressed writes",
    topology: Topology::Single,
    phase: Phase::Stream,
    percent: 100,
    record_bytes: 1024,
    partitions: PARTITIONS,
    flags: &[],
};
/// Compressed writes.
pub(super) const ZSTD: Workload = Workload {
    name: "zstd",
    description: "Writes of 64 KiB zstd batches",
    flags: &["--codec=zstd", "--batch=65536"],
    ..PLAIN
};
/// Writes through TLS, SASL and ACLs.
pub(super) const TLS: Workload = Workload {
    name: "tls",
    description: "Writes through TLS 1.3 with SASL/PLAIN and topic ACLs",
    topology: Topology::Secured,
    ..PLAIN
};
/// Writes to three nodes.
pub(super) const REPLICAS: Workload = Workload {
    name: "replicas",
    description: "Writes to three nodes with replication factor 3, and the CPU time of all three",
    topology: Topology::Three,
    percent: 50,
    ..PLAIN
};
/// Small batches on three nodes.
pub(super) const SMALL_BATCHES: Workload = Workload {
    name: "small-batches",
    description: "Batches of two 100 B records on 96 partitions with three replicas, 32 in each request",
    percent: 4,
    record_bytes: 100,
    partitions: 96,
    flags: &["--connections=12", "--batch=216", "--spread=32"],
    ..REPLICAS
};
/// Writes that five groups read.
pub(super) const GROUPS: Workload = Workload {
    name: "groups",
    description: "Writes, until five consumer groups have read them. Each has one member and commits \
            every second. The figures count the data once",
    percent: 50,
    flags: &["--groups=5"],
    ..PLAIN
};

/// The flags that make `bench-load` write `megabytes` of values. A rate of 0 MB/s is unthrottled.
pub(super) fn write_flags(megabytes: u64, record_bytes: u64, rate: u64) -> Vec<String> {
    let slowest = if rate == 0 {
        WRITE_RATE_MIN
    } else {
        rate.div_ceil(2)
    };
    vec![
        "--connections=16".to_owned(),
        format!("--size={record_bytes}"),
        format!(
            "--records={}",
            (megabytes * 1_000_000 / record_bytes).max(1)
        ),
        format!("--rate={rate}e6"),
        format!("--seconds={}", WRITE_SECONDS_MAX.max(megabytes / slowest)),
    ]
}

/// A workload at a size and a rate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) session: &'a Session<'a>,
    pub(super) workload: Workload,
    /// The megabytes that are 100 percent.
    pub(super) base: u64,
    /// MB/s of values; 0 is unthrottled.
    pub(super) rate: u64,
    /// The default number of rounds.
    pub(super) rounds: u32,
}

impl Workload {
    pub(super) fn entry(&self) -> Entry {
        Entry::new(self.name, self.description)
    }

    /// Unthrottled, with `--megabytes` or else `base` as the base size.
    pub(super) fn sized<'a>(self, session: &'a Session<'a>, base: u64) -> Run<'a> {
        Run {
            session,
            workload: self,
            base: session.options.megabytes.unwrap_or(base),
            rate: 0,
            rounds: ROUNDS,
        }
    }
}

impl Run<'_> {
    pub(super) fn megabytes(&self) -> u64 {
        self.base * self.workload.percent / 100
    }

    /// Runs all rounds.
    pub(super) fn compare(&self, systems: &[Deployment]) -> Result<Outcome> {
        self.compare_with(systems, |_| Ok(()))
    }

    /// Runs all rounds, and lets `extend` add figures to each run.
    pub(super) fn compare_with(
        &self,
        systems: &[Deployment],
        extend: impl Fn(&mut Measured) -> Result<()>,
    ) -> Result<Outcome> {
        let rounds = Rounds::new(self.session, self.workload.name, self.rounds);
        let mut outcome = rounds.compare(systems, |index, round| {
            let mut measured = self.run_once(&systems[index], round)?;
            extend(&mut measured)?;
            Ok(measured)
        })?;
        let size = format!("size: {} MB", self.megabytes());
        outcome.conditions.push(size);
        if self.rate > 0 {
            outcome.conditions.push(format!("rate: {} MB/s", self.rate));
        }
        Ok(outcome)
    }

    /// Creates a topic, measures the load, checks the record counts and deletes the topic.
    fn run_once(&self, system: &Deployment, round: &str) -> Result<Measured> {
        let generators = self.session.generators()?;
        let topic = |suffix: &str| Target {
            address: system.address,
            topic: format!("{}-{round}{suffix}", self.workload.name),
            partitions: self.workload.partitions,
        };
        let mut topics = vec![topic("")];
        if self.workload.phase == Phase::Sustained {
            topics.push(topic("-lead-in"));
        }
        for topic in &topics {
            generators.run_bench_load(
                topic,
                "create",
                &[format!("--replicas={}", system.node_count())],
            )?;
        }

        let mut generator = self.connect(system, &topics)?;
        let measured = self.measure(system, &mut generator)?;
        generator.verify()?;

        for topic in &topics {
            generators.run_bench_load(topic, "delete", &[])?;
        }
        system.settle()?;
        Ok(measured)
    }

    /// Prepares the measured window, and returns the connected generator.
    fn connect(&self, system: &Deployment, topics: &[Target]) -> Result<ConnectedGenerator> {
        let (generators, workload) = (self.session.generators()?, self.workload);
        let writes = |megabytes| {
            let mut flags = write_flags(megabytes, workload.record_bytes, self.rate);
            flags.extend((workload.phase != Phase::Stream).then(|| LONG_TIME_LIMIT.to_owned()));
            flags
        };
        let connect = |command: &str, extra: &[&str]| {
            let mut flags = writes(self.megabytes());
            flags.extend(
                extra
                    .iter()
                    .chain(workload.flags)
                    .map(|&flag| flag.to_owned()),
            );
            if workload.topology == Topology::Secured {
                flags.extend_from_slice(&system.secure_flags);
            }
            flags.extend_from_slice(&self.session.options.load);
            generators.connect(&topics[0], command, &flags)
        };
        // Pre-faults the memory that the page cache will use. This is skipped when profiling
        // Thalweg alone.
        let touch = || {
            if !self.session.options.thalweg_only {
                memory::touch_megabytes(self.megabytes() * system.node_count());
            }
        };

        match workload.phase {
            Phase::Stream | Phase::Flushed => {
                let generator = connect("stream", &[])?;
                if workload.phase == Phase::Flushed {
                    system.settle()?;
                }
                touch();
                Ok(generator)
            }
            Phase::Sustained => {
                let generator = connect("stream", &[])?;
                // The lead-in also touches the memory, which the run then reuses.
                let lead_in = writes(self.base * LEAD_IN_PERCENT / 100);
                generators.run_bench_load(&topics[1], "fill", &lead_in)?;
                Ok(generator)
            }
            Phase::Read | Phase::ColdRead => {
                touch();
                generators.run_bench_load(&topics[0], "fill", &writes(self.megabytes()))?;
                // Concurrent writes last as long as the read.
                let generator = connect("catch-up", &["--records=0"])?;
                if workload.phase == Phase::ColdRead {
                    system.evict()?;
                    touch();
                }
                Ok(generator)
            }
            Phase::Resume => {
                touch();
                let generator = connect("resume", &[])?;
                // A group that resumes after a pause finds the backlog written back and the broker
                // idle.
                system.settle()?;
                Ok(generator)
            }
        }
    }

    fn measure(&self, system: &Deployment, generator: &mut ConnectedGenerator) -> Result<Measured> {
        let device = Device::of(self.session.home)?;
        let transferred = || device.as_ref().map(Device::transferred).transpose();
        let (blocks_before, device_before) = (system.journal_blocks()?, transferred()?);
        let mut measured = measure::under_load(&system.pids(), || {
            let load = generator.run()?;
            // Work that a broker puts off until after its acknowledgements is part of the writes'
            // cost.
            if matches!(self.workload.phase, Phase::Stream | Phase::Flushed) {
                system.await_idle()?;
            }
            Ok(load)
        })?;
        if self.workload.phase == Phase::Flushed {
            system.settle()?;
        }

        let (sample, gigabytes) = (&mut measured.sample, measured.gigabytes);
        if let Some((before, after)) = device_before.zip(transferred()?) {
            let read = (after.read - before.read) / 1e9 / gigabytes;
            let written = (after.written - before.written) / 1e9 / gigabytes;
            let rate = sample[&Metric::MegabytesPerSecond];
            sample.extend(match self.workload.phase {
                Phase::Stream => None,
                Phase::Flushed => Some((Metric::DeviceBytesPerByte, written)),
                Phase::Sustained => Some((Metric::DeviceWriteRate, written * rate)),
                Phase::Read | Phase::ColdRead | Phase::Resume => {
                    Some((Metric::DeviceReadBytesPerByte, read))
                }
            });
        }
        if let Some((before, after)) = blocks_before.zip(system.journal_blocks()?) {
            sample.insert(
                Metric::JournalBlocksPerGigabyte,
                (after - before) / gigabytes,
            );
        }
        Ok(measured)
    }
}
