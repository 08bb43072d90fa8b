//! Asks the leaders of partitions what compaction has removed. Only our brokers know that, and
//! each only of its own replica.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{Client, ClientError, OffsetAt, Retry, TopicPartition};

use super::Evidence;

/// A partition without a leader delays the start of its consumer by at most this.
const OPENING_TIMEOUT: Duration = Duration::from_secs(2);

/// What a partition has lost from some offset on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Removed {
    /// Whether the fields below are also reliable when they are false.
    pub is_certain: bool,
    /// Whether compaction has passed over those records.
    pub is_rewritten: bool,
    /// Whether a tombstone has expired.
    pub has_tombstone: bool,
    /// Whether a record was dropped because it had no key.
    pub has_keyless: bool,
}

impl Removed {
    /// Returns the evidence of an expired tombstone, for a consumer whose lag is not known.
    pub(super) fn evidence(self) -> Evidence {
        if self.is_replaced() {
            Evidence::None
        } else {
            Evidence::proven_if(self.has_tombstone)
        }
    }

    /// Whether a later record of the same key stands in for each removed one.
    pub fn is_replaced(self) -> bool {
        self.is_certain && !self.has_tombstone && !self.has_keyless
    }
}

/// One answer of a partition's leader, with the offsets of [`Client::removals`].
#[derive(Clone, Copy, Default)]
pub struct Answer {
    /// Whether this leader has served all records that the consumer has yet to process.
    pub(super) is_of_same_leader: bool,
    ends: [i64; 4],
}

impl Answer {
    /// Returns the offset from which compaction has certainly passed over no record.
    pub(crate) fn compacted_until(self) -> i64 {
        if self.is_of_same_leader {
            self.ends[0].max(self.ends[1])
        } else {
            i64::MAX
        }
    }

    /// What the partition has lost from this offset on.
    pub fn since(self, offset: i64) -> Removed {
        let [is_rewritten, is_unknown, has_tombstone, has_keyless] =
            self.ends.map(|it| it > offset);
        Removed {
            is_certain: self.is_of_same_leader && !is_unknown,
            is_rewritten,
            has_tombstone,
            has_keyless,
        }
    }
}

/// The lookups of one consumer.
#[derive(Clone)]
pub struct Removals {
    pub(super) client: Arc<Client>,
    /// The leader epoch before the consumer's fetches, and the latest one.
    epochs: BTreeMap<TopicPartition, [Option<i32>; 2]>,
    /// For each partition, the offset after the last record that it had dropped for good at first.
    pub(super) lost_until: BTreeMap<TopicPartition, i64>,
    /// Whether the brokers do not tell what they have removed, as with Apache Kafka.
    pub(super) are_foreign: bool,
}

impl Removals {
    /// Comes before the consumer's first fetch from these partitions.
    pub async fn open(client: &Arc<Client>, partitions: Vec<TopicPartition>) -> Self {
        let mut removals = Self {
            client: Arc::clone(client),
            epochs: BTreeMap::new(),
            lost_until: BTreeMap::new(),
            are_foreign: false,
        };
        for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
            let found = removals.ask(of_topic, OPENING_TIMEOUT).await;
            for (index, (epoch, [.., tombstones, keyless])) in found.unwrap_or_default() {
                let partition = TopicPartition::new(Arc::clone(&of_topic[0].topic), index);
                removals.epochs.insert(partition.clone(), [Some(epoch); 2]);
                removals
                    .lost_until
                    .insert(partition, tombstones.max(keyless));
            }
        }
        removals
    }

    /// As [`Self::open`], for partitions of one topic.
    pub async fn of_topic<T>(
        client: &Arc<Client>,
        topic: &str,
        partitions: &BTreeMap<i32, T>,
    ) -> Self {
        let names = partitions.keys().map(|it| TopicPartition::new(topic, *it));
        Self::open(client, names.collect()).await
    }

    /// Whether compaction has passed over any record of a topic, if its brokers know that.
    pub async fn is_rewritten(
        client: &Arc<Client>,
        topic: &str,
    ) -> Result<Option<bool>, ClientError> {
        let found = client.topic(topic).await?;
        let names = found
            .partitions
            .iter()
            .map(|it| TopicPartition::new(topic, it.index));
        let (names, mut is_certain) = (Vec::from_iter(names), true);
        let mut removals = Self::open(client, names.clone()).await;
        for name in &names {
            let removed = removals.look_up(name).await?.since(0);
            if removed.is_rewritten {
                return Ok(Some(true));
            }
            is_certain &= removed.is_certain;
        }
        Ok(is_certain.then_some(false))
    }

    /// Whether compaction may have removed a record of these ranges in favour of one behind them. Where
    /// the brokers cannot tell, any committed record behind them counts.
    pub async fn may_have_passed(
        client: &Arc<Client>,
        topic: &str,
        ranges: &BTreeMap<i32, Range<i64>>,
    ) -> Result<bool, ClientError> {
        let indexes = Vec::from_iter(ranges.keys().copied());
        let ends = client
            .list_offsets(topic, &indexes, OffsetAt::LastStable)
            .await?;
        let mut removals = Self::open(client, Vec::new()).await;
        for (index, range) in ranges {
            if ends.get(index) != Some(&Some(range.end)) {
                let answer = removals
                    .look_up(&TopicPartition::new(topic, *index))
                    .await?;
                if removals.are_foreign || answer.since(range.end).is_rewritten {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    async fn ask(
        &mut self,
        of_topic: &[TopicPartition],
        timeout: Duration,
    ) -> Result<BTreeMap<i32, (i32, [i64; 4])>, ClientError> {
        let (topic, mut retry) = (&of_topic[0].topic, Retry::within(timeout));
        let indexes = Vec::from_iter(of_topic.iter().map(|it| it.partition));
        loop {
            match self.client.removals(topic, &indexes).await {
                Ok(found) => {
                    self.are_foreign = found.is_none();
                    return Ok(found.unwrap_or_default());
                }
                Err(error) => {
                    self.client.forget(topic);
                    let is_transient = error.is_transient();
                    retry.after_if(error, is_transient).await?;
                }
            }
        }
    }

    /// Comes after the fetch that has shown a hole.
    pub async fn look_up(&mut self, partition: &TopicPartition) -> Result<Answer, ClientError> {
        let found = self.ask(std::slice::from_ref(partition), self.client.timeout());
        let Some((epoch, ends)) = found.await?.remove(&partition.partition) else {
            return Ok(Answer::default());
        };
        let [first, latest] = self.epochs.entry(partition.clone()).or_default();
        *latest = Some(epoch);
        Ok(Answer {
            is_of_same_leader: first == latest,
            ends,
        })
    }

    /// Notes that the consumer has processed all records that it fetched before the last lookup.
    pub fn on_caught_up(&mut self) {
        for [first, latest] in self.epochs.values_mut() {
            *first = *latest;
        }
    }
}
