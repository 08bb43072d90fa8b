//! DescribeShareGroupOffsets: reports start offsets and lag of share groups (KIP-932).
//!
//! Versions: 0-1
//! Behaviour: a null topic list means all existing topics that the group has consumed. A partition
//! has no offset until its first acknowledgement or reset, and an unknown group has none at all.
//! - 1: lag (KIP-1226).
//!
//! Not done: nothing known.

use std::rc::Rc;

use thalweg_coordinator::GroupId;
use thalweg_coordinator::share::{InitializedTopics, ShareKey};
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use thalweg_wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use thalweg_wire::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::pause;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::DescribeShareGroupOffsets, 0, 1, handle);

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.groups.len())
}

async fn serve(
    request: DescribeShareGroupOffsetsRequest,
    caller: Caller,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    for requested in request.groups {
        let group_id = requested.group_id.clone();
        let described = describe(&caller.kafka, requested).await;
        groups.push(DescribeShareGroupOffsetsResponseGroup {
            group_id,
            ..described.unwrap_or_else(|(error, message)| DescribeShareGroupOffsetsResponseGroup {
                error_code: error.code(),
                error_message: message.map(Str::from),
                ..DescribeShareGroupOffsetsResponseGroup::default()
            })
        });
    }
    DescribeShareGroupOffsetsResponse {
        groups,
        ..DescribeShareGroupOffsetsResponse::default()
    }
}

async fn describe(
    kafka: &Rc<KafkaApi>,
    requested: DescribeShareGroupOffsetsRequestGroup,
) -> Result<DescribeShareGroupOffsetsResponseGroup, (ErrorCode, Option<String>)> {
    let group = GroupId::from(&*requested.group_id);
    let consumed = kafka.coordinators.with_group(&group, |shard, _| {
        shard.share_group(&group).map(|group| group.read.clone())
    });
    let (_, consumed) = consumed.await.map_err(|error| (error, None))?;
    let consumed = consumed.unwrap_or_default();

    let mut topics = Vec::new();
    for topic in requested
        .topics
        .unwrap_or_else(|| all_topics(kafka, &consumed))
    {
        let id = kafka.cluster.route(&topic.topic_name).map(|route| route.id);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            pause().await;
            partitions.push(match id {
                Some(id) => describe_partition(kafka, &group, id, partition).await,
                None => without_offset(partition, ErrorCode::UnknownTopicOrPartition),
            });
        }
        topics.push(DescribeShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name,
            topic_id: id.unwrap_or(Uuid::NIL),
            partitions,
        });
    }

    Ok(DescribeShareGroupOffsetsResponseGroup {
        topics,
        ..DescribeShareGroupOffsetsResponseGroup::default()
    })
}

/// All topics that the group has consumed and that still exist.
fn all_topics(
    kafka: &KafkaApi,
    consumed: &InitializedTopics,
) -> Vec<DescribeShareGroupOffsetsRequestTopic> {
    let topics = consumed
        .iter()
        .filter(|(id, _)| kafka.cluster.route_by_id(**id).is_some());
    let topics = topics.map(|(_, topic)| DescribeShareGroupOffsetsRequestTopic {
        topic_name: Str::from(topic.name.as_str()),
        partitions: topic.partitions.iter().copied().collect(),
    });
    topics.collect()
}

fn without_offset(
    partition_index: i32,
    error: ErrorCode,
) -> DescribeShareGroupOffsetsResponsePartition {
    DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: -1,
        lag: -1,
        error_code: error.code(),
        ..DescribeShareGroupOffsetsResponsePartition::default()
    }
}

async fn describe_partition(
    kafka: &Rc<KafkaApi>,
    group: &GroupId,
    topic: Uuid,
    partition: i32,
) -> DescribeShareGroupOffsetsResponsePartition {
    let key = ShareKey {
        group: group.clone(),
        topic,
        partition,
    };
    let state = match kafka.shares.describe_share_state(&key).await {
        Ok(Some(state)) if !state.is_initial() => state,
        Ok(Some(_) | None) => return without_offset(partition, ErrorCode::None),
        Err(error) => return without_offset(partition, error),
    };

    let start = state.share.start;
    let completed = i64::try_from(state.share.over).unwrap_or(i64::MAX);
    let end = kafka.shares.end_of_shared(&key).await;
    DescribeShareGroupOffsetsResponsePartition {
        partition_index: partition,
        start_offset: start,
        leader_epoch: state.leader_epoch.max(0),
        lag: end.map_or(-1, |end| (end - start - completed).max(0)),
        ..DescribeShareGroupOffsetsResponsePartition::default()
    }
}
