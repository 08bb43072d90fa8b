//! How long a cluster of three takes to form, and how long clients wait when it loses a node.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use thalweg_testkit::Signal;

use super::{Entry, Suite};
use crate::bench::deployment::{Deployment, Topology};
use crate::bench::failover_producer::FailoverProducer;
use crate::bench::generator::output;
use crate::bench::metric::{Metric, Sample};
use crate::bench::options::Subject;
use crate::bench::outcome::{Outcome, Series};
use crate::bench::rounds::Rounds;
use crate::bench::session::Session;
use crate::kafka::failover_producer;
use crate::stopwatch::Stopwatch;
use crate::three_node_cluster::ThreeNodeCluster;

pub(super) const SUITE: Suite = Suite {
    name: "cluster",
    title: "Failover",
    method: include_str!("cluster.md"),
    is_charted: false,
    scenarios: || vec![FORM, KILL, FREEZE, STOP],
    run,
};

const FORM: Entry = Entry::new("form", "Three nodes start without data");
const KILL: Entry = Entry::new("kill", "A node gets `kill -9`");
const FREEZE: Entry = Entry::new("freeze", "A node gets SIGSTOP");
const STOP: Entry = Entry::new("stop", "A node is stopped cleanly");

const ROUNDS: u32 = 10;
const STARTS: u32 = 5;

/// The topic that is written to: one replicated partition.
const TOPIC: &str = "waits";

/// How often the clients report their delays.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A record that has been due for less than this is not delayed.
const DELAY_MIN: Duration = Duration::from_millis(50);

/// The clients are watched for at least this long after a loss.
const WATCH_MIN: Duration = Duration::from_secs(1);

/// The time between losses. franz-go refreshes its metadata every 5 s at most, and would wait for
/// that after the previous loss.
const PAUSE: Duration = Duration::from_secs(6);

/// The run fails if the clients have not recovered within this time.
const WAIT_MAX: Duration = Duration::from_secs(180);

fn run(session: &Session<'_>, names: &[&str]) -> Result<()> {
    let options = session.options;
    let in_sync = (options.replicas - 1).to_string();
    let contenders = session
        .contenders(&[Subject::Kafka, Subject::Thalweg])?
        .into_iter();
    let contenders =
        Vec::from_iter(contenders.map(|one| one.with(&[("min.insync.replicas", &in_sync)])));
    let labels = || contenders.iter().map(|contender| contender.label.clone());
    let prepare = |index: usize| session.prepare(index, &contenders[index], Topology::Three);

    let default = if names.contains(&FORM.name) {
        STARTS
    } else {
        0
    };
    let starts = Rounds {
        session,
        scenario: FORM.name,
        count: options.starts.unwrap_or(default),
        has_probes: true,
    };
    if starts.count > 0 {
        let run = starts.alternate(labels(), |index, _| {
            Ok(form(session, &mut prepare(index)?)?.into())
        });
        session.record(run?)?;
    }

    let losses = Vec::from_iter(names.iter().copied().filter(|&name| name != FORM.name));
    let rounds = options.rounds.unwrap_or(ROUNDS);
    if losses.is_empty() || rounds == 0 {
        return Ok(());
    }
    let mut systems = Vec::new();
    for index in 0..contenders.len() {
        let mut system = prepare(index)?;
        form(session, &mut system)?;
        systems.push(system);
    }
    let mut series = vec![Vec::from_iter(labels().map(|label| Series::new(&label))); losses.len()];
    for _ in 0..rounds {
        for (index, system) in systems.iter_mut().enumerate() {
            let times = if system.is_kafka { 1 } else { options.times };
            let cluster = system.cluster()?;
            let mut writers = start_writers(session, cluster)?;
            for _ in 0..times {
                for (loss, series) in losses.iter().zip(&mut series) {
                    let [franz_go, java] = lose_node(session, cluster, &mut writers, loss)?;
                    eprintln!(
                        "{loss}, {}: {franz_go:.0} and {java:.0} ms",
                        series[index].system
                    );
                    series[index].push(Sample::from([
                        (Metric::FranzGoDelayMs, franz_go),
                        (Metric::JavaDelayMs, java),
                    ]));
                }
            }
        }
    }

    for (loss, series) in losses.into_iter().zip(series) {
        let counts = series
            .iter()
            .map(|one| format!("losses of {}: {}", one.system, one.samples.len()));
        let mut conditions = Vec::from_iter(counts);
        conditions.push(format!(
            "lost: the {} of {} replicas",
            role(session),
            options.replicas
        ));
        session.record(Outcome {
            conditions,
            ..Outcome::new(loss, series)
        })?;
    }
    Ok(())
}

