//! `thalweg up`: a cluster of some nodes on this machine, to try one.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use clap::Args;
use tokio::time::sleep;

use crate::commands::interrupt::Interrupt;
use crate::failure::Failure;
use crate::output::Output;
use crate::session::block_on;

/// What nodes say when they serve.
const READY: &str = "started, ready in ";

/// From a node's port for clients to its port for other nodes.
const PEERS_AWAY: u16 = 100;

/// How often is looked whether a node is ready, or has ended.
const LOOK: Duration = Duration::from_millis(50);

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
}

/// A node that was started.
struct Node {
    id: u16,
    process: Child,
    settings: PathBuf,
    log: PathBuf,
    /// Where in its log this start begins.
    begin: u64,
    has_ended: bool,
}

/// Runs the nodes until somebody asks for their end.
pub(crate) fn run(args: &UpArgs) -> ExitCode {
    let mut out = Output::stdio();
    match block_on(up(args, &mut out)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            out.failure(&failure);
            ExitCode::FAILURE
        }
    }
}

async fn up(args: &UpArgs, out: &mut Output) -> Result<(), Failure> {
    let mut interrupt = Interrupt::listen()?;
    let mut nodes = Vec::new();
    let ran = tokio::select! {
        ran = serve(args, out, &mut nodes) => ran,
        () = interrupt.wait() => Ok(()),
    };
    out.notice("Stopping all nodes.");
    stop(&mut nodes).await;
    ran
}

/// Starts the nodes and looks after them; ends when something fails or all have ended.
async fn serve(args: &UpArgs, out: &mut Output, nodes: &mut Vec<Node>) -> Result<(), Failure> {
    let folder = std::path::absolute(&args.data).map_err(|cause| no_folder(&args.data, &cause))?;
    fs::create_dir_all(&folder).map_err(|cause| no_folder(&folder, &cause))?;
    for id in 1..=args.nodes {
        nodes.push(Node::start(args, id, &folder).map_err(|cause| no_folder(&folder, &cause))?);
    }
    while !nodes.iter().all(Node::is_ready) {
        if let Some(ended) = nodes.iter_mut().find_map(Node::end) {
            return Err(ended);
        }
        sleep(LOOK).await;
    }
    for node in nodes.iter() {
        let (port, process) = (args.port + node.id - 1, node.process.id());
        out.notice(format!(
            "node {}: 127.0.0.1:{port}, process {process}",
            node.id
        ));
    }
    let folder = folder.display();
    out.notice(format!(
        "Data, configuration and logs are in {folder}. Ctrl-C stops all nodes. Bootstrap servers:"
    ));
    let addresses = (0..args.nodes).map(|at| format!("127.0.0.1:{}", args.port + at));
    let addresses = addresses.collect::<Vec<_>>().join(",");
    out.bytes(format!("{addresses}\n").as_bytes())?;
    out.flush()?;
    loop {
        for node in nodes.iter_mut() {
            if let Some(ended) = node.end() {
                out.failure(&ended);
                let again = node.settings.display();
                out.notice(format!("Start it again with: thalweg start -f {again}"));
            }
        }
        if nodes.iter().all(|node| node.has_ended) {
            return Err(Failure::new("all nodes have exited"));
        }
        sleep(LOOK).await;
    }
}

fn no_folder(folder: &Path, cause: &io::Error) -> Failure {
    Failure::new(format!("nodes cannot be started in {}", folder.display())).why(cause.to_string())
}

/// Asks all that run to end, and waits until they have.
async fn stop(nodes: &mut [Node]) {
    for node in nodes.iter_mut().filter(|node| !node.has_ended) {
        terminate(&mut node.process);
    }
    // A child of this process can always be asked whether it has ended.
    while nodes
        .iter_mut()
        .any(|node| matches!(node.process.try_wait(), Ok(None)))
    {
        sleep(LOOK).await;
    }
}

#[cfg(unix)]
fn terminate(process: &mut Child) {
    let id = i32::try_from(process.id()).ok();
    if let Some(id) = id.and_then(rustix::process::Pid::from_raw) {
        // One that has ended meanwhile needs no word.
        let _ended = rustix::process::kill_process(id, rustix::process::Signal::TERM);
    }
}

#[cfg(not(unix))]
fn terminate(process: &mut Child) {
    // One that has ended meanwhile cannot be killed, and need not be.
    let _ended = process.kill();
}

impl Node {
    fn start(args: &UpArgs, id: u16, folder: &Path) -> io::Result<Self> {
        let file = |ending: &str| folder.join(format!("node-{id}{ending}"));
        let (settings, log) = (file(".properties"), file(".log"));
        fs::write(&settings, properties(args, id, &file("")))?;
        let said: File = OpenOptions::new().create(true).append(true).open(&log)?;
        let begin = said.metadata()?.len();
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("start").arg("-f").arg(&settings);
        // What variables say is for one node, and would win over its file.
        for (variable, _) in std::env::vars_os() {
            let name = variable.to_string_lossy();
            if name.starts_with("KAFKA_") || name == "CLUSTER_ID" {
                command.env_remove(&variable);
            }
        }
        command.stdin(Stdio::null());
        command.stdout(said.try_clone()?).stderr(said);
        Ok(Self {
            id,
            process: command.spawn()?,
            settings,
            log,
            begin,
            has_ended: false,
        })
    }

    /// What it said since it was started.
    fn said(&self) -> String {
        let mut said = Vec::new();
        let read = File::open(&self.log).and_then(|mut log| {
            log.seek(SeekFrom::Start(self.begin))?;
            log.read_to_end(&mut said)
        });
        // What cannot be read is not there yet.
        read.map_or_else(
            |_| String::new(),
            |_| String::from_utf8_lossy(&said).into_owned(),
        )
    }

    fn is_ready(&self) -> bool {
        self.said().contains(READY)
    }

    /// How it ended, if it has since this was asked last.
    fn end(&mut self) -> Option<Failure> {
        let status = self.process.try_wait().ok().flatten();
        let status = status.filter(|_| !self.has_ended)?;
        self.has_ended = true;
        let said = self.said();
        let last = said.lines().rfind(|line| !line.trim().is_empty());
        let what = Failure::new(format!("node {} exited ({status})", self.id));
        // One that was killed had no time to say why.
        Some(
            match last.filter(|_| status.code().is_some_and(|code| code != 0)) {
                Some(last) => what.why(last.trim()),
                None => what,
            },
        )
    }
}

/// The settings of a node, as they would stand in a file of Kafka's.
fn properties(args: &UpArgs, id: u16, data: &Path) -> String {
    let port = |id: u16| args.port + id - 1;
    let peers = |id: u16| format!("127.0.0.1:{}", port(id) + PEERS_AWAY);
    let voters = (1..=args.nodes).map(|id| format!("{id}@{}", peers(id)));
    let voters = voters.collect::<Vec<_>>().join(",");
    // A backslash escapes what follows it.
    let data = data.display().to_string().replace('\\', "\\\\");
    format!(
        "# Written anew by each `thalweg up`.\n\
         node.id={id}\n\
         process.roles=broker,controller\n\
         listeners=PLAINTEXT://127.0.0.1:{},CONTROLLER://{}\n\
         controller.listener.names=CONTROLLER\n\
         controller.quorum.voters={voters}\n\
         default.replication.factor={}\n\
         log.dirs={data}\n\
         thalweg.metrics.listener=\n",
        port(id),
        peers(id),
        args.nodes.min(3),
    )
}
