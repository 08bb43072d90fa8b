//! The task that discovers a source's partitions and fetches a bounded amount ahead of the job.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread::Thread;
use std::time::Duration;

use flow_state::{Error, Result};
use thalweg_client::{
    Client, FetchError, Fetched, FetcherConfig, LeaderEpochs, OffsetAt, TopicPartition,
};
use thalweg_model::ErrorCode;
use thalweg_model::batch::StoredBatch;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::sleep;

use super::scan::{Bound, Scan, Topics};
use crate::client::{self as kafka, Consumer, Position, Recovery};

/// The pause after a small response that left nothing to read. Without it, a steady trickle costs
/// one request per record.
const FETCH_PAUSE: Duration = Duration::from_millis(4);
const PARTITION_BYTES_MIN: usize = 16 << 10;
const PARTITION_BYTES_MAX: usize = 1 << 20;

/// A partition to read.
pub(super) struct Split {
    pub(super) partition: TopicPartition,
    /// `topic-partition`
    pub(super) name: String,
    pub(super) position: Position,
    /// Exclusive.
    pub(super) stop_offset: i64,
}

/// A message from the fetching task to the source. Partitions are numbered in the order of their
/// discovery.
pub(super) enum Event {
    Discovered(Vec<Split>),
    /// A response for a partition, with the leader epochs of its offsets, and whether the log lacks
    /// records among them.
    Fetched(usize, Fetched, LeaderEpochs, bool),
    Failed(Error),
}

/// How far one partition has been fetched ahead of the job.
struct Window {
    number: usize,
    /// Fetched and not yet read by the job.
    bytes: usize,
    /// Where the next response starts.
    position: Position,
    stop_offset: i64,
}

/// The state of the task that fetches records for a source.
pub(super) struct Reader {
    client: Arc<Client>,
    scan: Scan,
    windows: BTreeMap<TopicPartition, Window>,
    /// The checkpoints of partitions that are not discovered yet. Metadata can leave a topic out
    /// for a while.
    stored: BTreeMap<String, Position>,
    /// Whether a checkpoint from before the job stored its rows is moved back to the start.
    pub(super) recalls: bool,
}

