//! OffsetDelete: deletes committed offsets of topics that the group does not subscribe to.
//!
//! Versions: 0
//! Behaviour: responds once the deletion is stored. An unknown partition does not fail the others.
//! Not done: nothing known.

use std::collections::BTreeMap;

use thalweg_coordinator::messages::{
    OffsetDeleteReply, OffsetDeleteRequest as Delete, Reply as GroupReply, TopicResults,
};
use thalweg_coordinator::{GroupId, TopicName};
use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_wire::messages::offset_delete_request::OffsetDeleteRequestTopic;
use thalweg_wire::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use thalweg_wire::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::OffsetDelete, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: OffsetDeleteRequest, caller: Caller) -> OffsetDeleteResponse {
    let mut responses = Vec::new();
    let topics = request.topics.iter();
    let delete = Delete {
        group: GroupId::from(&*request.group_id),
        topics: topics
            .filter_map(|topic| known_partitions(topic, &caller, &mut responses))
            .collect(),
    };

    let group = delete.group.clone();
    let pending = caller
        .kafka
        .coordinators
        .request_group(&group, |shard, now, token| {
            shard.delete_offsets(now, token, &delete)
        });
    let reply = match pending.await {
        Ok(GroupReply::OffsetDelete(reply)) => reply,
        Ok(_) => OffsetDeleteReply::refused(ErrorCode::UnknownServerError),
        Err(error) => OffsetDeleteReply::refused(error),
    };

    if reply.error != ErrorCode::None {
        // A group-level error comes without partition results.
        responses.clear();
    }
    merge(&mut responses, &reply.topics);
    OffsetDeleteResponse {
        error_code: reply.error.code(),
        topics: responses,
        ..OffsetDeleteResponse::default()
    }
}

/// Returns the topic's existing partitions, and adds errors for the others to `responses`.
fn known_partitions(
    topic: &OffsetDeleteRequestTopic,
    caller: &Caller,
    responses: &mut Vec<OffsetDeleteResponseTopic>,
) -> Option<(TopicName, Vec<PartitionIndex>)> {
    let route = caller.kafka.cluster.route(&topic.name);
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| partition.partition_index);
    let (known, unknown): (Vec<_>, Vec<_>) = partitions.partition(|&partition| {
        route
            .as_ref()
            .is_some_and(|r| r.location(partition).is_some())
    });
    if !unknown.is_empty() || route.is_none() {
        let partitions = unknown
            .into_iter()
            .map(|partition_index| OffsetDeleteResponsePartition {
                partition_index,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
            });
        responses.push(OffsetDeleteResponseTopic {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        });
    }

    if known.is_empty() {
        return None;
    }
    let known = known.into_iter().map(PartitionIndex);
    Some((TopicName::from(&*topic.name), known.collect()))
}

/// Appends the shard's results to each topic, after the errors for unknown partitions.
fn merge(responses: &mut Vec<OffsetDeleteResponseTopic>, results: &[TopicResults]) {
    let names = responses.iter().enumerate().rev();
    let mut places: BTreeMap<Str, usize> = names.map(|(at, it)| (it.name.clone(), at)).collect();
    for topic in results {
        let partitions = topic
            .partitions
            .iter()
            .map(|result| OffsetDeleteResponsePartition {
                partition_index: result.partition.0,
                error_code: result.error.code(),
            });
        let at = *places
            .entry(topic.name.as_str().into())
            .or_insert(responses.len());
        match responses.get_mut(at) {
            Some(known) => known.partitions.extend(partitions),
            None => responses.push(OffsetDeleteResponseTopic {
                name: Str::from(topic.name.as_str()),
                partitions: partitions.collect(),
            }),
        }
    }
}
