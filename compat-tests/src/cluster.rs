//! The brokers of a play: one, or three of which one at a time is dead.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::clock::Deadline;
use crate::faults::Node;
use crate::three::Nodes;

/// Settings of three nodes: one partition has all transactions, so that it is known whom a death hits.
const SETTINGS: [&str; 1] = ["transaction.state.log.num.partitions=1"];

/// Longest time until a partition has a leader again.
const LEADER_LIMIT: Duration = Duration::from_secs(30);

/// What clients take for one address.
#[derive(Debug)]
pub(crate) enum Cluster {
    One(Box<Node>),
    Three(Nodes),
}

impl Cluster {
    /// Starts one node or three, with their data and logs in a folder.
    ///
    /// # Errors
    /// When one does not start.
    pub(crate) fn start(
        binary: &Path,
        folder: &Path,
        is_three: bool,
        settings: &[&str],
    ) -> Result<Self> {
        if is_three {
            let settings = [settings, &SETTINGS].concat();
            return Ok(Self::Three(Nodes::start(binary, folder, &settings)?));
        }
        let (data, log) = (folder.join("data"), folder.join("broker.log"));
        let mut node = Node::new(binary, data, log, settings)?;
        node.start()?;
        Ok(Self::One(Box::new(node)))
    }

    /// Where clients find it.
    pub(crate) fn address(&self) -> String {
        match self {
            Self::One(node) => node.address(),
            Self::Three(nodes) => nodes.bootstrap(),
        }
    }

    /// Runs a command of the command line; what it printed.
    ///
    /// # Errors
    /// When it fails: with what it said.
    pub(crate) fn command(&self, words: &[&str]) -> Result<String> {
        self.command_at(&self.address(), words)
    }

    /// The same against other brokers.
    ///
    /// # Errors
    /// When it fails: with what it said.
    pub(crate) fn command_at(&self, bootstrap: &str, words: &[&str]) -> Result<String> {
        match self {
            Self::One(node) => node.command_at(bootstrap, words),
            Self::Three(nodes) => nodes.command_at(bootstrap, words),
        }
    }

    /// Kills whoever leads a topic's first partition. The only node comes back at once; one of three when the next one is to die.
    ///
    /// # Errors
    /// When nobody leads it, one does not start, or one had ended by itself.
    pub(crate) fn kill_leader(&mut self, topic: &str) -> Result<()> {
        self.check()?;
        match self {
            Self::One(node) => {
                node.kill();
                node.start()
            }
            Self::Three(nodes) => {
                nodes.start_missing()?;
                let deadline = Deadline::after(LEADER_LIMIT);
                loop {
                    match nodes.leader(topic, 0) {
                        Ok(leader) => {
                            nodes.node(leader).kill();
                            return Ok(());
                        }
                        Err(why) if deadline.passed() => return Err(why),
                        Err(_) => std::thread::park_timeout(Duration::from_millis(100)),
                    }
                }
            }
        }
    }

    /// No node has ended by itself.
    ///
    /// # Errors
    /// When one has: with what it said last.
    pub(crate) fn check(&mut self) -> Result<()> {
        match self {
            Self::One(node) => node.check(),
            Self::Three(nodes) => (0..3).try_for_each(|at| nodes.node(at).check()),
        }
    }

    /// Ends it as the end of its machines would.
    pub(crate) fn kill(&mut self) {
        match self {
            Self::One(node) => node.kill(),
            Self::Three(nodes) => nodes.kill_all(),
        }
    }
}
