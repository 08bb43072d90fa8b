//! AlterPartitionReassignments: starts or cancels reassignments.
//!
//! Versions: 0-1
//! Behaviour: each partition is accepted or rejected independently. Responds once the target
//! assignment is recorded; ListPartitionReassignments shows when it has been reached. A null
//! replica list cancels an ongoing reassignment.
//! - 1: whether the replication factor may change.
//!
//! Not done: the request's timeout is ignored; the wait lasts a group commit for every 256 partitions.

use std::collections::BTreeSet;

use thalweg_metadata::controller::{PartitionReassignment, ReassignPartitions, Refusal};
use thalweg_model::{BrokerId, ErrorCode};
use thalweg_wire::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use thalweg_wire::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use thalweg_wire::{ApiKey, Str};

use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::limits::REPLICAS_PER_STEP;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::AlterPartitionReassignments, 0, 1, handle).for_controller();

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(
    request: AlterPartitionReassignmentsRequest,
    caller: Caller,
) -> AlterPartitionReassignmentsResponse {
    let mut response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        // Kafka does not pass an empty request to its controller, so the message is empty instead
        // of null.
        error_message: request.topics.is_empty().then(Str::default),
        ..AlterPartitionReassignmentsResponse::default()
    };
    match reassign(&request, &caller).await {
        Ok(replies) => response.responses = responses(&request, replies),
        Err(refusal) => (response.error_code, response.error_message) = errors::refusal(&refusal),
    }

    response
}

/// Records the reassignments, in several changes of the metadata if there are many. If one of these
/// fails, the earlier ones stay in effect.
async fn reassign(
    request: &AlterPartitionReassignmentsRequest,
    caller: &Caller,
) -> Result<Vec<Result<(), Refusal>>, Refusal> {
    let moves = reassignments(request);
    // The controller refuses a repeated partition only within one command.
    let distinct = BTreeSet::from_iter(moves.iter().map(|it| (&it.topic, it.partition))).len();
    let step = if distinct < moves.len() {
        moves.len()
    } else {
        REPLICAS_PER_STEP
    };
    let mut replies = Vec::with_capacity(moves.len());
    for moves in moves.chunks(step) {
        let command = ReassignPartitions {
            moves: moves.to_vec(),
            may_change_factor: request.allow_replication_factor_change,
        };
        let cluster = &caller.kafka.cluster;
        let recorded = cluster.command(|it| it.reassign_partitions(&command)).await;
        replies.extend(recorded.map_err(|error| error.refusal())?);
    }
    Ok(replies)
}

fn reassignments(request: &AlterPartitionReassignmentsRequest) -> Vec<PartitionReassignment> {
    let topics = request.topics.iter();
    let reassignments = topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let brokers = partition.replicas.as_ref();
            PartitionReassignment {
                topic: topic.name.as_str().to_owned(),
                partition: partition.partition_index,
                brokers: brokers.map(|ids| ids.iter().copied().map(BrokerId).collect()),
            }
        })
    });
    reassignments.collect()
}

/// Groups the controller's replies by topic. They are in the order of the request's partitions.
fn responses(
    request: &AlterPartitionReassignmentsRequest,
    replies: Vec<Result<(), Refusal>>,
) -> Vec<ReassignableTopicResponse> {
    let mut replies = replies.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut replies);
        let partitions = partitions.map(|(partition, reply)| {
            let (error_code, error_message) = match &reply {
                Ok(()) => (ErrorCode::None.code(), None),
                Err(refusal) => errors::refusal(refusal),
            };
            ReassignablePartitionResponse {
                partition_index: partition.partition_index,
                error_code,
                error_message,
            }
        });
        ReassignableTopicResponse {
            partitions: partitions.collect(),
            name: topic.name.clone(),
        }
    });
    topics.collect()
}
