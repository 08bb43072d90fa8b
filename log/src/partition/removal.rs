//! Deletes the files of a removed partition.

use std::io;
use std::path::{Path, PathBuf};

use super::PartitionLog;
use super::log::DirSync;
use crate::disk::Disk;

/// Suffix of a directory that is being deleted, as in Kafka. No log's directory ends with it.
const DELETE_SUFFIX: &str = "-delete";

/// Whether a directory is one whose removal was begun.
#[must_use]
pub fn is_marked_for_deletion(dir: &Path) -> bool {
    let name = dir.file_name().unwrap_or_default();
    name.to_string_lossy().ends_with(DELETE_SUFFIX)
}

fn deletion_path(dir: &Path) -> PathBuf {
    let mut name = dir.as_os_str().to_owned();
    name.push(DELETE_SUFFIX);
    name.into()
}

/// The deletion of a log's files. It can be slow, so it runs on a background thread.
#[derive(Debug)]
pub struct LogRemoval<D: Disk> {
    disk: D,
    dir: PathBuf,
}

impl<D: Disk> PartitionLog<D> {
    /// Closes the log and prepares its deletion; `None` if it never had files.
    #[must_use]
    pub fn removal(self) -> Option<LogRemoval<D>> {
        self.files.close_all();
        (self.dir_sync != DirSync::NoDirectory).then(|| LogRemoval {
            disk: self.files.disk().clone(),
            dir: self.files.dir().to_path_buf(),
        })
    }
}

impl<D: Disk> LogRemoval<D> {
    /// The deletion of an orphaned directory.
    #[must_use]
    pub fn new(disk: D, dir: PathBuf) -> Self {
        Self { disk, dir }
    }

    /// Renames the directory so that an interrupted deletion is recognized after a restart. If the
    /// rename fails, the directory is deleted under its old name.
    #[must_use]
    pub fn mark_for_deletion(self) -> Self {
        let renamed = deletion_path(&self.dir);
        match self.disk.rename(&self.dir, &renamed) {
            Ok(()) => Self {
                dir: renamed,
                ..self
            },
            Err(_not_renamed) => self,
        }
    }

    /// Deletes the directory and returns its path with the result. A missing directory is not an
    /// error.
    pub fn perform(self) -> (PathBuf, io::Result<()>) {
        let removed = match self.disk.remove_dir_all(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        (self.dir, removed)
    }

    /// The directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}
