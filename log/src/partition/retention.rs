//! Removing old records.

use std::io;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Now, Offset, Timestamp};

use super::roll::ExistingFile;
use super::{ObsoleteFile, PartitionLog, ReadError};
use crate::disk::Disk;
use crate::segment::{FileKind, Segment, SegmentId};

/// The segments that retention removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// The number of segments removed. Their files are deleted after the next checkpoint.
    pub segments: usize,
    /// Bytes of batches in them.
    pub bytes: u64,
}

impl<D: Disk> PartitionLog<D> {
    /// Advances the log start offset. [`Self::remove_below_start`] removes the segments.
    ///
    /// # Errors
    /// The offset is above the log end.
    pub fn delete_records_before(&mut self, offset: Offset) -> Result<(), ReadError> {
        if offset > self.next_offset {
            return Err(ReadError::OffsetOutOfRange {
                offset,
                start: self.log_start,
                end: self.next_offset,
            });
        }
        if offset > self.log_start {
            self.log_start = offset;
            self.local_start = self.local_start.max(offset);
            self.epochs.truncate_from_start(offset);
            self.changed = true;
        }
        Ok(())
    }

    /// Removes the oldest segments that are below the log start or exceed `retention.ms` or
    /// `retention.bytes`.
    ///
    /// `limit` is the high watermark and the commit index, and segments that reach beyond either
    /// are kept. Both are needed because a leader's first entry has no offset and may still be
    /// replaced.
    ///
    /// # Errors
    /// A `.raft` index cannot be read; nothing was removed.
    pub fn retention(&mut self, now: Now, limit: (Offset, LogIndex)) -> io::Result<Removed> {
        let (up_to, committed) = limit;
        self.remove_front(up_to, committed, |log, segment, size| {
            log.is_below_start(segment) || log.is_expired(segment, now.wall, size)
        })
    }

    /// Like [`Self::retention`], but removes only segments below the log start, regardless of age
    /// and size.
    ///
    /// # Errors
    /// As [`Self::retention`].
    pub fn remove_below_start(&mut self, limit: (Offset, LogIndex)) -> io::Result<Removed> {
        let (up_to, committed) = limit;
        self.remove_front(up_to, committed, |log, segment, _| {
            log.is_below_start(segment)
        })
    }

    /// Removes the segments of a tiered log that have passed `retention.ms` without being uploaded.
    /// That advances the log start, so it waits until the remote tier holds no earlier records.
    ///
    /// # Errors
    /// As [`Self::retention`].
    pub fn expire_before_upload(
        &mut self,
        now: Timestamp,
        (up_to, committed): (Offset, LogIndex),
    ) -> io::Result<Removed> {
        let applies = self.config.tiering.is_some()
            && self.config.delete_enabled
            && self.tier.is_none_or(|tier| tier.end <= self.log_start);
        self.remove_front(up_to, committed, |log, segment, _| {
            applies && is_older(segment, now, log.config.retention_ms)
        })
    }

    /// Removes leading committed segments while `should_remove` holds.
    fn remove_front(
        &mut self,
        up_to: Offset,
        committed: LogIndex,
        should_remove: impl Fn(&Self, &Segment, u64) -> bool,
    ) -> io::Result<Removed> {
        let mut removed = Removed::default();
        let mut size = self.size_bytes();
        for (at, segment) in self.segments.iter().enumerate() {
            let last = LogIndex(self.first_index_of(at + 1).0 - 1);
            let is_committed = segment.next_offset <= up_to && last <= committed;
            if !is_committed || !should_remove(self, segment, size) {
                break;
            }
            size -= segment.bytes;
            removed.segments += 1;
            removed.bytes += segment.bytes;
        }
        if removed.segments > 0 {
            let local_start = self.local_start;
            self.drop_front(removed.segments)?;
            debug_assert!(
                self.local_start <= local_start.max(up_to),
                "retention removes nothing at or above the high watermark"
            );
        }
        Ok(removed)
    }

