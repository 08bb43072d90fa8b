//! Whether the files of a log that was just opened are still there. Their content is checked when
//! it is read: see `verify`.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::PartitionLog;
use crate::disk::{Disk, DiskFile};
use crate::segment::FileKind;

impl<D: Disk> PartitionLog<D> {
    /// Checks that the segment which takes the appends has its file, if anything was written to it.
    ///
    /// # Errors
    /// `NotFound` if it has not; any other if the disk fails.
    pub fn check_active_file(&self) -> io::Result<()> {
        match self.segments.last() {
            Some(active) if active.bytes > self.write_behind.bytes => {
                self.files.file(active.id(), FileKind::Log).map(drop)
            }
            // The next write creates the file, but not its directory.
            Some(_) => self.files.disk().list(self.files.dir()).map(drop),
            None => Ok(()),
        }
    }

    /// The path that must exist for the log to keep its latest appends.
    #[must_use]
    pub fn active_path(&self) -> Option<PathBuf> {
        let active = self.segments.last();
        let active = active.filter(|active| active.bytes > 0 && !self.lacks_directory())?;
        // A segment whose batches are all buffered may have no file yet.
        Some(if active.bytes > self.write_behind.bytes {
            self.files.path(active.id(), FileKind::Log)
        } else {
            self.files.dir().to_path_buf()
        })
    }

    /// Checks that every segment has its file, and that the newest is not too short. Reads no
    /// batch.
    ///
    /// # Errors
    /// `NotFound` or `UnexpectedEof` if that is not so; any other if the disk fails.
    pub fn check_files(&self) -> io::Result<()> {
        match self.missing_older_file()? {
            Some(path) => Err(missing_error(&path)),
            None => Ok(()),
        }
    }

    /// As [`Self::check_files`], but returns the first file before the newest that is missing.
    ///
    /// # Errors
    /// The newest is missing or too short, or the disk fails.
    pub fn missing_older_file(&self) -> io::Result<Option<PathBuf>> {
        let mut buffered = self.write_behind.bytes;
        let written = self.segments.iter().rev().filter_map(|segment| {
            let bytes = segment.bytes.saturating_sub(std::mem::take(&mut buffered));
            (bytes > 0).then_some((segment.id(), bytes))
        });
        let written: Vec<_> = written.collect();
        let Some(&(newest, bytes)) = written.first() else {
            return self.check_active_file().map(|()| None);
        };
        // Compacted segments are in folders of their own.
        let paths = written
            .iter()
            .map(|&(id, _)| self.files.path(id, FileKind::Log));
        let mut missing: BTreeSet<_> = paths.collect();
        let folders = missing.iter().filter_map(|path| path.parent());
        for folder in folders.map(Path::to_path_buf).collect::<BTreeSet<_>>() {
            match self.files.disk().list(&folder) {
                Ok(names) => {
                    for name in names {
                        missing.remove(&folder.join(name));
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }

        let path = self.files.path(newest, FileKind::Log);
        if missing.contains(&path) {
            return Err(missing_error(&path));
        }

        let length = self.files.file(newest, FileKind::Log)?.len()?;
        if length < bytes {
            let message = format!("{} has {length} of {bytes} bytes", path.display());
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, message));
        }
        Ok(missing.pop_first())
    }
}

fn missing_error(path: &Path) -> io::Error {
    let message = format!("{} is missing", path.display());
    io::Error::new(io::ErrorKind::NotFound, message)
}
