//! Modules that loop forever, exhaust memory, recurse or return garbage. Their producers must get a
//! prompt error, and other topics must not suffer.

use std::io::Write;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::harness::{Harness, TIMEOUT, create, report_result, value_record};
use crate::child::{self, ChildProcess};
use crate::clock;
use crate::faults::{Client, Node};
use crate::progress::Progress;

/// Each module's name, filter body and expected log message.
const MODULES: [(&str, &str, &str); 4] = [
    (
        "endless",
        "(loop (br 0)) i32.const 0",
        "record 0: SmartModule endless ran for too long",
    ),
    (
        "growing",
        "(drop (memory.grow (i32.const 60000))) unreachable",
        "record 0: SmartModule growing",
    ),
    (
        "recursing",
        "(call $filter (local.get 0) (local.get 1) (local.get 2))",
        "record 0: SmartModule recursing",
    ),
    (
        "lying",
        "(i32.store (i32.const 0) (i32.const -1)) (call $copy (i32.const 0) (i32.const 4)) i32.const 0",
        "record 0: SmartModule lying",
    ),
];

/// Rounds of measuring a neighbouring topic, with and without looping modules.
const ROUNDS: usize = 5;

/// A module is disabled after five failures, so it takes this many topics to keep one busy for a
/// round.
const TOPICS: usize = 60;

pub(super) fn run_scenario(harness: &Harness<'_>, progress: &mut Progress) -> Result<usize> {
    let client = harness.client("java-4")?;
    let mut node = harness.node("bad")?;
    node.start()?;
    let mut failures = 0;
    create(&node, "plain", 1, &[])?;
    let (response, baseline) = produce_one(client, &node, "plain")?;
    ensure!(!response.starts_with("refused\t"), "{response}");
    for (name, body, expected_log) in MODULES {
        let run_result = check_rejected(client, name, body, expected_log, &node, baseline, harness);
        failures += report_result(progress, name, run_result)?;
    }
    let measured = measure_neighbour(client, &node);
    failures += report_result(progress, "a neighbour", measured)?;
    Ok(failures)
}

/// Produces one record. Returns the response and the time since the client started.
fn produce_one(client: &Client, node: &Node, topic: &str) -> Result<(String, Duration)> {
    let address = node.address();
    let args = ["offer", "--bootstrap", &address, "--topic", topic].map(str::to_owned);
    let input = value_record(b"any".to_vec()).to_input(0) + "\n";
    let begun = clock::now();
    let response = child::run(&client.program, &args, input.into_bytes(), TIMEOUT)?;
    Ok((response, begun.elapsed()))
}

fn check_rejected(
    client: &Client,
    name: &str,
    body: &str,
    expected_log: &str,
    node: &Node,
    baseline: Duration,
    harness: &Harness<'_>,
) -> Result<String> {
    let text = format!(
        r#"(module
            (import "env" "copy_records" (func $copy (param i32 i32)))
            (memory (export "memory") 2)
            (func (export "alloc") (param i32) (result i32) i32.const 1024)
            (func $filter (export "filter") (param i32 i32 i32) (result i32) {body}))"#
    );

    let file = harness.work.join(format!("{name}.wasm"));
    std::fs::write(&file, wat::parse_str(text)?)?;
    let path = file.display().to_string();
    node.command(&["smartmodule", "create", name, "--wasm-file", &path])?;
    create(node, name, 1, &[&format!("produce.transforms={name}")])?;
    let (response, took) = produce_one(client, node, name)?;

    ensure!(
        response.contains(name) && response.starts_with("refused\t"),
        "{response}"
    );

    let logged = node.log_lines();
    let named = logged.iter().any(|line| line.contains(expected_log));
    ensure!(
        named,
        "the log does not contain \"{expected_log}\": {}",
        child::tail(&logged.join("\n"))
    );
    let response = response.trim().replace('\t', ": ");
    Ok(format!(
        "{response} (after {took:.1?}, and {baseline:.1?} without a module)"
    ))
}

/// A program that runs for a few seconds for each input line.
struct Worker {
    running: ChildProcess,
    input: std::process::ChildStdin,
    lines: Receiver<String>,
}

impl Worker {
    fn start(client: &Client, args: &[&str]) -> Result<Self> {
        let args: Vec<_> = args.iter().copied().map(str::to_owned).collect();
        let mut running = ChildProcess::start(&client.program, &args)?;
        let input = running.take_input().context("standard input is piped")?;
        let (sender, lines) = channel();
        running.each_line(move |line| drop(sender.send(line)));
        Ok(Self {
            running,
            input,
            lines,
        })
    }

    fn start_round(&mut self) -> Result<()> {
        Ok(writeln!(self.input)?)
    }

    fn read_line(&mut self) -> Result<String> {
        let line = self.lines.recv_timeout(TIMEOUT);
        line.map_err(|_silence| {
            self.running.kill();
            anyhow::anyhow!("{}", child::tail(&self.running.take_stderr()))
        })
    }
}

/// Measures another topic's latency while modules spin, relative to its normal latency.
fn measure_neighbour(client: &Client, node: &Node) -> Result<String> {
    create(node, "neighbour", 1, &[])?;
    for number in 0..TOPICS * ROUNDS {
        create(
            node,
            &format!("endless-{number}"),
            1,
            &["produce.transforms=endless"],
        )?;
    }

    let address = node.address();
    let target = ["--bootstrap", &address];
    let args = [&["pace", "--topic", "neighbour"][..], &target].concat();
    let mut probe = Worker::start(client, &args)?;
    let topics = TOPICS.to_string();
    let args = [
        &["pester", "--topic", "endless", "--count", &topics][..],
        &target,
    ]
    .concat();
    let mut load = Worker::start(client, &args)?;
    // The first round warms the JVM.
    probe.start_round()?;
    probe.read_line()?;
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        probe.start_round()?;
        let baseline = p99(&probe.read_line()?)?;
        load.start_round()?;
        probe.start_round()?;
        let loaded = p99(&probe.read_line()?)?;
        let refused = load.read_line()?;
        rounds.push((loaded / baseline, baseline, loaded, refused));
    }

    rounds.sort_by(|one, other| one.0.total_cmp(&other.0));
    let summary = rounds.iter().map(|(ratio, baseline, loaded, refused)| {
        format!("{ratio:.2} ({baseline:.2} and {loaded:.2} ms, {refused})")
    });
    let summary = summary.collect::<Vec<_>>().join("; ");
    Ok(format!(
        "p99 of its records is {:.2} times as long; rounds: {summary}",
        rounds[ROUNDS / 2].0
    ))
}

/// The p99 of a line that has p50, p99 and the longest, in milliseconds.
fn p99(line: &str) -> Result<f64> {
    let p99 = line.split('\t').nth(1);
    Ok(p99.context("p50, p99 and the longest")?.parse()?)
}
