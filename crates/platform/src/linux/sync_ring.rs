//! Syncs several files with one system call, through `io_uring` (ADR 0056).

use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use io_uring::types::{Fd, FsyncFlags};
use io_uring::{IoUring, opcode};
use rustix::io::Errno;

use super::is_shortage;
use crate::{BatchSync, SYNC_BATCH_MAX};

pub(super) static RINGS: SyncRings = SyncRings {
    idle: Mutex::new(Vec::new()),
    is_forbidden: AtomicBool::new(false),
};

/// Each call has its own ring, so a bulk write never waits behind a checkpoint.
pub(super) struct SyncRings {
    idle: Mutex<Vec<IoUring>>,
    /// The kernel or a container forbids `io_uring`.
    is_forbidden: AtomicBool,
}

impl SyncRings {
    fn forbid(&self) {
        self.is_forbidden.store(true, Ordering::Relaxed);
    }

    fn idle(&self) -> MutexGuard<'_, Vec<IoUring>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A ring for [`Self::sync`], if one can be had.
    pub(super) fn take(&self) -> Option<IoUring> {
        if self.is_forbidden.load(Ordering::Relaxed) {
            return None;
        }
        let idle = self.idle().pop();
        let entries = u32::try_from(SYNC_BATCH_MAX).expect("it is small");
        let ring = idle.map_or_else(|| IoUring::new(entries), Ok);
        if ring.as_ref().is_err_and(|error| !is_shortage(error)) {
            self.forbid();
        }
        ring.ok()
    }

    /// Runs `fdatasync` on up to [`SYNC_BATCH_MAX`] files at once.
    #[expect(unsafe_code, reason = "the library cannot check an entry's lifetimes")]
    pub(super) fn sync(&self, mut ring: IoUring, files: &[BorrowedFd<'_>]) -> Vec<BatchSync> {
        for (file, number) in files.iter().zip(0..) {
            let sync = opcode::Fsync::new(Fd(file.as_raw_fd())).flags(FsyncFlags::DATASYNC);
            // SAFETY: The entry has no pointer. Its descriptor is borrowed until it has completed or
            // the ring is closed.
            let pushed = unsafe { ring.submission().push(&sync.build().user_data(number)) };
            pushed.expect("an idle ring has room for all files");
        }

        let (mut results, mut missing) = (vec![None; files.len()], files.len());
        while missing > 0 {
            let submitted = ring.submit_and_wait(missing);
            for completion in ring.completion() {
                let at = usize::try_from(completion.user_data()).expect("it is a position");
                results[at] = result_of(completion.result());
                missing -= 1;
            }
            let Err(error) = submitted else { continue };
            let errno = Errno::from_io_error(&error).unwrap_or(Errno::IO);
            if errno != Errno::INTR && ring.submission().len() == missing {
                // Nothing is in flight, so the caller can run the remaining syncs.
                if !is_shortage(&error) {
                    self.forbid();
                }
                return results;
            }
            if ![Errno::INTR, Errno::AGAIN, Errno::BUSY, Errno::NOMEM].contains(&errno) {
                // A sync in flight may consume an error that nobody will see.
                return vec![Some(Err(errno)); files.len()];
            }
        }
        self.idle().push(ring);
        results
    }
}

fn result_of(code: i32) -> BatchSync {
    if code >= 0 {
        return Some(Ok(()));
    }
    // The kernel returns these without a sync, for example if it cannot start a worker thread.
    let not_run = [Errno::AGAIN, Errno::CANCELED, Errno::INTR, Errno::INVAL];
    let errno = Errno::from_raw_os_error(-code);
    (!not_run.contains(&errno)).then_some(Err(errno))
}
