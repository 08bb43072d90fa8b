//! Notices when compaction has removed unread records that a table needs.
//!
//! With upserts, a later record of the same key usually stands in for a removed one. That fails if
//! the later record was a tombstone and has expired, if it belongs to another source table, or if
//! the connector leaves it out. A [comparison](super::comparison) of keys repairs most cases.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use flow_cdc::envelope::TYPES;
use flow_connector_api::{Context, Error, Result};
use flow_kafka::client::{Polled, has_reached, list_offsets};
use flow_kafka::reconcile::{CleanupPolicy, Consumer, Evidence, ExpiryWatch, Obstacle, Removals};
use serde::{Deserialize, Serialize};
use thalweg_client::{Client, Fetcher, FetcherConfig, OffsetAt, TopicPartition};
use tokio::time::Instant;

use crate::commit::Offsets;

const MARK_INTERVAL: Duration = Duration::from_secs(60);
/// Comparisons take at most one part in so many of the time.
const COMPARISON_SHARE: u32 = 4;

/// Which records of its topic a table needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// The last one of each key.
    LastRows,
    /// Those, and each `TRUNCATE`.
    LastChanges,
    /// All, because the records are in Avro, and do not show whether source tables share keys.
    AllChanges,
    /// All that are written after the connector's first start, since each becomes a row.
    Appends,
}

/// What the checkpoint keeps.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct History {
    /// Whether the topic was compacted when the table was last current, if that is known. A change
    /// of the topic's configuration brings no record back.
    was_compacted: Option<bool>,
    /// Whether one of our sources writes the topic, in a release that gives a `TRUNCATE` a key.
    has_keyed_truncations: bool,
    /// The table has all deletions from before this time. Release 0.5.0 has stored none.
    current_at_ms: Option<i64>,
    pub(super) holes: Holes,
}

/// The part of the history that the table stores too, so that it outlives a reset.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Holes {
    /// The records before these offsets may have replaced unread ones.
    replacing_until: Offsets,
    /// From the first missing record that no comparison has covered, to the offset that the table
    /// must reach before the next one.
    pub(super) uncompared: BTreeMap<i32, Range<i64>>,
    /// Those of these partitions in which a later record stands in for each missing one.
    #[serde(default)]
    pub(super) replaced: BTreeSet<i32>,
    /// The topic's end at the connector's first start.
    backfill_ends: Option<Offsets>,
    /// Whether the table may have rows that no record of a compacted topic stands for.
    #[serde(default)]
    pub(super) has_other_rows: bool,
    /// Whether the loss is only [suspected](Evidence::Suspected) in all other uncompared partitions.
    #[serde(default)]
    pub(super) is_suspected: bool,
}

impl Holes {
    pub(super) fn is_empty(&self) -> bool {
        self.replacing_until.is_empty() && !self.has_other_rows
    }
}

/// The history of a job without a checkpoint is what its table stores.
impl From<Holes> for History {
    fn from(holes: Holes) -> Self {
        Self {
            holes,
            ..Self::default()
        }
    }
}

/// Watches a topic for compacted records that the connector has not read.
pub(super) struct CompactionWatch<'a> {
    client: Arc<Client>,
    context: &'a Context,
    /// The topic, or its source if it is a view.
    stored_in: String,
    need: Need,
    pub(super) history: History,
    /// Reads the source of a view, whose own holes may be the filter's.
    source: Fetcher,
    expiry: ExpiryWatch,
    /// The topic's end at a moment, which the table has yet to reach, and whether it was compacted.
    mark: Option<(Offsets, Option<bool>)>,
    mark_due: Instant,
    /// A comparison lets the connector fall behind, which must not lead straight to the next one.
    comparison_due: Instant,
    /// Where the next response of each partition starts.
    fetched: Offsets,
    /// The topic's end when reading began. What was compacted before, and how, is not known.
    first_ends: Offsets,
    /// Whether the table then had nothing of the topic.
    is_backfill: bool,
    /// Whether `meta.on-gap` has let a gap pass.
    has_warned: bool,
    has_noted_holes: bool,
}

