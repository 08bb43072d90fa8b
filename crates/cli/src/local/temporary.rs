//! `thalweg start --temporary`: a cluster for one test, which leaves nothing behind.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::parent_id;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;
use thalweg_platform::reserve_port;
use tokio::time::sleep;

use super::child::Child;
use super::guard::{DIRECTORY_PREFIX, Guard};
use super::nodes::{Layout, Node, await_ready};
use crate::commands::interrupt::Interrupt;
use crate::failure::Failure;
use crate::output::Output;
use crate::session::{self, block_on};
use crate::start::StartOptions;

/// Between two checks whether the parent or all nodes have ended.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// With these, a test waits neither for further members of a group nor for the disk.
const DEFAULTS: [&str; 6] = [
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "log.write.caching=true",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];

/// Another value would falsify the printed addresses, leave data behind, or join another cluster.
const FIXED: [&str; 13] = [
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "listeners",
    "log.dir",
    "log.dirs",
    "node.id",
    "process.roles",
    "thalweg.fluvio.admin.listener",
    "thalweg.fluvio.data.listener",
    "thalweg.metrics.listener",
];

/// Runs the nodes until this process is told to stop, or its parent ends.
pub(crate) fn run(count: u16, options: &StartOptions) -> ExitCode {
    // The parent-death signal would not do: it also comes when the spawning thread ends.
    let parent = parent_id();
    let orphaned = async {
        while parent_id() == parent {
            sleep(WATCH_INTERVAL).await;
        }
    };
    session::local(|out| {
        block_on(async {
            let mut interrupt = Interrupt::listen()?;
            tokio::select! {
                outcome = serve(count, options, out) => outcome,
                () = interrupt.wait() => Ok(()),
                () = orphaned => Ok(()),
            }
        })
    })
}

/// Dropping this future kills the nodes, and then removes their directory.
async fn serve(count: u16, options: &StartOptions, out: &mut Output) -> Result<(), Failure> {
    let settings = settings(options)?;
    let directory = Directory::create()?;
    let node = |id| {
        Ok(Node {
            id,
            client_port: free_port()?,
            controller_port: free_port()?,
            http_port: free_port()?,
        })
    };
    let layout = Layout {
        folder: &directory.path,
        nodes: (1..=count).map(node).collect::<Result<_, Failure>>()?,
    };

    let (mut children, mut nodes) = (Vec::new(), Vec::new());
    for node in &layout.nodes {
        let mut settings = settings.clone();
        let fluvio = options.fluvio.then(free_port).transpose()?;
        let fluvio = fluvio.map(|port| format!("127.0.0.1:{port}"));
        if let Some(address) = &fluvio {
            settings.push(format!("thalweg.fluvio.admin.listener={address}"));
            settings.push("thalweg.fluvio.data.listener=127.0.0.1:0".to_owned());
        }
        // The lease keeps the guard from removing the directory while this node can still write.
        let child = layout.start(node, &settings, directory.guard.lease()?)?;
        nodes.push(json!({
            "id": node.id,
            "address": node.address(),
            "http_url": node.http_url(),
            "fluvio": fluvio,
            "pid": child.id(),
            "log": layout.file(node, ".log").to_string_lossy(),
        }));
        children.push(child);
    }

    if await_ready(&mut children).await.is_ok() {
        let line = json!({
            "bootstrap_servers": layout.bootstrap_servers(),
            "http_url": nodes[0]["http_url"],
            "directory": directory.path.to_string_lossy(),
            "nodes": nodes,
        });
        out.bytes(format!("{line}\n").as_bytes())?;
        out.flush()?;
        // A test may kill some of the nodes.
        while children.iter_mut().filter_map(Child::status).count() < children.len() {
            sleep(WATCH_INTERVAL).await;
        }
    }

    // The logs are about to be removed.
    let mut exits = Vec::new();
    for (node, child) in layout.nodes.iter().zip(&mut children) {
        if let Some(status) = child.status() {
            out.notice_lines(child.output().trim_end());
            exits.push(format!("node {} exited ({status})", node.id));
        }
    }
    Err(Failure::new(exits.join(", ")))
}

fn settings(options: &StartOptions) -> Result<Vec<String>, Failure> {
    let mut settings = Vec::from(DEFAULTS.map(str::to_owned));
    for (key, value) in &options.overrides {
        if FIXED.contains(&key.trim()) {
            return Err(Failure::new(format!("--temporary chooses {key} itself"))
                .fix("remove this override, or start without --temporary"));
        }
        settings.push(format!("{key}={value}"));
    }
    Ok(settings)
}

fn free_port() -> Result<u16, Failure> {
    reserve_port("127.0.0.1:0")
        .map_err(|cause| Failure::new("cannot find a free port").why(cause.to_string()))
}

/// A directory that is removed on drop, or else by its guard.
struct Directory {
    path: PathBuf,
    guard: Guard,
}

impl Directory {
    /// The guard starts first, so that there is no moment at which a kill would leave the directory.
    fn create() -> Result<Self, Failure> {
        let parent = std::env::temp_dir();
        let failure = |cause: io::Error| {
            Failure::new(format!("cannot create a directory in {}", parent.display()))
                .why(cause.to_string())
                .fix("set TMPDIR to another directory")
        };
        let random =
            getrandom::u64().map_err(|cause| failure(io::Error::other(cause.to_string())))?;
        let path = parent.join(format!("{DIRECTORY_PREFIX}{random:016x}"));
        let path = std::path::absolute(path).map_err(failure)?;
        let guard = Guard::start(Some(&path))?;
        DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .map_err(failure)?;
        Ok(Self { path, guard })
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _already_gone = fs::remove_dir_all(&self.path);
    }
}
