//! The suite of disk-bound loads. It also measures the device I/O that they cause.

use anyhow::{Context, Result};

use super::Suite;
use crate::bench::cgroup::{Cgroup, Hierarchy, Limits, WriteLimit};
use crate::bench::deployment::{Contender, Topology};
use crate::bench::device::{self, Device};
use crate::bench::metric::Metric;
use crate::bench::options::Subject;
use crate::bench::outcome::Outcome;
use crate::bench::session::Session;
use crate::bench::workload::{LEAD_IN_PERCENT, PLAIN, Phase, Workload};

pub(super) const SUITE: Suite = Suite {
    name: "disk",
    title: "Bound by the disk",
    method: include_str!("disk.md"),
    is_charted: true,
    scenarios: || {
        Vec::from(
            [
                DEVICE_BYTES,
                FIRST_WRITES,
                MANY_PARTITIONS,
                COLD_READ,
                SUSTAINED,
                SLOW_DISK,
            ]
            .map(|workload| workload.entry()),
        )
    },
    run,
};

const MEGABYTES: u64 = 1000;
/// Kafka's heap takes half of it, so the lead-in of the default size overflows the rest.
const MEMORY_MEGABYTES: u64 = 2000;
const WRITE_LIMIT_MEGABYTES: u32 = 250;
/// Above this share of the limit, some writes must have bypassed it.
const WRITE_LIMIT_TOLERANCE: f64 = 1.1;

const DEVICE_BYTES: Workload = Workload {
    name: "device-bytes",
    description: "Bulk writes to 16 partitions. The device's bytes are counted until the broker is idle \
            and the file system is synced",
    phase: Phase::Flushed,
    percent: 200,
    ..PLAIN
};
const FIRST_WRITES: Workload = Workload {
    name: "first-writes",
    description: "The first writes to 10,000 partitions, in batches of one record. They are fewer than \
            the node keeps in its journal, so the partitions get their files only afterwards",
    percent: 11,
    partitions: 10_000,
    flags: &["--connections=4", "--batch=1032", "--spread=100"],
    ..DEVICE_BYTES
};
const MANY_PARTITIONS: Workload = Workload {
    name: "many-partitions",
    description: "The same with enough records for three checkpoints",
    percent: 100,
    ..FIRST_WRITES
};
const COLD_READ: Workload = Workload {
    name: "cold-read",
    description: "One consumer reads a topic that was evicted from the page cache, with no other load",
    phase: Phase::ColdRead,
    percent: 200,
    flags: &["--connections=0"],
    ..PLAIN
};
const SUSTAINED: Workload = Workload {
    name: "sustained",
    description: "Bulk writes after the page cache has filled with dirty pages, at the disk's own speed",
    phase: Phase::Sustained,
    percent: 300,
    ..PLAIN
};
const SLOW_DISK: Workload = Workload {
    name: "slow-disk",
    description: "Sustained bulk writes with a limit on each broker's writes, as on a cloud volume",
    ..SUSTAINED
};

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    let device = Device::of(session.home)?;
    let device = device.context("the data is not on a block device; move it with --data")?;
    let contenders = session.contenders(&[Subject::Kafka, Subject::Thalweg])?;
    let is_selected = |workload: Workload| names.contains(&workload.name);

    if is_selected(DEVICE_BYTES) || is_selected(COLD_READ) {
        let systems = session.start_all(&contenders, Topology::Single)?;
        if is_selected(DEVICE_BYTES) {
            let run = DEVICE_BYTES.sized(session, MEGABYTES);
            session.record(run.compare_with(&systems, |measured| {
                let rate = device::synced_write_rate(session.home, run.megabytes())?;
                let share = measured.sample[&Metric::MegabytesPerSecond] / rate;
                measured.sample.insert(Metric::SyncedWriteRate, rate);
                measured.sample.insert(Metric::ShareOfSyncedWrite, share);
                Ok(())
            })?)?;
        }
        if is_selected(COLD_READ) {
            let run = COLD_READ.sized(session, MEGABYTES);
            session.record(run.compare_with(&systems, |measured| {
                let rate = device::sequential_read_rate(session.home, run.megabytes())?;
                let share = measured.sample[&Metric::MegabytesPerSecond] / rate;
                measured.sample.insert(Metric::SequentialReadRate, rate);
                measured.sample.insert(Metric::ShareOfSequentialRead, share);
                Ok(())
            })?)?;
        }
    }
    for workload in [FIRST_WRITES, MANY_PARTITIONS]
        .into_iter()
        .filter(|&it| is_selected(it))
    {
        // Kafka needs minutes to create and to delete so many partitions.
        let systems =
            session.start_all(&session.contenders(&[Subject::Thalweg])?, Topology::Single)?;
        session.record(workload.sized(session, MEGABYTES).compare(&systems)?)?;
    }
    if is_selected(SUSTAINED) {
        session.record(run_in_cgroups(
            session,
            SUSTAINED,
            contenders.clone(),
            None,
        )?)?;
    }
    if is_selected(SLOW_DISK) {
        let limit = WriteLimit {
            disk: device.disk()?,
            bytes_per_second: u64::from(WRITE_LIMIT_MEGABYTES) * 1_000_000,
        };
        session.record(run_in_cgroups(session, SLOW_DISK, contenders, Some(limit))?)?;
    }
    Ok(())
}

