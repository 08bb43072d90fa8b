//! Checks the derived files of a segment without reading its batches, and reports damaged ones.

use std::io;

use thalweg_model::Offset;

use super::PartitionLog;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::index::{
    AbortedTxn, Checked, EntryFile, EntryRecord, FixedEntry, OffsetEntry, TimeEntry, check_aborted,
    checksums_path, is_absent,
};
use crate::partition_files::PartitionFiles;
use crate::producers::ProducerStates;
use crate::segment::{FileKind, SegmentState};

/// Index entries read at a time: at most 176 KiB.
const ENTRIES_PER_READ: u32 = 4_096;

/// A check of one segment, for a thread that may wait for the disk. If the log changes meanwhile, a
/// wrong report only causes a needless rebuild.
#[derive(Debug)]
pub struct DerivedFileCheck<D: Disk> {
    files: PartitionFiles<D>,
    segment: SegmentState,
}

impl<D: Disk> PartitionLog<D> {
    /// Prepares the check of the first segment whose base offset is at least `from`.
    #[must_use]
    pub fn check_derived_files(&self, from: Offset) -> Option<DerivedFileCheck<D>> {
        let at = self.segments.partition_point(|segment| segment.base < from);
        Some(DerivedFileCheck::new(
            &self.files,
            self.segments.get(at)?.state(),
        ))
    }
}

impl<D: Disk> DerivedFileCheck<D> {
    pub(super) fn new(files: &PartitionFiles<D>, segment: SegmentState) -> Self {
        let files = files.clone();
        Self { files, segment }
    }

    /// The offset from which to look for the next segment.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.segment.base.next()
    }

    /// Checks all derived files, and returns about how many bytes it has read.
    #[must_use]
    pub fn perform(&self) -> u64 {
        let derived = FileKind::OF_SEGMENT
            .into_iter()
            .filter(|&kind| kind != FileKind::Log);
        // The next check meets any error again that is not damage.
        let intact = derived.filter(|&kind| self.check(kind).is_ok());
        intact
            .filter_map(|kind| self.segment.file_bytes(kind))
            .sum()
    }

    /// Checks the files on whose content compaction relies.
    pub(super) fn check_before_compaction(&self) -> io::Result<()> {
        let aborted = self.check(FileKind::Aborted);
        if self.segment.compacted.is_some() {
            self.check(FileKind::Entries)?;
        }
        aborted
    }

    /// Checks a small file in full, and a large one by its length.
    pub(super) fn check_before_copy(&self, kind: FileKind) -> io::Result<()> {
        match kind {
            FileKind::Log => Ok(()),
            FileKind::Aborted | FileKind::Snapshot => self.check(kind),
            FileKind::Offsets | FileKind::Times | FileKind::Entries => {
                let length = self.open(kind).and_then(|file| file.len());
                self.judge(
                    kind,
                    length.map(|length| Some(length) >= self.segment.file_bytes(kind)),
                )
            }
        }
    }

    fn check(&self, kind: FileKind) -> io::Result<()> {
        self.judge(kind, self.is_intact(kind))
    }

    fn judge(&self, kind: FileKind, is_intact: io::Result<bool>) -> io::Result<()> {
        match is_intact {
            Ok(true) => Ok(()),
            Err(error) if !is_absent(&error) => Err(error),
            Ok(false) | Err(_) => Err(self.files.report_damage(self.segment.id(), kind)),
        }
    }

    /// The cache of open files would not notice that one was deleted.
    fn open(&self, kind: FileKind) -> io::Result<D::File> {
        let path = self.files.path(self.segment.id(), kind);
        self.files.disk().open(&path, OpenMode::Read)
    }

    pub(super) fn is_intact(&self, kind: FileKind) -> io::Result<bool> {
        let segment = &self.segment;
        let is_inside = |relative| i64::from(relative) < segment.next_offset - segment.base;
        match kind {
            FileKind::Log => Ok(true),
            FileKind::Snapshot => Ok(!segment.has_snapshot
                || ProducerStates::from_snapshot(&self.files.read_all(segment.id(), kind)?)
                    .is_ok()),
            // Each record has a checksum, which reading it verifies.
            FileKind::Entries => self.all(kind, segment.entries, |_, _: &[EntryRecord]| Ok(true)),
            FileKind::Offsets => self.all(kind, segment.offsets, |_, entries: &[OffsetEntry]| {
                let fits = |entry: &OffsetEntry| {
                    is_inside(entry.relative) && (1..segment.bytes).contains(&entry.position.into())
                };
                Ok(entries.iter().all(fits)
                    && entries
                        .is_sorted_by(|a, b| a.relative < b.relative && a.position < b.position))
            }),
            FileKind::Times => self.all(kind, segment.times, |_, entries: &[TimeEntry]| {
                let fits = |entry: &TimeEntry| {
                    is_inside(entry.relative) && entry.timestamp <= segment.max_timestamp
                };
                Ok(entries.iter().all(fits)
                    && entries
                        .is_sorted_by(|a, b| a.relative < b.relative && a.timestamp < b.timestamp))
            }),
            FileKind::Aborted => self.all(kind, segment.aborted, |from, entries: &[AbortedTxn]| {
                let path = checksums_path(self.files.dir(), segment.id());
                let checksums = self.files.disk().open(&path, OpenMode::Read);
                let offsets = segment.base..segment.next_offset;
                Ok(entries.is_sorted_by(|a, b| a.last < b.last)
                    && !check_aborted(checksums, from, entries, &offsets)?
                        .contains(&Checked::Damaged))
            }),
        }
    }

    /// Whether `are_right` holds for all runs of entries, each given with its first number.
    fn all<E: FixedEntry>(
        &self,
        kind: FileKind,
        count: u32,
        are_right: impl Fn(u32, &[E]) -> io::Result<bool>,
    ) -> io::Result<bool> {
        let index = EntryFile::saved(count);
        for from in (0..count).step_by(ENTRIES_PER_READ as usize) {
            // Runs overlap by one entry, so that their order is checked too.
            let entries = index.range(from, from + ENTRIES_PER_READ + 1, &|| self.open(kind))?;
            if !are_right(from, &entries)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
