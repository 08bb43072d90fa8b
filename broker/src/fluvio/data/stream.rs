//! Serves a stream, which sends a partition's records from an offset until the client disconnects.
//!
//! One response is in flight at a time. The next follows when the client has acknowledged it.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::ErrorCode as KafkaError;
use thalweg_model::batch::{BatchHeader, RawBatch};
use thalweg_smartmodule_host::Session as ChainSession;
use thalweg_wire::fetch::AbortedFilter;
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
use super::super::outbox::ReplyTo;
use super::super::session::{STREAMS_MAX, Session, Stream};
use super::chain::{self, Chained};
use super::transcode::{AWAITING_SCHEMA, Converted, StoredRecordsError, to_fluvio};
use super::{look_back, offsets};
use crate::kafka::local::RequestError;
use crate::limits::INLINE_VALIDATION_BYTES_MAX;

/// This version identifies topics by name, and needs no fetch session.
const VERSION: i16 = 12;

const RESPONSE_BYTES_MAX: i32 = 1 << 20;

/// From this size on, records are converted on another thread, because that takes about a
/// millisecond.
const LONG_BYTES: usize = 256 << 10;

/// The maximum wait of a fetch from a local partition.
const WAIT: Duration = Duration::from_secs(600);

/// A remote fetch waits less, because it is not cancelled when the client disconnects.
const REMOTE_WAIT: Duration = Duration::from_secs(5);

/// The delay before a fetch is retried during a leader change.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

pub(super) async fn serve(session: &Rc<Session>, request: StreamFetch, to: ReplyTo) {
    let partition = PartitionKey {
        topic: request.topic.detached(),
        partition: request.partition,
    };
    let consumer = request.consumer.as_ref().map(thalweg_wire::Str::detached);
    let mut response = Streamed {
        topic: partition.topic.clone(),
        partition: partition.partition,
        next_offset: -1,
        ..Streamed::default()
    };
    let Some(stream) = session.open_stream(partition, consumer) else {
        let text = format!("a connection has {STREAMS_MAX} streams at most");
        response.error = ErrorCode::other(text);
        session.outbox.put(&response, to);
        return;
    };
    response.stream = stream.id;

    let mut chain = match begin(session, &stream, &request).await {
        Ok(chain) => chain,
        Err(error) => {
            response.error = error;
            session.outbox.put(&response, to);
            session.close_stream(stream.id);
            return;
        }
    };

    let bytes_max = request.bytes_max.clamp(1, RESPONSE_BYTES_MAX);
    let mut offset = request.offset;
    // A client that reads to the end must not wait for a view's next match to learn that it is
    // there.
    let mut first_end = None;
    loop {
        let waits = first_end.is_some_and(|end| offset >= end);
        match next(session, &stream, offset, bytes_max, waits, &mut chain).await {
            Ok((data, converted)) => {
                offset = converted.next;
                first_end.get_or_insert(data.last_stable_offset);
                response.error = converted.error;
                response.high_watermark = data.last_stable_offset;
                response.log_start = data.log_start_offset;
                response.records = converted.records;
                session.outbox.put(&response, to);
                if response.error.is_error() {
                    break;
                }
                // The client may be slow, and the frame is a copy.
                drop((data, std::mem::take(&mut response.records)));
                stream.taken.notified().await;
            }
            Err(error) => {
                response.error = error;
                response.records = Bytes::new();
                session.outbox.put(&response, to);
                break;
            }
        }
    }
    session.close_stream(stream.id);
}

/// Instantiates the requested chain, and replays its look-back.
async fn begin(
    session: &Rc<Session>,
    stream: &Stream,
    request: &StreamFetch,
) -> Result<Option<Chained>, ErrorCode> {
    let mut chain = chain::begin(session, &request.modules).await?;
    if let Some(chain) = &mut chain
        && let Some(wanted) = chain.wants()
    {
        look_back::replay(session, &stream.partition, chain, wanted).await?;
    }
    Ok(chain)
}

