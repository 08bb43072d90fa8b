//! Range writes: an I/O thread writes the write-behind buffer, or a part of it, to the segment.
//!
//! They go through the page cache, from which a new consumer then reads the newest records (ADR
//! 0055).

use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use super::PartitionLog;
use super::pending_write::PendingWrite;
use crate::disk::{DIRECT_ALIGNMENT, Disk, DiskFile};
use crate::limits::{RESERVED_BYTES_MAX, RESERVED_FROM_BYTES, WRITE_BACK_BYTES_MIN, WRITE_PHASES};
use crate::segment::{FileKind, IndexAppends};

/// A write of buffered bytes to the active segment.
#[derive(Debug)]
pub struct RangeWrite<D: Disk> {
    /// The pending writes that must precede it.
    earlier: Vec<Arc<PendingWrite<D::File>>>,
    pub(super) own: Arc<PendingWrite<D::File>>,
}

impl<D: Disk> RangeWrite<D> {
    /// Writes the range, and starts its write-back if it is long. Dirty pages cannot be reclaimed,
    /// and a checkpoint that flushed them all at once would delay the journal.
    pub fn write_back(&self) {
        let own = &self.own;
        if self.complete().is_ok() && own.bytes >= WRITE_BACK_BYTES_MIN {
            own.file.start_write_back(own.position, own.bytes);
        }
    }

    /// Puts the range into the page cache, unless another thread has done so.
    ///
    /// # Errors
    /// This write or an earlier one failed. The log still has the bytes.
    pub fn complete(&self) -> io::Result<()> {
        let mut writes = self.earlier.iter().chain([&self.own]);
        let result = writes.try_for_each(|write| write.complete());
        result.map_err(|error| io::Error::new(error.kind(), error.to_string()))
    }
}

const BLOCK: u64 = DIRECT_ALIGNMENT as u64;

impl<D: Disk> PartitionLog<D> {
    /// Buffered bytes available for a range write. 0 while a write is in flight, and after a
    /// failure, which the next append handles.
    #[must_use]
    pub fn waiting_bytes(&self) -> u64 {
        if self.is_range_write_in_flight() || self.write_behind.failed {
            return 0;
        }
        self.write_behind.bytes
    }

    /// Whether an I/O thread has a write for this log.
    #[must_use]
    pub fn is_range_write_in_flight(&self) -> bool {
        !self.write_behind.pending.is_empty()
    }

    /// Whether an I/O thread may get a write. After a failure, and while file descriptors are
    /// short, only [`Self::write_out`] writes.
    #[must_use]
    pub fn takes_range_writes(&self) -> bool {
        !self.write_behind.failed && !self.files.disk().is_short_of_files()
    }

    /// Whether enough bytes are buffered for a range write. Logs with different values of `phase`
    /// are ready at different times, even if they grow in step.
    #[must_use]
    pub fn wants_range_write(&self, phase: u64) -> bool {
        self.range_end(phase).is_some()
    }

    /// Where a range write would end now. The ends are `write_behind_bytes` apart, and `phase`
    /// shifts them: they are at 512 KiB, 1,024 KiB and so on for phase 0, and at 224 KiB, 736 KiB
    /// and so on for phase 7. They do not depend on where the last write has ended, because a
    /// checkpoint writes the ends of all logs at the same time.
    fn range_end(&self, phase: u64) -> Option<u64> {
        let (target, waiting) = (
            u64::from(self.config.write_behind_bytes),
            self.waiting_bytes(),
        );
        // A short range is left to the next write.
        let bytes_min = (target / 4).max(1);
        if waiting < bytes_min {
            return None;
        }
        let blocks = (target / BLOCK).max(1);
        let shift = blocks * (phase % WRITE_PHASES) / WRITE_PHASES * BLOCK;
        let step = blocks * BLOCK;
        let end = self.active_bytes().checked_sub(shift)? / step * step + shift;
        (end >= self.file_end() + bytes_min).then_some(end)
    }

    /// Prepares a write of the buffered bytes up to a block boundary; [`Self::collect_writes`]
    /// follows it. `None` unless the log [wants one](Self::wants_range_write). If file descriptors
    /// are short, this call writes the bytes itself.
    ///
    /// # Errors
    /// The segment's file cannot be opened or written.
    pub fn range_write(&mut self, phase: u64) -> io::Result<Option<RangeWrite<D>>> {
        let end = self.range_end(phase);
        end.map_or(Ok(None), |end| self.write_until(end))
    }

    /// As [`Self::range_write`], but up to the log end, and also while other writes are in flight.
    /// `None` if the file has all bytes.
    ///
    /// # Errors
    /// The segment's file cannot be opened or written.
    pub fn write_to_end(&mut self) -> io::Result<Option<RangeWrite<D>>> {
        if self.write_behind.bytes == 0 {
            return Ok(None);
        }
        self.write_until(self.active_bytes())
    }

    fn write_until(&mut self, end: u64) -> io::Result<Option<RangeWrite<D>>> {
        let write = if self.takes_range_writes() {
            self.prepare_write(end, None).map(Some)
        } else {
            self.write_out().map(|()| None)
        };
        self.write_behind.failed |= write.is_err();
        write
    }

    /// Prepares the write of the bytes before position `end` that no pending write covers.
    pub(super) fn prepare_write(
        &mut self,
        end: u64,
        indexes: Option<IndexAppends<D::File>>,
    ) -> io::Result<RangeWrite<D>> {
        self.create_deferred_files()?;
        let active = self.segments.last().expect("bytes are in a segment");
        let file = self.files.file_to_write(active.id(), FileKind::Log)?;
        let covered = self.write_behind.pending_bytes();
        let position = self.file_end() + covered;
        let own = Arc::new(PendingWrite {
            file,
            position,
            pieces: self.write_behind.slices(covered, end - position),
            bytes: end - position,
            reserve: self.next_reservation(position..end),
            indexes,
            outcome: OnceLock::new(),
        });
        let earlier = self.write_behind.pending.clone();
        self.write_behind.pending.push(Arc::clone(&own));
        Ok(RangeWrite { earlier, own })
    }

    /// Turns preallocation on or off. Turning it off frees the space behind the end of the log.
    pub fn allow_preallocation(&mut self, is_allowed: bool) {
        let was_allowed = std::mem::replace(&mut self.preallocates, is_allowed);
        if was_allowed && !is_allowed {
            self.complete_pending_writes();
            if let Some(active) = self.segments.last_mut() {
                active.release_reserved(&self.files);
                active.reserved_bytes = 0;
            }
        }
    }

    /// The range to preallocate for a write. Only long writes get any, and it grows with the file,
    /// so that it adds at most a quarter to the space of the active segment.
    fn next_reservation(&mut self, write: Range<u64>) -> Range<u64> {
        let segment_bytes = u64::from(self.config.segment_bytes);
        let active = self.segments.last_mut().expect("bytes are in a segment");
        let is_wanted = self.preallocates && write.end - write.start >= WRITE_BACK_BYTES_MIN;
        if !is_wanted || write.end < RESERVED_FROM_BYTES || write.end <= active.reserved_bytes {
            return 0..0;
        }
        let start = active.reserved_bytes.max(write.start);
        let ahead = (write.end / 4).min(RESERVED_BYTES_MAX);
        // The kernel reads a large folio that spans two extents block by block, which doubles the
        // CPU time of a read from the disk. So a reservation ends at a multiple of a power of two.
        let step = 1 << ahead.ilog2();
        active.reserved_bytes = ((write.end + ahead) / step * step).min(segment_bytes);
        start..active.reserved_bytes
    }
}
