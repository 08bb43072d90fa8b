//! The operations for which Linux has calls of its own, each with its portable implementation.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use memmap2::MmapMut;
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, pread, pwritev, retry_on_intr, write};

/// The most files in one [`SyncBatch`]. Each waits for all of them, so more would delay a bulk write
/// behind a checkpoint.
pub const SYNC_BATCH_MAX: usize = 32;

/// The most bytes that one call copies from a file to a socket.
const COPY_BYTES: usize = 64 << 10;

/// What the kernel may do with a range of a file. No hint changes its length or its contents.
#[derive(Clone, Copy, Debug)]
pub enum Hint {
    /// Start reading the range into the page cache.
    Prefetch,
    /// Read the range into the page cache, and wait for that.
    Load,
    /// Drop the range from the page cache.
    Evict,
    /// Start writing the range to the disk.
    WriteBack,
    /// Allocate the blocks of the range.
    Allocate,
}

/// The kernel's number of a thread.
#[derive(Clone, Copy, Debug)]
pub struct ThreadId(pub i32);

/// The result of a sync in a batch; `None` if the kernel has not run it.
pub type BatchSync = Option<Result<(), Errno>>;

/// Syncs the data of up to [`SYNC_BATCH_MAX`] files with one system call.
pub type SyncBatch = Box<dyn FnOnce(&[BorrowedFd<'_>]) -> Vec<BatchSync>>;

/// The services of an operating system. Errors are those of the system calls.
///
/// Plain syncs are not among them: on macOS, [`File::sync_data`] and [`File::sync_all`] use
/// `F_FULLFSYNC`, which also flushes the drive's cache.
pub trait Platform {
    /// Opens a file so that it bypasses the page cache, where that is possible.
    fn open_direct(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        let (flags, mode) = (flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o644));
        Ok(retry_on_intr(|| rustix::fs::open(path, flags, mode))?.into())
    }

    /// The size of which direct reads and writes must be a multiple, if it is known.
    fn direct_alignment(&self, _file: &File) -> Option<usize> {
        None
    }

    /// Opens an existing file, or fails with `WouldBlock` if that would wait for the disk.
    fn open_cached(&self, _path: &Path, _flags: OFlags) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Reads, or fails with `WouldBlock` if the system can tell that it would wait for the disk.
    fn read_cached(&self, file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        file.read_at(buffer, position)
    }

    /// Issues one write, and returns the number of bytes that are now durable.
    fn write_synced(
        &self,
        file: &File,
        pieces: &[IoSlice<'_>],
        position: u64,
    ) -> io::Result<usize> {
        let written = retry_on_intr(|| pwritev(file, pieces, position))?;
        file.sync_data()?;
        Ok(written)
    }

    /// Whether the file has no name left.
    fn is_deleted(&self, file: &File) -> bool {
        file.metadata().is_ok_and(|found| found.nlink() == 0)
    }

    /// Passes a hint to the kernel. An empty range has no effect.
    fn advise(&self, _file: BorrowedFd<'_>, _hint: Hint, _position: u64, _bytes: u64) {}

    /// Waits for the writes that [`Hint::WriteBack`] has started. The next sync may not report an
    /// error again that this call has returned.
    fn await_write_back(&self, _file: &File) -> Result<(), Errno> {
        Ok(())
    }

    /// A way to sync several files at once, if there is one at the moment.
    fn sync_batch(&self) -> Option<SyncBatch> {
        None
    }

    /// Makes everything durable on the file system of `path`, even if no descriptor is free.
    fn sync_file_system(&self, _path: &Path) -> io::Result<()> {
        rustix::fs::sync();
        Ok(())
    }

    /// Sends the start of a range to a socket, and returns how many bytes that were. Zero means
    /// that the file ends before the range.
    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: BorrowedFd<'_>,
        position: u64,
        bytes: usize,
    ) -> Result<usize, Errno> {
        let mut buffer = vec![0; bytes.min(COPY_BYTES)];
        let read = retry_on_intr(|| pread(file, &mut buffer[..], position))?;
        write(socket, &buffer[..read])
    }

    /// Makes `to` share the blocks of `from`.
    fn reflink(&self, _from: &File, _to: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// When the file was created, in nanoseconds since 1970, if its file system records that.
    fn birth_time(&self, file: &File) -> Option<u64> {
        let created = file.metadata().ok()?.created().ok()?;
        created
            .duration_since(UNIX_EPOCH)
            .ok()?
            .as_nanos()
            .try_into()
            .ok()
    }

    /// Identifies this boot and this mount of the file's volume. `None` if the volume could go back
    /// to a snapshot while both stay the same.
    fn mount_id(&self, _file: &File) -> Option<(u128, u64)> {
        None
    }

    /// Asks for huge pages.
    fn prefer_huge_pages(&self, _memory: &MmapMut) {}

    /// Keeps the kernel from using huge pages for memory that has not asked for them.
    fn disable_implicit_huge_pages(&self) -> io::Result<()> {
        Ok(())
    }

    /// The text of a file in `/proc`, which is empty if the system lacks it.
    fn kernel_report(&self, _name: &str) -> String {
        String::new()
    }

    /// The number under which [`Self::kernel_report`] knows the calling thread.
    fn thread_id(&self) -> ThreadId {
        ThreadId(0)
    }

    /// The numbers of the cores on which the calling thread may run, if they are known.
    fn permitted_cores(&self) -> Option<Vec<usize>> {
        None
    }

    /// Lowers the priority of the calling thread, if that leaves the other threads alone.
    fn lower_thread_priority(&self, _niceness: i32) -> io::Result<()> {
        Ok(())
    }

    /// A path that runs this program, if possible even after its file has been replaced.
    fn running_program(&self) -> PathBuf {
        std::env::current_exe().unwrap_or_default()
    }

    /// A function after which the kernel kills the calling process when the thread that has started
    /// it ends, if the system has one.
    fn tie_to_parent(&self) -> Option<fn() -> io::Result<()>> {
        None
    }

    /// The address of a Unix socket that has a name but no file.
    fn abstract_socket(&self, _name: &str) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
