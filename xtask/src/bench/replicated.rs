//! `cargo xtask bench-replicated`: three nodes of Apache Kafka and of Thalweg, under the same load on topics with three replicas.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Parser;

use super::generator::{self, Generators, Load, Target};
use super::measure;
use super::rounds::Outcome;
use super::{device, page};
use crate::brokers::System;
use crate::paths;
use crate::trio::{REPLICATED, Trio};

/// Ports of three nodes.
const PORTS: u16 = 6;

#[derive(Debug, Parser)]
#[command(
    name = "cargo xtask bench-replicated",
    about = "Three nodes of Apache Kafka and of Thalweg under load"
)]
struct Plan {
    /// Rounds after one to warm up.
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// Length of a run with franz-go.
    #[arg(long, default_value_t = 5)]
    seconds: u32,
    /// Only these loads.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Thalweg's binary [default: a fresh release build].
    #[arg(long)]
    thalweg: Option<PathBuf>,
    /// First of twelve ports on loopback.
    #[arg(long, default_value_t = 22200)]
    port: u16,
}

/// What is done to a topic.
#[derive(Debug, Clone, Copy)]
enum Work {
    /// Kafka's own producer sends so many records of 1 KiB.
    Java(u64),
    /// A command of `bench-load`.
    Light(&'static str, &'static [&'static str]),
}

/// A load.
#[derive(Debug)]
struct Scenario {
    name: &'static str,
    about: &'static str,
    partitions: u32,
    work: Work,
}

const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "replicated-java-16",
        about: "Kafka's producer, acks=all, 1 KiB records, 16 partitions",
        partitions: 16,
        work: Work::Java(500_000),
    },
    Scenario {
        name: "replicated-16",
        about: "franz-go, acks=all, 1 KiB records, 16 partitions, 16 KiB batches",
        partitions: 16,
        work: Work::Light("produce", &[]),
    },
    Scenario {
        name: "replicated-latency",
        about: "10 MB/s of 1 KiB records in an open loop, acks=all, 16 partitions, from the time that a record was due to its consumer",
        partitions: 16,
        work: Work::Light("latency", &["--rate=10e6"]),
    },
];

/// Entry point of the command.
pub(crate) fn run(args: Vec<String>) -> Result<()> {
    let words = std::iter::once("cargo xtask bench-replicated".to_owned()).chain(args);
    let plan = Plan::parse_from(words);
    let thalweg = match &plan.thalweg {
        Some(path) => std::path::absolute(path)?,
        None => generator::build_thalweg()?,
    };
    let load = Generators::build()?;
    let home = paths::cache_dir()?.join(format!("bench-data/run-{}", std::process::id()));
    let systems = [
        (System::Kafka, None, plan.port),
        (System::Thalweg, Some(thalweg.as_path()), plan.port + PORTS),
    ];
    let mut trios = Vec::new();
    for (system, binary, port) in systems {
        let mut trio = Trio::prepare(binary, home.join(system.to_string()), port, REPLICATED)?;
        trio.start_missing()?;
        trios.push((system, trio));
    }
    let is_wanted =
        |of: &&Scenario| plan.only.is_empty() || plan.only.iter().any(|name| name == of.name);
    for scenario in SCENARIOS.iter().filter(is_wanted) {
        let outcome = compare(&plan, &load, &trios, scenario, &home);
        println!("{}", page::section(&outcome.context(scenario.name)?));
    }
    Ok(())
}

fn compare(
    plan: &Plan,
    load: &Generators,
    trios: &[(System, Trio)],
    scenario: &Scenario,
    home: &Path,
) -> Result<Outcome> {
    let mut outcome = Outcome {
        name: scenario.name,
        about: scenario.about,
        systems: trios.iter().map(|(system, _)| *system).collect(),
        rounds: Vec::new(),
        devices: Vec::new(),
    };
    for round in 0..=plan.rounds {
        let mut samples = Vec::new();
        for at in 0..trios.len() {
            // Forwards and backwards in turn, so that a drift of the machine meets all alike.
            let at = if round % 2 == 0 {
                at
            } else {
                trios.len() - 1 - at
            };
            let trio = &trios[at].1;
            let target = Target {
                address: trio.address(1),
                topic: format!("{}-{round}", scenario.name),
                partitions: scenario.partitions,
            };
            load.light(&target, "create", &["--replicas=3".to_owned()])?;
            rustix::fs::sync();
            let sample =
                measure::under_load(&trio.pids(), || work(plan, load, &target, scenario.work))?;
            load.light(&target, "delete", &[])?;
            samples.push((at, sample));
        }
        samples.sort_by_key(|(at, _)| *at);
        if round > 0 {
            outcome
                .rounds
                .push(samples.into_iter().map(|(_, sample)| sample).collect());
            outcome.devices.push(device::probe(home)?);
        }
    }
    Ok(outcome)
}

fn work(plan: &Plan, load: &Generators, target: &Target, work: Work) -> Result<Load> {
    match work {
        Work::Java(records) => generator::java_produce(target, records, 1024, &["acks=all"]),
        Work::Light(command, flags) => {
            let mut all = vec![format!("--seconds={}", plan.seconds)];
            all.extend(flags.iter().map(|flag| (*flag).to_owned()));
            load.light(target, command, &all)
        }
    }
}
