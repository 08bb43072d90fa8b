//! Keeps a sink from missing the deletions of a compacted topic, or reports that it may have.

use std::collections::BTreeMap;
use std::time::Duration;

use flow_connector_api::sink::{Deletions, Tombstone};
use flow_connector_api::source::position;
use flow_connector_api::table_job::Interruption;
use flow_connector_api::{Record, Result};
use flow_kafka::client::{Offsets, Polled, has_reached, list_offsets};
use flow_kafka::reconcile::{
    CleanupPolicy, Consumer, Evidence, ExpiryWatch, Hole, Obstacle, Removals, WholeTopic,
};
use serde_json::json;
use thalweg_client::{OffsetAt, TopicPartition};
use tokio::time::Instant;

use super::Runtime;
use super::chain::Chain;
use super::repair::{Doubt, Repair, has_tables, report, transformed};
use super::written_keys::WrittenKeys;
use crate::catalog::contents::Contents;
use crate::retention::Losses;

const CURRENT_AT: &str = "current at";
const DOUBT: &str = "doubt";
const FLOORS: &str = "floors";
/// The offsets up to which the keys are stored.
pub(super) const KEYS_UNTIL: &str = "keys until";
/// How often an idle sink stores that it is current.
const STORED_TIME_STEP_MS: i64 = 600_000;
/// How often a sink without stored keys looks whether its topic is compacted now.
const POLICY_INTERVAL: Duration = Duration::from_secs(10);

/// Follows the input of a sink that deletes rows.
pub(super) struct DeletionWatch {
    pub(super) format: Box<dyn Deletions>,
    /// Only once the topic has been compacted while the sink was current.
    pub(super) keys: Option<WrittenKeys>,
    policy_due: Instant,
    doubt: Doubt,
    expiry: ExpiryWatch,
    /// The most serious hole so far, and the most serious one that has been reported.
    hole: Hole,
    reported: Hole,
    pub(super) has_changes: bool,
    knows_topic: bool,
    /// Whether the sink has begun at the start of a topic whose first records are gone.
    lacks_start: bool,
    /// The last record of each partition's previous delivery.
    last: BTreeMap<i32, Record>,
    unused_tombstones: u64,
}

/// Whether a key without a record has been deleted. A view can also have filtered the record out.
async fn needs_keys(runtime: &Runtime<'_>) -> Result<bool> {
    // A TRUNCATE and a new topic need the keys of a captured table too.
    if matches!(&runtime.contents, Contents::Captured { key, .. } if !key.is_empty()) {
        return Ok(true);
    }
    let policy = CleanupPolicy::read(&runtime.claim.client, &runtime.context.topic).await?;
    Ok(policy.is_compacted == Some(true) && policy.source.is_none())
}

impl DeletionWatch {
    /// Starts to watch a sink whose checkpoint has the offsets `stored`, and that continues at `offsets`.
    pub(super) async fn new(
        runtime: &Runtime<'_>,
        format: Box<dyn Deletions>,
        [stored, offsets]: [&Offsets; 2],
        is_new: bool,
    ) -> Result<Self, Interruption> {
        let (client, topic) = (&runtime.claim.client, &runtime.context.topic);
        let starts = list_offsets(client, topic, offsets, OffsetAt::Earliest).await?;
        let is_backfill = is_new || offsets.values().all(|it| *it == 0);
        let until: Option<Offsets> = position(&runtime.positions, KEYS_UNTIL)?;
        let has_keys = until.is_some_and(|it| has_reached(&it, stored))
            || (is_backfill && *offsets == starts && needs_keys(runtime).await?);
        let keys = WrittenKeys::new(runtime.checkpoints.clone());
        let removals = Removals::of_topic(client, topic, offsets).await;
        let floors: Offsets = position(&runtime.positions, FLOORS)?.unwrap_or_default();
        let floors = floors
            .into_iter()
            .map(|(at, it)| (TopicPartition::new(&**topic, at), it));
        Ok(Self {
            format,
            has_changes: !keys.page(&[])?.is_empty(),
            keys: has_keys.then_some(keys),
            policy_due: Instant::now(),
            doubt: position(&runtime.positions, DOUBT)?.unwrap_or_default(),
            expiry: match is_backfill {
                true => ExpiryWatch::of_backfill(removals).await,
                false => ExpiryWatch::resume(
                    removals,
                    position(&runtime.positions, CURRENT_AT)?,
                    floors.collect(),
                ),
            },
            hole: Hole::Filtered,
            reported: Hole::Filtered,
            knows_topic: false,
            lacks_start: is_new && *offsets == starts && starts.values().any(|it| *it > 0),
            last: BTreeMap::new(),
            unused_tombstones: 0,
        })
    }

