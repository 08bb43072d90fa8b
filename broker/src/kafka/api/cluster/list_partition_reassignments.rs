//! ListPartitionReassignments: lists ongoing reassignments.
//!
//! Versions: 0
//! Behaviour: a partition is listed until it has exactly its target replicas. Changing only the
//! preferred leader, or rebuilding a replica on a broker that lost its disk, does not count as a
//! reassignment.
//! Not done: nothing.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, TopicPartition};
use thalweg_wire::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use thalweg_wire::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::ListPartitionReassignments, 0, 0, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.respond(|request, caller| serve(&request, caller))
}

fn serve(
    request: &ListPartitionReassignmentsRequest,
    caller: &Caller,
) -> ListPartitionReassignmentsResponse {
    let image = caller.kafka.cluster.image();
    // A null topic list requests all partitions.
    let named = request.topics.iter().flatten().flat_map(|topic| {
        topic
            .partition_indexes
            .iter()
            .map(|&index| (topic.name.as_str(), index))
    });
    let named: BTreeSet<_> = named.collect();
    let mut topics: BTreeMap<&str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for &topic_partition in image.reassigning() {
        let topic = image.topic_by_id(topic_partition.topic);
        if let Some(topic) = topic
            && (request.topics.is_none()
                || named.contains(&(&*topic.name, topic_partition.partition.0)))
            && let Some(partition) = reassignment(&image, topic_partition)
        {
            topics.entry(&topic.name).or_default().push(partition);
        }
    }

    let topics = topics
        .into_iter()
        .map(|(name, partitions)| OngoingTopicReassignment {
            name: Str::from(name),
            partitions,
        });
    ListPartitionReassignmentsResponse {
        error_message: None,
        topics: topics.collect(),
        ..ListPartitionReassignmentsResponse::default()
    }
}

fn reassignment(
    image: &MetadataImage,
    topic_partition: TopicPartition,
) -> Option<OngoingPartitionReassignment> {
    let partition = image.partition(topic_partition)?;
    let (adding, removing) = partition.reassignment()?;
    let ids = |brokers: Vec<BrokerId>| brokers.into_iter().map(|broker| broker.0).collect();
    Some(OngoingPartitionReassignment {
        partition_index: topic_partition.partition.0,
        replicas: ids(partition.brokers().collect()),
        adding_replicas: ids(adding),
        removing_replicas: ids(removing),
    })
}
