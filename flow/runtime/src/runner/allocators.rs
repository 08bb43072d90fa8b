//! Decides when the allocators return freed memory: soon for jobs with a small memory limit, and not
//! at all while a job works off a backlog well within its limit.
//!
//! mimalloc keeps what was freed during the last second, and a backfill frees some 100 MB in that
//! time. RocksDB uses glibc's allocator, where each thread's arena stays at its own peak.

#![expect(unsafe_code, reason = "both allocators are configured through C")]

use std::ffi::{c_int, c_long};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use flow_state::{MemoryBudget, clock};
// It defines the functions below.
use mimalloc as _;

/// `mi_option_purge_delay`.
const PURGE_DELAY: c_int = 15;

/// This costs about 5 % of a busy job's CPU time, in page faults.
const PURGE_DELAY_MS: c_long = 10;

/// mimalloc's own default.
const USUAL_PURGE_DELAY_MS: c_long = 1_000;
/// Without any purging, mimalloc would not note which pages to return later.
const LONG_PURGE_DELAY_MS: c_long = 3_600_000;

/// How long after a job's backlog the process keeps its pages.
const BACKLOG_LINGER: Duration = Duration::from_secs(2);

unsafe extern "C" {
    safe fn mi_option_set(option: c_int, value: c_long);
    safe fn mi_collect(force: bool);
}

/// What the jobs of this process ask of the allocator, which they share.
struct Demand {
    /// The resident memory up to which freed pages may be kept.
    kept_bytes_max: usize,
    backlog_until: Option<Instant>,
    is_prompt: bool,
    is_keeping: bool,
}

static DEMAND: Mutex<Demand> = Mutex::new(Demand {
    kept_bytes_max: 0,
    backlog_until: None,
    is_prompt: false,
    is_keeping: false,
});

fn demand() -> MutexGuard<'static, Demand> {
    DEMAND.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Demand {
    fn should_keep(&self, now: Instant, resident: impl FnOnce() -> Option<usize>) -> bool {
        !self.is_prompt
            && self.backlog_until.is_some_and(|until| now < until)
            && resident().is_some_and(|bytes| bytes < self.kept_bytes_max)
    }

    fn apply(&mut self) {
        let keeps = self.should_keep(clock::now(), linux::resident_bytes);
        if std::mem::replace(&mut self.is_keeping, keeps) == keeps {
            return;
        }
        linux::use_huge_pages(keeps);
        if keeps {
            mi_option_set(PURGE_DELAY, LONG_PURGE_DELAY_MS);
        } else {
            mi_option_set(PURGE_DELAY, USUAL_PURGE_DELAY_MS);
            mi_collect(true);
        }
    }
}

/// A running job's part in the decision to keep freed pages.
///
/// A backfill reuses its buffers for fetches, results and state changes several times a second. If
/// their pages go back to the kernel between two uses, the faults are its largest single cost.
pub(super) struct KeptPages {
    bytes_max: usize,
}

impl KeptPages {
    pub(super) fn new(memory: MemoryBudget) -> Self {
        let bytes_max = memory.kept_pages();
        demand().kept_bytes_max += bytes_max;
        Self { bytes_max }
    }

    /// Notes that the job is working off a backlog.
    pub(super) fn note_backlog(&self) {
        let mut demand = demand();
        demand.backlog_until = Some(clock::now() + BACKLOG_LINGER);
        demand.apply();
    }

    /// Returns the pages if the backlog has ended or memory is getting short.
    pub(super) fn review(&self) {
        demand().apply();
    }
}

impl Drop for KeptPages {
    fn drop(&mut self) {
        let mut demand = demand();
        demand.kept_bytes_max -= self.bytes_max;
        demand.apply();
    }
}

/// From now on, and for the whole process, freed pages go back to the kernel almost at once.
pub(super) fn return_memory_promptly() {
    let mut demand = demand();
    demand.is_prompt = true;
    demand.apply();
    mi_option_set(PURGE_DELAY, PURGE_DELAY_MS);
    #[cfg(target_env = "gnu")]
    glibc::mallopt(glibc::M_MMAP_THRESHOLD, glibc::MAPPED_BYTES_MIN);
}

/// Returns the free pages in the middle of glibc's arenas, which it never does by itself.
pub(super) fn trim() {
    #[cfg(target_env = "gnu")]
    glibc::malloc_trim(0);
}

#[cfg(not(target_os = "linux"))]
mod linux {
    pub(super) fn resident_bytes() -> Option<usize> {
        None
    }

    pub(super) fn use_huge_pages(_: bool) {}
}

