//! The task that discovers a source's partitions and fetches a bounded amount ahead of the job.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread::Thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_client::{
    Client, FetchError, Fetched, Fetcher, FetcherConfig, OffsetAt, TopicPartition,
};
use thalweg_model::ErrorCode;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, sleep_until};

use super::scan::{Bound, Scan, Topics};
use crate::log::log;
use crate::{Error, Result};

/// The pause after a small response that left nothing to read. Without it, a steady trickle costs one request per record.
const FETCH_PAUSE: Duration = Duration::from_millis(4);
const PARTITION_BYTES_MIN: usize = 16 << 10;
const PARTITION_BYTES_MAX: usize = 1 << 20;

/// The checkpoint of a partition.
#[derive(Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) topic_id: String,
    pub(super) offset: i64,
}

/// A partition to read.
pub(super) struct Split {
    pub(super) partition: TopicPartition,
    /// `topic-partition`
    pub(super) name: String,
    pub(super) position: Position,
    /// Exclusive.
    pub(super) stop_offset: i64,
}

/// From the task to the source. Partitions are numbered in the order of their discovery.
pub(super) enum Event {
    Discovered(Vec<Split>),
    Fetched(usize, Fetched),
    Failed(Error),
}

struct Window {
    number: usize,
    /// Fetched and not yet read by the job.
    bytes: usize,
    next_offset: i64,
    stop_offset: i64,
}

pub(super) struct Reader {
    client: Arc<Client>,
    scan: Scan,
    windows: BTreeMap<TopicPartition, Window>,
    /// The checkpoints of partitions that are not discovered yet. Metadata can leave a topic out for a while.
    stored: BTreeMap<String, Position>,
}

impl Reader {
    pub(super) fn new(client: Arc<Client>, scan: Scan, stored: BTreeMap<String, Position>) -> Self {
        Self {
            client,
            scan,
            windows: BTreeMap::new(),
            stored,
        }
    }

    /// The partitions that are new. Those without a checkpoint begin at `start`.
    pub(super) async fn discover(&mut self, start: &Bound) -> Result<Vec<Split>> {
        let mut splits = Vec::new();
        for topic in self.scan.topics.describe(&self.client).await? {
            let partition = |index| TopicPartition::new(topic.name.as_str(), index);
            let new: Vec<i32> = topic
                .partitions
                .iter()
                .map(|found| found.index)
                .filter(|index| !self.windows.contains_key(&partition(*index)))
                .collect();
            if new.is_empty() {
                continue;
            }
            self.client.forget(&topic.name);
            let starts = self
                .scan
                .resolve(&self.client, start, &topic.name, &new)
                .await?;
            let stops = match &self.scan.end {
                Some(end) => {
                    self.scan
                        .resolve(&self.client, end, &topic.name, &new)
                        .await?
                }
                None => vec![i64::MAX; new.len()],
            };
            let topic_id = topic.id.to_string();
            for ((index, offset), stop_offset) in new.into_iter().zip(starts).zip(stops) {
                let name = format!("{}-{index}", topic.name);
                let position = self.stored.remove(&name).unwrap_or_else(|| Position {
                    topic_id: topic_id.clone(),
                    offset,
                });
                if position.topic_id != topic_id {
                    return Err(format!("topic '{}' was deleted and created again since the job's last commit; --reset starts over", topic.name).into());
                }
                let window = Window {
                    number: self.windows.len(),
                    bytes: 0,
                    next_offset: position.offset,
                    stop_offset,
                };
                self.windows.insert(partition(index), window);
                splits.push(Split {
                    partition: partition(index),
                    name,
                    position,
                    stop_offset,
                });
            }
        }
        Ok(splits)
    }

    /// Fetches until the source is dropped. `consumed` returns the bytes that the job has read.
    pub(super) async fn run(
        mut self,
        budget: usize,
        events: Sender<Event>,
        consumed: UnboundedReceiver<(TopicPartition, usize)>,
        job: Thread,
    ) {
        let send = |event| {
            if events.send(event).is_ok() {
                job.unpark();
            }
        };
        if let Err(error) = self.fetch(budget, &send, consumed).await {
            send(Event::Failed(error));
        }
    }

