//! The loads of `bench-threads` and `bench-workloads`, and one run of each.

use anyhow::Result;

use super::deployment::{Deployment, Topology};
use super::generator::{Generators, Target};
use super::measure::{self, Measured, Metric};
use super::{memory, page_cache};

/// Partitions of every topic.
pub(super) const PARTITIONS: u32 = 16;
/// Writers stop after this time even if records are left, so that a slow system does not hold up the rest.
const WRITE_SECONDS_MAX: u64 = 8;
/// Slower writes than this, in MB/s, may be cut short in a large run.
const WRITE_RATE_MIN: u64 = 125;

/// A load on a new topic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload {
    pub(super) name: &'static str,
    pub(super) topology: Topology,
    pub(super) phase: Phase,
    /// Its size in percent of `--megabytes`, so that all take a similar time.
    pub(super) percent: u64,
    pub(super) record_bytes: u64,
    /// Flags of `bench-load`, after 16 connections with a 16 KiB batch for each partition in a request.
    pub(super) flags: &'static [&'static str],
}

/// What is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The writes, and the groups that follow them.
    Stream,
    /// One read of what has just been written.
    Read,
    /// The same after eviction from the page cache.
    ColdRead,
}

/// Uncompressed writes.
pub(super) const PLAIN: Workload = Workload {
    name: "plain",
    topology: Topology::Single,
    phase: Phase::Stream,
    percent: 100,
    record_bytes: 1024,
    flags: &[],
};
/// Compressed writes.
pub(super) const ZSTD: Workload = Workload {
    name: "zstd",
    flags: &["--codec=zstd", "--batch=65536"],
    ..PLAIN
};
/// Writes through TLS, SASL and ACLs.
pub(super) const TLS: Workload = Workload {
    name: "tls",
    topology: Topology::Secured,
    ..PLAIN
};
/// Writes to three nodes.
pub(super) const REPLICAS: Workload = Workload {
    name: "replicas",
    topology: Topology::Three,
    percent: 50,
    ..PLAIN
};
/// Writes that five groups read.
pub(super) const GROUPS: Workload = Workload {
    name: "groups",
    percent: 50,
    flags: &["--groups=5"],
    ..PLAIN
};

/// The flags that make `bench-load` write so many megabytes of values; a rate of 0 MB/s is unthrottled.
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

/// How a workload is run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) generators: &'a Generators,
    pub(super) megabytes: u64,
    /// MB/s of values; 0 is unthrottled.
    pub(super) rate: u64,
    /// Flags of `bench-load` that replace the workload's.
    pub(super) flags: &'a [String],
    /// Whether to touch the memory that the page cache will take.
    pub(super) touches_memory: bool,
}

impl Workload {
    /// Creates a topic, measures the load, checks the record counts and deletes the topic.
    pub(super) fn run(&self, run: Run<'_>, system: &Deployment, round: &str) -> Result<Measured> {
        let target = Target {
            address: system.address,
            topic: format!("{}-{round}", self.name),
            partitions: PARTITIONS,
        };
        let replicas = u64::try_from(system.pids.len())?;
        let megabytes = run.megabytes * self.percent / 100;
        let touch = || {
            if run.touches_memory {
                memory::touch_megabytes(megabytes * replicas);
            }
        };
        let mut flags = write_flags(megabytes, self.record_bytes, run.rate);
        run.generators
            .light(&target, "create", &[format!("--replicas={replicas}")])?;
        let command = if self.phase == Phase::Stream {
            "stream"
        } else {
            touch();
            run.generators.light(&target, "fill", &flags)?;
            // Writes beside the read last as long as it does.
            flags.extend(["--records=0", "--seconds=120"].map(str::to_owned));
            "catch-up"
        };
        flags.extend(self.flags.iter().map(|&flag| flag.to_owned()));
        if self.topology == Topology::Secured {
            flags.extend_from_slice(&system.secure_flags);
        }
        flags.extend_from_slice(run.flags);
        let mut generator = run.generators.connect(&target, command, &flags)?;
        if self.phase == Phase::ColdRead {
            system.settle()?;
            system
                .homes
                .iter()
                .try_for_each(|home| page_cache::evict(home))?;
        }
        if self.phase != Phase::Read {
            touch();
        }
        let blocks_before = system.journal_blocks()?;
        let mut measured = measure::by_thread(&system.pids, || generator.run())?;
        if let Some((before, after)) = blocks_before.zip(system.journal_blocks()?) {
            let blocks = (after - before) / measured.gigabytes;
            measured
                .sample
                .insert(Metric::JournalBlocksPerGigabyte, blocks);
        }
        generator.verify()?;
        run.generators.light(&target, "delete", &[])?;
        system.settle()?;
        Ok(measured)
    }
}
