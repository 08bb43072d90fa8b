//! Reads assigned partitions of any number of topics, from all their leaders at once.

mod epochs;
mod fetched;
mod validation;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::fetch_response::PartitionData;
use thalweg_wire::messages::{FetchRequest, FetchResponse};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

pub use epochs::LeaderEpochs;
use fetched::BatchHeaders;
pub use fetched::Fetched;

use crate::limits::{
    FETCH_WAIT_IDLE_MS, FETCH_WAIT_MS, FETCH_WAIT_SHORT_MS, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN,
};
use crate::partition::by_topic;
use crate::{Client, ClientError, Connection, TopicPartition, check, is_same_topic};
use validation::{EpochEnds, Verdict};

/// The last version that names topics. Later ones need their ids.
pub(crate) const FETCH_VERSION_WITH_NAMES: i16 = 12;

/// The settings of a [`Fetcher`].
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
    /// The log has lost records before the position, as after an unclean leader election. It may
    /// have other records at their offsets.
    #[error("{partition} was truncated {} after it was read up to offset {offset}", extent(*.divergence))]
    Truncated {
        /// The partition.
        partition: TopicPartition,
        /// Its position.
        offset: i64,
        /// The first offset that was lost, if the leader knows it.
        divergence: Option<i64>,
    },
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

fn extent(divergence: Option<i64>) -> String {
    divergence.map_or_else(
        || "or replaced by an older copy".to_owned(),
        |offset| format!("to offset {offset}"),
    )
}

#[derive(Debug, Default)]
struct Position {
    offset: i64,
    epochs: LeaderEpochs,
    holes_end: i64,
    /// The epoch of the last leader whose log is known to continue the position.
    validated_in: Option<i32>,
    /// Counts seeks, so that the response to an earlier position is ignored.
    seeks: u64,
    end_offset: Option<i64>,
    is_paused: bool,
    is_in_flight: bool,
    /// The number of the response that last brought records. The partitions that have waited
    /// longest come first in a request.
    served: u64,
    failing_since: Option<Instant>,
    retry_at: Option<Instant>,
}

/// One of two connections to a leader. The second serves partitions that become ready while the
/// first is in a long poll.
#[derive(Debug, Default)]
struct Slot {
    connection: Option<Connection>,
    is_busy: bool,
}

/// One partition of a request.
#[derive(Debug)]
struct Requested {
    partition: TopicPartition,
    entry: FetchPartition,
    seeks: u64,
    /// The epochs of the position, if this leader has yet to confirm them.
    unvalidated: LeaderEpochs,
}

#[derive(Debug)]
struct Completion {
    leader: i32,
    slot: usize,
    requested: Vec<Requested>,
    result: Result<(Connection, EpochEnds, FetchResponse), ClientError>,
}

