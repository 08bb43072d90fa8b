//! Tells whether the records that a consumer has missed can include an expired tombstone.
//!
//! Our brokers [know that](super::removals). Otherwise any hole can be one, since the topic may have
//! had other settings meanwhile, and the consumer's lag only says how likely that is.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_state::clock;
use thalweg_client::{Client, ClientError, TopicPartition};

use super::Evidence;
use super::removals::{Answer, Removals};

/// A consumer that was suspended seems caught up until its next response. So a time counts only if
/// the consumer is caught up again this much later.
const CONFIRMATION_MS: i64 = 60_000;
/// Backfills and views always have holes, and may be this far behind whatever the topic's settings.
const GRACE_MS: i64 = 600_000;
const POLICY_AGE_MS_MAX: i64 = 10_000;
/// Kafka's default for `delete.retention.ms`.
const TOMBSTONE_LIFE_MS: i64 = 86_400_000;

/// What the offsets without a record mean for a consumer, from harmless to serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hole {
    /// A view or an edge node has left the records out.
    Filtered,
    /// A later record of the same key stands in for each one that the consumer needs.
    Replaced,
    /// Tombstones may have expired before the consumer's first start. It has read none of their rows,
    /// unless a key has moved.
    Earlier,
    /// A deletion is missing only if a view hides its successor, or the topic had other settings.
    Unobserved,
    /// A tombstone has expired, or the consumer is behind by at least `delete.retention.ms`.
    Overdue,
    /// A record without a key is gone, such as Debezium's `TRUNCATE`.
    Keyless,
}

impl Hole {
    /// Returns the evidence that the consumer has a row whose deletion is gone.
    pub fn evidence(self) -> Evidence {
        match self {
            Self::Filtered | Self::Replaced | Self::Earlier => Evidence::None,
            Self::Unobserved => Evidence::Suspected,
            Self::Overdue | Self::Keyless => Evidence::Proven,
        }
    }
}

/// Whether compaction has passed over records of a topic, or may have.
pub(crate) async fn may_be_compacted(
    client: &Arc<Client>,
    topic: &str,
) -> Result<bool, ClientError> {
    Ok(match Removals::is_rewritten(client, topic).await? {
        Some(is_rewritten) => is_rewritten,
        None => CleanupPolicy::read(client, topic).await?.is_compacted == Some(true),
    })
}

/// The settings of a topic, or of its source if it is a view.
pub struct CleanupPolicy {
    /// The source, if the topic is a view.
    pub source: Option<String>,
    /// `None` if the consumer may not describe the topic.
    pub is_compacted: Option<bool>,
    /// `delete.retention.ms`, or else its default.
    pub tombstone_life_ms: i64,
    read_at_ms: i64,
}

impl CleanupPolicy {
    /// Returns the policy in the configs of a topic, which are empty if they may not be read.
    pub fn of(configs: &BTreeMap<String, String>) -> Self {
        let life_ms = configs
            .get("delete.retention.ms")
            .and_then(|it| it.parse().ok());
        Self {
            source: None,
            is_compacted: configs
                .get("cleanup.policy")
                .map(|it| it.contains("compact")),
            tombstone_life_ms: life_ms.unwrap_or(TOMBSTONE_LIFE_MS),
            read_at_ms: clock::now_ms(),
        }
    }