    /// Makes the comparison or stores the keys, if that is due. Returns whether the sink needs a
    /// commit, although it is idle.
    pub(super) async fn advance(
        &mut self,
        mut repair: Repair<'_, '_>,
        is_caught_up: bool,
    ) -> Result<bool, Interruption> {
        if let Some(keys) = &mut self.keys
            && !self.doubt.until.is_empty()
            && has_reached(repair.offsets, &self.doubt.until)
        {
            if self.has_changes {
                Box::pin(repair.compare(&mut *self.format, keys, &self.doubt)).await?;
            }
            self.doubt = Doubt::default();
            return Ok(true);
        } else if !is_caught_up {
            return Ok(false);
        }

        let step = |it: &ExpiryWatch| it.current_at_ms().map(|ms| ms / STORED_TIME_STEP_MS);
        let before = step(&self.expiry);
        self.expiry.on_caught_up();
        if self.keys.is_none() && Instant::now() >= self.policy_due {
            self.policy_due = Instant::now() + POLICY_INTERVAL;
            if needs_keys(repair.runtime).await? {
                self.recall_keys(&mut repair).await?;
                return Ok(true);
            }
        }
        Ok(step(&self.expiry) != before)
    }

    /// Returns the stored keys, after storing those of the passed records if there are none.
    pub(super) async fn recall_keys(
        &mut self,
        repair: &mut Repair<'_, '_>,
    ) -> Result<&mut WrittenKeys, Interruption> {
        let keys = match self.keys.take() {
            Some(keys) => keys,
            None => {
                let mut keys = WrittenKeys::new(repair.runtime.checkpoints.clone());
                Box::pin(repair.recall(&*self.format, &mut keys)).await?;
                self.has_changes |= !keys.page(&[])?.is_empty();
                keys
            }
        };
        Ok(self.keys.insert(keys))
    }

    pub(super) fn checkpoint(&self, runtime: &mut Runtime<'_>, offsets: &Offsets) {
        let doubt = Some(&self.doubt).filter(|it| !it.until.is_empty());
        let floors = Offsets::from_iter(
            self.expiry
                .floors
                .iter()
                .map(|(at, it)| (at.partition, *it)),
        );
        for (name, value) in [
            (CURRENT_AT, self.expiry.current_at_ms().map(Into::into)),
            (DOUBT, doubt.map(|it| json!(it))),
            (FLOORS, (!floors.is_empty()).then(|| json!(floors))),
            (KEYS_UNTIL, self.keys.as_ref().map(|_| json!(offsets))),
        ] {
            runtime.set_position(name.to_owned(), value);
        }
    }

