//! The directories that hold RocksDB stores. They contain records of topics, so only their owner
//! may read them.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::{Error, Result};

const MODE: u32 = 0o700;
const SCRATCH_PREFIX: &str = "thalweg-flow-scratch-";

/// A directory that no other process uses.
pub struct Directory {
    /// The directory of the RocksDB database.
    pub path: PathBuf,
    _scratch: Option<TempDir>,
    _lock: File,
}

impl Directory {
    /// The first numbered subdirectory of a job's that no other process holds: a stalled
    /// predecessor must not block a takeover.
    pub(crate) fn slot(job: &Path) -> Result<Self> {
        DirBuilder::new()
            .recursive(true)
            .mode(MODE)
            .create(job)
            .map_err(Error::file("create the state directory", job))?;
        let mut number = 0;
        loop {
            if let Some(slot) = Self::lock_slot(job, number)? {
                return Ok(slot);
            }
            number += 1;
        }
    }

    fn lock_slot(job: &Path, number: usize) -> Result<Option<Self>> {
        let path = lock_path(job, number);
        let lock = File::create(&path).map_err(Error::file("create", &path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Some(Self {
                path: path.with_extension("db"),
                _scratch: None,
                _lock: lock,
            })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(cause)) => Err(Error::file("lock", &path)(cause)),
        }
    }

    /// A new directory under `TMPDIR`, which is deleted when it is dropped.
    pub fn scratch() -> Result<Self> {
        let parent = std::env::temp_dir();
        remove_abandoned(&parent);
        let scratch = tempfile::Builder::new()
            .prefix(SCRATCH_PREFIX)
            .permissions(Permissions::from_mode(MODE))
            .tempdir_in(&parent)
            .map_err(Error::file("create a directory in", &parent))?;
        let lock = File::open(&scratch)
            .and_then(|file| file.lock().map(|()| file))
            .map_err(Error::file("lock", scratch.path()))?;
        Ok(Self {
            path: scratch.path().to_owned(),
            _scratch: Some(scratch),
            _lock: lock,
        })
    }

    /// Deletes the store in it, if there is one.
    pub fn clear(&self) -> Result<()> {
        if self.path.exists() {
            fs::remove_dir_all(&self.path).map_err(Error::file("remove", &self.path))?;
        }
        Ok(())
    }
}

fn lock_path(job: &Path, number: usize) -> PathBuf {
    job.join(format!("{number}.lock"))
}

/// Deletes the stores of a job that no process uses. The lock files stay, since another process may
/// have opened them.
pub fn remove_stores(job: &Path) -> Result<()> {
    for number in (0..).take_while(|number| lock_path(job, *number).exists()) {
        if let Some(slot) = Directory::lock_slot(job, number)? {
            slot.clear()?;
        }
    }
    Ok(())
}

/// Removes the scratch stores of killed processes. A store has the file `CURRENT` only after its
/// process has locked it.
fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry
            .file_name()
            .to_string_lossy()
            .starts_with(SCRATCH_PREFIX)
            && path.join("CURRENT").exists()
            && File::open(&path).is_ok_and(|directory| directory.try_lock().is_ok())
        {
            // Another process may be removing it too.
            let _ = fs::remove_dir_all(path);
        }
    }
}
