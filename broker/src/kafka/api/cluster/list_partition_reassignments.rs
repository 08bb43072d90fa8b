//! ListPartitionReassignments: lists ongoing reassignments.
//!
//! Versions: 0
//! Behaviour: a partition is listed until it has the replicas that it was to have and no others. One that only gets another preferred leader,
//! or a new replica on a broker that lost its disk, is not on its way anywhere.
//! Not done: nothing.

use std::collections::BTreeMap;

use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, PartitionIndex, TopicPartition};
use thalweg_wire::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use thalweg_wire::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::ListPartitionReassignments, 0, 0, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.answer(|request, caller| answer(&request, caller))
}

fn answer(
    request: &ListPartitionReassignmentsRequest,
    caller: &Caller,
) -> ListPartitionReassignmentsResponse {
    let image = caller.kafka.cluster.image();
    let mut topics: BTreeMap<&str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for &of in image.moving() {
        let topic = image.topic_by_id(of.topic);
        if let Some(topic) = topic
            && is_asked(request, &topic.name, of.partition)
            && let Some(partition) = reassignment(&image, of)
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

/// Whether a partition is asked for: all are if none is named.
fn is_asked(
    request: &ListPartitionReassignmentsRequest,
    topic: &str,
    partition: PartitionIndex,
) -> bool {
    request.topics.as_ref().is_none_or(|topics| {
        let mut named = topics.iter().filter(|of| of.name.as_str() == topic);
        named.any(|of| of.partition_indexes.contains(&partition.0))
    })
}

fn reassignment(image: &MetadataImage, of: TopicPartition) -> Option<OngoingPartitionReassignment> {
    let partition = image.partition(of)?;
    let (adding, removing) = partition.reassignment()?;
    let ids = |brokers: Vec<BrokerId>| brokers.into_iter().map(|broker| broker.0).collect();
    Some(OngoingPartitionReassignment {
        partition_index: of.partition.0,
        replicas: ids(partition.brokers().collect()),
        adding_replicas: ids(adding),
        removing_replicas: ids(removing),
    })
}
