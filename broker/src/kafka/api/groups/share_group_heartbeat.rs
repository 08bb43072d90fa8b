//! ShareGroupHeartbeat: membership and assignment in share groups (KIP-932).
//!
//! Versions: 1
//! Behaviour: the coordinator gives each partition at least one member, and each member at least
//! one partition. An empty group remains until it is deleted.
//!
//! Not done: nothing known.

use std::sync::Arc;

use thalweg_coordinator::messages::{Reply as GroupReply, ShareHeartbeat, ShareReply};
use thalweg_coordinator::{GroupId, MemberId};
use thalweg_metadata::config::ConfigResource;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use thalweg_wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use thalweg_wire::{ApiKey, Str};

use super::consumer_group_heartbeat::ImageTopics;
use super::join_group::client_host;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ShareGroupHeartbeat, 1, 1, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: ShareGroupHeartbeatRequest, caller: Caller) -> ShareGroupHeartbeatResponse {
    if caller
        .kafka
        .cluster
        .image()
        .finalized_level("share.version")
        == 0
    {
        return error_response(ErrorCode::UnsupportedVersion, None);
    }

    let heartbeat = parse_heartbeat(&request, &caller);
    let image = caller.kafka.cluster.image();
    let interval_ms =
        caller
            .kafka
            .config
            .assignment_interval_ms(&image, "share", &request.group_id);
    let pending = caller
        .kafka
        .coordinators
        .request_group(&heartbeat.group, |shard, now, token| {
            shard.share_heartbeat(now, token, &heartbeat, &ImageTopics(&image), interval_ms)
        });
    match pending.await {
        Ok(GroupReply::Share(reply)) => build_response(reply),
        Ok(_) => error_response(ErrorCode::UnknownServerError, None),
        Err(error) => error_response(error, None),
    }
}

fn error_response(error: ErrorCode, message: Option<String>) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: message.map(Str::from),
        ..ShareGroupHeartbeatResponse::default()
    }
}

fn parse_heartbeat(request: &ShareGroupHeartbeatRequest, caller: &Caller) -> ShareHeartbeat {
    let topics = request.subscribed_topic_names.as_ref();
    let image = caller.kafka.cluster.image();
    let configs = image.configs(&ConfigResource::Group((&*request.group_id).into()));
    let config_ms = |key: &str| configs.get(key)?.parse::<i32>().ok();
    ShareHeartbeat {
        group: GroupId::from(&*request.group_id),
        member: MemberId::from(&*request.member_id),
        epoch: request.member_epoch,
        rack: request.rack_id.as_deref().map(Arc::from),
        topics: topics.map(|names| names.iter().map(|name| (&**name).into()).collect()),
        session_timeout_ms: config_ms("share.session.timeout.ms")
            .and_then(|millis| u64::try_from(millis).ok()),
        heartbeat_interval_ms: config_ms("share.heartbeat.interval.ms"),
        client_id: Arc::from(caller.client_id.as_deref().unwrap_or_default()),
        client_host: Arc::from(client_host(caller.peer.address)),
    }
}

fn build_response(reply: ShareReply) -> ShareGroupHeartbeatResponse {
    if let Some(error) = reply.error {
        return error_response(error, reply.why);
    }

    let assignment = reply.assignment.map(|assigned| {
        let topics = assigned.into_iter();
        let topics = topics.map(|(topic_id, partitions)| TopicPartitions {
            topic_id,
            partitions: partitions.into_iter().collect(),
        });
        Assignment {
            topic_partitions: topics.collect(),
        }
    });

    ShareGroupHeartbeatResponse {
        member_id: Some(Str::from(reply.member.as_str())),
        member_epoch: reply.epoch,
        heartbeat_interval_ms: reply.heartbeat_interval_ms,
        assignment,
        ..ShareGroupHeartbeatResponse::default()
    }
}
