//! Three nodes with a network between them.

use std::path::Path;

use anyhow::{Context, Result};
use thalweg_testkit::{Member, concurrently, free_port, static_quorum};

use super::machines::Machines;
use super::network::Network;
use crate::child;
use crate::faults::Node;

/// Settings of each node: everything has three replicas.
const SETTINGS: [&str; 5] = [
    "default.replication.factor=3",
    "offsets.topic.replication.factor=3",
    "offsets.topic.num.partitions=3",
    "min.insync.replicas=2",
    "auto.create.topics.enable=false",
];

/// What is between the nodes, and can be cut.
#[derive(Debug)]
pub(super) enum Between {
    /// Proxies: clients reach all nodes all the time.
    Proxies(Network),
    /// Cables: clients lose a node with the others.
    Machines(Machines),
}

/// Where a node takes the connections of others, and where they come to.
struct Home {
    listens: String,
    door: String,
}

impl Between {
    fn proxies(nodes: &[Node]) -> Result<(Self, Vec<Home>)> {
        let mut ports = Vec::new();
        for node in nodes {
            ports.push((free_port()?, node.process_file()));
        }
        let (network, doors) = Network::between(&ports)?;
        let homes = ports.iter().zip(doors).map(|((port, _), door)| Home {
            listens: format!("127.0.0.1:{port}"),
            door: format!("127.0.0.1:{door}"),
        });
        Ok((Self::Proxies(network), homes.collect()))
    }

    fn machines(nodes: &mut [Node]) -> Result<(Self, Vec<Home>)> {
        let machines = Machines::start(nodes.len())?;
        let mut homes = Vec::new();
        for (at, node) in nodes.iter_mut().enumerate() {
            let address = format!("{}:9093", machines.host(at));
            node.live_in(machines.namespace(at), machines.host(at));
            homes.push(Home {
                listens: address.clone(),
                door: address,
            });
        }
        Ok((Self::Machines(machines), homes))
    }

    /// Cuts a node off.
    ///
    /// # Errors
    /// When the system refuses.
    pub(super) fn cut(&self, node: usize) -> Result<()> {
        match self {
            Self::Proxies(network) => {
                network.cut(node);
                Ok(())
            }
            Self::Machines(machines) => machines.cut(node),
        }
    }

    /// Everybody reaches everybody again.
    ///
    /// # Errors
    /// When the system refuses.
    pub(super) fn mend(&self) -> Result<()> {
        match self {
            Self::Proxies(network) => {
                network.mend();
                Ok(())
            }
            Self::Machines(machines) => machines.mend(),
        }
    }
}

/// Three nodes, some of which may run.
#[derive(Debug)]
pub(crate) struct Nodes {
    nodes: Vec<Node>,
    pub(super) network: Between,
}

impl Nodes {
    /// Starts three nodes that have no data, with some settings of their own.
    ///
    /// # Errors
    /// When they do not get ready.
    pub(crate) fn start(binary: &Path, folder: &Path, settings: &[&str]) -> Result<Self> {
        let nodes = prepare(binary, folder, settings)?;
        let between = Between::proxies(&nodes)?;
        Self::join(nodes, between)
    }

    /// The same on machines of their own, as far as the network goes.
    ///
    /// # Errors
    /// When somebody else than root wants it, or they do not get ready.
    pub(super) fn start_on_machines(binary: &Path, folder: &Path) -> Result<Self> {
        let mut nodes = prepare(binary, folder, &[])?;
        let between = Between::machines(&mut nodes)?;
        Self::join(nodes, between)
    }

    fn join(mut nodes: Vec<Node>, (network, homes): (Between, Vec<Home>)) -> Result<Self> {
        let quorum = static_quorum(homes.iter().map(|home| &home.door));
        for ((id, node), home) in (1..).zip(&mut nodes).zip(homes) {
            node.set(Member::combined(id, node.address(), home.listens).settings(&quorum));
        }
        let mut nodes = Self { nodes, network };
        nodes.start_missing()?;
        Ok(nodes)
    }

    /// Where clients may ask first.
    pub(crate) fn bootstrap(&self) -> String {
        let addresses = self.nodes.iter().map(Node::address);
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Starts all that do not run.
    ///
    /// # Errors
    /// When one does not get ready.
    pub(crate) fn start_missing(&mut self) -> Result<()> {
        start_missing(&mut self.nodes)
    }

    /// One of them.
    pub(crate) fn node(&mut self, at: usize) -> &mut Node {
        &mut self.nodes[at]
    }

    /// Kills all.
    pub(crate) fn kill_all(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
    }

    /// Makes a topic with a replica on each node.
    ///
    /// # Errors
    /// When it is refused.
    pub(super) fn create(&self, topic: &str, partitions: usize) -> Result<()> {
        let partitions = partitions.to_string();
        let words = ["topic", "create", topic, "--partitions", &partitions];
        self.command(&[&words[..], &["--replicas", "3"]].concat())?;
        Ok(())
    }

    /// The node that leads a partition.
    ///
    /// # Errors
    /// When nobody does.
    pub(crate) fn leader(&self, topic: &str, partition: usize) -> Result<usize> {
        let text = self.command(&["topic", "describe", topic, "--output", "json"])?;
        let described: serde_json::Value = serde_json::from_str(&text)?;
        let described = described.get(0).unwrap_or(&described);
        let leader = &described["partitions"][partition]["leader"];
        let leader = leader
            .as_u64()
            .with_context(|| format!("no leader: {text}"))?;
        Ok(usize::try_from(leader)? - 1)
    }

    /// Runs a command of the command line; what it printed.
    ///
    /// # Errors
    /// When it fails: with what it said.
    pub(crate) fn command(&self, words: &[&str]) -> Result<String> {
        self.command_at(&self.bootstrap(), words)
    }

    /// The same against other brokers.
    ///
    /// # Errors
    /// When it fails: with what it said.
    pub(crate) fn command_at(&self, bootstrap: &str, words: &[&str]) -> Result<String> {
        self.nodes[0].command_at(bootstrap, words)
    }

    /// What each node said last.
    pub(super) fn said(&self) -> String {
        let said = self.nodes.iter().enumerate().map(|(at, node)| {
            let said = child::tail(&node.said().join("\n"));
            format!("node {}:\n{said}\n", at + 1)
        });
        said.collect()
    }
}

/// Three nodes without data that do not run yet.
fn prepare(binary: &Path, folder: &Path, settings: &[&str]) -> Result<Vec<Node>> {
    let settings = [&SETTINGS, settings].concat();
    let nodes = (1..=3).map(|id| {
        let (data, log) = (format!("node-{id}"), format!("node-{id}.log"));
        Node::new(binary, folder.join(data), folder.join(log), &settings)
    });
    nodes.collect()
}

/// Starts all nodes that do not run, side by side: one alone waits for the others.
///
/// # Errors
/// When one does not get ready.
pub(crate) fn start_missing(nodes: &mut [Node]) -> Result<()> {
    concurrently(nodes, |node| {
        if node.is_running()? {
            return Ok(());
        }
        node.start()
    })
}
