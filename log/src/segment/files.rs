//! Flushes, seals, truncates and removes the files of a segment.

use std::io;

use thalweg_model::{LogIndex, Offset, Timestamp};

use super::{FileKind, ScannedBatch, Segment, SegmentId, VerifiedRanges};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::index::{
    AbortedTxn, Checked, EntryFile, FixedEntry, check_aborted, is_absent, write_checksums,
};
use crate::limits::RESERVED_FROM_BYTES;
use crate::partition_files::PartitionFiles;

/// The end of a segment after a truncation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TruncationPoint {
    /// The last entry that stays.
    pub(crate) index: LogIndex,
    /// Byte after it.
    pub(crate) position: u64,
    /// Offset after it.
    pub(crate) next_offset: Offset,
}

impl Segment {
    /// Writes the entry records that are only in memory.
    pub(crate) fn save_entries<D: Disk>(&mut self, files: &PartitionFiles<D>) -> io::Result<()> {
        let id = self.id();
        self.has_new_files |= save(&mut self.entries, files, id, FileKind::Entries)?;
        Ok(())
    }

    /// Writes the index entries that are only in memory.
    pub(crate) fn save_indexes<D: Disk>(&mut self, files: &PartitionFiles<D>) -> io::Result<()> {
        let id = self.id();
        self.has_new_files |= save(&mut self.offsets, files, id, FileKind::Offsets)?;
        let newest = self.times.unsaved().last().map(|entry| entry.timestamp);
        self.has_new_files |= save(&mut self.times, files, id, FileKind::Times)?;
        self.saved_time = newest.unwrap_or(self.saved_time);
        Ok(())
    }

    /// Writes the aborted transactions that are only in memory.
    pub(crate) fn save_aborted<D: Disk>(&mut self, files: &PartitionFiles<D>) -> io::Result<()> {
        let id = self.id();
        if !self.aborted.unsaved().is_empty() {
            let checksums = files.checksums(id, OpenMode::Create)?;
            write_checksums(
                &checksums,
                self.aborted.saved_count(),
                self.aborted.unsaved(),
            )?;
        }
        self.has_new_files |= save(&mut self.aborted, files, id, FileKind::Aborted)?;
        Ok(())
    }

