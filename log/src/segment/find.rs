//! Finding batches in a segment: by offset, by position, by time.

use std::io;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{Offset, Timestamp};

use super::{FileKind, HeaderScan, MaxTimestamp, ScannedBatch, Segment};
use crate::disk::Disk;
use crate::index::{EntryFile, FixedEntry, OffsetEntry, TimeEntry, is_absent};
use crate::partition_files::PartitionFiles;

/// A boundary between batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchBoundary {
    /// First byte of the batch, or the end of the segment.
    pub(crate) position: u64,
    /// Its base offset, or the segment's next offset.
    pub(crate) offset: Offset,
    /// Its length; 0 at the end of the segment.
    pub(crate) length: u64,
}

impl BatchBoundary {
    fn batch(scanned: &ScannedBatch) -> Self {
        Self {
            position: scanned.position,
            offset: scanned.header.first_offset(),
            length: scanned.end() - scanned.position,
        }
    }
}

impl Segment {
    /// The end of what is in the file.
    fn end(&self) -> BatchBoundary {
        let (position, offset) = self.file_end.unwrap_or((self.bytes, self.next_offset));
        BatchBoundary {
            position,
            offset,
            length: 0,
        }
    }

    /// Walks the batches from `position` to the end of the segment.
    pub(crate) fn scan<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        position: u64,
    ) -> io::Result<HeaderScan<D::File>> {
        let file = files.file(self.id(), FileKind::Log)?;
        let end = self.end().position;
        Ok(HeaderScan::new(
            self.base,
            file,
            position,
            end,
            self.order(),
        ))
    }

    /// The first batch whose last offset is `offset` or higher.
    pub(crate) fn find<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        offset: Offset,
    ) -> io::Result<BatchBoundary> {
        if offset >= self.end().offset {
            return Ok(self.end());
        }
        let mut target = self.relative(offset.max(self.base));
        if defect::is_on(Defect::IndexLooksTooFar) {
            target += 3;
        }
        let is_before = |entry: &OffsetEntry| entry.relative <= target;
        let entry = self.search(files, &self.offsets, FileKind::Offsets, is_before)?;
        if let Some(entry) = entry
            && let Some((first, scan)) = self.scan_from_entry(files, entry)?
        {
            return self.first_reaching(offset, Some(first), scan);
        }
        let scan = self.scan(files, 0)?;
        self.first_reaching(offset, None, scan)
    }

    /// The last entry of a sparse index that satisfies `is_before`. Reports a file that is missing
    /// or short.
    fn search<D: Disk, E: FixedEntry>(
        &self,
        files: &PartitionFiles<D>,
        index: &EntryFile<E>,
        kind: FileKind,
        is_before: impl Fn(&E) -> bool,
    ) -> io::Result<Option<E>> {
        let file = || files.file(self.id(), kind);
        let on_absent = || drop(files.report_damage(self.id(), kind));
        let count = index.search(&file, is_before, on_absent)?;
        count
            .checked_sub(1)
            .map(|last| index.get(last, &file))
            .transpose()
    }

    /// The last entry of the time index that satisfies `is_before`, and the position of its batch.
    /// If there is none, or it does not match that batch, the caller scans from the start.
    pub(super) fn indexed_time<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        is_before: impl Fn(&TimeEntry) -> bool,
    ) -> io::Result<(MaxTimestamp, u64)> {
        let mut latest = MaxTimestamp {
            timestamp: Timestamp::NONE,
            offset: self.base,
        };
        let Some(entry) = self.search(files, &self.times, FileKind::Times, is_before)? else {
            return Ok((latest, 0));
        };

        let offset = self.absolute(entry.relative);
        let position = self.find(files, offset)?.position;
        let is_right = match self.scan(files, position)?.next()? {
            Some(ScannedBatch { header, .. }) => {
                (header.last_offset(), header.max_timestamp) == (offset, entry.timestamp)
            }
            None => self.times.unsaved().contains(&entry), // The batch is still buffered.
        };
        if !is_right {
            files.report_damage(self.id(), FileKind::Times);
            return Ok((latest, 0));
        }
        latest.observe(entry.timestamp, offset);
        Ok((latest, position))
    }

    /// Starts a scan at the batch that an index entry points to. `None` if the entry does not match
    /// the batch: the index is derived data and is not trusted.
    fn scan_from_entry<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        entry: OffsetEntry,
    ) -> io::Result<Option<(ScannedBatch, HeaderScan<D::File>)>> {
        let mut scan = self.scan(files, entry.position.into())?;
        match scan.next() {
            Ok(Some(first)) if first.header.last_offset() == self.absolute(entry.relative) => {
                Ok(Some((first, scan)))
            }
            Err(error) if !is_absent(&error) => Ok(None),
            // The batch of an entry that is only in memory may still be buffered.
            _ if self.offsets.unsaved().contains(&entry) => Ok(None),
            Ok(_) | Err(_) => {
                files.report_damage(self.id(), FileKind::Offsets);
                Ok(None)
            }
        }
    }

    fn first_reaching<F: crate::disk::DiskFile>(
        &self,
        offset: Offset,
        first: Option<ScannedBatch>,
        mut scan: HeaderScan<F>,
    ) -> io::Result<BatchBoundary> {
        let mut candidate = match first {
            Some(first) => Some(first),
            None => scan.next()?,
        };
        while let Some(scanned) = candidate {
            if scanned.header.last_offset() >= offset {
                return Ok(BatchBoundary::batch(&scanned));
            }
            candidate = scan.next()?;
        }
        Ok(self.end())
    }

    /// The last boundary at `limit` or before it, looking from the batch that begins at `from`.
    pub(crate) fn boundary<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        from: BatchBoundary,
        limit: u64,
    ) -> io::Result<BatchBoundary> {
        let is_before = |entry: &OffsetEntry| u64::from(entry.position) <= limit;
        let entry = self.search(files, &self.offsets, FileKind::Offsets, is_before)?;
        let later = entry.filter(|entry| u64::from(entry.position) > from.position);
        let indexed = match later {
            Some(entry) => self.scan_from_entry(files, entry)?,
            None => None,
        };

        let (mut candidate, mut scan) = match indexed {
            Some((first, scan)) => (Some(first), scan),
            None => {
                let mut scan = self.scan(files, from.position)?;
                (scan.next()?, scan)
            }
        };

        while let Some(scanned) = candidate {
            if scanned.end() > limit {
                return Ok(BatchBoundary::batch(&scanned));
            }
            candidate = scan.next()?;
        }
        Ok(self.end())
    }

    /// The position at which to start searching for `timestamp`. All earlier batches have lower
    /// timestamps.
    pub(crate) fn time_search_start<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        timestamp: Timestamp,
    ) -> io::Result<u64> {
        let (_, position) = self.indexed_time(files, |entry| entry.timestamp < timestamp)?;
        Ok(position)
    }

    /// The highest timestamp among the batches that end before `up_to`.
    pub(crate) fn max_timestamp_before<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        up_to: Offset,
    ) -> io::Result<MaxTimestamp> {
        if self.latest.offset < up_to {
            return Ok(self.latest);
        }

        if up_to <= self.base {
            return Ok(MaxTimestamp {
                timestamp: Timestamp::NONE,
                offset: self.base,
            });
        }

        let target = self.relative(up_to);
        let (mut latest, from) = self.indexed_time(files, |entry| entry.relative < target)?;
        let mut scan = self.scan(files, from)?;
        while let Some(ScannedBatch { header, .. }) = scan.next()? {
            if header.last_offset() >= up_to {
                break;
            }
            latest.observe(header.max_timestamp, header.last_offset());
        }
        Ok(latest)
    }
}

impl MaxTimestamp {
    /// Takes a batch into account.
    pub(crate) fn observe(&mut self, timestamp: Timestamp, last: Offset) {
        if timestamp > self.timestamp {
            self.timestamp = timestamp;
            self.offset = last;
        }
    }
}
