//! [`Disk`] implemented on the operating system's file system.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::OFlags;
use rustix::io::{Errno, pwritev, retry_on_intr};
use thalweg_platform::{Hint, SYNC_BATCH_MAX, SyncBatch, platform};

use super::sync_pool::SyncPool;
use super::{
    CountedFile, DIRECT_ALIGNMENT, Disk, DiskFile, FileCount, LogDirs, OpenMode, Thresholds,
    cached_only,
};
use crate::limits::WRITE_PIECES_MAX;

/// The operating system's files.
#[derive(Clone, Debug)]
pub struct RealDisk {
    log_dirs: Option<Arc<LogDirs>>,
    sync_pool: Arc<SyncPool>,
    forbids_io_uring: Arc<AtomicBool>,
    thresholds: Arc<Thresholds>,
    open_files: FileCount,
}

impl Default for RealDisk {
    fn default() -> Self {
        Self {
            log_dirs: None,
            sync_pool: Arc::default(),
            forbids_io_uring: Arc::default(),
            thresholds: Arc::new(Thresholds::of_process()),
            open_files: FileCount::default(),
        }
    }
}

impl RealDisk {
    /// A disk that spreads partitions over several log directories.
    #[must_use]
    pub fn with_log_dirs(log_dirs: LogDirs) -> Self {
        Self {
            log_dirs: Some(Arc::new(log_dirs)),
            ..Self::default()
        }
    }

    /// Sets [`Thresholds::producers_max`].
    #[must_use]
    pub fn with_producers_max(mut self, count: usize) -> Self {
        Arc::make_mut(&mut self.thresholds).producers_max = count;
        self
    }

    /// Makes this disk and its clones sync with threads instead of `io_uring`.
    pub fn forbid_io_uring(&self) {
        self.forbids_io_uring.store(true, Ordering::Relaxed);
    }

    /// Whether `io_uring` is permitted, and the kernel provides it.
    #[must_use]
    pub fn uses_io_uring(&self) -> bool {
        self.sync_batch().is_some()
    }

    fn sync_batch(&self) -> Option<SyncBatch> {
        let is_permitted = !self.forbids_io_uring.load(Ordering::Relaxed);
        is_permitted.then(|| platform().sync_batch())?
    }

    fn sync_files(&self, files: &[RealFile]) -> io::Result<()> {
        let mut distinct = Vec::from_iter(files);
        distinct.sort_unstable_by_key(|file| Arc::as_ptr(&file.failed_sync));
        distinct.dedup_by_key(|file| Arc::as_ptr(&file.failed_sync));
        for some in distinct.chunks(SYNC_BATCH_MAX) {
            if some.len() < 2 || !self.sync_in_ring(some)? {
                let some = Vec::from_iter(some.iter().copied().cloned());
                self.sync_pool.for_each(&some, DiskFile::sync_data)?;
            }
        }
        Ok(())
    }

    /// Syncs up to [`SYNC_BATCH_MAX`] files, which are distinct and in the order of their locks.
    /// Returns false if no ring is available.
    fn sync_in_ring(&self, files: &[&RealFile]) -> io::Result<bool> {
        let Some(sync) = self.sync_batch() else {
            return Ok(false);
        };
        let mut failures: Vec<_> = files.iter().map(|file| file.lock_failure()).collect();
        let descriptors: Vec<_> = files.iter().map(AsFd::as_fd).collect();
        let results = sync(&descriptors);
        for ((failure, file), result) in failures.iter_mut().zip(files).zip(results) {
            let result = result.unwrap_or_else(|| file.sync_once());
            **failure = failure.or(result.err());
        }
        let first = failures.iter().find_map(|failure| **failure);
        first.map_or(Ok(true), |errno| Err(errno.into()))
    }
}

/// An open file of the operating system.
#[derive(Clone, Debug)]
pub struct RealFile {
    file: Arc<File>,
    durability: Durability,
    /// The first sync error. The kernel reports it only once, to one of the threads that sync the
    /// descriptor.
    failed_sync: Arc<Mutex<Option<Errno>>>,
    _counted: Arc<CountedFile>,
}