/// Waits for committed records from an offset on; the first fetch returns at once unless `waits` is
/// set.
async fn next(
    session: &Session,
    stream: &Stream,
    offset: i64,
    bytes_max: i32,
    mut waits: bool,
    chain: &mut Option<Chained>,
) -> Result<(PartitionData, Converted), ErrorCode> {
    let network = &session.fluvio.network;
    loop {
        let room = i32::try_from(network.room_for_records()).unwrap_or(i32::MAX);
        let (bytes_max, mut reserved) = (bytes_max.min(room), network.response_charge());
        if !waits {
            reserved.set(usize::try_from(bytes_max).unwrap_or(0));
        }
        let data = match fetch(session, &stream.partition, offset, bytes_max, waits).await {
            Ok(data) => data,
            Err(RequestError::NoResponse(_)) => {
                sleep(RETRY_BACKOFF).await;
                continue;
            }
            Err(error) => return Err(errors::from_request_error(&error)),
        };
        let leader_changes = [
            KafkaError::NotLeaderOrFollower,
            KafkaError::LeaderNotAvailable,
            KafkaError::FencedLeaderEpoch,
            KafkaError::UnknownLeaderEpoch,
        ];
        let code = data.error_code;
        if leader_changes.iter().any(|one| one.code() == code) {
            sleep(RETRY_BACKOFF).await;
            continue;
        }
        if code == KafkaError::OffsetOutOfRange.code() {
            return Err(out_of_range(session, &stream.partition, offset).await);
        }
        if code != 0 {
            return Err(errors::from_kafka(code, None));
        }
        let converted = convert(session, &stream.partition.topic, &data, offset, chain).await?;
        let mut converted = converted.map_err(|error| {
            let PartitionKey { topic, partition } = &stream.partition;
            tracing::error!(%topic, partition, offset, %error, "cannot convert stored records for a Fluvio client");
            ErrorCode::StorageError
        })?;
        if converted.error == AWAITING_SCHEMA {
            converted.error = ErrorCode::None;
            sleep(RETRY_BACKOFF).await;
        }
        if converted.next > offset || converted.error.is_error() {
            return Ok((data, converted));
        }
        waits = true;
    }
}

/// If the records were deleted, the error has the log start offset, at which the client continues.
async fn out_of_range(session: &Session, partition_key: &PartitionKey, offset: i64) -> ErrorCode {
    match offsets::start(session, &partition_key.topic, partition_key.partition).await {
        Ok(start) if offset < start => ErrorCode::OffsetEvicted {
            offset,
            next_available: start,
        },
        Ok(_) => ErrorCode::OffsetOutOfRange,
        Err(error) => error,
    }
}

/// Fetches committed records from the partition's leader. With `waits`, it waits until there are
/// some.
pub(in crate::fluvio) async fn fetch(
    session: &Session,
    PartitionKey { topic, partition }: &PartitionKey,
    offset: i64,
    bytes_max: i32,
    waits: bool,
) -> Result<PartitionData, RequestError> {
    let partition = i32::try_from(*partition).unwrap_or(i32::MAX);
    let leader = session.fluvio.cluster.leader_of(topic, partition);
    let is_local = leader.is_none_or(|leader| leader == session.fluvio.cluster.node_id());
    let wait = match (waits, is_local) {
        (false, _) => Duration::ZERO,
        (true, true) => WAIT,
        (true, false) => REMOTE_WAIT,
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
    let response = session
        .kafka
        .request_at(leader, &request, VERSION, wait)
        .await?;
    let mut partitions = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions);
    Ok(partitions.next().unwrap_or_else(|| PartitionData {
        error_code: response.error_code,
        ..PartitionData::default()
    }))
}

async fn convert(
    session: &Session,
    topic: &str,
    data: &PartitionData,
    from: i64,
    chain: &mut Option<Chained>,
) -> Result<Result<Converted, StoredRecordsError>, ErrorCode> {
    let stored = data.records.clone().unwrap_or_default();
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|one| (one.producer_id, one.first_offset));
    let aborted = AbortedFilter::new(aborted.collect());
    if let Some(chain) = chain {
        let work = move |chain: &mut ChainSession| to_fluvio(stored, aborted, from, Some(chain));
        return chain.transform(session, topic, work).await;
    }
    if stored.len() < LONG_BYTES && uncompressed_bytes(&stored) < INLINE_VALIDATION_BYTES_MAX {
        return Ok(to_fluvio(stored, aborted, from, None));
    }
    let converted = spawn_blocking(move || to_fluvio(stored, aborted, from, None)).await;
    converted.map_err(ErrorCode::other)
}

/// An estimate of what the compressed ones of these batches expand to.
fn uncompressed_bytes(mut batches: &[u8]) -> u64 {
    let mut bytes = 0;
    while let Some(header) = BatchHeader::decode(batches)
        && let Some((batch, rest)) = batches.split_at_checked(header.batch_bytes.max(1))
    {
        bytes += RawBatch::uncompressed_size_hint(batch);
        batches = rest;
    }
    bytes
}

/// Takes a client's acknowledgements, which let its streams send again.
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
