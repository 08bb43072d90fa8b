//! [`Disk`] implemented on the operating system's file system.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::{
    Advice, AtFlags, FallocateFlags, Mode, OFlags, StatxFlags, fadvise, fallocate, fdatasync, statx,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev, pwritev2, retry_on_intr};

use super::sync_pool::SyncPool;
use super::sync_ring::SyncRings;
use super::{
    CountedFile, DIRECT_ALIGNMENT, Disk, DiskFile, FileCount, LogDirs, OpenMode, Thresholds,
    cached_only,
};
use crate::limits::{RING_SYNCS_MAX, WRITE_PIECES_MAX};

/// The operating system's files.
#[derive(Clone, Debug)]
pub struct RealDisk {
    log_dirs: Option<Arc<LogDirs>>,
    sync_pool: Arc<SyncPool>,
    sync_rings: Arc<SyncRings>,
    thresholds: Arc<Thresholds>,
    open_files: FileCount,
}

impl Default for RealDisk {
    fn default() -> Self {
        Self {
            log_dirs: None,
            sync_pool: Arc::default(),
            sync_rings: Arc::default(),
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

    #[doc(hidden)]
    pub fn spread(log_dirs: LogDirs) -> Self {
        Self::with_log_dirs(log_dirs)
    }

    /// Sets [`Thresholds::producers_max`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_producers_max(mut self, count: usize) -> Self {
        Arc::make_mut(&mut self.thresholds).producers_max = count;
        self
    }

    /// Makes this disk and its clones sync with threads instead of `io_uring`.
    #[doc(hidden)]
    pub fn forbid_io_uring(&self) {
        self.sync_rings.forbid();
    }

    /// Whether `io_uring` is permitted, and the kernel provides it.
    #[doc(hidden)]
    #[must_use]
    pub fn uses_io_uring(&self) -> bool {
        self.sync_rings.take().is_some()
    }

    fn sync_files(&self, files: &[RealFile]) -> io::Result<()> {
        let mut distinct = Vec::from_iter(files);
        distinct.sort_unstable_by_key(|file| Arc::as_ptr(&file.failed_sync));
        distinct.dedup_by_key(|file| Arc::as_ptr(&file.failed_sync));
        for some in distinct.chunks(RING_SYNCS_MAX) {
            if some.len() < 2 || !self.sync_in_ring(some)? {
                let some = Vec::from_iter(some.iter().copied().cloned());
                self.sync_pool.for_each(&some, DiskFile::sync_data)?;
            }
        }
        Ok(())
    }

    /// Syncs up to [`RING_SYNCS_MAX`] files, which are distinct and in the order of their locks.
    /// Returns false if no ring is available.
    fn sync_in_ring(&self, files: &[&RealFile]) -> io::Result<bool> {
        let Some(ring) = self.sync_rings.take() else {
            return Ok(false);
        };
        let mut failures: Vec<_> = files.iter().map(|file| file.lock_failure()).collect();
        let descriptors: Vec<_> = files.iter().map(AsFd::as_fd).collect();
        let results = self.sync_rings.sync(ring, &descriptors);
        for ((failure, file), result) in failures.iter_mut().zip(descriptors).zip(results) {
            let result = result.unwrap_or_else(|| retry_on_intr(|| fdatasync(file)));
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
            OpenMode::ReadDirect => (open_direct(path, OFlags::RDONLY)?, Durability::OnSync),
            OpenMode::Direct => (open_direct(path, CREATE_READ_WRITE)?, Durability::OnSync),
            OpenMode::DirectSync => (open_direct(path, CREATE_READ_WRITE)?, Durability::OnWrite),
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
        Err(error) if super::is_out_of_descriptors(&error) => {
            rustix::fs::sync();
            Ok(())
        }
        opened => opened?.sync_all(),
    }
}

const CREATE_READ_WRITE: OFlags = OFlags::CREATE.union(OFlags::RDWR);

/// Opens with `O_DIRECT`, or without it where unsupported, as on some in-memory file systems.
fn open_direct(path: &Path, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::CLOEXEC;
    let open = |flags| retry_on_intr(|| rustix::fs::open(path, flags, Mode::from_raw_mode(0o644)));
    match open(flags | OFlags::DIRECT) {
        Err(Errno::INVAL) => Ok(File::from(open(flags)?)),
        opened => Ok(File::from(opened?)),
    }
}

impl RealFile {
    /// A thread holds this lock during every call that may consume the file's write error.
    fn lock_failure(&self) -> MutexGuard<'_, Option<Errno>> {
        (self.failed_sync.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `sync_file_range`. A length of 0 means the rest of the file.
    #[expect(unsafe_code, reason = "no dependency wraps this system call")]
    fn sync_range(&self, position: i64, bytes: i64, flags: libc::c_uint) -> io::Result<()> {
        // SAFETY: The call takes no pointer, and `self.file` keeps the descriptor open.
        match unsafe { libc::sync_file_range(self.file.as_raw_fd(), position, bytes, flags) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Issues one write and returns the number of bytes written.
    ///
    /// `O_DSYNC` is requested per write. With this library the `open` flag would be `O_SYNC`, which
    /// also commits the file's timestamps.
    fn write_once(&self, pieces: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let pieces = &pieces[..pieces.len().min(WRITE_PIECES_MAX)];
        let write_unsynced = || retry_on_intr(|| pwritev(&*self.file, pieces, position));
        let written = match self.durability {
            Durability::OnSync => write_unsynced()?,
            Durability::OnWrite => {
                let write = || pwritev2(&*self.file, pieces, position, ReadWriteFlags::DSYNC);
                match retry_on_intr(write) {
                    Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                        let written = write_unsynced()?;
                        self.file.sync_data()?;
                        written
                    }
                    written => written?,
                }
            }
        };

        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        if self.durability == Durability::OnWrite && self.is_deleted() {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "its file was deleted",
            ));
        }
        Ok(written)
    }

    /// Whether the file has no name left, so that nothing written to it is durable. Requesting its
    /// timestamps too would make the kernel update them on every write.
    fn is_deleted(&self) -> bool {
        let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
        statx(&*self.file, "", flags, StatxFlags::NLINK).is_ok_and(|found| {
            found.stx_mask & StatxFlags::NLINK.bits() != 0 && found.stx_nlink == 0
        })
    }
}

impl DiskFile for RealFile {
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        if cached_only::read(self, buffer, position)? {
            return Ok(());
        }
        self.file.read_exact_at(buffer, position)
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
                Err(error) => return Err(error),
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
        let length = u64::try_from(bytes).ok().and_then(NonZeroU64::new);
        // A failed hint does not affect reads.
        let _hint = fadvise(&*self.file, position, length, Advice::WillNeed);
    }

    fn start_write_back(&self, position: u64, bytes: u64) {
        if let (Ok(position), Ok(bytes @ 1..)) = (i64::try_from(position), i64::try_from(bytes)) {
            // Without a `WAIT` flag, the call does not consume a write error.
            let _hint = self.sync_range(position, bytes, libc::SYNC_FILE_RANGE_WRITE);
        }
    }

    fn await_write_back(&self) {
        let mut failure = self.lock_failure();
        let waited = self.sync_range(0, 0, libc::SYNC_FILE_RANGE_WAIT_BEFORE);
        // A sandbox may lack or refuse the call, which says nothing about the file.
        let not_run = [Errno::NOSYS, Errno::PERM, Errno::INVAL, Errno::OPNOTSUPP];
        let errno = waited.err().and_then(|error| Errno::from_io_error(&error));
        *failure = failure.or(errno.filter(|errno| !not_run.contains(errno)));
    }

    fn reserve(&self, range: Range<u64>) {
        let bytes = range.end - range.start;
        let _hint = fallocate(&*self.file, FallocateFlags::KEEP_SIZE, range.start, bytes);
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
        if let Some(length) = NonZeroU64::new(bytes) {
            let _hint = fadvise(&*self.file, position, Some(length), Advice::DontNeed);
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut failed = self.lock_failure();
        if failed.is_none() {
            *failed = retry_on_intr(|| fdatasync(&*self.file)).err();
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
        let buffers = &mut [IoSliceMut::new(buffer)];
        match preadv2(&*self.file, buffers, position, ReadWriteFlags::NOWAIT) {
            // Some file systems, such as in-memory ones, do not support `RWF_NOWAIT`.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                Ok(self.file.read_at(buffers[0].as_mut(), position)?)
            }
            read => Ok(read?),
        }
    }
}

impl AsFd for RealFile {
    /// The descriptor, for calls that move bytes without copying them (`sendfile`).
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
