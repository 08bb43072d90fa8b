//! Views that end in filtered records: every library reads them to the end, and then fetches no more often than on an idle topic.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, channel};
use std::thread::park_timeout;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use thalweg_testkit::free_port;

use super::stage::{Means, create, judge, listen_for_fluvio, shell, view};
use crate::child::{self, Running, tail};
use crate::clock::Deadline;
use crate::faults::{Client, Node};
use crate::progress::Progress;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Fetches are counted while so many filtered records arrive, with this pause after each.
const FILTERED: usize = 15;
const PAUSE: Duration = Duration::from_millis(200);

const MATCH: &str = r#"echo '{"c":1}' | thalweg produce source"#;
const NO_MATCH: &str = "echo '{}' | thalweg produce source";

/// [`MATCH`]'s value, as clients print it.
const MATCH_HEX: &str = "7b2263223a317d";

pub(super) fn play(means: &Means<'_>, progress: &mut Progress) -> Result<usize> {
    let mut failures = judge(progress, "thalweg consume", command_line(means))?;
    let kafka = means.clients.iter().map(|(client, _)| (client, false));
    for (client, is_fluvio) in kafka.chain(means.fluvio.iter().map(|client| (client, true))) {
        failures += judge(progress, &client.name, library(means, client, is_fluvio))?;
    }
    Ok(failures)
}

/// A broker for one reader, whose fetches it counts. `source` has one record, which passes `some` and not `none`.
struct Stage {
    node: Node,
    bootstrap: String,
    metrics: String,
}

/// A consumer that waits for a second record.
struct Follower {
    running: Running,
    lines: Receiver<String>,
}

impl Stage {
    fn set(means: &Means<'_>, name: &str, is_fluvio: bool) -> Result<Self> {
        let mut node = means
            .node(&format!("ends-{name}"))?
            .on_port(Some(free_port()?));
        let metrics = format!("127.0.0.1:{}", free_port()?);
        node.set([format!("thalweg.metrics.listener={metrics}")]);
        let bootstrap = if is_fluvio {
            listen_for_fluvio(&mut node)?
        } else {
            node.address()
        };
        node.start()?;
        create(&node, "source", 1, &[])?;
        view(&node, "some", "source", "filter-json(field: c, equals: 1)")?;
        view(&node, "none", "source", "filter-key(equals: a)")?;
        shell(means, &node, MATCH)?;
        Ok(Self {
            node,
            bootstrap,
            metrics,
        })
    }

    fn fetches(&self) -> Result<u64> {
        let mut stream = TcpStream::connect(&self.metrics)?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\nConnection: close\r\n\r\n")?;
        let mut page = String::new();
        stream.read_to_string(&mut page)?;
        let count = page.lines().find_map(|line| {
            line.strip_prefix("kafka_server_brokertopicmetrics_totalfetchrequests_total ")
        });
        Ok(count.context("the count of fetches")?.parse()?)
    }

    fn arguments(&self, command: &str) -> Vec<String> {
        command
            .split(' ')
            .chain(["--bootstrap", &self.bootstrap])
            .map(str::to_owned)
            .collect()
    }

    fn follow(&self, client: &Client, is_fluvio: bool, topic: &str) -> Result<Follower> {
        let command = match &*client.name {
            _ if is_fluvio => format!("tail --topics {topic}:1"),
            "kcat" => format!("member --group kcat --topic {topic}"),
            _ => format!("consume --topics {topic}:1 --count 2 --timeout-s 120"),
        };
        let before = self.fetches()?;
        let mut running = Running::start(&client.program, &self.arguments(&command))?;
        let (sender, lines) = channel();
        running.each_line(move |line| drop(sender.send(line)));
        let deadline = Deadline::after(TIMEOUT);
        while self.fetches()? == before {
            ensure!(!deadline.passed(), "it does not fetch");
            park_timeout(PAUSE);
        }
        Ok(Follower { running, lines })
    }
}

fn command_line(means: &Means<'_>) -> Result<String> {
    let stage = Stage::set(means, "cli", false)?;
    shell(means, &stage.node, NO_MATCH)?;
    for (topic, expected) in [("some", "{\"c\":1}\n"), ("none", "")] {
        let printed = shell(
            means,
            &stage.node,
            &format!("thalweg consume {topic} --from-beginning"),
        )?;
        ensure!(printed == expected, "of {topic} it printed {printed}");
    }
    Ok("reads to the end".to_owned())
}

fn library(means: &Means<'_>, client: &Client, is_fluvio: bool) -> Result<String> {
    let viewed = Stage::set(means, &client.name, is_fluvio)?;
    let idle = Stage::set(means, &format!("{}-idle", client.name), is_fluvio)?;
    shell(means, &viewed.node, NO_MATCH)?;
    let to_the_end = viewed.arguments("consume --topics some:1,none:1 --count 1 --timeout-s 60");
    let printed = child::run(&client.program, &to_the_end, Vec::new(), TIMEOUT)
        .context("reading to the end")?;
    ensure!(
        printed.lines().count() == 1 && printed.contains(MATCH_HEX),
        "it read {printed}"
    );

    let _baseline = idle.follow(client, is_fluvio, "source")?;
    let mut follower = viewed.follow(client, is_fluvio, "some")?;
    let before = (viewed.fetches()?, idle.fetches()?);
    for _ in 0..FILTERED {
        shell(means, &viewed.node, NO_MATCH)?;
        park_timeout(PAUSE);
    }
    let (on_view, on_idle) = (viewed.fetches()? - before.0, idle.fetches()? - before.1);
    let counts = format!("{on_view} fetches on the view, {on_idle} on an idle topic");
    // The two consumers are not in step, and share the processors with others.
    ensure!(on_view <= on_idle + on_idle / 4 + 2, "{counts}");

    shell(means, &viewed.node, MATCH)?;
    for _ in 0..2 {
        let line = follower
            .lines
            .recv_timeout(TIMEOUT)
            .context("a record that passes")?;
        ensure!(line.contains(MATCH_HEX), "it read {line}");
    }
    follower.running.kill();
    let said = follower.running.said();
    ensure!(said.trim().is_empty(), "it complains: {}", tail(&said));
    Ok(counts)
}
