//! Partitions that move: their leaders say when a move is over, and replicas that are not needed any more go.
//! [`thalweg_cluster::moves`] says why the controller is asked for each.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::holdings::settled;
use thalweg_cluster::message::{Answer, Ask, Moved, MovedPartition, Question};
use thalweg_cluster::moves;
use thalweg_log::GroupId;
use thalweg_model::{TopicPartition, Uuid};
use tokio::time::{sleep, timeout};

use super::Cluster;
use super::ask::CONTROLLER;
use crate::limits::MOVES_LOOKED_AT;

/// Looks after moves as long as the node runs.
pub(super) async fn keep_moving(cluster: Rc<Cluster>) {
    loop {
        sleep(MOVES_LOOKED_AT).await;
        cluster.allow_moves().await;
        cluster.tell_moved().await;
        cluster.drop_obsolete();
    }
}

impl Cluster {
    /// Lets leaders here change their groups, if one wants to and this node knows what is wanted.
    async fn allow_moves(self: &Rc<Self>) {
        if !self.partitions.with_shard(|shard| shard.waits_to_change()) {
            return;
        }
        let asked = self.clock.tick();
        if self.has_read_all().await {
            self.partitions
                .with_shard(|shard| moves::allow(shard, asked));
        }
    }

    /// Whether the image here has all that the controller's has; asks a moment, not until there is a controller.
    pub(crate) async fn has_read_all(self: &Rc<Self>) -> bool {
        if self.is_controller() {
            return !self.follower.borrow().is_interrupted();
        }
        let Some(controller) = self.controller() else {
            return false;
        };
        // Every answer says how far the controller is: nothing more is asked.
        let question = Bytes::from(Question::default().encode_to_vec());
        let patience = Duration::from_millis(moves::ALLOWED_MS);
        let asked = self
            .peers
            .request(controller, CONTROLLER, question, patience);
        let answer = asked
            .await
            .ok()
            .and_then(|answer| Answer::decode(answer).ok());
        let Some(applied) = answer.and_then(|answer| answer.of_controller()) else {
            return false;
        };
        timeout(patience, self.await_applied(applied)).await.is_ok()
    }

    /// Tells the controller which moves are over.
    async fn tell_moved(self: &Rc<Self>) {
        let image = self.image();
        if image.moving().is_empty() {
            return;
        }
        let settled = self.partitions.with_shard(|shard| settled(shard, &image));
        if settled.is_empty() {
            return;
        }
        let partitions = settled.iter().map(MovedPartition::from).collect();
        // What is not noted is said again.
        if let Err(error) = self.ask_controller(Ask::Moved(Moved { partitions })).await {
            tracing::warn!(%error, "failed to report {} completed reassignments; retrying", settled.len());
        }
    }

    /// These replicas are to go in a while.
    pub(super) fn give_up(&self, groups: &[GroupId]) {
        let mut obsolete = self.obsolete.borrow_mut();
        obsolete.give_up(groups, self.clock.tick());
    }

    /// Removes replicas whose time has come; their partitions may get new ones here then.
    fn drop_obsolete(&self) {
        let now = self.clock.tick();
        let mut obsolete = self.obsolete.borrow_mut();
        let gone = self
            .partitions
            .with_shard(|shard| obsolete.drop_due(shard, now));
        drop(obsolete);
        self.dropped(&gone);
        let image = self.image();
        let topics: BTreeSet<_> = gone.iter().map(|of| of.topic).collect();
        for topic in topics.iter().filter_map(|&topic| image.topic_by_id(topic)) {
            self.place_topic(topic);
        }
    }

    /// Removes those of a topic that is gone.
    pub(super) fn drop_obsolete_of(&self, topic: Uuid) {
        let mut obsolete = self.obsolete.borrow_mut();
        let gone = self
            .partitions
            .with_shard(|shard| obsolete.drop_of(shard, topic));
        drop(obsolete);
        self.dropped(&gone);
    }

    fn dropped(&self, gone: &[TopicPartition]) {
        for partition in gone {
            self.partitions.schedule_cleanup();
            tracing::info!(%partition, "removed the local replica after a reassignment");
        }
    }
}
