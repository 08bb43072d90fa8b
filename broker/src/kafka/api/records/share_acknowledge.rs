//! ShareAcknowledge: acknowledges acquired records (KIP-932).
//!
//! Versions: 1-2
//! Behaviour: answered when it is stored; a record that the member has no longer refuses all that is said of its partition.
//! Epoch -1 ends the member's session, and what it still has is for others.
//! - 2: members may renew their time for a record.
//!
//! Not done: nothing known.

use thalweg_coordinator::{GroupId, MemberId};
use thalweg_model::ErrorCode;
use thalweg_model::acl::Operation;
use thalweg_wire::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use thalweg_wire::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use thalweg_wire::{ApiKey, Str};

use super::new_leader::NewLeaders;
use super::share_words::{Named, Said, take_all};
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::shares::SessionRequest;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ShareAcknowledge, 1, 2, handle);

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

fn refuse(error: ErrorCode) -> ShareAcknowledgeResponse {
    ShareAcknowledgeResponse {
        error_code: error.code(),
        ..ShareAcknowledgeResponse::default()
    }
}

async fn answer(request: ShareAcknowledgeRequest, caller: Caller) -> ShareAcknowledgeResponse {
    let kafka = &caller.kafka;
    let names = (request.group_id.as_deref(), request.member_id.as_deref());
    let (Some(group), Some(member)) = names else {
        return refuse(ErrorCode::InvalidRequest);
    };
    let epoch = request.share_session_epoch;
    if epoch == 0 {
        // There is nothing to speak of before the first fetch.
        return refuse(ErrorCode::InvalidShareSessionEpoch);
    }
    let key = (GroupId::from(group), MemberId::from(member));
    let wish = SessionRequest {
        epoch,
        ..SessionRequest::default()
    };
    if let Err(error) = kafka.shares.open_share_session(&key, wish, caller.peer.id) {
        return refuse(error);
    }
    let settings = kafka.shares.share_settings(group);
    let rights = caller.rights();
    let is_renewal = request.is_renew_ack;
    let (said, refused): (Vec<_>, Vec<_>) =
        said(request).into_iter().partition(|((topic, _), _)| {
            let rights = rights.as_ref();
            rights.is_none_or(|rights| rights.named(Operation::Read, &Str::default(), *topic))
        });
    let taken = take_all(kafka, &key, (settings, is_renewal), said).await;
    let refused = refused.into_iter();
    let refused = refused.map(|(partition, _)| (partition, ErrorCode::TopicAuthorizationFailed));
    let mut leaders = NewLeaders::new(kafka, &caller.peer);
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for ((topic_id, partition_index), error) in taken.into_iter().chain(refused) {
        let route = kafka.cluster.route_by_id(topic_id);
        let leader = leaders.of(error.code(), route.as_deref(), partition_index);
        let (leader_id, leader_epoch) = leader.unwrap_or_default();
        let told = PartitionData {
            partition_index,
            error_code: error.code(),
            current_leader: LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            },
            ..PartitionData::default()
        };
        match responses.last_mut().filter(|of| of.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(told),
            None => responses.push(ShareAcknowledgeTopicResponse {
                topic_id,
                partitions: vec![told],
            }),
        }
    }
    if epoch < 0 {
        kafka.shares.end_share_session(key).await;
    }
    let endpoints = leaders.endpoints().map(|of| NodeEndpoint {
        node_id: of.node_id,
        host: of.host,
        port: of.port,
        rack: of.rack,
    });
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: i32::try_from(settings.rules.lock_ms).unwrap_or(i32::MAX),
        responses,
        node_endpoints: endpoints.collect(),
        ..ShareAcknowledgeResponse::default()
    }
}

/// What is said, by partition.
fn said(request: ShareAcknowledgeRequest) -> Vec<(Named, Said)> {
    let topics = request.topics.into_iter();
    let partitions = topics.flat_map(|topic| {
        let partitions = topic.partitions.into_iter();
        partitions.map(move |of| {
            (
                (topic.topic_id, of.partition_index),
                of.acknowledgement_batches,
            )
        })
    });
    let said = partitions.map(|(partition, batches)| {
        let batches = batches.into_iter();
        let batches = batches.map(|of| (of.first_offset, of.last_offset, of.acknowledge_types));
        (partition, batches.collect())
    });
    said.collect()
}
