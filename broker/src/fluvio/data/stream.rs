//! Streams: the records of a partition from an offset on, and all that come, until the client is gone.
//!
//! One answer is under way at a time: the next follows when the client says that it took the last.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::ErrorCode as Kafka;
use thalweg_smartmodule_host::Session as Running;
use thalweg_wire::fetch::Aborted;
use thalweg_wire::fluvio::ErrorCode;
use thalweg_wire::fluvio::data::{
    OffsetUpdated, OffsetsUpdated, PartitionKey, StreamFetch, Streamed, UpdateOffsets,
};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::fetch_response::PartitionData;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::super::errors;
use super::super::session::{STREAMS_MAX, Session, Stream};
use super::chain::{self, Chained};
use super::transcode::{Shown, StoredRecordsError, to_fluvio};
use super::{look_back, offsets};
use crate::kafka::local::AskError;

/// Names topics, and needs no session.
const VERSION: i16 = 12;

/// Most bytes of one answer.
const ANSWER_BYTES_MAX: i32 = 1 << 20;

/// Records of so many bytes are brought into Fluvio's form on another thread: it takes about a millisecond here.
const LONG_BYTES: usize = 256 << 10;

/// How long this node waits for records before it looks who leads the partition.
const WAIT: Duration = Duration::from_secs(600);

/// The same for another node: it goes on waiting when this client is gone.
const WAIT_ELSEWHERE: Duration = Duration::from_secs(5);

/// Pause before a partition is read again that changes hands.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

pub(super) async fn serve(session: &Rc<Session>, request: StreamFetch, to: (i16, i32)) {
    let partition = PartitionKey {
        topic: request.topic.detached(),
        partition: request.partition,
    };
    let consumer = request.consumer.as_ref().map(thalweg_wire::Str::detached);
    let mut answer = Streamed {
        topic: partition.topic.clone(),
        partition: partition.partition,
        next_offset: -1,
        ..Streamed::default()
    };
    let Some(stream) = session.open_stream(partition, consumer) else {
        let text = format!("a connection has {STREAMS_MAX} streams at most");
        answer.error = ErrorCode::other(text);
        session.outbox.put(&answer, to);
        return;
    };
    answer.stream = stream.id;
    let mut chain = match begin(session, &stream, &request).await {
        Ok(chain) => chain,
        Err(error) => {
            answer.error = error;
            session.outbox.put(&answer, to);
            session.close_stream(stream.id);
            return;
        }
    };
    let bytes_max = request.bytes_max.clamp(1, ANSWER_BYTES_MAX);
    let mut offset = request.offset;
    // A client that reads to the end must not wait for a view's next match to learn that it is there.
    let mut first_end = None;
    loop {
        let waits = first_end.is_some_and(|end| offset >= end);
        match next(session, &stream, (offset, bytes_max), waits, &mut chain).await {
            Ok((data, shown)) => {
                offset = shown.next;
                first_end.get_or_insert(data.last_stable_offset);
                answer.error = shown.error;
                answer.high_watermark = data.last_stable_offset;
                answer.log_start = data.log_start_offset;
                answer.records = shown.records;
                session.outbox.put(&answer, to);
                if answer.error.is_error() {
                    break;
                }
                stream.taken.notified().await;
            }
            Err(error) => {
                answer.error = error;
                answer.records = Bytes::new();
                session.outbox.put(&answer, to);
                break;
            }
        }
    }
    session.close_stream(stream.id);
}

/// The chain that a client asks for, which has seen what it wants to see.
async fn begin(
    session: &Rc<Session>,
    stream: &Stream,
    request: &StreamFetch,
) -> Result<Option<Chained>, ErrorCode> {
    let mut chain = chain::begin(session, &request.modules).await?;
    if let Some(chain) = &mut chain
        && let Some(wanted) = chain.wants()
    {
        look_back::show(session, &stream.partition, chain, wanted).await?;
    }
    Ok(chain)
}

