//! `thalweg up`: a cluster of several nodes on this machine, for trying failures and replication.

use std::path::PathBuf;
use std::process::{ExitCode, Stdio};

use clap::Args;
use tokio::time::sleep;

use super::child::{self, Child, POLL_INTERVAL};
use super::nodes::{Layout, Node, await_ready};
use super::ports::{Ports, Reservation};
use crate::commands::interrupt::Interrupt;
use crate::failure::Failure;
use crate::output::Output;
use crate::session::{self, block_on};

/// From a node's client port to its controller port.
const CONTROLLER_PORT_DISTANCE: u16 = 100;

/// From the default client port to the default HTTP port.
const HTTP_PORT_DISTANCE: u16 = 9644 - 9092;

/// How many ports are tried for the HTTP listeners.
const HTTP_PORTS_TRIED: u16 = 50;

/// Arguments of `thalweg up`.
#[derive(Args, Clone, Debug)]
pub(crate) struct UpArgs {
    /// Number of nodes
    #[arg(default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Directory for their data, configuration and logs
    #[arg(long, value_name = "DIR", default_value = "thalweg-nodes")]
    data: PathBuf,
    /// Client port of the first node; the other nodes use the following ports
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    port: u16,
    /// Each node serves the console, the schema registry and metrics on the next free port from
    /// this one [default: 552 above --port, so 9644]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    http_port: Option<u16>,
}

impl UpArgs {
    fn client_port(&self, id: u16) -> u16 {
        self.port + id - 1
    }

    fn controller_port(&self, id: u16) -> u16 {
        self.client_port(id) + CONTROLLER_PORT_DISTANCE
    }

    fn http_ports(&self) -> Result<Vec<u16>, Failure> {
        let mut reservation = Reservation::default();
        for id in 1..=self.nodes {
            for port in [self.client_port(id), self.controller_port(id)] {
                // A node reports a busy port itself.
                let _busy = reservation.take(&Ports(port..=port), "--port");
            }
        }
        let highest = u16::MAX - HTTP_PORTS_TRIED;
        let default = self.port.saturating_add(HTTP_PORT_DISTANCE).min(highest);
        let first = self.http_port.unwrap_or(default);
        let ports = Ports(first..=first.saturating_add(HTTP_PORTS_TRIED));
        (0..self.nodes)
            .map(|_| reservation.take(&ports, "--http-port"))
            .collect()
    }
}

/// Runs the nodes until Ctrl-C or SIGTERM.
pub(crate) fn run(args: &UpArgs) -> ExitCode {
    session::local(|out| block_on(up(args, out)))
}

async fn up(args: &UpArgs, out: &mut Output) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    let mut nodes = Vec::new();
    let outcome = tokio::select! {
        outcome = serve(args, out, &mut nodes) => outcome,
        () = interrupt.wait() => Ok(()),
    };
    out.notice("Stopping all nodes.");
    tokio::select! {
        () = Child::stop_all(nodes) => {}
        () = interrupt.wait() => {}
    }
    outcome
}

/// Starts the nodes and reports those that exit. Returns when the start fails or all have exited.
async fn serve(args: &UpArgs, out: &mut Output, nodes: &mut Vec<Child>) -> Result<(), Failure> {
    let http_ports = args.http_ports()?;
    let folder = child::create_directory(&args.data)?;
    let node = |(id, http_port)| Node {
        id,
        client_port: args.client_port(id),
        controller_port: args.controller_port(id),
        http_port,
    };
    let layout = Layout {
        folder: &folder,
        nodes: (1..).zip(http_ports).map(node).collect(),
    };
    for node in &layout.nodes {
        nodes.push(layout.start(node, &[], Stdio::null())?);
    }

    await_ready(nodes).await?;
    for (node, process) in layout.nodes.iter().zip(nodes.iter().map(Child::id)) {
        let (id, address, url) = (node.id, node.address(), node.http_url());
        out.notice(format!(
            "node {id}: {address}, console {url}/ui, process {process}"
        ));
    }

    out.notice(
        "Each console's address, without /ui, is also the schema registry and has /metrics.",
    );
    out.notice(format!(
        "Data, configuration and logs are in {}. Ctrl-C stops all nodes. Bootstrap servers:",
        folder.display()
    ));
    let addresses = layout.bootstrap_servers();
    out.bytes(format!("{addresses}\n").as_bytes())?;
    out.flush()?;
    let mut running = Vec::from_iter(layout.nodes.iter().zip(nodes));
    while !running.is_empty() {
        sleep(POLL_INTERVAL).await;
        running.retain_mut(|(node, child)| {
            let Some(exit) = child.exit() else {
                return true;
            };
            out.failure(&exit);
            let settings = layout.file(node, ".properties");
            let settings = settings.display();
            out.notice(format!("Start it again with: thalweg start -f {settings}"));
            false
        });
    }

    Err(Failure::new("all nodes have exited"))
}