#[cfg(target_os = "linux")]
mod linux {
    use std::ffi::{c_int, c_void};
    use std::fs::read_to_string;
    use std::ops::Range;

    const MADV_HUGEPAGE: c_int = 14;
    const MADV_NOHUGEPAGE: c_int = 15;

    unsafe extern "C" {
        fn madvise(start: *mut c_void, length: usize, advice: c_int) -> c_int;
        safe fn mi_malloc(bytes: usize) -> *mut c_void;
        fn mi_free(block: *mut c_void);
    }

    /// Returns the resident memory of the process, without mapped files.
    pub(super) fn resident_bytes() -> Option<usize> {
        let status = read_to_string("/proc/self/status").ok()?;
        let line = status.lines().find_map(|it| it.strip_prefix("RssAnon:"))?;
        let kibibytes: usize = line.split_whitespace().next()?.parse().ok()?;
        Some(kibibytes << 10)
    }

    /// Returns the mapping from which mimalloc takes its first gigabyte.
    pub(super) fn arena() -> Option<Range<usize>> {
        let block = mi_malloc(1);
        // SAFETY: mimalloc has just allocated the block, and only its address is used afterwards.
        unsafe { mi_free(block) };
        let mapping = |line: &str| {
            let (start, end) = line.split_once(' ')?.0.split_once('-')?;
            Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
        };
        let mappings = read_to_string("/proc/self/maps").ok()?;
        (mappings.lines().filter_map(mapping)).find(|it| it.contains(&block.addr()))
    }

    /// The allocator is built not to ask for huge pages, because they would double the memory of an
    /// idle process. A kernel without them refuses the advice, which changes nothing.
    pub(super) fn use_huge_pages(uses: bool) {
        static ARENA: std::sync::OnceLock<Option<Range<usize>>> = std::sync::OnceLock::new();
        if let Some(arena) = ARENA.get_or_init(arena) {
            let advice = if uses { MADV_HUGEPAGE } else { MADV_NOHUGEPAGE };
            let start = std::ptr::without_provenance_mut(arena.start);
            // SAFETY: neither advice changes the contents or the protection of memory.
            unsafe { madvise(start, arena.len(), advice) };
        }
    }
}

#[cfg(target_env = "gnu")]
mod glibc {
    use std::ffi::c_int;

    pub(super) const M_MMAP_THRESHOLD: c_int = -3;

    /// Larger blocks get a mapping of their own. By default, this grows with each one that is
    /// freed.
    pub(super) const MAPPED_BYTES_MIN: c_int = 64 << 10;

    unsafe extern "C" {
        pub(super) safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        pub(super) safe fn malloc_trim(padding: usize) -> c_int;
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::{CStr, c_char, c_void};

    use super::*;

    type Output = extern "C" fn(*const c_char, *mut c_void);

    unsafe extern "C" {
        fn mi_options_print_out(output: Output, argument: *mut c_void);
    }

    extern "C" fn append(text: *const c_char, listing: *mut c_void) {
        // SAFETY: mimalloc passes a C string, and the argument that it was given.
        let (text, listing) = unsafe { (CStr::from_ptr(text), &mut *listing.cast::<String>()) };
        listing.push_str(&text.to_string_lossy());
    }

    #[test]
    fn pages_are_kept_only_during_a_backlog_and_below_the_limit() {
        let now = clock::now();
        let keeps = |backlog_until, is_prompt, resident| {
            let demand = Demand {
                kept_bytes_max: 100,
                backlog_until,
                is_prompt,
                is_keeping: false,
            };
            demand.should_keep(now, || resident)
        };
        let later = Some(now + BACKLOG_LINGER);
        assert!(keeps(later, false, Some(99)));
        assert!(!keeps(later, false, Some(100)));
        assert!(!keeps(later, false, None));
        assert!(!keeps(later, true, Some(1)));
        assert!(!keeps(Some(now), false, Some(1)));
        assert!(!keeps(None, false, Some(1)));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_arena_and_the_resident_memory_are_found() {
        assert!(linux::arena().unwrap().len() >= 32 << 20);
        assert!(linux::resident_bytes().unwrap() > 0);
    }

    /// Another version of mimalloc may number its options differently.
    #[test]
    fn the_option_that_is_set_is_the_purge_delay() {
        return_memory_promptly();
        let mut listing = String::new();
        // SAFETY: the string outlives the call.
        unsafe { mi_options_print_out(append, (&raw mut listing).cast()) };
        assert!(listing.contains("'purge_delay': 10 "), "{listing}");
    }
}
