//! Collects records for one topic, by partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flow_connector_api::source_host::TopicLimits;
use flow_connector_api::{Record, Result};
use thalweg_client::{Batch, BatchWriter, Client, Topic, TopicPartition, murmur2};
use thalweg_model::Timestamp;
use thalweg_model::batch::{HEADER_BYTES, NewRecord};
use thalweg_model::compression::Compression;
use tokio::task::JoinSet;

/// Half of the brokers' default `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;
/// With [`Spread::Sticky`], the bytes after which records move on to the next partition.
const STICKY_BYTES: usize = 64 << 10;
/// How soon added partitions are used; the Java producer's `metadata.max.age.ms`.
const METADATA_AGE_MAX: Duration = Duration::from_secs(300);

/// When records without a key move on to the next partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spread {
    /// With each [`TopicWriter::take`], so that the records of one write stay in order.
    #[default]
    PerWrite,
    /// The partition changes after 64 KiB.
    Sticky,
    /// The partition changes with each record.
    RoundRobin,
}

/// How to write a topic.
#[derive(Clone, Copy, Default)]
pub struct WriterOptions {
    /// The partition of all records. Otherwise keys hash as in the Java client.
    pub partition: Option<i32>,
    /// The codec.
    pub compression: Option<Compression>,
    /// The size of a batch before compression.
    pub batch_bytes: Option<usize>,
}

/// Parses the name of a compression codec.
pub fn parse_compression(name: &str) -> Result<Compression, String> {
    let name = name.to_lowercase().replace("any", "none");
    let found = Compression::ALL.into_iter().find(|c| c.name() == name);
    found.ok_or_else(|| "the compression must be none, gzip, snappy, lz4 or zstd".to_owned())
}

/// Encodes records into the batches of one topic.
pub struct TopicWriter {
    name: Arc<str>,
    options: WriterOptions,
    spread: Spread,
    record_bytes_max: usize,
    batch_bytes_max: usize,
    partitions: Vec<BatchWriter>,
    /// Divided by [`STICKY_BYTES`], the partition of the next record without a key.
    cursor: usize,
    /// Whether those records all go to the first partition instead.
    keeps_order: bool,
    bytes: usize,
    /// The latest number of partitions, which a task looks up.
    partition_count: Arc<AtomicUsize>,
    _task: JoinSet<()>,
}

/// A client that a writer either borrows while it opens, or shares for as long as it lives.
pub trait WriterClient {
    /// Returns the client, and a handle of it if it is shared.
    fn parts(&self) -> (&Client, Option<&Arc<Client>>);
}

impl WriterClient for Client {
    fn parts(&self) -> (&Client, Option<&Arc<Client>>) {
        (self, None)
    }
}

impl WriterClient for Arc<Client> {
    fn parts(&self) -> (&Client, Option<&Arc<Client>>) {
        (self, Some(self))
    }
}

impl<T: WriterClient> WriterClient for &T {
    fn parts(&self) -> (&Client, Option<&Arc<Client>>) {
        T::parts(self)
    }
}

impl TopicWriter {
    /// Opens a topic that exists. `client` is a `Client` or an `Arc<Client>`; only with the latter does
    /// the writer use partitions that are added later.
    pub async fn open(
        client: &impl WriterClient,
        name: &str,
        options: WriterOptions,
    ) -> Result<Self> {
        let (client, shared) = client.parts();
        let topic = client.find_topic(name).await?;
        let topic = topic.ok_or_else(|| format!("topic '{name}' does not exist"))?;
        Self::new(client, shared, &topic, options).await
    }

    /// Opens a topic that was just looked up or created.
    pub async fn for_topic(
        client: &Arc<Client>,
        topic: &Topic,
        options: WriterOptions,
    ) -> Result<Self> {
        Self::new(client, Some(client), topic, options).await
    }

    async fn new(
        client: &Client,
        shared: Option<&Arc<Client>>,
        topic: &Topic,
        options: WriterOptions,
    ) -> Result<Self> {
        let (name, count) = (topic.name.as_str(), topic.partitions.len().max(1));
        if let Some(index) = options.partition.filter(|index| *index as usize >= count) {
            return Err(format!("topic '{name}' has no partition {index}").into());
        }

        // Writing does not require the right to read the configuration. Without it, or if the limit
        // falls later, the producer splits the batches that are refused.
        let configs = client.topic_configs(name).await.unwrap_or_default();
        let limit = configs.get("max.message.bytes");
        let limit = limit.and_then(|bytes| bytes.parse().ok());
        let limit: usize = limit.unwrap_or(usize::MAX);
        let batch_bytes_max = options.batch_bytes.unwrap_or(BATCH_BYTES).min(limit / 2);

        let partition_count = Arc::new(AtomicUsize::new(count));
        let mut task = JoinSet::new();
        if let Some(client) = shared {
            task.spawn(count_partitions(
                Arc::clone(client),
                name.to_owned(),
                Arc::clone(&partition_count),
            ));
        }
        let mut writer = Self {
            name: name.into(),
            options,
            spread: Spread::default(),
            record_bytes_max: limit.saturating_sub(HEADER_BYTES),
            batch_bytes_max,
            partitions: Vec::new(),
            cursor: 0,
            keeps_order: false,
            bytes: 0,
            partition_count,
            _task: task,
        };
        writer.add_partitions();
        Ok(writer)
    }

