//! Local files. Each is synced together with its directory before a commit can name it.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flow_connector_api::{Error, Result};
use tempfile::NamedTempFile;
use walkdir::WalkDir;

use super::Listed;

/// The path of a local file.
pub(super) struct File(pub(super) PathBuf);

fn parent(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn sync_parent(path: &Path) -> io::Result<()> {
    fs::File::open(parent(path))?.sync_all()
}

fn create_directory(path: &Path) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing = Vec::from_iter(path.ancestors().take_while(is_missing));
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(sync_parent)
}

impl File {
    fn error(&self, cause: &io::Error) -> Error {
        let message = format!("{}: {cause}", self.0.display());
        match cause.kind() {
            ErrorKind::StorageFull
            | ErrorKind::QuotaExceeded
            | ErrorKind::StaleNetworkFileHandle
            | ErrorKind::TimedOut => Error::Unavailable(message),
            _ => Error::Failed(message),
        }
    }

    fn attempt<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> Result<T> {
        operation().map_err(|cause| self.error(&cause))
    }

    fn if_found<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> Result<Option<T>> {
        match operation() {
            Ok(value) => Ok(Some(value)),
            Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(None),
            Err(cause) => Err(self.error(&cause)),
        }
    }

    pub(super) fn size(&self) -> Result<Option<u64>> {
        self.if_found(|| Ok(fs::metadata(&self.0)?.len()))
    }

    pub(super) fn read(&self, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        self.if_found(|| {
            let file = fs::File::open(&self.0)?;
            let size = file.metadata()?.len();
            let range = range.unwrap_or(0..size);
            if range.start > range.end || range.end > size {
                return Err(ErrorKind::UnexpectedEof.into());
            }

            let mut content = vec![0; (range.end - range.start) as usize];
            file.read_exact_at(&mut content, range.start)?;
            Ok(content.into())
        })
    }

    fn stage(&self, content: &[u8]) -> io::Result<NamedTempFile> {
        create_directory(parent(&self.0))?;
        // Other engines read the table, so only the umask limits access.
        let mut staged = tempfile::Builder::new()
            .permissions(fs::Permissions::from_mode(0o666))
            .tempfile_in(parent(&self.0))?;
        staged.write_all(content)?;
        staged.as_file().sync_all()?;
        Ok(staged)
    }

    /// Hadoop keeps a checksum beside each file that it writes, and refuses other content.
    fn delete_checksum(&self) -> Result<()> {
        let name = self.0.file_name().unwrap_or_default().display();
        let checksum = self.0.with_file_name(format!(".{name}.crc"));
        self.if_found(|| fs::remove_file(checksum)).map(drop)
    }

    pub(super) fn write(&self, content: &[u8]) -> Result<()> {
        self.delete_checksum()?;
        self.attempt(|| {
            self.stage(content)?.persist(&self.0)?;
            sync_parent(&self.0)
        })
    }

    pub(super) fn write_new(&self, content: &[u8]) -> Result<bool> {
        self.attempt(|| match self.stage(content)?.persist_noclobber(&self.0) {
            Ok(_) => sync_parent(&self.0).map(|()| true),
            Err(refusal) if refusal.error.kind() == ErrorKind::AlreadyExists => Ok(false),
            Err(refusal) => Err(refusal.error),
        })
    }

    pub(super) fn delete(&self) -> Result<()> {
        self.if_found(|| fs::remove_file(&self.0))?;
        self.delete_checksum()
    }

    /// `location` is that of this directory.
    pub(super) fn list(&self, location: &str) -> Result<Vec<Listed>> {
        let mut files = Vec::new();
        for entry in WalkDir::new(&self.0).min_depth(1) {
            let file = self.if_found(|| {
                let entry = entry?;
                let metadata = entry.metadata()?;
                let name = entry
                    .path()
                    .strip_prefix(&self.0)
                    .ok()
                    .and_then(Path::to_str);
                Ok(name.filter(|_| metadata.is_file()).map(|name| Listed {
                    location: format!("{location}/{name}"),
                    modified_ms: metadata.mtime() * 1000 + metadata.mtime_nsec() / 1_000_000,
                }))
            })?;
            files.extend(file.flatten());
        }
        Ok(files)
    }

    pub(super) fn writer(self) -> Result<Writer> {
        let handle = self.attempt(|| {
            create_directory(parent(&self.0))?;
            fs::File::create(&self.0)
        })?;
        Ok(Writer { file: self, handle })
    }
}

/// Writes a file piece by piece.
pub(super) struct Writer {
    file: File,
    handle: fs::File,
}

impl Writer {
    pub(super) fn write(&mut self, piece: &[u8]) -> Result<()> {
        self.file.attempt(|| self.handle.write_all(piece))
    }

    /// Returns the size of the file.
    pub(super) fn finish(&self) -> Result<u64> {
        self.file.attempt(|| {
            self.handle.sync_all()?;
            sync_parent(&self.file.0)?;
            Ok(self.handle.metadata()?.len())
        })
    }
}