    async fn fetch(
        &mut self,
        budget: usize,
        send: &impl Fn(Event),
        mut consumed: UnboundedReceiver<(TopicPartition, usize)>,
    ) -> Result<()> {
        // A partition holds up to two responses: one being read, and the next.
        let share = (budget / 2 / self.windows.len().max(1))
            .clamp(PARTITION_BYTES_MIN, PARTITION_BYTES_MAX);
        let is_full =
            |window: &Window| window.bytes > share || window.next_offset >= window.stop_offset;
        let config = FetcherConfig {
            read_committed: self.scan.read_committed,
            bytes_max: (budget / 4).max(share) as i32,
            partition_bytes_max: share as i32,
        };
        let mut fetcher = Fetcher::new(Arc::clone(&self.client), config);
        for (partition, window) in self.windows.iter().filter(|(_, window)| !is_full(window)) {
            fetcher.seek(partition.clone(), window.next_offset);
        }
        let interval = self.scan.discovery_interval;
        let mut discovered_at = Instant::now();
        loop {
            tokio::select! {
                biased;
                message = consumed.recv() => {
                    let Some((partition, bytes)) = message else { return Ok(()) };
                    let window = self.window(&partition);
                    window.bytes -= bytes;
                    fetcher.set_paused(&partition, is_full(window));
                }
                () = sleep_until(discovered_at + interval.unwrap_or_default()), if interval.is_some() => {
                    let splits = self.discover(&Bound::At(OffsetAt::Earliest)).await?;
                    for split in &splits {
                        fetcher.seek(split.partition.clone(), split.position.offset);
                    }
                    send(Event::Discovered(splits));
                    discovered_at = Instant::now();
                }
                polled = fetcher.poll() => match polled {
                    Err(FetchError::OutOfRange(partition, offset)) => {
                        let offset = self.reset(&partition, offset).await?;
                        fetcher.seek(partition, offset);
                    }
                    // The restart reads the topics that match now.
                    Err(FetchError::Client(error))
                        if matches!(self.scan.topics, Topics::Pattern(_))
                            && error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
                    {
                        return Err(Error::Interrupted(error.to_string()));
                    }
                    polled => {
                        let mut is_trickle = true;
                        for fetched in polled? {
                            let window = self.window(&fetched.partition);
                            window.bytes += size(&fetched);
                            window.next_offset = fetched.next_offset;
                            is_trickle &= fetched.next_offset >= fetched.end_offset
                                && window.bytes < share / 4;
                            fetcher.set_paused(&fetched.partition, is_full(window));
                            send(Event::Fetched(window.number, fetched));
                        }
                        if is_trickle {
                            sleep(FETCH_PAUSE).await;
                        }
                    }
                },
            }
        }
    }

    fn window(&mut self, partition: &TopicPartition) -> &mut Window {
        self.windows
            .get_mut(partition)
            .expect("only discovered partitions are fetched")
    }

    async fn reset(&self, partition: &TopicPartition, offset: i64) -> Result<i64> {
        let problem = format!(
            "offset {offset} of {partition} is out of range, so records may have been deleted unread"
        );
        let Some(at) = self.scan.reset else {
            return Err(format!("{problem}; set 'properties.auto.offset.reset' = 'earliest' to continue without them").into());
        };
        let offset = self
            .scan
            .resolve(
                &self.client,
                &Bound::At(at),
                &partition.topic,
                &[partition.partition],
            )
            .await?[0];
        log(format_args!(
            "warning: {problem}; continuing at offset {offset}"
        ));
        Ok(offset)
    }
}

pub(super) fn size(fetched: &Fetched) -> usize {
    fetched
        .batches
        .iter()
        .map(|batch| batch.bytes().len())
        .sum()
}
