//! The broker's loads in the short benchmark.

use anyhow::{Context, Result};

use super::{record, scaled};
use crate::bench::callgrind::Counted;
use crate::bench::deployment::{Contender, Deployment, Topology};
use crate::bench::device::Device;
use crate::bench::generator::{ConnectedGenerator, Target};
use crate::bench::measure::{self, Measured};
use crate::bench::metric::{Metric, Sample};
use crate::bench::options::Subject;
use crate::bench::rounds::Rounds;
use crate::bench::session::Session;
use crate::bench::thread_cpu::{self, SHARD};

/// Many short rounds cancel a drift of the machine better than a few long ones.
const ROUNDS: u32 = 11;

/// Callgrind supports neither `io_uring` nor the way in which a node reads its CPU time to decide
/// whether network threads take over. That decision would also make the counts vary.
const COUNTED_SETTINGS: &[(&str, &str)] = &[
    ("thalweg.disk.io.uring.enable", "false"),
    ("thalweg.network.threads", "0"),
];

/// Requests of `bench-load lockstep`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    topology: Topology,
    partitions: u32,
    flags: &'static str,
    /// The records of a native round. A quarter as many are counted.
    records: u64,
}

const KEYED: Load = Load {
    name: "keyed",
    description: "Single batches of 1 kB on 999 partitions with three replicas, 37 in each request",
    topology: Topology::Three,
    partitions: 999,
    flags: "--batch=1 --spread=37",
    records: 7_992,
};

const WIDE: Load = Load {
    name: "wide-fetch",
    description: "One consumer of 1,000 partitions gets one record at a time",
    topology: Topology::Single,
    partitions: 1000,
    flags: "--batch=1 --spread=1 --tail",
    records: 300,
};

pub(super) const LOADS: [Load; 7] = [
    Load {
        name: "bulk",
        description: "Sixteen batches of 16 KiB in each request",
        topology: Topology::Single,
        partitions: 16,
        flags: "--spread=16",
        records: 76_800,
    },
    Load {
        name: "small-requests",
        description: "One record of 1 kB in each request",
        topology: Topology::Single,
        partitions: 16,
        flags: "--batch=1 --spread=1",
        records: 1_600,
    },
    Load {
        name: "queued",
        description: "Batches of 200 B on 96 partitions, with five queued for each",
        topology: Topology::Single,
        partitions: 96,
        flags: "--size=200 --batch=1 --spread=96 --inflight=5",
        records: 38_400,
    },
    KEYED,
    Load {
        name: "keyed-alone",
        description: "The same with one replica",
        topology: Topology::Single,
        records: 15_984,
        ..KEYED
    },
    WIDE,
    Load {
        name: "narrow-fetch",
        description: "The same with 10 partitions",
        partitions: 10,
        records: 1_000,
        ..WIDE
    },
];

impl Load {
    pub(super) fn compare(&self, session: &Session<'_>) -> Result<()> {
        let before = session.options.before.as_ref().map(|_| Subject::Before);
        let contenders = session.contenders(&Vec::from_iter(
            before.into_iter().chain([Subject::Thalweg]),
        ))?;

        let mut counts = Vec::new();
        // Under Callgrind, the nodes of a cluster would miss their heartbeats.
        if self.topology == Topology::Single {
            for (index, contender) in contenders.iter().enumerate() {
                counts.push(self.count(session, index, contender)?);
            }
        }

        let systems = session.start_all(&contenders, self.topology)?;
        for system in &systems {
            self.create_topic(session, system)?;
        }
        let rounds = Rounds::new(session, self.name, ROUNDS).without_probes();
        let outcome = rounds.compare(&systems, |index, _| self.time(session, &systems[index]))?;
        record(session, outcome, counts)
    }

    fn count(&self, session: &Session<'_>, index: usize, contender: &Contender) -> Result<Sample> {
        let binary = contender
            .binary
            .as_deref()
            .context("the suite short measures only Thalweg")?;
        let counted = Counted::new(
            binary,
            &session.home.join(format!("{}-{index}", self.name)),
            true,
        )?;
        let mut contender = contender.clone().with(COUNTED_SETTINGS);
        contender.binary = Some(counted.script.clone());
        let mut system = session.prepare(index, &contender, self.topology)?;
        system.start()?;
        self.create_topic(session, &system)?;

        let mut generator = self.connect(session, &system, self.records / 4)?;
        let (load, instructions) = counted.during(system.node()?.pid, || generator.run())?;
        generator.verify()?;
        Ok(Sample::from([
            (
                Metric::InstructionsPerRecord,
                instructions.all / load.records,
            ),
            (
                Metric::ShardInstructionsPerRecord,
                instructions.main_thread / load.records,
            ),
        ]))
    }

    fn time(&self, session: &Session<'_>, system: &Deployment) -> Result<Measured> {
        let mut generator = self.connect(session, system, self.records)?;
        let (pids, device) = (system.pids(), Device::of(session.home)?);
        let totals = || -> Result<_> {
            let transferred = device.as_ref().map(Device::transferred).transpose()?;
            Ok([
                (Metric::WakeUpsPerRecord, Some(thread_cpu::wake_ups(&pids)?)),
                (Metric::JournalBlocksPerRecord, system.journal_blocks()?),
                (
                    Metric::DeviceBytesPerRecord,
                    transferred.map(|it| it.written),
                ),
            ])
        };

        let (before, mut records) = (totals()?, 0.0);
        let mut run =
            measure::under_load(&pids, || generator.run().inspect(|it| records = it.records))?;
        let kept = [Metric::CpuMicrosPerRecord, Metric::ForeignCpuPercent];
        run.sample.retain(|metric, _| kept.contains(metric));
        let shard = run.threads.seconds(|thread| thread.name == SHARD);
        run.sample
            .insert(Metric::ShardMicrosPerRecord, shard * 1e6 / records);
        let growth = before.into_iter().zip(totals()?);
        run.sample.extend(
            growth.filter_map(|((metric, from), (_, to))| Some((metric, (to? - from?) / records))),
        );
        generator.verify()?;
        Ok(run)
    }

    fn target(&self, system: &Deployment) -> Target {
        Target {
            address: system.address,
            topic: self.name.to_owned(),
            partitions: self.partitions,
        }
    }

    fn create_topic(&self, session: &Session<'_>, system: &Deployment) -> Result<()> {
        let replicas = format!("--replicas={}", system.node_count());
        session
            .generators()?
            .run_bench_load(&self.target(system), "create", &[replicas])?;
        system.settle()
    }

    fn connect(
        &self,
        session: &Session<'_>,
        system: &Deployment,
        records: u64,
    ) -> Result<ConnectedGenerator> {
        let flags = format!(
            "--seconds=60 --size=1000 --inflight=1 --connections={} --records={} {}",
            system.node_count(),
            scaled(session, records),
            self.flags
        );
        let mut flags = Vec::from_iter(flags.split(' ').map(str::to_owned));
        flags.extend_from_slice(&session.options.load);
        let generator = session
            .generators()?
            .connect(&self.target(system), "lockstep", &flags)?;
        system.await_idle()?;
        Ok(generator)
    }
}
