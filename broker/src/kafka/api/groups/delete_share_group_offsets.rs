//! DeleteShareGroupOffsets: deletes offsets of an empty share group (KIP-932).
//!
//! Versions: 0
//! Behaviour: members that join later start as if the group had never consumed the topic.
//!
//! Not done: nothing known.

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_coordinator::GroupId;
use thalweg_coordinator::share::InitializedTopics;
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use thalweg_wire::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DeleteShareGroupOffsets, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(
    request: DeleteShareGroupOffsetsRequest,
    caller: Caller,
) -> DeleteShareGroupOffsetsResponse {
    let kafka = &caller.kafka;
    let group = GroupId::from(&*request.group_id);
    let requested = request.topics.iter();
    let requested = requested.map(|topic| {
        (
            topic.topic_name.clone(),
            kafka.cluster.route(&topic.topic_name),
        )
    });
    let requested: Vec<(Str, Option<Uuid>)> = requested
        .map(|(name, route)| (name, route.map(|route| route.id)))
        .collect();

    match delete(kafka, &group, &requested).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse {
            responses,
            ..DeleteShareGroupOffsetsResponse::default()
        },
        Err((error, message)) => DeleteShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: message.map(Str::from),
            ..DeleteShareGroupOffsetsResponse::default()
        },
    }
}

async fn delete(
    kafka: &Rc<KafkaApi>,
    group: &GroupId,
    requested: &[(Str, Option<Uuid>)],
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, (ErrorCode, Option<String>)> {
    let consumed = kafka
        .coordinators
        .with_group(group, |shard, _| shard.empty_share_group_topics(group));
    let (_, consumed) = consumed.await.map_err(|error| (error, None))?;
    let consumed = consumed.map_err(|(error, message)| (error, Some(message)))?;

    let ids: BTreeSet<_> = requested.iter().filter_map(|(_, id)| *id).collect();
    let (deleted, remaining): (InitializedTopics, InitializedTopics) =
        consumed.into_iter().partition(|(id, _)| ids.contains(id));
    kafka
        .shares
        .forget_shares(group, &deleted)
        .await
        .map_err(|error| (error, None))?;
    kafka
        .shares
        .alter_share_group(group, |shard, now, token| {
            shard.set_share_group_topics(now, token, group, remaining)
        })
        .await?;

    let responses = requested.iter().map(|(name, id)| {
        let message = match id {
            None => Some("This server does not host this topic-partition."),
            Some(id) if !deleted.contains_key(id) => {
                Some("There is no offset information to delete.")
            }
            Some(_) => None,
        };
        let error = message.map_or(ErrorCode::None, |_| ErrorCode::UnknownTopicOrPartition);
        DeleteShareGroupOffsetsResponseTopic {
            topic_name: name.clone(),
            topic_id: id.unwrap_or_default(),
            error_code: error.code(),
            error_message: message.map(Str::from),
        }
    });
    Ok(responses.collect())
}