/// When a write is on stable storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    /// After `sync_data`.
    OnSync,
    /// When the write returns.
    OnWrite,
}

impl Disk for RealDisk {
    type File = RealFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        let mut options = OpenOptions::new();
        options.read(true);
        let existing = |options: &OpenOptions, access| {
            cached_only::open(path, access)?.map_or_else(|| options.open(path), Ok)
        };
        let direct = |flags| platform().open_direct(path, flags);
        let (file, durability) = match mode {
            OpenMode::Read => (existing(&options, OFlags::RDONLY)?, Durability::OnSync),
            OpenMode::Write => (
                existing(options.write(true), OFlags::RDWR)?,
                Durability::OnSync,
            ),
            OpenMode::Create => {
                options.write(true).create(true).truncate(false);
                (options.open(path)?, Durability::OnSync)
            }
            OpenMode::ReadDirect => (direct(OFlags::RDONLY)?, Durability::OnSync),
            OpenMode::Direct => (direct(CREATE_READ_WRITE)?, Durability::OnSync),
            OpenMode::DirectSync => (direct(CREATE_READ_WRITE)?, Durability::OnWrite),
        };
        Ok(RealFile {
            file: Arc::new(file),
            durability,
            failed_sync: Arc::default(),
            _counted: self.open_files.add(),
        })
    }

    fn open_uncached(&self, path: &Path) -> io::Result<RealFile> {
        self.open(path, OpenMode::ReadDirect)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn create_log_dir(&self, path: &Path) -> io::Result<()> {
        if path.is_symlink() && !path.exists() {
            fs::remove_file(path)?; // Its target was in a log directory that is lost.
        }
        match &self.log_dirs {
            Some(log_dirs) => log_dirs.create_partition_dir(path),
            None => fs::create_dir_all(path),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let on_removed = |dir: &Path| {
            if let Some(log_dirs) = &self.log_dirs {
                log_dirs.on_removed(dir);
            }
        };
        if !path.symlink_metadata()?.is_symlink() {
            return fs::remove_dir_all(path).inspect(|()| on_removed(path));
        }
        let target = fs::read_link(path)?;
        match fs::remove_dir_all(&target) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => on_removed(&target),
        }
        fs::remove_file(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let mut names = fs::read_dir(path)?
            .map(|entry| entry.map(|entry| PathBuf::from(entry.file_name())))
            .collect::<io::Result<Vec<_>>>()?;
        names.sort();
        Ok(names)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        sync_dir(path)
    }

    fn sync_all(&self, files: &[RealFile], dirs: &[PathBuf]) -> io::Result<()> {
        self.sync_files(files)?;
        self.sync_pool.for_each(dirs, |dir| sync_dir(dir))
    }

    fn thresholds(&self) -> &Thresholds {
        &self.thresholds
    }

    fn open_files(&self) -> usize {
        self.open_files.get()
    }
}

fn sync_dir(path: &Path) -> io::Result<()> {
    match File::open(path) {
        // Syncing everything is slow, but needs no descriptor.
        Err(error) if super::is_out_of_descriptors(&error) => platform().sync_file_system(path),
        opened => opened?.sync_all(),
    }
}

const CREATE_READ_WRITE: OFlags = OFlags::CREATE.union(OFlags::RDWR);

impl RealFile {
    /// A thread holds this lock during every call that may consume the file's write error.
    fn lock_failure(&self) -> MutexGuard<'_, Option<Errno>> {
        (self.failed_sync.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    fn sync_once(&self) -> Result<(), Errno> {
        let synced = self.file.sync_data();
        synced.map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
    }

    /// Names the cause if the kernel has refused a direct read or write for its alignment.
    fn explain(&self, error: io::Error) -> io::Error {
        if error.kind() == io::ErrorKind::InvalidInput
            && let Some(sector) = platform().direct_alignment(&self.file)
            && sector > DIRECT_ALIGNMENT
        {
            let cause = format!(
                "the volume has sectors of {sector} bytes, but the journal writes blocks of {DIRECT_ALIGNMENT}; \
                 put log.dirs on a volume whose sectors are no larger"
            );
            return io::Error::new(error.kind(), cause);
        }
        error
    }

    /// Issues one write and returns the number of bytes written.
    fn write_once(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let pieces = &pieces[..pieces.len().min(WRITE_PIECES_MAX)];
        let written = match self.durability {
            Durability::OnSync => {
                retry_on_intr(|| pwritev(&*self.file, pieces, position)).map_err(io::Error::from)
            }
            Durability::OnWrite => platform().write_synced(&self.file, pieces, position),
        };
        let written = written.map_err(|error| self.explain(error))?;

        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        // Nothing is durable in a file without a name.
        if self.durability == Durability::OnWrite && platform().is_deleted(&self.file) {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "its file was deleted",
            ));
        }
        Ok(written)
    }
}

