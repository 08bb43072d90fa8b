//! Records of Fluvio's producers.
//!
//! Such a producer tries again after a lost connection, but gives a batch up for which it is told of an error. So while a partition has
//! no leader, its records wait for one, as long as the request may.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::ErrorCode as Kafka;
use thalweg_smartmodule_host::Session as Running;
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
use crate::kafka::local::{AskError, Taken};

/// Names topics, and tells of single records.
const VERSION: i16 = 9;

/// How soon a partition without a leader is looked at again, where nobody says that it has one.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The base offset of records that were not stored one for one. A client adds each record's place in the batch, so -1 would yield the
/// offsets of other records; with this one every sum is negative.
const NO_OFFSET: i64 = -(1 << 31);

/// What all records of a request are appended with.
#[derive(Clone, Copy, Debug)]
struct Terms {
    acks: i16,
    timeout: Duration,
    deadline: Instant,
}

/// Where records go, and its place in the request.
struct Place {
    topic: Str,
    partition: i32,
    at: (usize, usize),
}

pub(super) async fn answer(
    session: &Rc<Session>,
    request: Produce,
    mut turn: Option<Turn>,
) -> Produced {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let terms = Terms {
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
            let place = Place {
                topic: topic.name.clone(),
                partition: i32::try_from(partition.index).unwrap_or(i32::MAX),
                at: (topic_at, at),
            };
            if refused.is_error() {
                partitions[at].error = refused.clone();
                continue;
            }
            match to_kafka(session, partition.records, &mut chain).await {
                Ok(Some(batch)) => batches.push((place, batch)),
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
        turn.come().await;
    }
    // The next request's turn comes when all of these have their places.
    let turn = Rc::new(turn);
    let mut appends = JoinSet::new();
    for (place, (batch, is_whole)) in batches {
        let (session, turn) = (Rc::clone(session), Rc::clone(&turn));
        appends.spawn_local(async move {
            let first = put(&session, &place, batch.clone(), terms).await;
            drop(turn);
            let mut answer = append(&session, &place, (first, batch), terms).await;
            if !is_whole || answer.base_offset < 0 {
                answer.base_offset = NO_OFFSET;
            }
            (place.at, answer)
        });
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

/// What is to be stored of the records for a partition, and whether each has the place that it was sent in.
async fn to_kafka(
    session: &Session,
    sent: Bytes,
    chain: &mut Option<Chained>,
) -> Result<Option<(Bytes, bool)>, ErrorCode> {
    match (transcoded(sent).await?, chain) {
        (Some(batch), Some(chain)) => {
            let work = move |chain: &mut Running| transcode::through(&batch, chain);
            chain.run(session, work).await?
        }
        (batch, _) => Ok(batch.map(|batch| (batch, true))),
    }
}

async fn transcoded(sent: Bytes) -> Result<Option<Bytes>, ErrorCode> {
    let made = if transcode::is_compressed(&sent) {
        let made = spawn_blocking(|| transcode::to_kafka(sent)).await;
        made.map_err(ErrorCode::other)?
    } else {
        transcode::to_kafka(sent)
    };
    made.map_err(|error| match error {
        transcode::SentRecordsError::Compression(_) | transcode::SentRecordsError::Snappy(_) => {
            ErrorCode::CompressionError
        }
        transcode::SentRecordsError::Batch(_)
        | transcode::SentRecordsError::Codec(_)
        | transcode::SentRecordsError::Build(_) => ErrorCode::other(error),
    })
}

type Answered = Result<ProduceResponse, AskError>;

/// An append whose records have their place, or that was tried.
enum Put {
    Taken(Taken<ProduceRequest>),
    Answered(Answered),
}

/// Hands records to whoever leads the partition. Here they have their place when this returns.
async fn put(session: &Session, place: &Place, batch: Bytes, terms: Terms) -> Put {
    let request = ProduceRequest {
        transactional_id: None,
        acks: terms.acks,
        timeout_ms: i32::try_from(terms.timeout.as_millis()).unwrap_or(i32::MAX),
        topic_data: vec![TopicProduceData {
            name: place.topic.clone(),
            partition_data: vec![PartitionProduceData {
                index: place.partition,
                records: Some(batch),
            }],
            ..TopicProduceData::default()
        }],
    };
    let leader = session
        .fluvio
        .cluster
        .leader_of(&place.topic, place.partition);
    if leader.is_none_or(|leader| leader == session.fluvio.cluster.node_id()) {
        let taken = session.kafka.put(&request, VERSION);
        taken.ordered(&session.fluvio.kafka).await;
        return Put::Taken(taken);
    }
    let asked = session
        .kafka
        .ask_at(leader, &request, VERSION, terms.timeout);
    Put::Answered(asked.await)
}

/// Waits for the records to be stored, and tries again while the partition changes hands.
async fn append(
    session: &Session,
    place: &Place,
    (mut put_last, batch): (Put, Bytes),
    terms: Terms,
) -> ProducedPartition {
    loop {
        let changed = session.fluvio.cluster.leaders_changed();
        let answer = match put_last {
            Put::Taken(taken) => taken.answer().await,
            Put::Answered(answer) => answer,
        };
        let (partition, passes) = judge(answer);
        if !passes {
            return partition;
        }
        let news = async {
            tokio::select! {
                () = changed => {}
                () = sleep(LOOK_AGAIN) => {}
            }
        };
        if timeout_at(terms.deadline, news).await.is_err() {
            return ProducedPartition {
                error: ErrorCode::RequestTimedOut {
                    timeout_ms: u64::try_from(terms.timeout.as_millis()).unwrap_or(u64::MAX),
                },
                ..partition
            };
        }
        put_last = put(session, place, batch.clone(), terms).await;
    }
}

/// What is told of an append, and whether it may succeed a moment later.
fn judge(answer: Answered) -> (ProducedPartition, bool) {
    let failed = |error| ProducedPartition {
        error,
        base_offset: -1,
        log_append_time_ms: -1,
        ..ProducedPartition::default()
    };
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => {
            let passes = matches!(error, AskError::Lost(_));
            return (failed(errors::unanswered(&error)), passes);
        }
    };
    let mut partitions = answer
        .responses
        .into_iter()
        .flat_map(|topic| topic.partition_responses);
    let partition = partitions.next().unwrap_or_default();
    let passes = [
        Kafka::NotLeaderOrFollower,
        Kafka::LeaderNotAvailable,
        Kafka::FencedLeaderEpoch,
        Kafka::NotEnoughReplicas,
    ];
    let passes = passes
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
    let told = ProducedPartition {
        index: 0,
        error: errors::told(error_code, text.as_ref()),
        base_offset,
        log_append_time_ms,
        log_start: log_start_offset,
    };
    (told, passes)
}
