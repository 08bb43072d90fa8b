//! Metadata: brokers, topics, partitions and their leaders, from this node's image.
//!
//! Versions: 0-13
//! Behaviour: a null topic list (in version 0, an empty one) means all topics. A missing topic is
//! created if `auto.create.topics.enable` and, from version 4, the request allow it. The response
//! waits until the topic is available, because clients use a leader as soon as they see it.
//! Unreachable brokers are omitted and their replicas reported offline; the others are probed
//! first. If a leader was just lost, the response waits up to a second for its successor.
//! - 8: authorized operations, on request.
//! - 10: topic ids.
//! - 12: topics may be requested by id.
//!
//! Not done: nothing known.

mod layout;
pub(in crate::kafka) mod shared;

use std::collections::BTreeSet;

use thalweg_metadata::image::{MetadataImage, TopicImage};
use thalweg_model::{ErrorCode, TopicPartition, Uuid, check_topic_name};
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;
use thalweg_wire::messages::metadata_response::MetadataResponseTopic;
use thalweg_wire::messages::{MetadataRequest, MetadataResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::{
    CLUSTER_OPERATIONS, OPERATIONS_OMITTED, TOPIC_OPERATIONS,
};
use crate::kafka::audit::changes::created_automatically;
use crate::kafka::call::{Call, Caller, Reply};
use crate::security::QuotaType;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::Metadata, 0, 13, handle);

fn handle(call: Call) -> Reply {
    // The response must also show the effects of the connection's earlier requests.
    let asked_at =
        (call.peer.answered_at.get()).map_or(call.received_at, |it| it.max(call.received_at));
    call.respond_with(
        serve,
        |_| 0,
        move |caller, outline, header| {
            shared::respond(caller, outline, header.correlation_id, asked_at)
        },
    )
}

/// Leaves each topic with a name or an id, so that authorization and lookup mean the same topic.
/// The id wins in the versions that look ids up: the Java client sends it with an empty name.
pub(in crate::kafka::api) fn choose_name_or_id(request: &mut MetadataRequest, version: i16) {
    const IDS_FROM: i16 = 12;
    for topic in request.topics.iter_mut().flatten() {
        if version >= IDS_FROM && !topic.topic_id.is_nil() {
            topic.name = None;
        } else if topic.name.is_some() {
            topic.topic_id = Uuid::NIL;
        }
    }
}

/// Returns the outline of the response: its topics without their partitions, and no brokers.
async fn serve(mut request: MetadataRequest, caller: Caller) -> MetadataResponse {
    choose_name_or_id(&mut request, caller.version);
    let topic_operations = request.include_topic_authorized_operations;
    let cluster_operations = request.include_cluster_authorized_operations;
    let mut response = describe(request, caller).await;
    if topic_operations {
        // An unknown topic id has no name to authorize against.
        let named = response
            .topics
            .iter_mut()
            .filter(|topic| topic.name.is_some());
        named.for_each(|topic| topic.topic_authorized_operations = TOPIC_OPERATIONS);
    }
    if cluster_operations {
        response.cluster_authorized_operations = CLUSTER_OPERATIONS;
    }
    response
}

