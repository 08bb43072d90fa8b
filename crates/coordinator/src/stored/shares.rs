//! Records of share groups as Kafka writes them.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::Uuid;
use thalweg_wire::codec::EncodeError;
use thalweg_wire::messages::share_group_current_member_assignment_value::TopicPartitions;
use thalweg_wire::messages::share_group_state_partition_metadata_value::TopicPartitionsInfo;
use thalweg_wire::messages::share_group_target_assignment_member_value::TopicPartition;
use thalweg_wire::messages::{
    ShareGroupCurrentMemberAssignmentKey as CurrentKey,
    ShareGroupCurrentMemberAssignmentValue as CurrentValue,
    ShareGroupMemberMetadataKey as AboutKey, ShareGroupMemberMetadataValue as AboutValue,
    ShareGroupMetadataKey as EpochKey, ShareGroupMetadataValue as EpochValue,
    ShareGroupStatePartitionMetadataKey as ReadKey,
    ShareGroupStatePartitionMetadataValue as ReadValue,
    ShareGroupTargetAssignmentMemberKey as TargetKey,
    ShareGroupTargetAssignmentMemberValue as TargetValue,
    ShareGroupTargetAssignmentMetadataKey as TargetEpochKey,
    ShareGroupTargetAssignmentMetadataValue as TargetEpochValue,
};
use thalweg_wire::record::{decode_key, decode_value};
use thalweg_wire::{RecordKey, Str};

use super::Record;
use super::codec::StoredError;
use super::consumers::{Stored, partitions, stored};
use crate::modern::ModernChange;
use crate::share::{ReadTopic, ReadTopics, ShareChange, SharerAbout, SharerCurrent};
use crate::{GroupId, MemberId};

pub(super) fn encode(group: &GroupId, change: &ShareChange) -> Result<Stored, EncodeError> {
    let group_id = Str::from(group.as_str());
    let id = |member: &MemberId| Str::from(member.as_str());
    match change {
        ShareChange::Epoch(epoch) => {
            let value = epoch.map(|(epoch, metadata_hash)| EpochValue {
                epoch,
                metadata_hash,
            });
            stored(&EpochKey { group_id }, value)
        }
        ShareChange::TargetEpoch(epoch) => {
            let value = epoch.map(|assignment_epoch| TargetEpochValue {
                assignment_epoch,
                ..TargetEpochValue::default()
            });
            stored(&TargetEpochKey { group_id }, value)
        }
        ShareChange::Read(read) => {
            let value = read.as_ref().map(read_to_wire);
            stored(&ReadKey { group_id }, value)
        }
        ShareChange::About(member, about) => {
            let member_id = id(member);
            let key = AboutKey {
                group_id,
                member_id,
            };
            stored(&key, about.as_ref().map(about_to_wire))
        }
        ShareChange::Target(member, target) => {
            let member_id = id(member);
            let key = TargetKey {
                group_id,
                member_id,
            };
            let value = target.as_ref().map(|target| {
                let topics = target.iter().map(|(topic_id, partitions)| TopicPartition {
                    topic_id: *topic_id,
                    partitions: partitions.iter().copied().collect(),
                });
                TargetValue {
                    topic_partitions: topics.collect(),
                }
            });
            stored(&key, value)
        }
        ShareChange::Current(member, current) => {
            let member_id = id(member);
            let key = CurrentKey {
                group_id,
                member_id,
            };
            stored(&key, current.as_ref().map(current_to_wire))
        }
    }
}

