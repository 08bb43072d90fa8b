//! The worker's own compacted topics, and small partitions of them as maps from names to JSON
//! values.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use flow_state::{Error, Result, clock, from_json};
use serde::de::DeserializeOwned;
use thalweg_client::{
    Batch, BatchWriter, Client, FetchError, Fetcher, FetcherConfig, NewTopic, Retry, Topic,
    TopicPartition,
};
use thalweg_model::batch::NewRecord;
use thalweg_model::compression::Compression;
use thalweg_model::{ErrorCode, Timestamp};

const BATCH_BYTES_MAX: usize = 512 << 10;
/// The segment size of a job's topics. It is also the largest state entry, unless the
/// cluster's policy allows less.
pub(super) const SEGMENT_BYTES: usize = 64 << 20;

/// Deletes a topic, and returns when the metadata no longer has it.
pub(crate) async fn delete_topic(client: &Client, topic: &str) -> Result<()> {
    client.delete_topic(topic).await?;
    let deadline = clock::now() + client.timeout();
    while client.find_topic(topic).await?.is_some() {
        if clock::now() > deadline {
            return Err(format!(
                "topic '{topic}' still exists after its deletion; is the job running elsewhere?"
            )
            .into());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Creates a compacted topic unless it exists. The active segment is never compacted, so its size
/// bounds the extra work of a reader.
pub async fn ensure_topic(
    client: &Client,
    name: &str,
    partitions: i32,
    segment_bytes: usize,
) -> Result<Arc<Topic>> {
    let bytes = segment_bytes.to_string();
    let topic = NewTopic {
        name,
        partitions: Some(partitions),
        replication_factor: flow_kafka::client::durable_replicas(client).await?,
        configs: &[
            ("cleanup.policy", "compact"),
            ("segment.bytes", &bytes),
            ("max.message.bytes", &bytes),
        ],
    };
    let optional = ["segment.bytes", "max.message.bytes"];
    Ok(flow_kafka::client::ensure_topic(client, &topic, &optional).await?)
}

/// The configuration of a topic. It is an error if retention can delete its records, as when a
/// consumer has auto-created it.
pub(crate) async fn checked_configs(
    client: &Client,
    topic: &str,
) -> Result<BTreeMap<String, String>> {
    let mut retry = Retry::within(client.timeout());
    let configs = loop {
        let error = match client.topic_configs(topic).await {
            Ok(configs) => break configs,
            Err(error) => error,
        };
        let is_new = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        retry.after_if(error, is_new).await?;
    };
    check_policy(topic, &configs).map(|()| configs)
}

/// Refuses a topic whose cleanup policy would lose entries.
pub fn check_policy(topic: &str, configs: &BTreeMap<String, String>) -> Result<()> {
    match configs.get("cleanup.policy").map(String::as_str) {
        Some("compact") => Ok(()),
        _ => Err(format!(
            "topic '{topic}' must have cleanup.policy=compact, or retention would delete what it stores"
        )
        .into()),
    }
}

/// Encodes keys and values for one partition.
pub fn batches<'a>(
    partition: &TopicPartition,
    entries: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    codec: Compression,
) -> Vec<(TopicPartition, Batch)> {
    let mut writer = BatchWriter::new(BATCH_BYTES_MAX);
    let timestamp = Timestamp(clock::now_ms());
    for (key, value) in entries {
        writer.push(&NewRecord {
            timestamp,
            key: Some(key),
            value,
            headers: &[],
        });
    }
    let batches = writer.finish(codec).expect("a codec takes any bytes");
    batches
        .into_iter()
        .map(|batch| (partition.clone(), batch))
        .collect()
}

/// The latest committed value of each key of a partition.
pub struct CompactedMap {
    client: Arc<Client>,
    fetcher: Fetcher,
    entries: BTreeMap<String, Vec<u8>>,
    /// Keys whose latest record is a tombstone.
    pub removed: BTreeSet<String>,
    next_offset: i64,
}

impl CompactedMap {
    /// Reads to the last stable offset. A topic that does not exist is empty.
    pub async fn read(client: &Arc<Client>, partition: TopicPartition) -> Result<Self> {
        let fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
        let mut map = Self {
            client: Arc::clone(client),
            fetcher,
            entries: BTreeMap::new(),
            removed: BTreeSet::new(),
            next_offset: 0,
        };
        if let Some(topic) = client.find_topic(&partition.topic).await? {
            if topic.partitions.len() <= partition.partition as usize {
                return Err(format!(
                    "topic '{}' has too few partitions, so thalweg-flow has not created it; delete it",
                    topic.name
                )
                .into());
            }
            map.fetcher.seek(partition, 0);
            while !map.advance().await? {}
        }
        Ok(map)
    }

    /// Boxed, because reading is recursive.
    fn read_again(
        client: Arc<Client>,
        partition: TopicPartition,
    ) -> Pin<Box<dyn Future<Output = Result<Self>> + Send>> {
        Box::pin(async move { Self::read(&client, partition).await })
    }

    /// Waits for more records, and returns whether they were the last. Cancel safe.
    pub async fn advance(&mut self) -> Result<bool> {
        let polled = match self.fetcher.poll().await {
            Err(FetchError::Truncated { partition, .. }) => {
                *self = Self::read_again(Arc::clone(&self.client), partition).await?;
                return Ok(true);
            }
            polled => polled?,
        };

        let mut is_at_end = false;
        for fetched in polled {
            fetched.for_each(|record| {
                let key = String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned();
                if let Some(value) = record.value {
                    self.removed.remove(&key);
                    self.entries.insert(key, value.to_vec());
                } else {
                    self.entries.remove(&key);
                    self.removed.insert(key);
                }
                Ok::<_, Error>(())
            })?;
            self.next_offset = fetched.next_offset;
            is_at_end = fetched.next_offset >= fetched.end_offset;
        }
        Ok(is_at_end)
    }

    /// Returns the offset after the records that were read.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Returns the names of all entries.
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.entries.keys()
    }

    /// Decodes the value of an entry.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        self.entries
            .get(key)
            .map(|value| from_json(&format!("record '{key}'"), value))
            .transpose()
    }
}
