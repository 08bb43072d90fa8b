//! Drives the [`Guard`], which detects that this node was restored from an old copy: exchanges
//! statuses, requests log ends and saves the history.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message;
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::rollback::{Guard, STATUS_INTERVAL_MS, Status, Waiting};
use thalweg_cluster::unclean::LogEnds;
use thalweg_model::{BrokerId, Tick, TopicPartition, Uuid};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::Cluster;
use crate::limits::{
    GUARD_WAITING_INTERVAL, GUARD_WARNING_DELAY, SKIPPED_TERMS, STATUS_TIMEOUT, WITNESSES_TIMEOUT,
};
use crate::peers::subjects;
use crate::storage::history;
use crate::task::spawn_local;

/// The rollback guard and the state of its I/O.
#[derive(Debug, Default)]
pub(super) struct GuardState {
    /// None on a node without peers, and during shutdown.
    guard: RefCell<Option<Guard>>,
    /// The requests for log ends that are in flight.
    in_flight: RefCell<BTreeMap<BrokerId, JoinHandle<()>>>,
    /// Held while the history file is written.
    save_lock: Mutex<()>,
    /// The last write of that file has failed, and that was logged.
    cannot_save: Cell<bool>,
    /// The time until which each connected node is assumed to be starting.
    starting_until: RefCell<BTreeMap<BrokerId, Tick>>,
}