impl<'a> CompactionWatch<'a> {
    /// Reading starts at `offsets`. In a backfill, the table has nothing of the topic yet.
    pub(super) async fn new(
        client: Arc<Client>,
        context: &'a Context,
        need: Need,
        mut history: History,
        offsets: &Offsets,
        is_backfill: bool,
    ) -> Result<Self> {
        history
            .holes
            .uncompared
            .retain(|it, _| offsets.contains_key(it));
        let first_ends = list_offsets(&client, &context.topic, offsets, OffsetAt::Latest).await?;
        if is_backfill {
            history
                .holes
                .backfill_ends
                .get_or_insert_with(|| first_ends.clone());
        }
        let removals = Removals::of_topic(&client, &context.topic, offsets).await;
        Ok(Self {
            first_ends,
            expiry: ExpiryWatch::resume(removals, history.current_at_ms, BTreeMap::new()),
            source: Fetcher::new(Arc::clone(&client), FetcherConfig::default()),
            client,
            context,
            stored_in: context.topic.clone(),
            need,
            history,
            mark: None,
            mark_due: Instant::now(),
            comparison_due: Instant::now(),
            fetched: offsets.clone(),
            is_backfill,
            has_warned: false,
            has_noted_holes: false,
        })
    }

    /// Whether compaction may have removed an unread record with the key of this one.
    pub(super) fn may_replace_unread(&self, partition: i32, offset: i64) -> bool {
        Some(&offset) < self.history.holes.replacing_until.get(&partition)
    }

    /// Whether the record was in the topic at the connector's first start.
    pub(super) fn is_in_backfill(&self, partition: i32, offset: i64) -> bool {
        offset < self.backfill_end(partition)
    }

    fn backfill_end(&self, partition: i32) -> i64 {
        let ends = self.history.holes.backfill_ends.as_ref();
        ends.and_then(|it| it.get(&partition).copied()).unwrap_or(0)
    }

    /// Whether records that followed the backfill have been compacted unread since the last
    /// comparison.
    pub(super) fn has_lagged(&self) -> bool {
        let mut uncompared = self.history.holes.uncompared.iter();
        uncompared.any(|(at, range)| !self.is_in_backfill(*at, range.start))
    }

    pub(super) fn is_view(&self) -> bool {
        self.stored_in != self.context.topic
    }

    /// Notes the topic's policy from time to time. Returns whether the history needs a checkpoint.
    pub(super) async fn advance(&mut self, committed: &Offsets) -> Result<bool> {
        if self.mark.is_none() && Instant::now() >= self.mark_due {
            // Compaction never passes the last stable offset.
            let (topic, at) = (&self.context.topic, OffsetAt::LastStable);
            let ends = list_offsets(&self.client, topic, &self.fetched, at).await?;
            self.mark = Some((ends, self.is_compacted().await?));
            self.mark_due = Instant::now() + MARK_INTERVAL;
        }
        let reached = self.mark.take_if(|it| has_reached(committed, &it.0));
        if reached.is_some()
            && self.history.holes.uncompared.is_empty()
            && has_reached(committed, &self.fetched)
        {
            self.expiry.on_caught_up();
            self.history.current_at_ms = self.expiry.current_at_ms();
        }
        let was_compacted = &mut self.history.was_compacted;
        Ok(reached.is_some_and(|(_, it)| std::mem::replace(was_compacted, it) != it))
    }

    /// If a comparison is due, the offsets before which it need not doubt any record. It waits
    /// until the table has passed the compacted part of the log, so that one covers all of that.
    pub(super) fn due_comparison(&self, committed: &Offsets) -> Option<Offsets> {
        let uncompared = &self.history.holes.uncompared;
        let is_reached = |(at, range): (_, &Range<_>)| committed.get(at) >= Some(&range.end);
        if uncompared.is_empty()
            || Instant::now() < self.comparison_due
            || !uncompared.iter().all(is_reached)
        {
            return None;
        }
        let complete = |at| uncompared.get(at).map_or(committed[at], |it| it.start);
        Some(self.fetched.keys().map(|at| (*at, complete(at))).collect())
    }