/// Waits for committed records from an offset on; the first fetch returns at once unless `waits` is set.
async fn next(
    session: &Session,
    stream: &Stream,
    (offset, bytes_max): (i64, i32),
    mut waits: bool,
    chain: &mut Option<Chained>,
) -> Result<(PartitionData, Shown), ErrorCode> {
    loop {
        let data = match fetch(session, &stream.partition, (offset, bytes_max), waits).await {
            Ok(data) => data,
            Err(AskError::Lost(_)) => {
                sleep(LOOK_AGAIN).await;
                continue;
            }
            Err(error) => return Err(errors::unanswered(&error)),
        };
        let changes_hands = [
            Kafka::NotLeaderOrFollower,
            Kafka::LeaderNotAvailable,
            Kafka::FencedLeaderEpoch,
            Kafka::UnknownLeaderEpoch,
        ];
        let code = data.error_code;
        if changes_hands.iter().any(|one| one.code() == code) {
            sleep(LOOK_AGAIN).await;
            continue;
        }
        if code == Kafka::OffsetOutOfRange.code() {
            return Err(out_of_range(session, &stream.partition, offset).await);
        }
        if code != 0 {
            return Err(errors::told(code, None));
        }
        let shown = show(session, &data, offset, chain).await?;
        let shown = shown.map_err(|error| {
            let PartitionKey { topic, partition } = &stream.partition;
            tracing::error!(%topic, partition, offset, %error, "cannot convert stored records for a Fluvio client");
            ErrorCode::StorageError
        })?;
        if shown.next > offset || shown.error.is_error() {
            return Ok((data, shown));
        }
        waits = true;
    }
}

/// A client whose records were deleted goes on with the first that are kept, if it is told where those are.
async fn out_of_range(session: &Session, of: &PartitionKey, offset: i64) -> ErrorCode {
    match offsets::start(session, &of.topic, of.partition).await {
        Ok(start) if offset < start => ErrorCode::OffsetEvicted {
            offset,
            next_available: start,
        },
        Ok(_) => ErrorCode::OffsetOutOfRange,
        Err(error) => error,
    }
}

/// Committed records of a partition from an offset on. Where there are none yet it waits for them, unless `waits` is false.
pub(in crate::fluvio) async fn fetch(
    session: &Session,
    PartitionKey { topic, partition }: &PartitionKey,
    (offset, bytes_max): (i64, i32),
    waits: bool,
) -> Result<PartitionData, AskError> {
    let partition = i32::try_from(*partition).unwrap_or(i32::MAX);
    let leader = session.fluvio.cluster.leader_of(topic, partition);
    let is_here = leader.is_none_or(|leader| leader == session.fluvio.cluster.node_id());
    let wait = match (waits, is_here) {
        (false, _) => Duration::ZERO,
        (true, true) => WAIT,
        (true, false) => WAIT_ELSEWHERE,
    };
    let request = FetchRequest {
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes: bytes_max,
        isolation_level: 1,
        topics: vec![FetchTopic {
            topic: topic.clone(),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset: offset,
                partition_max_bytes: bytes_max,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let answer = session
        .kafka
        .ask_at(leader, &request, VERSION, wait)
        .await?;
    let mut partitions = answer
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions);
    Ok(partitions.next().unwrap_or_else(|| PartitionData {
        error_code: answer.error_code,
        ..PartitionData::default()
    }))
}

async fn show(
    session: &Session,
    data: &PartitionData,
    from: i64,
    chain: &mut Option<Chained>,
) -> Result<Result<Shown, StoredRecordsError>, ErrorCode> {
    let stored = data.records.clone().unwrap_or_default();
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|one| (one.producer_id, one.first_offset));
    let aborted = Aborted::new(aborted.collect());
    if let Some(chain) = chain {
        let look = move |chain: &mut Running| to_fluvio(stored, aborted, from, Some(chain));
        return chain.run(session, look).await;
    }
    if stored.len() < LONG_BYTES {
        return Ok(to_fluvio(stored, aborted, from, None));
    }
    let shown = spawn_blocking(move || to_fluvio(stored, aborted, from, None)).await;
    shown.map_err(ErrorCode::other)
}

/// Notes how far a client has taken its streams.
pub(super) fn taken(session: &Session, request: &UpdateOffsets) -> OffsetsUpdated {
    let results = request.updates.iter().map(|update| OffsetUpdated {
        stream: update.stream,
        error: match session.stream(update.stream) {
            Some(stream) => {
                stream.taken.notify_one();
                ErrorCode::None
            }
            None => ErrorCode::FetchSessionNotFound,
        },
    });
    OffsetsUpdated {
        results: results.collect(),
    }
}
