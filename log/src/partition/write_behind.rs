//! The write-behind buffer: the newest bytes of the log, which are not in the segment file yet.
//!
//! The journal makes entries durable, so segment writes can wait until many whole pages have
//! accumulated. A page-aligned buffered write of 256 KiB costs 0.2 CPU seconds per GB, and an
//! unaligned one of 16 KiB 0.4 or more (`docs/internals/produce-path.md`).

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use thalweg_model::Offset;
use thalweg_model::batch::StoredBatch;

use super::PartitionLog;
use super::write_lease::WriteLease;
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
#[derive(Debug, Default)]
pub(super) struct WriteBehind {
    pub(super) pieces: VecDeque<Piece>,
    pub(super) bytes: u64,
    /// Bytes of the first piece's batch that are in the file already.
    pub(super) front_written: u64,
    /// The lease of the write in flight, if any.
    pub(super) lease: Option<Arc<WriteLease>>,
    /// The last background write failed.
    pub(super) failed: bool,
}

#[derive(Debug)]
pub(super) struct Piece {
    /// The offset after the previous batch: a gap is read from the batch that follows it.
    pub(super) first: Offset,
    pub(super) bytes: Bytes,
}

impl WriteBehind {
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

    /// Discards the buffer and cancels any pending write.
    pub(super) fn clear(&mut self) {
        self.revoke_lease();
        *self = Self::default();
    }

    /// Regains exclusive access to the end of the file. A queued write is cancelled and a running
    /// one is waited for. The bytes it wrote leave the buffer.
    fn revoke_lease(&mut self) {
        if let Some(lease) = self.lease.take() {
            self.advance(lease.revoke());
        }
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
        self.revoke_lease();
        let end = self.active_bytes();
        self.write_between(end - self.write_behind.bytes, end)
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
            self.revoke_lease();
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
        let end = self.active_bytes() + bytes;
        self.write_between(start, end).inspect_err(|_failed| {
            self.write_behind.pieces.truncate(pieces);
            self.write_behind.bytes = kept;
        })
    }

    fn revoke_lease(&mut self) {
        if self.write_behind.lease.is_some() {
            self.write_behind.revoke_lease();
            self.update_file_end();
        }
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

    /// Writes the buffered bytes for `start..end`. `start` must be the end of the file.
    fn write_between(&mut self, start: u64, end: u64) -> io::Result<()> {
        if end <= start {
            return Ok(());
        }
        debug_assert!(self.write_behind.lease.is_none(), "the lease was revoked");
        let active = self.segments.last().expect("bytes are in a segment");
        let file = self.files.file_to_write(active.id(), FileKind::Log)?;

        let mut remaining = usize::try_from(end - start).map_err(io::Error::other)?;
        let mut slices = Vec::with_capacity(self.write_behind.pieces.len());
        for piece in &self.write_behind.pieces {
            let taken = remaining.min(piece.bytes.len());
            slices.push(IoSlice::new(&piece.bytes[..taken]));
            remaining -= taken;
            if remaining == 0 {
                break;
            }
        }

        file.write_vectored_at(&slices, start)?;
        self.write_behind.advance(end - start);
        self.write_behind.failed = false;
        self.update_file_end();
        Ok(())
    }
}

pub(super) fn length(bytes: &Bytes) -> u64 {
    u64::try_from(bytes.len()).expect("a length fits 64 bits")
}
