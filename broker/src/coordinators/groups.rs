//! The group coordinators, one for each partition of `__consumer_offsets`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;

use thalweg_coordinator::messages::{GroupFilter, Reply};
use thalweg_coordinator::runtime::{AppendFailure, AppendId, BatchError, BatchKind, ReplyToken};
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::transaction::NamedPartition;
use thalweg_coordinator::{
    Append, DeletedTopic, Effects, GroupId as GroupName, GroupShard, ShardLoader, group_partition,
};
use thalweg_metadata::image::TopicImage;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::{
    BrokerId, ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, Tick, Timestamp,
};
use thalweg_wire::codec::EncodeError;

use super::Coordinators;
use super::instances::{InstanceId, Instances, Kind, PendingReply};
use crate::task::pause;

/// Name of the topic that group coordinators keep their state in.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

impl Kind for GroupShard {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    type Record = Record;
    type Reply = Reply;
    type Job = Infallible;
    type Loader = ShardLoader;

    fn instances(coordinators: &Coordinators) -> &Instances<Self> {
        &coordinators.groups
    }

    fn replay(loader: &mut ShardLoader, batch: &StoredBatch) -> Result<(), BatchError> {
        loader.replay_batch(batch)
    }

    async fn begin(
        coordinators: &Rc<Coordinators>,
        loader: ShardLoader,
        _: LeaderEpoch,
    ) -> (Self, Effects) {
        let mut stale = coordinators.stale_topics(&loader);
        if !stale.is_empty() {
            // An unknown topic may be a new one, whose committed offsets must not be deleted.
            stale = match coordinators.cluster.catch_up().await {
                Ok(()) => coordinators.stale_topics(&loader),
                // The next coordinator finds them again.
                Err(_) => Vec::new(),
            };
        }
        let now = coordinators.clock.now();
        let config = coordinators.config.groups(&coordinators.cluster.image());
        let (mut shard, mut effects) = loader.finish(now, config);
        if !stale.is_empty() {
            let forgotten = shard.topics_deleted(now, &stale);
            effects.appends.extend(forgotten.appends);
            effects.replies.extend(forgotten.replies);
        }
        (shard, effects)
    }

    fn to_batch(append: &Append, at: Timestamp) -> Result<CheckedBatch, EncodeError> {
        match append.form {
            BatchKind::InTransaction(producer) => {
                Record::to_transactional_batch(&append.records, producer, at)
            }
            BatchKind::Plain | BatchKind::Marker(_) => Record::to_batch(&append.records, at),
        }
    }

    fn committed(&mut self, now: Now, id: AppendId, _: Offset) -> Effects {
        self.committed(now, id)
    }

    fn failed(&mut self, now: Now, id: AppendId, failure: AppendFailure) -> Effects {
        self.failed(now, id, failure)
    }

    fn next_deadline(&self) -> Option<Tick> {
        self.next_deadline()
    }

    fn on_tick(&mut self, now: Now, expiry: Timestamp) -> Effects {
        self.on_tick(now, expiry)
    }

    fn unload(self, now: Now) -> Effects {
        self.unload(now)
    }

    fn perform(_: &Rc<Coordinators>, _: InstanceId, job: Infallible) {
        match job {}
    }
}

impl Coordinators {
    /// Sends a request to a group's coordinator, and waits for the reply.
    pub(crate) async fn request_group(
        self: &Rc<Self>,
        group: &GroupName,
        request: impl FnOnce(&mut GroupShard, Now, ReplyToken) -> Effects,
    ) -> Result<Reply, ErrorCode> {
        self.submit_to_group(group, request).await?.reply().await
    }

    /// Submits a request without waiting for its reply, so that several can share one commit.
    pub(crate) async fn submit_to_group(
        self: &Rc<Self>,
        group: &GroupName,
        request: impl FnOnce(&mut GroupShard, Now, ReplyToken) -> Effects,
    ) -> Result<PendingReply<Reply>, ErrorCode> {
        let submitted = self.submit(self.partition_of_group(group)?, request).await;
        pause().await;
        submitted
    }

    /// Calls a group's coordinator, and returns its partition with the result of the call.
    pub(crate) async fn with_group<T>(
        self: &Rc<Self>,
        group: &GroupName,
        call: impl FnOnce(&mut GroupShard, Now) -> T,
    ) -> Result<(i32, T), ErrorCode> {
        pause().await;
        let partition = self.partition_of_group(group)?;
        Ok((partition, self.call(partition, call).await?))
    }

    /// The partition that stores a group's committed offsets.
    pub(crate) fn named_partition_of_group(
        &self,
        group: &GroupName,
    ) -> Result<NamedPartition, ErrorCode> {
        Ok(NamedPartition {
            topic: OFFSETS_TOPIC.into(),
            partition: PartitionIndex(self.partition_of_group(group)?),
        })
    }

    fn partition_of_group(&self, group: &GroupName) -> Result<i32, ErrorCode> {
        let route = self.cluster.route(OFFSETS_TOPIC);
        let route = route.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        Ok(group_partition(group, route.locations.len()).0)
    }

    /// The broker that coordinates a group, if it is known.
    pub(crate) fn group_coordinator(&self, group: &str) -> Option<BrokerId> {
        let partition = self.partition_of_group(&GroupName::from(group)).ok()?;
        self.cluster.leader_of(OFFSETS_TOPIC, partition)
    }

    /// Calls every shard that this node coordinates, in the order of the partitions.
    pub(crate) async fn each_group_shard(
        self: &Rc<Self>,
        mut call: impl FnMut(&GroupShard),
    ) -> Result<(), ErrorCode> {
        let Some(route) = self.cluster.route(OFFSETS_TOPIC) else {
            return Ok(());
        };
        for partition in self.cluster.without_remote_leader(&route) {
            pause().await;
            self.call(partition, |shard: &mut GroupShard, _| call(shard))
                .await?;
        }
        Ok(())
    }

    /// Topics that have committed offsets, but were deleted while this coordinator was not loaded.
    fn stale_topics(&self, loader: &ShardLoader) -> Vec<DeletedTopic> {
        let topics = loader.offset_topics().into_iter();
        let stale = topics.filter(|(name, id)| {
            let route = self.cluster.route(name.as_str());
            route.is_none_or(|route| !id.is_nil() && *id != route.id)
        });
        stale.map(|(name, id)| DeletedTopic { name, id }).collect()
    }

    /// Deletes the committed offsets of deleted topics. Other coordinators do so when they load.
    pub(super) fn forget_topic_offsets(self: &Rc<Self>, topics: &[&TopicImage]) {
        let deleted = topics.iter().map(|topic| DeletedTopic {
            name: (&*topic.name).into(),
            id: topic.id,
        });
        let deleted: Vec<_> = deleted.collect();
        for partition in self.groups.ready() {
            self.apply_if_loaded(partition, |shard: &mut GroupShard, now| {
                shard.topics_deleted(now, &deleted)
            });
        }
    }
}

impl Instances<GroupShard> {
    /// Counts the groups of the loaded coordinators by state.
    pub(crate) async fn by_state(&self) -> Vec<(&'static str, usize)> {
        let mut counts = BTreeMap::new();
        for partition in self.ready() {
            let groups = self.call(partition, |shard| shard.list(&GroupFilter::default()));
            for group in groups.into_iter().flatten() {
                *counts.entry(group.state.name()).or_default() += 1;
            }
            pause().await;
        }
        counts.into_iter().collect()
    }
}
