//! The means of a play: the broker and its command line, modules, and what clients write and read.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_testkit::free_port;

use crate::child::{self, Running};
use crate::clock::{self, Deadline};
use crate::faults::{Client, Node};
use crate::progress::Progress;
use crate::record::{Consumed, Record};
use crate::smartmodule::module;
use crate::toolchain::Program;

/// Longest time for writing or reading everything.
pub(super) const LIMIT: Duration = Duration::from_secs(300);

/// What all plays have.
#[derive(Debug)]
pub(super) struct Means<'a> {
    pub(super) broker: &'a Path,
    /// The libraries, and whether they are idempotent.
    pub(super) clients: &'a [(Client, bool)],
    /// Fluvio's libraries.
    pub(super) fluvio: &'a [Client],
    pub(super) work: &'a Path,
    pub(super) port: Option<u16>,
    /// How many records somebody wants to be written.
    pub(super) count: Option<usize>,
}

impl Means<'_> {
    /// A broker with a data directory of its own; it does not run yet.
    pub(super) fn node(&self, name: &str) -> Result<Node> {
        let folder = self.work.join(name);
        std::fs::create_dir_all(&folder)?;
        let log = folder.join("broker.log");
        let node = Node::new(self.broker, folder.join("data"), log, &[])?;
        Ok(node.on_port(self.port))
    }

    /// A library that was not left out.
    pub(super) fn client(&self, name: &str) -> Result<&Client> {
        let mut clients = self.clients.iter().map(|(client, _)| client);
        let found = clients.find(|client| client.name == name);
        found.with_context(|| format!("this needs the client {name}"))
    }
}

/// Gives a node listeners for Fluvio; the address where clients begin.
pub(super) fn listen_for_fluvio(node: &mut Node) -> Result<String> {
    let address = format!("127.0.0.1:{}", free_port()?);
    node.set([
        format!("thalweg.fluvio.admin.listener={address}"),
        format!("thalweg.fluvio.data.listener=127.0.0.1:{}", free_port()?),
    ]);
    Ok(address)
}

/// Runs a shell script in which `thalweg` addresses this node; what it printed.
pub(super) fn shell(means: &Means<'_>, node: &Node, script: &str) -> Result<String> {
    let shell = Program {
        path: "sh".into(),
        arguments: vec!["-ec".to_owned()],
        environment: vec![("BINARY".to_owned(), means.broker.display().to_string())],
    };
    let script = format!(
        "thalweg() {{ \"$BINARY\" \"$@\" --bootstrap {}; }}\n{script}",
        node.address()
    );
    child::run(&shell, &[script], Vec::new(), Duration::from_secs(60))
}

/// Says how a part of a play went; 1 if it went wrong.
pub(super) fn judge(progress: &mut Progress, part: &str, played: Result<String>) -> Result<usize> {
    let failed = usize::from(played.is_err());
    let outcome = played.unwrap_or_else(|why| format!("FAILED: {why:#}"));
    progress.say(&format!("  {part}: {outcome}"))?;
    Ok(failed)
}

/// Creates a topic with so many partitions, and settings.
pub(super) fn create(node: &Node, topic: &str, partitions: usize, configs: &[&str]) -> Result<()> {
    let partitions = partitions.to_string();
    let mut words = vec!["topic", "create", topic, "--partitions", &partitions];
    words.extend(configs.iter().flat_map(|config| ["--config", config]));
    node.command(&words).map(drop)
}

/// Creates a view.
pub(super) fn view(node: &Node, name: &str, source: &str, transforms: &str) -> Result<()> {
    let source = format!("view.source={source}");
    let transforms = format!("view.transforms={transforms}");
    let words = ["topic", "create", name, "--config", &source];
    let words = [&words[..], &["--config", &transforms]].concat();
    node.command(&words).map(drop)
}

/// Stores a module under its file's name.
pub(super) fn store(node: &Node, file: &str) -> Result<()> {
    let path = module(file).display().to_string();
    let words = ["smartmodule", "create", file, "--wasm-file", &path];
    node.command(&words).map(drop)
}

/// A client that writes the records it is given.
#[derive(Debug)]
pub(super) struct Writer {
    running: Running,
    input: Option<std::process::ChildStdin>,
}

impl Writer {
    /// Starts `produce` with more arguments after those that it always has.
    pub(super) fn start(client: &Client, node: &Node, topic: &str, more: &[&str]) -> Result<Self> {
        let address = node.address();
        let place = ["produce", "--bootstrap", &address, "--topic", topic];
        let words = [&place[..], more].concat().into_iter().map(str::to_owned);
        let mut running = Running::start(&client.program, &words.collect::<Vec<_>>())?;
        running.each_line(drop);
        let input = running.take_input();
        Ok(Self { running, input })
    }

    /// Sends a record with this value.
    pub(super) fn write(&mut self, partition: usize, value: Vec<u8>) {
        let line = plain(value).to_input(partition) + "\n";
        if let Some(input) = &mut self.input
            && input.write_all(line.as_bytes()).is_err()
        {
            self.input = None; // It says why when it ends.
        }
    }

    /// Waits until everything is acknowledged.
    pub(super) fn end(mut self) -> Result<()> {
        drop(self.input.take());
        self.running.wait_success(Deadline::after(LIMIT))
    }
}

/// A record with nothing but a value.
pub(super) fn plain(value: Vec<u8>) -> Record {
    Record {
        timestamp: Some(clock::epoch_ms()),
        key: None,
        value: Some(value),
        headers: Vec::new(),
    }
}

/// The arguments of `consume`.
pub(super) fn reading(node: &Node, topic: &str, partitions: usize, count: usize) -> Vec<String> {
    let shape = format!("{topic}:{partitions}");
    let (count, seconds) = (count.to_string(), LIMIT.as_secs().to_string());
    let address = node.address();
    let place = ["consume", "--bootstrap", &address, "--topics", &shape];
    let limits = ["--count", &count, "--timeout-s", &seconds];
    let words = place.into_iter().chain(limits);
    words.map(str::to_owned).collect()
}

/// What a library reads.
pub(super) fn read(client: &Client, arguments: &[String]) -> Result<Vec<Consumed>> {
    let output = child::run(&client.program, arguments, Vec::new(), 2 * LIMIT);
    let output = output.with_context(|| format!("{} reads", client.name))?;
    output.lines().map(Consumed::parse).collect()
}

/// Hundredths of a second of processor time, from the `stat` of a process or a thread.
pub(super) fn ticks(stat: &str) -> Result<u32> {
    let (_, rest) = stat.rsplit_once(") ").context("a process")?;
    // User and system time are the 14th and 15th field.
    let times = rest.split(' ').skip(11).take(2);
    Ok(times.filter_map(|time| time.parse::<u32>().ok()).sum())
}
