//! Reads assigned partitions of any number of topics, from all their leaders at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::batch::{Record, StoredBatch, StoredBatchError};
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::fetch::Aborted;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::fetch_response::PartitionData;
use thalweg_wire::messages::{FetchRequest, FetchResponse};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::limits::{FETCH_WAIT_MS, FETCH_WAIT_SHORT_MS, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN};
use crate::partition::by_topic;
use crate::{Client, ClientError, Connection, TopicPartition, check};

/// What a [`Fetcher`] requests.
#[derive(Clone, Copy, Debug)]
pub struct FetcherConfig {
    /// Whether records of open and aborted transactions are left out.
    pub read_committed: bool,
    /// Bytes per response. A larger batch still arrives whole (KIP-74).
    pub bytes_max: i32,
    /// Bytes per partition and response.
    pub partition_bytes_max: i32,
}

impl Default for FetcherConfig {
    fn default() -> Self {
        Self {
            read_committed: true,
            bytes_max: 16 << 20,
            partition_bytes_max: 1 << 20,
        }
    }
}

/// Why a partition cannot be read. Its position is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The position is before the log start offset or beyond the log end offset.
    #[error("offset {1} of {0} is out of range")]
    OutOfRange(TopicPartition, i64),
    /// The topic has another id than when it was first fetched.
    #[error("topic '{0}' was deleted and created again")]
    Recreated(Arc<str>),
    /// A batch fails its checksum or cannot be decoded.
    #[error("{0} is corrupt at offset {1}: {2}")]
    Corrupt(TopicPartition, i64, String),
    /// A permanent error, or a transient one that outlasted the client's timeout.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// What one response holds for one partition. The position can advance without any record.
#[derive(Debug)]
pub struct Fetched {
    /// Where it is from.
    pub partition: TopicPartition,
    /// Slices of the response, without control batches and aborted ones.
    pub batches: Vec<StoredBatch>,
    /// The position before. The first batch may hold earlier records.
    pub offset: i64,
    /// The position after.
    pub next_offset: i64,
    /// The last stable offset with `read_committed`, otherwise the high watermark.
    pub end_offset: i64,
}

impl Fetched {
    /// Visits the records from [`Self::offset`] on. Uncompressed ones are not copied.
    pub fn for_each<E: From<FetchError>>(
        &self,
        mut visit: impl FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        for batch in &self.batches {
            let corrupt = |cause| {
                FetchError::Corrupt(
                    self.partition.clone(),
                    batch.header().base_offset,
                    format!("{cause}"),
                )
            };
            for record in batch.unpack().map_err(corrupt)?.records() {
                let record = record.map_err(corrupt)?;
                if record.offset.value() >= self.offset {
                    visit(record)?;
                }
            }
        }
        Ok(())
    }

    fn parse(
        partition: TopicPartition,
        offset: i64,
        data: PartitionData,
        read_committed: bool,
    ) -> Result<Self, FetchError> {
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            return Err(FetchError::OutOfRange(partition, offset));
        }
        if data.error_code != 0 {
            check(data.error_code, &format!("cannot read {partition}"))?;
        }
        let aborted = data.aborted_transactions.iter().flatten();
        let mut aborted = Aborted::new(
            aborted
                .map(|entry| (entry.producer_id, entry.first_offset))
                .collect(),
        );
        let mut records = data.records.unwrap_or_default();
        let (mut batches, mut next_offset) = (Vec::new(), offset);
        loop {
            let batch = match StoredBatch::split_first(&mut records) {
                Ok(batch) => batch,
                Err(StoredBatchError::Damaged(cause)) if next_offset == offset => {
                    return Err(FetchError::Corrupt(partition, offset, cause.to_owned()));
                }
                // The next fetch starts at this batch.
                Err(_) => break,
            };
            let header = *batch.header();
            next_offset = next_offset.max(header.next_offset().value());
            if !aborted.includes(&batch)
                && !header.attributes.is_control()
                && header.record_count > 0
            {
                batches.push(batch);
            }
        }
        let end_offset = if read_committed {
            data.last_stable_offset
        } else {
            data.high_watermark
        };
        Ok(Self {
            partition,
            batches,
            offset,
            next_offset,
            end_offset,
        })
    }
}

#[derive(Debug, Default)]
struct Position {
    offset: i64,
    end_offset: Option<i64>,
    is_paused: bool,
    is_in_flight: bool,
    /// The response that last brought records. Those that have waited longest come first in a request.
    served: u64,
    failing_since: Option<Instant>,
    retry_at: Option<Instant>,
}

