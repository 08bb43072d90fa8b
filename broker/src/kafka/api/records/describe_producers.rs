//! DescribeProducers: lists the active producers of partitions.
//!
//! Versions: 0
//! Behaviour: one row for each producer with its epoch, last sequence and last timestamp, and where
//! its open transaction begins.
//! Not done: nothing known.

use thalweg_log::producers::ProducerState as LogProducerState;
use thalweg_model::{ErrorCode, ProducerId, check_topic_name};
use thalweg_wire::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use thalweg_wire::messages::{DescribeProducersRequest, DescribeProducersResponse};
use thalweg_wire::{ApiKey, Str};

use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::task::collect_in_turns;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeProducers, 0, 0, handle);

fn handle(call: Call) -> Reply {
    call.respond_large(
        |request, caller| async move { serve(&request, &caller).await },
        |response| {
            let partitions = response.topics.iter().flat_map(|it| &it.partitions);
            partitions.map(|it| it.active_producers.len()).sum()
        },
    )
}

async fn serve(request: &DescribeProducersRequest, caller: &Caller) -> DescribeProducersResponse {
    let mut topics = Vec::new();
    for topic in &request.topics {
        let partitions = topic.partition_indexes.iter().map(|&index| {
            match producers(caller, &topic.name, index) {
                Ok(active_producers) => PartitionResponse {
                    partition_index: index,
                    active_producers,
                    ..PartitionResponse::default()
                },
                Err(error) => PartitionResponse {
                    partition_index: index,
                    error_code: error.code(),
                    error_message: topic_error_message(caller, &topic.name),
                    ..PartitionResponse::default()
                },
            }
        });
        topics.push(TopicResponse {
            name: topic.name.clone(),
            partitions: collect_in_turns(partitions).await,
        });
    }

    DescribeProducersResponse {
        topics,
        ..DescribeProducersResponse::default()
    }
}

/// The error message for an invalid or unknown topic. Partition errors need no message.
fn topic_error_message(caller: &Caller, topic: &str) -> Option<Str> {
    match check_topic_name(topic) {
        Err(error) => Some(Str::from(error.to_string())),
        Ok(()) if caller.kafka.cluster.route(topic).is_none() => {
            Some(Str::from(format!("there is no topic {topic}")))
        }
        Ok(()) => None,
    }
}

fn producers(caller: &Caller, topic: &str, index: i32) -> Result<Vec<ProducerState>, ErrorCode> {
    if check_topic_name(topic).is_err() {
        return Err(ErrorCode::InvalidTopicException);
    }
    let route = caller.kafka.cluster.route(topic);
    let route = route.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = route.local_group(index)?;
    let producers = caller
        .kafka
        .partitions
        .producers(group)
        .map_err(|error| errors::access(&error))?;
    Ok(producers
        .iter()
        .map(|(id, state)| producer_state(*id, state))
        .collect())
}

fn producer_state(id: ProducerId, state: &LogProducerState) -> ProducerState {
    ProducerState {
        producer_id: id.0,
        producer_epoch: i32::from(state.epoch.0),
        last_sequence: state.last_sequence().unwrap_or(-1),
        last_timestamp: state.last_timestamp.0,
        coordinator_epoch: state.coordinator_epoch,
        current_txn_start_offset: thalweg_model::Offset::to_wire(state.txn_first),
    }
}
