//! Bulk writes: the end of the log is synced in its segment, and the journal only refers to it (ADR
//! 0056).
//!
//! Recovery looks for such an entry after the previous one and identifies it by checksum. This is
//! safe only in an anchored segment: the manifest lists it as active, and the journal no longer
//! holds any truncation of the log. Its directory entry is then durable, it cannot be confused with
//! another segment, and no replayed truncation removes later data.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::defect::{self, Defect};

use super::range_write::{split, write_directly, write_pieces};
use super::write_lease::WriteLease;
use super::{Caching, PartitionLog, RangeWritten};
use crate::aligned::AlignedBuf;
use crate::disk::{DIRECT_ALIGNMENT, Disk, DiskFile};
use crate::limits::HUGE_PAGE_BYTES;
use crate::segment::FileKind;

/// Whether the journal may refer to bytes in the active segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchor {
    /// The log was opened, rolled or truncated since the last checkpoint began.
    Unanchored,
    /// A checkpoint has begun since then.
    Pending,
    /// That checkpoint has released the journal.
    Anchored,
}

/// A write and sync of a log's entire write-behind buffer.
#[derive(Debug)]
pub struct BulkWrite<D: Disk> {
    disk: D,
    lease: Arc<WriteLease>,
    file: D::File,
    /// The same file opened for direct I/O, if that is cheaper.
    direct: Option<D::File>,
    position: u64,
    pieces: Vec<Bytes>,
    bytes: u64,
    caching: Caching,
}

/// The result of a [`BulkWrite`].
#[derive(Debug)]
pub struct BulkWritten {
    written: RangeWritten,
    is_durable: bool,
}

impl<D: Disk> BulkWrite<D> {
    /// Performs and syncs all writes. A failed or cancelled write is not durable and does not
    /// affect the others.
    ///
    /// # Errors
    /// A sync failed: see [`Disk`].
    pub fn perform_all(writes: Vec<Self>, buffer: &mut AlignedBuf) -> io::Result<Vec<BulkWritten>> {
        let results: Vec<_> = writes.iter().map(|write| write.write(buffer)).collect();
        // All files are written before the first sync, so one commit of the file system can serve
        // them all. The sync of the last one ends about when the device has written all.
        let written = writes.iter().zip(&results).rev();
        let files: Vec<_> = written
            .filter(|(_, result)| matches!(result, Ok(true)))
            .map(|(write, _)| write.file.clone())
            .collect();
        if let Some(first) = writes.first()
            && !defect::is_on(Defect::BulkNotSynced)
        {
            first.disk.sync_all(&files, &[])?;
        }
        let done = writes.into_iter().zip(results);
        Ok(done.map(|(write, result)| write.finish(result)).collect())
    }

    /// Writes, and starts the write-back of what went through the page cache.
    fn write(&self, buffer: &mut AlignedBuf) -> io::Result<bool> {
        self.lease.write(self.bytes, |written| {
            let (_, rest) = split(self.pieces.iter(), written);
            let position = self.position + written;
            match &self.direct {
                Some(direct) => write_directly(&self.file, direct, &rest, position, buffer)?,
                None => write_pieces(&self.file, &rest, position)?,
            }
            self.file.start_write_back(position, self.bytes - written);
            Ok(())
        })
    }

    fn finish(self, result: io::Result<bool>) -> BulkWritten {
        let is_durable = matches!(result, Ok(true));
        if is_durable && self.caching == Caching::Skip {
            // The kernel drops whole folios only. The last page stays, or the next write would have
            // to read it.
            let start = self.position - self.position % HUGE_PAGE_BYTES as u64;
            let end = self.position + self.bytes;
            self.file
                .evict(start, end - end % DIRECT_ALIGNMENT as u64 - start);
        }
        let written = RangeWritten {
            lease: self.lease,
            bytes: self.bytes,
            result: result.map(drop),
        };
        BulkWritten {
            written,
            is_durable,
        }
    }
}

impl<D: Disk> PartitionLog<D> {
    /// Call when a checkpoint of the whole journal begins. Returns whether [`Self::anchor`] should
    /// follow it.
    pub fn prepare_anchor(&mut self) -> bool {
        // An empty segment may have no file yet.
        let is_due = self.anchor != Anchor::Anchored && self.active_bytes() > 0;
        if is_due {
            self.anchor = Anchor::Pending;
        }
        is_due
    }

    /// Call when that checkpoint has released the journal.
    pub fn anchor(&mut self) {
        if self.anchor == Anchor::Pending {
            self.anchor = Anchor::Anchored;
        }
    }

    /// Whether the log's end can be made durable by a [`BulkWrite`].
    #[must_use]
    pub fn takes_bulk(&self) -> bool {
        let is_anchored =
            self.anchor == Anchor::Anchored || defect::is_on(Defect::BulkIntoAnySegment);
        is_anchored && !self.write_behind.failed && !self.segments.is_empty()
    }

    /// Prepares a write that makes all current entries durable; pass its result to
    /// [`Self::bulk_written`]. It supersedes any range write in flight. `None` unless the log
    /// [accepts bulk writes](Self::takes_bulk) and its file can be kept open.
    pub fn bulk_write(&mut self, caching: Caching) -> Option<BulkWrite<D>> {
        let active = self.segments.last().filter(|_| self.takes_bulk())?;
        if self.files.disk().is_short_of_files() {
            return None;
        }
        let file = self.files.file_to_write(active.id(), FileKind::Log).ok()?;
        // Short direct writes are no cheaper, and each would wait for the device in turn.
        let is_long = self.write_behind.bytes >= u64::from(self.config.write_behind_bytes / 2);
        let direct = (is_long && caching == Caching::Skip)
            .then(|| self.files.file_to_write_directly(active.id()))
            .and_then(Result::ok);

        let lease = Arc::new(WriteLease::after(self.write_behind.lease.take()));
        // An empty write cannot be cancelled, so its sync always counts.
        self.write_behind.lease = (self.write_behind.bytes > 0).then(|| Arc::clone(&lease));

        let pieces = self.write_behind.pieces.iter();
        Some(BulkWrite {
            disk: self.files.disk().clone(),
            lease,
            file,
            direct,
            position: self.file_end(),
            pieces: pieces.map(|piece| piece.bytes.clone()).collect(),
            bytes: self.write_behind.bytes,
            caching,
        })
    }

    /// Handles the result of a bulk write. Returns whether the entries that it covered are durable.
    pub fn bulk_written(&mut self, done: BulkWritten) -> bool {
        self.range_written(done.written);
        done.is_durable
    }
}
