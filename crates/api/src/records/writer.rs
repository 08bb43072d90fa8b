//! Writes the records of HTTP requests. It uses no producer id, because a new id for each request
//! would fill the partitions' producer state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::{
    Acks, Batch, BatchWriter, Client, ClientError, Idempotence, ProduceError, Producer,
    ProducerOptions, Topic, TopicPartition, murmur2,
};
use thalweg_model::batch::NewRecord;
use thalweg_model::compression::Compression;
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_registry::Part;
use utoipa::ToSchema;

use crate::error::{ApiError, ApiResult};
use crate::limits::{BATCH_BYTES, RECORDS_MAX};
use crate::registry::Source;

/// A record that is to be written.
#[derive(Debug, Default)]
pub(super) struct PendingRecord {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Option<Vec<u8>>)>,
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
    /// For the key and for the value, if it was decoded: its schema, and its JSON as it was written.
    pub(super) decoded: [Option<(Source, String)>; 2],
}

impl PendingRecord {
    pub(super) fn decoded(&self, part: Part) -> Option<&(Source, String)> {
        let [key, value] = &self.decoded;
        part.of(key, value).as_ref()
    }
}

/// The result of writing a record.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub(super) struct Written {
    partition: i32,
    /// Null after an error, or if a transform of the topic dropped records.
    offset: Option<i64>,
    pub(super) error_code: Option<u32>,
    pub(super) error: Option<String>,
}

pub(super) fn too_many() -> ApiError {
    ApiError::new(413, format!("a request has at most {RECORDS_MAX} records"))
}

/// Returns a result for each record, once all are committed or have failed. After a failure, the
/// partition's later records are not sent.
pub(super) async fn write(
    client: &Arc<Client>,
    topic: &str,
    records: &[PendingRecord],
) -> ApiResult<Vec<Written>> {
    if records.len() > RECORDS_MAX {
        return Err(too_many());
    }

    let topic = match client.topic(topic).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            client.refreshed(topic, true).await?
        }
        known => known?,
    };

    let mut by_partition: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
    let sticky = sticky_partition(&topic);
    for (position, record) in records.iter().enumerate() {
        by_partition
            .entry(partition_of(&topic, record, sticky)?)
            .or_default()
            .push(position);
    }

    let sends = by_partition.iter().map(|(&partition, positions)| {
        let records = positions
            .iter()
            .map(|&position| &records[position])
            .collect();
        write_partition(
            client,
            TopicPartition::new(topic.name.as_str(), partition),
            records,
        )
    });

    let mut written = vec![Written::default(); records.len()];
    for (results, positions) in join_all(sends).await.into_iter().zip(by_partition.values()) {
        for (result, &position) in results.into_iter().zip(positions) {
            written[position] = result;
        }
    }
    Ok(written)
}

/// Picks a random partition that has a leader, for this request's records without a key.
fn sticky_partition(topic: &Topic) -> i32 {
    let led: Vec<_> = topic
        .partitions
        .iter()
        .filter(|it| it.leader.is_some())
        .collect();
    let choice = (getrandom::u32().unwrap_or_default() as usize).checked_rem(led.len());
    choice.map_or(0, |choice| led[choice].index)
}

fn partition_of(topic: &Topic, record: &PendingRecord, sticky: i32) -> ApiResult<i32> {
    let count = i32::try_from(topic.partitions.len())
        .unwrap_or(i32::MAX)
        .max(1);
    match (record.partition, &record.key) {
        (Some(given), _) if (0..count).contains(&given) => Ok(given),
        (Some(given), _) => Err(ApiError::not_found(format!(
            "topic '{}' has no partition {given}",
            topic.name
        ))),
        (None, Some(key)) => Ok((murmur2(key).cast_signed() & i32::MAX) % count),
        (None, None) => Ok(sticky),
    }
}

async fn write_partition(
    client: &Arc<Client>,
    partition: TopicPartition,
    records: Vec<&PendingRecord>,
) -> Vec<Written> {
    let mut written = Vec::with_capacity(records.len());
    let sent = async {
        let mut producer = producer(client).await?;
        let batches = batches(&records)?.into_iter();
        let batches = batches.map(|batch| (partition.clone(), batch)).collect();
        let sent = producer.send(batches).await;

        for receipt in producer.take_receipts() {
            written.extend((0..receipt.count).map(|delta| Written {
                partition: partition.partition,
                offset: receipt.base_offset.map(|first| first + i64::from(delta)),
                ..Written::default()
            }));
        }
        Ok::<_, ApiError>(sent.map_err(ProduceError::into_cause)?)
    };

    if let Err(error) = sent.await {
        let failed = Written {
            partition: partition.partition,
            offset: None,
            error_code: Some(error.error_code),
            error: Some(error.message),
        };
        written.resize(records.len(), failed);
    }
    written
}

/// The timestamp of a new record.
pub(crate) fn now_ms() -> i64 {
    #[expect(clippy::disallowed_methods, reason = "a producer stamps its records")]
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

fn batches(records: &[&PendingRecord]) -> ApiResult<Vec<Batch>> {
    let (now, mut writer) = (now_ms(), BatchWriter::new(BATCH_BYTES));
    for record in records {
        let headers = record.headers.iter();
        let headers = headers.map(|(name, value)| (name.as_bytes(), value.as_deref()));
        writer.push(&NewRecord {
            timestamp: Timestamp(record.timestamp.unwrap_or(now)),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
        });
    }
    let batches = writer.finish(Compression::None);
    batches.map_err(|error| ApiError::invalid(error.to_string()))
}

/// Creates a producer that resends a batch only after a leader change.
async fn producer(client: &Arc<Client>) -> Result<Producer, ClientError> {
    let options = ProducerOptions {
        acks: Acks::All,
        idempotence: Idempotence::Disabled,
    };
    let producer = Producer::with_options(Arc::clone(client), options).await;
    producer.map_err(ProduceError::into_cause)
}

/// Writes one encoded batch as it is.
pub(crate) async fn send(
    client: &Arc<Client>,
    partition: TopicPartition,
    batch: Bytes,
) -> Result<(), ClientError> {
    let sent = producer(client).await?.send_encoded(partition, batch).await;
    sent.map(drop).map_err(ProduceError::into_cause)
}
