//! Notices that a job's rows may differ from those of its topics, and has them repaired.
//!
//! Compaction can remove a deletion before the job reads it, and nothing orders the records of two
//! partitions. The job notes such a doubt in its checkpoint, reads on to the end that the topics
//! had then, and makes one [comparison](super::comparison).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use flow_connector_api::table::{RepairStep, StoredKeys};
use flow_model::Row;
use flow_state::{Checkpoints, Result, clock};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use thalweg_client::{OffsetAt, TopicPartition};

use super::comparison::{Comparison, Doubts};
use super::decoder::Entry;
use super::reader::Split;
use super::second_reading::{SecondReading, partition_counts};
use super::truncation::{can_compare, unordered};
use crate::reconcile::{
    Evidence, ExpiryWatch, Hole, KeySchemas, Obstacle, Placement, Removals, Verdict,
};

/// Comparisons take at most one part in so many of the time.
const COMPARISON_SHARE: u32 = 4;

/// What the checkpoint of a partition keeps for repairs.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct RepairNotes {
    /// Without any of its flags, only the order of partitions is in doubt.
    #[serde(skip_serializing_if = "Option::is_none")]
    doubts: Option<Doubts>,
    current_at_ms: Option<i64>,
    ordered_until: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    floor: Option<i64>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    suspected_losses: BTreeSet<String>,
}

/// The notes whose change needs a checkpoint: the doubts, the offset up to which order holds, and
/// the number of suspected losses.
pub(super) type Standing = (Option<Doubts>, i64, usize);

/// How far the job has read a partition.
pub(super) struct Progress {
    pub(super) offset: i64,
    /// Whether a bound or a hold keeps it there.
    pub(super) is_at_limit: bool,
    pub(super) is_caught_up: bool,
}

struct Partition {
    name: TopicPartition,
    /// The records before this offset have not replaced newer ones of other partitions.
    ordered_until: i64,
    /// That offset when the job last found that no partition had been added.
    settled_until: i64,
    /// Whether its first record shows that producers have begun to use an added partition.
    is_unused: bool,
}

enum Phase {
    Reading,
    /// The job reads up to these offsets before it compares.
    CatchingUp(Vec<i64>),
    Due,
    Comparing(Box<Comparison>, Instant),
    AwaitingReplay,
}

/// The repairs of one source whose records update and delete rows.
pub(super) struct Repairs {
    table: Rc<SecondReading>,
    partitions: Vec<Partition>,
    expiry: ExpiryWatch,
    /// The topics with several partitions, while the job reads the backlog that it had at its start.
    placements: BTreeMap<String, Placement>,
    pub(super) doubts: Option<Doubts>,
    has_holes: bool,
    /// The warnings for the job's readers, which last until it reads the table from its start.
    pub(super) suspected_losses: BTreeSet<String>,
    /// The keys of a new job's backlog, and whether a tombstone may have expired before its start.
    schemas: KeySchemas,
    has_earlier_holes: bool,
    /// Whether the job has never caught up, so that any tombstone may have expired unread.
    is_new: bool,
    phase: Phase,
    not_before: Instant,
}

impl Repairs {
    /// Comes before the first fetch.
    pub(super) fn new(
        table: Rc<SecondReading>,
        splits: &[Split],
        checkpoints: &Checkpoints,
    ) -> Result<Self> {
        let is_backfill =
            checkpoints.is_empty()? || splits.iter().all(|it| it.position.offset == 0);
        let (mut partitions, mut doubts, mut current_at_ms) = (Vec::new(), None, None);
        let (mut floors, mut suspected_losses) = (BTreeMap::new(), BTreeSet::new());
        for split in splits {
            let notes: RepairNotes = checkpoints.get(&split.name)?.unwrap_or_default();
            floors.extend(notes.floor.map(|it| (split.partition.clone(), it)));
            (doubts, current_at_ms) = (
                doubts.or(notes.doubts),
                current_at_ms.max(notes.current_at_ms),
            );
            suspected_losses.extend(notes.suspected_losses);
            let ordered_until = notes.ordered_until.unwrap_or(split.position.offset);
            partitions.push(Partition {
                name: split.partition.clone(),
                ordered_until,
                settled_until: ordered_until,
                is_unused: !is_backfill && split.position.offset == 0,
            });
        }
        let mut counts = partition_counts(splits.iter().map(|it| &it.partition));
        counts.retain(|_, count| *count > 1);
        let (names, runtime) = (
            splits.iter().map(|it| it.partition.clone()),
            &table.context.runtime,
        );
        let removals = runtime.block_on(Removals::open(&table.client, names.collect()));
        Ok(Self {
            placements: counts
                .into_iter()
                .map(|(topic, count)| (topic.to_owned(), Placement::new(count)))
                .collect(),
            expiry: if is_backfill {
                runtime.block_on(ExpiryWatch::of_backfill(removals))
            } else {
                ExpiryWatch::resume(removals, current_at_ms, floors)
            },
            is_new: partitions.iter().all(|it| it.ordered_until == 0),
            table,
            partitions,
            doubts,
            has_holes: false,
            suspected_losses,
            schemas: KeySchemas::new(true),
            has_earlier_holes: false,
            phase: Phase::Reading,
            not_before: clock::now(),
        })
    }

