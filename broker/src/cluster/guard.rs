//! Drives the node's [`Guard`]: exchanges statuses, asks for log ends, and saves the history.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message;
use thalweg_cluster::rollback::{Guard, STATUS_INTERVAL_MS, Status, Waiting};
use thalweg_model::{BrokerId, Tick, TopicPartition, Uuid};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::Cluster;
use crate::lifecycle::Phase;
use crate::limits::{
    GUARD_WAITING_INTERVAL, GUARD_WARNING_DELAY, SKIPPED_TERMS, STATUS_AWAITED, WITNESSES_AWAITED,
};
use crate::peers::Subject;
use crate::storage::history;
use crate::task::spawn_local;

/// A node's [`Status`].
const STATUS: Subject = Subject(15);

/// The guard, and what its shell keeps.
#[derive(Debug, Default)]
pub(super) struct Guarding {
    /// None on a node without peers, and during shutdown.
    guard: RefCell<Option<Guard>>,
    /// The requests for log ends that are in flight.
    asking: RefCell<BTreeMap<BrokerId, JoinHandle<()>>>,
    /// Held while the history file is written.
    saving: Mutex<()>,
    /// The last write of that file has failed, and that was logged.
    cannot_save: Cell<bool>,
    /// Until when connected nodes are taken to be starting.
    starting_until: RefCell<BTreeMap<BrokerId, Tick>>,
}

/// Holds all replicas. It has to be called before the first message from a peer is handled.
pub(super) fn start(cluster: &Rc<Cluster>, directory: Uuid) {
    if cluster.config.peer_listener().is_none() {
        return;
    }

    let stored = history::read(cluster.config.data());
    let (ids, now) = (
        (cluster.broker, directory, cluster.incarnation),
        cluster.clock.tick(),
    );
    let mut guard = cluster
        .partitions
        .with_shard(|shard| Guard::start(shard, ids, stored.as_ref(), now));
    let [.., high, low] = *cluster.incarnation.as_bytes();
    let random = u64::from(u16::from_be_bytes([high, low]));
    guard.skip_terms(SKIPPED_TERMS.start + random % (SKIPPED_TERMS.end - SKIPPED_TERMS.start));
    guard.wait_for_quorum(cluster.config.resources().quorum_wait_ms);
    cluster.guarding.guard.replace(Some(guard));

    let weak = Rc::downgrade(cluster);
    cluster.peers.on_notification(STATUS, move |caller, said| {
        if let Some((cluster, status)) = weak.upgrade().zip(message::read::<Status>(said)) {
            cluster.hear_status(caller.identity.node, status);
        }
    });
}

/// Runs as long as the node has a guard.
pub(super) async fn keep_guarding(cluster: Rc<Cluster>) {
    let status_interval = Duration::from_millis(STATUS_INTERVAL_MS);
    let (mut status_due, warn_from) = (Instant::now(), Instant::now() + GUARD_WARNING_DELAY);
    let mut warned_of = None;
    while cluster.guarding.guard.borrow().is_some() {
        let image_changed = cluster.image_changed();
        let has_work = cluster.run_guard();
        if Instant::now() >= status_due {
            status_due = Instant::now() + status_interval;
            cluster.send_statuses();
        }

        let waiting = cluster.waiting_replicas();
        let nodes = waiting.as_ref().map(|waiting| waiting.nodes.clone());
        if Instant::now() >= warn_from && nodes != warned_of {
            match &waiting {
                Some(waiting) => tracing::warn!("this node {waiting}"),
                None => tracing::info!("all replicas of this node vote again"),
            }
            warned_of = nodes;
        }

        let is_starting = has_work && Instant::now() < warn_from;
        let pause = if is_starting {
            GUARD_WAITING_INTERVAL
        } else {
            status_interval
        };
        let _changed_or_due = timeout(pause, image_changed).await;
    }
}

impl Cluster {
    /// The replicas here that cannot vote yet.
    pub(super) fn waiting_replicas(&self) -> Option<Waiting> {
        self.guarding.guard.borrow().as_ref()?.waiting().cloned()
    }

    /// Whether another node has connected, and does not accept clients yet.
    pub(crate) fn is_starting(&self, node: BrokerId) -> bool {
        let starting_until = self.guarding.starting_until.borrow();
        starting_until
            .get(&node)
            .is_some_and(|&until| self.clock.tick() < until)
    }

    /// A node counts as starting until it says otherwise, or turns out to send no status.
    pub(super) fn note_connected(&self, node: BrokerId) {
        let until = self.clock.tick().after(STATUS_AWAITED);
        self.guarding
            .starting_until
            .borrow_mut()
            .entry(node)
            .or_insert(until);
    }

    /// Tells the other nodes that this one accepts clients, and waits until they know.
    pub(crate) async fn announce_serving(self: &Rc<Self>) {
        self.send_statuses();
        self.confirm_others().await;
    }

