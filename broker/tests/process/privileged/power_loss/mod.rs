//! Real power losses: nodes on ext4 and XFS, over devices that drop and tear unflushed blocks.
//!
//! Each round runs a random selection of loads, cuts the power of one node or of all, and starts
//! them again. Nothing acknowledged may be lost beyond what write caching allows, no partition may
//! stay offline, and no file may be damaged. `THALWEG_POWER_CUTS` is the number of cuts of all tests
//! together, and `THALWEG_POWER_SEED` selects other choices.

mod cached;
mod coordinated;
mod device;
mod medium;
mod mirror;
mod moves;
mod queue;
mod routing;
mod streams;
mod transformed;

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use thalweg_sim::Random;
use thalweg_testkit::{after_shell, concurrently, wrapped};

use self::cached::Cached;
use self::coordinated::{Offsets, Topics, Transactions};
use self::device::Device;
use self::mirror::Mirror;
use self::moves::Moves;
use self::queue::Queue;
use self::routing::Routes;
use self::streams::{Kind, Stream};
use self::transformed::Charges;
use super::require_root;
use crate::bucket::Bucket;
use crate::harness::{Broker, IO_URING, THREADS, env_number, eventually, eventually_within};
use crate::trio::{COMBINED, TestCluster};

const EXT4: &str = "mkfs.ext4 -q -b 4096 -N 16384 -J size=16 -E nodiscard,lazy_itable_init=0";
const XFS: &str = "mkfs.xfs -q -K";

/// A long run starts over on new disks after this many cuts, so that its checks stay short.
const CUTS_PER_CLUSTER: u64 = 25;

const SETTINGS: [&str; 9] = [
    "log.cleaner.backoff.ms=100",
    "offsets.topic.num.partitions=1",
    "log.roll.ms=500",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.share.delivery.count.limit=10",
    "remote.fetch.max.wait.ms=60000",
    "remote.log.manager.task.interval.ms=200",
    "auto.create.topics.enable=false",
];

/// A wrong result. Any other error may only mean that a node is not ready yet.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Wrong(String);

/// A client that remembers what the cluster has acknowledged.
trait Load: Send {
    /// Sends a few writes. After an error, the next call is [`Self::check`].
    fn step(&mut self, routes: &Routes, random: &mut Random) -> Result<()>;

    /// Compares the cluster with what it has acknowledged, and settles any write without response.
    fn check(&mut self, routes: &Routes) -> Result<()>;

    /// The number of acknowledged writes.
    fn acknowledged(&self) -> usize;

    /// Tells the load that all nodes have lost power at once.
    fn on_blackout(&mut self) {}
}

/// Repeats an action until it succeeds or has a wrong result.
fn retry(mut action: impl FnMut() -> Result<()>) -> Result<()> {
    let mut result = Ok(());
    eventually_within(Duration::from_secs(90), || {
        result = action();
        result.as_ref().err().is_none_or(anyhow::Error::is::<Wrong>)
    });
    result
}

/// Nodes with a device each, and their clients.
struct Site {
    cluster: TestCluster,
    devices: Vec<Device>,
    bucket: Bucket,
    routes: Routes,
    loads: Vec<Box<dyn Load>>,
    random: Random,
    /// The writes that were not durable yet when the power was cut.
    unflushed_blocks: usize,
}

impl Site {
    fn new(mkfs: &str, nodes: usize, random: Random) -> Self {
        require_root("to mount a loop device");
        let roles = vec![COMBINED; nodes];
        let cluster =
            TestCluster::with_roles(&roles, "controller.quorum.voters", |id| format!("{id}@"));
        let mut site = Self {
            routes: Routes(cluster.settings.iter().map(|(_, port, _)| *port).collect()),
            cluster,
            devices: roles.iter().map(|_| Device::format(mkfs)).collect(),
            bucket: Bucket::start(),
            loads: Vec::new(),
            random,
            unflushed_blocks: 0,
        };
        site.recover().unwrap();

        for kind in [
            Kind::Quiet,
            Kind::Bulk,
            Kind::Retained,
            Kind::Compacted,
            Kind::Tiered,
        ] {
            site.loads
                .push(Box::new(Stream::create(kind, &site.routes)));
        }
        site.loads
            .push(Box::new(Transactions::create(&site.routes)));
        site.loads.push(Box::<Offsets>::default());
        site.loads.push(Box::<Topics>::default());
        site.loads.push(Box::new(Charges::create(&site.routes)));
        site.loads.push(Box::new(Queue::create(&site.routes)));
        site.loads
            .push(Box::new(Mirror::create(site.cluster.node(0))));
        site.loads.push(Box::new(Cached::create(&site.routes)));
        if nodes > 1 {
            site.loads.push(Box::new(Moves::create(&site.routes)));
        }
        site.recover().unwrap();
        site
    }

