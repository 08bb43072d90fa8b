//! Reads ranges of committed records, through a cache of recent fetches.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flow_state::{Result, clock};
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream::{self, BoxStream};
use thalweg_client::{Client, Fetched, Fetcher, FetcherConfig, OffsetAt, TopicPartition};
use thalweg_wire::messages::MetadataRequest;
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;

use super::lock;

/// How long a record that compaction has removed may still be returned.
const CACHE_AGE_MAX: Duration = Duration::from_secs(300);
/// A chunk ends with the batch that reaches this count.
const CHUNK_RECORDS: i32 = 2048;
/// Up to this many offsets are fetched in small responses, so that little beyond them is sent.
const SHORT_RANGE_MAX: i64 = 512;
const SHORT_RESPONSE_BYTES: i32 = 64 << 10;

/// Offsets of a topic by partition.
#[derive(Clone, PartialEq, Eq)]
pub struct Extent {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The id of the topic; empty if it does not exist.
    pub topic_id: String,
    /// The offsets of each partition.
    pub ranges: BTreeMap<i32, Range<i64>>,
}

impl Extent {
    /// Whether no partition has ever had a committed record.
    pub fn is_blank(&self) -> bool {
        self.ranges.values().all(|it| it.end == 0)
    }
}

/// The id of a topic, a partition of it, and the offset from which it was fetched.
type CacheKey = (String, TopicPartition, i64);

/// Recent fetch responses, limited by size and age.
#[derive(Default)]
struct Cache {
    entries: BTreeMap<CacheKey, Arc<Fetched>>,
    /// The keys of the entries with their times and sizes, oldest first.
    order: VecDeque<(CacheKey, Instant, usize)>,
    bytes: usize,
}

impl Cache {
    fn get(&mut self, key: &CacheKey) -> Option<Arc<Fetched>> {
        while self
            .order
            .front()
            .is_some_and(|(_, added, _)| added.elapsed() > CACHE_AGE_MAX)
        {
            self.evict();
        }
        let ((id, partition, _), fetched) = self.entries.range(..=key).next_back()?;
        (*id == key.0 && *partition == key.1 && fetched.next_offset > key.2)
            .then(|| Arc::clone(fetched))
    }

    fn insert(&mut self, key: CacheKey, fetched: Arc<Fetched>, bytes_max: usize) {
        let batches = fetched
            .batches
            .iter()
            .map(|batch| batch.bytes().len() + size_of_val(batch));
        let bytes = batches.sum::<usize>() + size_of::<(Fetched, [CacheKey; 2])>();
        self.bytes += bytes;
        self.order.push_back((key.clone(), clock::now(), bytes));
        self.entries.insert(key, fetched);
        while self.bytes > bytes_max {
            self.evict();
        }
    }

    fn evict(&mut self) {
        if let Some((key, _, bytes)) = self.order.pop_front() {
            self.entries.remove(&key);
            self.bytes -= bytes;
        }
    }
}

/// Reads the records of one cluster through a shared cache.
pub struct Records {
    /// The client of the cluster.
    pub client: Arc<Client>,
    cache: Mutex<Cache>,
    cache_bytes: usize,
}

impl Records {
    /// Creates a reader whose cache holds at most `cache_bytes`.
    pub fn new(client: Arc<Client>, cache_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            client,
            cache: Mutex::default(),
            cache_bytes,
        })
    }

    /// Returns the ranges from `start` to the last stable offsets. A topic that does not exist has
    /// no partitions.
    pub async fn extent(&self, topic: &str, start: OffsetAt) -> Result<Extent> {
        let mut extent = Extent {
            topic: topic.into(),
            topic_id: String::new(),
            ranges: BTreeMap::new(),
        };
        if let Some(found) = self.client.find_topic(topic).await? {
            extent.topic_id = found.id.to_string();
            let partitions: Vec<_> = found
                .partitions
                .iter()
                .map(|partition| partition.index)
                .collect();
            let ends = self
                .client
                .list_offsets(topic, &partitions, OffsetAt::LastStable)
                .await?;
            let starts = self.client.list_offsets(topic, &partitions, start).await?;
            for (index, end) in ends {
                let end = end.unwrap_or(0);
                extent.ranges.insert(
                    index,
                    starts.get(&index).copied().flatten().unwrap_or(end)..end,
                );
            }
        }
        Ok(extent)
    }

    /// Whether the leaders have the topic with the id of an extent that they have just given. Offsets are
    /// requested by name, so the id of a broker that lags can come with the offsets of a later topic.
    pub async fn leaders_confirm(&self, extent: &Extent) -> Result<bool> {
        if extent.ranges.is_empty() {
            return Ok(true);
        }
        let request = &MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some((*extent.topic).into()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let confirms = |leader| async move {
            let response = self.client.broker(leader).await?.send(request).await?;
            // Apache Kafka before 2.8 has no ids.
            Ok(response.topics.iter().any(|it| {
                it.error_code == 0
                    && (it.topic_id.is_nil() || it.topic_id.to_string() == extent.topic_id)
            }))
        };
        let partitions = Vec::from_iter(extent.ranges.keys().copied());
        let leaders = self.client.by_leader(&extent.topic, &partitions).await?;
        let answers: Result<Vec<bool>> = try_join_all(leaders.into_keys().map(confirms)).await;
        Ok(!answers?.contains(&false))
    }

    /// Chunks of one partition after another. Their batches may reach beyond their two positions.
    pub fn read(self: &Arc<Self>, extent: Extent) -> BoxStream<'static, Result<Fetched>> {
        stream::try_unfold(self.reader(extent), |mut reader| async {
            Ok(reader.next().await?.map(|chunk| (chunk, reader)))
        })
        .boxed()
    }

    /// As [`Self::read`], for a caller that finds further ranges as it goes.
    pub fn reader(self: &Arc<Self>, extent: Extent) -> Reader {
        let fetcher = |config| Fetcher::new(Arc::clone(&self.client), config);
        Reader {
            records: Arc::clone(self),
            fetcher: fetcher(FetcherConfig::default()),
            short_fetcher: fetcher(FetcherConfig {
                partition_bytes_max: SHORT_RESPONSE_BYTES,
                ..FetcherConfig::default()
            }),
            extent,
            current: None,
            has_met_holes: false,
        }
    }
}

