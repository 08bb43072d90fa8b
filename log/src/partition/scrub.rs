//! Compares stored entries with their checksums, and rewrites damaged ones from copies (ADR 0051).
//!
//! The `.raft` index locates each entry, so this works even if batch headers are corrupt.

use std::io::{self, ErrorKind};
use std::path::PathBuf;

use bytes::Bytes;
use thalweg_model::Offset;

use super::PartitionLog;
use crate::aligned::AlignedBuf;
use crate::checksum::crc32c;
use crate::disk::{DIRECT_ALIGNMENT, Disk, DiskFile, OpenMode, is_shortage};
use crate::index::EntryRecord;
use crate::limits::SCRUB_ENTRIES_MAX;
use crate::segment::{FileKind, Segment, SegmentId, VerifiedRanges};

/// Consecutive entries of one segment, to be read from the disk and not from the page cache.
#[derive(Debug)]
pub struct Scrub<F> {
    segment: SegmentId,
    path: PathBuf,
    /// None if the file is missing.
    file: Option<F>,
    /// At least one, and none without batches.
    records: Vec<EntryRecord>,
}

/// The result of a [`Scrub`].
#[derive(Debug)]
pub struct Scrubbed {
    segment: SegmentId,
    path: PathBuf,
    is_missing: bool,
    /// The error of the read, if it has failed.
    failure: Option<io::Error>,
    /// The entries that match their checksums.
    pub intact: Vec<(EntryRecord, Bytes)>,
    /// The entries that are corrupt or unreadable.
    pub damaged: Vec<EntryRecord>,
}

/// Intact copies that are to overwrite damaged entries.
#[derive(Debug)]
pub struct Repair<F> {
    file: F,
    entries: Vec<(EntryRecord, Bytes)>,
}

fn length_to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a segment is below 2 GiB")
}

impl EntryRecord {
    /// Whether these are the entry's bytes.
    #[must_use]
    pub fn matches(&self, bytes: &[u8]) -> bool {
        bytes.len() == length_to_usize(self.length.into()) && crc32c(bytes) == self.checksum
    }
}

impl<F: DiskFile> Scrub<F> {
    /// The offset after its last entry.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.records
            .last()
            .map_or(Offset::ZERO, EntryRecord::next_offset)
    }

    /// Reads and checks the entries. Waits for the disk.
    ///
    /// # Errors
    /// The read failed for a reason that says nothing about the stored bytes.
    pub fn perform(self) -> io::Result<Scrubbed> {
        let first = self
            .records
            .first()
            .map_or(0, |entry| entry.position.into());
        let start = first - first % DIRECT_ALIGNMENT as u64;
        let end = self.records.last().map_or(0, EntryRecord::end);
        let length = length_to_usize(end - start).next_multiple_of(DIRECT_ALIGNMENT);
        let mut buffer = AlignedBuf::with_capacity(length);
        buffer.resize(length);

        let read = match &self.file {
            Some(file) => file.read_up_to(&mut buffer, start),
            None => Err(ErrorKind::NotFound.into()),
        };
        let (stored, failure) = match read {
            Ok(read) => (Bytes::copy_from_slice(&buffer[..read]), None),
            Err(error) if is_shortage(&error) || error.kind() == ErrorKind::InvalidInput => {
                return Err(error);
            }
            Err(error) => (Bytes::new(), Some(error)),
        };

        let (mut intact, mut damaged) = (Vec::new(), Vec::new());
        for record in self.records {
            let range = length_to_usize(u64::from(record.position) - start)
                ..length_to_usize(record.end() - start);
            if stored
                .get(range.clone())
                .is_some_and(|bytes| record.matches(bytes))
            {
                intact.push((record, stored.slice(range)));
            } else {
                damaged.push(record);
            }
        }
        Ok(Scrubbed {
            segment: self.segment,
            path: self.path,
            is_missing: self.file.is_none(),
            failure,
            intact,
            damaged,
        })
    }
}

impl Scrubbed {
    /// Describes the first damage, if there is any.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        let (path, position) = (self.path.display(), self.damaged.first()?.position);
        Some(match &self.failure {
            _ if self.is_missing => format!("{path} is missing"),
            Some(error) => format!("{path} is damaged at {position}: {error}"),
            None => format!("{path} is damaged at {position}: its checksum is wrong"),
        })
    }
}

impl<F: DiskFile> Repair<F> {
    /// Writes and syncs the copies.
    ///
    /// # Errors
    /// The disk is full or failed.
    pub fn perform(self) -> io::Result<()> {
        for (record, bytes) in &self.entries {
            self.file.write_all_at(bytes, record.position.into())?;
        }
        self.file.sync_data()
    }
}

