//! The worker's own compacted topics, and small partitions of them as maps from names to JSON values.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use thalweg_client::{
    Batch, BatchWriter, Client, Fetcher, FetcherConfig, NewTopic, Topic, TopicPartition,
};
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;
use thalweg_model::compression::Compression;

use super::from_json;
use crate::{Error, Result, clock};

const BATCH_BYTES_MAX: usize = 512 << 10;
const REPLICAS: usize = 3;

/// Creates a compacted topic unless it exists. The active segment is never compacted, so its size bounds the extra work of a reader.
pub(crate) async fn ensure_topic(
    client: &Client,
    name: &str,
    partitions: i32,
    segment_bytes: usize,
) -> Result<Arc<Topic>> {
    let brokers = client.metadata(Some(&[]), false).await?.brokers.len();
    let bytes = segment_bytes.to_string();
    let topic = NewTopic {
        name,
        partitions: Some(partitions),
        replication_factor: (brokers >= REPLICAS).then_some(REPLICAS as i16),
        configs: &[
            ("cleanup.policy", "compact"),
            ("segment.bytes", &bytes),
            ("max.message.bytes", &bytes),
        ],
    };
    Ok(client.ensure_topic(&topic).await?)
}

/// Encodes keys and values for one partition.
pub(crate) fn batches<'a>(
    partition: &TopicPartition,
    entries: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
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
    let batches = writer
        .finish(Compression::None)
        .expect("no codec is involved");
    batches
        .into_iter()
        .map(|batch| (partition.clone(), batch))
        .collect()
}

/// The latest committed value of each key of a partition.
pub(crate) struct CompactedMap {
    fetcher: Fetcher,
    entries: BTreeMap<String, Vec<u8>>,
    next_offset: i64,
}

impl CompactedMap {
    /// Reads to the last stable offset. A topic that does not exist is empty.
    pub(crate) async fn read(client: &Arc<Client>, partition: TopicPartition) -> Result<Self> {
        let fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
        let mut map = Self {
            fetcher,
            entries: BTreeMap::new(),
            next_offset: 0,
        };
        if client.find_topic(&partition.topic).await?.is_some() {
            map.fetcher.seek(partition, 0);
            while !map.advance().await? {}
        }
        Ok(map)
    }

    /// Waits for more records, and returns whether they were the last. Cancel safe.
    pub(crate) async fn advance(&mut self) -> Result<bool> {
        let mut is_at_end = false;
        for fetched in self.fetcher.poll().await? {
            fetched.for_each(|record| {
                let key = String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned();
                match record.value {
                    Some(value) => self.entries.insert(key, value.to_vec()),
                    None => self.entries.remove(&key),
                };
                Ok::<_, Error>(())
            })?;
            self.next_offset = fetched.next_offset;
            is_at_end = fetched.next_offset >= fetched.end_offset;
        }
        Ok(is_at_end)
    }

    pub(crate) fn next_offset(&self) -> i64 {
        self.next_offset
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &String> {
        self.entries.keys()
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>> {
        self.entries
            .get(key)
            .map(|value| from_json(&format!("record '{key}'"), value))
            .transpose()
    }
}