    /// The records that are missing ahead of the table need another comparison.
    pub(super) fn on_compared(&mut self, committed: &Offsets, duration: Duration) {
        self.comparison_due = Instant::now() + duration * (COMPARISON_SHARE - 1);
        self.expiry.removals.on_caught_up();
        let replacing_until = &self.history.holes.replacing_until;
        self.history.holes.uncompared.retain(|partition, range| {
            *range = committed[partition]..replacing_until[partition];
            !range.is_empty()
        });
    }

    /// Reports a gap if the table could be wrong without the records that a response lacks, or
    /// schedules a comparison. The log lacks no record from `holes_end` on.
    pub(super) async fn check(&mut self, polled: &Polled, holes_end: i64) -> Result<()> {
        let partition = polled.partition;
        let mut headers = polled
            .records
            .iter()
            .rev()
            .take(2)
            .flat_map(|it| &it.headers);
        self.history.has_keyed_truncations |= headers.any(|(name, _)| name == TYPES.as_bytes());
        let start = self.fetched.insert(partition, polled.next_offset);
        let (appends, start) = (self.need == Need::Appends, start.unwrap_or_default());
        let start = start.max(if appends {
            self.backfill_end(partition)
        } else {
            0
        });
        if start >= holes_end || self.has_warned {
            return Ok(());
        }
        let offsets = polled.records.iter().filter_map(|it| it.offset);
        let first = offsets.fold(start, |next, offset| next + i64::from(offset == next));
        if first >= polled.next_offset {
            return Ok(());
        }

        let was_compacted = self.history.was_compacted;
        let is_compacted = self.is_compacted().await?;
        let is_compacted = was_compacted.filter(|it| *it).or(is_compacted);
        let is_backlog = Some(&first) < self.first_ends.get(&partition);
        // Most responses of a view have holes, and to check them would fetch all of its source.
        let is_exempt = appends && is_compacted != Some(true) && !is_backlog;
        if self.is_view() && (is_exempt || !self.source_lacks(polled, first).await?) {
            return Ok(());
        }

        let hole = format!(
            "partition {partition} of topic '{}' has no record at offset {first}",
            self.context.topic
        );
        let name = TopicPartition::new(&*self.context.topic, partition);
        let removed = self.expiry.removals.look_up(&name).await?.since(first);
        let may_lack_keyless = !(self.is_backfill && is_backlog)
            && if removed.is_certain {
                removed.has_keyless
            } else {
                was_compacted == Some(false)
            };
        if let Some(loss) = self.loss(is_compacted == Some(true), may_lack_keyless) {
            self.has_warned = true;
            let hint = if self.is_view() {
                " (without READ on the view's source, a filtered record counts too)"
            } else {
                ""
            };
            let subject = format!(
                "partition {partition} of topic '{}' at offset {first}{hint}",
                self.context.topic
            );
            let verdict = Consumer::Iceberg.judge(
                &subject,
                Evidence::Proven,
                &loss,
                self.context.continues_after_gap,
            );
            return verdict.apply(self.context).map(drop);
        }
        if !std::mem::replace(&mut self.has_noted_holes, true) {
            self.context.log(format_args!(
                "warning: {hole}; unless a view or an edge node has left it out, the table gets what compaction has left of the topic"
            ));
        }
        if !appends && (is_backlog || removed.is_rewritten || is_compacted != Some(false)) {
            let (topic, at) = (&self.context.topic, OffsetAt::LastStable);
            let end = list_offsets(&self.client, topic, &self.fetched, at).await?[&partition];
            let (holes, end) = (&mut self.history.holes, end.max(polled.next_offset));
            holes.replacing_until.insert(partition, end);
            if !removed.is_replaced() {
                let is_first = holes
                    .uncompared
                    .keys()
                    .all(|it| holes.replaced.contains(it));
                holes.is_suspected = (holes.is_suspected || is_first)
                    && self.history.current_at_ms.is_some()
                    && self.expiry.judge(&name, first).await?.evidence() < Evidence::Proven;
                holes.replaced.remove(&partition);
            } else if !holes.uncompared.contains_key(&partition) {
                holes.replaced.insert(partition);
            }
            holes.uncompared.entry(partition).or_insert(first..end);
        }
        Ok(())
    }