impl Reader {
    pub(super) fn new(client: Arc<Client>, scan: Scan, stored: BTreeMap<String, Position>) -> Self {
        Self {
            client,
            scan,
            windows: BTreeMap::new(),
            stored,
            recalls: false,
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
            let mut firsts = BTreeMap::new();
            if self.recalls {
                firsts = self
                    .client
                    .list_offsets(&topic.name, &new, OffsetAt::Earliest)
                    .await?;
            }
            for ((index, offset), stop_offset) in new.into_iter().zip(starts).zip(stops) {
                let name = format!("{}-{index}", topic.name);
                let mut position = match self.stored.remove(&name) {
                    Some(stored) => stored.resume_in(&topic).map_err(|error| {
                        format!("{error} since the job's last commit; --reset starts over")
                    })?,
                    None => Position::new(&topic, offset),
                };
                if let Some(first) = firsts.get(&index).copied().flatten() {
                    rewind_for_recall(&name, &mut position, first);
                }
                let window = Window {
                    number: self.windows.len(),
                    bytes: 0,
                    position: position.clone(),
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
            |window: &Window| window.bytes > share || window.position.offset >= window.stop_offset;
        let config = FetcherConfig {
            read_committed: self.scan.read_committed,
            bytes_max: (budget / 4).max(share) as i32,
            partition_bytes_max: share as i32,
        };
        let recovery = Recovery {
            // A truncated log may never reach the end of a bounded table.
            rewinds: self.scan.end.is_none(),
            reset: self.scan.reset,
        };
        let mut consumer =
            Consumer::new(&self.client, config, recovery, self.scan.discovery_interval);
        for (partition, window) in self.windows.iter().filter(|(_, window)| !is_full(window)) {
            consumer.seek(partition.clone(), &window.position);
        }

        loop {
            let polled = tokio::select! {
                biased;
                message = consumed.recv() => {
                    let Some((partition, bytes)) = message else { return Ok(()) };
                    let window = self.window(&partition);
                    window.bytes -= bytes;
                    consumer.set_paused(&partition, is_full(window));
                    continue;
                }
                polled = consumer.poll() => polled,
            };

            match polled.map_err(|error| self.explain(error))? {
                kafka::Event::Fetched(responses) => {
                    let mut is_trickle = true;
                    for (fetched, leader_epochs) in responses {
                        let window = self.window(&fetched.partition);
                        window.bytes += size(&fetched);
                        window.position.offset = fetched.next_offset;
                        is_trickle &=
                            fetched.next_offset >= fetched.end_offset && window.bytes < share / 4;
                        consumer.set_paused(&fetched.partition, is_full(window));
                        let has_holes =
                            has_unread_holes(&fetched, consumer.holes_end(&fetched.partition));
                        send(Event::Fetched(
                            window.number,
                            fetched,
                            leader_epochs,
                            has_holes,
                        ));
                    }
                    if is_trickle {
                        sleep(FETCH_PAUSE).await;
                    }
                }
                kafka::Event::Moved(warning) => flow_state::log::relay(&warning.to_string()),
                kafka::Event::DiscoveryDue => {
                    let splits = self.discover(&Bound::At(OffsetAt::Earliest)).await?;
                    for split in &splits {
                        consumer.seek(split.partition.clone(), &split.position);
                    }
                    send(Event::Discovered(splits));
                    consumer.set_discovered();
                }
            }
        }
    }

    fn window(&mut self, partition: &TopicPartition) -> &mut Window {
        self.windows
            .get_mut(partition)
            .expect("only discovered partitions are fetched")
    }

    fn explain(&self, error: FetchError) -> Error {
        const ADVICE: &str = "set 'properties.auto.offset.reset' = 'earliest' to continue";
        match error {
            FetchError::OutOfRange(..) => {
                format!("{error}, so records may have been deleted unread; {ADVICE} without them")
                    .into()
            }
            FetchError::Truncated {
                divergence: None, ..
            } => format!("{error}; {ADVICE} from its start").into(),
            FetchError::Truncated { .. } => format!("{error}; --reset starts over").into(),
            // The restart reads the topics that match now.
            FetchError::Client(error)
                if matches!(self.scan.topics, Topics::Pattern(_))
                    && error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
            {
                Error::Interrupted(error.to_string())
            }
            other => other.into(),
        }
    }
}

/// Moves a position back to the first offset of its partition, unless that was done before.
fn rewind_for_recall(name: &str, position: &mut Position, first: i64) {
    let until = match position.recalls_until {
        None => position.offset,
        // Retention has overtaken the recall.
        Some(until) if position.offset < first.min(until) => until,
        Some(_) => return,
    };
    position.recalls_until = Some(until);
    if first > 0 {
        tracing::warn!(
            "{name} no longer has its records before offset {first}, so the job cannot recognize a repeated change to a row from before that; --reset starts over"
        );
    }
    if first < until {
        tracing::info!(
            "reading {name} again up to offset {until}, to store the rows that the job read before its upgrade"
        );
    }
    // With the whole history, the job needs no old rows from its source.
    position.has_old_rows |= first == 0;
    (position.offset, position.leader_epochs) = (first.min(until), LeaderEpochs::default());
}

pub(super) fn size(fetched: &Fetched) -> usize {
    fetched
        .batches
        .iter()
        .map(|batch| batch.bytes().len())
        .sum()
}

/// Whether the log lacks records from the fetch offset on. It lacks none from `holes_end` on.
///
/// A job can resume within a batch, and compaction may have removed only records that it has read.
fn has_unread_holes(fetched: &Fetched, holes_end: i64) -> bool {
    let has_all_unread = |batch: &StoredBatch| {
        batch.header().next_offset().value() == holes_end
            && batch.unpack().is_ok_and(|unpacked| {
                let records = unpacked.records().map_while(|it| it.ok());
                let offsets = records.map(|it| it.offset.value());
                let unread = offsets.skip_while(|it| *it < fetched.offset);
                unread.eq(fetched.offset..holes_end)
            })
    };
    holes_end > fetched.offset && !fetched.batches.first().is_some_and(has_all_unread)
}
