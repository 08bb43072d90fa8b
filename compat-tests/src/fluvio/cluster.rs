//! Kills each of three nodes in turn under Fluvio and Kafka clients. Fluvio's libraries take a
//! single address, so all nodes share a host name, as behind a headless service or a load balancer.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use thalweg_testkit::{Member, free_port, static_quorum};

use super::Libraries;
use super::load::{self, Endpoints, Load};
use crate::faults::{Client, Node};
use crate::three_nodes::start_missing;
use crate::toolchain::Program;
use crate::{child, clock};

const SHARED_HOST_NAME: &str = "fluvio.test";

const LIST_TIMEOUT: Duration = Duration::from_secs(30);

/// The library that can list nodes.
const LISTS_NODES: &str = "fluvio-rust";

pub(super) fn run_scenario(binary: &Path, libraries: &Libraries, folder: &Path) -> Result<String> {
    std::fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let hosts = hosts(folder)?;
    let with_hosts = |client: &Client| Client {
        program: with_hosts_file(&hosts, &client.program),
        ..client.clone()
    };
    let libraries = &Libraries {
        fluvio: libraries.fluvio.iter().map(with_hosts).collect(),
        kafka: libraries.kafka.clone(),
    };

    let (mut nodes, admin) = nodes(binary, folder)?;
    start_missing(&mut nodes)?;
    for topic in load::topics(libraries) {
        nodes[2].command(&["topic", "create", &topic, "--replicas", "3"])?;
    }

    let endpoints = Endpoints {
        kafka: nodes[2].address(),
        fluvio: format!("{SHARED_HOST_NAME}:{admin}"),
    };

    let mut load = Load::start(&endpoints, libraries)?;
    let mut pauses = Vec::new();
    // Fluvio's libraries connect to a name's first address, so killing the first node forces them
    // to fail over.
    for killed in [1, 2, 0] {
        load.run_traffic()?;
        nodes[killed].kill();
        let pause = load.await_progress(clock::now());
        let pause = pause.with_context(|| format!("without node {}", killed + 1))?;
        let live = |id: usize| id != killed + 1;
        ensure_nodes(&endpoints, libraries, live)?;
        pauses.push(format!(
            "{} ms without node {}",
            pause.as_millis(),
            killed + 1
        ));
        nodes[killed].start()?;
    }
    let count = load.finish(&endpoints, libraries)?;

    Ok(format!(
        "{count} records are the same for {} libraries; readers waited {}",
        libraries.all().count(),
        pauses.join(", ")
    ))
}

/// Checks that the node listing has all three nodes with their correct status.
fn ensure_nodes(
    endpoints: &Endpoints,
    libraries: &Libraries,
    is_live: impl Fn(usize) -> bool,
) -> Result<()> {
    let mut lists = libraries.fluvio.iter();
    let Some(client) = lists.find(|client| client.name == LISTS_NODES) else {
        return Ok(());
    };
    let arguments = ["nodes", "--bootstrap", &endpoints.fluvio].map(str::to_owned);
    let output = child::run(&client.program, &arguments, Vec::new(), LIST_TIMEOUT)?;
    for id in 1..=3 {
        let state = if is_live(id) { "online" } else { "offline" };
        let line = |line: &str| {
            line.starts_with(&format!("node\t{id}\t")) && line.to_lowercase().ends_with(state)
        };
        ensure!(
            output.lines().any(line),
            "node {id} is not {state}:\n{output}"
        );
    }
    Ok(())
}

/// Three nodes that are not started yet, and their shared Fluvio admin port.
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
            format!("thalweg.fluvio.advertised.listener={SHARED_HOST_NAME}:{data}"),
        ]);
        Ok(node)
    };
    let nodes = (1..=3).map(node).collect::<Result<_>>()?;
    Ok((nodes, admin))
}

/// A file for `/etc/hosts` in which all nodes have the name.
fn hosts(folder: &Path) -> Result<PathBuf> {
    let path = folder.join("hosts");
    let lines = (1..=3).map(|id| format!("127.0.0.{id} {SHARED_HOST_NAME}\n"));
    std::fs::write(&path, lines.collect::<String>())?;
    let mounted = Command::new("unshare").args(["-m", "true"]).output();
    let mounted = mounted.context("unshare")?;
    ensure!(
        mounted.status.success(),
        "only root can give a program names of its own"
    );
    Ok(path)
}

/// Wraps a program so that it sees `hosts` as `/etc/hosts`.
fn with_hosts_file(hosts: &Path, program: &Program) -> Program {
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
