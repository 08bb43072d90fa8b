//! Reads the log as Raft entries by index, for replication.

use std::io::{self, ErrorKind};

use bytes::Bytes;
use thalweg_model::{LogIndex, Offset, Term};

use super::{PartitionLog, ReadError};
use crate::checksum::crc32c;
use crate::disk::cached_only::Miss;
use crate::disk::{Disk, DiskFile};
use crate::index::{EntryRecord, FixedEntry};
use crate::limits::COPIED_READ_BYTES_MAX;
use crate::segment::{FileKind, SegmentId};

/// Where an entry is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryMeta {
    /// Base offset of the segment that holds its bytes; `None` while there is no segment.
    pub segment: Option<Offset>,
    /// Its record in the `.raft` index.
    pub record: EntryRecord,
}

/// An entry read back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// Its index.
    pub index: LogIndex,
    /// Its term.
    pub term: Term,
    /// First offset of its batches; `None` if it takes no offset.
    pub base_offset: Option<Offset>,
    /// Its batches, or the payload of an entry without offsets.
    pub payload: Bytes,
}

/// A prepared read of entries, for a thread that may block on the disk.
#[derive(Debug)]
pub struct EntriesRead<D: Disk>(Vec<EntrySource<D>>);

#[derive(Debug)]
enum EntrySource<D: Disk> {
    InMemory(StoredEntry),
    InFile(EntryRecord, D::File),
    /// The place of the entries is not known before this is loaded.
    Uncached(Miss),
}

impl<D: Disk> EntrySource<D> {
    /// Reads the entry now, so that its file can be closed. The later read reports any failure.
    fn copied(self) -> Self {
        match &self {
            Self::InFile(record, file) => read_stored(record, file).map_or(self, Self::InMemory),
            Self::InMemory(_) | Self::Uncached(_) => self,
        }
    }
}

impl<D: Disk> EntriesRead<D> {
    /// A read that only loads what its preparation has missed, and then fails with `WouldBlock`.
    #[must_use]
    pub fn loading(miss: Miss) -> Self {
        Self(vec![EntrySource::Uncached(miss)])
    }

    /// Reads the entries and verifies their checksums, stopping at the first failure.
    ///
    /// # Errors
    /// The first entry is corrupt or unreadable.
    pub fn perform(self) -> Result<Vec<StoredEntry>, ReadError> {
        let mut entries = Vec::with_capacity(self.0.len());
        for source in self.0 {
            let read = match source {
                EntrySource::InMemory(entry) => Ok(entry),
                EntrySource::InFile(record, file) => read_stored(&record, &file),
                EntrySource::Uncached(miss) => {
                    miss.load();
                    Err(ReadError::Io(ErrorKind::WouldBlock.into()))
                }
            };
            match read {
                Ok(entry) => entries.push(entry),
                Err(error) if entries.is_empty() => return Err(error),
                Err(_) => break, // The next read starts here and reports the error.
            }
        }
        Ok(entries)
    }
}

fn read_stored(record: &EntryRecord, file: &impl DiskFile) -> Result<StoredEntry, ReadError> {
    let length = usize::try_from(record.length).expect("a 32-bit length fits");
    let mut payload = vec![0; length];
    file.read_exact_at(&mut payload, record.position.into())?;
    verified(record, payload.into())
}

fn verified(record: &EntryRecord, payload: Bytes) -> Result<StoredEntry, ReadError> {
    let (index, term) = (record.index, record.term);
    if crc32c(&payload) != record.checksum {
        return Err(ReadError::Damaged { index });
    }
    Ok(StoredEntry {
        index,
        term,
        base_offset: Some(record.base_offset),
        payload,
    })
}

impl<D: Disk> PartitionLog<D> {
    /// Locates entry `index`; `None` if it was removed or not yet appended.
    ///
    /// # Errors
    /// The `.raft` index cannot be read.
    pub fn entry_at(&self, index: LogIndex) -> io::Result<Option<EntryMeta>> {
        if index <= self.before_first.index || index > self.last.index {
            return Ok(None);
        }
        let record = self.records(index, index.next())?.pop();
        let record = record.filter(|record| record.index == index);
        let record = record.ok_or_else(|| wrong_record(index))?;
        let segment = self
            .segment_of_entry(index)
            .map(|at| self.segments[at].base);
        Ok(Some(EntryMeta { segment, record }))
    }

    /// CRC-32C of the batches of entry `index` of `term`; `None` if it has none or is not one of
    /// the newest, whose records are in memory.
    #[must_use]
    pub fn checksum_of_newest(&self, index: LogIndex, term: Term) -> Option<u32> {
        let newest = self.newest_entries().unsaved();
        let first = newest.first()?.index;
        let at = usize::try_from(index.0.checked_sub(first.0)?).ok()?;
        let record = newest.get(at)?;
        let is_match = (record.index, record.term) == (index, term) && record.offsets > 0;
        is_match.then_some(record.checksum)
    }

