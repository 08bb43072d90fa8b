//! Exchanges statuses and log ends with the other nodes, and saves the history file. The node's
//! recovery needs them to detect that it was restored from an old copy.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message;
use thalweg_cluster::node_recovery::{Event, OriginalMark};
use thalweg_cluster::rollback::Status;
use thalweg_model::{BrokerId, Tick, TopicPartition};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep};

use super::Cluster;
use crate::limits::{GUARD_WAITING_INTERVAL, STATUS_TIMEOUT, WITNESSES_TIMEOUT};
use crate::partition::housekeeping::checkpoint;
use crate::peers::subjects;
use crate::storage::history;
use crate::task::spawn_local;

/// The state of the rollback guard's I/O.
#[derive(Debug, Default)]
pub(super) struct GuardState {
    /// The requests for log ends that are in flight.
    in_flight: RefCell<BTreeMap<BrokerId, JoinHandle<()>>>,
    /// Held while the history file is written.
    save_lock: Mutex<()>,
    /// The last write of that file has failed, and that was logged.
    cannot_save: Cell<bool>,
    /// The time until which each connected node is assumed to be starting.
    starting_until: RefCell<BTreeMap<BrokerId, Tick>>,
}

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_notification(subjects::GUARD_STATUS, move |caller, payload| {
            if let Some((cluster, status)) = weak.upgrade().zip(message::read::<Status>(payload)) {
                cluster.on_peer_status(caller.identity.node, status);
            }
        });
}

impl Cluster {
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

    /// Whether every connected node that sends statuses has witnessed this start.
    fn has_all_witnesses(&self) -> bool {
        let nodes: Vec<_> = (self.partitions).with_shard(|shard| shard.linked_nodes().collect());
        let mut nodes = nodes.into_iter().filter(|&node| self.peers.is_up(node));
        let has_all = self.with_guard(|guard| {
            nodes.all(|node| {
                guard.is_witness(node) || !guard.has_status_from(node) && !self.is_starting(node)
            })
        });
        has_all != Some(false) || self.guard_state.cannot_save.get()
    }

    /// Sends one request for each list, unless the node is down or has earlier ones in flight.
    pub(super) fn request_log_ends(
        self: &Rc<Self>,
        node: BrokerId,
        lists: Vec<Vec<TopicPartition>>,
    ) {
        let mut in_flight = self.guard_state.in_flight.borrow_mut();
        in_flight.retain(|_, task| !task.is_finished());
        if !self.peers.is_up(node) || in_flight.contains_key(&node) {
            return;
        }

        let cluster = Rc::clone(self);
        let fetch_ends = async move {
            for partitions in lists {
                if let Some(ends) = cluster.fetch_log_ends(node, &partitions).await {
                    cluster.on_recovery_event(Event::LogEnds(node, partitions, ends));
                }
            }
        };
        in_flight.insert(node, spawn_local(fetch_ends));
    }

    /// Saves the [`OriginalMark`] of a node without peers.
    pub(super) async fn mark_as_original(&self) {
        let found = history::read(self.config.data());
        if let Some(mark) = (self.partitions).with_shard(|shard| OriginalMark::of(shard, found))
            && (!mark.needs_checkpoint || checkpoint(&self.partitions).await)
        {
            self.save_history(mark.bytes).await;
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

    pub(super) fn statuses(&self) -> Vec<(BrokerId, Status)> {
        self.with_recovery(|recovery| self.partitions.with_shard(|shard| recovery.statuses(shard)))
            .unwrap_or_default()
    }

    pub(super) fn send_statuses(&self) {
        for (node, mut status) in self.statuses() {
            status.is_starting = self.lifecycle.phase().is_starting();
            self.peers.notify(
                node,
                subjects::GUARD_STATUS,
                Bytes::from(status.encode_to_vec()),
            );
        }
    }

    fn on_peer_status(self: &Rc<Self>, from: BrokerId, status: Status) {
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

        self.on_recovery_event(Event::Status(from, Box::new(status)));
    }
}
