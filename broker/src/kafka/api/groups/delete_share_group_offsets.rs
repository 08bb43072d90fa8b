//! DeleteShareGroupOffsets: deletes offsets of an empty share group (KIP-932).
//!
//! Versions: 0
//! Behaviour: members that come then begin as in a topic that the group never read.
//!
//! Not done: nothing known.

use std::rc::Rc;

use thalweg_coordinator::GroupId;
use thalweg_coordinator::share::ReadTopics;
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use thalweg_wire::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DeleteShareGroupOffsets, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(
    request: DeleteShareGroupOffsetsRequest,
    caller: Caller,
) -> DeleteShareGroupOffsetsResponse {
    let kafka = &caller.kafka;
    let group = GroupId::from(&*request.group_id);
    let named = request.topics.iter();
    let named = named.map(|topic| {
        (
            topic.topic_name.clone(),
            kafka.cluster.route(&topic.topic_name),
        )
    });
    let named: Vec<(Str, Option<Uuid>)> = named
        .map(|(name, route)| (name, route.map(|route| route.id)))
        .collect();
    match delete(kafka, &group, &named).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse {
            responses,
            ..DeleteShareGroupOffsetsResponse::default()
        },
        Err((error, why)) => DeleteShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: why.map(Str::from),
            ..DeleteShareGroupOffsetsResponse::default()
        },
    }
}

async fn delete(
    kafka: &Rc<KafkaApi>,
    group: &GroupId,
    named: &[(Str, Option<Uuid>)],
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, (ErrorCode, Option<String>)> {
    let read = kafka
        .coordinators
        .with_group(group, |shard, _| shard.read_by_nobody(group));
    let (_, read) = read.await.map_err(|error| (error, None))?;
    let read = read.map_err(|(error, why)| (error, Some(why)))?;
    let is_named = |id: &Uuid| named.iter().any(|(_, of)| *of == Some(*id));
    let (gone, left): (ReadTopics, ReadTopics) = read.into_iter().partition(|(id, _)| is_named(id));
    kafka
        .shares
        .forget_shares(group, &gone)
        .await
        .map_err(|error| (error, None))?;
    kafka
        .shares
        .alter_share_group(group, |shard, now, token| {
            shard.set_read(now, token, group, left)
        })
        .await?;
    let responses = named.iter().map(|(name, id)| {
        let why = match id {
            None => Some("This server does not host this topic-partition."),
            Some(id) if !gone.contains_key(id) => Some("There is no offset information to delete."),
            Some(_) => None,
        };
        let error = why.map_or(ErrorCode::None, |_| ErrorCode::UnknownTopicOrPartition);
        DeleteShareGroupOffsetsResponseTopic {
            topic_name: name.clone(),
            topic_id: id.unwrap_or_default(),
            error_code: error.code(),
            error_message: why.map(Str::from),
        }
    });
    Ok(responses.collect())
}
