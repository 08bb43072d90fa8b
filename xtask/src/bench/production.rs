//! `cargo xtask bench-workloads`: production loads on Apache Kafka and Thalweg.

use anyhow::Result;
use clap::Parser;

use super::comparison::{self, Series};
use super::deployment::{self, Contender, Topology};
use super::generator::Generators;
use super::measure::Metric;
use super::options::Options;
use super::table::{self, Table};
use super::workload::{GROUPS, PLAIN, Phase, REPLICAS, Run, TLS, Workload, ZSTD};
use crate::kafka;

const WORKLOADS: [Workload; 9] = [
    PLAIN,
    TLS,
    ZSTD,
    GROUPS,
    Workload {
        name: "connections",
        percent: 10,
        record_bytes: 100,
        flags: &[
            "--connections=2000",
            "--batch=1080",
            "--spread=1",
            "--inflight=1",
        ],
        ..PLAIN
    },
    Workload {
        name: "share",
        percent: 50,
        flags: &["--sharers=4"],
        ..PLAIN
    },
    Workload {
        name: "catch-up",
        phase: Phase::ColdRead,
        flags: &["--rate=100e6"],
        ..PLAIN
    },
    Workload {
        name: "read-back",
        phase: Phase::Read,
        percent: 200,
        flags: &["--connections=0"],
        ..PLAIN
    },
    REPLICAS,
];

#[derive(Debug, Parser)]
#[command(
    name = "cargo xtask bench-workloads",
    about = "Production loads on Apache Kafka and Thalweg",
    after_help = "Scenarios: tls, zstd, groups, connections, share, catch-up, read-back, replicas; with --only also plain."
)]
struct Plan {
    #[command(flatten)]
    options: Options,
    /// Uncompressed megabytes of a run; scenarios take from a tenth to twice as much.
    #[arg(long, default_value_t = 1000)]
    megabytes: u64,
    /// Leaves Kafka out, for profiling.
    #[arg(long)]
    thalweg_only: bool,
}

/// Entry point of the command.
pub(crate) fn run(args: Vec<String>) -> Result<()> {
    let words = std::iter::once("cargo xtask bench-workloads".to_owned()).chain(args);
    let plan = Plan::parse_from(words);
    let options = &plan.options;
    let names = WORKLOADS.map(|one| one.name);
    let selected = options.selected(&names, &names[1..])?;
    let mut contenders = vec![Contender::thalweg("Thalweg", &options.binary()?, options)];
    if !plan.thalweg_only {
        contenders.insert(0, Contender::kafka("Kafka"));
    }
    let run = Run {
        generators: &Generators::build()?,
        megabytes: plan.megabytes,
        rate: 0,
        flags: &options.load,
        touches_memory: !plan.thalweg_only,
    };
    let [mut ratios, mut threads] = [Table::default(), Table::default()];
    let outcome = options.in_new_directory(|home| {
        // All single-node scenarios share one start, so Kafka's code stays compiled.
        for topology in [Topology::Secured, Topology::Three] {
            let is_served = |one: &&Workload| {
                (one.topology == Topology::Three) == (topology == Topology::Three)
            };
            let is_selected = |one: &&Workload| selected.contains(&one.name);
            let workloads: Vec<_> = WORKLOADS
                .iter()
                .filter(is_served)
                .filter(is_selected)
                .collect();
            if workloads.is_empty() {
                continue;
            }
            let systems = deployment::start_all(&contenders, topology, home, options)?;
            for workload in workloads {
                let all =
                    comparison::alternate(workload.name, &systems, options, |index, round| {
                        workload.run(run, &systems[index], round)
                    })?;
                if let [kafka, thalweg] = &all[..] {
                    ratios.push(ratio_row(workload, kafka, thalweg));
                }
                for series in &all {
                    threads.push(thread_row(workload, series));
                }
            }
        }
        Ok(())
    });
    let conditions = format!(
        "Apache Kafka {}; {} rounds, base size {} MB",
        kafka::version()?,
        options.rounds,
        plan.megabytes
    );
    table::print(&conditions, &[ratios, threads])?;
    outcome
}

fn ratio_row(workload: &Workload, kafka: &Series, thalweg: &Series) -> Vec<(&'static str, String)> {
    let (rate, cpu) = (Metric::MegabytesPerSecond, Metric::CpuSecondsPerGigabyte);
    vec![
        ("load", workload.name.to_owned()),
        ("Kafka, MB/s", kafka.median(rate)),
        ("Thalweg, MB/s", thalweg.median(rate)),
        ("ratio", thalweg.ratio(kafka, rate)),
        ("Kafka, CPU-s/GB", kafka.median(cpu)),
        ("Thalweg, CPU-s/GB", thalweg.median(cpu)),
        ("ratio", thalweg.ratio(kafka, cpu)),
    ]
}

fn thread_row(workload: &Workload, series: &Series) -> Vec<(&'static str, String)> {
    vec![
        ("load", workload.name.to_owned()),
        ("broker", series.label.clone()),
        ("MB/s", series.range(Metric::MegabytesPerSecond)),
        ("CPU-s/GB", series.range(Metric::CpuSecondsPerGigabyte)),
        ("threads, % of CPU", series.pools()),
        (
            "busiest thread, %",
            series.median(Metric::BusiestThreadPercent),
        ),
        (
            "generator CPU-s/GB",
            series.median(Metric::GeneratorCpuPerGigabyte),
        ),
        ("foreign CPU, %", series.median(Metric::ForeignCpuPercent)),
    ]
}