async fn describe(request: MetadataRequest, caller: Caller) -> MetadataResponse {
    caller.kafka.cluster.ping_peers().await;
    let all = match &request.topics {
        None => true,
        Some(topics) => topics.is_empty() && caller.version == 0,
    };
    if all {
        if caller.kafka.cluster.is_electing() {
            let image = caller.kafka.cluster.image();
            let topics = image.topics().map(|topic| &**topic);
            caller
                .kafka
                .cluster
                .await_elections(partitions(topics))
                .await;
        }
        let image = caller.kafka.cluster.image();
        return outline(image.topics().map(|topic| found(topic)).collect());
    }

    let requested = request.topics.unwrap_or_default();
    let mut throttle_time_ms = 0;
    let may_create = caller.version < 4 || request.allow_auto_topic_creation;
    if may_create && caller.kafka.config.auto_create_topics_enable() {
        throttle_time_ms = create_missing(&caller, &requested).await;
    }

    if caller.kafka.cluster.is_electing() {
        let image = caller.kafka.cluster.image();
        let topics = requested.iter().filter_map(|topic| match &topic.name {
            Some(name) => image.topic(name),
            None => image.topic_by_id(topic.topic_id),
        });
        let partitions = partitions(topics.map(|topic| &**topic));
        caller.kafka.cluster.await_elections(partitions).await;
    }

    let image = caller.kafka.cluster.image();
    let mut seen = BTreeSet::new();
    let topics = requested
        .into_iter()
        // A topic that is requested twice is listed once.
        .filter(|topic| seen.insert((topic.name.clone(), topic.topic_id)))
        .map(|topic| match topic.name {
            Some(name) => by_name(&image, name),
            None => by_id(&image, topic.topic_id),
        })
        .collect();
    MetadataResponse {
        throttle_time_ms,
        ..outline(topics)
    }
}

/// Creates topics automatically, and counts them towards the mutation quota on this node. Returns
/// the throttle time.
async fn create_missing(caller: &Caller, requested: &[MetadataRequestTopic]) -> i32 {
    let cluster = &caller.kafka.cluster;
    let before = cluster.image();
    let names = requested.iter().filter_map(|topic| topic.name.as_deref());
    // The audit topic is created only by the first audit event.
    let names = names.filter(|&name| name != thalweg_model::AUDIT_TOPIC);
    let missing: BTreeSet<_> = names
        .clone()
        .filter(|name| before.topic(name).is_none())
        .collect();
    if missing.is_empty() {
        return 0;
    }

    cluster.create_missing(names).await;
    let after = cluster.image();
    let created = missing.into_iter().filter_map(|name| after.topic(name));
    let created = created.inspect(|topic| created_automatically(caller, &topic.name));
    let partitions = created.map(|topic| topic.partitions.len()).sum();
    let client = caller.client_id.as_deref().unwrap_or_default();
    caller
        .peer
        .charge(&caller.kafka, client, QuotaType::Mutations, partitions)
}

/// The partitions of these topics. A view maps to the partitions of its source.
fn partitions<'i>(topics: impl Iterator<Item = &'i TopicImage>) -> Vec<TopicPartition> {
    let all = topics.flat_map(|topic| {
        let indexed = topic.indexed();
        indexed.map(|(partition, _)| TopicPartition {
            topic: topic.view_of.unwrap_or(topic.id),
            partition,
        })
    });
    all.collect()
}

fn outline(topics: Vec<MetadataResponseTopic>) -> MetadataResponse {
    MetadataResponse {
        topics,
        cluster_authorized_operations: OPERATIONS_OMITTED,
        ..MetadataResponse::default()
    }
}

fn by_name(image: &MetadataImage, name: Str) -> MetadataResponseTopic {
    match image.topic(&name) {
        Some(topic) => found(topic),
        None => {
            let error = match check_topic_name(&name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            };
            missing(error, Some(name), Uuid::NIL)
        }
    }
}

fn by_id(image: &MetadataImage, id: Uuid) -> MetadataResponseTopic {
    match image.topic_by_id(id) {
        Some(topic) => found(topic),
        None => missing(ErrorCode::UnknownTopicId, None, id),
    }
}

fn missing(error: ErrorCode, name: Option<Str>, topic_id: Uuid) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: error.code(),
        name,
        topic_id,
        topic_authorized_operations: OPERATIONS_OMITTED,
        ..MetadataResponseTopic::default()
    }
}

fn found(topic: &TopicImage) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Str::from(&*topic.name)),
        topic_id: topic.id,
        is_internal: topic.is_internal(),
        partitions: Vec::new(),
        topic_authorized_operations: OPERATIONS_OMITTED,
    }
}
