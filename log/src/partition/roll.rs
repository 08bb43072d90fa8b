//! Rolls the log: seals the active segment and starts a new one.

use std::io;
use std::path::Path;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Now, Timestamp, Uuid};

use super::append::{first_timestamp, span};
use super::log::DirSync;
use super::{AppendError, LogEntry, ObsoleteFile, PartitionLog};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::segment::{FileKind, Segment, SegmentId, Snapshot};

const METADATA_FILE: &str = "partition.metadata";
const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

/// How a new segment treats an existing file of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExistingFile {
    /// Its bytes are stale.
    Truncate,
    /// It may hold entries that are about to be replayed.
    Keep,
}

impl<D: Disk> PartitionLog<D> {
    /// Rolls if the active segment is too large or too old for the entry.
    pub(super) fn roll_for(
        &mut self,
        entry: &LogEntry<'_>,
        length: u64,
        now: Now,
    ) -> Result<(), AppendError> {
        let Some(active) = self.segments.last() else {
            return Ok(());
        };
        let (_, last) = span(entry.batches);
        let timestamp = first_timestamp(entry.batches);
        if active.is_full_for(length, last - active.base, &self.config)
            || active.is_old_for(timestamp, now.wall, &self.config)
        {
            self.begin_segment(ExistingFile::Truncate, now.wall)?;
        }
        Ok(())
    }

    /// Closes the active segment, if it holds anything; the next append begins another.
    ///
    /// # Errors
    /// The disk is full or failed; the log is as it was.
    pub fn force_roll(&mut self, now: Now) -> Result<(), AppendError> {
        match self.segments.last() {
            Some(active) if active.bytes > 0 => {
                self.begin_segment(ExistingFile::Truncate, now.wall)?;
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// The active segment, created if there is none. Trims any stale bytes after its end.
    pub(super) fn active(&mut self, now: Timestamp) -> io::Result<&Segment> {
        match self.segments.last_mut() {
            Some(active) => {
                active.trim(&self.files)?;
                if active.bytes == 0 {
                    self.mark_dir_dirty(); // Its file may not be there yet.
                }
            }
            None if self.defers_files
                && self.dir_sync == DirSync::NoDirectory
                && self.producers.is_empty() =>
            {
                let mut first = Segment::begin(self.next_offset, self.first_index(), now);
                first.snapshot = Snapshot::Empty;
                first.entries = std::mem::take(&mut self.segmentless_entries);
                self.segments.push(first);
                self.changed = true;
            }
            None => self.begin_segment(ExistingFile::Truncate, now)?,
        }
        Ok(self.segments.last().expect("a segment was begun"))
    }

    /// Begins a segment at the log's end and seals the one before.
    pub(super) fn begin_segment(
        &mut self,
        existing: ExistingFile,
        now: Timestamp,
    ) -> io::Result<()> {
        let base = self.next_offset;
        if defect::is_on(Defect::RollLosesWriteBehind) {
            self.write_behind.clear();
        }

        self.write_out()?;
        self.make_directory()?;
        let first_index = match self.segments.last_mut() {
            Some(active) => {
                active.seal(&self.files)?;
                active.release_reserved(&self.files);
                self.last.index.next()
            }
            None => self.before_first.index.next(),
        };
        // With `Keep`, the caller has checked that the file exists and has not written to it.
        if existing == ExistingFile::Truncate {
            let id = SegmentId::plain(base);
            let file = self.files.file_to_write(id, FileKind::Log)?;
            if file.len()? > 0 {
                file.set_len(0)?;
            } else {
                self.files.mark_clean(id, FileKind::Log); // Nothing was written.
            }
        }

        let mut segment = Segment::begin(base, first_index, now);
        segment.needs_trim = true; // Stale index files of the same name may exist.
        segment.unsynced = true;
        if existing == ExistingFile::Truncate {
            segment.trim(&self.files)?;
        }
        if self.producers_current {
            segment.snapshot = self.snapshot_at(base)?;
        }
        if existing == ExistingFile::Truncate {
            self.write_epochs()?; // With `Keep`, the epochs are not replayed yet.
        }
        if self.segments.is_empty() {
            segment.entries = std::mem::take(&mut self.segmentless_entries);
        }

        let obsolete = [
            ObsoleteFile::Segment(SegmentId::plain(base)),
            ObsoleteFile::Snapshot(base),
        ];
        self.obsolete.retain(|other| !obsolete.contains(other));
        self.segments.push(segment);
        self.mark_dir_dirty();
        self.changed = true;
        Ok(())
    }

    /// Whether the log has a segment, and [`Self::defer_files`] has left it without a directory.
    pub(super) fn lacks_directory(&self) -> bool {
        self.dir_sync == DirSync::NoDirectory && !self.segments.is_empty()
    }

    /// Creates the files that were deferred. Call before anything is written.
    pub(super) fn create_deferred_files(&mut self) -> io::Result<()> {
        let Some(first) = self.segments.first().filter(|_| self.lacks_directory()) else {
            return Ok(());
        };
        let id = first.id();
        self.make_directory()?;
        let created = self.files.file_to_write(id, FileKind::Log);
        let created = created.and_then(|_| self.write_epochs());
        if created.is_err() {
            self.dir_sync = DirSync::NoDirectory; // The next write tries again.
        }
        created
    }

    fn make_directory(&mut self) -> io::Result<()> {
        if self.dir_sync != DirSync::NoDirectory {
            return Ok(());
        }
        let disk = self.files.disk();
        disk.create_log_dir(self.files.dir())?;
        write_metadata(disk, self.files.dir(), self.files.topic())?;
        self.dir_sync = DirSync::NewDirectory;
        Ok(())
    }

    /// Writes `leader-epoch-checkpoint` for Kafka's tools. The manifest is the source of truth.
    pub(super) fn write_epochs(&self) -> io::Result<()> {
        let path = self.files.dir().join(EPOCHS_FILE);
        write_if_changed(self.files.disk(), &path, self.epochs.to_text().as_bytes())
    }

    /// Index of the first entry in the segment at `at`.
    pub(super) fn first_index_of(&self, at: usize) -> LogIndex {
        match self.segments.get(at) {
            Some(segment) => segment.first_index,
            None => self.last.index.next(),
        }
    }
}

/// Writes Kafka's `partition.metadata`, which holds the topic ID.
pub(crate) fn write_metadata<D: Disk>(disk: &D, dir: &Path, topic: Uuid) -> io::Result<()> {
    let text = format!("version: 0\ntopic_id: {topic}\n");
    write_if_changed(disk, &dir.join(METADATA_FILE), text.as_bytes())
}

/// Skips the write if the contents already match. Crash recovery visits these files for every
/// partition, and truncating one waits for the file system's journal.
fn write_if_changed<D: Disk>(disk: &D, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    let length = file.len()?;
    if usize::try_from(length) == Ok(bytes.len()) {
        let mut current = vec![0; bytes.len()];
        if file.read_exact_at(&mut current, 0).is_ok() && current == bytes {
            return Ok(());
        }
    }
    if length > 0 {
        file.set_len(0)?;
    }
    file.write_all_at(bytes, 0)
}
