//! Truncates the end of the log where it diverges from a new leader's.

use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Term};

use super::bulk::Anchor;
use super::{EntryId, ObsoleteFile, OpenError, PartitionLog};
use crate::disk::{Disk, DiskFile};
use crate::segment::{FileKind, SegmentId, TruncationPoint};

impl<D: Disk> PartitionLog<D> {
    /// Removes every entry after `index`.
    ///
    /// The files are truncated immediately, so the truncation must already be durable in the
    /// journal. A crash then replays it, and no entry that this replica has acknowledged goes
    /// missing before that. The replay does not truncate the files, because they may by then hold
    /// later entries of which the journal has no copy.
    ///
    /// # Errors
    /// The disk failed. The log must be reopened.
    ///
    /// # Panics
    /// If the entry was removed from the front: committed entries are never truncated.
    pub fn truncate_to(&mut self, index: LogIndex) -> Result<(), OpenError> {
        assert!(
            index >= self.before_first.index,
            "entries that were removed from the front are committed"
        );
        self.anchor = Anchor::Unanchored;
        if index >= self.last.index {
            return Ok(());
        }

        self.write_out()?;
        let (term, point) = self.truncation_point(index)?;
        let kept = self.segments_kept(index);
        let truncates_files = !self.recovering || defect::is_on(Defect::ReplayCutsFiles);
        let mut base_is_gone = false;
        for segment in self.segments.split_off(kept) {
            base_is_gone |= segment.base == self.producer_base.at;
            if truncates_files {
                self.remove_truncated(segment.id())?;
            } else {
                self.truncated_segments.push(segment.id());
            }
        }

        match self.segments.last_mut() {
            Some(active) => {
                active.truncate(&self.files, &point)?;
                let file = self.files.file_to_write(active.id(), FileKind::Log)?;
                if truncates_files {
                    file.set_len(active.bytes)?;
                }
            }
            None => self
                .segmentless_entries
                .truncate(count_of(self.before_first.index, index)),
        }

        debug_assert!(
            point.next_offset <= self.next_offset,
            "a truncation never advances the log end"
        );
        self.last = EntryId { index, term };
        self.next_offset = point.next_offset;
        self.internal.retain(|&entry_index, _| entry_index <= index);
        self.mirroring = self.mirroring.and_then(|mirror| mirror.up_to(index));
        self.epochs.truncate_from_end(self.next_offset);
        self.changed = true;

        self.choose_base(self.next_offset, base_is_gone);
        if self.recovering {
            self.producers_current = false;
        } else if !defect::is_on(Defect::ProducersStaleAfterTruncation) {
            self.rebuild_derived_state()?;
        }
        Ok(())
    }

    /// Deletes the segments that the replay truncated away and did not recreate.
    pub(super) fn remove_truncated_segments(&mut self) -> Result<(), OpenError> {
        for id in std::mem::take(&mut self.truncated_segments) {
            if self.segments.iter().all(|segment| segment.id() != id) {
                self.remove_truncated(id)?;
            }
        }
        Ok(())
    }

    /// Deletes the files of a segment. Its producer snapshot waits for a checkpoint, because the
    /// manifest may have it as the producer base of a log that ends there.
    fn remove_truncated(&mut self, id: SegmentId) -> Result<(), OpenError> {
        for kind in FileKind::OF_SEGMENT {
            if kind != FileKind::Snapshot {
                self.files.remove(id, kind)?;
            }
        }
        if !self.needs_snapshot(id.base) {
            self.obsolete.push(ObsoleteFile::Snapshot(id.base));
        }
        self.mark_dir_dirty();
        Ok(())
    }

    /// A dry run of [`Self::truncate_to`] that only reads, so that a corrupt log stays usable. The
    /// write-behind buffer must be empty.
    ///
    /// # Errors
    /// The disk failed, or the files are corrupt.
    pub fn check_truncation(&self, index: LogIndex) -> Result<(), OpenError> {
        if index >= self.last.index {
            return Ok(());
        }

        let (_, point) = self.truncation_point(index)?;
        let (kept, removed) = self.segments.split_at(self.segments_kept(index));
        let base_is_gone = removed
            .iter()
            .any(|segment| segment.base == self.producer_base.at);
        self.read_for_truncation(kept, &point, base_is_gone)
    }

    /// The lowest index to which the log could be truncated if its commit index were void. Records
    /// may have been deleted or compacted away because of the entries up to it.
    ///
    /// # Errors
    /// A `.raft` index cannot be read.
    pub fn truncation_floor(&self) -> std::io::Result<LogIndex> {
        let mut low = self.before_first.index.0;
        let may_be_compacted = self.config.compaction.is_some() || !self.passes.is_empty();
        if let Some(active) = self.segments.last().filter(|_| may_be_compacted) {
            low = low.max(active.first_index.0 - 1);
        }
        if self
            .segments
            .iter()
            .all(|segment| segment.compacted.is_some() || segment.base >= self.local_start)
        {
            return Ok(LogIndex(low));
        }

        let mut high = self.last.index.0;
        while low < high {
            let middle = low.midpoint(high);
            let entry = self.entry_at(LogIndex(middle))?;
            if entry.is_some_and(|entry| entry.record.next_offset() >= self.local_start) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(LogIndex(low))
    }

    /// A segment that starts right after `index` is kept empty, because a checkpoint taken when
    /// `index` was the last entry may refer to it.
    fn segments_kept(&self, index: LogIndex) -> usize {
        (self.segments).partition_point(|segment| segment.first_index <= index.next())
    }

    /// The term of entry `index` and the log end after it, within the segment that would take the
    /// next entry.
    fn truncation_point(&self, index: LogIndex) -> Result<(Term, TruncationPoint), OpenError> {
        let record = self.entry_at(index)?.map(|meta| meta.record);
        let term = record.map_or(self.before_first.term, |record| record.term);
        let mut point = TruncationPoint {
            index,
            position: record.map_or(0, |record| record.end()),
            next_offset: record.map_or(self.local_start, |record| record.next_offset()),
        };
        let next = self.segment_of_entry(index.next());
        if let Some(next) = next.map(|at| &self.segments[at])
            && next.first_index == index.next()
        {
            point.position = 0;
            point.next_offset = next.base;
        }
        Ok((term, point))
    }
}

/// Entries after `before` up to and including `index`.
fn count_of(before: LogIndex, index: LogIndex) -> u32 {
    u32::try_from(index.0 - before.0).expect("few entries precede the first segment")
}
