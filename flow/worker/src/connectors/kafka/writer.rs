//! Collects an epoch's records for one topic, by partition.

use std::sync::Arc;
use std::time::{Duration, Instant};

use flow_model::Options;
use thalweg_client::{BatchWriter, Client, NewTopic, TopicPartition, murmur2};
use thalweg_model::batch::NewRecord;
use thalweg_model::compression::Compression;
use tokio::runtime::Handle;

use crate::epoch::{Epoch, Route};
use crate::{Result, clock};

/// Half of the brokers' default `max.message.bytes`.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Records without a key move on to the next partition after this many bytes.
const STICKY_BYTES: usize = 64 << 10;
/// How soon added partitions are used; the Java producer's `metadata.max.age.ms`.
const METADATA_AGE_MAX: Duration = Duration::from_secs(300);

#[derive(Clone, Copy)]
enum Partitioner {
    Default,
    Fixed,
    RoundRobin,
}

#[derive(Clone, Copy)]
pub(super) struct WriterOptions {
    partitioner: Partitioner,
    compression: Compression,
}

impl WriterOptions {
    pub(super) fn parse(options: &Options, is_upsert: bool) -> Result<Self, String> {
        let partitioner = match options.choice(
            "sink.partitioner",
            if is_upsert {
                &["default"]
            } else {
                &["default", "fixed", "round-robin"]
            },
        )? {
            "fixed" => Partitioner::Fixed,
            "round-robin" => Partitioner::RoundRobin,
            _ => Partitioner::Default,
        };
        let codec = options.choice(
            "properties.compression.type",
            &["none", "gzip", "snappy", "lz4", "zstd"],
        )?;
        Ok(Self {
            partitioner,
            compression: Compression::ALL
                .into_iter()
                .find(|known| known.name() == codec)
                .unwrap_or(Compression::None),
        })
    }
}

pub(super) struct TopicWriter {
    runtime: Handle,
    client: Arc<Client>,
    topic: Arc<str>,
    options: WriterOptions,
    batch_bytes_max: usize,
    partitions: Vec<BatchWriter>,
    described: Instant,
    /// Divided by [`STICKY_BYTES`], the partition of the next record without a key.
    cursor: usize,
    bytes: usize,
}

impl TopicWriter {
    /// Creates the topic with `configs` and the broker's defaults if it does not exist.
    pub(super) fn open(
        runtime: &Handle,
        client: &Arc<Client>,
        name: &str,
        configs: &[(&str, &str)],
        options: WriterOptions,
    ) -> Result<Self> {
        let topic = runtime.block_on(client.ensure_topic(&NewTopic {
            name,
            partitions: None,
            replication_factor: None,
            configs,
        }))?;
        // Writing does not require the right to read the configuration.
        let configs = runtime
            .block_on(client.topic_configs(name))
            .unwrap_or_default();
        let limit = configs
            .get("max.message.bytes")
            .and_then(|bytes| bytes.parse::<usize>().ok());
        let batch_bytes_max = limit.map_or(BATCH_BYTES_MAX, |limit| BATCH_BYTES_MAX.min(limit / 2));
        Ok(Self {
            runtime: runtime.clone(),
            client: Arc::clone(client),
            topic: name.into(),
            options,
            batch_bytes_max,
            partitions: (0..topic.partitions.len().max(1))
                .map(|_| BatchWriter::new(batch_bytes_max))
                .collect(),
            described: clock::now(),
            cursor: fastrand::u32(..) as usize,
            bytes: 0,
        })
    }

    pub(super) fn push(&mut self, record: &NewRecord<'_>) {
        let choice = match (self.options.partitioner, record.key) {
            (Partitioner::Fixed, _) => 0,
            (_, Some(key)) => (murmur2(key) & 0x7fff_ffff) as usize,
            (_, None) => self.cursor / STICKY_BYTES,
        };
        let index = choice % self.partitions.len();
        let bytes = self.partitions[index].push(record);
        self.bytes += bytes;
        self.cursor = self.cursor.wrapping_add(match self.options.partitioner {
            Partitioner::RoundRobin => STICKY_BYTES,
            Partitioner::Default | Partitioner::Fixed => bytes.min(STICKY_BYTES),
        });
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn flush(&mut self, route: &Route, epoch: &mut Epoch) -> Result<()> {
        if std::mem::take(&mut self.bytes) == 0 {
            return Ok(());
        }
        let mut batches = Vec::new();
        for (index, writer) in (0..).zip(&mut self.partitions) {
            let finished = writer
                .finish(self.options.compression)
                .map_err(|cause| format!("cannot compress a batch: {cause}"))?;
            batches.extend(
                finished
                    .into_iter()
                    .map(|batch| (TopicPartition::new(Arc::clone(&self.topic), index), batch)),
            );
        }
        epoch.batches.push((route.clone(), batches));
        if self.described.elapsed() > METADATA_AGE_MAX {
            let count = self
                .runtime
                .block_on(self.client.refreshed(&self.topic, false))?
                .partitions
                .len();
            self.partitions
                .resize_with(count.max(1), || BatchWriter::new(self.batch_bytes_max));
            self.described = clock::now();
        }
        Ok(())
    }
}