/// Starts the guard, which keeps all replicas from voting. Must be called before the first peer
/// message is handled.
pub(super) fn start(cluster: &Rc<Cluster>, directory: Uuid) {
    if cluster.config.peer_listener().is_none() {
        return cluster.raise_terms_if_restored();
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
    guard.follow_clock();
    guard.wait_for_quorum(cluster.config.resources().quorum_wait_ms);
    cluster.guard_state.guard.replace(Some(guard));

    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(subjects::GUARD_STATUS, move |caller, payload| {
            if let Some((cluster, status)) = weak.upgrade().zip(message::read::<Status>(payload)) {
                cluster.on_peer_status(caller.identity.node, status);
            }
        });
}

/// Runs as long as the node has a guard.
pub(super) async fn guard_loop(cluster: Rc<Cluster>) {
    let status_interval = Duration::from_millis(STATUS_INTERVAL_MS);
    let (mut status_due, warn_from) = (Instant::now(), Instant::now() + GUARD_WARNING_DELAY);
    let mut warned_of = None;
    while cluster.guard_state.guard.borrow().is_some() {
        let image_changed = cluster.image_changed();
        let has_work = cluster.run_guard();
        if Instant::now() >= status_due {
            status_due = Instant::now() + status_interval;
            cluster.send_statuses();
        }

        let state = cluster.with_guard(|guard| {
            let nodes = guard.waiting()?.nodes.clone();
            Some((nodes, guard.cause(), guard.limits()))
        });
        // The advice changes when an awaited node starts.
        let state = state.flatten().zip(Some(cluster.awaits_absent_node()));
        if Instant::now() >= warn_from && state != warned_of {
            match cluster.describe_hold() {
                Some(hold) => tracing::warn!("{hold}"),
                None => tracing::info!("no replica of this node waits for another node any more"),
            }
            warned_of = state;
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
    /// Returns `None` if the node has no guard.
    pub(super) fn with_guard<T>(&self, call: impl FnOnce(&mut Guard) -> T) -> Option<T> {
        self.guard_state.guard.borrow_mut().as_mut().map(call)
    }

    /// Counts a node without a metadata log as having responded. It cannot connect as a peer until
    /// there is a controller, and its registration then shows which other replicas it has lost.
    pub(super) fn note_empty(&self, node: BrokerId) {
        self.with_guard(|guard| {
            guard.on_log_ends(node, &[METADATA_PARTITION], &LogEnds::default());
        });
    }

    /// The replicas here that cannot vote yet.
    pub(super) fn waiting_replicas(&self) -> Option<Waiting> {
        self.guard_state.guard.borrow().as_ref()?.waiting().cloned()
    }

    /// Whether another node has connected, and does not accept clients yet.
    pub(crate) fn is_starting(&self, node: BrokerId) -> bool {
        let starting_until = self.guard_state.starting_until.borrow();
        starting_until
            .get(&node)
            .is_some_and(|&until| self.clock.tick() < until)
    }

    /// A node counts as starting until it says otherwise, or turns out to send no status.
    pub(super) fn note_connected(&self, node: BrokerId) {
        let until = self.clock.tick().after(STATUS_TIMEOUT);
        self.guard_state
            .starting_until
            .borrow_mut()
            .entry(node)
            .or_insert(until);
    }

    /// Tells the other nodes that this one accepts clients, and waits until they know.
    pub(crate) async fn announce_serving(self: &Rc<Self>) {
        self.send_statuses();
        self.ping_peers().await;
    }

    /// Reports this start to the other nodes, so that they can later prove a rollback to an earlier
    /// state.
    pub(crate) async fn await_witnesses(&self) {
        let deadline = Instant::now() + WITNESSES_TIMEOUT;
        while !self.has_all_witnesses() && Instant::now() < deadline {
            sleep(GUARD_WAITING_INTERVAL).await;
        }
        self.send_statuses();
    }

    /// Whether every connected node whose release sends statuses has witnessed this start.
    fn has_all_witnesses(&self) -> bool {
        let guard = self.guard_state.guard.borrow();
        let Some(guard) = guard
            .as_ref()
            .filter(|_| !self.guard_state.cannot_save.get())
        else {
            return true;
        };

        let nodes: Vec<_> = (self.partitions).with_shard(|shard| shard.linked_nodes().collect());
        let mut nodes = nodes.into_iter().filter(|&node| self.peers.is_up(node));
        nodes.all(|node| {
            guard.is_witness(node) || !guard.has_status_from(node) && !self.is_starting(node)
        })
    }

    /// Stops the guard at a clean shutdown. The returned future persists the shutdown; await it
    /// once the journal is idle.
    pub(crate) fn stop_guard(&self) -> impl Future<Output = ()> {
        let bytes = self.guard_state.guard.take().map(|mut guard| guard.stop());
        async move {
            if let Some(bytes) = bytes {
                self.save_history(bytes).await;
            }
        }
    }

    /// Returns whether any replica could not vote yet.
    pub(super) fn run_guard(self: &Rc<Self>) -> bool {
        let now = self.clock.now();
        let mut guard = self.guard_state.guard.borrow_mut();
        let Some(guard) = guard.as_mut() else {
            return false;
        };

        let follower = self.follower.borrow();
        let (has_work, actions) = self.partitions.with_shard(|shard| {
            shard.set_conflicts(guard.conflicts(now.tick));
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
                if let Some(guard) = cluster.guard_state.guard.borrow_mut().as_mut() {
                    guard.saved(is_durable);
                }
            });
        }
        self.request_log_ends(actions.requests);
        has_work
    }

    fn request_log_ends(self: &Rc<Self>, requests: Vec<(BrokerId, Vec<TopicPartition>)>) {
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for (node, partitions) in requests {
            by_node.entry(node).or_default().push(partitions);
        }

        let mut in_flight = self.guard_state.in_flight.borrow_mut();
        in_flight.retain(|_, task| !task.is_finished());
        for (node, parts) in by_node {
            if !self.peers.is_up(node) {
                continue;
            }

            let cluster = Rc::clone(self);
            let fetch_ends = async move {
                for partitions in parts {
                    let ends = cluster.fetch_log_ends(node, &partitions).await;
                    let mut guard = cluster.guard_state.guard.borrow_mut();
                    if let Some((guard, ends)) = guard.as_mut().zip(ends) {
                        guard.on_log_ends(node, &partitions, &ends);
                    }
                }
            };
            in_flight
                .entry(node)
                .or_insert_with(|| spawn_local(fetch_ends));
        }
    }

    pub(super) async fn save_history(&self, bytes: Vec<u8>) -> bool {
        let _saving = self.guard_state.save_lock.lock().await;
        let dir = self.config.data().to_path_buf();
        let written = spawn_blocking(move || history::write(&dir, &bytes)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));

        let has_failed_before = self.guard_state.cannot_save.replace(written.is_err());
        if let (Err(error), false) = (&written, has_failed_before) {
            tracing::warn!(%error, "cannot save the node's history; retrying");
        }
        written.is_ok()
    }

    fn send_statuses(&self) {
        let guard = self.guard_state.guard.borrow();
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
            status.is_starting = self.lifecycle.phase().is_starting();
            self.peers.notify(
                node,
                subjects::GUARD_STATUS,
                Bytes::from(status.encode_to_vec()),
            );
        }
    }

    fn on_peer_status(&self, from: BrokerId, status: Status) {
        let now = self.clock.tick();
        let until = if status.is_starting {
            now.after(STATUS_TIMEOUT)
        } else {
            now
        };
        self.guard_state
            .starting_until
            .borrow_mut()
            .insert(from, until);

        if let Some(guard) = self.guard_state.guard.borrow_mut().as_mut()
            && (self.partitions).with_shard(|shard| guard.on_status(shard, from, status, now))
        {
            tracing::warn!(
                "this node was restored from an old copy: node {from} has seen a later state of it. \
                 Its replicas do not vote until they have caught up"
            );
        }
    }
}