impl DiskFile for RealFile {
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        if cached_only::read(self, buffer, position)? {
            return Ok(());
        }
        let read = self.file.read_exact_at(buffer, position);
        read.map_err(|error| self.explain(error))
    }

    fn read_up_to(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        if cached_only::read(self, buffer, position)? {
            return Ok(buffer.len());
        }
        let mut filled = 0;
        // A direct read that ends inside a block has reached the end of the file.
        while filled < buffer.len() && filled.is_multiple_of(DIRECT_ALIGNMENT) {
            match self
                .file
                .read_at(&mut buffer[filled..], position + filled as u64)
            {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.explain(error)),
            }
        }
        Ok(filled)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_vectored_at(&[IoSlice::new(bytes)], position)
    }

    fn write_vectored_at(&self, pieces: &[IoSlice<'_>], mut position: u64) -> io::Result<()> {
        let total: usize = pieces.iter().map(|piece| piece.len()).sum();
        if total == 0 {
            return Ok(());
        }

        let mut written = self.write_once(pieces, position)?;
        if written == total {
            return Ok(());
        }
        // Resume after a short write: a signal, a full disk, or more pieces than one call accepts.
        let mut pieces = pieces.to_vec();
        let mut rest = pieces.as_mut_slice();
        loop {
            IoSlice::advance_slices(&mut rest, written);
            position += u64::try_from(written).expect("a length fits 64 bits");
            if rest.is_empty() {
                return Ok(());
            }
            written = self.write_once(rest, position)?;
        }
    }

    fn prefetch(&self, position: u64, bytes: usize) {
        platform().advise(self.as_fd(), Hint::Prefetch, position, bytes as u64);
    }

    fn start_write_back(&self, position: u64, bytes: u64) {
        platform().advise(self.as_fd(), Hint::WriteBack, position, bytes);
    }

    fn await_write_back(&self) {
        let mut failure = self.lock_failure();
        let error = platform().await_write_back(&self.file).err();
        *failure = failure.or(error);
    }

    fn reserve(&self, range: Range<u64>) {
        let bytes = range.end - range.start;
        platform().advise(self.as_fd(), Hint::Allocate, range.start, bytes);
    }

    fn release_reserved(&self) {
        // A truncation to the current length frees the blocks behind it.
        let _hint = self.len().and_then(|bytes| self.set_len(bytes));
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn evict(&self, position: u64, bytes: u64) {
        platform().advise(self.as_fd(), Hint::Evict, position, bytes);
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut failed = self.lock_failure();
        if failed.is_none() {
            *failed = self.sync_once().err();
        }
        failed.map_or(Ok(()), |errno| Err(errno.into()))
    }
}

impl RealFile {
    /// Reads from the page cache only.
    ///
    /// # Errors
    /// `WouldBlock` if the read would wait for the disk, or an I/O error.
    pub fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        platform().read_cached(&self.file, buffer, position)
    }
}

impl AsFd for RealFile {
    /// The descriptor, for calls that move bytes without copying them (`sendfile`).
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
