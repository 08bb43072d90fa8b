//! Wiring: what is started in which order, and stopped in the reverse. No logic.

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::rc::Rc;

use anyhow::Context;
use thalweg_cli::StartOptions;
use thalweg_log::disk::RealDisk;
use thalweg_log::journal::JournalOptions;
use thalweg_log::limits::MANIFEST_BYTES_MIN;
use thalweg_model::Uuid;
use thalweg_replica::{Shard, ShardConfig};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use crate::api::transactions::between_nodes;
use crate::clock::Clock;
use crate::cluster::boot::{boot, random_bytes};
use crate::cluster::first_topics::create_first_topics;
use crate::cluster::principals::authorize_peers;
use crate::cluster::{Cluster, others};
use crate::config::{BrokerConfig, Listener};
use crate::coordinators;
use crate::fluvio;
use crate::limits::{COLD_READERS_MAX, PEER_HEAD_BYTES_MAX};
use crate::net::{forward, key_sets, listener};
use crate::node::Node;
use crate::observe::door;
use crate::observe::health::Phase;
use crate::observe::log::LogWriter;
use crate::partition::io_threads::IoThreads;
use crate::partition::{compaction, elsewhere, housekeeping, worker};
use crate::peers::{ClusterName, Identity, Peers, Transport, protected};
use crate::security::watch_certificates;
use crate::shares;
use crate::storage::data_dir::{DataDir, predates_class_check, refuse_foreign};
use crate::storage::further;
use crate::storage::owner::become_ordinary;
use crate::tiered::{Tiered, keep_copying, keep_removing};
use crate::transform::library;

/// Runs a node until it is told to stop or its storage fails.
pub(crate) fn start(options: &StartOptions) -> ExitCode {
    let clock = Clock::start();
    start_log();
    keep_small_pages();
    match run(options, clock) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&mut io::stderr(), &format!("thalweg: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Where the system puts all memory into huge pages, a 64 KiB buffer is resident as 2 MiB, but memory has to
/// follow what clients send (docs/NON_OBVIOUS.md). Where it gives them to those who ask, the buffers of
/// direct writes do.
fn keep_small_pages() {
    let policy = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    if policy.is_ok_and(|policy| policy.contains("[madvise]")) {
        return;
    }
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "huge pages stay on");
    }
}

/// The process's variables; one that is no text cannot be a setting.
fn variables() -> impl Iterator<Item = (String, String)> {
    let text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    std::env::vars_os().filter_map(text)
}