/// Runs a workload with each broker in its own cgroup. The outcome's notes list what could not be
/// measured on this kernel.
fn run_in_cgroups(
    session: &Session<'_>,
    workload: Workload,
    mut contenders: Vec<Contender>,
    writes: Option<WriteLimit>,
) -> Result<Outcome> {
    let (hierarchy, is_limited, mut notes) = (Hierarchy::find()?, writes.is_some(), Vec::new());
    if is_limited && !hierarchy.limits_write_back() {
        contenders.retain(|contender| contender.binary.is_some());
        notes.push(
            "Kafka is not measured: this machine has version 1 of cgroups, whose limit does not \
             cover write-back from the page cache. No broker can sustain more than the limit, so \
             Thalweg's share of it is a lower bound for its ratio to Kafka."
                .to_owned(),
        );
    }
    let limits = Limits {
        memory_bytes: MEMORY_MEGABYTES * 1_000_000,
        writes,
    };
    // These are dropped after the brokers in them.
    let groups = (0..contenders.len()).map(|index| hierarchy.create(index, &limits));
    let groups: Vec<Cgroup> = match groups.collect() {
        Ok(groups) => groups,
        Err(error) => {
            let mut outcome = Outcome::new(workload.name, Vec::new());
            outcome.notes = vec![format!("Not measured, as it needs cgroups: {error:#}.")];
            return Ok(outcome);
        }
    };
    let systems = session.start_all(&contenders, Topology::Single)?;
    for (group, system) in groups.iter().zip(&systems) {
        group.add(system.node()?.pid)?;
    }

    let (run, limit) = (
        workload.sized(session, MEGABYTES),
        f64::from(WRITE_LIMIT_MEGABYTES),
    );
    let mut outcome = run.compare_with(&systems, |measured| {
        if is_limited {
            let share = measured.sample[&Metric::MegabytesPerSecond] / limit;
            measured.sample.insert(Metric::ShareOfWriteLimit, share);
        }
        Ok(())
    })?;

    let lead_in = run.base * LEAD_IN_PERCENT / 100;
    outcome.conditions.push(format!("lead-in: {lead_in} MB"));
    outcome
        .conditions
        .push(format!("memory limit: {MEMORY_MEGABYTES} MB"));
    if lead_in < MEMORY_MEGABYTES {
        notes.push("The lead-in is too small to be sure that it fills the page cache.".to_owned());
    }
    if is_limited {
        outcome
            .conditions
            .push(format!("write limit: {limit} MB/s"));
        let series = outcome.cases.iter().flat_map(|case| &case.series);
        let mut rates = series.flat_map(|series| series.values(Metric::DeviceWriteRate));
        if rates.any(|rate| rate > limit * WRITE_LIMIT_TOLERANCE) {
            let note = "The device wrote faster than the limit, so some writes bypassed it or \
                        came from other processes, and the shares may be too high.";
            notes.push(note.to_owned());
        }
    }
    outcome.notes.extend(notes);
    Ok(outcome)
}
