//! Handles Fluvio's Produce requests.
//!
//! A Fluvio producer retries after a lost connection, but drops a batch that gets an error. So
//! while a partition has no leader, the broker retries until the request's timeout.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::ErrorCode as KafkaError;
use thalweg_model::acl::Operation;
use thalweg_smartmodule_host::Session as ChainSession;
use thalweg_wire::Str;
use thalweg_wire::fluvio::ErrorCode;
use thalweg_wire::fluvio::data::{Produce, Produced, ProducedPartition, ProducedTopic};
use thalweg_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use thalweg_wire::messages::produce_response::PartitionProduceResponse;
use thalweg_wire::messages::{ProduceRequest, ProduceResponse};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout_at};

use super::super::errors;
use super::super::session::{Session, Turn};
use super::chain::{self, Chained};
use super::transcode;
use crate::kafka::local::{PendingResponse, RequestError};
use crate::task::in_turns;

/// This version identifies topics by name, and reports errors of single records.
const VERSION: i16 = 9;

/// The delay before a retry, unless a leader change comes first.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The base offset of records that were not stored one for one. A client adds each record's place
/// in the batch, so -1 would yield the offsets of other records; with this one every sum is
/// negative.
const NO_OFFSET: i64 = -(1 << 31);

/// The options that apply to all partitions of a request.
#[derive(Clone, Copy, Debug)]
struct AppendOptions {
    acks: i16,
    timeout: Duration,
    deadline: Instant,
}

/// A partition, with its indexes in the request.
struct Destination {
    topic: Str,
    partition: i32,
    at: (usize, usize),
}

pub(super) async fn handle(
    session: &Rc<Session>,
    request: Produce,
    mut turn: Option<Turn>,
) -> Produced {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let options = AppendOptions {
        acks: request.acks,
        timeout,
        deadline: Instant::now() + timeout,
    };
    let mut produced = Produced::default();
    let mut batches = Vec::new();
    let (mut chain, refused) = match chain::begin(session, &request.modules).await {
        Ok(chain) => (chain, ErrorCode::None),
        Err(error) => (None, error),
    };

    for (topic_at, topic) in request.topics.into_iter().enumerate() {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (at, partition) in topic.partitions.into_iter().enumerate() {
            partitions.push(ProducedPartition {
                index: partition.index,
                base_offset: NO_OFFSET,
                log_append_time_ms: -1,
                ..ProducedPartition::default()
            });
            let destination = Destination {
                topic: topic.name.clone(),
                partition: i32::try_from(partition.index).unwrap_or(i32::MAX),
                at: (topic_at, at),
            };
            if refused.is_error() {
                partitions[at].error = refused.clone();
                continue;
            }
            match to_kafka(
                session,
                &topic.name,
                partition.records,
                &mut chain,
                options.deadline,
            )
            .await
            {
                Ok(Some(batch)) => batches.push((destination, batch)),
                Ok(None) => {}
                Err(error) => partitions[at].error = error,
            }
        }
        produced.topics.push(ProducedTopic {
            name: topic.name,
            partitions,
        });
    }

    if let Some(turn) = &mut turn {
        turn.wait().await;
    }
    // The next request may start once all of these batches are ordered in their logs.
    let turn = Rc::new(turn);
    let mut appends = JoinSet::new();
    for (destination, (batch, is_whole)) in batches {
        let (session, turn) = (Rc::clone(session), Rc::clone(&turn));
        appends.spawn_local(in_turns(async move {
            let first = put(&session, &destination, batch.clone(), options).await;
            drop(turn);
            let mut response = append(&session, &destination, first, batch, options).await;
            if !is_whole || response.base_offset < 0 {
                response.base_offset = NO_OFFSET;
            }
            (destination.at, response)
        }));
    }
    drop(turn);

    while let Some(appended) = appends.join_next().await {
        match appended {
            Ok(((topic, at), partition)) => {
                let index = produced.topics[topic].partitions[at].index;
                produced.topics[topic].partitions[at] = ProducedPartition { index, ..partition };
            }
            Err(error) => tracing::error!(%error, "a Fluvio produce request failed"),
        }
    }
    produced
}

/// Converts the records for one partition, and applies the chain. The flag says whether each record
/// has kept its index in the batch.
async fn to_kafka(
    session: &Session,
    topic: &str,
    sent: Bytes,
    chain: &mut Option<Chained>,
    deadline: Instant,
) -> Result<Option<(Bytes, bool)>, ErrorCode> {
    match (transcoded(sent).await?, chain) {
        (Some(batch), Some(chain)) => {
            // The chain uses the topic's schemas and counters before the append is authorized.
            let rights = session.kafka.rights_for("Produce");
            if rights.is_some_and(|rights| !rights.topic(Operation::Write, topic)) {
                return Err(errors::from_kafka(
                    KafkaError::TopicAuthorizationFailed.code(),
                    None,
                ));
            }
            loop {
                let batch = batch.clone();
                let work = move |chain: &mut ChainSession| transcode::through(&batch, chain);
                let output = chain.transform(session, topic, work).await?;
                if output != Err(transcode::AWAITING_SCHEMA) || Instant::now() >= deadline {
                    return output;
                }
                sleep(RETRY_BACKOFF).await;
            }
        }
        (batch, _) => Ok(batch.map(|batch| (batch, true))),
    }
}

