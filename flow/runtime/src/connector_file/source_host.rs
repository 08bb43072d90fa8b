//! The topics and the state that a job offers to its source connector.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use async_trait::async_trait;
use flow_connect::Connector;
use flow_connector_api::source::Positions;
use flow_connector_api::source_host::{CapturedTable, History, Host, Needed, TopicLimits};
use flow_connector_api::{Record, Result};
use flow_format::change_event::SHARED_KEY;
use flow_kafka::client::{CommitStamp, Partitions, ReaderOptions, Start, TopicReader, TopicWriter};
use flow_state::Checkpoints;
use thalweg_client::{Batch, Client, TopicPartition, murmur2};

use super::commit_stamps;
use crate::catalog::Outputs;
use crate::retention::CapturedTopics;

/// A history holds one response of each partition in memory.
const FETCH_BYTES: i32 = 256 << 10;

/// The writers of a source's topics, which the source opens and the pump fills.
pub(super) struct SourceHost<'a> {
    pub(super) file: &'a Connector,
    pub(super) job: &'a str,
    pub(super) client: Arc<Client>,
    pub(super) checkpoints: Checkpoints,
    pub(super) writers: RefCell<BTreeMap<String, TopicWriter>>,
    pub(super) captured: CapturedTopics<'a>,
    pub(super) outputs: Outputs,
}

impl SourceHost<'_> {
    pub(super) fn with_writer<T>(&self, topic: &str, act: impl FnOnce(&mut TopicWriter) -> T) -> T {
        let mut writers = self.writers.borrow_mut();
        act(writers.get_mut(topic).expect("a source opens its topics"))
    }

    /// Returns the batches of all records since the last call.
    pub(super) fn take_batches(&self) -> Result<Vec<(TopicPartition, Batch)>> {
        let mut batches = Vec::new();
        for writer in self.writers.borrow_mut().values_mut() {
            batches.extend(writer.take()?);
        }
        Ok(batches)
    }
}

#[async_trait(?Send)]
impl Host for SourceHost<'_> {
    fn checkpoints(&self) -> Checkpoints {
        self.checkpoints.clone()
    }

    fn has_transforms(&self) -> bool {
        !self.file.transforms.is_empty()
    }

    fn has_written(&self, record: &Record) -> bool {
        commit_stamps::may_be_of(self.job, record)
    }

    async fn open(&self, topic: &str, partitions_max: Option<usize>) -> Result<TopicLimits> {
        let meta = &self.file.meta;
        if topic != meta.topic() {
            meta.create_topic(&self.client, topic, &[]).await?;
        }
        let mut writer = TopicWriter::open(&self.client, topic, meta.writer_options()).await?;
        let mut limits = writer.limits();
        limits.record_bytes_max = limits
            .record_bytes_max
            .saturating_sub(CommitStamp::BYTES_MAX);
        if let Some(count) = partitions_max {
            writer.keep_partitions(count);
        }
        self.writers.borrow_mut().insert(topic.to_owned(), writer);
        self.outputs.add(topic).await;
        Ok(limits)
    }

    async fn describe(&self, topic: &str, table: Option<CapturedTable>) -> bool {
        self.outputs.describe(topic, table).await
    }

    async fn retire_all_but(&self, topics: Vec<String>) {
        self.outputs
            .retire_all_but(&topics.into_iter().collect())
            .await;
    }

    async fn keep(&self, topic: &str, records: Needed) -> Result<()> {
        self.captured.keep(topic, records).await
    }

    async fn has_compacted(&self, topic: &str) -> Result<bool> {
        Ok(self.captured.has_compacted(topic).await?)
    }

    async fn history(&self, topic: &str) -> Result<Box<dyn History>> {
        let options = ReaderOptions {
            partitions: Partitions::default(),
            start: Start::FromBeginning(0),
            fetch_bytes: FETCH_BYTES,
        };
        let reader = TopicReader::open(
            &self.client,
            topic,
            &options,
            &Positions::new(),
            Default::default(),
        )
        .await?;
        let indexes = Vec::from_iter(reader.starts.keys().copied());
        let mut history = TopicHistory {
            reader,
            partitions: BTreeMap::new(),
            counts: (1..=indexes.len()).collect(),
            has_shared_keys: false,
        };
        for (index, bounds) in self.client.bounds(topic, &indexes).await? {
            history.reader.seek(index, bounds.start);
            let partition = Partition {
                has_expired: bounds.start > 0,
                unfetched: bounds.start..bounds.end,
                records: VecDeque::new(),
            };
            history.partitions.insert(index, partition);
        }
        Ok(Box::new(history))
    }
}

/// What is left of a partition's history.
struct Partition {
    has_expired: bool,
    unfetched: std::ops::Range<i64>,
    records: VecDeque<Record>,
}

impl Partition {
    fn needs_fetch(&self) -> bool {
        self.records.is_empty() && !self.unfetched.is_empty()
    }
}

/// Merges the partitions of a topic, because a key can have moved when partitions were added.
struct TopicHistory {
    reader: TopicReader,
    partitions: BTreeMap<i32, Partition>,
    /// The numbers of partitions with which all keys so far hash to where they are.
    counts: Vec<usize>,
    /// Whether compaction can replace the record of one table by that of another.
    has_shared_keys: bool,
}

#[async_trait(?Send)]
impl History for TopicHistory {
    fn has_expired(&self) -> bool {
        let is_mixed = |index| self.has_shared_keys && self.reader.holes_end(index) > 0;
        (self.partitions.iter()).any(|(index, it)| it.has_expired || is_mixed(*index))
    }

    fn partitions_in_use(&self) -> Option<usize> {
        self.counts.last().copied()
    }

    async fn next(&mut self) -> Result<Option<Record>> {
        while self.partitions.values().any(Partition::needs_fetch) {
            for (index, partition) in &self.partitions {
                self.reader.set_paused(*index, !partition.needs_fetch());
            }
            for polled in self.reader.poll().await? {
                for key in polled.records.iter().filter_map(|it| it.key.as_deref()) {
                    let hash = (murmur2(key) & 0x7fff_ffff) as usize;
                    self.counts
                        .retain(|count| hash % count == polled.partition as usize);
                }
                let mut headers = polled.records.iter().flat_map(|it| &it.headers);
                self.has_shared_keys |= headers.any(|it| it.0 == SHARED_KEY.as_bytes());
                if let Some(partition) = self.partitions.get_mut(&polled.partition) {
                    partition.unfetched.start = polled.next_offset;
                    partition.records.extend(polled.records);
                }
            }
        }
        let filled = self
            .partitions
            .values_mut()
            .filter(|it| !it.records.is_empty());
        let oldest = filled.min_by_key(|it| it.records[0].timestamp);
        Ok(oldest.and_then(|it| it.records.pop_front()))
    }
}
