//! The system calls and the files in `/proc` that only Linux has.

mod sync_ring;

use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use memmap2::MmapMut;
use rustix::fs::{
    Advice, AtFlags, CWD, FallocateFlags, Mode, OFlags, ResolveFlags, StatxFlags, fadvise,
    fallocate, fstatfs, ioctl_ficlone, openat2, sendfile, statx, syncfs,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev2, retry_on_intr};
use rustix::process::{Signal, nice, set_parent_process_death_signal};
use rustix::thread::{CpuSet, disable_transparent_huge_pages, gettid, sched_getaffinity};

use crate::{Hint, Platform, Portable, SyncBatch, ThreadId, Usage, kernel_number};

/// The hard limit on open files is the real one.
pub(crate) const OPEN_FILES_MAX: u64 = u64::MAX;

/// `STATX_MNT_ID_UNIQUE` of Linux 6.8. The older mount ids are used again after an unmount.
const UNIQUE_MOUNT_ID: StatxFlags = StatxFlags::from_bits_retain(0x4000);

/// The magic numbers of ext4, XFS, F2FS and tmpfs. Others, such as ZFS, Btrfs and NFS, can go back
/// to a snapshot while they are mounted.
const REVERTED_UNMOUNTED: [u64; 4] = [0xEF53, 0x5846_5342, 0xF2F5_2010, 0x0102_1994];

pub(crate) struct Native;

impl Platform for Native {
    fn open_direct(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        match Portable.open_direct(path, flags | OFlags::DIRECT) {
            // Some in-memory file systems lack `O_DIRECT`.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                Portable.open_direct(path, flags)
            }
            opened => opened,
        }
    }

    fn direct_alignment(&self, file: &File) -> Option<usize> {
        let found = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
        usize::try_from(found.stx_dio_offset_align)
            .ok()
            .filter(|bytes| *bytes > 0)
    }

    fn open_cached(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        let flags = flags | OFlags::CLOEXEC;
        Ok(openat2(CWD, path, flags, Mode::empty(), ResolveFlags::CACHED)?.into())
    }

    fn read_cached(&self, file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let buffers = &mut [IoSliceMut::new(buffer)];
        match preadv2(file, buffers, position, ReadWriteFlags::NOWAIT) {
            // Some file systems, such as in-memory ones, do not support `RWF_NOWAIT`.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Portable.read_cached(file, buffer, position),
            read => Ok(read?),
        }
    }

    /// `O_DSYNC` is requested per write. With this library the `open` flag would be `O_SYNC`, which
    /// also commits the file's timestamps.
    fn write_synced(
        &self,
        file: &File,
        pieces: &[IoSlice<'_>],
        position: u64,
    ) -> io::Result<usize> {
        match retry_on_intr(|| pwritev2(file, pieces, position, ReadWriteFlags::DSYNC)) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Portable.write_synced(file, pieces, position),
            written => Ok(written?),
        }
    }

    /// Requesting the timestamps too would make the kernel update them on every write.
    fn is_deleted(&self, file: &File) -> bool {
        let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
        statx(file, "", flags, StatxFlags::NLINK).is_ok_and(|found| {
            found.stx_mask & StatxFlags::NLINK.bits() != 0 && found.stx_nlink == 0
        })
    }

    fn advise(&self, file: BorrowedFd<'_>, hint: Hint, position: u64, bytes: u64) {
        let length @ Some(_) = NonZeroU64::new(bytes) else {
            return;
        };
        let _only_a_hint = match hint {
            Hint::Prefetch => fadvise(file, position, length, Advice::WillNeed),
            Hint::Load => load(file, position, bytes),
            Hint::Evict => fadvise(file, position, length, Advice::DontNeed),
            // Without a `WAIT` flag, the call does not consume a write error.
            Hint::WriteBack => sync_range(file, position, bytes, libc::SYNC_FILE_RANGE_WRITE),
            Hint::Allocate => fallocate(file, FallocateFlags::KEEP_SIZE, position, bytes),
        };
    }

    fn await_write_back(&self, file: &File) -> Result<(), Errno> {
        match sync_range(file.as_fd(), 0, 0, libc::SYNC_FILE_RANGE_WAIT_BEFORE) {
            // A sandbox may lack or refuse the call, which says nothing about the file.
            Err(Errno::NOSYS | Errno::PERM | Errno::INVAL | Errno::OPNOTSUPP) => Ok(()),
            waited => waited,
        }
    }

    fn sync_batch(&self) -> Option<SyncBatch> {
        let ring = sync_ring::RINGS.take()?;
        Some(Box::new(|files| sync_ring::RINGS.sync(ring, files)))
    }

    fn sync_file_system(&self, path: &Path) -> io::Result<()> {
        match File::open(path) {
            Err(error) if is_shortage(&error) => Portable.sync_file_system(path),
            opened => Ok(syncfs(opened?)?),
        }
    }

    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: BorrowedFd<'_>,
        mut position: u64,
        bytes: usize,
    ) -> Result<usize, Errno> {
        sendfile(socket, file, Some(&mut position), bytes)
    }

    fn reflink(&self, from: &File, to: &File) -> io::Result<()> {
        Ok(ioctl_ficlone(to, from)?)
    }

    /// With musl, the standard library does not call `statx`, and never reports this time.
    fn birth_time(&self, file: &File) -> Option<u64> {
        let found = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok()?;
        let time = (found.stx_mask & StatxFlags::BTIME.bits() != 0).then_some(found.stx_btime)?;
        let nanos = u64::try_from(time.tv_sec)
            .ok()?
            .checked_mul(1_000_000_000)?;
        nanos.checked_add(time.tv_nsec.into())
    }

    fn mount_id(&self, file: &File) -> Option<(u128, u64)> {
        let kind = i128::from(fstatfs(file).ok()?.f_type);
        let found = statx(file, "", AtFlags::EMPTY_PATH, UNIQUE_MOUNT_ID).ok()?;
        let boot = self.kernel_report("sys/kernel/random/boot_id");
        let boot = u128::from_str_radix(&boot.trim().replace('-', ""), 16).ok()?;

        let is_conclusive = REVERTED_UNMOUNTED.map(i128::from).contains(&kind)
            && found.stx_mask & UNIQUE_MOUNT_ID.bits() != 0;
        is_conclusive.then_some((boot, found.stx_mnt_id))
    }

    fn prefer_huge_pages(&self, memory: &MmapMut) {
        let _only_a_hint = memory.advise(memmap2::Advice::HugePage);
    }

    fn disable_implicit_huge_pages(&self) -> io::Result<()> {
        let policy = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
        if !policy.is_ok_and(|policy| policy.contains("[madvise]")) {
            disable_transparent_huge_pages(true)?;
        }
        Ok(())
    }

    fn kernel_report(&self, name: &str) -> String {
        fs::read_to_string(Path::new("/proc").join(name)).unwrap_or_default()
    }

    fn thread_id(&self) -> ThreadId {
        ThreadId(gettid().as_raw_nonzero().get())
    }

    fn permitted_cores(&self) -> Option<Vec<usize>> {
        let cores = sched_getaffinity(None).ok()?;
        Some(
            (0..CpuSet::MAX_CPU)
                .filter(|core| cores.is_set(*core))
                .collect(),
        )
    }

    fn lower_thread_priority(&self, niceness: i32) -> io::Result<()> {
        nice(niceness)?;
        Ok(())
    }

    fn running_program(&self) -> PathBuf {
        "/proc/self/exe".into()
    }

    fn tie_to_parent(&self) -> Option<fn() -> io::Result<()>> {
        Some(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?))
    }

    fn abstract_socket(&self, name: &str) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(name)
    }
}