fn start_log() {
    use tracing_subscriber::EnvFilter;
    use tracing_subscriber::fmt::format::FmtSpan;
    let filter = EnvFilter::try_from_env("THALWEG_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_span_events(FmtSpan::CLOSE)
        .with_writer(|| LogWriter)
        .init();
}

fn run(options: &StartOptions, clock: Clock) -> anyhow::Result<()> {
    let config = BrokerConfig::load(options, variables())?;
    for folder in config.unused_data().iter().chain(config.further_data()) {
        refuse_foreign(folder)?;
    }
    refuse_foreign(config.data())?;
    let is_upgraded = predates_class_check(config.data());
    config.unsupported_classes().check(is_upgraded)?;
    if let Err(error) = become_ordinary(config.data()) {
        tracing::warn!("this node goes on as a superuser: {error}");
    }
    for notice in &config.report().notices {
        tracing::warn!("{notice}");
    }
    let fresh_id = Uuid::from_random(random_bytes()?);
    let data = DataDir::open(
        config.data(),
        config.node_id(),
        config.cluster_id(),
        fresh_id,
    )?;
    let mut ids = Vec::new();
    for _ in config.further_data() {
        ids.push(Uuid::from_random(random_bytes()?));
    }
    let (disk, further) = further::open(&data, config.further_data(), ids)?;
    for notice in &further.notices {
        tracing::warn!("{notice}");
    }
    let shard_config = ShardConfig {
        dir: data.path.clone(),
        directory: data.id,
        seed: u64::from_be_bytes(*random_bytes()?.first_chunk().expect("16 bytes hold 8")),
        journal: JournalOptions::default(),
        manifest_bytes_min: MANIFEST_BYTES_MIN,
    };
    anyhow::ensure!(
        !data.path.join(crate::repair::UNFINISHED).exists(),
        "a repair of {} was interrupted: stop all nodes and run `thalweg repair` again",
        data.path.display()
    );
    let marker = data.path.join(crate::repair::ACLS_LOST);
    anyhow::ensure!(
        !(marker.exists() && config.access().is_some_and(|access| access.is_open())),
        "the ACLs were lost before a repair, so allow.everyone.if.no.acl.found=true would open every topic: start with false, recreate the ACLs, then delete {}",
        marker.display()
    );
    let mut shard = Shard::open(disk, shard_config, clock.now()).with_context(|| {
        format!(
            "the data in {} cannot be opened as directory.id {} of meta.properties",
            data.path.display(),
            data.id
        )
    })?;
    thalweg_cluster::snapshot::check_start(&mut shard)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(COLD_READERS_MAX)
        .build()?;
    LocalSet::new().block_on(&runtime, serve(config, data, shard, clock))
}

async fn serve(
    config: BrokerConfig,
    data: DataDir,
    shard: Shard<RealDisk>,
    clock: Clock,
) -> anyhow::Result<()> {
    let mut stop = StopSignals::install()?;
    let (done, finished) = mpsc::unbounded_channel();
    let io = IoThreads::start(&done)
        .context("a thread cannot be started: there is too little memory, or too many processes")?;
    let config = Rc::new(config);
    let incarnation = Uuid::from_random(random_bytes()?);
    let start = config.static_configs().clone();
    let cluster = Cluster::new(config.node_id(), incarnation, start);
    let identity = Identity {
        cluster: belongs_to(&data),
        node: config.node_id(),
        incarnation,
        directory: data.id,
    };
    let peers = Peers::new(
        identity,
        config.socket_request_max_bytes() + PEER_HEAD_BYTES_MAX,
        config
            .between_nodes()
            .map_or_else(Transport::plain, protected),
    );
    let tiered = Tiered::new(config.tiered(), config.data()).map_err(anyhow::Error::msg)?;
    let node = Node::new(
        clock,
        Rc::clone(&config),
        cluster,
        shard,
        (io, tiered),
        Rc::new(peers),
    );
    let node = Rc::new(node);
    worker::spawn(&node, finished);
    others::listen(&node);
    authorize_peers(&node, &data.path)?;
    node.cluster.serve_for_others(forward::serve);
    if let Some(listener) = config.peer_listener() {
        open_to_peers(&node, listener)?;
    }
    // Whoever watches the node sees it start and stop, too.
    let mut metrics = None;
    if let Some(wanted) = config.metrics()
        && let Some(socket) = door::open(wanted).await?
    {
        metrics = Some(socket.local_addr()?);
        tokio::task::spawn_local(door::serve(Rc::clone(&node), socket));
    }
    tokio::select! {
        booted = boot(&node, &data) => booted?,
        why = node.stop.failed() => anyhow::bail!("{why}"),
        () = stop.wait() => return Ok(()),
    }
    create_first_topics(&node).await?;
    coordinators::spawn(&node);
    between_nodes::listen(&node);
    shares::stored::listen(&node);
    elsewhere::listen(&node);
    library::listen(&node);
    crate::records::state::topic::listen(&node);
    fluvio::listen(&node);
    let data = Rc::new(data);
    tokio::task::spawn_local(housekeeping::watch(Rc::clone(&node), Rc::clone(&data)));
    tokio::task::spawn_local(housekeeping::retain(Rc::clone(&node)));

    tokio::task::spawn_local(housekeeping::give_back_space(Rc::clone(&node)));
    tokio::task::spawn_local(compaction::compact(Rc::clone(&node)));
    tokio::task::spawn_local(keep_copying(Rc::clone(&node)));
    tokio::task::spawn_local(keep_removing(Rc::clone(&node)));
    tokio::task::spawn_local(watch_certificates(Rc::clone(&config)));
    key_sets::keep(&config);
    let sockets = bind(&config)?;
    let mut accepting = Vec::new();
    for (name, socket) in sockets {
        let task = listener::accept(Rc::clone(&node), socket, name);
        accepting.push(tokio::task::spawn_local(task));
    }
    let mut profile = None;
    if let Some(wanted) = node.config.fluvio() {
        let doors = fluvio::open(&node, wanted)?;
        accepting.extend(doors.tasks);
        profile = Some(doors.admin);
    }
    node.phase.set(Phase::Serving);
    announce(&node, &data, metrics, profile);
    let failure = tokio::select! {
        () = stop.wait() => None,
        why = node.stop.failed() => Some(why),
    };
    node.phase.set(Phase::Stopping);
    for task in accepting {
        task.abort();
    }
    let failure = match failure {
        Some(why) => Some(why),
        None => {
            tracing::info!("stopping: the log is brought to its files");
            // Without a disk that would never end.
            tokio::select! {
                () = housekeeping::settle(&node) => None,
                why = node.stop.failed() => Some(why),
            }
        }
    };
    if let Some(why) = failure {
        anyhow::bail!("{why}; nothing was acknowledged that is not on disk");
    }
    tracing::info!("stopped");
    Ok(())
}

/// The cluster that a directory is known to belong to.
fn belongs_to(data: &DataDir) -> Option<ClusterName> {
    Some(ClusterName {
        id: data.cluster_id.clone()?,
        founding: data.founding_id?,
    })
}

/// Opens the door for other nodes. A node that has to find others cannot do without; one that is alone can.
fn open_to_peers(node: &Rc<Node>, listener: &Listener) -> anyhow::Result<()> {
    let is_needed = node.config.quorum().has_others(node.config.node_id());
    match bind_one(listener) {
        Ok(sockets) => {
            for socket in sockets {
                tokio::task::spawn_local(Rc::clone(&node.peers).accept(socket));
            }
            Ok(())
        }
        Err(error) if is_needed => Err(error),
        Err(error) => {
            tracing::warn!("other nodes cannot join this one: {error:#}");
            Ok(())
        }
    }
}

fn bind(config: &BrokerConfig) -> anyhow::Result<Vec<(Rc<str>, TcpListener)>> {
    let mut sockets = Vec::new();
    for listener in config.listeners() {
        let name: Rc<str> = Rc::from(listener.bound.name.as_str());
        let bound = bind_one(listener)?.into_iter();
        sockets.extend(bound.map(|socket| (Rc::clone(&name), socket)));
    }
    Ok(sockets)
}

fn bind_one(listener: &Listener) -> anyhow::Result<Vec<TcpListener>> {
    let name = &listener.bound.name;
    let addresses = listener.addresses().with_context(|| {
        let host = &listener.bound.host;
        format!(
            "listener {name} cannot listen on {host}, a name without an address of this machine; write \
             {name}://:{} for all its addresses",
            listener.bound.port
        )
    })?;
    let mut sockets = Vec::new();
    for choice in addresses {
        let mut tried = choice
            .into_iter()
            .map(|address| (address, listener::bind(address)));
        let (address, socket) = tried.next().context("a listener has an address")?;
        let socket = match socket {
            Ok(socket) => Ok(socket),
            Err(error) => tried.find_map(|(_, socket)| socket.ok()).ok_or(error),
        };
        sockets.push(socket.with_context(|| {
            format!(
                "listener {name} cannot listen on {address}: is another broker running? \
                 choose another port with --override listeners=PLAINTEXT://:PORT"
            )
        })?);
    }
    Ok(sockets)
}

/// Tells a person what runs where, and scripts that the node is ready. Health checks, test containers and clients' own
/// test suites wait for one of Kafka's lines.
fn announce(node: &Node, data: &DataDir, metrics: Option<SocketAddr>, fluvio: Option<SocketAddr>) {
    let image = node.cluster.image();
    let id = node.cluster.broker;
    tracing::info!(
        "[BrokerLifecycleManager id={id}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING."
    );
    tracing::info!("[KafkaRaftServer nodeId={id}] Kafka Server started");
    for line in node.config.awaited() {
        tracing::info!("{line}");
    }
    let mut text = format!(
        "thalweg {}, node {}, cluster {}\n  data  {}\n",
        env!("CARGO_PKG_VERSION"),
        node.cluster.broker,
        image.cluster_id().unwrap_or("-"),
        data.path.display(),
    );
    for listener in node.config.listeners() {
        text.push_str(&format!(
            "  kafka {}:{} ({})\n",
            listener.advertised_host, listener.advertised_port, listener.bound.name
        ));
    }
    if let Some(address) = metrics {
        text.push_str(&format!("  metrics http://{address}/metrics\n"));
    }
    if let Some(address) = fluvio {
        text.push_str(&format!(
            "  fluvio {address}: fluvio profile add thalweg {address}\n"
        ));
    }
    text.push_str(&format!("  {} topics\n", image.topics().len()));
    let ready = node.clock.tick().0 / 1000;
    text.push_str(&format!(
        "[KafkaServer id={}] started, ready in {ready} ms",
        node.cluster.broker
    ));
    say(&mut io::stdout(), &text);
}

fn say(out: &mut impl Write, text: &str) {
    // A reader that is gone must not keep the node from running or ending.
    let _gone = writeln!(out, "{text}").and_then(|()| out.flush());
}

/// The signals that ask for a clean end. They are taken over before the node says that it is ready:
/// whoever waits for that may ask at once.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    fn install() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