    /// Starts the nodes that are down, and checks everything.
    fn recover(&mut self) -> Result<()> {
        // Retention takes a checkpoint each time, so some runs have many and others none.
        let interval = self.random.pick(&[150, 700, 300_000]).unwrap();
        let mut settings = self.bucket.settings();
        settings.push(format!("log.retention.check.interval.ms={interval}"));
        settings.push((*self.random.pick(&IO_URING).unwrap()).to_owned());
        let threads = self.random.pick(&[0, 3]).unwrap();
        settings.push(format!("{THREADS}={threads}"));
        let descriptors = self.random.pick(&[256, 1_024]).unwrap();

        let nodes = self
            .cluster
            .running
            .iter_mut()
            .zip(&self.cluster.settings)
            .zip(&self.devices);
        let down = nodes.filter(|((running, _), _)| running.is_none());
        concurrently(down, |((running, (dir, port, own)), device)| {
            device.power_on();
            fs::create_dir_all(dir)?;
            let all: Vec<_> = own
                .iter()
                .chain(&settings)
                .map(String::as_str)
                .chain(SETTINGS)
                .collect();
            let line = format!(
                "ulimit -n {descriptors}; mount {} {} || exit",
                device.path,
                dir.display()
            );
            let mut unshare = Command::new("unshare");
            unshare.arg("--mount");
            let data = dir.join("data");
            let command = wrapped(
                unshare,
                &after_shell(&line, &Broker::command(&data, *port, &all)),
            );
            *running =
                Some(Broker::await_ready(command, &data, *port).map_err(|log| anyhow!(log))?);
            anyhow::Ok(())
        })?;

        self.check_logs()?;
        retry(|| self.routes.check_online())?;
        for load in &mut self.loads {
            retry(|| load.check(&self.routes))?;
        }
        self.check_logs()
    }

    fn logs(&self) -> String {
        self.cluster
            .running
            .iter()
            .flatten()
            .map(Broker::log)
            .collect()
    }

    /// Rebuilds and copies from other replicas would hide damage from the clients.
    fn check_logs(&self) -> Result<()> {
        let logs = self.logs();
        for sign in [
            "damaged",
            "corrupt",
            "cannot be opened",
            "cannot load its partition",
            "storage failed",
            "panicked",
        ] {
            ensure!(!logs.contains(sign), "a node has logged {sign:?}");
        }
        Ok(())
    }

    /// Runs this share of the loads, and cuts the power once each has taken a step.
    fn load_and_cut(&mut self, percent: u64) -> Result<()> {
        let mut nodes = Vec::from_iter(0..self.devices.len());
        if self.random.percent(40) {
            nodes = vec![*self.random.pick(&nodes).unwrap()];
        }

        let mut loads = std::mem::take(&mut self.loads);
        let routes = &Routes(self.routes.0.clone());
        let (is_cut, started) = (&AtomicBool::new(false), &AtomicUsize::new(0));
        let result = thread::scope(|scope| {
            let mut clients = Vec::new();
            for load in &mut loads {
                let mut random = self.random.split();
                if !random.percent(percent) {
                    continue;
                }
                clients.push(scope.spawn(move || {
                    let mut result = load.step(routes, &mut random);
                    started.fetch_add(1, Ordering::Relaxed);
                    while result.is_ok() && !is_cut.load(Ordering::Relaxed) {
                        sleep(Duration::from_millis(random.below(20)));
                        result = load.step(routes, &mut random);
                    }
                    result
                        .err()
                        .filter(anyhow::Error::is::<Wrong>)
                        .map_or(Ok(()), Err)
                }));
            }

            eventually(|| started.load(Ordering::Relaxed) == clients.len());
            sleep(Duration::from_millis(self.random.below(400)));
            let logs = self.check_logs().with_context(|| self.logs());
            self.cut(&nodes);
            is_cut.store(true, Ordering::Relaxed);
            logs.and_then(|()| {
                clients
                    .into_iter()
                    .try_for_each(|client| client.join().unwrap())
            })
        });
        self.loads = loads;
        if nodes.len() == self.devices.len() {
            self.loads.iter_mut().for_each(|load| load.on_blackout());
        }
        result
    }

