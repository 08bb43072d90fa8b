//! Swaps compacted segments into the log.

use std::io;

use thalweg_model::{LogIndex, Offset, Timestamp};

use super::pass::{Compaction, Rewritten};
use crate::disk::Disk;
use crate::limits::COMPACTION_PASSES_MAX;
use crate::partition::{EntryId, ObsoleteFile, PartitionLog, Pass};
use crate::segment::SegmentState;

impl<D: Disk> PartitionLog<D> {
    /// Replaces segments with their compacted version. The old files are deleted after the next
    /// checkpoint. Returns the end offset of the replaced range, or `None` if the source segments
    /// have changed, which ends the pass.
    ///
    /// # Errors
    /// The disk failed; the log is unchanged.
    pub fn swap_segments(&mut self, rewritten: Rewritten) -> io::Result<Option<Offset>> {
        let id = rewritten.segment.id();
        let swapped = self.try_swap(rewritten);
        if !matches!(swapped, Ok(Some(_))) {
            self.obsolete.push(ObsoleteFile::Segment(id));
            self.changed = true;
        }
        swapped
    }

    fn try_swap(&mut self, rewritten: Rewritten) -> io::Result<Option<Offset>> {
        let Rewritten {
            replaces,
            segment,
            removals,
        } = rewritten;
        let Some(first) = self.position_of(&replaces) else {
            return Ok(None);
        };
        let end = first + replaces.len();
        let before = self.entry_before_segment(end)?;
        let next = segment.next_offset;
        if self.producer_base.at < next {
            // The batches needed to rebuild the producer states are about to be replaced.
            self.save_all_producers()?;
        }
        let replaced: Vec<_> = self.segments.splice(first..end, [segment]).collect();
        let obsolete = replaced
            .iter()
            .map(|segment| ObsoleteFile::Segment(segment.id()));
        self.obsolete.extend(obsolete);
        self.before_first = before;
        self.removals.add(removals);
        self.internal.retain(|&index, _| index > before.index);
        self.changed = true;
        Ok(Some(next))
    }

    /// The index of the first of these segments, if all are unchanged.
    fn position_of(&self, expected: &[SegmentState]) -> Option<usize> {
        let id = expected.first()?.id();
        let first = self
            .segments
            .iter()
            .position(|segment| segment.id() == id)?;
        let current = self.segments.get(first..first + expected.len())?;
        let same = current
            .iter()
            .zip(expected)
            .all(|(current, expected)| current.state() == *expected);
        same.then_some(first)
    }

    /// The last entry before the segment at index `at`.
    pub(in crate::partition) fn entry_before_segment(&self, at: usize) -> io::Result<EntryId> {
        let index = LogIndex(self.first_index_of(at).0 - 1);
        if index <= self.before_first.index {
            return Ok(self.before_first); // The earlier segments have no entries left.
        }
        let term = match self.segments.get(at) {
            Some(_) => self.term_at(index)?.unwrap_or_default(),
            None => self.last.term,
        };
        Ok(EntryId { index, term })
    }

    /// Whether the log still has all the segments that a pass has yet to rewrite.
    #[must_use]
    pub fn has_sources_of(&self, pass: &Compaction<D>) -> bool {
        let expected: Vec<_> = pass.sources.iter().copied().collect();
        expected.is_empty() || self.position_of(&expected).is_some()
    }

    /// Records a completed pass.
    pub fn finish_compaction(&mut self, pass: &Compaction<D>, now: Timestamp) {
        let Some(end) = pass.end() else {
            return;
        };
        if end <= self.compacted_to() {
            return;
        }
        // One record per sixteenth of `delete.retention.ms` is enough, so this pass may replace the
        // previous one.
        let retention_ms = i64::try_from(pass.settings.delete_retention_ms).unwrap_or(i64::MAX);
        if let [.., before, last] = self.passes.as_slice()
            && last.at.0.saturating_sub(before.at.0) < retention_ms / 16
        {
            self.passes.pop();
        }
        self.passes.push(Pass { end, at: now });
        if self.passes.len() > COMPACTION_PASSES_MAX {
            self.passes.remove(0);
        }
        self.changed = true;
    }
}

impl<D: Disk> Compaction<D> {
    /// The offset up to which all keys were compared.
    fn end(&self) -> Option<Offset> {
        self.scan.as_ref().map(|scan| scan.up_to)
    }
}