    pub(super) fn notes(&self, partition: usize) -> RepairNotes {
        RepairNotes {
            doubts: self.doubts,
            suspected_losses: self
                .suspected_losses
                .iter()
                .filter(|_| partition == 0)
                .cloned()
                .collect(),
            current_at_ms: self.expiry.current_at_ms(),
            ordered_until: Some(self.partitions[partition].ordered_until),
            floor: self
                .expiry
                .floors
                .get(&self.partitions[partition].name)
                .copied(),
        }
    }

    pub(super) fn standing(&self, partition: usize) -> Standing {
        (
            self.doubts,
            self.partitions[partition].ordered_until,
            self.suspected_losses.len(),
        )
    }

    fn has_key(&self) -> bool {
        !self.table.layout.primary_key.is_empty()
    }

    pub(super) fn on_discovered(&mut self, splits: &[Split]) {
        for partition in self.partitions.iter_mut().filter(|_| splits.is_empty()) {
            partition.settled_until = partition.ordered_until;
        }
        self.partitions.extend(splits.iter().map(|split| Partition {
            name: split.partition.clone(),
            ordered_until: split.position.offset,
            settled_until: split.position.offset,
            is_unused: true,
        }));
    }

    /// Comes before the job passes offsets that have no record. Up to `current_until`, it reads only
    /// the last record of each key. Returns whether compaction has made the hole.
    pub(super) fn on_hole(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
        current_until: i64,
    ) -> Result<bool> {
        let runtime = self.table.context.runtime.clone();
        let hole = runtime.block_on(self.expiry.judge(partition, offset))?;
        if hole == Hole::Filtered {
            return Ok(false);
        }
        self.has_holes = true;
        self.has_earlier_holes |= hole == Hole::Earlier;

        if self.table.lacks_key() {
            let answer = runtime.block_on(self.expiry.removals.look_up(partition))?;
            let removed = answer.since(offset.max(current_until));
            let is_compacted = self.tombstone_life_ms(&partition.topic)?.is_some();
            let evidence = match offset < current_until {
                _ if removed.is_rewritten => Evidence::Proven,
                // The last records of the backfill stay until compaction passes its end.
                true if removed.is_certain || !is_compacted => Evidence::None,
                true => Evidence::Suspected,
                false => Evidence::proven_if(is_compacted),
            };
            return self
                .report(evidence, &Obstacle::NoPrimaryKey)
                .map(|()| true);
        }
        if hole == Hole::Keyless {
            self.report(Evidence::Proven, &Obstacle::KeylessRecord)?;
        }
        if self.table.layout.value.format.expects_several_tables() {
            self.doubts.get_or_insert_default().may_share_keys = true;
        }
        if hole.evidence() > Evidence::None {
            let doubts = self.doubts.get_or_insert_default();
            doubts.lacks_records = true;
            doubts.is_overdue |= hole.evidence() == Evidence::Proven;
        }
        Ok(true)
    }

    /// Returns `delete.retention.ms`, if a topic is known to be compacted.
    fn tombstone_life_ms(&mut self, topic: &str) -> Result<Option<i64>> {
        let policy = self.expiry.policy(topic);
        let policy = self.table.context.runtime.block_on(policy)?;
        Ok((policy.is_compacted == Some(true)).then_some(policy.tombstone_life_ms))
    }

