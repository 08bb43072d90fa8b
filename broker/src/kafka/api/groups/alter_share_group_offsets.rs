//! AlterShareGroupOffsets: resets the offsets of an empty share group (KIP-932).
//!
//! Versions: 0
//! Behaviour: a group that is not there is made. Answered when the offsets are stored.
//!
//! Not done: nothing known.

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_coordinator::share::{ReadTopic, ReadTopics, ShareKey};
use thalweg_coordinator::{GroupId, TopicName};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use thalweg_wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use thalweg_wire::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::AlterShareGroupOffsets, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(
    request: AlterShareGroupOffsetsRequest,
    caller: Caller,
) -> AlterShareGroupOffsetsResponse {
    let kafka = &caller.kafka;
    let group = GroupId::from(&*request.group_id);
    let known = |topic: &AlterShareGroupOffsetsRequestTopic| {
        let route = kafka.cluster.route(&topic.topic_name)?;
        let partitions = topic.partitions.iter().map(|of| of.partition_index);
        let partitions = partitions.filter(|partition| route.place(*partition).is_some());
        let topic = ReadTopic {
            name: TopicName::from(&*topic.topic_name),
            partitions: partitions.collect(),
            later: BTreeSet::new(),
        };
        Some((route.id, topic))
    };
    let read: ReadTopics = request.topics.iter().filter_map(known).collect();
    let noted = kafka.shares.alter_share_group(&group, |shard, now, token| {
        shard.move_share_group(now, token, &group, read)
    });
    if let Err((error, why)) = noted.await {
        return AlterShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: why.map(Str::from),
            ..AlterShareGroupOffsetsResponse::default()
        };
    }
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        responses.push(alter(kafka, &group, topic).await);
    }
    AlterShareGroupOffsetsResponse {
        responses,
        ..AlterShareGroupOffsetsResponse::default()
    }
}

async fn alter(
    kafka: &Rc<KafkaApi>,
    group: &GroupId,
    topic: AlterShareGroupOffsetsRequestTopic,
) -> AlterShareGroupOffsetsResponseTopic {
    let route = kafka.cluster.route(&topic.topic_name);
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for of in &topic.partitions {
        let place = route
            .as_ref()
            .filter(|route| route.place(of.partition_index).is_some());
        let error = match place {
            Some(_) if of.start_offset < 0 => Some(ErrorCode::InvalidRequest),
            Some(route) => {
                let key = ShareKey {
                    group: group.clone(),
                    topic: route.id,
                    partition: of.partition_index,
                };
                kafka.shares.reset_share(&key, of.start_offset).await.err()
            }
            None => Some(ErrorCode::UnknownTopicOrPartition),
        };
        let error = error.unwrap_or(ErrorCode::None);
        partitions.push(AlterShareGroupOffsetsResponsePartition {
            partition_index: of.partition_index,
            error_code: error.code(),
            ..AlterShareGroupOffsetsResponsePartition::default()
        });
    }
    AlterShareGroupOffsetsResponseTopic {
        topic_name: topic.topic_name,
        topic_id: route.map(|route| route.id).unwrap_or_default(),
        partitions,
    }
}
