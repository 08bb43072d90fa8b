//! Creates, configures and removes the replicas that exceed one step, between other work (ADR 0091).
//!
//! The routes follow the image at once. Until its replica exists, a partition counts as being on
//! another node, and the other replicas see a node whose metadata lags.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_cluster::local_replicas::Slice;
use thalweg_log::GroupId;
use thalweg_model::Uuid;
use tokio::sync::Notify;

use super::Cluster;
use crate::limits::REPLICAS_PER_STEP;
use crate::task::pause;

/// What the local replicas still lack to match the image.
#[derive(Debug, Default)]
pub(super) struct ReplicaBacklog {
    /// For each topic, the first partition whose replica may be missing or have old settings.
    to_reconcile: RefCell<BTreeMap<Uuid, usize>>,
    /// Replicas of deleted topics. No route leads to them.
    to_remove: RefCell<Vec<GroupId>>,
    added: Notify,
}

impl ReplicaBacklog {
    pub(super) fn reconcile_later(&self, topic: Uuid, first: usize) {
        let mut to_reconcile = self.to_reconcile.borrow_mut();
        let earliest = to_reconcile.entry(topic).or_insert(first);
        *earliest = first.min(*earliest);
        self.added.notify_one();
    }

    pub(super) fn remove_later(&self, groups: &[GroupId]) {
        if !groups.is_empty() {
            self.to_remove.borrow_mut().extend(groups);
            self.added.notify_one();
        }
    }

    /// Takes the last replicas, which are the cheapest for the shard to remove.
    fn next_removals(&self) -> Vec<GroupId> {
        let mut to_remove = self.to_remove.borrow_mut();
        let kept = to_remove.len().saturating_sub(REPLICAS_PER_STEP);
        to_remove.split_off(kept)
    }
}

/// Works off the backlog.
pub(super) async fn backlog_loop(cluster: Rc<Cluster>) {
    loop {
        cluster.backlog.added.notified().await;
        while cluster.remove_next_replicas() || cluster.reconcile_next_replicas() {
            cluster.partitions.schedule_flush();
            pause().await;
        }
        cluster.image_changed.notify_waiters();
    }
}

impl Cluster {
    /// Whether the shard still has replicas of topics that the image no longer has.
    pub(crate) fn has_replicas_to_remove(&self) -> bool {
        !self.backlog.to_remove.borrow().is_empty()
    }

    /// Removes replicas of deleted topics.
    pub(super) fn remove_replicas(&self, groups: &[GroupId]) {
        self.call_hook(|hooks| hooks.removing_replicas(groups));
        for &group in groups.iter().rev() {
            self.partitions.with_shard(|shard| shard.remove(group));
            self.partitions.schedule_cleanup();
        }
    }

    /// Returns false if there are none.
    fn remove_next_replicas(&self) -> bool {
        let groups = self.backlog.next_removals();
        if groups.is_empty() {
            return false;
        }
        self.remove_replicas(&groups);
        true
    }

    /// Returns false if there are none.
    fn reconcile_next_replicas(&self) -> bool {
        let Some((id, first)) = self.backlog.to_reconcile.borrow_mut().pop_first() else {
            return false;
        };
        let image = self.image();
        let Some(topic) = image.topic_by_id(id) else {
            return true;
        };

        let end = topic.partitions.len().min(first + REPLICAS_PER_STEP);
        self.reconcile_slice(topic, &mut Slice::new(first..end, REPLICAS_PER_STEP));
        for view in image.views_of(id) {
            self.reconcile_topic(view);
        }
        if end < topic.partitions.len() {
            self.backlog.reconcile_later(id, end);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removals_are_taken_in_steps() {
        let backlog = ReplicaBacklog::default();
        let groups = Vec::from_iter((0..).map(GroupId).take(2 * REPLICAS_PER_STEP + 1));
        backlog.remove_later(&groups);
        for step in groups.rchunks(REPLICAS_PER_STEP) {
            assert_eq!(backlog.next_removals(), step);
        }
        assert_eq!(backlog.next_removals(), []);
    }
}
