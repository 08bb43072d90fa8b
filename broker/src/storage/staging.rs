//! The target directory of an import. It becomes a data directory only once it is complete.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use thalweg_model::{BrokerId, Uuid};
use thalweg_platform::platform;

use super::data_dir::{DataDirError, LOCK, failure, lock, restrict_permissions, write_identity};

/// The marker of an incomplete directory.
const UNFINISHED: &str = "import.unfinished";

/// Entries that a file system or a node creates in an otherwise empty directory.
const NO_DATA: &[&str] = &[LOCK, "lost+found"];

/// A directory that only this process uses, and that no node opens.
#[derive(Debug)]
pub(crate) struct StagingDir {
    path: PathBuf,
    /// Held as long as the directory is filled.
    _lock: File,
}

/// Whether an import into the directory was started and not finished.
pub(super) fn is_unfinished(path: &Path) -> bool {
    path.join(UNFINISHED).exists()
}

impl StagingDir {
    /// Locks an empty directory, creating it if needed. An unfinished import in it is cleared.
    pub(crate) fn begin(path: &Path) -> Result<Self, DataDirError> {
        let path = std::path::absolute(path).map_err(|cause| failure(path, cause))?;
        let failed = |cause| failure(&path, cause);
        fs::create_dir_all(&path).map_err(failed)?;
        if !is_unfinished(&path) && content(&path).map_err(failed)?.next().is_some() {
            return Err(DataDirError::NotEmpty(path.display().to_string()));
        }
        let lock = lock(&path)?;
        let marked = File::create(path.join(UNFINISHED)).and_then(|file| file.sync_all());
        marked
            .and_then(|()| sync_dir(&path))
            .and_then(|()| clear(&path))
            .map_err(failed)?;
        restrict_permissions(&path);
        Ok(Self { path, _lock: lock })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes the directory's contents durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        // One call for all files: there may be many thousands.
        platform().sync_file_system(&self.path)
    }

    /// Makes it the data directory of a node.
    pub(crate) fn finish(self, node: BrokerId, cluster_id: &str, id: Uuid) -> io::Result<()> {
        write_identity(&self.path, node, Some(cluster_id), None, id)?;
        fs::remove_file(self.path.join(UNFINISHED))?;
        sync_dir(&self.path)
    }

    /// Leaves the directory as empty as it was.
    pub(crate) fn discard(self) -> io::Result<()> {
        clear(&self.path)?;
        fs::remove_file(self.path.join(UNFINISHED))
    }
}

/// The entries of a directory that may be data.
fn content(path: &Path) -> io::Result<impl Iterator<Item = PathBuf>> {
    let entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    let is_data = |path: &PathBuf| {
        let name = path.file_name().and_then(OsStr::to_str);
        !name.is_some_and(|name| NO_DATA.contains(&name) || name == UNFINISHED)
    };
    Ok(entries
        .into_iter()
        .map(|entry| entry.path())
        .filter(is_data))
}

fn clear(path: &Path) -> io::Result<()> {
    for path in content(path)? {
        if path.is_dir() && !path.is_symlink() {
            fs::remove_dir_all(path)?;
        } else {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::super::data_dir::refuse_foreign;
    use super::*;

    #[test]
    fn unfinished_import_restarts_and_finished_one_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new");
        let first = StagingDir::begin(&path).unwrap();
        assert!(matches!(
            StagingDir::begin(&path),
            Err(DataDirError::Locked(_))
        ));

        fs::create_dir(path.join("orders-0")).unwrap();
        drop(first);
        // A node neither opens it nor mistakes it for another broker's data.
        assert!(matches!(
            refuse_foreign(&path),
            Err(DataDirError::Unfinished(_))
        ));

        let second = StagingDir::begin(&path).unwrap();
        assert!(!path.join("orders-0").exists());
        fs::write(path.join("manifest"), "x").unwrap();
        second.sync().unwrap();
        second
            .finish(BrokerId(5), "c", Uuid::from_bytes([1; 16]))
            .unwrap();

        assert!(refuse_foreign(&path).is_ok());
        assert!(matches!(
            StagingDir::begin(&path),
            Err(DataDirError::NotEmpty(_))
        ));
        assert!(path.join("manifest").exists(), "nothing is lost");
    }

    #[test]
    fn discard_leaves_an_empty_directory() {
        let dir = tempfile::tempdir().unwrap();
        let staging = StagingDir::begin(dir.path()).unwrap();
        fs::write(dir.path().join("x"), "x").unwrap();
        staging.discard().unwrap();
        assert_eq!(content(dir.path()).unwrap().count(), 0);
        assert!(refuse_foreign(dir.path()).is_ok());
    }
}