impl<D: Disk> PartitionLog<D> {
    /// Prepares a scrub of the written entries from the one that contains `from` up to `up_to`: at
    /// most `bytes_max` bytes, but at least one entry. `None` at the end.
    ///
    /// # Errors
    /// The disk failed, or the `.raft` index is corrupt.
    pub fn scrub(
        &self,
        from: Offset,
        bytes_max: u64,
        up_to: Offset,
    ) -> io::Result<Option<Scrub<D::File>>> {
        // Deleted records count while their segment has others, because new replicas copy all of it.
        let start = self.log_start.max(self.local_start);
        let oldest = self.segment_of(start).map(|at| self.segments[at].base);
        let from = from.max(oldest.unwrap_or(start));
        let up_to = up_to.min(self.unwritten_from().unwrap_or(self.next_offset));

        // Compaction may have removed all of a segment's records after `from`.
        let first = self.segment_of(from).unwrap_or(self.segments.len());
        for (at, segment) in self.segments.iter().enumerate().skip(first) {
            let is_active = at + 1 == self.segments.len();
            let written = if is_active {
                self.file_end()
            } else {
                segment.bytes
            };
            let mut records = self.records_from(segment, from)?;
            records.retain(|entry| {
                entry.length > 0 && entry.end() <= written && entry.next_offset() <= up_to
            });
            let Some(start) = records.first().map(|entry| u64::from(entry.position)) else {
                continue;
            };
            let fitting = records.partition_point(|entry| entry.end() - start <= bytes_max);
            records.truncate(fitting.max(1));

            // The cache of open files would not notice that one was deleted.
            let path = self.files.path(segment.id(), FileKind::Log);
            let file = match self.files.disk().open_uncached(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                opened => Some(opened?),
            };
            return Ok(Some(Scrub {
                segment: segment.id(),
                path,
                file,
                records,
            }));
        }
        Ok(None)
    }

    /// From now on, every read of the damaged segment is verified before it is served. False if
    /// nothing is damaged, or the log no longer has that segment.
    pub fn distrust(&mut self, found: &Scrubbed) -> bool {
        let Some(at) = self.damaged_segment(found) else {
            return false;
        };

        let segment = &mut self.segments[at];
        segment.opened_bytes = segment.bytes;
        segment.verified = VerifiedRanges::default();
        true
    }

    /// The job that overwrites damaged entries with those of `copies` that match their checksums.
    /// None if the log no longer has the segment, or has lost the file that it appends to.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn repair(
        &self,
        found: &Scrubbed,
        mut copies: Vec<(EntryRecord, Bytes)>,
    ) -> io::Result<Option<Repair<D::File>>> {
        let at = self.damaged_segment(found);
        if at.is_none_or(|at| found.is_missing && at + 1 == self.segments.len()) {
            return Ok(None);
        }

        let mode = if found.is_missing {
            self.files.close(found.segment, FileKind::Log);
            OpenMode::Create
        } else {
            OpenMode::Write
        };
        copies.retain(|(record, bytes)| found.damaged.contains(record) && record.matches(bytes));
        Ok(Some(Repair {
            file: self.files.disk().open(&found.path, mode)?,
            entries: copies,
        }))
    }

    /// The index of the segment, unless retention, compaction or a snapshot has replaced it.
    fn damaged_segment(&self, found: &Scrubbed) -> Option<usize> {
        let at = self.segment_of(found.damaged.first()?.base_offset)?;
        let id = self.segments[at].id();
        (id == found.segment && self.files.path(id, FileKind::Log) == found.path).then_some(at)
    }

    /// The records of a segment's next entries, from the first with an offset at or after `from`.
    fn records_from(&self, segment: &Segment, from: Offset) -> io::Result<Vec<EntryRecord>> {
        let entry_index = || self.files.file(segment.id(), FileKind::Entries);
        let from = from.max(segment.base);
        let first = segment
            .entries
            .partition_point(&entry_index, |entry| entry.next_offset() <= from)?;

        // The entries before a damaged record can still be read, one at a time.
        let range = |count: u32| {
            segment
                .entries
                .range(first, first.saturating_add(count), &entry_index)
        };
        let read = range(SCRUB_ENTRIES_MAX).or_else(|_| range(1));
        (self.files.check_read(segment.id(), FileKind::Entries, read)).map_err(|error| {
            if error.raw_os_error().is_some() {
                return error;
            }
            let path = self.files.path(segment.id(), FileKind::Entries);
            let message = format!("{} is damaged: {error}", path.display());
            io::Error::new(error.kind(), message)
        })
    }
}
