//! Completes the outline of a Metadata response with the brokers and the partitions.

use thalweg_metadata::image::{BrokerImage, TopicImage};
use thalweg_model::{BrokerId, ErrorCode, LeaderEpoch};
use thalweg_wire::Str;
use thalweg_wire::messages::MetadataResponse;
use thalweg_wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition,
};

use crate::cluster::Cluster;
use crate::kafka::call::Caller;

pub(super) fn complete(caller: &Caller, response: &mut MetadataResponse) {
    let cluster = &caller.kafka.cluster;
    let image = cluster.image();
    let found = response.topics.iter_mut();
    for topic in found.filter(|topic| topic.error_code == ErrorCode::None.code()) {
        match image.topic_by_id(topic.topic_id) {
            Some(known) => topic.partitions = partitions(cluster, known),
            // It was deleted between two steps of a large request.
            None => topic.error_code = ErrorCode::UnknownTopicOrPartition.code(),
        }
    }

    let broker = |broker: &BrokerImage| {
        let (host, port) = caller.peer.endpoint_of(broker, cluster.node_id())?;
        Some(MetadataResponseBroker {
            node_id: broker.id.0,
            host,
            port,
            rack: broker.rack.as_deref().map(Str::from),
        })
    };
    // A node that may be cut off lists all brokers, or its clients could not find another one.
    let reaches_majority = cluster.reaches_quorum();
    let controller = cluster.controller_for_clients();
    // A node that accepts no clients yet is listed only if the response refers them to it.
    let is_listed = |id: BrokerId| {
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        !cluster.is_starting(id)
            || controller == Some(id)
            || partitions.any(|partition| partition.leader_id == id.0)
    };
    let live = image
        .brokers()
        .filter(|node| !reaches_majority || cluster.is_available(node.id) && is_listed(node.id));
    response.brokers = live.filter_map(broker).collect();
    response.cluster_id = image.cluster_id().map(Str::from);
    response.controller_id = controller.map_or(-1, |controller| controller.0);
}

fn partitions(cluster: &Cluster, topic: &TopicImage) -> Vec<MetadataResponsePartition> {
    let partitions = topic.indexed().map(|(index, partition)| {
        let state = cluster.partition_state(topic, index, partition);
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
    partitions.collect()
}
