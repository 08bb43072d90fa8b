//! `cargo xtask bench-link`: a backlog in Apache Kafka, copied by MirrorMaker 2 into Kafka and by a link into Thalweg.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use clap::Parser;

use super::comparison::{self, Series};
use super::deployment::{self, Contender, Deployment, Topology};
use super::generator::{self, Generators, Target};
use super::measure::{self, Measured, Metric};
use super::memory;
use super::mirror_maker::MirrorMaker;
use super::options::Options;
use super::table::{self, Table};
use super::thread_cpu::Threads;
use super::workload::{self, PARTITIONS, PLAIN};
use crate::kafka;
use crate::stopwatch::Stopwatch;

const SCENARIOS: [&str; 2] = ["plain", "zstd"];

#[derive(Debug, Parser)]
#[command(
    name = "cargo xtask bench-link",
    about = "A link beside MirrorMaker 2",
    after_help = "Scenarios: plain, zstd."
)]
struct Plan {
    #[command(flatten)]
    options: Options,
    /// Uncompressed megabytes of each backlog.
    #[arg(long, default_value_t = 500)]
    megabytes: u64,
    /// Leaves MirrorMaker out, for profiling.
    #[arg(long)]
    thalweg_only: bool,
}

/// What copies the topic.
#[derive(Debug)]
enum Copier<'a> {
    MirrorMaker(MirrorMaker),
    /// A link, with the binary that controls it.
    Link(&'a Path),
}

/// A copier with its source and destination.
#[derive(Debug)]
struct Mirror<'a> {
    copier: Copier<'a>,
    source: &'a Deployment,
    destination: &'a Deployment,
    generators: &'a Generators,
    topic: String,
    /// The flags that write one backlog.
    backlog: Vec<String>,
    /// Records in the source topic.
    records: f64,
}

/// Entry point of the command.
pub(crate) fn run(args: Vec<String>) -> Result<()> {
    let words = std::iter::once("cargo xtask bench-link".to_owned()).chain(args);
    let plan = Plan::parse_from(words);
    let options = &plan.options;
    let selected = options.selected(&SCENARIOS, &SCENARIOS)?;
    let (binary, generators) = (options.binary()?, Generators::build()?);
    let mut contenders = vec![
        Contender::kafka("source"),
        Contender::thalweg("link", &binary, options),
    ];
    if !plan.thalweg_only {
        contenders.insert(1, Contender::kafka("MirrorMaker 2"));
    }
    let mut results = Table::default();
    let outcome = options.in_new_directory(|home| {
        let systems = deployment::start_all(&contenders, Topology::Single, home, options)?;
        let (source, destinations) = (&systems[0], &systems[1..]);
        for &scenario in &selected {
            let codec = if scenario == "plain" {
                "none"
            } else {
                scenario
            };
            let mut backlog = workload::write_flags(plan.megabytes, PLAIN.record_bytes, 0);
            backlog.extend([format!("--codec={codec}"), "--batch=65536".to_owned()]);
            backlog.extend_from_slice(&options.load);
            let mut mirrors = Vec::new();
            for (index, destination) in destinations.iter().enumerate() {
                let topic = format!("{scenario}-{index}");
                generators.light(&target(source, &topic), "create", &[])?;
                let copier = if destination.is_kafka {
                    Copier::MirrorMaker(MirrorMaker::start(
                        home,
                        source.address,
                        destination.address,
                        &topic,
                        codec,
                    )?)
                } else {
                    let from = source.address.to_string();
                    link(
                        &binary,
                        destination,
                        &["create", &topic, "--topic", &topic, "--source", &from],
                    )?;
                    Copier::Link(&binary)
                };
                let mut mirror = Mirror {
                    copier,
                    source,
                    destination,
                    generators: &generators,
                    topic,
                    backlog: backlog.clone(),
                    records: 0.0,
                };
                mirror.await_first_records()?;
                mirrors.push(mirror);
            }
            let all = comparison::alternate(scenario, destinations, options, |index, _| {
                mirrors[index].copy_backlog(plan.megabytes)
            })?;
            for series in &all {
                results.push(row(scenario, series, &all[0]));
            }
            mirrors.into_iter().try_for_each(Mirror::delete)?;
        }
        Ok(())
    });
    let conditions = format!(
        "Apache Kafka {}, MirrorMaker {}; {} rounds of {} MB",
        kafka::version()?,
        kafka::mirror_maker_version()?,
        options.rounds,
        plan.megabytes
    );
    table::print(&conditions, &[results])?;
    outcome
}

