//! Nodes that an operator has given up, so that no replica waits for them (ADR 0047).
//!
//! Each node keeps the list in its history, because the metadata log may itself be waiting. A node
//! is taken off the list when it has returned and confirmed that it was on it.

use std::collections::BTreeSet;

use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, ReplicaId, Tick, TopicPartition};
use thalweg_replica::Shard;

use super::{Guard, RESPONSE_TIMEOUT_MS, Status};
use crate::recovery;

/// The least time for which a returning node counts as given up. One that was only cut off holds no
/// replicas, and needs this time to compare its logs with the leaders'.
pub(super) const RETURN_MS: u64 = 60_000;

impl Guard {
    /// Stops waiting for these nodes while they are absent.
    pub fn give_up(&mut self, nodes: impl IntoIterator<Item = BrokerId>) {
        for node in nodes {
            if node != self.node && !self.history.given_up.contains(&node.0) {
                self.history.given_up.push(node.0);
            }
        }
    }

    /// The nodes that are given up.
    #[must_use]
    pub fn given_up(&self) -> BTreeSet<BrokerId> {
        let nodes = self.history.given_up.iter();
        nodes.copied().map(BrokerId).collect()
    }

    /// The nodes that one of two replicas does not wait for, although it has not been current since
    /// the start. After a clean shutdown, that is any node for which no replica is held.
    #[must_use]
    pub fn dispensable(&self, now: Tick) -> BTreeSet<BrokerId> {
        let mut nodes = self.given_up();
        let is_late = now >= self.started.after_ms(RESPONSE_TIMEOUT_MS);
        if self.history.was_stopped && self.is_settled && is_late {
            nodes.extend(self.history.known_nodes());
        }
        nodes
    }

    /// Whether this node was given up, so that the other nodes' logs overrule its own.
    #[must_use]
    pub fn is_overruled(&self) -> bool {
        self.history.was_given_up && self.has_saved_given_up()
    }

    /// Gives up the nodes that a recovery has, in the first run after it. In a later run the image
    /// may be from a backup, and those nodes may have returned since.
    pub(super) fn apply_recovery(&mut self, image: &MetadataImage) {
        let nodes: Vec<_> = recovery::given_up(image).collect();
        let Some(id) = image.quorum().founding_id().filter(|_| !nodes.is_empty()) else {
            return;
        };
        if self.history.applied_recovery != id.as_bytes() {
            self.history.applied_recovery = id.as_bytes().to_vec();
            self.follows_recovery = true;
        }
        if self.follows_recovery {
            self.give_up(nodes);
        }
    }

    /// Whether the next start will know which nodes are given up.
    #[must_use]
    pub fn has_saved_given_up(&self) -> bool {
        let durable = self.saving.as_ref().filter(|_| !self.is_saving);
        durable.is_some_and(|(saved, _)| {
            saved.given_up == self.history.given_up
                && saved.was_given_up == self.history.was_given_up
        })
    }

    /// The replicas whose committed entries were given up with this node. They can never follow
    /// their leaders, and have to be replaced.
    #[must_use]
    pub fn overruled<D: Disk>(&self, shard: &Shard<D>) -> Vec<(TopicPartition, ReplicaId)> {
        if !self.is_overruled() {
            return Vec::new();
        }
        let ids = |group| Some((shard.partition_of(group)?, shard.log_end(group)?.replica));
        shard.diverged().filter_map(ids).collect()
    }

    pub(super) fn is_given_up(&self, node: BrokerId) -> bool {
        self.history.given_up.contains(&node.0)
    }

    /// Compares the list with another node's. `is_proof` says that its status proves a rollback.
    pub(super) fn compare_given_up(
        &mut self,
        (from, status): (BrokerId, &Status),
        is_proof: bool,
        now: Tick,
    ) {
        let own = &mut self.history.given_up;
        if is_proof {
            // A node in the restored list may have returned since.
            own.retain(|node| status.given_up.contains(node));
        }
        if status.was_given_up {
            own.retain(|&node| node != from.0);
        }
        if status.given_up.contains(&self.node.0) {
            self.history.was_given_up = true;
            self.return_ends = now.after_ms(RETURN_MS);
        }
    }
}