    /// Describes a topic, as far as the client may.
    pub async fn read(client: &Client, topic: &str) -> Result<Self, ClientError> {
        let describe = async |name: &str| match client.topic_configs(name).await {
            Err(error) if error.code().is_some() && !error.is_transient() => Ok(BTreeMap::new()),
            described => described,
        };
        let mut configs = describe(topic).await?;
        let source = configs.remove("view.source").filter(|it| !it.is_empty());
        if let Some(source) = &source {
            configs = describe(source).await?;
        }
        Ok(Self {
            source,
            ..Self::of(&configs)
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Backfill,
    Resumed,
    Live,
}

/// Judges the holes that one consumer meets.
pub struct ExpiryWatch {
    stage: Stage,
    current_at_ms: Option<i64>,
    unconfirmed_ms: i64,
    policies: BTreeMap<String, CleanupPolicy>,
    /// The lookups of what the brokers know.
    pub removals: Removals,
    /// Until the consumer has first caught up, the offsets up to which the partitions were compacted
    /// at its first start. No tombstone before them had a row left.
    pub floors: BTreeMap<TopicPartition, i64>,
}

impl ExpiryWatch {
    /// Watches a consumer that has read nothing yet.
    pub async fn of_backfill(removals: Removals) -> Self {
        let mut floors = removals.lost_until.clone();
        let partitions = Vec::from_iter(removals.lost_until.keys());
        for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
            let (topic, indexes) = (&of_topic[0].topic, of_topic.iter().map(|it| it.partition));
            let found = removals
                .client
                .compaction(topic, &Vec::from_iter(indexes))
                .await;
            for (index, status) in found.unwrap_or_default() {
                let floor = floors.entry(TopicPartition::new(topic.clone(), index));
                floor.and_modify(|it| *it = status.compacted_to.max(*it));
            }
        }
        floors.retain(|_, it| *it > 0);
        Self {
            stage: Stage::Backfill,
            ..Self::resume(removals, Some(clock::now_ms()), floors)
        }
    }

    /// Continues with a stored [`Self::current_at_ms`] and stored [`Self::floors`].
    pub fn resume(
        removals: Removals,
        current_at_ms: Option<i64>,
        floors: BTreeMap<TopicPartition, i64>,
    ) -> Self {
        Self {
            stage: Stage::Resumed,
            current_at_ms,
            unconfirmed_ms: clock::now_ms(),
            policies: BTreeMap::new(),
            removals,
            floors,
        }
    }

    /// The consumer has all deletions from before this time, if that is known.
    pub fn current_at_ms(&self) -> Option<i64> {
        self.current_at_ms
    }

    /// Notes that the consumer has processed all records that it knows of.
    pub fn on_caught_up(&mut self) {
        self.removals.on_caught_up();
        self.floors.clear();
        let now_ms = clock::now_ms();
        if self.stage != Stage::Live || now_ms - self.unconfirmed_ms >= CONFIRMATION_MS {
            self.current_at_ms = Some(std::mem::replace(&mut self.unconfirmed_ms, now_ms));
            self.stage = Stage::Live;
        }
    }

    /// Returns the recent settings of a topic.
    pub(crate) async fn policy(&mut self, topic: &str) -> Result<&CleanupPolicy, ClientError> {
        let is_old = |it: &CleanupPolicy| clock::now_ms() - it.read_at_ms >= POLICY_AGE_MS_MAX;
        if self.policies.get(topic).is_none_or(is_old) {
            let policy = CleanupPolicy::read(&self.removals.client, topic).await?;
            self.policies.insert(topic.to_owned(), policy);
        }
        Ok(&self.policies[topic])
    }

    /// Judges a hole that the consumer has just met after this offset.
    pub async fn judge(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<Hole, ClientError> {
        let answer = self.removals.look_up(partition).await?;
        let floor = offset.max(self.floors.get(partition).copied().unwrap_or(0));
        let (unread, needed) = (answer.since(offset), answer.since(floor));
        Ok(if needed.has_keyless {
            Hole::Keyless
        } else if needed.has_tombstone {
            Hole::Overdue
        } else if unread.is_replaced() && !unread.is_rewritten {
            Hole::Filtered
        } else if unread.is_replaced() {
            // A view can leave out the record that has replaced a tombstone.
            let is_backfill = self.stage == Stage::Backfill;
            match is_backfill || self.policy(&partition.topic).await?.source.is_none() {
                true => Hole::Replaced,
                false => Hole::Unobserved,
            }
        } else if needed.is_replaced() && self.stage == Stage::Backfill {
            Hole::Earlier
        } else {
            self.policy(&partition.topic).await?;
            self.infer(&self.policies[&*partition.topic], answer, offset)
        })
    }

    /// Judges a hole of which the broker does not know what it had.
    fn infer(&self, policy: &CleanupPolicy, answer: Answer, offset: i64) -> Hole {
        let (is_view, is_resumed) = (policy.source.is_some(), self.stage == Stage::Resumed);
        let has_grace = self.stage == Stage::Backfill || (is_view && !is_resumed);
        let limit_ms = policy
            .tombstone_life_ms
            .max(if has_grace { GRACE_MS } else { 0 });
        let is_overdue = (self.current_at_ms).is_some_and(|it| clock::now_ms() - it >= limit_ms);
        match (policy.is_compacted, self.stage) {
            (Some(false), _) if is_view || !(is_resumed || self.removals.are_foreign) => {
                Hole::Filtered
            }
            // The partition is a mirror, which has dropped no tombstone that it has had.
            (_, Stage::Live) if answer.is_of_same_leader => Hole::Replaced,
            (Some(true), _) if is_overdue => Hole::Overdue,
            (_, Stage::Backfill) if offset == 0 || is_view => Hole::Earlier,
            (_, Stage::Live) if is_view && !is_overdue => Hole::Replaced,
            _ => Hole::Unobserved,
        }
    }
}
