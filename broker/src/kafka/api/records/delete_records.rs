//! DeleteRecords: advances log start offsets.
//!
//! Versions: 0-2
//! Behaviour: -1 stands for the high watermark. Answered when the new start is on stable storage, where there are other
//! replicas on that of most of them. Readers that wait below it are told `OFFSET_OUT_OF_RANGE`. What lies above it stays
//! until retention looks at it, at its own time. A topic without `delete` in its
//! `cleanup.policy` refuses with `POLICY_VIOLATION`, and the mirror topic of a link with `INVALID_TOPIC_EXCEPTION`.
//! Not done: nothing.

use std::time::Duration;

use thalweg_model::{ErrorCode, Offset};
use thalweg_wire::ApiKey;
use thalweg_wire::messages::delete_records_request::DeleteRecordsPartition;
use thalweg_wire::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use thalweg_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use tokio::time::{Instant, timeout_at};

use crate::errors;
use crate::kafka::answer::{Call, Caller, Reply};
use crate::kafka::api::Api;
use crate::partition::appends::AppendWait;
use crate::partition::housekeeping;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DeleteRecords, 0, 2, handle);

fn handle(call: Call) -> Reply {
    call.answer_later(answer)
}

async fn answer(request: DeleteRecordsRequest, caller: Caller) -> DeleteRecordsResponse {
    let patience = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut begun = Vec::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter();
        let deletions = partitions.map(|partition| begin(&caller, &topic.name, partition));
        begun.push(deletions.collect::<Vec<_>>());
    }
    let until = Instant::now() + patience;
    let mut topics = Vec::new();
    for (topic, begun) in request.topics.iter().zip(begun) {
        let mut partitions = Vec::new();
        for (partition, begun) in topic.partitions.iter().zip(begun) {
            partitions.push(end(&caller, partition, begun, until).await);
        }
        topics.push(DeleteRecordsTopicResult {
            name: topic.name.clone(),
            partitions,
        });
    }
    let moved = topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|p| p.error_code == 0);
    if moved {
        housekeeping::checkpoint(&caller.kafka.partitions).await;
    }
    DeleteRecordsResponse {
        topics,
        ..DeleteRecordsResponse::default()
    }
}

/// A deletion that is done, or that other replicas are told of.
type Begun = Result<Result<Offset, AppendWait>, ErrorCode>;

async fn end(
    caller: &Caller,
    partition: &DeleteRecordsPartition,
    begun: Begun,
    until: Instant,
) -> DeleteRecordsPartitionResult {
    let deleted = match begun {
        Ok(Ok(log_start)) => Ok(log_start),
        Ok(Err(wait)) => match timeout_at(until, wait.outcome(&caller.kafka.partitions)).await {
            Ok(Some(Ok(appended))) => Ok(appended.log_start),
            Ok(Some(Err(error))) => Err(errors::append(&error)),
            // It is done when the others answer, whoever asks then.
            Ok(None) | Err(_) => Err(ErrorCode::RequestTimedOut),
        },
        Err(error) => Err(error),
    };
    let (low_watermark, error) = match deleted {
        Ok(log_start) => (log_start.value(), ErrorCode::None),
        Err(error) => (-1, error),
    };
    DeleteRecordsPartitionResult {
        partition_index: partition.partition_index,
        low_watermark,
        error_code: error.code(),
    }
}

fn begin(caller: &Caller, topic: &str, partition: &DeleteRecordsPartition) -> Begun {
    let route = caller
        .kafka
        .cluster
        .route(topic)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = route.asked(partition.partition_index)?;
    if route.is_internal || route.is_view() || route.mirror.is_some() {
        return Err(ErrorCode::InvalidTopicException);
    }
    if !route.rules.deletable {
        return Err(ErrorCode::PolicyViolation);
    }
    let up_to = match partition.offset {
        -1 => None,
        offset => Some(Offset::from_wire(offset).ok_or(ErrorCode::OffsetOutOfRange)?),
    };
    let deleted = caller.kafka.partitions.delete_records(group, up_to);
    deleted.map_err(|error| errors::access(&error))
}
