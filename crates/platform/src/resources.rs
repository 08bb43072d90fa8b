//! The memory and the descriptors that a process has and may have.

use std::io;

use rustix::process::{Resource, getrlimit, setrlimit};

use crate::{native, platform};

/// What a process uses. POSIX has no call for this, so the system's own is always used.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// Its memory in RAM.
    pub resident_bytes: u64,
    /// Its memory without the pages of files, such as its executable.
    pub anonymous_bytes: u64,
    /// The size of its address space.
    pub virtual_bytes: u64,
    /// The number of its threads.
    pub threads: u64,
}

impl Usage {
    /// The usage of this process.
    pub fn own() -> Self {
        native::usage(None)
    }

    /// The usage of another process, which is zero once it has exited.
    pub fn of(process: u32) -> Self {
        native::usage(Some(process))
    }
}

/// Parses the number on the line of a kernel report that starts with `name`.
pub fn kernel_number(report: &str, name: &str) -> Option<u64> {
    let line = report.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The machine's memory in bytes.
#[expect(unsafe_code, reason = "no dependency wraps this call")]
pub fn installed_memory() -> Option<u64> {
    // Some containers show their own limit in this report.
    if let Some(kib) = kernel_number(&platform().kernel_report("meminfo"), "MemTotal:") {
        return kib.checked_mul(1024);
    }
    // SAFETY: The call takes no pointer.
    let value = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    value(libc::_SC_PHYS_PAGES)?.checked_mul(value(libc::_SC_PAGESIZE)?)
}

/// Raises the soft limit on open files as far as the system permits.
pub fn raise_open_files_limit() -> io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    let highest = limit
        .maximum
        .into_iter()
        .chain([native::OPEN_FILES_MAX])
        .min();
    limit.current = limit.current.max(highest);
    Ok(setrlimit(Resource::Nofile, limit)?)
}
