//! Reads batches as file ranges, without copying their bytes.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::Offset;
use thalweg_model::batch::BatchHeader;

use super::verify::Unverified;
use super::{PartitionLog, ReadError};
use crate::disk::Disk;
use crate::disk::is_shortage;
use crate::index::EntryRecord;
use crate::segment::{BatchBoundary, FileKind, Order, Segment};

/// A byte range of a file that starts and ends at batch boundaries.
#[derive(Clone, Debug)]
pub struct Extent<F> {
    /// The file. It stays readable while it is held, even after its segment was removed.
    pub file: F,
    /// First byte.
    pub position: u64,
    /// Number of bytes.
    pub length: u64,
    /// Set if the range must be validated before it is served.
    pub(super) unverified: Option<Arc<Unverified>>,
}

/// Whole batches to serve.
#[derive(Clone, Debug)]
pub struct LogRead<F> {
    /// Base offset of the first batch, which may be below the requested offset.
    pub first: Offset,
    /// Offset after the last record, from where to read on.
    pub next: Offset,
    /// Number of bytes.
    pub bytes: u64,
    /// Where they are, in order.
    pub extents: Vec<Extent<F>>,
    /// The batches themselves, if they are still buffered.
    pub waiting: Option<Bytes>,
}

impl<F> LogRead<F> {
    fn empty_at(from: Offset) -> Self {
        Self {
            first: from,
            next: from,
            bytes: 0,
            extents: Vec::new(),
            waiting: None,
        }
    }
}

impl<D: Disk> PartitionLog<D> {
    /// Reads whole batches from the one that contains `from`, up to `max_bytes` and below `up_to`,
    /// which is a batch boundary or the log end. With `at_least_one`, the first batch is returned
    /// even if it exceeds `max_bytes` (KIP-74). A read that starts in the file stops at its end,
    /// leaving buffered batches for the next read. It also stops at the end of a segment if file
    /// descriptors are short.
    ///
    /// # Errors
    /// `from` is outside the log, or the disk failed.
    pub fn read(
        &mut self,
        from: Offset,
        max_bytes: u64,
        up_to: Offset,
        at_least_one: bool,
    ) -> Result<LogRead<D::File>, ReadError> {
        if from < self.log_start || from > self.next_offset {
            return Err(ReadError::OffsetOutOfRange {
                offset: from,
                start: self.log_start,
                end: self.next_offset,
            });
        }
        if from < self.local_start {
            return Err(ReadError::Elsewhere {
                offset: from,
                local_start: self.local_start,
            });
        }

        let mut read = LogRead::empty_at(from);
        if from >= up_to.min(self.next_offset) {
            return Ok(read);
        }

        if self
            .unwritten_from()
            .is_some_and(|unwritten| unwritten <= from)
            && let Err(error) = self.write_out()
        {
            if !is_shortage(&error) {
                return Err(error.into());
            }
            return self.read_from_memory(from, max_bytes, up_to, at_least_one);
        }

        let mut at = self.segment_of(from).unwrap_or(self.segments.len());
        while at < self.segments.len() && self.segments[at].base < up_to {
            let remaining = max_bytes - read.bytes.min(max_bytes);
            let is_complete = self.read_segment(at, remaining, up_to, at_least_one, &mut read)?;
            if !is_complete || read.bytes > 0 && self.files.disk().is_short_of_files() {
                break;
            }
            at += 1;
        }
        Ok(read)
    }