/// One of two connections to a leader. The second serves partitions that become ready while the first is in a long poll.
#[derive(Debug, Default)]
struct Slot {
    connection: Option<Connection>,
    is_busy: bool,
}

#[derive(Debug)]
struct Completion {
    leader: i32,
    slot: usize,
    requested: Vec<(TopicPartition, FetchPartition)>,
    result: Result<(Connection, FetchResponse), ClientError>,
}

/// A consumer without a group. It never moves a position by itself, except over what it has returned.
#[derive(Debug)]
pub struct Fetcher {
    client: Arc<Client>,
    config: FetcherConfig,
    positions: BTreeMap<TopicPartition, Position>,
    topic_ids: BTreeMap<Arc<str>, Uuid>,
    leaders: BTreeMap<i32, [Slot; 2]>,
    requests: JoinSet<Completion>,
    responses: u64,
    /// Kept for the next poll when another partition of the same response failed.
    ready: Vec<Fetched>,
}

impl Fetcher {
    /// A fetcher without partitions.
    pub fn new(client: Arc<Client>, config: FetcherConfig) -> Self {
        Self {
            client,
            config,
            positions: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            leaders: BTreeMap::new(),
            requests: JoinSet::new(),
            responses: 0,
            ready: Vec::new(),
        }
    }

    /// Sets the position of a partition, and assigns it if it is new.
    pub fn seek(&mut self, partition: TopicPartition, offset: i64) {
        self.ready.retain(|fetched| fetched.partition != partition);
        let position = self.positions.entry(partition).or_default();
        position.offset = offset;
        position.end_offset = None;
    }

