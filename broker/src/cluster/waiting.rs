//! The phase of a node whose start waits for other nodes, and the ACLs and credentials that apply
//! to its operators meanwhile (ADR 0047).

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use thalweg_cluster::Follower;
use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::rollback::HoldCause;
use thalweg_metadata::MetadataImage;
use thalweg_model::{LogIndex, Term};
use tokio::time::sleep;

use super::Cluster;
use crate::lifecycle::Phase;
use crate::limits::{MAINTENANCE_INTERVAL, WAITING_PHASE_DELAY};
use crate::random::random_uuid;

/// The metadata that a waiting node knows.
#[derive(Debug, Default)]
pub(super) struct WaitingState {
    /// The image of the whole local log. After a crash, the part that is known to be committed may
    /// lack the revocation of an ACL or a password.
    image: RefCell<Option<Arc<MetadataImage>>>,
    /// The last entry in that image.
    read_to: Cell<(Term, LogIndex)>,
    /// The most complete metadata log that another node has reported.
    newest: Cell<Option<(Term, LogIndex)>>,
}

impl Cluster {
    /// Completes when the node has entered the waiting phase. It never does on a node that gets
    /// current metadata in time.
    pub(crate) async fn begin_waiting(&self) {
        sleep(WAITING_PHASE_DELAY).await;
        let is_alone = !self.has_peers()
            && !self.config.quorum().has_others(self.broker)
            && self.peers.foreign_caller().is_none();
        if is_alone || self.follower.borrow().is_current() {
            return std::future::pending().await;
        }
        self.refresh_waiting_image().await;
        self.lifecycle.set_phase(Phase::Waiting);
        tracing::warn!("{}", self.describe_missing_quorum());
    }

    /// Keeps [`Self::access_image`] up to date, until it is cancelled.
    pub(crate) async fn keep_waiting(&self) -> ! {
        loop {
            self.image_changed.notify_waiters();
            sleep(MAINTENANCE_INTERVAL).await;
            self.refresh_waiting_image().await;
        }
    }

    /// Whether the node accepts only the requests that explain or end its wait.
    pub(crate) fn is_waiting(&self) -> bool {
        self.lifecycle.phase() == Phase::Waiting
    }

    /// The image whose ACLs and stored credentials apply to clients. A waiting node has none if it
    /// knows that its metadata is out of date. As in Kafka, only super users are authorized then.
    pub(crate) fn access_image(&self) -> Option<Arc<MetadataImage>> {
        if !self.is_waiting() || self.follower.borrow().is_current() || self.is_controller() {
            return Some(self.image());
        }
        let is_outdated = match self.waiting.newest.get() {
            Some(newest) => newest > self.waiting.read_to.get(),
            None => self.with_guard(|guard| guard.cause()) == Some(HoldCause::RolledBack),
        };
        self.waiting.image.borrow().clone().filter(|_| !is_outdated)
    }

    async fn refresh_waiting_image(&self) {
        let state = &self.waiting;
        let peers = self.peer_ids.borrow().clone();
        for peer in peers.into_iter().filter(|&peer| self.is_live(peer)) {
            let ends = self.fetch_log_ends(peer, &[METADATA_PARTITION]).await;
            let last = ends.and_then(|ends| ends.get(0)).map(|end| end.last);
            state.newest.set(state.newest.get().max(last));
        }

        let Some((group, own)) = self.metadata_group().zip(self.metadata_end()) else {
            return;
        };
        if own.last == state.read_to.get() || self.follower.borrow().is_current() {
            return;
        }
        let mut follower = Follower::new(self.broker, random_uuid());
        let read = (self.partitions)
            .with_shard(|shard| shard.with_whole_log(group, |shard| follower.follow(shard, group)));
        // A log that is still being copied ends before the record of its own replica.
        let member = follower.image().quorum().member(self.broker);
        let is_whole = read.is_ok()
            && !follower.is_interrupted()
            && member.is_some_and(|member| member.replica == own.replica);
        state
            .image
            .replace(is_whole.then(|| follower.shared_image()));
        if is_whole {
            state.read_to.set(own.last);
        }
    }
}
