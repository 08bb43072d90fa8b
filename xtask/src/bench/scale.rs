//! `cargo xtask bench-scale`: what many partitions cost on three nodes: at rest, when a node is killed or stopped, and when it
//! starts again.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use serde_json::Value;

use super::generator::{self, Generators, Target};
use super::statistics::median;
use crate::paths;
use crate::stopwatch::Stopwatch;
use crate::trio::{REPLICATED, Trio};

const TOPIC: &str = "many";

/// Until nothing happens any more in partitions that were written to.
const SETTLE: Duration = Duration::from_secs(10);

#[derive(Debug, Parser)]
#[command(
    name = "cargo xtask bench-scale",
    about = "Many partitions on three nodes of Thalweg"
)]
struct Plan {
    /// Partitions, each with three replicas.
    #[arg(long, default_value_t = 10_000)]
    partitions: u32,
    /// How often a node is killed, and one stopped.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seconds for which the nodes are watched at rest.
    #[arg(long, default_value_t = 10)]
    rest: u64,
    /// Thalweg's binary [default: a fresh release build].
    #[arg(long)]
    thalweg: Option<PathBuf>,
    /// First of six ports on loopback.
    #[arg(long, default_value_t = 22200)]
    port: u16,
}

/// Three nodes, and who talks to them.
struct Cluster {
    trio: Trio,
    load: Generators,
    partitions: u32,
}

/// Seconds that something took, each time.
#[derive(Debug, Default)]
struct Times(Vec<f64>);

/// Entry point of the command.
pub(crate) fn run(args: Vec<String>) -> Result<()> {
    let words = std::iter::once("cargo xtask bench-scale".to_owned()).chain(args);
    let plan = Plan::parse_from(words);
    let thalweg = match &plan.thalweg {
        Some(path) => std::path::absolute(path)?,
        None => generator::build_thalweg()?,
    };
    let load = Generators::build()?;
    let home = paths::cache_dir()?.join(format!("bench-data/run-{}", std::process::id()));
    let mut cluster = Cluster {
        trio: Trio::prepare(Some(&thalweg), home, plan.port, REPLICATED)?,
        load,
        partitions: plan.partitions,
    };
    cluster.trio.start_missing()?;
    let made = Stopwatch::start();
    cluster.make()?;
    println!("made and led after {:.2} s", made.elapsed().as_secs_f64());
    cluster.write()?;
    std::thread::sleep(SETTLE);
    cluster.rest(Duration::from_secs(plan.rest))?;
    let [mut led, mut killed, mut stopping, mut stopped] = [(); 4].map(|()| Times::default());
    for round in 0..plan.rounds {
        let (killing, ending) = (round % 3 + 1, (round + 1) % 3 + 1);
        cluster.write()?;
        led.add("others lead all after a kill", cluster.kill(killing)?);
        killed.add("start after it", cluster.start()?);
        std::thread::sleep(SETTLE);
        cluster.write()?;
        std::thread::sleep(SETTLE);
        let asked = Stopwatch::start();
        cluster.trio.stop(ending)?;
        stopping.add("clean stop", asked.elapsed());
        stopped.add("start after it", cluster.start()?);
        std::thread::sleep(SETTLE);
    }
    println!("\n| | median | all |\n|---|---:|---|");
    for (what, Times(times)) in [
        ("all that a killed node led is led by others", &led),
        ("start after `kill -9`", &killed),
        ("clean stop", &stopping),
        ("start after a clean stop", &stopped),
    ] {
        println!("| {what} | {:.2} s | {times:.2?} |", median(times));
    }
    Ok(())
}

impl Times {
    fn add(&mut self, what: &str, time: Duration) {
        println!("{what}: {:.2} s", time.as_secs_f64());
        self.0.push(time.as_secs_f64());
    }
}

impl Cluster {
    fn target(&self, node: usize) -> Target {
        Target {
            address: self.trio.address(node),
            topic: TOPIC.to_owned(),
            partitions: self.partitions,
        }
    }

    fn make(&self) -> Result<()> {
        let flags = ["--replicas=3", "--seconds=60"].map(str::to_owned);
        self.load.light(&self.target(1), "create", &flags)?;
        Ok(())
    }

    /// A record for each partition.
    fn write(&self) -> Result<()> {
        let records = format!("--records={}", self.partitions);
        let flags = [records, "--size=100".to_owned(), "--seconds=60".to_owned()];
        self.load.light(&self.target(1), "produce", &flags)?;
        Ok(())
    }

    /// Watches the nodes while nobody wants anything.
    fn rest(&self, time: Duration) -> Result<()> {
        let pids = self.trio.pids();
        let usage = || {
            pids.iter()
                .map(|pid| Ok(pid.usage()?))
                .collect::<Result<Vec<_>>>()
        };
        let (before, watched) = (usage()?, Stopwatch::start());
        std::thread::sleep(time);
        let (after, watched) = (usage()?, watched.elapsed().as_secs_f64());
        for (node, (before, after)) in (1..).zip(before.iter().zip(&after)) {
            let percent = 100.0 * (after.cpu_seconds - before.cpu_seconds) / watched;
            let resident = after.resident_bytes / 1_000_000;
            println!("node {node} at rest: {percent:.2} % of a core, {resident} MB resident");
        }
        Ok(())
    }

    /// Kills a node; how long it takes until others lead all that it led, as one of them tells.
    fn kill(&mut self, node: usize) -> Result<Duration> {
        let other = self.target(node % 3 + 1);
        let mut command = self.load.command("led");
        command.args(["--brokers", &other.address.to_string(), "--topic", TOPIC]);
        command.arg(format!("--partitions={}", self.partitions));
        command.arg(format!("--without={node}"));
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut watch = piped.spawn()?;
        let mut said = BufReader::new(watch.stdout.take().context("it has an output")?);
        let mut go = watch.stdin.take().context("it has an input")?;
        let mut line = String::new();
        said.read_line(&mut line)?;
        go.write_all(b"\n")?;
        self.trio.kill(node)?;
        line.clear();
        said.read_line(&mut line)?;
        ensure!(watch.wait()?.success(), "not all are led again");
        let told: Value = serde_json::from_str(&line)?;
        let seconds = told["seconds"].as_f64().context("it tells a time")?;
        println!("node {node} is killed, which led {}", told["records"]);
        Ok(Duration::from_secs_f64(seconds))
    }

    /// Starts the node that does not run; how long it takes until it answers.
    fn start(&mut self) -> Result<Duration> {
        let started = Stopwatch::start();
        self.trio.start_missing()?;
        Ok(started.elapsed())
    }
}