    /// Stops or resumes requests for a partition. A response in flight is still returned.
    pub fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        if let Some(position) = self.positions.get_mut(partition) {
            position.is_paused = is_paused;
        }
    }

    /// Waits until a position or an end offset changes; the first response after a seek always counts. Cancel safe.
    pub async fn poll(&mut self) -> Result<Vec<Fetched>, FetchError> {
        while self.ready.is_empty() {
            self.send_requests().await?;
            let retry_at = self
                .positions
                .values()
                .filter_map(|position| position.retry_at)
                .min();
            tokio::select! {
                Some(joined) = self.requests.join_next() => match joined {
                    Ok(completion) => self.complete(completion)?,
                    Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    // The runtime is shutting down.
                    Err(_) => {}
                },
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => {}
                else => std::future::pending().await,
            }
        }
        Ok(std::mem::take(&mut self.ready))
    }

    async fn send_requests(&mut self) -> Result<(), FetchError> {
        let now = Instant::now();
        let mut due = Vec::new();
        for (partition, position) in &mut self.positions {
            position.retry_at.take_if(|at| *at <= now);
            if !position.is_paused && !position.is_in_flight && position.retry_at.is_none() {
                due.push((position.served, partition.clone(), position.offset));
            }
        }
        due.sort();
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        let mut leaderless = Vec::new();
        for (_, partition, fetch_offset) in due {
            let topic = self.client.topic(&partition.topic).await?;
            if *self
                .topic_ids
                .entry(Arc::clone(&partition.topic))
                .or_insert(topic.id)
                != topic.id
            {
                return Err(FetchError::Recreated(partition.topic));
            }
            match topic.leader(partition.partition) {
                Ok((leader, current_leader_epoch)) => {
                    let entry = FetchPartition {
                        partition: partition.partition,
                        current_leader_epoch,
                        fetch_offset,
                        partition_max_bytes: self.config.partition_bytes_max,
                        ..FetchPartition::default()
                    };
                    by_leader
                        .entry(leader)
                        .or_default()
                        .push((partition, entry));
                }
                Err(error) => leaderless.push((partition, error)),
            }
        }
        for (leader, requested) in by_leader {
            self.send(leader, requested);
        }
        for (partition, error) in leaderless {
            self.back_off([&partition], error)?;
        }
        Ok(())
    }

    fn send(&mut self, leader: i32, requested: Vec<(TopicPartition, FetchPartition)>) {
        let slots = self.leaders.entry(leader).or_default();
        let (slot, mut max_wait_ms) = match (slots[0].is_busy, slots[1].is_busy) {
            (false, false) => (0, FETCH_WAIT_MS),
            (true, false) => (1, FETCH_WAIT_SHORT_MS),
            // Waiting for the short poll brings all partitions back into one request.
            (_, true) => return,
        };
        slots[slot].is_busy = true;
        let connection = slots[slot]
            .connection
            .take()
            .filter(|connection| !connection.has_ended());
        for (partition, _) in &requested {
            let position = self
                .positions
                .get_mut(partition)
                .expect("partitions stay assigned");
            position.is_in_flight = true;
            if position.end_offset.is_none() {
                max_wait_ms = 0;
            }
        }
        let topics = by_topic(
            requested
                .iter()
                .map(|(partition, entry)| (partition, entry.clone())),
        );
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: self.config.bytes_max,
            isolation_level: i8::from(self.config.read_committed),
            session_epoch: -1,
            topics: topics
                .map(|(topic, partitions)| FetchTopic {
                    topic_id: self.topic_ids[topic.as_str()],
                    topic,
                    partitions,
                })
                .collect(),
            ..FetchRequest::default()
        };
        let client = Arc::clone(&self.client);
        self.requests.spawn(async move {
            let exchange = async {
                let connection = match connection {
                    Some(connection) => connection,
                    None => client.separate(leader).await?,
                };
                let within =
                    client.timeout() + Duration::from_millis(max_wait_ms.unsigned_abs().into());
                let response = connection.send_within(&request, within).await?;
                check(response.error_code, "Fetch")?;
                Ok((connection, response))
            };
            Completion {
                leader,
                slot,
                requested,
                result: exchange.await,
            }
        });
    }

    fn complete(&mut self, completion: Completion) -> Result<(), FetchError> {
        self.responses += 1;
        let slot = &mut self.leaders.entry(completion.leader).or_default()[completion.slot];
        slot.is_busy = false;
        // Without the partitions that were moved by a seek meanwhile.
        let mut current = BTreeMap::new();
        for (partition, entry) in completion.requested {
            let position = self
                .positions
                .get_mut(&partition)
                .expect("partitions stay assigned");
            position.is_in_flight = false;
            if position.offset == entry.fetch_offset {
                current.insert(partition, position.offset);
            }
        }
        let (connection, response) = match completion.result {
            Ok(exchanged) => exchanged,
            Err(error) => return self.back_off(current.keys(), error),
        };
        slot.connection = Some(connection);
        let names: BTreeMap<Uuid, Arc<str>> = self
            .topic_ids
            .iter()
            .map(|(name, id)| (*id, Arc::clone(name)))
            .collect();
        let mut result = Ok(());
        for topic in response.responses {
            let by_id = names
                .get(&topic.topic_id)
                .filter(|_| topic.topic.is_empty());
            let name = by_id
                .cloned()
                .unwrap_or_else(|| topic.topic.as_str().into());
            for data in topic.partitions {
                let partition = TopicPartition::new(Arc::clone(&name), data.partition_index);
                let Some(offset) = current.remove(&partition) else {
                    continue;
                };
                let outcome = match Fetched::parse(
                    partition.clone(),
                    offset,
                    data,
                    self.config.read_committed,
                ) {
                    Err(FetchError::Client(error)) => self.back_off([&partition], error),
                    parsed => parsed.map(|fetched| self.advance(fetched)),
                };
                result = result.and(outcome);
            }
        }
        result
    }

    fn advance(&mut self, fetched: Fetched) {
        let position = self
            .positions
            .get_mut(&fetched.partition)
            .expect("partitions stay assigned");
        position.failing_since = None;
        let has_moved = fetched.next_offset > position.offset;
        if has_moved {
            position.offset = fetched.next_offset;
            position.served = self.responses;
        }
        if position.end_offset.replace(fetched.end_offset) != Some(fetched.end_offset) || has_moved
        {
            self.ready.push(fetched);
        }
    }

    fn back_off<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
        error: ClientError,
    ) -> Result<(), FetchError> {
        let now = Instant::now();
        // If the topic is really gone, the metadata request before the next fetch says so.
        let mut may_retry =
            error.is_transient() || error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        for partition in partitions {
            self.client.forget(&partition.topic);
            let position = self
                .positions
                .get_mut(partition)
                .expect("partitions stay assigned");
            let failing_for = now - *position.failing_since.get_or_insert(now);
            position.retry_at = Some(now + failing_for.clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX));
            if failing_for > self.client.timeout() {
                position.failing_since = None;
                may_retry = false;
            }
        }
        if may_retry { Ok(()) } else { Err(error.into()) }
    }
}