    /// As [`Self::read`], but copies the batches if they are buffered, instead of writing them.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_without_writing(
        &mut self,
        from: Offset,
        max_bytes: u64,
        up_to: Offset,
        at_least_one: bool,
    ) -> Result<LogRead<D::File>, ReadError> {
        let start = self.log_start.max(self.local_start);
        let is_readable = (start..up_to.min(self.next_offset)).contains(&from);
        if is_readable && self.unwritten_from().is_some_and(|first| first <= from) {
            return self.read_from_memory(from, max_bytes, up_to, at_least_one);
        }
        self.read(from, max_bytes, up_to, at_least_one)
    }

    /// Serves a read from the write-behind buffer.
    fn read_from_memory(
        &self,
        from: Offset,
        max_bytes: u64,
        up_to: Offset,
        at_least_one: bool,
    ) -> Result<LogRead<D::File>, ReadError> {
        let mut read = LogRead::empty_at(from);
        let buffered = self.read_buffered(from, max_bytes, up_to, at_least_one)?;
        let mut rest = buffered.clone();
        while let Some(header) = BatchHeader::decode(&rest) {
            if read.bytes == 0 {
                read.first = header.first_offset();
            }
            read.next = header.next_offset();
            let batch = rest.split_to(header.batch_bytes.min(rest.len()));
            read.bytes += u64::try_from(batch.len()).expect("a length fits 64 bits");
        }
        read.waiting = Some(buffered).filter(|it| !it.is_empty());
        Ok(read)
    }

    /// Adds the batches of one segment. Returns `false` if the byte limit cut them short.
    fn read_segment(
        &self,
        at: usize,
        remaining: u64,
        up_to: Offset,
        at_least_one: bool,
        read: &mut LogRead<D::File>,
    ) -> Result<bool, ReadError> {
        let segment = &self.segments[at];
        let start = segment.find(&self.files, read.next)?;
        let mut end = segment.find(&self.files, up_to)?;
        let mut is_complete = true;
        if end.position - start.position > remaining {
            is_complete = false;
            let cut = segment.boundary(&self.files, start, start.position + remaining)?;
            end = if cut.position == start.position && at_least_one && read.bytes == 0 {
                self.after(at, start)?
            } else {
                cut
            };
        }

        let length = end.position - start.position;
        if length > 0 {
            if read.extents.is_empty() {
                read.first = start.offset;
            }
            read.next = end.offset;
            read.bytes += length;
            read.extents.push(Extent {
                file: self.files.file(segment.id(), FileKind::Log)?,
                position: start.position,
                length,
                unverified: self.unverified(segment, start, end)?,
            });
        }
        Ok(is_complete)
    }

    /// The validation still needed for a range that was on disk when the log was opened.
    fn unverified(
        &self,
        segment: &Segment,
        from: BatchBoundary,
        to: BatchBoundary,
    ) -> io::Result<Option<Arc<Unverified>>> {
        let unverified_end = to.position.min(segment.opened_bytes);
        if from.position >= unverified_end || segment.verified.covers(from.position, unverified_end)
        {
            return Ok(None);
        }
        Ok(Some(Arc::new(Unverified {
            verified: segment.verified.clone(),
            path: self.files.path(segment.id(), FileKind::Log),
            first: from.offset,
            next: to.offset,
            epochs: self.epochs.clone(),
            ranges: self.checksum_ranges(segment, from.position, unverified_end)?,
        })))
    }

    /// The checksummed ranges that overlap these bytes; `None` unless the segment has offset gaps.
    fn checksum_ranges(
        &self,
        segment: &Segment,
        from: u64,
        to: u64,
    ) -> io::Result<Option<Vec<EntryRecord>>> {
        if segment.order() == Order::Gapless {
            return Ok(None);
        }
        let entry_index = || self.files.file(segment.id(), FileKind::Entries);
        let records = &segment.entries;
        let first = records.partition_point(&entry_index, |range| range.end() <= from)?;
        let end = records.partition_point(&entry_index, |range| u64::from(range.position) < to)?;
        let ranges = records.range(first, end, &entry_index);
        let ranges = self
            .files
            .check_read(segment.id(), FileKind::Entries, ranges)?;
        if ranges.last().is_none_or(|last| last.end() < to) {
            return Err(self.files.report_damage(segment.id(), FileKind::Entries));
        }
        Ok(Some(ranges))
    }

    /// The boundary after a batch.
    fn after(&self, at: usize, batch: BatchBoundary) -> Result<BatchBoundary, ReadError> {
        let segment = &self.segments[at];
        let next = batch.position + batch.length;
        Ok(segment.boundary(&self.files, batch, next)?)
    }
}
