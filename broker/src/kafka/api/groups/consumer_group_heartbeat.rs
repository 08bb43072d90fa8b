//! ConsumerGroupHeartbeat: membership and assignment in consumer groups (KIP-848).
//!
//! Versions: 0-1
//! Behaviour: the coordinator assigns with `uniform` or `range`. A member revokes partitions before
//! they are reassigned, without blocking the other members. A classic group is upgraded when its
//! first consumer protocol member joins, and downgraded when only classic members remain, as far as
//! `group.consumer.migration.policy` allows. An empty group keeps its type.
//! - 1: client-generated member ids; subscription by RE2/J pattern, which excludes topics that the
//!   member may not describe.
//!
//! Not done: nothing known.

use std::sync::Arc;

use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::messages::{
    ConsumerHeartbeat, ConsumerReply, Reply as GroupReply, Topics,
};
use thalweg_coordinator::{GroupId, InstanceId, MemberId, TopicName};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::ConfigResource;
use thalweg_model::acl::Operation;
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use thalweg_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use thalweg_wire::{ApiKey, Str};

use super::join_group::client_host;
use crate::kafka::api::permission::Rights;
use crate::kafka::api::{Api, re2};
use crate::kafka::call::{Call, Caller, Reply};
use crate::random::random_bytes;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ConsumerGroupHeartbeat, 0, 1, handle);

/// First version whose members generate their ids (KIP-1082).
const OWN_MEMBER_ID_FROM: i16 = 1;

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

/// Looks up topics in a metadata image for the coordinator.
pub(super) struct ImageTopics<'i>(pub(super) &'i MetadataImage);

impl Topics for ImageTopics<'_> {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        let topic = self.0.topic(name.as_str())?;
        let count = i32::try_from(topic.partitions.len()).ok()?;
        Some((topic.id, count))
    }

    fn matching(&self, pattern: &str) -> Vec<TopicName> {
        // The pattern was validated when the member sent it.
        let Ok(pattern) = re2::compile(pattern) else {
            return Vec::new();
        };
        self.0
            .topics()
            .filter(|topic| pattern.is_match(&topic.name))
            .map(|topic| TopicName::from(&*topic.name))
            .collect()
    }
}

/// The topics of an image, with the rights of the member that sent the request.
struct AuthorizedTopics<'i> {
    topics: ImageTopics<'i>,
    rights: Option<Rights>,
}

impl Topics for AuthorizedTopics<'_> {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        self.topics.find(name)
    }

    fn matching(&self, pattern: &str) -> Vec<TopicName> {
        self.topics.matching(pattern)
    }

    fn is_visible(&self, name: &TopicName) -> bool {
        let rights = self.rights.as_ref();
        rights.is_none_or(|rights| rights.topic(Operation::Describe, name.as_str()))
    }
}

async fn serve(
    request: ConsumerGroupHeartbeatRequest,
    caller: Caller,
) -> ConsumerGroupHeartbeatResponse {
    if caller
        .kafka
        .cluster
        .image()
        .finalized_level("group.version")
        == 0
    {
        return error_response(ErrorCode::UnsupportedVersion, None);
    }

    let heartbeat = match parse_heartbeat(&request, &caller) {
        Ok(heartbeat) => heartbeat,
        Err((error, message)) => return error_response(error, message),
    };

    let image = caller.kafka.cluster.image();
    let topics = AuthorizedTopics {
        topics: ImageTopics(&image),
        rights: caller.rights(),
    };
    let interval_ms =
        caller
            .kafka
            .config
            .assignment_interval_ms(&image, "consumer", &request.group_id);
    let pending = caller
        .kafka
        .coordinators
        .request_group(&heartbeat.group, |shard, now, token| {
            shard.consumer_heartbeat(now, token, &heartbeat, &topics, interval_ms)
        });
    match pending.await {
        Ok(GroupReply::Consumer(reply)) => build_response(reply),
        Ok(_) => error_response(ErrorCode::UnknownServerError, None),
        Err(error) => error_response(error, None),
    }
}

fn error_response(error: ErrorCode, message: Option<String>) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: message.map(Str::from),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}

fn parse_heartbeat(
    request: &ConsumerGroupHeartbeatRequest,
    caller: &Caller,
) -> Result<ConsumerHeartbeat, (ErrorCode, Option<String>)> {
    let text = |text: &Option<Str>| text.as_deref().map(Arc::from);
    if caller.version >= OWN_MEMBER_ID_FROM && request.member_id.trim().is_empty() {
        let message = "MemberId can't be empty.".to_owned();
        return Err((ErrorCode::InvalidRequest, Some(message)));
    }
    if let Some(pattern) = &request.subscribed_topic_regex
        && let Err(error) = re2::compile(pattern)
    {
        let message =
            format!("SubscribedTopicRegex {pattern} is not a valid regular expression: {error}");
        return Err((ErrorCode::InvalidRegularExpression, Some(message)));
    }

    let entropy = random_bytes().map_err(|error| {
        tracing::error!(%error, "cannot generate a random member id");
        (ErrorCode::CoordinatorNotAvailable, None)
    })?;

    let owned = request.topic_partitions.as_ref().map(|topics| {
        let topics = topics.iter();
        topics
            .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
            .collect::<Partitions>()
    });
    let topics = request.subscribed_topic_names.as_ref();
    let image = caller.kafka.cluster.image();
    let configs = image.configs(&ConfigResource::Group((&*request.group_id).into()));
    let config_ms = |key: &str| configs.get(key)?.parse::<i32>().ok();

    Ok(ConsumerHeartbeat {
        group: GroupId::from(&*request.group_id),
        member: MemberId::from(&*request.member_id),
        epoch: request.member_epoch,
        instance: request.instance_id.as_deref().map(InstanceId::from),
        rack: text(&request.rack_id),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|&ms| ms != -1),
        topics: topics.map(|names| names.iter().map(|name| (&**name).into()).collect()),
        pattern: text(&request.subscribed_topic_regex),
        assignor: text(&request.server_assignor),
        owned,
        session_timeout_ms: config_ms("consumer.session.timeout.ms")
            .and_then(|millis| u64::try_from(millis).ok()),
        heartbeat_interval_ms: config_ms("consumer.heartbeat.interval.ms"),
        client_id: Arc::from(caller.client_id.as_deref().unwrap_or_default()),
        client_host: Arc::from(client_host(caller.peer.address)),
        entropy,
    })
}

fn build_response(reply: ConsumerReply) -> ConsumerGroupHeartbeatResponse {
    if let Some(error) = reply.error {
        return error_response(error, reply.why);
    }

    let assignment = reply.assignment.map(|assigned| {
        let topics = assigned.into_iter();
        let topics = topics.filter(|(_, partitions)| !partitions.is_empty());
        Assignment {
            topic_partitions: topics
                .map(|(topic_id, partitions)| TopicPartitions {
                    topic_id,
                    partitions: partitions.into_iter().collect(),
                })
                .collect(),
        }
    });

    ConsumerGroupHeartbeatResponse {
        member_id: Some(Str::from(reply.member.as_str())),
        member_epoch: reply.epoch,
        heartbeat_interval_ms: reply.heartbeat_interval_ms,
        assignment,
        ..ConsumerGroupHeartbeatResponse::default()
    }
}
