//! The few calls for which the portable implementation is not enough on macOS.

#![expect(unsafe_code, reason = "no dependency wraps these calls")]

use std::ffi::{CString, c_char, c_int};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::{io, mem};

use crate::{Platform, Usage};

/// `OPEN_MAX`. The hard limit is usually infinite, but the kernel does not grant that.
pub(crate) const OPEN_FILES_MAX: u64 = 10_240;

const SYNC_VOLUME_FULLSYNC: c_int = 1;
const SYNC_VOLUME_WAIT: c_int = 2;

unsafe extern "C" {
    fn sync_volume_np(path: *const c_char, flags: c_int) -> c_int;
}

pub(crate) struct Native;

impl Platform for Native {
    /// Here, `sync` neither waits nor flushes the drive's cache.
    fn sync_file_system(&self, path: &Path) -> io::Result<()> {
        let path = CString::new(path.as_os_str().as_bytes())?;
        // SAFETY: The path is a C string that outlives the call.
        match unsafe { sync_volume_np(path.as_ptr(), SYNC_VOLUME_FULLSYNC | SYNC_VOLUME_WAIT) } {
            0 => Ok(()),
            code => Err(io::Error::from_raw_os_error(code)),
        }
    }
}

pub(crate) fn usage(process: Option<u32>) -> Usage {
    let id = process.unwrap_or_else(std::process::id).cast_signed();
    // SAFETY: Both structures consist of integers.
    let (mut task, mut used): (libc::proc_taskinfo, libc::rusage_info_v0) =
        unsafe { mem::zeroed() };
    let size = c_int::try_from(size_of_val(&task)).expect("it is small");
    // SAFETY: The call writes at most `size` bytes. After a failure, they stay zero.
    unsafe { libc::proc_pidinfo(id, libc::PROC_PIDTASKINFO, 0, (&raw mut task).cast(), size) };
    // SAFETY: The call writes the structure of this version, or nothing.
    unsafe { libc::proc_pid_rusage(id, libc::RUSAGE_INFO_V0, (&raw mut used).cast()) };
    Usage {
        resident_bytes: task.pti_resident_size,
        anonymous_bytes: used.ri_phys_footprint,
        virtual_bytes: task.pti_virtual_size,
        threads: task.pti_threadnum.try_into().unwrap_or(0),
    }
}