impl Mirror<'_> {
    /// Waits until the copier has started, and leaves it paused.
    fn await_first_records(&mut self) -> Result<()> {
        let flags = self.fill(&["--records=1".to_owned()])?;
        let mut generator =
            self.generators
                .connect(&target(self.destination, &self.topic), "mirrored", &flags)?;
        generator.run()?;
        generator.verify()?;
        self.set_paused(true)
    }

    /// Writes a backlog while the copier is paused, and measures from its resumption to the last record.
    fn copy_backlog(&mut self, megabytes: u64) -> Result<Measured> {
        let flags = self.fill(&[])?;
        self.source.settle()?;
        let mut generator =
            self.generators
                .connect(&target(self.destination, &self.topic), "mirrored", &flags)?;
        let copier = match &self.copier {
            Copier::MirrorMaker(process) => process.pid,
            Copier::Link(_) => self.destination.pids[0],
        };
        let mut counted = vec![copier, self.destination.pids[0]];
        counted.dedup();
        memory::touch_megabytes(megabytes);
        let started = Stopwatch::start();
        let source_before = Threads::read(&self.source.pids)?;
        let mut measured = measure::by_thread(&counted, || {
            generator.begin()?;
            self.set_paused(false)?;
            generator.report()
        })?;
        let source = Threads::read(&self.source.pids)?.since(&source_before);
        let alone = measured.threads.seconds(|thread| thread.process == copier);
        if let Some(foreign) = measured.sample.get_mut(&Metric::ForeignCpuPercent) {
            let cores = f64::from(u32::try_from(std::thread::available_parallelism()?.get())?);
            let machine = cores * started.elapsed().as_secs_f64();
            *foreign = (*foreign - 100.0 * source.seconds(|_| true) / machine).max(0.0);
        }
        measured.sample.extend([
            (Metric::CopierCpuPerGigabyte, alone / measured.gigabytes),
            (
                Metric::SourceCpuPerGigabyte,
                source.seconds(|_| true) / measured.gigabytes,
            ),
        ]);
        generator.verify()?;
        self.set_paused(true)?;
        self.destination.settle()?;
        Ok(measured)
    }

    /// Writes to the source, and returns the flags that wait for those records at the destination.
    fn fill(&mut self, extra: &[String]) -> Result<Vec<String>> {
        let flags = [&self.backlog, extra].concat();
        self.records += self
            .generators
            .light(&target(self.source, &self.topic), "fill", &flags)?
            .records;
        let awaited = [
            format!("--records={}", self.records),
            "--connections=0".to_owned(),
        ];
        Ok([&self.backlog[..], &awaited].concat())
    }

    fn set_paused(&self, is_paused: bool) -> Result<()> {
        match &self.copier {
            Copier::MirrorMaker(process) => process.set_paused(is_paused),
            Copier::Link(binary) => {
                let action = if is_paused { "pause" } else { "resume" };
                link(binary, self.destination, &[action, &self.topic])
            }
        }
    }

    fn delete(self) -> Result<()> {
        match self.copier {
            Copier::MirrorMaker(process) => {
                drop(process);
                self.generators
                    .light(&target(self.destination, &self.topic), "delete", &[])?;
            }
            Copier::Link(binary) => {
                link(
                    binary,
                    self.destination,
                    &["delete", &self.topic, "--delete-topics", "--yes"],
                )?;
            }
        }
        self.generators
            .light(&target(self.source, &self.topic), "delete", &[])?;
        Ok(())
    }
}

fn link(binary: &Path, broker: &Deployment, args: &[&str]) -> Result<()> {
    let mut command = Command::new(binary);
    command.arg("link").args(args);
    generator::output(command.arg("--bootstrap").arg(broker.address.to_string())).map(drop)
}

fn target(broker: &Deployment, topic: &str) -> Target {
    Target {
        address: broker.address,
        topic: topic.to_owned(),
        partitions: PARTITIONS,
    }
}

fn row(scenario: &str, series: &Series, baseline: &Series) -> Vec<(&'static str, String)> {
    vec![
        ("data", scenario.to_owned()),
        ("copier", series.label.clone()),
        ("MB/s", series.median(Metric::MegabytesPerSecond)),
        ("ratio", series.ratio(baseline, Metric::MegabytesPerSecond)),
        (
            "copier and destination, CPU-s/GB",
            series.median(Metric::CpuSecondsPerGigabyte),
        ),
        (
            "ratio",
            series.ratio(baseline, Metric::CpuSecondsPerGigabyte),
        ),
        (
            "copier alone, CPU-s/GB",
            series.median(Metric::CopierCpuPerGigabyte),
        ),
        (
            "ratio",
            series.ratio(baseline, Metric::CopierCpuPerGigabyte),
        ),
        (
            "source, CPU-s/GB",
            series.median(Metric::SourceCpuPerGigabyte),
        ),
        ("threads, % of CPU", series.pools()),
        ("foreign CPU, %", series.median(Metric::ForeignCpuPercent)),
    ]
}
