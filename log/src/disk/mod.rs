//! The storage abstraction: [`Disk`] and [`DiskFile`], with real and simulated implementations.
//!
//! File access goes through these traits, so that tests can reach every state that a power cut can
//! leave behind.

pub mod cached_only;
mod log_dirs;
mod real;
pub mod sim;
mod sync_pool;
mod thresholds;

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

pub use log_dirs::LogDirs;
pub use real::{RealDisk, RealFile};
pub use sim::{SimDisk, SimFile};
pub use thresholds::Thresholds;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Read only; must exist.
    Read,
    /// Read only, bypassing the page cache so that other readers' pages stay cached; must exist.
    /// Alignment as for [`Self::DirectSync`].
    ReadDirect,
    /// Read and write; must exist.
    Write,
    /// Read and write; created if missing. The directory entry is durable only after `sync_dir`.
    Create,
    /// Read and write with `O_DIRECT`, durable after `sync_data`; otherwise like
    /// [`Self::DirectSync`].
    Direct,
    /// Read and write with `O_DIRECT | O_DSYNC`: each write is durable when it returns. Created if
    /// missing. Positions, lengths and buffer addresses are multiples of [`DIRECT_ALIGNMENT`]. The
    /// guarantee also holds on file systems without `O_DIRECT`.
    DirectSync,
}

/// Counts a disk's open files; clones share the count.
#[derive(Clone, Debug, Default)]
struct FileCount(Arc<AtomicUsize>);

/// One file in a [`FileCount`], until it is dropped.
#[derive(Debug)]
struct CountedFile(FileCount);

impl FileCount {
    fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn add(&self) -> Arc<CountedFile> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Arc::new(CountedFile(self.clone()))
    }
}

impl Drop for CountedFile {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Alignment required for direct I/O, in bytes.
pub const DIRECT_ALIGNMENT: usize = 4096;

/// Whether an operation lacked space, a descriptor or memory. It has damaged nothing, and may
/// succeed later.
#[must_use]
pub fn is_shortage(error: &io::Error) -> bool {
    use io::ErrorKind::{OutOfMemory, QuotaExceeded, StorageFull};

    [StorageFull, QuotaExceeded, OutOfMemory].contains(&error.kind())
        || is_out_of_descriptors(error)
}

/// Whether the process or the system has reached its limit of open files.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    use rustix::io::Errno;

    Errno::from_io_error(error).is_some_and(|errno| [Errno::MFILE, Errno::NFILE].contains(&errno))
}

/// A directory tree that can lose power.
///
/// Contract: a write is in the page cache when it returns and durable after `sync_data` of that
/// file returned `Ok`; a created, renamed or removed name is durable after `sync_dir` of its
/// directory returned `Ok`. After a failed sync nothing is known about the file's unsynced bytes,
/// and a later `Ok` does not bring them back: the caller must stop using the directory.
pub trait Disk: Clone + Debug {
    /// An open file; clones share it.
    type File: DiskFile;

    /// Opens a file.
    ///
    /// # Errors
    /// An I/O error; `NotFound` if the mode needs an existing file and there is none.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File>;

    /// Opens a file for [`DiskFile::read_up_to`], bypassing the page cache. Buffers and positions
    /// must be aligned to [`DIRECT_ALIGNMENT`].
    ///
    /// # Errors
    /// As [`Self::open`].
    fn open_uncached(&self, path: &Path) -> io::Result<Self::File> {
        self.open(path, OpenMode::Read)
    }

    /// Creates a directory and its parents.
    ///
    /// # Errors
    /// An I/O error.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Creates a partition's directory and its parents. It may be placed in another log directory,
    /// with a symlink at `path`.
    ///
    /// # Errors
    /// An I/O error.
    fn create_log_dir(&self, path: &Path) -> io::Result<()> {
        self.create_dir_all(path)
    }