/// Reads the ranges of one extent, chunk by chunk.
pub struct Reader {
    records: Arc<Records>,
    fetcher: Fetcher,
    short_fetcher: Fetcher,
    /// What is left.
    extent: Extent,
    /// The response in which the next chunk starts.
    current: Option<Arc<Fetched>>,
    /// Whether an offset had no record in a response that was not from the cache.
    pub has_met_holes: bool,
}

impl Reader {
    /// Replaces what is left to read.
    pub fn seek(&mut self, partition: i32, range: Range<i64>) {
        (self.extent.ranges, self.current) = ([(partition, range)].into(), None);
    }

    /// Returns the next chunk, or `None` when all ranges are read.
    pub async fn next(&mut self) -> Result<Option<Fetched>> {
        // Cached records never wait, and a query can only be canceled while it waits.
        tokio::task::yield_now().await;
        self.extent.ranges.retain(|_, range| !range.is_empty());
        let Some((index, range)) = self.extent.ranges.pop_first() else {
            return Ok(None);
        };
        let partition = TopicPartition::new(Arc::clone(&self.extent.topic), index);
        let fetched = match self.current.take() {
            Some(fetched) => fetched,
            None => self.fetch(&partition, &range).await?,
        };
        let end = range.end.min(fetched.next_offset);
        let mut chunk = Fetched {
            partition,
            batches: Vec::new(),
            offset: range.start,
            next_offset: end,
            end_offset: range.end,
        };
        let mut count = 0_i32;
        for batch in fetched.batches.iter().filter(|batch| {
            batch.header().next_offset().value() > range.start && batch.header().base_offset < end
        }) {
            if count >= CHUNK_RECORDS {
                chunk.next_offset = batch.header().base_offset;
                self.current = Some(Arc::clone(&fetched));
                break;
            }
            count = count.saturating_add(batch.header().record_count);
            chunk.batches.push(batch.clone());
        }
        self.extent
            .ranges
            .insert(index, chunk.next_offset..range.end);
        Ok(Some(chunk))
    }

    /// Records from the start of `range` on.
    async fn fetch(
        &mut self,
        partition: &TopicPartition,
        range: &Range<i64>,
    ) -> Result<Arc<Fetched>> {
        let offset = range.start;
        let key = (self.extent.topic_id.clone(), partition.clone(), offset);
        if let Some(fetched) = lock(&self.records.cache).get(&key) {
            return Ok(fetched);
        }
        let fetcher = match range.end - offset {
            ..=SHORT_RANGE_MAX => &mut self.short_fetcher,
            _ => &mut self.fetcher,
        };
        fetcher.seek(partition.clone(), offset);
        fetcher.set_paused(partition, false);
        let fetched = loop {
            if let Some(fetched) = fetcher
                .poll()
                .await?
                .pop()
                .filter(|fetched| fetched.next_offset > offset)
            {
                break Arc::new(fetched);
            }
        };
        fetcher.set_paused(partition, true);
        self.has_met_holes |= fetcher.holes_end(partition) > offset;
        lock(&self.records.cache).insert(key, Arc::clone(&fetched), self.records.cache_bytes);
        Ok(fetched)
    }
}