    /// Whether the source of a view lacks one of the offsets from `first` to the end of a response.
    async fn source_lacks(&mut self, polled: &Polled, first: i64) -> Result<bool> {
        let (partition, mut next) = (
            TopicPartition::new(&*self.stored_in, polled.partition),
            first,
        );
        self.source.seek(partition.clone(), first);
        self.source.set_paused(&partition, false);
        while next < polled.next_offset {
            match self.source.poll().await.map_err(Error::from) {
                Ok(responses) => next = responses.last().map_or(next, |it| it.next_offset),
                // The right to read a view does not include its source.
                Err(Error::Failed(_)) => break,
                Err(error) => return Err(error),
            }
        }
        self.source.set_paused(&partition, true);
        Ok(next < polled.next_offset || self.source.holes_end(&partition) > first)
    }

    /// Returns what the table may have lost in a hole, if no comparison could bring that back.
    fn loss(&self, is_compacted: bool, may_lack_keyless: bool) -> Option<Obstacle> {
        let needs_keyless = match self.need {
            Need::Appends => return is_compacted.then_some(Obstacle::NeedsEveryRecord),
            Need::AllChanges => return Some(Obstacle::UnknownTables),
            Need::LastChanges => !self.history.has_keyed_truncations,
            Need::LastRows => self.history.holes.has_other_rows,
        };
        (needs_keyless && may_lack_keyless).then_some(Obstacle::KeylessRecord)
    }

    /// Returns `None` if the connector may not describe the topic.
    async fn is_compacted(&mut self) -> Result<Option<bool>> {
        let policy = CleanupPolicy::read(&self.client, &self.stored_in).await?;
        if let Some(source) = policy.source {
            self.stored_in = source;
        }
        Ok(policy.is_compacted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The JSON was serialized from the types of that release. Never change it.
    #[test]
    fn a_checkpoint_and_a_table_of_release_0_5_0_keep_their_repair_pending() {
        let checkpoint = r#"{"was_compacted":true,"has_keyed_truncations":true,"holes":{"replacing-until":{"0":8,"1":9},"uncompared":{"0":{"start":3,"end":8},"1":{"start":4,"end":9}},"replaced":[1],"backfill-ends":{"0":2,"1":1},"has-other-rows":true}}"#;
        let property = r#"{"replacing-until":{"0":8,"1":9},"uncompared":{"0":{"start":3,"end":8},"1":{"start":4,"end":9}},"replaced":[1],"backfill-ends":{"0":2,"1":1},"has-other-rows":true}"#;
        let history: History = serde_json::from_str(checkpoint).unwrap();
        assert_eq!(history.was_compacted, Some(true));
        assert!(history.has_keyed_truncations);
        for holes in [history.holes, serde_json::from_str(property).unwrap()] {
            assert_eq!(holes.replacing_until, Offsets::from([(0, 8), (1, 9)]));
            assert_eq!(holes.uncompared, BTreeMap::from([(0, 3..8), (1, 4..9)]));
            assert_eq!(holes.replaced, BTreeSet::from([1]));
            assert_eq!(holes.backfill_ends, Some(Offsets::from([(0, 2), (1, 1)])));
            assert!(holes.has_other_rows);
        }
    }
}
