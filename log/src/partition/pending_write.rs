//! A write to the active segment that was handed to an I/O thread.
//!
//! It is performed exactly once, by whichever thread needs it first. Another thread that needs it
//! meanwhile waits for the result. So a log that must have the end of its file, to truncate or to
//! roll, completes its pending writes itself, and a job that runs later finds nothing left to do.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::OnceLock;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::segment::IndexAppends;

/// Bytes for the end of a segment file, and entries for the ends of its indexes.
#[derive(Debug)]
pub(super) struct PendingWrite<F> {
    pub(super) file: F,
    pub(super) position: u64,
    pub(super) pieces: Vec<Bytes>,
    pub(super) bytes: u64,
    /// The range of the file to preallocate first.
    pub(super) reserve: Range<u64>,
    pub(super) indexes: Option<IndexAppends<F>>,
    pub(super) outcome: OnceLock<io::Result<()>>,
}

impl<F: DiskFile> PendingWrite<F> {
    /// Performs the write, unless it was performed or cancelled before.
    pub(super) fn complete(&self) -> Result<(), &io::Error> {
        self.outcome.get_or_init(|| self.write()).as_ref().copied()
    }

    /// Prevents the write, or waits for its end if it has begun.
    pub(super) fn cancel(&self) {
        (self.outcome).get_or_init(|| Err(io::Error::other("the write was cancelled")));
    }

    fn write(&self) -> io::Result<()> {
        if !self.reserve.is_empty() {
            self.file.reserve(self.reserve.clone());
        }
        if self.bytes > 0 {
            write_pieces(&self.file, self.pieces.iter(), self.position)?;
        }
        self.indexes.as_ref().map_or(Ok(()), IndexAppends::write)
    }
}

pub(super) fn write_pieces<'a>(
    file: &impl DiskFile,
    pieces: impl Iterator<Item = &'a Bytes>,
    position: u64,
) -> io::Result<()> {
    let slices: Vec<_> = pieces.map(|piece| IoSlice::new(piece)).collect();
    file.write_vectored_at(&slices, position)
}
