//! The write-behind buffer: the newest bytes of the log, which are not in the segment file yet.
//!
//! The journal makes entries durable, so segment writes can wait until many whole pages have
//! accumulated. A page-aligned buffered write of 256 KiB costs 0.2 CPU seconds per GB, and an
//! unaligned one of 16 KiB 0.4 or more (`docs/internals/produce-path.md`).

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use thalweg_model::Offset;
use thalweg_model::batch::StoredBatch;

use super::PartitionLog;
use super::pending_write::{PendingWrite, write_pieces};
use crate::disk::cached_only::may_wait;
use crate::disk::{Disk, DiskFile};
use crate::segment::FileKind;

/// The buffer may grow to this multiple of `write_behind_bytes`, if range writes are not performed
/// or the disk is slow. Beyond that, the append itself writes the buffer.
const BUFFER_FACTOR_MAX: u64 = 64;

/// When the bytes of an entry are written to their file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteWhen {
    /// Before the append returns.
    Now,
    /// When enough bytes have accumulated.
    Later,
}

/// The bytes that follow the end of the active segment's file, in order.
#[derive(Debug)]
pub(super) struct WriteBehind<F> {
    pub(super) pieces: VecDeque<Piece>,
    pub(super) bytes: u64,
    /// Bytes of the first piece's batch that are in the file already.
    pub(super) front_written: u64,
    /// The writes that I/O threads have. They cover the first bytes, one after the other.
    pub(super) pending: Vec<Arc<PendingWrite<F>>>,
    /// The last background write failed.
    pub(super) failed: bool,
}

