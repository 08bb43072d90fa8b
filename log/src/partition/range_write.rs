//! Range writes: an I/O thread flushes a large part of the write-behind buffer to the segment.
//!
//! They bypass the page cache unless the log has consumers (ADR 0055). Filling pages that are never
//! read costs up to two CPU seconds per GB in a virtual machine (ADR 0011).
//!
//! Only one thread writes the end of a file at a time. The log revokes a range write in flight when
//! it needs the end itself: to truncate, to sync or to serve a read.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;

use super::PartitionLog;
use super::write_behind::length;
use super::write_lease::WriteLease;
use crate::aligned::AlignedBuf;
use crate::disk::{DIRECT_ALIGNMENT, Disk, DiskFile};
use crate::segment::{FileKind, Segment};

/// Whether written bytes stay in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    /// A consumer is expected to read them.
    Keep,
    /// No reads are expected.
    Skip,
}

/// A write of buffered bytes to the active segment.
#[derive(Debug)]
pub struct RangeWrite<D: Disk> {
    lease: Arc<WriteLease>,
    file: D::File,
    /// The same file opened for direct I/O, if that is cheaper.
    direct: Option<D::File>,
    position: u64,
    pieces: Vec<Bytes>,
    bytes: u64,
}

/// The result of a [`RangeWrite`].
#[derive(Debug)]
pub struct RangeWritten {
    pub(super) lease: Arc<WriteLease>,
    pub(super) bytes: u64,
    pub(super) result: io::Result<()>,
}

impl<D: Disk> RangeWrite<D> {
    /// Writes the range unless its lease was revoked. A direct write is staged in `buffer`.
    pub fn perform(self, buffer: &mut AlignedBuf) -> RangeWritten {
        let result = self.lease.write(self.bytes, |_none| self.write(buffer));
        RangeWritten {
            lease: self.lease,
            bytes: self.bytes,
            result: result.map(drop),
        }
    }

    /// Whether it bypasses the page cache.
    #[must_use]
    pub fn is_direct(&self) -> bool {
        self.direct.is_some()
    }

    fn write(&self, buffer: &mut AlignedBuf) -> io::Result<()> {
        let Some(direct) = &self.direct else {
            write_pieces(&self.file, &self.pieces, self.position)?;
            // Dirty pages cannot be reclaimed, and a checkpoint that flushed them all at once would
            // delay the journal.
            self.file.start_write_back(self.position, self.bytes);
            return Ok(());
        };
        write_directly(&self.file, direct, &self.pieces, self.position, buffer)
    }
}

/// Writes the whole blocks of `pieces` to `direct` by way of `buffer`, and the partial ones at both
/// ends through the page cache.
pub(super) fn write_directly<F: DiskFile>(
    file: &F,
    direct: &F,
    pieces: &[Bytes],
    start: u64,
    buffer: &mut AlignedBuf,
) -> io::Result<()> {
    let end = start + pieces.iter().map(length).sum::<u64>();
    let mut position = start.next_multiple_of(BLOCK).min(end);
    let (head, rest) = split(pieces.iter(), position - start);
    let (body, tail) = split(rest.iter(), (end - position) / BLOCK * BLOCK);
    write_pieces(file, &head, start)?;

    buffer.clear();
    for mut piece in body.iter().map(Bytes::as_ref) {
        while !piece.is_empty() {
            let room = buffer.capacity() - buffer.len();
            let (front, back) = piece.split_at(room.min(piece.len()));
            buffer.extend(front);
            piece = back;
            if buffer.len() == buffer.capacity() {
                direct.write_all_at(buffer, position)?;
                position += length_of(buffer);
                buffer.clear();
            }
        }
    }
    if !buffer.is_empty() {
        direct.write_all_at(buffer, position)?;
    }

    if tail.is_empty() {
        return Ok(());
    }
    write_pieces(file, &tail, position + length_of(buffer))
}

const BLOCK: u64 = DIRECT_ALIGNMENT as u64;

fn length_of(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).expect("a length fits 64 bits")
}

/// Splits the pieces after their first `bytes` bytes.
pub(super) fn split<'a>(
    pieces: impl Iterator<Item = &'a Bytes>,
    bytes: u64,
) -> (Vec<Bytes>, Vec<Bytes>) {
    let mut remaining = bytes;
    let (mut first, mut rest) = (Vec::new(), Vec::new());
    for piece in pieces {
        let taken = remaining.min(length(piece));
        remaining -= taken;
        let part = usize::try_from(taken).expect("at most a length in memory");
        let (front, back) = (piece.slice(..part), piece.slice(part..));
        first.extend((!front.is_empty()).then_some(front));
        rest.extend((!back.is_empty()).then_some(back));
    }
    (first, rest)
}