    /// Cuts the power of these nodes at one moment, if possible during a write.
    fn cut(&mut self, nodes: &[usize]) {
        let lock_all = || Vec::from_iter(nodes.iter().map(|&node| self.devices[node].medium()));
        let mut media = lock_all();
        for _ in 0..200 {
            if media.iter().any(|medium| medium.unflushed_blocks() > 0) {
                break;
            }
            drop(media);
            sleep(Duration::from_micros(200));
            media = lock_all();
        }

        // The devices stand still until the processes are doomed, so that those acknowledge no
        // later flush.
        for (&node, medium) in nodes.iter().zip(&mut media) {
            self.cluster.node(node).signal("KILL");
            self.unflushed_blocks += medium.unflushed_blocks();
            medium.cut(&mut self.random);
        }
        drop(media);
        for &node in nodes {
            self.cluster.kill(node);
        }
    }

    fn round(&mut self, percent: u64) -> Result<()> {
        if self.random.percent(10) {
            let stopped = self.cluster.running[0].take().unwrap().terminate();
            ensure!(stopped.success(), "a clean stop has failed");
            self.recover()?;
        }
        self.load_and_cut(percent)?;
        self.recover()
    }
}

/// Runs `sixths` of all cuts.
#[expect(clippy::print_stdout, reason = "a long run shows its extent")]
fn assert_survives(mkfs: &str, nodes: usize, sixths: u64) {
    let cuts = (env_number("THALWEG_POWER_CUTS", 12) * sixths).div_ceil(6);
    let seed = env_number("THALWEG_POWER_SEED", 1);
    let mut random = Random::new(seed << 8 | sixths << 1 | u64::from(mkfs == XFS));
    let mut done = 0;
    while done < cuts {
        let mut site = Site::new(mkfs, nodes, random.split());
        for round in 0..CUTS_PER_CLUSTER.min(cuts - done) {
            done += 1;
            if let Err(error) = site.round(if round == 0 { 100 } else { 50 }) {
                panic!("{}\ncut {done}: {error:#}", site.logs());
            }
        }

        let writes = Vec::from_iter(site.loads.iter().map(|load| load.acknowledged()));
        let blocks = site.unflushed_blocks;
        println!("{mkfs:.9} on {nodes}: {done} cuts, {blocks} unflushed blocks, {writes:?} writes");
        assert!(writes.iter().sum::<usize>() > 0, "nothing was acknowledged");
    }
}

#[test]
fn one_node_on_ext4_loses_nothing() {
    assert_survives(EXT4, 1, 2);
}

#[test]
fn one_node_on_xfs_loses_nothing() {
    assert_survives(XFS, 1, 2);
}

#[test]
fn three_nodes_on_ext4_lose_nothing() {
    assert_survives(EXT4, 3, 1);
}

#[test]
fn three_nodes_on_xfs_lose_nothing() {
    assert_survives(XFS, 3, 1);
}

#[test]
fn a_device_that_ignores_flushes_fails_the_check() {
    for mkfs in [EXT4, XFS] {
        let mut site = Site::new(mkfs, 1, Random::new(1));
        site.devices[0].medium().ignores_flushes = true;
        site.load_and_cut(100).unwrap();
        let error = format!("{:#}", site.recover().unwrap_err());
        assert!(error.contains("acknowledged records are lost"), "{error}");
    }
}
