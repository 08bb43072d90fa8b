//! Starts the nodes of a cluster on this machine.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::time::sleep;

use super::child::{self, BROKER_READY, Child, POLL_INTERVAL};
use crate::failure::Failure;

/// A node and its ports on 127.0.0.1.
pub(super) struct Node {
    pub(super) id: u16,
    pub(super) client_port: u16,
    pub(super) controller_port: u16,
    pub(super) http_port: u16,
}

/// The nodes of a cluster, and the directory for their data, settings and logs.
pub(super) struct Layout<'a> {
    pub(super) folder: &'a Path,
    pub(super) nodes: Vec<Node>,
}

impl Node {
    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
    }

    pub(super) fn http_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.http_port)
    }
}

impl Layout<'_> {
    pub(super) fn file(&self, node: &Node, ending: &str) -> PathBuf {
        self.folder.join(format!("node-{}{ending}", node.id))
    }

    pub(super) fn bootstrap_servers(&self) -> String {
        Vec::from_iter(self.nodes.iter().map(Node::address)).join(",")
    }

    /// Starts a node. Each override has the form `KEY=VALUE`, and the last for a key applies.
    pub(super) fn start(
        &self,
        node: &Node,
        overrides: &[String],
        input: Stdio,
    ) -> Result<Child, Failure> {
        if self.folder.to_string_lossy().contains(',') {
            let failure = Failure::new(format!("cannot keep data in {}", self.folder.display()));
            return Err(failure.why("a comma separates the directories of log.dirs"));
        }
        let settings = self.file(node, ".properties");
        fs::write(&settings, self.properties(node))
            .map_err(|cause| child::cannot_write(&settings, &cause))?;
        let mut arguments: Vec<&dyn AsRef<OsStr>> = vec![&"start", &"-f", &settings];
        for setting in overrides {
            arguments.push(&"--override");
            arguments.push(setting);
        }
        let (name, log) = (format!("node {}", node.id), self.file(node, ".log"));
        Child::start(&name, &child::own_program()?, &arguments, input, log)
    }

    /// The `server.properties` of a node.
    fn properties(&self, node: &Node) -> String {
        let voter = |node: &Node| format!("{}@127.0.0.1:{}", node.id, node.controller_port);
        let voters = Vec::from_iter(self.nodes.iter().map(voter)).join(",");
        // A backslash escapes what follows it.
        let data = self.file(node, "").to_string_lossy().replace('\\', "\\\\");
        let Node {
            id,
            client_port,
            controller_port,
            http_port,
        } = node;
        format!(
            "# Overwritten by each `thalweg up`.\n\
             node.id={id}\n\
             process.roles=broker,controller\n\
             listeners=PLAINTEXT://127.0.0.1:{client_port},CONTROLLER://127.0.0.1:{controller_port}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters={voters}\n\
             default.replication.factor={}\n\
             log.dirs={data}\n\
             thalweg.metrics.listener=127.0.0.1:{http_port}\n",
            self.nodes.len().min(3),
        )
    }
}

/// Waits until all nodes serve clients, or one has exited.
pub(super) async fn await_ready(nodes: &mut [Child]) -> Result<(), Failure> {
    // A start usually takes only a few of the usual intervals.
    let mut pause = Duration::from_millis(1);
    while !nodes
        .iter()
        .all(|node| node.output().contains(BROKER_READY))
    {
        if let Some(exit) = nodes.iter_mut().find_map(Child::exit) {
            return Err(exit);
        }
        sleep(pause).await;
        pause = (pause + pause / 16).min(POLL_INTERVAL);
    }
    Ok(())
}
