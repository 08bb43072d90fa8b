//! DeleteRecords: advances log start offsets.
//!
//! Versions: 0-2
//! Behaviour: -1 means the high watermark. Responds once the new log start offset is durable on a
//! majority of the replicas. Fetches waiting below it get `OFFSET_OUT_OF_RANGE`. Records above it
//! remain until retention removes them on its own schedule. A topic without `delete` in its
//! `cleanup.policy` gets `POLICY_VIOLATION`, and the mirror topic of a link
//! `INVALID_TOPIC_EXCEPTION`. An only replica that cannot store the offset returns
//! `KAFKA_STORAGE_ERROR`.
//! Not done: nothing.

use std::time::Duration;

use thalweg_model::{ErrorCode, Offset};
use thalweg_replica::limits::CHECKPOINT_RETRY_MS;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::delete_records_request::DeleteRecordsPartition;
use thalweg_wire::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use thalweg_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use tokio::time::{Instant, sleep, timeout_at};

use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::partition::appends::AppendWait;
use crate::partition::housekeeping;
use crate::task::collect_in_turns;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DeleteRecords, 0, 2, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: DeleteRecordsRequest, caller: Caller) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut started = Vec::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter();
        let deletions = partitions.map(|partition| start(&caller, &topic.name, partition));
        started.push(collect_in_turns(deletions).await);
    }

    let deadline = Instant::now() + timeout;
    // The log start of a partition without other replicas is stored only in the manifest.
    let is_local = |deletion: &Deletion| matches!(deletion, Ok(Ok(_)));
    let needs_checkpoint = started.iter().flatten().any(is_local);
    if needs_checkpoint && !checkpoint_until(&caller, deadline).await {
        for deletion in started
            .iter_mut()
            .flatten()
            .filter(|deletion| is_local(deletion))
        {
            *deletion = Err(ErrorCode::KafkaStorageError);
        }
    }

    let is_any_replicated = started
        .iter()
        .flatten()
        .any(|deletion| matches!(deletion, Ok(Err(_))));
    let mut topics = Vec::new();
    for (topic, started) in request.topics.iter().zip(started) {
        let mut partitions = Vec::new();
        for (partition, started) in topic.partitions.iter().zip(started) {
            partitions.push(finish(partition, started, deadline).await);
        }
        topics.push(DeleteRecordsTopicResult {
            name: topic.name.clone(),
            partitions,
        });
    }

    // A checkpoint frees the space of the replicated deletions too.
    if is_any_replicated {
        housekeeping::checkpoint(&caller.kafka.partitions).await;
    }

    DeleteRecordsResponse {
        topics,
        ..DeleteRecordsResponse::default()
    }
}

/// Takes a checkpoint, and returns whether it succeeded. It is retried, because a node with a full
/// disk first has to release its reserve.
async fn checkpoint_until(caller: &Caller, deadline: Instant) -> bool {
    let pause = Duration::from_millis(CHECKPOINT_RETRY_MS);
    while !housekeeping::checkpoint(&caller.kafka.partitions).await {
        if Instant::now() + pause >= deadline {
            return false;
        }
        sleep(pause).await;
    }
    true
}

/// A deletion that is complete, or still being replicated.
type Deletion = Result<Result<Offset, AppendWait>, ErrorCode>;

async fn finish(
    partition: &DeleteRecordsPartition,
    started: Deletion,
    deadline: Instant,
) -> DeleteRecordsPartitionResult {
    let deleted = match started {
        Ok(Ok(log_start)) => Ok(log_start),
        Ok(Err(wait)) => match timeout_at(deadline, wait.outcome()).await {
            Ok(Some(Ok(appended))) => Ok(appended.log_start),
            Ok(Some(Err(error))) => Err(errors::append(&error)),
            // The deletion still takes effect once the other replicas acknowledge it.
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

fn start(caller: &Caller, topic: &str, partition: &DeleteRecordsPartition) -> Deletion {
    let route = caller
        .kafka
        .cluster
        .route(topic)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = route.local_group(partition.partition_index)?;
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
