//! The share coordinators, one for each partition of `__share_group_state`.

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_coordinator::runtime::{Append, AppendFailure, AppendId, BatchError};
use thalweg_coordinator::share::{
    Prune, ShareKey, ShareRecord, ShareStateEffects, ShareStateLoader, ShareStateReply,
    ShareStateShard,
};
use thalweg_coordinator::share_state_partition;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::{BrokerId, ErrorCode, LeaderEpoch, Now, Offset, Tick, Timestamp, Uuid};
use thalweg_wire::codec::EncodeError;

use super::Coordinators;
use super::instances::{InstanceId, Instances, Kind};

/// The topic that stores the delivery state of share groups.
pub(crate) const SHARES_TOPIC: &str = "__share_group_state";

impl Kind for ShareStateShard {
    const TOPIC: &'static str = SHARES_TOPIC;
    type Record = ShareRecord;
    type Reply = ShareStateReply;
    type Job = Prune;
    type Loader = ShareStateLoader;

    fn instances(coordinators: &Coordinators) -> &Instances<Self> {
        &coordinators.share_states
    }

    fn replay(loader: &mut ShareStateLoader, batch: &StoredBatch) -> Result<(), BatchError> {
        loader.replay_batch(batch)
    }

    async fn begin(
        coordinators: &Rc<Coordinators>,
        loader: ShareStateLoader,
        _: LeaderEpoch,
    ) -> (Self, ShareStateEffects) {
        let append_timeout_ms = coordinators.config.share_write_timeout_ms();
        let mut shard = loader.finish(append_timeout_ms);
        let is_gone = |topic| coordinators.cluster.route_by_id(topic).is_none();
        let mut topics = shard.durable().keys().map(|key| key.topic);
        // An unknown topic may be a new one, so check again with current metadata.
        if topics.any(is_gone) && coordinators.cluster.catch_up().await.is_ok() {
            let forgotten = shard.delete_topics(coordinators.clock.now(), is_gone);
            return (shard, forgotten);
        }
        (shard, ShareStateEffects::default())
    }

    fn to_batch(append: &Append<ShareRecord>, at: Timestamp) -> Result<CheckedBatch, EncodeError> {
        ShareRecord::to_batch(&append.records, at)
    }

    fn committed(&mut self, now: Now, id: AppendId, base: Offset) -> ShareStateEffects {
        self.committed(now, id, base)
    }

    fn failed(&mut self, _: Now, id: AppendId, failure: AppendFailure) -> ShareStateEffects {
        self.failed(id, failure)
    }

    fn next_deadline(&self) -> Option<Tick> {
        self.next_deadline()
    }

    fn on_tick(&mut self, now: Now, _expiry: Timestamp) -> ShareStateEffects {
        self.on_tick(now)
    }

    fn unload(self, _: Now) -> ShareStateEffects {
        self.unload()
    }

    fn perform(coordinators: &Rc<Coordinators>, instance: InstanceId, Prune(up_to): Prune) {
        let route = coordinators.cluster.route(SHARES_TOPIC);
        let Some(log) = route.and_then(|route| route.group(instance.partition)) else {
            return;
        };
        if let Err(error) = coordinators.partitions.delete_records(log, Some(up_to)) {
            tracing::warn!(partition = instance.partition, %error, "failed to prune old share group state");
        }
    }
}

impl Coordinators {
    /// Deletes the share state of a deleted topic. Other coordinators do so when they load.
    pub(super) fn forget_topic_shares(self: &Rc<Self>, ids: &BTreeSet<Uuid>) {
        for partition in self.share_states.ready() {
            self.apply_if_loaded(partition, |shard: &mut ShareStateShard, now| {
                shard.delete_topics(now, |topic| ids.contains(&topic))
            });
        }
    }

    /// The share coordinator for a key of FindCoordinator, which is `group:topic-id:partition`.
    pub(crate) fn share_coordinator(&self, name: &str) -> Result<Option<BrokerId>, ErrorCode> {
        let mut parts = name.rsplitn(3, ':');
        let partition = parts.next().and_then(|partition| partition.parse().ok());
        let topic = parts.next().and_then(|topic| topic.parse().ok());
        let (Some(partition), Some(topic), Some(group)) = (partition, topic, parts.next()) else {
            return Err(ErrorCode::InvalidRequest);
        };
        let key = ShareKey {
            group: group.into(),
            topic,
            partition,
        };
        let partition = self.partition_of_share(&key).ok();
        Ok(partition.and_then(|partition| self.cluster.leader_of(SHARES_TOPIC, partition)))
    }

    /// The partition of `__share_group_state` that stores the state of a share-partition.
    pub(crate) fn partition_of_share(&self, key: &ShareKey) -> Result<i32, ErrorCode> {
        let route = self.cluster.route(SHARES_TOPIC);
        let route = route.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        Ok(share_state_partition(key, route.locations.len()).0)
    }
}
