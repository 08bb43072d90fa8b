//! A running system under test: one node, with or without security, or three nodes.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_testkit::Pid;

use super::generator;
use super::options::Options;
use super::thread_cpu::Threads;
use crate::brokers::{Place, Running, System};
use crate::trio::{REPLICATED, Trio};

const PORTS: u16 = 10;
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
    /// One node with an authorizer and a second, `SASL_SSL` listener. Plaintext clients are super users.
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

/// Running nodes; they are killed with this value.
#[derive(Debug)]
pub(super) struct Deployment {
    pub(super) label: String,
    pub(super) is_kafka: bool,
    pub(super) pids: Vec<Pid>,
    /// The plaintext listener of the first node.
    pub(super) address: SocketAddr,
    /// The flags that take `bench-load` to the secured listener.
    pub(super) secure_flags: Vec<String>,
    /// The directory of each node.
    pub(super) homes: Vec<PathBuf>,
    single: Option<Running>,
    three: Option<Trio>,
}

impl Contender {
    /// Apache Kafka with its defaults.
    pub(super) fn kafka(label: &str) -> Self {
        Self {
            label: label.to_owned(),
            binary: None,
            settings: Vec::new(),
        }
    }

    /// A build of Thalweg with the settings of the command line.
    pub(super) fn thalweg(label: &str, binary: &Path, options: &Options) -> Self {
        Self {
            label: label.to_owned(),
            binary: Some(binary.to_owned()),
            settings: options.overrides.clone(),
        }
    }

    fn start(&self, topology: Topology, home: PathBuf, port: u16) -> Result<Deployment> {
        let common = SETTINGS
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned()));
        let mut settings: Vec<_> = common.chain(self.settings.clone()).collect();
        let mut deployment = Deployment {
            label: self.label.clone(),
            is_kafka: self.binary.is_none(),
            pids: Vec::new(),
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            secure_flags: Vec::new(),
            homes: vec![home.clone()],
            single: None,
            three: None,
        };
        fs::create_dir_all(&home)?;
        if topology == Topology::Three {
            let own = settings
                .iter()
                .map(|(key, value)| (key.as_str(), value.as_str()));
            let settings: Vec<_> = own.chain(REPLICATED.iter().copied()).collect();
            deployment.homes = ["1", "2", "3"].map(|id| home.join(id)).to_vec();
            let mut trio = Trio::prepare(self.binary.as_deref(), home, port, &settings)?;
            trio.start_missing()?;
            deployment.pids = trio.pids();
            deployment.three = Some(trio);
            return Ok(deployment);
        }
        if topology == Topology::Secured {
            let keystore = self_signed(&home)?;
            settings.extend(secured(port, &keystore));
            deployment.secure_flags = vec![
                format!("--secure=127.0.0.1:{}", port + 2),
                format!("--certificate={}", keystore.display()),
                format!("--user={USER}"),
                format!("--password={PASSWORD}"),
            ];
        }
        let system = if deployment.is_kafka {
            System::Kafka
        } else {
            System::Thalweg
        };
        let running = system.start(&Place {
            home,
            port,
            thalweg: self.binary.clone(),
            overrides: settings,
        })?;
        deployment.pids = vec![running.pid];
        deployment.single = Some(running);
        Ok(deployment)
    }
}

/// Starts all systems in new directories under `home`.
pub(super) fn start_all(
    contenders: &[Contender],
    topology: Topology,
    home: &Path,
    options: &Options,
) -> Result<Vec<Deployment>> {
    let mut deployments = Vec::new();
    for (index, contender) in (0..).zip(contenders) {
        let own = home.join(index.to_string());
        if own.exists() {
            fs::remove_dir_all(&own)?;
        }
        let started = contender.start(topology, own, options.port + PORTS * index);
        let started = started.with_context(|| format!("cannot start {}", contender.label))?;
        let pids: Vec<_> = started
            .pids
            .iter()
            .map(|pid| pid.raw().to_string())
            .collect();
        eprintln!("{}: pid {}", started.label, pids.join(","));
        if let Some(file) = options.pid_file.as_ref().filter(|_| !started.is_kafka) {
            fs::write(file, pids.join(","))?;
        }
        deployments.push(started);
    }
    Ok(deployments)
}

impl Deployment {
    /// Waits a little for background work to end, so that the next run does not pay for it.
    pub(super) fn settle(&self) -> Result<()> {
        for _ in 0..IDLE_WINDOWS_MAX {
            let before = Threads::read(&self.pids)?;
            std::thread::sleep(IDLE_WINDOW);
            let used = Threads::read(&self.pids)?.since(&before).seconds(|_| true);
            if used < IDLE_WINDOW.as_secs_f64() / 10.0 {
                break;
            }
        }
        rustix::fs::sync();
        Ok(())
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
}

impl Drop for Deployment {
    /// The data is not needed, and Kafka takes seconds for a clean shutdown.
    fn drop(&mut self) {
        if let Some(Err(error)) = self.single.take().map(Running::kill) {
            eprintln!("cannot end {}: {error:#}", self.label);
        }
    }
}

/// Scrapes one metric, from the address that the node has logged.
fn counter(home: &Path, name: &str) -> Result<f64> {
    let log = fs::read_to_string(home.join("server.log"))?;
    let address = log
        .lines()
        .find_map(|line| {
            line.trim()
                .strip_prefix("metrics http://")?
                .strip_suffix("/metrics")
        })
        .context("the node has logged no metrics listener")?;
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    let value = page.lines().find_map(|line| line.strip_prefix(name));
    Ok(value
        .with_context(|| format!("no metric {name}"))?
        .trim()
        .parse()?)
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
