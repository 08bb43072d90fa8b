//! Nodes exchange their wall-clock times to detect clock skew, and to follow the majority.

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::clock_skew::CLOCK_CHECK_INTERVAL;
use thalweg_cluster::majority_time::has_jumped;
use thalweg_cluster::message::{self, Clock};
use thalweg_model::{BrokerId, Now, Timestamp};
use tokio::time::sleep;

use super::Cluster;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::peers::subjects;

/// Sends this node's wall-clock time to its peers, periodically and after a jump.
pub(super) async fn broadcast_clock_loop(cluster: Rc<Cluster>) {
    let mut last_sent: Option<Now> = None;
    loop {
        let now = cluster.clock.system();
        if last_sent.is_none_or(|last| {
            last.tick.after(CLOCK_CHECK_INTERVAL) <= now.tick || has_jumped(last, now)
        }) {
            last_sent = Some(now);
            for &peer in cluster.peer_ids.borrow().iter() {
                cluster.send_clock(peer);
            }
        }
        cluster.check_clock();
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

impl Cluster {
    pub(super) fn send_clock(&self, peer: BrokerId) {
        let Timestamp(shows) = self.clock.system().wall;
        let payload = Clock { shows }.encode_to_vec().into();
        self.peers.notify(peer, subjects::CLOCK, payload);
    }

    /// Compares a peer's wall-clock time with this node's, and warns of skew.
    pub(super) fn on_peer_clock(&self, from: BrokerId, payload: Bytes) {
        let Some(Clock { shows: wall_ms }) = message::read(payload) else {
            return;
        };
        let (wall, now) = (Timestamp(wall_ms), self.clock.system());
        if let Some(warning) = self.clocks.borrow_mut().observe(from, wall, now) {
            tracing::warn!("{warning}");
        }
        let is_first = self
            .majority_time
            .borrow_mut()
            .observe(from, wall, now.tick);
        if is_first && self.peer_ids.borrow().contains(&from) {
            self.send_clock(from);
        }
        self.check_clock();
    }

    /// Decides which time this node uses. That has to wait until it knows all its peers.
    pub(super) fn check_clock(&self) {
        if !self.follower.borrow().is_current() {
            return;
        }
        let has_controller = self.controller().is_some_and(|node| self.is_live(node));
        let (mut time, peers) = (self.majority_time.borrow_mut(), self.peer_ids.borrow());
        self.clock
            .set_verdict(time.decide(self.clock.system(), &peers, has_controller));
    }
}