    /// Renames a file or directory, replacing a file at the target.
    ///
    /// # Errors
    /// An I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Gives a file a second name.
    ///
    /// # Errors
    /// An I/O error; `Unsupported` if the disk has no hard links.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file.
    ///
    /// # Errors
    /// An I/O error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory and its contents.
    ///
    /// # Errors
    /// An I/O error.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Lists the names in a directory, sorted and without the directory's path.
    ///
    /// # Errors
    /// An I/O error.
    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>>;

    /// Makes the directory's entries durable.
    ///
    /// # Errors
    /// An I/O error.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Syncs `files` and then `dirs`.
    ///
    /// # Errors
    /// One sync failed. The state of the others is then unknown.
    fn sync_all(&self, files: &[Self::File], dirs: &[PathBuf]) -> io::Result<()> {
        files.iter().try_for_each(DiskFile::sync_data)?;
        dirs.iter().try_for_each(|dir| self.sync_dir(dir))
    }

    /// The thresholds of the logs on this disk.
    fn thresholds(&self) -> &Thresholds {
        &Thresholds::DEFAULT
    }

    /// The number of files that are open, in the file cache or anywhere else.
    fn open_files(&self) -> usize {
        0
    }

    /// Whether reads and writes must not keep further files open until another thread or a client
    /// is done with them. The last quarter of the descriptors is for checkpoints and appends.
    fn is_short_of_files(&self) -> bool {
        self.open_files() >= self.thresholds().files_max / 4 * 3
    }
}

/// An open file, usable from the thread that owns the shard and from its I/O threads.
#[expect(clippy::len_without_is_empty, reason = "a file is not a collection")]
pub trait DiskFile: Clone + Debug + Send + Sync + 'static {
    /// Fills `buffer` from `position`.
    ///
    /// # Errors
    /// An I/O error; `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()>;

    /// Reads from `position` until `buffer` is full or the file ends. Returns the bytes read.
    ///
    /// # Errors
    /// An I/O error.
    fn read_up_to(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let remaining = usize::try_from(self.len()?.saturating_sub(position));
        let length = buffer.len().min(remaining.unwrap_or(usize::MAX));
        if length > 0 {
            self.read_exact_at(&mut buffer[..length], position)?;
        }
        Ok(length)
    }

    /// Writes all of `bytes` at `position`, growing the file if needed.
    ///
    /// # Errors
    /// An I/O error. The write may be partial.
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;

    /// Writes all `pieces` contiguously from `position`, in as few calls as possible.
    ///
    /// # Errors
    /// As [`Self::write_all_at`].
    fn write_vectored_at(&self, pieces: &[io::IoSlice<'_>], position: u64) -> io::Result<()>;

    /// Truncates the file or extends it with zeros.
    ///
    /// # Errors
    /// An I/O error.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// Length in bytes.
    ///
    /// # Errors
    /// An I/O error.
    fn len(&self) -> io::Result<u64>;

    /// Hints that this range will be read soon, so that reads of several ranges overlap. Does not
    /// block and may do nothing.
    fn prefetch(&self, _position: u64, _bytes: usize) {}

    /// Starts write-back of this range, so that a later sync has little to do. Only a hint: a write
    /// error is reported by that sync.
    fn start_write_back(&self, _position: u64, _bytes: u64) {}

    /// Waits for the write-back that has started. An error is reported by the next sync.
    fn await_write_back(&self) {}

    /// Preallocates a range without changing the file's length. Only a hint.
    fn reserve(&self, _range: Range<u64>) {}

    /// Frees what was preallocated behind the file's end. Only a hint.
    fn release_reserved(&self) {}

    /// Hints that the page cache can drop this range, which is already synced.
    fn evict(&self, _position: u64, _bytes: u64) {}

    /// Makes the data and the length durable.
    ///
    /// # Errors
    /// An I/O error; see [`Disk`] for what a failure means.
    fn sync_data(&self) -> io::Result<()>;
}