async fn transcoded(sent: Bytes) -> Result<Option<Bytes>, ErrorCode> {
    let converted = if transcode::is_compressed(&sent) {
        let converted = spawn_blocking(|| transcode::to_kafka(sent)).await;
        converted.map_err(ErrorCode::other)?
    } else {
        transcode::to_kafka(sent)
    };
    converted.map_err(|error| match error {
        transcode::SentRecordsError::Compression(_) | transcode::SentRecordsError::Snappy(_) => {
            ErrorCode::CompressionError
        }
        transcode::SentRecordsError::Batch(_)
        | transcode::SentRecordsError::Codec(_)
        | transcode::SentRecordsError::Build(_) => ErrorCode::other(error),
    })
}

type ProduceResult = Result<ProduceResponse, RequestError>;

/// A local append that is ordered but not yet acknowledged, or the result of a remote one.
enum Put {
    Taken(PendingResponse<ProduceRequest>),
    Completed(ProduceResult),
}

/// Sends a batch to the partition's leader. Its order is fixed when this returns.
async fn put(
    session: &Session,
    destination: &Destination,
    batch: Bytes,
    options: AppendOptions,
) -> Put {
    let request = ProduceRequest {
        transactional_id: None,
        acks: options.acks,
        timeout_ms: i32::try_from(options.timeout.as_millis()).unwrap_or(i32::MAX),
        topic_data: vec![TopicProduceData {
            name: destination.topic.clone(),
            partition_data: vec![PartitionProduceData {
                index: destination.partition,
                records: Some(batch),
            }],
            ..TopicProduceData::default()
        }],
    };
    let leader = session
        .fluvio
        .cluster
        .leader_of(&destination.topic, destination.partition);
    if leader.is_none_or(|leader| leader == session.fluvio.cluster.node_id()) {
        let taken = session.kafka.submit(&request, VERSION);
        taken.ordered(&session.fluvio.kafka).await;
        return Put::Taken(taken);
    }
    let pending = session
        .kafka
        .request_at(leader, &request, VERSION, options.timeout);
    Put::Completed(pending.await)
}

/// Waits for the acknowledgement, and retries during a leader change.
async fn append(
    session: &Session,
    destination: &Destination,
    mut put_last: Put,
    batch: Bytes,
    options: AppendOptions,
) -> ProducedPartition {
    loop {
        let changed = session.fluvio.cluster.leaders_changed();
        let response = match put_last {
            Put::Taken(taken) => taken.reply().await,
            Put::Completed(response) => response,
        };
        let (partition, is_retriable) = convert_response(response);
        if !is_retriable {
            return partition;
        }
        let retry = async {
            tokio::select! {
                () = changed => {}
                () = sleep(RETRY_BACKOFF) => {}
            }
        };
        if timeout_at(options.deadline, retry).await.is_err() {
            return ProducedPartition {
                error: ErrorCode::RequestTimedOut {
                    timeout_ms: u64::try_from(options.timeout.as_millis()).unwrap_or(u64::MAX),
                },
                ..partition
            };
        }
        put_last = put(session, destination, batch.clone(), options).await;
    }
}

/// Converts the result of an append, and says whether a retry may succeed.
fn convert_response(response: ProduceResult) -> (ProducedPartition, bool) {
    let failed = |error| ProducedPartition {
        error,
        base_offset: -1,
        log_append_time_ms: -1,
        ..ProducedPartition::default()
    };
    let response = match response {
        Ok(response) => response,
        Err(error) => {
            let is_retriable = matches!(error, RequestError::NoResponse(_));
            return (failed(errors::from_request_error(&error)), is_retriable);
        }
    };
    let mut partitions = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partition_responses);
    let partition = partitions.next().unwrap_or_default();
    let is_retriable = [
        KafkaError::NotLeaderOrFollower,
        KafkaError::LeaderNotAvailable,
        KafkaError::FencedLeaderEpoch,
        KafkaError::NotEnoughReplicas,
    ];
    let is_retriable = is_retriable
        .iter()
        .any(|code| code.code() == partition.error_code);
    let PartitionProduceResponse {
        error_code,
        base_offset,
        log_append_time_ms,
        log_start_offset,
        ..
    } = partition;
    let text = partition.error_message.or_else(|| {
        let mut records = partition.record_errors.into_iter();
        records.next()?.batch_index_error_message
    });
    let converted = ProducedPartition {
        index: 0,
        error: errors::from_kafka(error_code, text.as_ref()),
        base_offset,
        log_append_time_ms,
        log_start: log_start_offset,
    };
    (converted, is_retriable)
}