/// Reads a record of these groups; none if it is of another kind.
pub(super) fn decode(
    kind: i16,
    key: &Bytes,
    value: Option<&Bytes>,
) -> Result<Option<Record>, StoredError> {
    let (group, change) = match kind {
        EpochKey::TYPE => {
            let key: EpochKey = decode_key(key)?;
            let value: Option<EpochValue> = value.map(decode_value).transpose()?;
            let epoch = value.map(|value| (value.epoch, value.metadata_hash));
            (key.group_id, ShareChange::Epoch(epoch))
        }
        TargetEpochKey::TYPE => {
            let key: TargetEpochKey = decode_key(key)?;
            let value: Option<TargetEpochValue> = value.map(decode_value).transpose()?;
            let epoch = value.map(|value| value.assignment_epoch);
            (key.group_id, ShareChange::TargetEpoch(epoch))
        }
        ReadKey::TYPE => {
            let key: ReadKey = decode_key(key)?;
            let value: Option<ReadValue> = value.map(decode_value).transpose()?;
            (key.group_id, ShareChange::Read(value.map(read_from_wire)))
        }
        AboutKey::TYPE => {
            let key: AboutKey = decode_key(key)?;
            let value: Option<AboutValue> = value.map(decode_value).transpose()?;
            let member = (&*key.member_id).into();
            let about = value.as_ref().map(about_from_wire);
            (key.group_id, ShareChange::About(member, about))
        }
        TargetKey::TYPE => {
            let key: TargetKey = decode_key(key)?;
            let value: Option<TargetValue> = value.map(decode_value).transpose()?;
            let target = value.map(|value| {
                let topics = value.topic_partitions.into_iter();
                partitions(topics.map(|topic| (topic.topic_id, topic.partitions)))
            });
            let member = (&*key.member_id).into();
            (key.group_id, ShareChange::Target(member, target))
        }
        CurrentKey::TYPE => {
            let key: CurrentKey = decode_key(key)?;
            let value: Option<CurrentValue> = value.map(decode_value).transpose()?;
            let member = (&*key.member_id).into();
            let current = value.map(current_from_wire);
            (key.group_id, ShareChange::Current(member, current))
        }
        _ => return Ok(None),
    };
    let group = GroupId::from(&*group);
    Ok(Some(ModernChange::from(change).of(&group)))
}

fn current_to_wire(current: &SharerCurrent) -> CurrentValue {
    let assigned = current.assigned.iter();
    let assigned = assigned.map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
    });
    CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: 0,
        assigned_partitions: assigned.collect(),
    }
}

fn current_from_wire(value: CurrentValue) -> SharerCurrent {
    let assigned = value.assigned_partitions.into_iter();
    SharerCurrent {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: partitions(assigned.map(|topic| (topic.topic_id, topic.partitions))),
    }
}

/// In Kafka's words, a partition that came later is being initialized, for good.
fn read_to_wire(read: &ReadTopics) -> ReadValue {
    let info = |id: &Uuid, topic: &ReadTopic, partitions: Vec<i32>| TopicPartitionsInfo {
        topic_id: *id,
        topic_name: Str::from(topic.name.as_str()),
        partitions,
    };
    let first = read.iter().map(|(id, topic)| {
        let first = topic.partitions.difference(&topic.later);
        info(id, topic, first.copied().collect())
    });
    let later = read.iter().filter(|(_, topic)| !topic.later.is_empty());
    let later = later.map(|(id, topic)| info(id, topic, topic.later.iter().copied().collect()));
    ReadValue {
        initialized_topics: first.collect(),
        initializing_topics: later.collect(),
        ..ReadValue::default()
    }
}

fn read_from_wire(value: ReadValue) -> ReadTopics {
    let mut read = ReadTopics::new();
    for of in value.initialized_topics {
        let topic = read.entry(of.topic_id).or_default();
        topic.name = of.topic_name.as_str().into();
        topic.partitions.extend(of.partitions);
    }
    for of in value.initializing_topics {
        let topic = read.entry(of.topic_id).or_default();
        if !topic.partitions.is_empty() {
            topic.later.extend(&of.partitions);
        }
        topic.name = of.topic_name.as_str().into();
        topic.partitions.extend(of.partitions);
    }
    read
}

fn about_to_wire(about: &SharerAbout) -> AboutValue {
    let topics = about.topics.iter();
    AboutValue {
        rack_id: about.rack.as_deref().map(Str::from),
        client_id: Str::from(&*about.client_id),
        client_host: Str::from(&*about.client_host),
        subscribed_topic_names: topics.map(|topic| Str::from(topic.as_str())).collect(),
    }
}

fn about_from_wire(value: &AboutValue) -> SharerAbout {
    let topics = value.subscribed_topic_names.iter();
    SharerAbout {
        rack: value.rack_id.as_deref().map(Arc::from),
        client_id: Arc::from(&*value.client_id),
        client_host: Arc::from(&*value.client_host),
        topics: topics.map(|topic| (&**topic).into()).collect(),
    }
}
