//! Whether a log gains by a pass of compaction, and how far one may go.

use std::io;

use thalweg_model::{LogIndex, Now, Offset, Timestamp};

use super::aborted::AbortedIndex;
use super::pass::{Compaction, CompactionCounts};
use super::windows::Windows;
use crate::config::CompactionConfig;
use crate::disk::Disk;
use crate::partition::{AppendError, Doomed, PartitionLog, Pass};
use crate::segment::{Segment, SegmentId, Snapshot, folder_path};

/// What must not be compacted yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionBounds {
    /// Entries after this one: they are not committed, or another replica is still to get them.
    pub last: LogIndex,
    /// Records from here on: they are not committed, or belong to a transaction that is open.
    pub stable: Offset,
}

/// What a pass would have to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionNeed {
    /// Bytes that no pass looked at and one could.
    pub dirty_bytes: u64,
    /// Bytes that one looked at.
    pub clean_bytes: u64,
    /// `max.compaction.lag.ms` is over for some of them.
    pub is_overdue: bool,
}

impl CompactionNeed {
    /// The part that no pass looked at, in thousandths.
    #[must_use]
    pub fn dirty_permille(&self) -> u64 {
        let all = self.dirty_bytes + self.clean_bytes;
        (self.dirty_bytes * 1000).checked_div(all).unwrap_or(0)
    }

    /// Whether a pass is worth it.
    #[must_use]
    pub fn is_due(&self, config: &CompactionConfig) -> bool {
        self.dirty_bytes > 0
            && (self.is_overdue || self.dirty_permille() > config.min_dirty_permille.into())
    }
}

fn age_ms(since: Timestamp, now: Timestamp) -> u64 {
    u64::try_from(now.0.saturating_sub(since.0)).unwrap_or(0)
}

impl<D: Disk> PartitionLog<D> {
    /// The first offset that no pass of compaction looked at.
    #[must_use]
    pub fn compacted_to(&self) -> Offset {
        let last = self.passes.last().map_or(Offset::ZERO, |last| last.end);
        let first = self
            .segments
            .first()
            .map_or(self.next_offset, |first| first.base);
        last.max(first)
    }

    /// The last pass that came to its end.
    #[must_use]
    pub fn last_pass(&self) -> Option<Pass> {
        self.passes.last().copied()
    }

