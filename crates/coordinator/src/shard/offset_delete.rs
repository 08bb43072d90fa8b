//! Handles OffsetDelete, and removes the committed offsets of deleted topics.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, Now, PartitionIndex, Uuid};

use super::GroupShard;
use super::offset_fetch::same_topic;
use super::step::Step;
use crate::effects::{Effects, ReplyToken};
use crate::messages::{
    OffsetDeleteReply, OffsetDeleteRequest, PartitionResult, Reply, TopicResults,
};
use crate::stored::{DurableState, Record};
use crate::{GroupId, TopicName};

/// A topic that does not exist any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Its name, which a new topic may have by now.
    pub name: TopicName,
    /// The id of the deleted topic.
    pub id: Uuid,
}

impl GroupShard {
    /// Deletes committed offsets of topics to which no member subscribes.
    pub fn delete_offsets(
        &mut self,
        now: Now,
        token: ReplyToken,
        request: &OffsetDeleteRequest,
    ) -> Effects {
        let (modern_groups, groups, durable, mut step) = self.modern_step(now);
        let recovered = step.recover_group(modern_groups, groups, durable, &request.group);

        let modern = modern_groups.get(&request.group);
        let group = groups.get(&request.group);
        let checked = match group {
            _ if request.group.as_str().is_empty() => Err(ErrorCode::InvalidGroupId),
            _ if recovered.is_err() => Err(ErrorCode::CoordinatorNotAvailable),
            _ if modern.is_some() => Ok(()),
            None => Err(ErrorCode::GroupIdNotFound),
            Some(group) => group.check_offset_delete(),
        };

        let is_subscribed = |topic: &TopicName| {
            group.is_some_and(|group| group.is_subscribed_to(topic))
                || modern.is_some_and(|group| group.is_subscribed_to(topic))
        };
        match checked {
            Err(error) => {
                let reply = OffsetDeleteReply::refused(error);
                step.reply(token, Reply::OffsetDelete(reply));
            }
            Ok(()) => step.delete_offsets(is_subscribed, durable, token, request),
        }
        step.effects
    }

    /// Deletes all committed offsets of the given topics.
    pub fn topics_deleted(&mut self, now: Now, topics: &[DeletedTopic]) -> Effects {
        let (_, durable, mut step) = self.step(now);
        let mut deleted: BTreeMap<&TopicName, Vec<Uuid>> = BTreeMap::new();
        for topic in topics {
            deleted.entry(&topic.name).or_default().push(topic.id);
        }
        let mut records = Vec::new();
        for group in step.pending.groups_with_offsets(durable, &deleted) {
            for ((topic, partition), id) in step.pending.offsets_of(group, durable) {
                let ids = deleted.get(&topic).into_iter().flatten();
                if ids.into_iter().any(|deleted| same_topic(id, *deleted)) {
                    records.push(tombstone(group, topic, partition));
                }
            }
        }
        step.append_tombstones(&records);
        step.effects
    }
}

impl Step<'_> {
    fn delete_offsets(
        &mut self,
        is_subscribed: impl Fn(&TopicName) -> bool,
        durable: &DurableState,
        token: ReplyToken,
        request: &OffsetDeleteRequest,
    ) {
        let mut records = Vec::new();
        let mut topics = Vec::with_capacity(request.topics.len());

        for (name, partitions) in &request.topics {
            let error = if is_subscribed(name) {
                ErrorCode::GroupSubscribedToTopic
            } else {
                ErrorCode::None
            };
            if error == ErrorCode::None {
                for partition in partitions {
                    let key = (name.clone(), *partition);
                    if self.pending.has_offset(&request.group, &key, durable) {
                        records.push(tombstone(&request.group, key.0, key.1));
                    }
                }
            }
            let results = partitions.iter().map(|partition| PartitionResult {
                partition: *partition,
                error,
            });
            topics.push(TopicResults {
                name: name.clone(),
                id: Uuid::NIL,
                partitions: results.collect(),
            });
        }

        self.append_tombstones(&records);
        let reply = Reply::OffsetDelete(OffsetDeleteReply {
            error: ErrorCode::None,
            topics,
        });
        // An offset may be absent only because of an in-flight tombstone, so wait for all appends.
        let last = self.pending.last();
        self.reply_after(last, token, reply);
    }
}

pub(super) fn tombstone(group: &GroupId, topic: TopicName, partition: PartitionIndex) -> Record {
    Record::Offset {
        group: group.clone(),
        topic,
        partition,
        value: None,
    }
}