    /// Comes before the sink passes a response, and looks for lost deletions. A sink without stored
    /// keys can only report them. `lacks_from` is its offset, if the response has holes. Returns whether
    /// a commit must come first.
    pub(super) async fn check(
        &mut self,
        runtime: &mut Runtime<'_>,
        polled: &Polled,
        lacks_from: Option<i64>,
    ) -> Result<bool> {
        let (context, client) = (runtime.context, &runtime.claim.client.clone());
        let (topic, mut hole) = (&context.topic, Hole::Filtered);
        if let Some(offset) = lacks_from {
            let partition = TopicPartition::new(&**topic, polled.partition);
            hole = self.expiry.judge(&partition, offset).await?;
            self.hole = self.hole.max(hole);
        }
        let mut records = polled.records.iter();
        let first = records.find(|it| it.value.is_some());
        let first = first.or(polled.records.first());
        self.has_changes = self.has_changes || first.is_some_and(|it| self.format.is_change(it));

        if self.has_changes && std::mem::take(&mut self.lacks_start) {
            let notice = Losses::default().notice(client, topic).await;
            if let Ok(Some(notice)) = notice {
                context.log(format_args!("warning: {notice}"));
            }
        }
        if self.has_changes && hole == Hole::Keyless {
            report(runtime, Evidence::Proven, &Obstacle::KeylessRecord)?;
        }

        let has_tables = has_tables(&*self.format);
        if self.keys.is_some() {
            let is_doubtful = hole > Hole::Replaced || (hole == Hole::Replaced && has_tables);
            self.doubt.lacks_deletions |= hole.evidence() > Evidence::None;
            if hole > Hole::Replaced {
                self.doubt.is_suspected = hole.evidence() == Evidence::Suspected
                    && (self.doubt.is_suspected || self.doubt.holes.is_empty());
                self.doubt.holes.insert(polled.partition);
            }
            if is_doubtful && !self.doubt.until.contains_key(&polled.partition) {
                let partition = &BTreeMap::from([(polled.partition, ())]);
                let end = list_offsets(client, topic, partition, OffsetAt::LastStable);
                self.doubt.until.extend(end.await?);
            }
            return Ok(is_doubtful);
        } else if self.has_changes && self.reported < self.hole {
            if std::mem::replace(&mut self.reported, self.hole) == Hole::Filtered && has_tables {
                let mut whole = WholeTopic::open(client, topic, true).await?;
                whole.include_tables(client).await?;
                whole.finish().await?;
                if whole.survey.has_shared_keys() {
                    report(runtime, Evidence::Proven, &Obstacle::SharedKeys)?;
                }
            }
            report(runtime, self.hole.evidence(), &Obstacle::NoStoredKeys)?;
        }
        Ok(false)
    }

    /// Returns the deletions for the record at `index`, if it is a tombstone without its event. They
    /// have passed the transforms. Reading began at `from`.
    pub(super) async fn restore(
        &mut self,
        runtime: &Runtime<'_>,
        chain: &mut Chain,
        polled: &Polled,
        index: usize,
        from: i64,
    ) -> Result<Vec<Record>, Interruption> {
        let (record, partition) = (&polled.records[index], polled.partition);
        let previous = polled.records[..index]
            .last()
            .or_else(|| self.last.get(&partition));
        let follows_hole = record.offset
            > previous
                .and_then(|it| it.offset)
                .map(|it| it + 1)
                .or(Some(from));
        let mut restored = self.format.restore(record, previous, self.knows_topic);
        if matches!(restored, Some(Tombstone::NeedsTopic)) {
            Box::pin(self.learn_topic(runtime)).await?;
            restored = self.format.restore(record, None, true);
        } else if self.knows_topic && self.has_changes {
            self.format.learn(record);
        }
        if index + 1 == polled.records.len() {
            self.last.insert(partition, record.clone());
        }

        if matches!(restored, Some(Tombstone::Unknown))
            && let Some((keys, key)) = self.keys.as_ref().zip(record.key.as_deref())
            && let Some(table) = keys.table(key)?
        {
            restored = Some(Tombstone::Deletion(self.format.deletion(record, &table)));
        }
        let cause = match restored {
            None => return Ok(Vec::new()),
            Some(Tombstone::Deletion(event)) => {
                let outputs = transformed(chain, &*self.format, &event)?;
                if !outputs.is_empty() {
                    return Ok(outputs);
                }
                "the transforms do not pass on a deletion that has only its key"
            }
            Some(Tombstone::Ambiguous) if follows_hole && self.hole > Hole::Filtered => {
                Consumer::Sink.report_proven(runtime.context, &Obstacle::AmbiguousTombstone)?;
                return Ok(Vec::new());
            }
            Some(Tombstone::Ambiguous | Tombstone::Unknown | Tombstone::NeedsTopic) => {
                "its table is not known"
            }
        };
        self.unused_tombstones += 1;
        let (count, offset) = (self.unused_tombstones, record.offset.unwrap_or(from));
        if count == 10_u64.pow(count.ilog10()) {
            runtime.context.log(format_args!(
                "warning: the tombstone at offset {offset} of partition {partition} deletes nothing: {cause} ({count} so far)"
            ));
        }
        Ok(Vec::new())
    }

    async fn learn_topic(&mut self, runtime: &Runtime<'_>) -> Result<()> {
        let (client, topic) = (&runtime.claim.client, &runtime.context.topic);
        let mut whole = WholeTopic::open(client, topic, true).await?;
        while let Some(responses) = whole.read().await? {
            for record in responses.iter().flat_map(|it| &it.records) {
                self.format.learn(record);
            }
        }
        self.knows_topic = true;
        Ok(())
    }
}