    /// Bytes of all segments with records that no pass looked at, the one that is appended to included.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        let from = self.compacted_to();
        let dirty = self.segments.iter().filter(|one| one.next_offset > from);
        dirty.map(|segment| segment.bytes).sum()
    }

    /// Closes the active segment when `max.compaction.lag.ms` is over for what it holds: where nothing is appended any more,
    /// nothing else would. Whether it did.
    ///
    /// # Errors
    /// The disk is full or failed; the log is as it was.
    pub fn seal_overdue(&mut self, now: Now) -> Result<bool, AppendError> {
        let lag = self.config.compaction.and_then(|config| config.max_lag_ms);
        let (Some(most), Some(active)) = (lag, self.segments.last()) else {
            return Ok(false);
        };
        // Records may be older than the segment: they were not here to be compacted.
        let since = active
            .first_timestamp
            .unwrap_or(active.created)
            .max(active.created);
        let is_overdue = active.bytes > 0 && age_ms(since, now.wall) > most;
        if is_overdue {
            self.force_roll(now)?;
        }
        Ok(is_overdue)
    }

    /// How many of the oldest segments a pass may write anew.
    fn compactable(&self, config: &CompactionConfig, bounds: CompactionBounds, now: Now) -> usize {
        let dirty_from = self.compacted_to();
        let may_be = |at: usize| {
            let (segment, next) = (&self.segments[at], &self.segments[at + 1]);
            let last = LogIndex(next.first_index.0 - 1);
            let is_settled = segment.is_saved()
                && last <= bounds.last
                && segment.next_offset <= bounds.stable
                // A log that is cut down to there has to know its producers without what comes before.
                && (next.compacted.is_some() || next.snapshot != Snapshot::Unknown);
            let youngest = segment.youngest.timestamp.max(segment.created);
            let is_young =
                segment.next_offset > dirty_from && age_ms(youngest, now.wall) < config.min_lag_ms;
            is_settled && !is_young
        };
        let sealed = 0..self.segments.len().saturating_sub(1);
        sealed.take_while(|&at| may_be(at)).count()
    }

    /// What a pass would have to do now; none if the log is not compacted.
    #[must_use]
    pub fn compaction_need(&self, bounds: CompactionBounds, now: Now) -> Option<CompactionNeed> {
        let config = self.config.compaction?;
        let dirty_from = self.compacted_to();
        let mut need = CompactionNeed {
            dirty_bytes: 0,
            clean_bytes: 0,
            is_overdue: false,
        };
        for segment in &self.segments[..self.compactable(&config, bounds, now)] {
            if segment.next_offset <= dirty_from {
                need.clean_bytes += segment.bytes;
                continue;
            }
            need.dirty_bytes += segment.bytes;
            let first = segment.first_timestamp.unwrap_or(segment.created);
            let most = config.max_lag_ms.unwrap_or(u64::MAX);
            need.is_overdue |= age_ms(first, now.wall) > most;
        }
        Some(need)
    }

    /// Begins a pass that remembers keys in `key_bytes_max` bytes; none if there is nothing to compact. Take its steps on a thread
    /// that may wait, one pass at a time for each log.
    ///
    /// # Errors
    /// The folder for the new segments cannot be made.
    ///
    /// # Panics
    /// Never: folders have numbers from 1 on.
    pub fn begin_compaction(
        &mut self,
        bounds: CompactionBounds,
        now: Now,
        key_bytes_max: usize,
    ) -> io::Result<Option<Compaction<D>>> {
        let Some(settings) = self.config.compaction else {
            return Ok(None);
        };
        let count = self.compactable(&settings, bounds, now);
        if count == 0 {
            return Ok(None);
        }
        let dirty_from = self.compacted_to();

        // Never one that was used before: another thread may still remove what was in it.
        let folders = self.known_in_folders().map(|id| id.folder);
        let folder = folders.max().unwrap_or(0).max(self.last_folder) + 1;
        self.last_folder = folder;
        let path = folder_path(self.home.dir(), folder).expect("folders have numbers from 1 on");
        // Here and not by the pass, which may outlive the log.
        self.home.disk().create_dir_all(&path)?;
        let dirty = self.segment_of(dirty_from).unwrap_or(self.segments.len());
        Ok(Some(Compaction {
            disk: self.home.disk().clone(),
            dir: self.home.dir().to_path_buf(),
            folder,
            known: self.known_in_folders().collect(),
            config: self.config.clone(),
            settings,
            epochs: self.epochs.clone(),
            mirroring: self.mirroring,
            now: now.wall,
            sources: self.segments[..count].iter().map(Segment::state).collect(),
            dirty_from,
            tombstones_to: self.tombstones_to(&settings, now.wall),
            aborted_indexes: self.segments[dirty.saturating_sub(1)..]
                .iter()
                .map(AbortedIndex::of)
                .collect(),
            key_bytes_max,
            learned: None,
            in_transaction: std::collections::BTreeSet::new(),
            counts: CompactionCounts::default(),
            windows: Windows::default(),
        }))
    }

    /// Segments in folders of their own, those included that are to be removed.
    fn known_in_folders(&self) -> impl Iterator<Item = SegmentId> {
        let doomed = self.doomed.iter().filter_map(|doomed| match doomed {
            Doomed::Segment(id) => Some(*id),
            Doomed::Snapshot(_) => None,
        });
        let segments = self.segments.iter().map(Segment::id);
        segments.chain(doomed).filter(|id| id.folder > 0)
    }

    /// Tombstones below have been there long enough.
    fn tombstones_to(&self, config: &CompactionConfig, now: Timestamp) -> Offset {
        let is_over = |since| age_ms(since, now) >= config.delete_retention_ms;
        let over = self.passes.iter().rev().find(|pass| is_over(pass.at));
        over.map_or(Offset::ZERO, |pass| pass.end)
    }
}
