//! Three nodes, one after the other killed under clients of both protocols. Fluvio's libraries know one address: here it is a name that
//! all nodes have, as one of a headless service or of a load balancer would be.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use thalweg_testkit::{Member, free_port, static_quorum};

use super::Cast;
use super::load::{self, Doors, Load};
use crate::faults::{Client, Node};
use crate::three::start_missing;
use crate::toolchain::Program;
use crate::{child, clock};

/// What all nodes are called.
const NAME: &str = "fluvio.test";

const LIST_LIMIT: Duration = Duration::from_secs(30);

/// Who lists the nodes.
const LISTS_NODES: &str = "fluvio-rust";

/// The most that a reader of Fluvio's waits when it has to look for another node.
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) fn play(binary: &Path, cast: &Cast, folder: &Path) -> Result<String> {
    std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let hosts = hosts(folder)?;
    let named = |client: &Client| Client {
        program: knowing(&hosts, &client.program),
        ..client.clone()
    };
    let cast = &Cast {
        fluvio: cast.fluvio.iter().map(named).collect(),
        kafka: cast.kafka.clone(),
    };
    let (mut nodes, admin) = nodes(binary, folder)?;
    start_missing(&mut nodes)?;
    for topic in load::topics(cast) {
        nodes[2].command(&["topic", "create", &topic, "--replicas", "3"])?;
    }
    let doors = Doors {
        kafka: nodes[2].address(),
        fluvio: format!("{NAME}:{admin}"),
    };
    let mut load = Load::begin(&doors, cast)?;
    let mut pauses = Vec::new();
    // All of Fluvio's libraries begin at the first address of a name, so that the first node is the one that they miss.
    for killed in [1, 2, 0] {
        load.flow()?;
        nodes[killed].kill();
        let pause = load.go_on(clock::now());
        let pause = pause.with_context(|| format!("without node {}", killed + 1))?;
        let live = |id: usize| id != killed + 1;
        ensure_nodes(&doors, cast, live)?;
        ensure!(
            pause <= PAUSE_MAX,
            "without node {} a reader took {pause:?} to go on",
            killed + 1
        );
        pauses.push(format!(
            "{} ms without node {}",
            pause.as_millis(),
            killed + 1
        ));
        nodes[killed].start()?;
    }
    let count = load.finish(&doors, cast)?;
    Ok(format!(
        "{count} records are the same for {} libraries; readers waited {}",
        cast.everybody().count(),
        pauses.join(", ")
    ))
}

/// Whoever can list the nodes sees all three, and which of them live.
fn ensure_nodes(doors: &Doors, cast: &Cast, is_live: impl Fn(usize) -> bool) -> Result<()> {
    let mut lists = cast.fluvio.iter();
    let Some(client) = lists.find(|client| client.name == LISTS_NODES) else {
        return Ok(());
    };
    let arguments = ["nodes", "--bootstrap", &doors.fluvio].map(str::to_owned);
    let said = child::run(&client.program, &arguments, Vec::new(), LIST_LIMIT)?;
    for id in 1..=3 {
        let state = if is_live(id) { "online" } else { "offline" };
        let line = |line: &str| {
            line.starts_with(&format!("node\t{id}\t")) && line.to_lowercase().ends_with(state)
        };
        ensure!(said.lines().any(line), "node {id} is not {state}:\n{said}");
    }
    Ok(())
}

/// Three nodes that do not run yet, and the port of all at which Fluvio's clients begin.
fn nodes(binary: &Path, folder: &Path) -> Result<(Vec<Node>, u16)> {
    let [peers, admin, data] = [free_port()?, free_port()?, free_port()?];
    let quorum = static_quorum((1..=3).map(|id| format!("127.0.0.{id}:{peers}")));
    let node = |id: i32| {
        let log = folder.join(format!("node-{id}.log"));
        let data_folder = folder.join(format!("node-{id}"));
        let mut node = Node::new(binary, data_folder, log, &[])?;
        let (clients, host) = (node.address(), format!("127.0.0.{id}"));
        node.set(Member::combined(id, clients, format!("{host}:{peers}")).settings(&quorum));
        node.set([
            format!("thalweg.fluvio.admin.listener={host}:{admin}"),
            format!("thalweg.fluvio.data.listener={host}:{data}"),
            format!("thalweg.fluvio.advertised.listener={NAME}:{data}"),
        ]);
        Ok(node)
    };
    let nodes = (1..=3).map(node).collect::<Result<_>>()?;
    Ok((nodes, admin))
}

/// A file for `/etc/hosts` in which all nodes have the name.
fn hosts(folder: &Path) -> Result<PathBuf> {
    let path = folder.join("hosts");
    let lines = (1..=3).map(|id| format!("127.0.0.{id} {NAME}\n"));
    std::fs::write(&path, lines.collect::<String>())?;
    let mounted = Command::new("unshare").args(["-m", "true"]).output();
    let mounted = mounted.context("unshare")?;
    ensure!(
        mounted.status.success(),
        "only root can give a program names of its own"
    );
    Ok(path)
}

/// The program with these names in place of the machine's.
fn knowing(hosts: &Path, program: &Program) -> Program {
    let mount = format!(
        "mount --bind '{}' /etc/hosts && exec \"$@\"",
        hosts.display()
    );
    let mut arguments = ["-m", "sh", "-c", &mount, "sh"].map(str::to_owned).to_vec();
    arguments.push(program.path.display().to_string());
    arguments.extend(program.arguments.clone());
    Program {
        path: PathBuf::from("unshare"),
        arguments,
        environment: program.environment.clone(),
    }
}
