//! What a quiet producer and consumer notice of a busy neighbour on three nodes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context, Result};

use super::{Entry, Suite};
use crate::bench::deployment::{Deployment, Topology, counter, metrics_page};
use crate::bench::generator::Target;
use crate::bench::metric::{Metric, Sample};
use crate::bench::options::Subject;
use crate::bench::rounds::Rounds;
use crate::bench::session::Session;

pub(super) const SUITE: Suite = Suite {
    name: "noisy",
    title: "Noisy neighbours",
    method: include_str!("noisy.md"),
    is_charted: false,
    scenarios: || LOADS.into(),
    run,
};

const LOADS: [Entry; 8] = [
    Entry::new(
        "gzip",
        "Four producers write 40,000 records of 2 kB to a partition with `compression.type=gzip`",
    ),
    Entry::new(
        "joins",
        "200 consumers join a group within five seconds, and subscribe to 500 topics by a pattern",
    ),
    Entry::new(
        "metadata",
        "1,000 clients of one node ask for the metadata of 3,000 partitions at the same moment",
    ),
    Entry::new(
        "replay",
        "A consumer reads 100 partitions of 2 MB from the disk",
    ),
    Entry::new(
        "slow-consumers",
        "600 consumers fetch 500 partitions, and do not read the responses",
    ),
    Entry::new(
        "producers",
        "50,000 idempotent producers each write one record to 24 partitions",
    ),
    Entry::new(
        "requests",
        "With 10,000 topics and 50,000 each of groups, producers and ACLs, ten connections send each of 24 requests whose cost grows with those",
    ),
    Entry::new(
        "wide-topic",
        "A client creates a topic of 10,000 partitions, and deletes it",
    ),
];

/// Every request is checked against the ACLs.
const AUTHORIZER: &[(&str, &str)] = &[
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("allow.everyone.if.no.acl.found", "true"),
];

/// A node reports a stall for at least twice as long.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(30);

/// The causes of longer steps are named in the notes.
const STEP_MS_MAX: f64 = 50.0;

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    let contenders = session.contenders(&[Subject::Thalweg])?;
    for &name in names {
        let mut notes = Vec::new();
        let labels = contenders.iter().map(|it| it.label.clone());
        let rounds = Rounds::new(session, name, 1).without_probes();
        let mut outcome = rounds.alternate(labels, |index, _| {
            let settings = if name == "requests" { AUTHORIZER } else { &[] };
            let contender = contenders[index].clone().with(settings);
            let mut system = session.prepare(index, &contender, Topology::Three)?;
            system.start()?;
            Ok(observe(session, &system, name, &mut notes)?.into())
        })?;
        outcome.notes = notes;
        outcome
            .conditions
            .push(format!("size: {} %", session.options.percent));
        session.record(outcome)?;
    }
    Ok(())
}

/// Runs a load, and adds the nodes' own figures. Kafka and releases before 0.6.0 have none.
fn observe(
    session: &Session<'_>,
    system: &Deployment,
    name: &str,
    notes: &mut Vec<String>,
) -> Result<Sample> {
    let homes = &system.homes;
    if elections(homes).is_err() {
        return disturb(session, system, name);
    }

    let (running, ended) = channel();
    let (sample, steps) = std::thread::scope(|scope| {
        let steps = scope.spawn(move || longest_steps(homes, &ended));
        let sample = disturb(session, system, name);
        drop(running);
        (sample, steps.join().ok())
    });
    let (mut sample, steps) = (sample?, steps.context("the scraper failed")??);
    sample.insert(
        Metric::StallCpuMs,
        steps.values().copied().fold(0.0, f64::max),
    );
    let long = steps.iter().filter(|(_, millis)| **millis > STEP_MS_MAX);
    notes.extend(
        long.map(|(cause, millis)| format!("A step of `{cause}` took {millis:.0} CPU-ms.")),
    );
    Ok(sample)
}

fn disturb(session: &Session<'_>, system: &Deployment, name: &str) -> Result<Sample> {
    let target = Target {
        address: system.address,
        topic: "quiet".to_owned(),
        partitions: 3,
    };
    let flags = [
        "--replicas=3".to_owned(),
        format!("--percent={}", session.options.percent),
        format!("--seconds={}", session.options.seconds),
        name.to_owned(),
    ];
    let mut generator = session.generators()?.connect(&target, "noisy", &flags)?;
    system.evict()?;
    let before = elections(&system.homes);
    let result = generator.run()?;
    let latency = result.latency_ms.context("the report lacks the latency")?;
    let mut sample = Sample::from([
        (Metric::LatencyP50, latency.p50),
        (Metric::LatencyP99, latency.p99),
        (Metric::LatencyP999, latency.p999),
        (Metric::LoadSeconds, result.seconds),
    ]);
    if let Ok(before) = before {
        sample.insert(Metric::Elections, elections(&system.homes)? - before);
    }
    Ok(sample)
}

fn elections(homes: &[PathBuf]) -> Result<f64> {
    homes
        .iter()
        .map(|home| counter(home, "thalweg_elections_total"))
        .sum()
}

/// The CPU milliseconds of each cause's longest step on any node, until the channel closes.
fn longest_steps(homes: &[PathBuf], ended: &Receiver<()>) -> Result<BTreeMap<String, f64>> {
    let mut steps = BTreeMap::new();
    loop {
        let is_last = ended.recv_timeout(SCRAPE_INTERVAL) != Err(RecvTimeoutError::Timeout);
        for home in homes {
            for line in metrics_page(home)?.lines() {
                let sample = line.strip_prefix("thalweg_shard_stall_cpu_seconds{cause=\"");
                if let Some((cause, seconds)) = sample.and_then(|it| it.split_once("\"} ")) {
                    let longest: &mut f64 = steps.entry(cause.to_owned()).or_default();
                    *longest = longest.max(1_000.0 * seconds.parse::<f64>()?);
                }
            }
        }
        if is_last {
            return Ok(steps);
        }
    }
}