fn role(session: &Session<'_>) -> &'static str {
    if session.options.follower {
        "follower"
    } else {
        "leader"
    }
}

fn client(session: &Session<'_>, cluster: &ThreeNodeCluster, command: &str) -> Result<Command> {
    let mut client = session.generators()?.command(command);
    client.args(["--brokers", &cluster.bootstrap(), "--topic", TOPIC]);
    client.arg(format!("--replicas={}", session.options.replicas));
    Ok(client)
}

/// Starts three nodes without data, and times how they form a cluster and take the topic's first
/// record.
fn form(session: &Session<'_>, system: &mut Deployment) -> Result<Sample> {
    let mut command = client(session, system.cluster()?, "formed")?;
    let mut watcher = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut input = watcher.stdin.take().context("no pipe to bench-load")?;
    // The client's own start is not counted.
    std::thread::sleep(DELAY_MIN);
    input.write_all(b"\n")?;
    system.start()?;

    let result = watcher.wait_with_output()?;
    ensure!(result.status.success(), "no cluster: {}", result.status);
    let report: Value = serde_json::from_slice(&result.stdout)?;
    let seconds = |name: &str| report[name].as_f64().context("the report lacks a time");
    Ok(Sample::from([
        (Metric::FormedSeconds, seconds("named_seconds")?),
        (Metric::FirstProduceMs, seconds("seconds")? * 1000.0),
    ]))
}

/// Waits until all replicas are in sync, and returns the node that is to be lost.
fn node_to_lose(session: &Session<'_>, cluster: &ThreeNodeCluster) -> Result<usize> {
    let report: Value = serde_json::from_str(&output(&mut client(session, cluster, "lead")?)?)?;
    let node = report[role(session)].as_u64();
    Ok(usize::try_from(node.context("the report lacks the node")?)?)
}

/// franz-go and the Java client.
fn start_writers(
    session: &Session<'_>,
    cluster: &ThreeNodeCluster,
) -> Result<[FailoverProducer; 2]> {
    node_to_lose(session, cluster)?;
    let (mut franz_go, mut java) = (client(session, cluster, "wait")?, failover_producer()?);
    franz_go.args(["--size=100", "--seconds=3600"]);
    java.args([&cluster.bootstrap(), TOPIC]);
    Ok([
        FailoverProducer::start(&mut franz_go)?,
        FailoverProducer::start(&mut java)?,
    ])
}

/// Kills, freezes or stops a node and starts it again. Returns each client's longest delay in milliseconds.
fn lose_node(
    session: &Session<'_>,
    cluster: &mut ThreeNodeCluster,
    writers: &mut [FailoverProducer; 2],
    loss: &str,
) -> Result<[f64; 2]> {
    longest_delays(writers)?;
    std::thread::sleep(PAUSE);
    let node = node_to_lose(session, cluster)?;
    for writer in writers.iter_mut() {
        writer.take_delays()?;
    }
    if loss == KILL.name {
        cluster.kill(node)?;
    } else if loss == FREEZE.name {
        cluster.pids()[node - 1].signal(Signal::STOP)?;
    } else {
        cluster.stop(node)?;
    }
    let delays = longest_delays(writers)?;
    if loss == FREEZE.name {
        cluster.kill(node)?;
    }
    cluster.start_missing()?;
    Ok(delays)
}

/// Waits until no record is delayed, and returns each client's longest delay in milliseconds.
fn longest_delays(writers: &mut [FailoverProducer; 2]) -> Result<[f64; 2]> {
    let mut longest = [Duration::ZERO; 2];
    let started = Stopwatch::start();
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let mut has_recovered = started.elapsed() > WATCH_MIN;
        for (longest, writer) in longest.iter_mut().zip(writers.iter_mut()) {
            let delays = writer.take_delays()?;
            *longest = delays.longest.max(delays.oldest_pending).max(*longest);
            has_recovered &= delays.oldest_pending < DELAY_MIN;
        }
        if has_recovered {
            return Ok(longest.map(|delay| delay.as_secs_f64() * 1e3));
        }
        ensure!(started.elapsed() < WAIT_MAX, "the clients do not recover");
    }
}
