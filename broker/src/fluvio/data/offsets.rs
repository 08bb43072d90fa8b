//! Looks up the start and the end of partitions. The end is the last stable offset, because Fluvio
//! clients are served committed records only.

use std::rc::Rc;
use std::time::Duration;

use thalweg_wire::Str;
use thalweg_wire::fluvio::ErrorCode;
use thalweg_wire::fluvio::data::{FetchOffsets, FetchedOffsets, PartitionBounds, TopicBounds};
use thalweg_wire::messages::ListOffsetsRequest;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::super::errors;
use super::super::session::Session;

const VERSION: i16 = 7;
/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

pub(super) async fn handle(session: &Rc<Session>, request: FetchOffsets) -> FetchedOffsets {
    let mut fetched = FetchedOffsets::default();
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for index in topic.partitions {
            partitions.push(match bounds(session, &topic.name, index).await {
                Ok((start, end)) => PartitionBounds {
                    error: ErrorCode::None,
                    index,
                    start,
                    end,
                },
                Err(error) => PartitionBounds {
                    error,
                    index,
                    start: -1,
                    end: -1,
                },
            });
        }
        fetched.topics.push(TopicBounds {
            name: topic.name,
            partitions,
        });
    }
    fetched
}

/// The log start offset and the last stable offset.
pub(super) async fn bounds(
    session: &Session,
    topic: &Str,
    index: u32,
) -> Result<(i64, i64), ErrorCode> {
    let start = one(session, topic, index, EARLIEST).await?;
    let end = one(session, topic, index, LATEST).await?;
    Ok((start, end.max(start)))
}

/// The log start offset.
pub(super) async fn start(session: &Session, topic: &Str, index: u32) -> Result<i64, ErrorCode> {
    one(session, topic, index, EARLIEST).await
}

/// The offset of the first record at or after a timestamp, if there is one.
pub(super) async fn at(
    session: &Session,
    topic: &Str,
    index: u32,
    timestamp: i64,
) -> Result<Option<i64>, ErrorCode> {
    let found = one(session, topic, index, timestamp).await?;
    Ok(Some(found).filter(|&offset| offset >= 0))
}

async fn one(session: &Session, topic: &Str, index: u32, which: i64) -> Result<i64, ErrorCode> {
    let partition = i32::try_from(index).unwrap_or(i32::MAX);
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: 1,
        topics: vec![ListOffsetsTopic {
            name: topic.clone(),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition,
                timestamp: which,
                ..ListOffsetsPartition::default()
            }],
        }],
        ..ListOffsetsRequest::default()
    };
    let leader = session.fluvio.cluster.leader_of(topic, partition);
    let pending = session
        .kafka
        .request_at(leader, &request, VERSION, Duration::ZERO);
    let response = pending
        .await
        .map_err(|error| errors::from_request_error(&error))?;
    let mut partitions = response
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions);
    let partition = partitions.next().unwrap_or_default();
    errors::check(partition.error_code)?;
    Ok(partition.offset)
}
