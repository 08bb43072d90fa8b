//! The harness of the transform scenarios: the broker and its CLI, modules, and client producers
//! and consumers.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_testkit::free_port;

use crate::child::{self, ChildProcess};
use crate::clock::{self, Deadline};
use crate::faults::{Client, Node};
use crate::progress::Progress;
use crate::record::{Consumed, Record};
use crate::smartmodule::module;
use crate::toolchain::Program;

/// Longest time for writing or reading everything.
pub(super) const TIMEOUT: Duration = Duration::from_secs(300);

/// The inputs that all scenarios share.
#[derive(Debug)]
pub(super) struct Harness<'a> {
    pub(super) broker: &'a Path,
    /// The libraries, and whether they are idempotent.
    pub(super) clients: &'a [(Client, bool)],
    /// Fluvio's libraries.
    pub(super) fluvio: &'a [Client],
    pub(super) work: &'a Path,
    pub(super) port: Option<u16>,
    /// The record count from `--count`.
    pub(super) count: Option<usize>,
}

impl Harness<'_> {
    /// A broker with a data directory of its own; it does not run yet.
    pub(super) fn node(&self, name: &str) -> Result<Node> {
        let folder = self.work.join(name);
        std::fs::create_dir_all(&folder)?;
        let log = folder.join("broker.log");
        let node = Node::new(self.broker, folder.join("data"), log, &[])?;
        Ok(node.on_port(self.port))
    }

    /// Finds a library among the selected ones.
    pub(super) fn client(&self, name: &str) -> Result<&Client> {
        let mut clients = self.clients.iter().map(|(client, _)| client);
        let found = clients.find(|client| client.name == name);
        found.with_context(|| format!("this needs the client {name}"))
    }
}

/// Configures a node's Fluvio listeners and returns the admin address.
pub(super) fn listen_for_fluvio(node: &mut Node) -> Result<String> {
    let address = format!("127.0.0.1:{}", free_port()?);
    node.set([
        format!("thalweg.fluvio.admin.listener={address}"),
        format!("thalweg.fluvio.data.listener=127.0.0.1:{}", free_port()?),
    ]);
    Ok(address)
}

/// Runs a shell script in which `thalweg` addresses this node, and returns its output.
pub(super) fn shell(harness: &Harness<'_>, node: &Node, script: &str) -> Result<String> {
    let shell = Program {
        path: "sh".into(),
        arguments: vec!["-ec".to_owned()],
        environment: vec![("BINARY".to_owned(), harness.broker.display().to_string())],
    };
    let script = format!(
        "thalweg() {{ \"$BINARY\" \"$@\" --bootstrap {}; }}\n{script}",
        node.address()
    );
    child::run(&shell, &[script], Vec::new(), Duration::from_secs(60))
}

/// Prints a check's result, and returns 1 if it failed.
pub(super) fn report_result(
    progress: &mut Progress,
    part: &str,
    run_result: Result<String>,
) -> Result<usize> {
    let failed = usize::from(run_result.is_err());
    let outcome = run_result.unwrap_or_else(|reason| format!("FAILED: {reason:#}"));
    progress.print(&format!("  {part}: {outcome}"))?;
    Ok(failed)
}

pub(super) fn create(node: &Node, topic: &str, partitions: usize, configs: &[&str]) -> Result<()> {
    let partitions = partitions.to_string();
    let mut args = vec!["topic", "create", topic, "--partitions", &partitions];
    args.extend(configs.iter().flat_map(|config| ["--config", config]));
    node.command(&args).map(drop)
}

/// Creates a view.
pub(super) fn view(node: &Node, name: &str, source: &str, transforms: &str) -> Result<()> {
    let source = format!("view.source={source}");
    let transforms = format!("view.transforms={transforms}");
    let args = ["topic", "create", name, "--config", &source];
    let args = [&args[..], &["--config", &transforms]].concat();
    node.command(&args).map(drop)
}

/// Stores a module under its file's name.
pub(super) fn store(node: &Node, file: &str) -> Result<()> {
    let path = module(file).display().to_string();
    let args = ["smartmodule", "create", file, "--wasm-file", &path];
    node.command(&args).map(drop)
}

/// A client that writes the records it is given.
#[derive(Debug)]
pub(super) struct Writer {
    running: ChildProcess,
    input: Option<std::process::ChildStdin>,
}

impl Writer {
    /// Starts `produce` with more arguments after those that it always has.
    pub(super) fn start(client: &Client, node: &Node, topic: &str, more: &[&str]) -> Result<Self> {
        let address = node.address();
        let target = ["produce", "--bootstrap", &address, "--topic", topic];
        let args = [&target[..], more].concat().into_iter().map(str::to_owned);
        let mut running = ChildProcess::start(&client.program, &args.collect::<Vec<_>>())?;
        running.each_line(drop);
        let input = running.take_input();
        Ok(Self { running, input })
    }

    /// Sends a record with this value.
    pub(super) fn write(&mut self, partition: usize, value: Vec<u8>) {
        let line = value_record(value).to_input(partition) + "\n";
        if let Some(input) = &mut self.input
            && input.write_all(line.as_bytes()).is_err()
        {
            self.input = None; // The client reports the cause when it exits.
        }
    }

    /// Waits until everything is acknowledged.
    pub(super) fn finish(mut self) -> Result<()> {
        drop(self.input.take());
        self.running.wait_success(Deadline::after(TIMEOUT))
    }
}

/// A record with nothing but a value.
pub(super) fn value_record(value: Vec<u8>) -> Record {
    Record {
        timestamp: Some(clock::epoch_ms()),
        key: None,
        value: Some(value),
        headers: Vec::new(),
    }
}

/// The arguments of `consume`.
pub(super) fn consume_args(
    node: &Node,
    topic: &str,
    partitions: usize,
    count: usize,
) -> Vec<String> {
    let topic_spec = format!("{topic}:{partitions}");
    let (count, seconds) = (count.to_string(), TIMEOUT.as_secs().to_string());
    let address = node.address();
    let target = ["consume", "--bootstrap", &address, "--topics", &topic_spec];
    let limits = ["--count", &count, "--timeout-s", &seconds];
    let args = target.into_iter().chain(limits);
    args.map(str::to_owned).collect()
}

/// Runs a library's consumer and parses its records.
pub(super) fn read(client: &Client, arguments: &[String]) -> Result<Vec<Consumed>> {
    let output = child::run(&client.program, arguments, Vec::new(), 2 * TIMEOUT);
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
