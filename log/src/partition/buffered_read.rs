//! Reads from the write-behind buffer, from which consumers and followers get the newest bytes.

use std::io;

use bytes::Bytes;
use thalweg_model::Offset;

use super::PartitionLog;
use super::write_behind::length;
use crate::disk::{Disk, DiskFile};
use crate::segment::FileKind;

impl<D: Disk> PartitionLog<D> {
    /// Whole batches from the one that holds `from`, which is not wholly in its file; otherwise as
    /// [`Self::read`].
    pub(super) fn read_buffered(
        &self,
        from: Offset,
        max_bytes: u64,
        up_to: Offset,
        at_least_one: bool,
    ) -> io::Result<Bytes> {
        let first = self.write_behind.first_at_or_before(from);
        let before = (0..first).map(|at| self.write_behind.batch_length(at));
        let start = self.file_end() - self.write_behind.front_written + before.sum::<u64>();
        let mut end = start;
        for (piece, at) in self.write_behind.pieces.iter().zip(0..).skip(first) {
            let next = end + self.write_behind.batch_length(at);
            let exceeds_limit = next - start > max_bytes && (at > first || !at_least_one);
            if piece.first >= up_to || exceeds_limit {
                break;
            }
            end = next;
        }
        self.active_range(start, end)
    }

    /// Byte after the last one that is in the active segment's file.
    pub(super) fn file_end(&self) -> u64 {
        self.active_bytes() - self.write_behind.bytes
    }

    /// A byte range of the active segment, taken from its file and the write-behind buffer.
    pub(super) fn active_range(&self, start: u64, end: u64) -> io::Result<Bytes> {
        let in_file = self.file_end().clamp(start, end);
        let mut bytes = vec![0; usize::try_from(in_file - start).map_err(io::Error::other)?];
        if !bytes.is_empty() {
            let active = self.segments.last().expect("bytes are in a segment");
            let file = self.files.file(active.id(), FileKind::Log)?;
            file.read_exact_at(&mut bytes, start)?;
        }
        let mut at = self.file_end();
        for piece in &self.write_behind.pieces {
            let next = at + length(&piece.bytes);
            let (from, to) = (in_file.clamp(at, next) - at, end.clamp(at, next) - at);
            let index = |byte| usize::try_from(byte).expect("a buffer index fits usize");
            bytes.extend_from_slice(&piece.bytes[index(from)..index(to)]);
            at = next;
        }
        Ok(bytes.into())
    }
}
