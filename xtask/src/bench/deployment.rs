//! A running system under test: one node, with or without security, or three nodes.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use thalweg_testkit::thalweg::Banner;
use thalweg_testkit::{Pid, loopback};

use super::thread_cpu::Threads;
use super::{device, generator, page_cache};
use crate::brokers::{BrokerSpec, RunningBroker, System, owned};
use crate::three_node_cluster::{REPLICATED, ThreeNodeCluster};

const USER: &str = "bench";
const PASSWORD: &str = "bench";

/// Brokers are idle when they use less than a tenth of a core for this long.
const IDLE_WINDOW: Duration = Duration::from_millis(150);
const IDLE_WINDOWS_MAX: usize = 20;

/// These shorten the waits between runs, and are the same for both systems.
const SETTINGS: &[(&str, &str)] = &[
    ("log.initial.task.delay.ms", "100"),
    ("log.segment.delete.delay.ms", "100"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.heartbeat.interval.ms", "500"),
];

/// The nodes and listeners that a scenario needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topology {
    Single,
    /// One node with an authorizer and a second, `SASL_SSL` listener. Plaintext clients are super
    /// users.
    Secured,
    Three,
}

/// A system to compare.
#[derive(Debug, Clone)]
pub(super) struct Contender {
    pub(super) label: String,
    /// Thalweg's binary; Kafka has none.
    pub(super) binary: Option<PathBuf>,
    pub(super) settings: Vec<(String, String)>,
}

/// The nodes of a system. They are killed and their data is removed when it is dropped.
#[derive(Debug)]
pub(super) struct Deployment {
    pub(super) label: String,
    pub(super) is_kafka: bool,
    /// The plaintext listener of the first node.
    pub(super) address: SocketAddr,
    /// The flags that connect `bench-load` to the secured listener.
    pub(super) secure_flags: Vec<String>,
    /// The directory of each node.
    pub(super) homes: Vec<PathBuf>,
    home: PathBuf,
    nodes: Nodes,
}

#[derive(Debug)]
enum Nodes {
    Single(BrokerSpec, Option<Box<RunningBroker>>),
    Three(ThreeNodeCluster),
}

impl Contender {
    /// The same system with more settings.
    pub(super) fn with(mut self, settings: &[(&str, &str)]) -> Self {
        self.settings.extend(owned(settings));
        self
    }

    /// Configures the nodes without starting them.
    pub(super) fn prepare(
        &self,
        topology: Topology,
        home: PathBuf,
        port: u16,
    ) -> Result<Deployment> {
        fs::create_dir_all(&home)?;
        let mut settings = owned(SETTINGS);
        let (mut secure_flags, mut homes) = (Vec::new(), vec![home.clone()]);
        match topology {
            Topology::Single => {}
            Topology::Secured => {
                let keystore = self_signed(&home)?;
                settings.extend(secured(port, &keystore));
                secure_flags = vec![
                    format!("--secure=127.0.0.1:{}", port + 2),
                    format!("--certificate={}", keystore.display()),
                    format!("--user={USER}"),
                    format!("--password={PASSWORD}"),
                ];
            }
            Topology::Three => {
                settings.extend(owned(REPLICATED));
                homes = ["1", "2", "3"].map(|id| home.join(id)).to_vec();
            }
        }
        settings.extend_from_slice(&self.settings);

        let nodes = if topology == Topology::Three {
            let settings = settings.iter();
            let settings =
                Vec::from_iter(settings.map(|(key, value)| (key.as_str(), value.as_str())));
            Nodes::Three(ThreeNodeCluster::prepare(
                self.binary.as_deref(),
                home.clone(),
                port,
                &settings,
            )?)
        } else {
            let place = BrokerSpec {
                home: home.clone(),
                port,
                thalweg: self.binary.clone(),
                overrides: settings,
            };
            Nodes::Single(place, None)
        };
        Ok(Deployment {
            label: self.label.clone(),
            is_kafka: self.binary.is_none(),
            address: loopback(port),
            secure_flags,
            home,
            homes,
            nodes,
        })
    }
}

impl Deployment {
    /// Starts the nodes that are not running, on their existing data.
    pub(super) fn start(&mut self) -> Result<()> {
        let system = if self.is_kafka {
            System::Kafka
        } else {
            System::Thalweg
        };
        let failure = || format!("cannot start {}", self.label);
        match &mut self.nodes {
            Nodes::Single(_, Some(_)) => {}
            Nodes::Single(place, running) => {
                *running = Some(Box::new(system.start(place).with_context(failure)?));
            }
            Nodes::Three(cluster) => cluster.start_missing().with_context(failure)?,
        }
        Ok(())
    }

    /// Sends SIGKILL to all nodes and waits for them.
    pub(super) fn kill(&mut self) -> Result<()> {
        match &mut self.nodes {
            Nodes::Single(_, running) => running.take().map_or(Ok(()), |node| node.kill()),
            Nodes::Three(cluster) => {
                cluster.kill_all();
                Ok(())
            }
        }
    }