pub(super) fn write_pieces<F: DiskFile>(
    file: &F,
    pieces: &[Bytes],
    position: u64,
) -> io::Result<()> {
    let slices: Vec<_> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
    file.write_vectored_at(&slices, position)
}

impl<D: Disk> PartitionLog<D> {
    /// Buffered bytes available for a range write. 0 while a write is in flight, and after a
    /// failure, which the next append handles.
    #[must_use]
    pub fn waiting_bytes(&self) -> u64 {
        if self.write_behind.lease.is_some() || self.write_behind.failed {
            return 0;
        }
        self.write_behind.bytes
    }

    /// Whether an I/O thread has a write for this log.
    #[must_use]
    pub fn is_range_write_in_flight(&self) -> bool {
        self.write_behind.lease.is_some()
    }

    #[doc(hidden)]
    pub fn is_stretch_under_way(&self) -> bool {
        self.is_range_write_in_flight()
    }

    /// Whether enough bytes are buffered for a range write.
    #[must_use]
    pub fn wants_range_write(&self) -> bool {
        let waiting = self.waiting_bytes();
        waiting > 0 && waiting >= u64::from(self.config.write_behind_bytes)
    }

    #[doc(hidden)]
    pub fn wants_stretch(&self) -> bool {
        self.wants_range_write()
    }

    /// Prepares a write of the buffered bytes up to a block boundary; pass its result to
    /// [`Self::range_written`]. `None` if there is nothing to write or a write is in flight. If file
    /// descriptors are short, this call writes the bytes itself.
    ///
    /// # Errors
    /// The segment's file cannot be opened or written.
    pub fn range_write(&mut self, caching: Caching) -> io::Result<Option<RangeWrite<D>>> {
        let start = self.active_bytes() - self.write_behind.bytes;
        let target_bytes = u64::from(self.config.write_behind_bytes);
        // End a long range at a multiple of the target size, to avoid an extra write for the
        // remainder.
        let step = if self.write_behind.bytes >= target_bytes {
            (target_bytes / BLOCK * BLOCK).max(BLOCK)
        } else {
            BLOCK
        };
        let end = self.active_bytes() / step * step;
        if self.waiting_bytes() == 0 || end <= start {
            return Ok(None);
        }

        if self.files.disk().is_short_of_files() {
            let written = self.write_out();
            self.write_behind.failed = written.is_err();
            return written.map(|()| None);
        }

        let Some(id) = self.segments.last().map(Segment::id) else {
            return Ok(None);
        };
        let file = self.files.file_to_write(id, FileKind::Log)?;
        let bytes = end - start;
        let is_long = bytes >= u64::from(self.config.write_behind_bytes / 8);
        let direct = if is_long && caching == Caching::Skip {
            Some(self.files.file_to_write_directly(id)?)
        } else {
            None
        };

        let lease = Arc::new(WriteLease::default());
        self.write_behind.lease = Some(Arc::clone(&lease));
        Ok(Some(RangeWrite {
            lease,
            file,
            direct,
            position: start,
            pieces: split(
                self.write_behind.pieces.iter().map(|piece| &piece.bytes),
                bytes,
            )
            .0,
            bytes,
        }))
    }

    #[doc(hidden)]
    pub fn stretch(&mut self) -> io::Result<Option<RangeWrite<D>>> {
        self.range_write(Caching::Skip)
    }

    /// Handles the result of a range write. After a failure, the next append retries the write and
    /// reports any error.
    pub fn range_written(&mut self, written: RangeWritten) {
        let RangeWritten {
            lease,
            bytes,
            result,
        } = written;
        let is_current = |in_flight: &Arc<WriteLease>| Arc::ptr_eq(in_flight, &lease);
        if !self.write_behind.lease.as_ref().is_some_and(is_current) {
            return; // The lease was revoked.
        }
        self.write_behind.lease = None;
        match result {
            Ok(()) => {
                self.write_behind.advance(bytes);
                self.update_file_end();
            }
            Err(_) => self.write_behind.failed = true,
        }
    }

    #[doc(hidden)]
    pub fn stretch_written(&mut self, written: RangeWritten) {
        self.range_written(written);
    }
}
