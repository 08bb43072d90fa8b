//! `cargo xtask bench-threads`: how much work network threads take from the shard thread.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Parser;

use super::comparison::{self, Series};
use super::deployment::{self, Contender};
use super::generator::{self, Generators};
use super::measure::Metric;
use super::options::Options;
use super::table::{self, Table};
use super::workload::{GROUPS, PLAIN, REPLICAS, Run, TLS, Workload, ZSTD};

/// The only scenario in which throughput is a result.
const UNTHROTTLED: Workload = Workload {
    name: "zstd-unthrottled",
    percent: 400,
    ..ZSTD
};
const WORKLOADS: [Workload; 6] = [PLAIN, ZSTD, TLS, GROUPS, REPLICAS, UNTHROTTLED];
const DEFAULTS: &[&str] = &[PLAIN.name, ZSTD.name, TLS.name, UNTHROTTLED.name];

#[derive(Debug, Parser)]
#[command(
    name = "cargo xtask bench-threads",
    about = "CPU time of the shard thread by the number of network threads",
    after_help = "Scenarios: plain, zstd, tls, zstd-unthrottled; with --only also groups, replicas."
)]
struct Plan {
    #[command(flatten)]
    options: Options,
    /// The binary that ratios refer to [default: the first of --threads].
    #[arg(long)]
    before: Option<PathBuf>,
    /// Values of thalweg.network.threads at the fixed rate.
    #[arg(long, value_delimiter = ',', default_value = "0,1,2,4")]
    threads: Vec<u16>,
    /// Its values in zstd-unthrottled.
    #[arg(long, value_delimiter = ',', default_value = "0,2")]
    unthrottled_threads: Vec<u16>,
    /// Uncompressed megabytes of a run.
    #[arg(long, default_value_t = 500)]
    megabytes: u64,
    /// The fixed rate in uncompressed MB/s; groups and replicas get half.
    #[arg(long, default_value_t = 300)]
    rate: u64,
}

/// Entry point of the command.
pub(crate) fn run(args: Vec<String>) -> Result<()> {
    let words = std::iter::once("cargo xtask bench-threads".to_owned()).chain(args);
    let plan = Plan::parse_from(words);
    let options = &plan.options;
    let selected = options.selected(&WORKLOADS.map(|one| one.name), DEFAULTS)?;
    let (binary, generators) = (options.binary()?, Generators::build()?);
    let mut tables = [Table::default(), Table::default()];
    let outcome = options.in_new_directory(|home| {
        for workload in WORKLOADS.iter().filter(|one| selected.contains(&one.name)) {
            let is_throttled = workload.name != UNTHROTTLED.name;
            let contenders = plan.contenders(&binary, is_throttled)?;
            let systems = deployment::start_all(&contenders, workload.topology, home, options)?;
            let run = Run {
                generators: &generators,
                megabytes: plan.megabytes,
                rate: if is_throttled {
                    plan.rate * workload.percent / 100
                } else {
                    0
                },
                flags: &options.load,
                touches_memory: false,
            };
            let all = comparison::alternate(workload.name, &systems, options, |index, round| {
                workload.run(run, &systems[index], round)
            })?;
            for series in &all {
                if is_throttled {
                    tables[0].push(fixed_rate_row(workload, series, &all[0]));
                } else {
                    tables[1].push(unthrottled_row(series, &all[0]));
                }
            }
        }
        Ok(())
    });
    let conditions = format!(
        "{} rounds of {} MB at {} MB/s",
        options.rounds, plan.megabytes, plan.rate
    );
    table::print(&conditions, &tables)?;
    outcome
}

impl Plan {
    fn contenders(&self, binary: &Path, is_throttled: bool) -> Result<Vec<Contender>> {
        let mut contenders = Vec::new();
        if let Some(before) = self.before.as_ref().filter(|_| is_throttled) {
            let before = generator::existing_binary(before)?;
            contenders.push(Contender::thalweg("baseline", &before, &self.options));
        }
        let counts = if is_throttled {
            &self.threads
        } else {
            &self.unthrottled_threads
        };
        for count in counts {
            let mut contender =
                Contender::thalweg(&format!("threads={count}"), binary, &self.options);
            contender
                .settings
                .push(("thalweg.network.threads".to_owned(), count.to_string()));
            contenders.push(contender);
        }
        Ok(contenders)
    }
}

fn fixed_rate_row(
    workload: &Workload,
    series: &Series,
    baseline: &Series,
) -> Vec<(&'static str, String)> {
    vec![
        ("load", workload.name.to_owned()),
        ("broker", series.label.clone()),
        ("MB/s", series.median(Metric::MegabytesPerSecond)),
        ("shard CPU-s/GB", series.median(Metric::ShardCpuPerGigabyte)),
        ("ratio", series.ratio(baseline, Metric::ShardCpuPerGigabyte)),
        (
            "network CPU-s/GB",
            series.median(Metric::NetworkCpuPerGigabyte),
        ),
        (
            "total CPU-s/GB",
            series.median(Metric::CpuSecondsPerGigabyte),
        ),
        (
            "ratio",
            series.ratio(baseline, Metric::CpuSecondsPerGigabyte),
        ),
        (
            "busiest thread, %",
            series.median(Metric::BusiestThreadPercent),
        ),
        (
            "network spread, %",
            series.median(Metric::NetworkSpreadPercent),
        ),
        (
            "journal blocks/GB",
            series.median(Metric::JournalBlocksPerGigabyte),
        ),
        (
            "projected ceiling, GB/s",
            series.median(Metric::ProjectedCeiling),
        ),
        ("foreign CPU, %", series.median(Metric::ForeignCpuPercent)),
    ]
}

fn unthrottled_row(series: &Series, baseline: &Series) -> Vec<(&'static str, String)> {
    vec![
        ("zstd, unthrottled", series.label.clone()),
        ("MB/s", series.range(Metric::MegabytesPerSecond)),
        ("ratio", series.ratio(baseline, Metric::MegabytesPerSecond)),
        (
            "total CPU-s/GB",
            series.median(Metric::CpuSecondsPerGigabyte),
        ),
        ("threads, % of CPU", series.pools()),
        (
            "generator CPU-s/GB",
            series.median(Metric::GeneratorCpuPerGigabyte),
        ),
        ("foreign CPU, %", series.median(Metric::ForeignCpuPercent)),
    ]
}
