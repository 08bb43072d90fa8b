//! Spreads a node's partitions over several log directories.
//!
//! A partition stored outside the first directory has a symlink there, so all other code can treat
//! it as if it were in the first.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Directories that partitions are spread over.
#[derive(Debug)]
pub struct LogDirs {
    /// Each directory with its partition count. All partitions are reachable through the first.
    dirs: Mutex<Vec<(PathBuf, usize)>>,
    /// Logs whose names start with this prefix stay in the first directory.
    pinned_prefix: &'static str,
}

impl LogDirs {
    /// Takes each directory with its partition count. Logs whose names start with `pinned_prefix`
    /// stay in the first.
    #[must_use]
    pub fn new(
        first: (PathBuf, usize),
        additional: impl IntoIterator<Item = (PathBuf, usize)>,
        pinned_prefix: &'static str,
    ) -> Self {
        let dirs = std::iter::once(first).chain(additional).collect();
        Self {
            dirs: Mutex::new(dirs),
            pinned_prefix,
        }
    }

    fn dirs(&self) -> MutexGuard<'_, Vec<(PathBuf, usize)>> {
        self.dirs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a partition's directory in the log directory with the fewest partitions.
    pub(super) fn create_partition_dir(&self, path: &Path) -> io::Result<()> {
        if path.exists() {
            return Ok(());
        }

        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let candidate_count = if name.starts_with(self.pinned_prefix) {
            1
        } else {
            usize::MAX
        };
        let mut dirs = self.dirs();
        let log_dirs = dirs.iter_mut().take(candidate_count).enumerate();
        let Some((index, (log_dir, partition_count))) =
            log_dirs.min_by_key(|(index, (_, partition_count))| (*partition_count, *index))
        else {
            return fs::create_dir_all(path);
        };

        if index == 0 {
            fs::create_dir_all(path)?;
        } else {
            if let Some(parent) = path.parent() {
                fs::create_dir_all(parent)?;
            }
            let target = create_unique_dir(log_dir, path)?;
            File::open(&*log_dir)?.sync_all()?;
            symlink(target, path)?;
        }

        *partition_count += 1;
        Ok(())
    }

    /// Decrements the partition count of the log directory that contained `path`.
    pub(super) fn on_removed(&self, path: &Path) {
        let mut dirs = self.dirs();
        let log_dir = dirs
            .iter_mut()
            .find(|(log_dir, _)| path.starts_with(log_dir));
        if let Some((_, partition_count)) = log_dir {
            *partition_count = partition_count.saturating_sub(1);
        }
    }
}

/// Creates a directory named like `path`. Adds a numeric suffix if the name is taken, because a
/// stopped process may have left an orphaned directory.
fn create_unique_dir(log_dir: &Path, path: &Path) -> io::Result<PathBuf> {
    let name = path.file_name().unwrap_or_default();
    let mut target = log_dir.join(name);
    let mut number = 0_u32;
    loop {
        match fs::create_dir(&target) {
            Ok(()) => return Ok(target),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(error),
        }
        let mut numbered = name.to_owned();
        numbered.push(format!(".{number}"));
        target = log_dir.join(numbered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, RealDisk};

    #[test]
    fn partitions_are_spread_and_found_in_the_first_directory() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [first, second] = dirs.each_ref().map(|dir| dir.path().to_path_buf());
        let log_dirs = LogDirs::new((first.clone(), 0), [(second.clone(), 0)], "kept");
        let disk = RealDisk::with_log_dirs(log_dirs);
        // An orphaned directory is left alone.
        fs::create_dir(second.join("b-0")).unwrap();
        for name in ["a-0", "b-0", "waiting/c-0", "d-0"] {
            disk.create_log_dir(&first.join(name)).unwrap();
            disk.create_log_dir(&first.join(name)).unwrap();
            fs::write(first.join(name).join("file"), name).unwrap();
        }
        let names = |dir: &Path| -> Vec<String> {
            let names = disk.list(dir).unwrap().into_iter();
            names
                .map(|name| name.to_string_lossy().into_owned())
                .collect()
        };

        assert_eq!(names(&first), ["a-0", "b-0", "d-0", "waiting"]);
        assert_eq!(names(&second), ["b-0", "b-0.1", "d-0"]);
        assert_eq!(fs::read(second.join("b-0.1/file")).unwrap(), b"b-0");
        // Removing a symlink removes its target, even after a rename.
        disk.rename(&first.join("b-0"), &first.join("gone"))
            .unwrap();
        disk.remove_dir_all(&first.join("gone")).unwrap();
        assert_eq!(names(&first), ["a-0", "d-0", "waiting"]);
        assert_eq!(names(&second), ["b-0", "d-0"]);
        // The second directory now has fewer partitions.
        disk.create_log_dir(&first.join("e-0")).unwrap();
        assert_eq!(names(&second), ["b-0", "d-0", "e-0"]);
        // An interrupted removal can be completed.
        fs::remove_dir(second.join("e-0")).unwrap();
        disk.remove_dir_all(&first.join("e-0")).unwrap();
        assert_eq!(names(&first), ["a-0", "d-0", "waiting"]);
        // A lost directory is recreated.
        disk.create_log_dir(&first.join("f-0")).unwrap();
        fs::remove_dir(second.join("f-0")).unwrap();
        disk.create_log_dir(&first.join("f-0")).unwrap();
        assert!(first.join("f-0").is_dir());
        // Pinned logs stay in the first directory.
        for name in ["kept-0", "kept-1", "kept-2"] {
            disk.create_log_dir(&first.join(name)).unwrap();
            assert!(!first.join(name).is_symlink());
        }
    }
}
