//! A partition's directory, and access to its files through the file cache.

use std::io;
use std::path::{Path, PathBuf};

use thalweg_model::Uuid;

use crate::damage_reports::DamagedFiles;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::file_cache::{FileCache, FileKey, IoMode, LogNumber};
use crate::index::{checksums_path, is_absent};
use crate::segment::{FileKind, SegmentId};

/// The new content of a file until it is renamed. The next replacement reuses what a crash left.
const REPLACEMENT_FILE: &str = "replacement.tmp";

/// Opens and removes the files of one partition.
#[derive(Clone, Debug)]
pub struct PartitionFiles<D: Disk> {
    disk: D,
    dir: PathBuf,
    topic: Uuid,
    cache: FileCache<D>,
    number: LogNumber,
}

impl<D: Disk> PartitionFiles<D> {
    /// A handle for a partition of `topic` in `dir`. Does no I/O.
    #[must_use]
    pub fn new(disk: D, dir: PathBuf, topic: Uuid, cache: &FileCache<D>) -> Self {
        Self {
            disk,
            dir,
            topic,
            cache: cache.clone(),
            number: cache.next_log_number(),
        }
    }

    /// The directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The topic's id, which is written beside the data.
    #[must_use]
    pub fn topic(&self) -> Uuid {
        self.topic
    }

    pub(crate) fn disk(&self) -> &D {
        &self.disk
    }

    pub(crate) fn path(&self, segment: SegmentId, kind: FileKind) -> PathBuf {
        segment.path(&self.dir, kind)
    }

    fn open(&self, segment: SegmentId, kind: FileKind, mode: OpenMode) -> io::Result<D::File> {
        let key = self.key(segment, kind, IoMode::Cached);
        let opened = self.cache.get(key, mode, &self.disk, || {
            self.path(segment, kind).into_boxed_path()
        });
        opened.map_err(|error| {
            // Add the path, which the operating system's error lacks.
            if error.kind() != io::ErrorKind::NotFound {
                return error;
            }
            let message = format!("{}: {error}", self.path(segment, kind).display());
            io::Error::new(io::ErrorKind::NotFound, message)
        })
    }

    fn key(&self, segment: SegmentId, kind: FileKind, io_mode: IoMode) -> FileKey {
        FileKey {
            log: self.number,
            segment,
            kind,
            io_mode,
        }
    }

    /// A file to read.
    pub(crate) fn file(&self, segment: SegmentId, kind: FileKind) -> io::Result<D::File> {
        self.open(segment, kind, OpenMode::Read)
    }

    /// Opens a file for writing, creating it if missing.
    pub(crate) fn file_to_write(&self, segment: SegmentId, kind: FileKind) -> io::Result<D::File> {
        self.open(segment, kind, OpenMode::Create)
    }

    /// Opens the checksums of a segment's aborted transactions. That file is never synced.
    pub(crate) fn checksums(&self, segment: SegmentId, mode: OpenMode) -> io::Result<D::File> {
        let key = self.key(segment, FileKind::Aborted, IoMode::Checksums);
        let path = || checksums_path(&self.dir, segment).into_boxed_path();
        let file = self.cache.get(key, mode, &self.disk, path)?;
        self.cache.mark_clean(key);
        Ok(file)
    }

    /// Requests that a derived file be rebuilt. Returns the error for a caller that needs it.
    pub(crate) fn report_damage(&self, segment: SegmentId, kind: FileKind) -> io::Error {
        self.cache.damage().add((self.number, segment, kind));
        let message = format!("{} is damaged", self.path(segment, kind).display());
        io::Error::new(io::ErrorKind::InvalidData, message)
    }

    /// Reports a derived file if this read of it shows that it is missing, short or corrupt.
    pub(crate) fn check_read<T>(
        &self,
        segment: SegmentId,
        kind: FileKind,
        read: io::Result<T>,
    ) -> io::Result<T> {
        if read.as_ref().is_err_and(is_absent) {
            self.report_damage(segment, kind);
        }
        read
    }

    /// Whether a file was reported and is not rebuilt yet.
    pub(crate) fn is_reported(&self, segment: SegmentId, kind: FileKind) -> bool {
        self.cache.damage().contains((self.number, segment, kind))
    }

    /// Takes the report about a file, for a caller that rebuilds it.
    pub(crate) fn take_report(&self, segment: SegmentId, kind: FileKind) -> bool {
        self.cache.damage().remove((self.number, segment, kind))
    }

    /// The damaged files that belong to this partition, oldest first.
    pub(crate) fn own(&self, damaged: &DamagedFiles) -> Vec<(SegmentId, FileKind)> {
        damaged.of(self.number).collect()
    }

    /// Records the result of rebuilding a file, for the operator.
    pub(crate) fn report_rebuild(
        &self,
        segment: SegmentId,
        kind: FileKind,
        result: io::Result<()>,
    ) {
        let file = (self.number, segment, kind);
        self.cache
            .damage()
            .add_outcome(file, self.path(segment, kind), result);
    }

    /// Lets the cache close a file without syncing it.
    pub(crate) fn mark_clean(&self, segment: SegmentId, kind: FileKind) {
        self.cache
            .mark_clean(self.key(segment, kind, IoMode::Cached));
    }

    /// Reads a small file without keeping it open. A missing file counts as empty.
    pub(crate) fn read_all(&self, segment: SegmentId, kind: FileKind) -> io::Result<Vec<u8>> {
        let file = match self.disk.open(&self.path(segment, kind), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => opened?,
        };
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Replaces a file, so that a power loss leaves either its old or its new content. Waits for
    /// the disk. The new content is durable once the directory is synced.
    pub(crate) fn replace(
        &self,
        segment: SegmentId,
        kind: FileKind,
        bytes: &[u8],
    ) -> io::Result<()> {
        let path = self.path(segment, kind);
        let temporary = path.with_file_name(REPLACEMENT_FILE);
        // A leftover is unlinked and not truncated, in case a crash left it with both names.
        let _absent = self.disk.remove_file(&temporary);
        let file = self.disk.open(&temporary, OpenMode::Create)?;
        file.write_all_at(bytes, 0)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_data()?;
        self.disk.rename(&temporary, &path)?;
        self.close(segment, kind);
        Ok(())
    }

    /// Closes and removes a file. A missing file is not an error.
    pub(crate) fn remove(&self, segment: SegmentId, kind: FileKind) -> io::Result<()> {
        self.close(segment, kind);
        if kind == FileKind::Aborted {
            let _absent = self.disk.remove_file(&checksums_path(&self.dir, segment));
        }
        match self.disk.remove_file(&self.path(segment, kind)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(crate) fn close(&self, segment: SegmentId, kind: FileKind) {
        for io_mode in [IoMode::Cached, IoMode::Checksums] {
            self.cache.close(self.key(segment, kind, io_mode));
        }
    }

    /// Closes all files of the partition.
    pub(crate) fn close_all(&self) {
        self.cache.close_log(self.number);
    }
}
