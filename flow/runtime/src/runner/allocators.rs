//! Makes the allocators return freed memory soon, for jobs with a small memory limit.
//!
//! mimalloc keeps what was freed during the last second, and a backfill frees some 100 MB in that
//! time. RocksDB uses glibc's allocator, where each thread's arena stays at its own peak.

#![expect(unsafe_code, reason = "both allocators are configured through C")]

use std::ffi::{c_int, c_long};

// It defines the functions below.
use mimalloc as _;

/// `mi_option_purge_delay`.
const PURGE_DELAY: c_int = 15;

/// This costs about 5 % of a busy job's CPU time, in page faults.
const PURGE_DELAY_MS: c_long = 10;

unsafe extern "C" {
    safe fn mi_option_set(option: c_int, value: c_long);
}

/// From now on, and for the whole process, freed pages go back to the kernel almost at once.
pub(super) fn return_memory_promptly() {
    mi_option_set(PURGE_DELAY, PURGE_DELAY_MS);
    #[cfg(target_env = "gnu")]
    glibc::mallopt(glibc::M_MMAP_THRESHOLD, glibc::MAPPED_BYTES_MIN);
}

/// Returns the free pages in the middle of glibc's arenas, which it never does by itself.
pub(super) fn trim() {
    #[cfg(target_env = "gnu")]
    glibc::malloc_trim(0);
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