    /// Reads and checks the aborted transactions with the numbers `from..to`. Reports an index that
    /// cannot be read.
    pub(crate) fn read_aborted<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        from: u32,
        to: u32,
    ) -> io::Result<Vec<(AbortedTxn, Checked)>> {
        let (id, kind) = (self.id(), FileKind::Aborted);
        let entries = match self.aborted.range(from, to, &|| files.file(id, kind)) {
            Err(error) if is_absent(&error) => return Err(files.report_damage(id, kind)),
            read => read?,
        };

        let stored = self.aborted.saved_count().min(to).saturating_sub(from) as usize;
        let mut checked = Vec::new();
        if stored > 0 {
            let (checksums, offsets) = (
                files.checksums(id, OpenMode::Read),
                self.base..self.next_offset,
            );
            checked = check_aborted(checksums, from, &entries[..stored], &offsets)?;
        }
        checked.resize(entries.len(), Checked::Intact);
        Ok(entries.into_iter().zip(checked).collect())
    }

    /// Completes the files: nothing will be appended for now.
    pub(crate) fn seal<D: Disk>(&mut self, files: &PartitionFiles<D>) -> io::Result<()> {
        self.append_time_entry();
        self.save_entries(files)?;
        self.save_indexes(files)?;
        self.save_aborted(files)?;
        self.trim(files)
    }

    /// Frees the space that this process or an earlier one has preallocated behind the end.
    pub(crate) fn release_reserved<D: Disk>(&self, files: &PartitionFiles<D>) {
        if self.bytes.max(self.reserved_bytes) >= RESERVED_FROM_BYTES
            && let Ok(file) = files.file(self.id(), FileKind::Log)
        {
            file.release_reserved();
        }
    }

    /// Writes the indexes to new files that `create` opens, and returns those for the caller to
    /// sync.
    pub(crate) fn write_indexes<F: DiskFile>(
        &mut self,
        create: impl Fn(FileKind) -> io::Result<F>,
    ) -> io::Result<Vec<F>> {
        self.append_time_entry();
        let newest = self.times.unsaved().last().map(|entry| entry.timestamp);
        self.saved_time = newest.unwrap_or(self.saved_time);
        let files = [
            write_new(&mut self.entries, || create(FileKind::Entries))?,
            write_new(&mut self.offsets, || create(FileKind::Offsets))?,
            write_new(&mut self.times, || create(FileKind::Times))?,
            write_new(&mut self.aborted, || create(FileKind::Aborted))?,
        ];
        Ok(files.into_iter().flatten().collect())
    }

    /// Trims stale bytes after the segment's end, left by a failed write, a crash or an earlier
    /// segment of the same name.
    pub(crate) fn trim<D: Disk>(&mut self, files: &PartitionFiles<D>) -> io::Result<()> {
        if !self.needs_trim {
            return Ok(());
        }
        trim_file(files, self.id(), FileKind::Log, self.bytes)?;
        let entries = EntryFile::<crate::index::EntryRecord>::bytes_of(self.entries.saved_count());
        trim_file(files, self.id(), FileKind::Entries, entries)?;
        let offsets = EntryFile::<crate::index::OffsetEntry>::bytes_of(self.offsets.saved_count());
        trim_file(files, self.id(), FileKind::Offsets, offsets)?;
        let times = EntryFile::<crate::index::TimeEntry>::bytes_of(self.times.saved_count());
        trim_file(files, self.id(), FileKind::Times, times)?;
        let aborted = EntryFile::<AbortedTxn>::bytes_of(self.aborted.saved_count());
        trim_file(files, self.id(), FileKind::Aborted, aborted)?;
        self.needs_trim = false;
        Ok(())
    }

    /// Truncates the segment in memory. The files are trimmed later.
    pub(crate) fn truncate<D: Disk>(
        &mut self,
        files: &PartitionFiles<D>,
        point: &TruncationPoint,
    ) -> io::Result<()> {
        let target = self.relative(point.next_offset);
        let id = self.id();
        // A replay may find zeros behind the point, if the power failed while the files grew again.
        let kept = self
            .offsets
            .partition_point(&|| files.file(id, FileKind::Offsets), |entry| {
                entry.relative < target && entry.position > 0
            })?;
        self.offsets.truncate(kept);

        let times = || files.file(id, FileKind::Times);
        let kept = self.times.partition_point(&times, |entry| {
            entry.relative < target && (entry.relative, entry.timestamp.0) != (0, 0)
        })?;
        self.times.truncate(kept);
        let saved = self.times.saved_count();
        self.saved_time = match saved.checked_sub(1) {
            Some(last) => self.times.get(last, &times)?.timestamp,
            None => Timestamp::NONE,
        };

        let kept = self
            .aborted
            .partition_point(&|| files.file(id, FileKind::Aborted), |aborted| {
                aborted.last < point.next_offset
            })?;
        // Damage may have misled the search, and no reader would miss a dropped entry.
        let first_dropped = self.read_aborted(files, kept, kept + 1);
        if !first_dropped
            .is_ok_and(|read| read.iter().all(|&(_, checked)| checked == Checked::Intact))
        {
            files.report_damage(id, FileKind::Aborted);
        }
        self.aborted.truncate(kept);
        self.aborted_verified = VerifiedRanges::default();

        let entries = point.index.0 + 1 - self.first_index.0;
        self.entries
            .truncate(u32::try_from(entries).expect("a segment has fewer than 2^32 entries"));

        self.bytes = point.position;
        self.opened_bytes = self.opened_bytes.min(point.position);
        self.next_offset = point.next_offset;
        self.since_index = 0;
        self.unsynced = true;
        self.needs_trim = true;
        self.latest_unknown = true;
        if self.bytes == 0 {
            self.first_timestamp = None;
        }
        Ok(())
    }

    /// Recomputes the maximum timestamp if a truncation invalidated it.
    pub(crate) fn recompute_max_timestamp<D: Disk>(
        &mut self,
        files: &PartitionFiles<D>,
    ) -> io::Result<()> {
        if !self.latest_unknown {
            return Ok(());
        }

        let (mut latest, from) = self.indexed_time(files, |_| true)?;
        if self.bytes > from {
            let mut scan = self.scan(files, from)?;
            while let Some(ScannedBatch { header, .. }) = scan.next()? {
                latest.observe(header.max_timestamp, header.last_offset());
            }
        }

        self.latest = latest;
        self.latest_unknown = false;
        Ok(())
    }

    /// The offset from which the maximum timestamp is recomputed after a truncation to `end`.
    pub(crate) fn max_timestamp_scan_start<D: Disk>(
        &self,
        files: &PartitionFiles<D>,
        end: Offset,
    ) -> io::Result<Offset> {
        let target = self.relative(end);
        let (latest, _) = self.indexed_time(files, |entry| entry.relative < target)?;
        Ok(latest.offset)
    }

    /// Marks all existing files as needing a sync.
    pub(crate) fn mark_unsynced(&mut self) {
        self.unsynced = true;
        self.has_new_files = true;
        self.entries.mark_unsynced();
        self.offsets.mark_unsynced();
        self.times.mark_unsynced();
        self.aborted.mark_unsynced();
    }

    /// Removes all files of the segment.
    pub(crate) fn remove<D: Disk>(files: &PartitionFiles<D>, id: SegmentId) -> io::Result<()> {
        for kind in FileKind::OF_SEGMENT {
            files.remove(id, kind)?;
        }
        Ok(())
    }
}

/// Writes the buffered entries. Returns whether that may have created the file.
fn save<D: Disk, E: FixedEntry>(
    entries: &mut EntryFile<E>,
    files: &PartitionFiles<D>,
    id: SegmentId,
    kind: FileKind,
) -> io::Result<bool> {
    if entries.unsaved().is_empty() {
        return Ok(false);
    }
    let is_new = entries.saved_count() == 0;
    entries.flush(&files.file_to_write(id, kind)?)?;
    Ok(is_new)
}

/// Writes a purely in-memory index to a new file; `None` if it is empty.
fn write_new<E: FixedEntry, F: DiskFile>(
    entries: &mut EntryFile<E>,
    create: impl FnOnce() -> io::Result<F>,
) -> io::Result<Option<F>> {
    if entries.unsaved().is_empty() {
        return Ok(None);
    }
    let file = create()?;
    entries.flush(&file)?;
    // Its caller syncs it.
    entries.take_unsynced();
    Ok(Some(file))
}

fn trim_file<D: Disk>(
    files: &PartitionFiles<D>,
    id: SegmentId,
    kind: FileKind,
    bytes: u64,
) -> io::Result<()> {
    match files.file(id, kind) {
        Ok(file) if file.len()? > bytes => file.set_len(bytes),
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