    /// Tells the other nodes of this start, so that they can prove a rollback to before it.
    pub(crate) async fn gain_witnesses(&self) {
        let deadline = Instant::now() + WITNESSES_AWAITED;
        while !self.has_all_witnesses() && Instant::now() < deadline {
            sleep(GUARD_WAITING_INTERVAL).await;
        }
        self.send_statuses();
    }

    /// Whether every node that is there, and is of a release with statuses, is a witness.
    fn has_all_witnesses(&self) -> bool {
        let guard = self.guarding.guard.borrow();
        let Some(guard) = guard.as_ref().filter(|_| !self.guarding.cannot_save.get()) else {
            return true;
        };

        let nodes: Vec<_> = (self.partitions).with_shard(|shard| shard.linked_nodes().collect());
        let mut nodes = nodes.into_iter().filter(|&node| self.peers.is_up(node));
        nodes
            .all(|node| guard.is_witness(node) || !guard.has_heard(node) && !self.is_starting(node))
    }

    /// Ends the guard at a clean shutdown. The returned future saves that, once the journal is
    /// idle.
    pub(crate) fn stop_guard(&self) -> impl Future<Output = ()> {
        let bytes = self.guarding.guard.take().map(|mut guard| guard.stop());
        async move {
            if let Some(bytes) = bytes {
                self.save_history(bytes).await;
            }
        }
    }

    /// Returns whether any replica could not vote yet.
    pub(super) fn run_guard(self: &Rc<Self>) -> bool {
        let now = self.clock.now();
        let mut guard = self.guarding.guard.borrow_mut();
        let Some(guard) = guard.as_mut() else {
            return false;
        };

        let follower = self.follower.borrow();
        let (has_work, actions) = self.partitions.with_shard(|shard| {
            (
                !shard.restrained().is_empty(),
                guard.act(shard, Some(&follower), now),
            )
        });
        if has_work {
            self.partitions.schedule_flush();
            self.partitions.reschedule_timer();
        }

        if let Some(bytes) = actions.save {
            let cluster = Rc::clone(self);
            spawn_local(async move {
                let is_durable = cluster.save_history(bytes).await;
                if let Some(guard) = cluster.guarding.guard.borrow_mut().as_mut() {
                    guard.saved(is_durable);
                }
            });
        }
        self.ask_for_ends(actions.requests);
        has_work
    }

    fn ask_for_ends(self: &Rc<Self>, requests: Vec<(BrokerId, Vec<TopicPartition>)>) {
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for (node, partitions) in requests {
            by_node.entry(node).or_default().push(partitions);
        }

        let mut asking = self.guarding.asking.borrow_mut();
        asking.retain(|_, task| !task.is_finished());
        for (node, parts) in by_node {
            if !self.peers.is_up(node) {
                continue;
            }

            let cluster = Rc::clone(self);
            let ask = async move {
                for partitions in parts {
                    let ends = cluster.ends_of(node, &partitions).await;
                    let mut guard = cluster.guarding.guard.borrow_mut();
                    if let Some((guard, ends)) = guard.as_mut().zip(ends) {
                        guard.take_ends(node, &partitions, &ends);
                    }
                }
            };
            asking.entry(node).or_insert_with(|| spawn_local(ask));
        }
    }

    async fn save_history(&self, bytes: Vec<u8>) -> bool {
        let _saving = self.guarding.saving.lock().await;
        let dir = self.config.data().to_path_buf();
        let written = spawn_blocking(move || history::write(&dir, &bytes)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));

        let has_failed_before = self.guarding.cannot_save.replace(written.is_err());
        if let (Err(error), false) = (&written, has_failed_before) {
            tracing::warn!(%error, "cannot save the node's history; retrying");
        }
        written.is_ok()
    }

    fn send_statuses(&self) {
        let guard = self.guarding.guard.borrow();
        let Some(guard) = guard.as_ref() else {
            return;
        };

        let statuses: Vec<_> = self.partitions.with_shard(|shard| {
            let nodes = shard.linked_nodes();
            nodes
                .map(|node| (node, guard.status(shard, node)))
                .collect()
        });
        for (node, mut status) in statuses {
            status.is_starting = self.lifecycle.phase() == Phase::Starting;
            self.peers
                .notify(node, STATUS, Bytes::from(status.encode_to_vec()));
        }
    }

    fn hear_status(&self, from: BrokerId, status: Status) {
        let now = self.clock.tick();
        let until = if status.is_starting {
            now.after(STATUS_AWAITED)
        } else {
            now
        };
        self.guarding
            .starting_until
            .borrow_mut()
            .insert(from, until);

        if let Some(guard) = self.guarding.guard.borrow_mut().as_mut()
            && (self.partitions).with_shard(|shard| guard.hear(shard, from, status, now))
        {
            tracing::warn!(
                "this node was restored from an old copy: node {from} has seen a later state of it. \
                 Its replicas do not vote until they have caught up"
            );
        }
    }
}