impl<F> Default for WriteBehind<F> {
    fn default() -> Self {
        Self {
            pieces: VecDeque::new(),
            bytes: 0,
            front_written: 0,
            pending: Vec::new(),
            failed: false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Piece {
    /// The offset after the previous batch: a gap is read from the batch that follows it.
    pub(super) first: Offset,
    pub(super) bytes: Bytes,
}

impl<F: DiskFile> WriteBehind<F> {
    fn push(&mut self, first: Offset, batch: &StoredBatch) {
        self.bytes += length(batch.bytes());
        self.pieces.push_back(Piece {
            first,
            bytes: batch.bytes().clone(),
        });
    }

    /// Drops the first `written` bytes.
    pub(super) fn advance(&mut self, mut written: u64) {
        self.bytes -= written;
        while written > 0 {
            let front = self.pieces.front_mut().expect("the bytes were counted");
            let piece_bytes = length(&front.bytes);
            if written < piece_bytes {
                let part = usize::try_from(written).expect("less than a length in memory");
                front.bytes.advance(part);
                self.front_written += written;
                return;
            }
            written -= piece_bytes;
            self.front_written = 0;
            self.pieces.pop_front();
        }
    }

    /// The last piece that begins at `offset` or before it, or the first.
    pub(super) fn first_at_or_before(&self, offset: Offset) -> usize {
        let after = self.pieces.partition_point(|piece| piece.first <= offset);
        after.saturating_sub(1)
    }

    /// Bytes of a piece's whole batch.
    pub(super) fn batch_length(&self, at: usize) -> u64 {
        let front_written = if at == 0 { self.front_written } else { 0 };
        front_written + length(&self.pieces[at].bytes)
    }

    /// Bytes that the pending writes cover.
    pub(super) fn pending_bytes(&self) -> u64 {
        self.pending.iter().map(|write| write.bytes).sum()
    }

    /// The pieces that make up a range of the buffered bytes.
    pub(super) fn slices(&self, mut skipped: u64, mut wanted: u64) -> Vec<Bytes> {
        let index = |byte| usize::try_from(byte).expect("at most a length in memory");
        let mut slices = Vec::new();
        for Piece { bytes, .. } in &self.pieces {
            if wanted == 0 {
                break;
            }
            let from = skipped.min(length(bytes));
            let taken = wanted.min(length(bytes) - from);
            if taken > 0 {
                slices.push(bytes.slice(index(from)..index(from + taken)));
            }
            (skipped, wanted) = (skipped - from, wanted - taken);
        }
        slices
    }

    /// Discards the buffer and cancels the pending writes.
    pub(super) fn clear(&mut self) {
        for write in &self.pending {
            write.cancel();
        }
        *self = Self::default();
    }
}

impl<D: Disk> PartitionLog<D> {
    /// First offset of the oldest batch that is not wholly in its file; `None` if all are.
    #[must_use]
    pub fn unwritten_from(&self) -> Option<Offset> {
        self.write_behind.pieces.front().map(|piece| piece.first)
    }

    /// Writes everything to the segment's file.
    ///
    /// # Errors
    /// The disk is full or failed. Nothing is lost: what was not written stays in memory, and the
    /// next call tries again.
    pub fn write_out(&mut self) -> io::Result<()> {
        may_wait(|| {
            self.complete_pending_writes();
            self.write_buffer(self.file_end())
        })
    }

    /// Adds an entry's batches to the buffer, before they are counted in the active segment.
    ///
    /// # Errors
    /// The buffer had to be written and the disk is full or failed. The batches were not added.
    pub(super) fn buffer_batches(
        &mut self,
        batches: &[StoredBatch],
        bytes: u64,
        when: WriteWhen,
    ) -> io::Result<()> {
        let bytes_max = BUFFER_FACTOR_MAX * u64::from(self.config.write_behind_bytes);
        let may_buffer = when == WriteWhen::Later
            && !self.write_behind.failed
            && self.write_behind.bytes + bytes < bytes_max;
        if !may_buffer {
            self.complete_pending_writes();
        }

        let (kept, pieces) = (self.write_behind.bytes, self.write_behind.pieces.len());
        let mut first = self.next_offset;
        for batch in batches {
            self.write_behind.push(first, batch);
            first = batch.header().next_offset();
        }

        if may_buffer {
            return Ok(());
        }

        let start = self.active_bytes() - kept;
        self.write_buffer(start).inspect_err(|_failed| {
            self.write_behind.pieces.truncate(pieces);
            self.write_behind.bytes = kept;
        })
    }

    /// Regains exclusive access to the end of the file. After a failure, the bytes stay buffered.
    pub(super) fn complete_pending_writes(&mut self) {
        let mut pending = self.write_behind.pending.iter();
        let _stays_buffered = pending.try_for_each(|write| write.complete());
        self.collect_writes();
    }

    /// Takes the bytes of the writes that I/O threads have completed out of the buffer.
    pub fn collect_writes(&mut self) {
        let buffer = &mut self.write_behind;
        let Some(active) = self
            .segments
            .last_mut()
            .filter(|_| !buffer.pending.is_empty())
        else {
            return;
        };
        while let Some(outcome) = (buffer.pending.first()).and_then(|write| write.outcome.get()) {
            if outcome.is_err() {
                // No later write has begun. A checkpoint may have counted the file as synced.
                buffer.pending.clear();
                buffer.failed = true;
                active.unsynced = true;
                break;
            }
            let write = buffer.pending.remove(0);
            buffer.advance(write.bytes);
            if let Some(indexes) = &write.indexes {
                active.on_indexes_written(indexes);
            }
        }
        self.update_file_end();
    }

    /// Records in the active segment where its fully written batches end.
    pub(super) fn update_file_end(&mut self) {
        let unwritten = self.write_behind.bytes + self.write_behind.front_written;
        let next = self.unwritten_from();
        if let Some(active) = self.segments.last_mut() {
            active.file_end = next.map(|offset| (active.bytes - unwritten, offset));
        }
    }

    pub(super) fn active_bytes(&self) -> u64 {
        self.segments.last().map_or(0, |active| active.bytes)
    }

    /// Writes all buffered bytes. `start` must be the end of the file.
    fn write_buffer(&mut self, start: u64) -> io::Result<()> {
        debug_assert!(self.write_behind.pending.is_empty(), "no job has a write");
        self.create_deferred_files()?;
        if let Some(active) = self.segments.last().filter(|_| self.write_behind.bytes > 0) {
            let file = self.files.file_to_write(active.id(), FileKind::Log)?;
            let pieces = self.write_behind.pieces.iter().map(|piece| &piece.bytes);
            write_pieces(&file, pieces, start)?;
            self.write_behind.advance(self.write_behind.bytes);
        }
        self.write_behind.failed = false;
        self.update_file_end();
        Ok(())
    }
}

pub(super) fn length(bytes: &Bytes) -> u64 {
    u64::try_from(bytes.len()).expect("a length fits 64 bits")
}