    /// Rolls the active segment of a tiered log when it exceeds local retention, because only
    /// sealed segments are uploaded.
    ///
    /// # Errors
    /// The disk is full or failed; the log is unchanged.
    pub fn seal_to_tier(&mut self, now: Now, up_to: Offset) -> io::Result<()> {
        let active = self.segments.last().filter(|active| {
            self.config.tiering.is_some()
                && active.next_offset <= up_to
                && self.is_over_limits(active, now.wall, active.bytes)
        });
        if active.is_some_and(|active| active.bytes > 0) {
            self.begin_segment(ExistingFile::Truncate, now.wall)?;
        }
        Ok(())
    }

    fn is_below_start(&self, segment: &Segment) -> bool {
        segment.next_offset <= self.log_start && segment.bytes > 0
    }

    fn is_expired(&self, segment: &Segment, now: Timestamp, size: u64) -> bool {
        // A tiered log deletes only uploaded segments. The leader applies retention to the remote
        // tier.
        let is_deletable = self.config.tiering.is_none() || self.is_uploaded(segment.next_offset);
        is_deletable && self.is_over_limits(segment, now, size)
    }

    /// Whether a segment exceeds the local retention time or size.
    fn is_over_limits(&self, segment: &Segment, now: Timestamp, size: u64) -> bool {
        let delete = self.config.delete_enabled;
        let (retention_ms, retention_bytes) = match self.config.tiering {
            Some(tiering) => (tiering.local_retention_ms, tiering.local_retention_bytes),
            None => (self.config.retention_ms, self.config.retention_bytes),
        };
        let too_old = is_older(segment, now, retention_ms);
        let too_large = retention_bytes
            .is_some_and(|limit| segment.bytes > 0 && size.saturating_sub(segment.bytes) >= limit);
        delete && (too_old || too_large)
    }

    /// Takes the first `count` segments out of the log.
    fn drop_front(&mut self, count: usize) -> io::Result<()> {
        let before = self.entry_before_segment(count)?;
        let end = self.segments[count - 1].next_offset;
        if self.producer_base.at < end {
            // The batches needed to rebuild the producer states are about to be removed.
            self.save_all_producers()?;
        }

        if count == self.segments.len() {
            // A checkpoint may depend on a write, and would take its cancellation for a disk error.
            self.complete_pending_writes();
        }
        for segment in self.segments.drain(..count) {
            self.obsolete.push(ObsoleteFile::Segment(segment.id()));
        }
        if defect::is_on(Defect::FilesRemovedEarly) {
            for obsolete in std::mem::take(&mut self.obsolete) {
                self.remove_now(obsolete)?;
            }
        }
        if self.segments.is_empty() {
            self.write_behind.clear();
        }

        self.before_first = before;
        self.internal.retain(|&index, _| index > before.index);
        self.advance_local_start(end);
        self.epochs.truncate_from_start(self.log_start);
        self.changed = true;
        Ok(())
    }

    /// Deletes files immediately, without waiting for a checkpoint. This is safe only if recovery
    /// no longer needs them, as after a truncation that is durable in the journal.
    pub(super) fn remove_now(&mut self, obsolete: ObsoleteFile) -> io::Result<()> {
        match obsolete {
            ObsoleteFile::Segment(id) => Segment::remove(&self.files, id)?,
            ObsoleteFile::Snapshot(at) => self
                .files
                .remove(SegmentId::plain(at), FileKind::Snapshot)?,
        }
        self.mark_dir_dirty();
        Ok(())
    }
}

fn is_older(segment: &Segment, now: Timestamp, limit_ms: Option<u64>) -> bool {
    let max_timestamp = if segment.latest.timestamp > Timestamp::NONE {
        segment.latest.timestamp
    } else {
        segment.created
    };
    let age = u64::try_from(now.0.saturating_sub(max_timestamp.0)).unwrap_or(0);
    segment.bytes > 0 && limit_ms.is_some_and(|limit| age > limit)
}
