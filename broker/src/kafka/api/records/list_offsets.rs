//! ListOffsets: looks up the earliest, latest or a timestamp's offset.
//!
//! Versions: 1-11
//! Behaviour: -1 is the latest offset for the isolation level, -2 the earliest, -3 the record with
//! the highest timestamp, -4 the earliest local offset, -5 the last offset in tiered storage, and
//! -6 the first not yet uploaded. A timestamp finds the first record (not batch) at or after it, in
//! either tier. No match gives offset -1, timestamp -1 and no error.
//! - 2: isolation level. With write caching, `read_committed` waits for the sync of the records that
//!   are already acknowledged.
//! - 4: leader epochs.
//!
//! Not done: the request's timeout (version 10) is ignored; a lookup in tiered storage has the
//! broker's own timeout.

use std::collections::BTreeMap;

use thalweg_log::GroupId;
use thalweg_log::partition::Removals;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use thalweg_replica::{AccessError, FoundOffset, Isolation, OffsetTarget};
use thalweg_wire::ApiKey;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use thalweg_wire::messages::{ListOffsetsRequest, ListOffsetsResponse};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::records::read::ReadError;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ListOffsets, 1, 11, handle);

fn handle(call: Call) -> Reply {
    call.respond_later(serve)
}

async fn serve(request: ListOffsetsRequest, caller: Caller) -> ListOffsetsResponse {
    let isolation = if request.isolation_level == 1 {
        Isolation::Committed
    } else {
        Isolation::Uncommitted
    };
    let mut visibility = Visibility {
        isolation,
        unsynced: Vec::new(),
    };
    if isolation == Isolation::Committed && caller.kafka.partitions.has_caching() {
        let ends = unsynced_ends(&caller, &request.topics);
        visibility.unsynced = caller.kafka.partitions.await_synced(ends).await;
    }

    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        topics.push(ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions: partitions(&caller, topic, &visibility).await,
        });
    }
    ListOffsetsResponse {
        topics,
        ..ListOffsetsResponse::default()
    }
}

/// Which records the lookups of a request may find.
struct Visibility {
    isolation: Isolation,
    /// The partitions in which they would miss acknowledged records, because a disk hangs.
    unsynced: Vec<GroupId>,
}

/// Whether the result for this timestamp depends on the newest records.
fn depends_on_end(timestamp: i64) -> bool {
    matches!(timestamp, -1 | -3 | 0..)
}

fn unsynced_ends(caller: &Caller, topics: &[ListOffsetsTopic]) -> Vec<(GroupId, Offset)> {
    let (kafka, mut ends) = (&caller.kafka, Vec::new());
    for topic in topics {
        let route = kafka.cluster.route(&topic.name);
        let partitions = topic
            .partitions
            .iter()
            .filter(|it| depends_on_end(it.timestamp));
        ends.extend(partitions.filter_map(|partition| {
            let group = route.as_ref()?.group(partition.partition_index)?;
            Some((group, kafka.partitions.unsynced_end(group)?))
        }));
    }
    ends
}

/// One result per partition. A partition that is listed twice gets a single error.
async fn partitions(
    caller: &Caller,
    topic: &ListOffsetsTopic,
    visibility: &Visibility,
) -> Vec<ListOffsetsPartitionResponse> {
    let mut occurrences = BTreeMap::<i32, u32>::new();
    for partition in &topic.partitions {
        *occurrences.entry(partition.partition_index).or_default() += 1;
    }
    let mut responses = Vec::with_capacity(occurrences.len());
    for partition in &topic.partitions {
        responses.push(match occurrences.remove(&partition.partition_index) {
            None => continue,
            Some(1) => list_partition(caller, topic, partition, visibility).await,
            Some(_) => ListOffsetsPartitionResponse {
                error_code: ErrorCode::InvalidRequest.code(),
                ..without_offset(partition)
            },
        });
    }
    responses
}

fn without_offset(partition: &ListOffsetsPartition) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse {
        partition_index: partition.partition_index,
        timestamp: -1,
        offset: -1,
        leader_epoch: -1,
        ..ListOffsetsPartitionResponse::default()
    }
}

async fn list_partition(
    caller: &Caller,
    topic: &ListOffsetsTopic,
    partition: &ListOffsetsPartition,
    visibility: &Visibility,
) -> ListOffsetsPartitionResponse {
    let mut response = without_offset(partition);
    match find(caller, topic, partition, visibility).await {
        Ok(Some(found)) => {
            response.timestamp = found.timestamp.0;
            response.offset = found.offset.value();
            response.leader_epoch = LeaderEpoch::to_wire(found.epoch);
        }
        Ok(None) => {}
        Err(error) => response.error_code = error.code(),
    }
    response
}

async fn find(
    caller: &Caller,
    topic: &ListOffsetsTopic,
    partition: &ListOffsetsPartition,
    visibility: &Visibility,
) -> Result<Option<FoundOffset>, ErrorCode> {
    let route = caller.kafka.cluster.route(&topic.name);
    let route = route.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = route.local_group(partition.partition_index)?;
    if visibility.unsynced.contains(&group) {
        return Err(ErrorCode::RequestTimedOut);
    }
    let epoch = LeaderEpoch::from_wire(partition.current_leader_epoch);

    let supported = |since: i16| caller.version >= since;
    let removed_until = removal(partition.timestamp);
    let target = match partition.timestamp {
        // This lookup checks the leadership, and has its epoch.
        _ if removed_until.is_some() => OffsetTarget::Latest,
        -1 => OffsetTarget::Latest,
        -2 => OffsetTarget::Earliest,
        -3 if supported(7) => OffsetTarget::MaxTimestamp,
        -4 if supported(8) => OffsetTarget::EarliestHere,
        -5 if supported(9) => OffsetTarget::LatestElsewhere,
        -6 if supported(11) => OffsetTarget::NextElsewhere,
        timestamp if timestamp >= 0 => OffsetTarget::Timestamp(Timestamp(timestamp)),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };

    let kafka = &caller.kafka;
    let found = kafka
        .reader
        .find_offset(group, target, visibility.isolation, epoch)
        .await;
    let found = found.map_err(|error| {
        if let ReadError::Access(AccessError::Log(cause)) = &error {
            tracing::error!(topic = %topic.name, %cause, "cannot look up an offset");
        } else {
            tracing::debug!(topic = %topic.name, %error, "cannot look up an offset");
        }
        error.code()
    })?;
    let Some(removed_until) = removed_until else {
        return Ok(found);
    };
    let removals = kafka.partitions.removals(group);
    let offset = removed_until(removals.ok_or(ErrorCode::NotLeaderOrFollower)?);
    Ok(found.map(|it| FoundOffset { offset, ..it }))
}

/// The offset that a worker of 0.6.0 asks for with a timestamp from -1001 to -1004. Brokers are
/// upgraded before workers, and such a worker could miss a deletion without the answer (ADR 0079).
fn removal(timestamp: i64) -> Option<fn(Removals) -> Offset> {
    Some(match timestamp {
        -1001 => |it| it.rewritten_until,
        -1002 => |it| it.unknown_until,
        -1003 => |it| it.tombstones_until,
        -1004 => |it| it.keyless_until,
        _ => return None,
    })
}
