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

use std::collections::BTreeSet;

use thalweg_metadata::image::{BrokerImage, MetadataImage, TopicImage};
use thalweg_model::{BrokerId, ErrorCode, LeaderEpoch, TopicPartition, Uuid, check_topic_name};
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;
use thalweg_wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use thalweg_wire::messages::{MetadataRequest, MetadataResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::{
    CLUSTER_OPERATIONS, OPERATIONS_OMITTED, TOPIC_OPERATIONS,
};
use crate::kafka::audit::changes::created_automatically;
use crate::kafka::call::{Call, Caller, Reply};
use crate::security::QuotaType;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::Metadata, 0, 13, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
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
        let topics = image
            .topics()
            .map(|topic| topic_response(&caller.kafka, topic))
            .collect();
        return build_response(&caller, &image, topics);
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
            Some(name) => by_name(&caller.kafka, &image, name),
            None => by_id(&caller.kafka, &image, topic.topic_id),
        })
        .collect();
    MetadataResponse {
        throttle_time_ms,
        ..build_response(&caller, &image, topics)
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

fn build_response(
    caller: &Caller,
    image: &MetadataImage,
    topics: Vec<MetadataResponseTopic>,
) -> MetadataResponse {
    let broker = |broker: &BrokerImage| {
        let (host, port) = caller
            .peer
            .endpoint_of(broker, caller.kafka.cluster.node_id())?;
        Some(MetadataResponseBroker {
            node_id: broker.id.0,
            host,
            port,
            rack: broker.rack.as_deref().map(Str::from),
        })
    };

    // A node that may be cut off lists all brokers, or its clients could not find another one.
    let reaches_majority = caller.kafka.cluster.reaches_quorum();
    let controller = caller.kafka.cluster.controller_for_clients();
    // A node that accepts no clients yet is listed only if the response refers them to it.
    let is_listed = |id: BrokerId| {
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        !caller.kafka.cluster.is_starting(id)
            || controller == Some(id)
            || partitions.any(|partition| partition.leader_id == id.0)
    };
    let live = image.brokers().filter(|node| {
        !reaches_majority || caller.kafka.cluster.is_available(node.id) && is_listed(node.id)
    });

    MetadataResponse {
        brokers: live.filter_map(broker).collect(),
        cluster_id: image.cluster_id().map(Str::from),
        controller_id: controller.map_or(-1, |controller| controller.0),
        topics,
        cluster_authorized_operations: OPERATIONS_OMITTED,
        ..MetadataResponse::default()
    }
}

fn by_name(kafka: &KafkaApi, image: &MetadataImage, name: Str) -> MetadataResponseTopic {
    match image.topic(&name) {
        Some(topic) => topic_response(kafka, topic),
        None => {
            let error = match check_topic_name(&name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            };
            missing(error, Some(name), Uuid::NIL)
        }
    }
}

fn by_id(kafka: &KafkaApi, image: &MetadataImage, id: Uuid) -> MetadataResponseTopic {
    match image.topic_by_id(id) {
        Some(topic) => topic_response(kafka, topic),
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

fn topic_response(kafka: &KafkaApi, topic: &TopicImage) -> MetadataResponseTopic {
    let partitions = topic.indexed().map(|(index, partition)| {
        let state = kafka.cluster.partition_state(topic, index, partition);
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
        MetadataResponsePartition {
            error_code: state.error().code(),
            partition_index: index.0,
            leader_id: state.leader.map_or(-1, |leader| leader.0),
            leader_epoch: LeaderEpoch::to_wire(Some(state.epoch)),
            replica_nodes: partition.brokers().map(|broker| broker.0).collect(),
            isr_nodes: ids(&state.in_sync),
            offline_replicas: ids(&state.offline),
        }
    });

    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Str::from(&*topic.name)),
        topic_id: topic.id,
        is_internal: topic.is_internal(),
        partitions: partitions.collect(),
        topic_authorized_operations: OPERATIONS_OMITTED,
    }
}
