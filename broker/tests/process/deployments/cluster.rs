//! Starts a cluster from a settings template. `@NAME@` is a placeholder for a port or a path, and a
//! line `# only: ROLES` limits the following lines to those roles.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread;

use tempfile::{TempDir, tempdir};

use crate::commands::{CommandOutput, run};
use crate::harness::{Broker, METRICS_DEFAULT, eventually};
use crate::secure::store;
use crate::trio::free_port;

pub(super) const COMBINED: &[&str] = &["combined"; 3];
pub(super) const DEDICATED: &[&str] = &[
    "controller",
    "controller",
    "controller",
    "broker",
    "broker",
    "broker",
];

const PORTS: [&str; 4] = ["@CONTROLLER@", "@INTERNAL@", "@CLIENT@", "@EXTERNAL@"];

pub(super) struct Cluster {
    roles: &'static [&'static str],
    ports: Vec<[u16; 4]>,
    pub(super) nodes: Vec<Broker>,
    directory: TempDir,
}

impl Cluster {
    pub(super) fn prepare(roles: &'static [&'static str]) -> Self {
        Self {
            roles,
            ports: roles.iter().map(|_| PORTS.map(|_| free_port())).collect(),
            nodes: Vec::new(),
            directory: tempdir().unwrap(),
        }
    }

    /// Writes a file below `@SECRETS@`.
    pub(super) fn secret(&self, name: &str, text: &str) -> PathBuf {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }

    pub(super) fn render(&self, fixture: &str, node: usize) -> String {
        let mut applies = true;
        let lines = fixture.lines().filter(|line| {
            if let Some(roles) = line.strip_prefix("# only:") {
                applies = roles.contains(self.roles[node]);
            }
            applies && !line.starts_with('#')
        });

        let voters = |id: fn(usize) -> String| {
            let voters = (0..3).map(|of| format!("{}127.0.0.1:{}", id(of), self.ports[of][0]));
            voters.collect::<Vec<_>>().join(",")
        };
        let root = self.directory.path();
        let placeholders = [
            ("@ID@", node.to_string()),
            ("@HOME@", format!("{}/{node}", root.display())),
            ("@SECRETS@", root.display().to_string()),
            ("@STORES@", store("").display().to_string()),
            ("@VOTERS@", voters(|id| format!("{id}@"))),
            ("@BOOTSTRAP@", voters(|_| String::new())),
        ];
        let ports = PORTS
            .into_iter()
            .zip(self.ports[node].map(|port| port.to_string()));

        let text = lines.collect::<Vec<_>>().join("\n");
        let placeholders = placeholders.into_iter().chain(ports);
        placeholders.fold(text, |text, (placeholder, value)| {
            text.replace(placeholder, &value)
        })
    }

    /// Writes a node's `server.properties`.
    pub(super) fn properties(&self, fixture: &str, node: usize) -> PathBuf {
        self.secret(&format!("{node}.properties"), &self.render(fixture, node))
    }

    /// Starts one node, and waits until it is ready or has failed.
    pub(super) fn start_node(
        &self,
        node: usize,
        properties: &str,
        variables: &str,
    ) -> Result<Broker, String> {
        let mut command = tool("kafka-server-start.sh");
        command.arg(self.properties(properties, node));
        // These make the test quicker.
        command.env("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0");
        command.envs([METRICS_DEFAULT, ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "2")]);
        let variables = self.render(variables, node);
        command.envs(variables.lines().filter_map(|line| line.split_once('=')));
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Broker::await_ready(command, self.directory.path(), self.ports[node][2])
    }

    pub(super) fn start(&mut self, properties: &str, variables: &str) {
        let start = |node| self.start_node(node, properties, variables).unwrap();
        let nodes = thread::scope(|scope| {
            let starting = (0..self.roles.len()).map(|node| scope.spawn(move || start(node)));
            let starting: Vec<_> = starting.collect();
            let started = starting.into_iter().map(|node| node.join().unwrap());
            started.collect()
        });
        self.nodes = nodes;
        for node in &self.nodes {
            assert!(!node.log().contains("unknown setting"), "{}", node.log());
        }
    }

    /// Runs a command line against the last broker's listener, with client settings.
    pub(super) fn run(&self, client: &Client, line: &str, input: &str) -> CommandOutput {
        let listener = PORTS
            .iter()
            .position(|placeholder| *placeholder == client.listener)
            .unwrap();
        let address = format!("localhost:{}", self.ports.last().unwrap()[listener]);
        let mut args: Vec<_> = line.split(' ').chain(["-b", &address]).collect();
        args.extend(client.settings.iter().flat_map(|setting| ["-X", setting]));
        run(&self.nodes[0], &args, input.as_bytes())
    }

    /// The output of a command line, which is repeated until it succeeds: users and ACLs take a
    /// moment to reach every broker.
    pub(super) fn run_ok(&self, client: &Client, line: &str, input: &str) -> String {
        let mut output = self.run(client, line, input);
        eventually(|| {
            output.code == Some(0) || {
                output = self.run(client, line, input);
                false
            }
        });
        let log = self.nodes.last().unwrap().log();
        assert_eq!(output.code, Some(0), "{line}: {}{log}", output.stderr);
        output.stdout
    }

    /// Asserts that the client can write to and read from a topic with three replicas.
    pub(super) fn assert_serves(&self, client: &Client, topic: &str) {
        self.run_ok(client, &format!("topic create {topic} --replicas 3"), "");
        self.run_ok(client, &format!("produce {topic}"), "one\n");
        let read = format!("consume {topic} --from-beginning --group {topic} -n 1");
        assert_eq!(self.run_ok(client, &read, ""), "one\n");
    }

    pub(super) fn assert_refuses(&self, client: &Client, line: &str, cause: &str) {
        let output = self.run(client, line, "");
        let is_refused = output.code != Some(0) && output.stderr.contains(cause);
        assert!(is_refused, "{line}: {}", output.stderr);
    }
}

/// The listener that a client connects to, and its settings.
pub(super) struct Client {
    pub(super) listener: &'static str,
    pub(super) settings: Vec<String>,
}

impl Client {
    pub(super) fn new(listener: &'static str, settings: &[&str]) -> Self {
        let settings = settings.iter().map(|&setting| setting.to_owned());
        Self {
            listener,
            settings: settings.collect(),
        }
    }

    pub(super) fn with(mut self, settings: Vec<String>) -> Self {
        self.settings.extend(settings);
        self
    }
}

/// The binary under the name of one of Kafka's tools.
pub(super) fn tool(name: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.arg0(name);
    command
}
