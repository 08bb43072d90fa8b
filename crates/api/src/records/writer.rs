//! Writes records without a producer id: one for each HTTP request would fill the partitions' producer state.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::future::join_all;
use serde::Serialize;
use thalweg_client::{Client, ClientError, Retry, Topic, check_text, murmur2};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use thalweg_wire::messages::ProduceRequest;
use thalweg_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use utoipa::ToSchema;

use crate::error::{ApiError, ApiResult};
use crate::limits::{BATCH_BYTES, RECORDS_MAX};

/// A record that is to be written.
#[derive(Debug, Default)]
pub(super) struct Draft {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Option<Vec<u8>>)>,
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
}

/// What became of a record.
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

/// Returns a result for each record, once all are committed or have failed. After a failure, the partition's later records are not sent.
pub(super) async fn write(
    client: &Client,
    topic: &str,
    drafts: &[Draft],
) -> ApiResult<Vec<Written>> {
    if drafts.len() > RECORDS_MAX {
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
    for (position, draft) in drafts.iter().enumerate() {
        by_partition
            .entry(partition_of(&topic, draft, sticky)?)
            .or_default()
            .push(position);
    }
    let sends = by_partition.iter().map(|(&partition, positions)| {
        let drafts = positions
            .iter()
            .map(|&position| &drafts[position])
            .collect();
        write_partition(client, (&topic, partition), drafts)
    });
    let mut written = vec![Written::default(); drafts.len()];
    for (results, positions) in join_all(sends).await.into_iter().zip(by_partition.values()) {
        for (result, &position) in results.into_iter().zip(positions) {
            written[position] = result;
        }
    }
    Ok(written)
}

/// Where this request's records without a key go: some partition that has a leader.
fn sticky_partition(topic: &Topic) -> i32 {
    let led: Vec<_> = topic
        .partitions
        .iter()
        .filter(|of| of.leader.is_some())
        .collect();
    let drawn = (getrandom::u32().unwrap_or_default() as usize).checked_rem(led.len());
    drawn.map_or(0, |drawn| led[drawn].index)
}

fn partition_of(topic: &Topic, draft: &Draft, sticky: i32) -> ApiResult<i32> {
    let count = i32::try_from(topic.partitions.len())
        .unwrap_or(i32::MAX)
        .max(1);
    match (draft.partition, &draft.key) {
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
    client: &Client,
    (topic, partition): (&Topic, i32),
    drafts: Vec<&Draft>,
) -> Vec<Written> {
    let mut written = Vec::with_capacity(drafts.len());
    while written.len() < drafts.len() {
        let sent = async {
            let (batch, count) = next_batch(&drafts[written.len()..])?;
            Ok::<_, ApiError>((send(client, (topic, partition), batch).await?, count))
        };
        match sent.await {
            Ok((first, count)) => written.extend((0..count).map(|delta| Written {
                partition,
                offset: (first >= 0).then_some(first + i64::from(delta)),
                ..Written::default()
            })),
            Err(error) => {
                let failed = Written {
                    partition,
                    offset: None,
                    error_code: Some(error.error_code),
                    error: Some(error.message),
                };
                written.resize(drafts.len(), failed);
            }
        }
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

/// A batch of the first records, and how many it has.
fn next_batch(drafts: &[&Draft]) -> ApiResult<(Bytes, i32)> {
    let now = now_ms();
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for draft in drafts {
        let size = draft.value.as_ref().map_or(0, Vec::len);
        if builder.count() > 0 && builder.plain_bytes() + size > BATCH_BYTES {
            break;
        }
        let headers = draft.headers.iter();
        let headers: Vec<_> = headers
            .map(|(name, value)| (name.as_bytes(), value.as_deref()))
            .collect();
        builder.push(&NewRecord {
            timestamp: Timestamp(draft.timestamp.unwrap_or(now)),
            key: draft.key.as_deref(),
            value: draft.value.as_deref(),
            headers: &headers,
        });
    }
    let count = builder.count();
    let batch = builder
        .finish()
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    Ok((
        batch
            .assign(Offset::ZERO, LeaderEpoch::ZERO)
            .bytes()
            .clone(),
        count,
    ))
}

/// Returns the batch's first offset. It is sent again only after a change of the leader.
pub(crate) async fn send(
    client: &Client,
    (topic, index): (&Topic, i32),
    batch: Bytes,
) -> Result<i64, ClientError> {
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: client.timeout_ms(),
        topic_data: vec![TopicProduceData {
            name: topic.name.as_str().into(),
            topic_id: topic.id,
            partition_data: vec![PartitionProduceData {
                index,
                records: Some(batch),
            }],
        }],
        ..ProduceRequest::default()
    };
    let mut retry = Retry::within(client.timeout());
    loop {
        let attempt = async {
            let leaders = client.by_leader(&topic.name, &[index]).await?;
            let leader = leaders.into_keys().next().unwrap_or(-1);
            let response = client.broker(leader).await?.send(&request).await?;
            let mut partitions = response
                .responses
                .into_iter()
                .flat_map(|of| of.partition_responses);
            let result = partitions.next().unwrap_or_default();
            let subject = format!("partition {index} of '{}'", topic.name);
            check_text(result.error_code, result.error_message.as_ref(), &subject)?;
            Ok::<_, ClientError>(result.base_offset)
        };
        match attempt.await {
            Err(error) if is_elsewhere(&error) => {
                client.forget(&topic.name);
                retry.after(error).await?;
            }
            result => return result,
        }
    }
}

fn is_elsewhere(error: &ClientError) -> bool {
    matches!(error, ClientError::NoLeader { .. })
        || matches!(
            error.code(),
            Some(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicId)
        )
}