    /// Looks for signs that keys have changed partitions.
    pub(super) fn on_records(&mut self, index: usize, entries: &[Entry<'_>]) {
        if !self.has_key() || entries.is_empty() {
            return;
        }
        if self.is_new && self.table.scan.topics.single().is_some() {
            entries
                .iter()
                .filter_map(|it| it.0.key)
                .for_each(|it| self.schemas.note(it));
            if self.has_earlier_holes && self.schemas.are_several() {
                self.doubts.get_or_insert_default().lacks_records = true;
            }
        }

        let Partition {
            name, is_unused, ..
        } = &mut self.partitions[index];
        if let Some(placement) = self
            .placements
            .get_mut(&*name.topic)
            .filter(|_| self.doubts.is_none())
        {
            for key in entries.iter().filter_map(|it| it.0.key) {
                placement.note(name.partition, Some(key));
            }
            self.doubts = placement.may_have_moved_keys().then(Doubts::default);
        }
        if std::mem::take(is_unused) && name.partition > 0 {
            self.doubts.get_or_insert_default();
            self.phase = Phase::Reading;
            // Keys also move between the earlier partitions, if there are several.
            let has_several = name.partition > 1;
            for partition in self.partitions.iter_mut().filter(|_| has_several) {
                partition.ordered_until = partition.settled_until;
            }
        }
    }

    /// Notes a `TRUNCATE` whose rows are in several partitions, or have expired.
    pub(super) fn on_truncation(&mut self, partition: &TopicPartition) -> Result<()> {
        if !can_compare(&self.table) {
            return Err(unordered(
                partition,
                "the job can find those rows only in a single table with a PRIMARY KEY",
            ));
        }
        self.doubts.get_or_insert_default().is_truncated = true;
        self.phase = Phase::Reading;
        Ok(())
    }

    /// Follows the job's progress in each partition.
    pub(super) fn advance(
        &mut self,
        progress: &(impl Iterator<Item = Progress> + Clone),
    ) -> Result<()> {
        if self.doubts.is_none() {
            if progress.clone().all(|it| it.is_caught_up) {
                self.expiry.on_caught_up();
                self.set_ordered(progress.clone().map(|it| it.offset));
            }
            return Ok(());
        }
        if matches!(self.phase, Phase::Reading) {
            let names = self.partitions.iter().map(|it| &it.name);
            self.phase = Phase::CatchingUp(self.table.offsets(names, OffsetAt::Latest)?);
        }
        if let Phase::CatchingUp(ends) = &self.phase
            && progress
                .clone()
                .zip(ends)
                .all(|(it, end)| it.is_at_limit || it.offset >= *end)
            && (clock::now() >= self.not_before || progress.clone().all(|it| it.is_at_limit))
        {
            self.phase = Phase::Due;
        }
        Ok(())
    }

    fn set_ordered(&mut self, offsets: impl Iterator<Item = i64>) {
        self.placements.clear();
        self.is_new = false;
        for (partition, offset) in self.partitions.iter_mut().zip(offsets) {
            partition.ordered_until = offset;
        }
    }

    pub(super) fn due_step(&self) -> Option<RepairStep> {
        match self.phase {
            Phase::Due => Some(RepairStep::Compare),
            Phase::AwaitingReplay => Some(RepairStep::Replay),
            Phase::Reading | Phase::CatchingUp(_) | Phase::Comparing(..) => None,
        }
    }

    /// Whether the job must read no further records for now.
    pub(super) fn is_active(&self) -> bool {
        !matches!(self.phase, Phase::Reading | Phase::CatchingUp(_))
    }

    /// Starts the comparison of a job that is at these offsets.
    pub(super) fn compare(
        &mut self,
        offsets: impl Iterator<Item = i64>,
        stored: Option<StoredKeys<'_>>,
        checkpoints: &Checkpoints,
    ) -> Result<()> {
        let (started, doubts) = (clock::now(), self.doubts.unwrap_or_default());
        let extents = Vec::from_iter(
            self.partitions
                .iter()
                .zip(offsets)
                .map(|(it, offset)| (it.name.clone(), it.ordered_until..offset)),
        );
        if doubts == Doubts::default() && extents.iter().filter(|it| !it.1.is_empty()).count() < 2 {
            self.set_ordered(extents.iter().map(|it| it.1.end));
            (self.doubts, self.phase) = (None, Phase::Reading);
            return Ok(());
        }
        tracing::info!("comparing the rows of `{}` with its topic", self.table.name);
        let mut comparison = Comparison::start(
            Rc::clone(&self.table),
            doubts,
            extents,
            stored,
            self.expiry.removals.clone(),
        )?;
        let is_read = |name: &String| {
            self.partitions
                .iter()
                .any(|it| *name == format!("{}-{}", it.name.topic, it.name.partition))
        };
        if !checkpoints.all::<IgnoredAny>()?.keys().all(is_read) {
            comparison.findings.other_cause = Some(Obstacle::OtherTopic);
        }
        self.phase = Phase::Comparing(Box::new(comparison), started);
        Ok(())
    }

    /// Returns the next changes of the comparison, as rows of `partition`.
    pub(super) fn step(
        &mut self,
        partition: usize,
        offsets: impl Iterator<Item = i64>,
    ) -> Result<Vec<Row>> {
        if let Phase::Comparing(comparison, _) = &mut self.phase
            && let Some(changes) = comparison.step(partition)?
        {
            return Ok(changes);
        }
        if let Phase::Comparing(comparison, started) =
            std::mem::replace(&mut self.phase, Phase::Reading)
        {
            self.not_before = started + started.elapsed() * COMPARISON_SHARE;
            self.conclude(&comparison)?;
            self.set_ordered(offsets);
        }
        Ok(Vec::new())
    }

    fn conclude(&mut self, comparison: &Comparison) -> Result<()> {
        let (doubts, findings) = (self.doubts.take().unwrap_or_default(), &comparison.findings);
        if findings.keys.are_found() {
            self.report(Evidence::Proven, &Obstacle::SharedKeys)?;
        }
        if let Some(&has_expired) = findings
            .with_holes
            .values()
            .max()
            .filter(|_| findings.schemas.are_several())
        {
            self.report(
                Evidence::proven_if(has_expired || doubts.is_overdue),
                &Obstacle::KeySchemas,
            )?;
        }
        for (topic, is_partitioner_known) in comparison.grown_topics() {
            let of_topic = findings
                .with_holes
                .iter()
                .filter(|it| *it.0.topic == **topic);
            let Some(&has_expired) = of_topic.map(|it| it.1).max() else {
                continue;
            };
            let stops = match findings.left_behind.get(topic) {
                // A tombstone is younger than its row.
                Some(oldest_ms) if self.is_new => {
                    has_expired
                        || (self.tombstone_life_ms(topic)?).is_some_and(|life_ms| {
                            clock::now_ms().saturating_sub(*oldest_ms) >= life_ms
                        })
                }
                Some(_) => doubts.is_overdue,
                None if is_partitioner_known => continue,
                None => false,
            };
            if stops || self.has_holes || doubts.lacks_records {
                self.report(Evidence::proven_if(stops), &Obstacle::MovedKeys)?;
            }
        }
        let lacks_keys = doubts.lacks_records && !findings.covers_sinks;
        match &findings.other_cause {
            Some(cause) if lacks_keys || findings.kept > 0 => {
                let stops = doubts.is_overdue && (findings.kept > 0 || !comparison.has_stored_keys);
                self.report(Evidence::proven_if(stops), cause)?;
            }
            None if lacks_keys => (self.doubts, self.phase) = (Some(doubts), Phase::AwaitingReplay),
            Some(_) | None => {}
        }
        tracing::info!(
            "compared the rows of `{}` with its topic: {} updated or deleted",
            self.table.name,
            findings.changes
        );
        Ok(())
    }

    pub(super) fn on_replayed(&mut self, outcome: Result<(), String>) -> Result<()> {
        self.phase = Phase::Reading;
        let stops = self.doubts.take().is_some_and(|it| it.is_overdue);
        outcome.or_else(|cause| {
            self.report(Evidence::proven_if(stops), &Obstacle::RefusedReplay(cause))
        })
    }

    fn report(&mut self, evidence: Evidence, obstacle: &Obstacle) -> Result<()> {
        match self.table.judge(evidence, obstacle) {
            Verdict::Stop(message) => return Err(message.into()),
            Verdict::Warn(message) if self.suspected_losses.insert(message.clone()) => {
                tracing::warn!("{message}")
            }
            Verdict::Warn(_) | Verdict::Continue => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The JSON was serialized from the types of that release. Never change it.
    #[test]
    fn notes_of_release_0_5_0_keep_their_repair_pending() {
        let stored = r#"{"doubts":{"lacks_records":true,"is_overdue":true,"is_truncated":true,"may_share_keys":true},"current_at_ms":1700000000000,"ordered_until":3,"floor":2}"#;
        let notes: RepairNotes = serde_json::from_str(stored).unwrap();
        let doubts = notes.doubts.unwrap();
        assert!(doubts.lacks_records && doubts.is_overdue);
        assert!(doubts.is_truncated && doubts.may_share_keys);
        assert_eq!(notes.current_at_ms, Some(1_700_000_000_000));
        assert_eq!((notes.ordered_until, notes.floor), (Some(3), Some(2)));

        let only_order = r#"{"doubts":{"lacks_records":false,"is_overdue":false,"is_truncated":false,"may_share_keys":false},"current_at_ms":null,"ordered_until":0}"#;
        let notes: RepairNotes = serde_json::from_str(only_order).unwrap();
        assert!(notes.doubts == Some(Doubts::default()));
        assert_eq!((notes.ordered_until, notes.floor), (Some(0), None));
    }
}
