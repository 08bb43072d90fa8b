//! Drives partition reassignments: leaders report their completion, and obsolete replicas are
//! removed. [`thalweg_cluster::reassignment`] explains why each one involves the controller.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::local_replicas::completed_reassignments;
use thalweg_cluster::message::{Answer, ControllerCommand, Moved, MovedPartition, Question};
use thalweg_cluster::node_recovery::{DroppedReplicas, drop_obsolete};
use thalweg_cluster::reassignment;
use thalweg_log::GroupId;
use thalweg_model::{TopicPartition, Uuid};
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::limits::{REASSIGNMENT_CHECK_INTERVAL, REPLICAS_PER_STEP};
use crate::peers::subjects;

/// Periodically advances the reassignments.
pub(super) async fn reassignment_loop(cluster: Rc<Cluster>) {
    loop {
        sleep(REASSIGNMENT_CHECK_INTERVAL).await;
        cluster.allow_membership_changes().await;
        cluster.report_completed_reassignments().await;
        cluster.drop_obsolete();
        cluster.start_salvage_jobs();
    }
}

impl Cluster {
    /// Allows local leaders to make pending membership changes, once this node's image is known to
    /// be current.
    async fn allow_membership_changes(self: &Rc<Self>) {
        if !self.partitions.with_shard(|shard| shard.waits_to_change()) {
            return;
        }
        let requested_at = self.clock.tick();
        if self.is_caught_up().await {
            self.partitions
                .with_shard(|shard| reassignment::allow(shard, requested_at));
        }
    }

    /// Whether this node's image has caught up with the controller's. Waits only briefly, and not
    /// for a controller to be elected.
    pub(crate) async fn is_caught_up(self: &Rc<Self>) -> bool {
        if self.is_controller() {
            return !self.follower.borrow().is_interrupted();
        }
        let Some(controller) = self.controller() else {
            return false;
        };

        // An empty request suffices: every response carries the controller's applied offset.
        let request = Bytes::from(Question::default().encode_to_vec());
        let wait_max = Duration::from_millis(reassignment::CHANGE_LEASE_MS);
        let pending = self
            .peers
            .request(controller, subjects::CONTROLLER, request, wait_max);
        let response = pending
            .await
            .ok()
            .and_then(|response| Answer::decode(response).ok());
        let Some(applied) = response.and_then(|response| response.controller_offset()) else {
            return false;
        };

        timeout(wait_max, self.await_applied(applied)).await.is_ok()
    }

    async fn report_completed_reassignments(self: &Rc<Self>) {
        let image = self.image();
        if image.reassigning().is_empty() {
            return;
        }
        let completed = self
            .partitions
            .with_shard(|shard| completed_reassignments(shard, &image));
        for step in completed.chunks(REPLICAS_PER_STEP) {
            let partitions = step.iter().map(MovedPartition::from).collect();
            // A failed report is repeated in the next round.
            if let Err(error) = self
                .request_controller(ControllerCommand::Moved(Moved { partitions }))
                .await
            {
                tracing::warn!(%error, "failed to report {} completed reassignments; retrying", step.len());
                return;
            }
        }
    }

    /// Schedules these replicas for removal after a delay.
    pub(super) fn mark_obsolete(&self, groups: &[GroupId]) {
        let mut obsolete = self.obsolete.borrow_mut();
        obsolete.schedule_removal(groups, self.clock.tick());
    }

    /// Removes the obsolete replicas that are due. Their partitions may then get new replicas on
    /// this node.
    fn drop_obsolete(&self) {
        let DroppedReplicas {
            quarantined,
            removed,
        } = self.partitions.with_shard(|shard| {
            let (follower, mut obsolete) = (self.follower.borrow(), self.obsolete.borrow_mut());
            drop_obsolete(shard, &follower, &mut obsolete, self.clock.tick())
        });
        self.note_quarantined(quarantined);
        self.on_replicas_removed(&removed);
        for TopicPartition { topic, partition } in removed {
            let position = usize::try_from(partition.0).unwrap_or(0);
            self.backlog.reconcile_later(topic, position);
        }
    }

    /// Removes the obsolete replicas of a deleted topic.
    pub(super) fn drop_obsolete_of(&self, topic: Uuid) {
        let mut obsolete = self.obsolete.borrow_mut();
        let removed = self
            .partitions
            .with_shard(|shard| obsolete.drop_topic(shard, topic));
        drop(obsolete);
        self.on_replicas_removed(&removed);
    }

    fn on_replicas_removed(&self, removed: &[TopicPartition]) {
        let is_gone =
            |id: &&TopicPartition| !self.partitions.with_shard(|shard| shard.has_replica(**id));
        for partition in removed.iter().filter(is_gone) {
            self.partitions.schedule_cleanup();
            tracing::info!(%partition, "removed the local replica after a reassignment");
        }
    }
}