/// A consumer without a group. It never moves a position by itself, except over what it has
/// returned.
///
/// Each new leader must confirm that its log continues the position (KIP-320).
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
    waits_without_records: bool,
    reads_every_batch: bool,
    /// When it has last returned anything, if it waits longer while it is idle.
    active_at: Option<Instant>,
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
            waits_without_records: false,
            reads_every_batch: false,
            active_at: None,
        }
    }

    /// Without `read_committed`, it then also gets the open and aborted transactions of a table, which a
    /// Thalweg broker otherwise withholds.
    pub fn read_every_batch(&mut self) {
        self.reads_every_batch = true;
    }

    /// Makes the fetcher request zero bytes when all partitions are at their end. A Thalweg broker
    /// then reports only the new end offsets to its own HTTP API, which fetches once it has the
    /// memory.
    pub fn wait_without_records(&mut self) {
        self.waits_without_records = true;
    }

    /// Lets a request wait for a quarter of the time that all partitions have been idle. A new record
    /// ends that wait, but a seek does not.
    pub fn wait_longer_while_idle(&mut self) {
        self.active_at = Some(Instant::now());
    }

    fn long_wait_ms(&self) -> i32 {
        // A partition that joins later is polled briefly until the long request has ended.
        let is_waiting = |it: &Position| !it.is_paused && it.failing_since.is_none();
        let idle_since = self
            .active_at
            .filter(|_| self.positions.values().all(is_waiting));
        let wait_ms = idle_since.map_or(0, |at| at.elapsed().as_millis() / 4);
        i32::try_from(wait_ms)
            .unwrap_or(i32::MAX)
            .clamp(FETCH_WAIT_MS, FETCH_WAIT_IDLE_MS)
    }

    /// Sets the position of a partition, and assigns it if it is new.
    pub fn seek(&mut self, partition: TopicPartition, offset: i64) {
        self.seek_with_epochs(partition, offset, LeaderEpochs::default());
    }

    /// As [`Self::seek`], with the [epochs](Self::epochs) that an earlier fetcher had at this
    /// offset or a later one.
    pub fn seek_with_epochs(
        &mut self,
        partition: TopicPartition,
        offset: i64,
        epochs: LeaderEpochs,
    ) {
        self.ready.retain(|fetched| fetched.partition != partition);
        let position = self.positions.entry(partition).or_default();
        position.offset = offset;
        position.epochs = epochs.at(offset);
        position.holes_end = 0;
        position.validated_in = None;
        position.end_offset = None;
        position.seeks += 1;
    }

    /// Moves back to where a [truncated](FetchError::Truncated) log diverges. That position is
    /// validated in turn, as the log may diverge in an earlier epoch too.
    pub fn rewind(&mut self, partition: TopicPartition, divergence: i64) {
        let mut epochs = self.epochs(&partition);
        epochs.truncate(divergence);
        self.seek_with_epochs(partition, divergence, epochs);
    }

    /// The leader epochs to store with the position of a partition, or with an earlier offset.
    pub fn epochs(&self, partition: &TopicPartition) -> LeaderEpochs {
        let position = self.positions.get(partition);
        position.map(|it| it.epochs.clone()).unwrap_or_default()
    }

    /// From this offset on, the log has a record for each offset that was fetched since the last
    /// seek. Unlike compaction, transaction markers and aborted records make no holes.
    pub fn holes_end(&self, partition: &TopicPartition) -> i64 {
        self.positions.get(partition).map_or(0, |it| it.holes_end)
    }

    /// Stops or resumes requests for a partition. A response in flight is still returned.
    pub fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        if let Some(position) = self.positions.get_mut(partition) {
            position.is_paused = is_paused;
        }
    }

    /// Waits until a position or an end offset changes; the first response after a seek always
    /// counts. Cancel safe.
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

        self.active_at = self.active_at.map(|_| Instant::now());
        Ok(std::mem::take(&mut self.ready))
    }

    async fn send_requests(&mut self) -> Result<(), FetchError> {
        let now = Instant::now();
        let mut due = Vec::new();
        for (partition, position) in &mut self.positions {
            position.retry_at.take_if(|at| *at <= now);
            if !position.is_paused && !position.is_in_flight && position.retry_at.is_none() {
                due.push((position.served, partition.clone()));
            }
        }
        due.sort();
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        let mut leaderless = Vec::new();
        for (_, partition) in due {
            let topic = self.client.topic(&partition.topic).await?;
            let known = self.topic_ids.entry(Arc::clone(&partition.topic));
            let known = known.or_insert(topic.id);
            if !is_same_topic(*known, topic.id) {
                return Err(FetchError::Recreated(partition.topic));
            }
            if known.is_nil() {
                *known = topic.id;
            }

            match topic.leader(partition.partition) {
                Ok((leader, epoch)) => {
                    let requested = self.request_for(partition, epoch);
                    by_leader.entry(leader).or_default().push(requested);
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

    fn request_for(&self, partition: TopicPartition, current_leader_epoch: i32) -> Requested {
        let position = &self.positions[&partition];
        let is_validated = position.validated_in == Some(current_leader_epoch);
        Requested {
            entry: FetchPartition {
                partition: partition.partition,
                current_leader_epoch,
                fetch_offset: position.offset,
                partition_max_bytes: self.config.partition_bytes_max,
                ..FetchPartition::default()
            },
            partition,
            seeks: position.seeks,
            unvalidated: if is_validated {
                LeaderEpochs::default()
            } else {
                position.epochs.clone()
            },
        }
    }

    fn position(&mut self, partition: &TopicPartition) -> &mut Position {
        let position = self.positions.get_mut(partition);
        position.expect("partitions stay assigned")
    }

    fn send(&mut self, leader: i32, requested: Vec<Requested>) {
        let long_wait_ms = self.long_wait_ms();
        let slots = self.leaders.entry(leader).or_default();
        let (slot, mut max_wait_ms) = match (slots[0].is_busy, slots[1].is_busy) {
            (false, false) => (0, long_wait_ms),
            (true, false) => (1, FETCH_WAIT_SHORT_MS),
            // Waiting for the short poll brings all partitions back into one request.
            (_, true) => return,
        };
        slots[slot].is_busy = true;
        let connection = slots[slot]
            .connection
            .take()
            .filter(|connection| !connection.has_ended());
        let mut wants_records = !self.waits_without_records;
        for one in &requested {
            let position = self.position(&one.partition);
            position.is_in_flight = true;
            wants_records |= position.end_offset.is_none_or(|end| position.offset < end);
            if position.end_offset.is_none() || !one.unvalidated.is_empty() {
                max_wait_ms = 0;
            }
        }

        let entries = requested.iter();
        let topics = by_topic(entries.map(|one| (&one.partition, one.entry.clone())));
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: if wants_records {
                self.config.bytes_max
            } else {
                0
            },
            isolation_level: i8::from(self.config.read_committed),
            every_batch: self.reads_every_batch,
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
        let has_ids = request.topics.iter().all(|topic| !topic.topic_id.is_nil());
        let newest = if has_ids {
            i16::MAX
        } else {
            FETCH_VERSION_WITH_NAMES
        };

        let client = Arc::clone(&self.client);
        self.requests.spawn(async move {
            let exchange = async {
                let connection = match connection {
                    Some(connection) => connection,
                    None => client.separate(leader).await?,
                };
                let ends = validation::epoch_ends(&connection, &requested).await?;
                let within =
                    client.timeout() + Duration::from_millis(max_wait_ms.unsigned_abs().into());
                let response = connection.send_with(&request, newest, within).await?;
                connection.throttle(response.throttle_time_ms);
                check(response.error_code, "Fetch")?;
                Ok((connection, ends, response))
            };
            let result = exchange.await;
            Completion {
                leader,
                slot,
                requested,
                result,
            }
        });
    }

    fn complete(&mut self, completion: Completion) -> Result<(), FetchError> {
        self.responses += 1;

        // Without the partitions that were moved by a seek meanwhile.
        let mut current = BTreeMap::new();
        for requested in completion.requested {
            let position = self.position(&requested.partition);
            position.is_in_flight = false;
            if position.seeks == requested.seeks {
                current.insert(requested.partition.clone(), requested);
            }
        }

        let slot = &mut self.leaders.entry(completion.leader).or_default()[completion.slot];
        slot.is_busy = false;
        let (connection, ends, response) = match completion.result {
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
                if let Some(requested) = current.remove(&partition) {
                    let handled = self.handle_partition(&requested, &ends, data);
                    result = result.and(handled);
                }
            }
        }
        result
    }

    /// Validates and parses one partition of a response.
    fn handle_partition(
        &mut self,
        requested: &Requested,
        ends: &EpochEnds,
        data: PartitionData,
    ) -> Result<(), FetchError> {
        let (partition, offset) = (&requested.partition, requested.entry.fetch_offset);
        let truncated = |divergence| FetchError::Truncated {
            partition: partition.clone(),
            offset,
            divergence,
        };

        // Validation is by name, so its result says nothing if the topic was created again.
        let is_served = data.error_code == ErrorCode::None.code()
            || data.error_code == ErrorCode::OffsetOutOfRange.code();
        match validation::validate(requested, ends) {
            Verdict::Continues => {}
            _ if !is_served => {}
            Verdict::Diverges(divergence) => return Err(truncated(Some(divergence))),
            Verdict::Failed(error) => return self.back_off([partition], error),
            // A deposed leader can look like this too, until the metadata is current.
            Verdict::OlderLeader(error) => {
                let retried = self.back_off([partition], error);
                return retried.map_err(|_exhausted| truncated(None));
            }
        }

        match Fetched::parse(partition.clone(), offset, data, self.config.read_committed) {
            Ok((fetched, headers)) => {
                self.advance(fetched, &headers, requested.entry.current_leader_epoch);
                Ok(())
            }
            Err(FetchError::Client(error)) => self.back_off([partition], error),
            Err(error) => Err(error),
        }
    }

    fn advance(&mut self, fetched: Fetched, headers: &BatchHeaders, leader_epoch: i32) {
        let (responses, epochs) = (self.responses, &headers.epochs);
        let position = self.position(&fetched.partition);
        position.failing_since = None;
        position.validated_in = Some(leader_epoch);
        position.holes_end = position.holes_end.max(headers.holes_end);

        // If no batch supplies an epoch, use the epoch of the leader that served the position.
        if position.epochs.is_empty() && epochs.is_empty() && leader_epoch >= 0 {
            position.epochs.push(leader_epoch, position.offset);
        }
        for &(epoch, start) in epochs.iter().filter(|_| leader_epoch >= 0) {
            let is_known = (0..=leader_epoch).contains(&epoch);
            let epoch = if is_known { epoch } else { leader_epoch };
            position.epochs.push(epoch, start);
        }

        let has_moved = fetched.next_offset > position.offset;
        if has_moved {
            position.offset = fetched.next_offset;
            position.served = responses;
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