pub(crate) fn usage(process: Option<u32>) -> Usage {
    let name = process.map_or_else(|| "self/status".to_owned(), |id| format!("{id}/status"));
    let status = Native.kernel_report(&name);
    let number = |name| kernel_number(&status, name).unwrap_or(0);
    Usage {
        resident_bytes: number("VmRSS:") << 10,
        anonymous_bytes: number("RssAnon:") << 10,
        virtual_bytes: number("VmSize:") << 10,
        threads: number("Threads:"),
    }
}

/// Whether a call lacked a descriptor or memory.
fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)
    )
}

/// Sends a range to `/dev/null`. This runs the kernel's sequential read-ahead, which allocates large
/// folios. `POSIX_FADV_WILLNEED` allocates single pages, and filling and sending those takes twice
/// the CPU time.
fn load(file: BorrowedFd<'_>, mut position: u64, bytes: u64) -> Result<(), Errno> {
    static NULL: LazyLock<io::Result<File>> =
        LazyLock::new(|| File::options().write(true).open("/dev/null"));
    let Ok(null) = &*NULL else {
        return fadvise(file, position, NonZeroU64::new(bytes), Advice::WillNeed);
    };
    // This doubles the kernel's window for all users of this descriptor, until it is closed.
    let _only_a_hint = fadvise(file, 0, None, Advice::Sequential);
    let mut remaining = usize::try_from(bytes).unwrap_or(usize::MAX);
    while remaining > 0
        && let sent @ 1.. = sendfile(null, file, Some(&mut position), remaining)?
    {
        remaining -= sent;
    }
    Ok(())
}

/// Calls `sync_file_range`. A length of 0 means the rest of the file.
#[expect(unsafe_code, reason = "no dependency wraps this system call")]
fn sync_range(
    file: BorrowedFd<'_>,
    position: u64,
    bytes: u64,
    flags: libc::c_uint,
) -> Result<(), Errno> {
    let (position, bytes) = (position.cast_signed(), bytes.cast_signed());
    // SAFETY: The call takes no pointer, and the descriptor is borrowed.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), position, bytes, flags) } {
        0 => Ok(()),
        _ => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)),
    }
}