    /// The term of entry `index`, which may be the one before the first.
    ///
    /// # Errors
    /// The `.raft` index cannot be read.
    pub fn term_at(&self, index: LogIndex) -> io::Result<Option<Term>> {
        if index == self.before_first.index {
            return Ok(Some(self.before_first.term));
        }
        if index == self.last.index {
            return Ok(Some(self.last.term));
        }
        Ok(self.entry_at(index)?.map(|meta| meta.record.term))
    }

    /// The entries in `low..high`: at most `bytes_max` bytes, but at least one entry.
    ///
    /// # Errors
    /// The range is outside the log, or the `.raft` index cannot be read.
    pub fn entries(
        &self,
        low: LogIndex,
        high: LogIndex,
        bytes_max: u64,
    ) -> Result<EntriesRead<D>, ReadError> {
        self.check_entry_range(low, high)?;
        let mut entries = Vec::new();

        let (mut next, mut bytes) = (low, 0);
        while next < high {
            // Read index records in chunks, because the number needed is not known in advance.
            let until = LogIndex(high.0.min(next.0 + RECORDS_PER_READ));
            let records = self.records(next, until)?;
            if records.is_empty() {
                return Err(wrong_record(next).into());
            }
            for record in records {
                if record.index != next {
                    return Err(wrong_record(next).into());
                }
                bytes += u64::from(record.length);
                let must_copy = self.files.disk().is_short_of_files();
                let is_full = bytes > bytes_max || must_copy && bytes > COPIED_READ_BYTES_MAX;
                if is_full && !entries.is_empty() {
                    return Ok(EntriesRead(entries));
                }
                let source = self.source_of(&record)?;
                entries.push(if must_copy { source.copied() } else { source });
                next = next.next();
            }
        }
        Ok(EntriesRead(entries))
    }

    /// The non-empty payloads of the entries without offsets after `index`.
    pub fn internal_after(&self, index: LogIndex) -> impl Iterator<Item = (LogIndex, &Bytes)> {
        let after = self.internal.range(index.next()..);
        after.map(|(&index, payload)| (index, payload))
    }

    fn check_entry_range(&self, low: LogIndex, high: LogIndex) -> Result<(), ReadError> {
        if low <= self.before_first.index {
            return Err(ReadError::Compacted {
                index: low,
                first: self.first_index(),
            });
        }
        if high.0 > self.last.index.0 + 1 {
            return Err(ReadError::Unavailable {
                index: high,
                last: self.last.index,
            });
        }
        Ok(())
    }

    fn source_of(&self, record: &EntryRecord) -> Result<EntrySource<D>, ReadError> {
        let (index, term) = (record.index, record.term);
        if record.offsets == 0 {
            return Ok(EntrySource::InMemory(StoredEntry {
                index,
                term,
                base_offset: None,
                payload: self.internal.get(&index).cloned().unwrap_or_default(),
            }));
        }
        let at = self
            .segment_of_entry(index)
            .ok_or_else(|| wrong_record(index))?;
        if at + 1 == self.segments.len() && record.end() > self.file_end() {
            let payload = self.active_range(record.position.into(), record.end())?;
            return Ok(EntrySource::InMemory(verified(record, payload)?));
        }
        let file = self.files.file(self.segments[at].id(), FileKind::Log)?;
        Ok(EntrySource::InFile(*record, file))
    }

    /// The segment that holds entry `index`.
    pub(super) fn segment_of_entry(&self, index: LogIndex) -> Option<usize> {
        self.segments
            .partition_point(|segment| segment.first_index <= index)
            .checked_sub(1)
    }

    /// The index records in `low..high` that are in the same segment as `low`.
    fn records(&self, low: LogIndex, high: LogIndex) -> io::Result<Vec<EntryRecord>> {
        let (entries, first, id) = match self.segment_of_entry(low) {
            Some(at) => {
                let segment = &self.segments[at];
                (&segment.entries, segment.first_index, segment.id())
            }
            None => (
                &self.segmentless_entries,
                self.first_index(),
                SegmentId::plain(Offset::ZERO),
            ),
        };

        let relative = |index: LogIndex| u32::try_from(index.0.saturating_sub(first.0));
        let (Ok(from), Ok(to)) = (relative(low), relative(high)) else {
            return Err(wrong_record(low));
        };

        let read = entries.range(from, to, &|| self.files.file(id, FileKind::Entries));
        let read = self.files.check_read(id, FileKind::Entries, read);
        read.map_err(|error| {
            let is_damage = [ErrorKind::UnexpectedEof, ErrorKind::InvalidData];
            if !is_damage.contains(&error.kind()) {
                return error;
            }
            let path = self.files.path(id, FileKind::Entries);
            let position = u64::from(from) * u64::from(EntryRecord::BYTES);
            let message = format!("{} is damaged at {position}: {error}", path.display());
            io::Error::new(error.kind(), message)
        })
    }
}

/// Index records per read: 256 x 44 bytes = 11 KiB.
const RECORDS_PER_READ: u64 = 256;

fn wrong_record(index: LogIndex) -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        format!("the sidecar has no record of entry {index} in its place"),
    )
}