    /// The process ids of the running nodes.
    pub(super) fn pids(&self) -> Vec<Pid> {
        match &self.nodes {
            Nodes::Single(_, running) => running.iter().map(|node| node.pid).collect(),
            Nodes::Three(cluster) => cluster.pids(),
        }
    }

    /// The number of nodes, which is also the replication factor of the topics.
    pub(super) fn node_count(&self) -> u64 {
        self.homes.len() as u64
    }

    /// The only node.
    pub(super) fn node(&self) -> Result<&RunningBroker> {
        match &self.nodes {
            Nodes::Single(_, Some(running)) => Ok(running),
            Nodes::Single(_, None) | Nodes::Three(_) => bail!("no single node runs"),
        }
    }

    /// The three-node cluster.
    pub(super) fn cluster(&mut self) -> Result<&mut ThreeNodeCluster> {
        match &mut self.nodes {
            Nodes::Single(..) => bail!("{} is a single node", self.label),
            Nodes::Three(cluster) => Ok(cluster),
        }
    }

    /// Waits for background work to end and syncs, so that the next run does not pay for either.
    pub(super) fn settle(&self) -> Result<()> {
        self.await_idle()?;
        device::settle(&self.homes[0])
    }

    /// Waits a few seconds at most for background work to end.
    pub(super) fn await_idle(&self) -> Result<()> {
        let pids = self.pids();
        for _ in 0..IDLE_WINDOWS_MAX {
            let before = Threads::read(&pids)?;
            std::thread::sleep(IDLE_WINDOW);
            let used = Threads::read(&pids)?.since(&before).seconds(|_| true);
            if used < IDLE_WINDOW.as_secs_f64() / 10.0 {
                break;
            }
        }
        Ok(())
    }

    /// Takes the nodes' files out of the page cache.
    pub(super) fn evict(&self) -> Result<()> {
        self.settle()?;
        self.homes
            .iter()
            .try_for_each(|home| page_cache::evict(home))
    }

    /// The journal blocks that all nodes have written; Kafka has no journal.
    pub(super) fn journal_blocks(&self) -> Result<Option<f64>> {
        if self.is_kafka {
            return Ok(None);
        }
        let blocks = self
            .homes
            .iter()
            .map(|home| counter(home, "thalweg_journal_block_bytes_count"));
        blocks.sum::<Result<f64>>().map(Some)
    }

    /// Kills the nodes and deletes their data. A clean shutdown takes Kafka seconds, and only the
    /// server logs are useful after a failure.
    fn discard(&mut self) -> Result<()> {
        self.kill()?;
        for home in &self.homes {
            for entry in fs::read_dir(home)? {
                let path = entry?.path();
                if path.is_dir() {
                    fs::remove_dir_all(path)?;
                }
            }
        }
        Ok(())
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        // The logs stay in the suite's directory, which is kept after a failure.
        for (home, id) in self.homes.iter().zip(1..) {
            let _never_started = fs::rename(
                home.join("server.log"),
                self.home.with_added_extension(format!("{id}.log")),
            );
        }
        if let Err(error) = self.discard() {
            eprintln!("cannot end {}: {error:#}", self.label);
        }
    }
}

/// Scrapes one metric, from the address that the node has logged.
pub(super) fn counter(home: &Path, name: &str) -> Result<f64> {
    let page = metrics_page(home)?;
    let value = page.lines().find_map(|line| line.strip_prefix(name));
    Ok(value
        .with_context(|| format!("no metric {name}"))?
        .trim()
        .parse()?)
}

pub(super) fn metrics_page(home: &Path) -> Result<String> {
    let log = fs::read_to_string(home.join("server.log"))?;
    let address = Banner::parse(&log).and_then(|banner| banner.metrics);
    let address = address.context("the node has logged no metrics listener")?;
    let mut stream = TcpStream::connect(&address)?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    Ok(page)
}

/// Writes a P-256 key and its certificate into one PEM file.
fn self_signed(home: &Path) -> Result<PathBuf> {
    let mut openssl = Command::new("openssl");
    openssl
        .args(["req", "-x509", "-nodes", "-days", "2", "-subj", "/CN=bench"])
        .args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"])
        .args(["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "-"]);
    let keystore = home.join("keystore.pem");
    fs::write(&keystore, generator::output(&mut openssl)?)?;
    Ok(keystore)
}

fn secured(port: u16, keystore: &Path) -> impl Iterator<Item = (String, String)> {
    let clients = format!(
        "PLAINTEXT://127.0.0.1:{port},SASL_SSL://127.0.0.1:{}",
        port + 2
    );
    let controller = format!("127.0.0.1:{}", port + 1);
    let listeners = format!("{clients},CONTROLLER://{controller}");
    let protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL";

    let users = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}=\"{PASSWORD}\";"
    );

    let settings = [
        ("listeners", listeners.as_str()),
        ("advertised.listeners", &clients),
        ("controller.listener.names", "CONTROLLER"),
        ("listener.security.protocol.map", protocols),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keystore.to_string_lossy()),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", &users),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:ANONYMOUS"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()));
    settings.into_iter()
}