    /// Sets how records without a key are spread, and the partition of the first.
    #[must_use]
    pub fn spread(mut self, spread: Spread, first: u16) -> Self {
        (self.spread, self.cursor) = (spread, usize::from(first).wrapping_mul(STICKY_BYTES));
        self
    }

    /// Returns the partitions that the writer uses, and the size of the largest record.
    pub fn limits(&self) -> TopicLimits {
        TopicLimits {
            partitions: self.partitions.len(),
            record_bytes_max: self.record_bytes_max,
        }
    }

    /// Makes a new writer use at most this many partitions, and none that are added later. Records
    /// without a key go to the first, so that they stay in order too.
    pub fn keep_partitions(&mut self, count: usize) {
        self.keeps_order = true;
        self.partitions.truncate(count);
        self.partition_count = Arc::new(AtomicUsize::new(self.partitions.len()));
    }

    /// Refuses a record that the brokers would.
    pub fn check(&self, record: &Record) -> Result<(), String> {
        match record.bytes() {
            bytes if bytes <= self.record_bytes_max => Ok(()),
            bytes => Err(format!(
                "the record has {bytes} bytes, more than max.message.bytes of topic '{}' allows",
                self.name
            )),
        }
    }

    /// Appends a record. `now_ms` is for one without a timestamp.
    pub fn push(&mut self, record: &Record, now_ms: i64) {
        let headers = record.headers.iter();
        let headers = headers.map(|(name, value)| (&name[..], value.as_deref()));
        self.push_borrowed(&NewRecord {
            timestamp: Timestamp(record.timestamp.unwrap_or(now_ms)),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
        });
    }

    /// Appends a record whose parts are borrowed.
    pub fn push_borrowed(&mut self, record: &NewRecord<'_>) {
        let choice = match (self.options.partition, record.key) {
            (Some(index), _) => index as usize,
            (None, Some(key)) => (murmur2(key) & 0x7fff_ffff) as usize,
            (None, None) if self.keeps_order => 0,
            (None, None) => self.cursor / STICKY_BYTES,
        };
        let index = choice % self.partitions.len();
        let bytes = self.partitions[index].push(record);

        self.bytes += bytes;
        self.cursor = self.cursor.wrapping_add(match self.spread {
            Spread::PerWrite => 0,
            Spread::Sticky => bytes.min(STICKY_BYTES),
            Spread::RoundRobin => STICKY_BYTES,
        });
    }

    /// The size of the records that wait for [`Self::take`], before compression.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The batches of the records since the last call.
    pub fn take(&mut self) -> Result<Vec<(TopicPartition, Batch)>> {
        let compression = self.options.compression.unwrap_or(Compression::None);
        let mut all = Vec::new();
        for (writer, index) in self.partitions.iter_mut().zip(0..) {
            let batches = writer.finish(compression);
            let batches = batches.map_err(|cause| format!("cannot compress a batch: {cause}"))?;
            let partition = TopicPartition::new(Arc::clone(&self.name), index);
            all.extend(batches.into_iter().map(|batch| (partition.clone(), batch)));
        }

        self.bytes = 0;
        if self.spread == Spread::PerWrite {
            self.cursor = self.cursor.wrapping_add(STICKY_BYTES);
        }
        self.add_partitions();
        Ok(all)
    }

    fn add_partitions(&mut self) {
        let count = self.partition_count.load(Ordering::Relaxed);
        self.partitions
            .resize_with(count, || BatchWriter::new(self.batch_bytes_max));
    }
}

async fn count_partitions(client: Arc<Client>, topic: String, count: Arc<AtomicUsize>) {
    loop {
        tokio::time::sleep(METADATA_AGE_MAX).await;
        // The producer reports a topic or a cluster that stays unavailable.
        if let Ok(topic) = client.refreshed(&topic, false).await {
            count.fetch_max(topic.partitions.len(), Ordering::Relaxed);
        }
    }
}
