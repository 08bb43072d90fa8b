//! The global allocator, and how it returns memory to the kernel.

#![expect(unsafe_code, reason = "mimalloc is configured through C")]

use std::ffi::{c_int, c_long, c_void};
use std::time::Duration;
use std::{io, process, ptr, thread};

use rustix::io::Errno;

use crate::memory::MemoryLimit;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_arena_max_object_size`, which is in KiB.
const ARENA_MAX_OBJECT_SIZE: c_int = 45;

/// `mi_option_purge_delay`, which is in milliseconds.
const PURGE_DELAY: c_int = 15;

/// How often freed memory returns to the kernel. This is mimalloc's own default.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

/// The other threads return memory only if the thread for that has not run for so long.
const PURGE_FALLBACK_MS: c_long = 5_000;

/// Above the buffers of ordinary requests and responses, which are worth reusing.
const REUSED_KIB_MAX: c_long = 8 << 10;

/// With more memory than this, what the arenas keep does not matter.
const LITTLE_MEMORY_BYTES: usize = 2 << 30;

unsafe extern "C" {
    safe fn mi_collect(force: bool);
    safe fn mi_option_set(option: c_int, value: c_long);
    safe fn mi_register_error(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void);
}

/// Ends the process when a thread that panics runs out of memory. With `RUST_BACKTRACE`, it would
/// otherwise hang: the standard library reports the failed allocation under a lock that the thread
/// already holds to print its backtrace.
pub(crate) fn abort_when_a_panic_lacks_memory() {
    extern "C" fn on_error(code: c_int, _: *mut c_void) {
        if code == Errno::NOMEM.raw_os_error() && thread::panicking() {
            // This neither allocates nor takes a lock.
            let _closed = rustix::io::write(io::stderr(), b"out of memory during a panic\n");
            process::abort();
        }
    }
    mi_register_error(on_error, ptr::null_mut());
}

/// With little memory, very large buffers come from the kernel and return to it when they are
/// freed. In mimalloc's arenas they leave gaps, and then take twice the memory that the budgets
/// count.
pub(crate) fn adapt_to(memory: MemoryLimit) {
    if memory.bytes() <= LITTLE_MEMORY_BYTES {
        mi_option_set(ARENA_MAX_OBJECT_SIZE, REUSED_KIB_MAX);
    }
}

/// Starts a thread that returns freed memory to the kernel. Otherwise the next thread that allocates
/// would do so, which stalls the shard thread for tens of milliseconds after a burst.
pub(crate) fn purge_in_background() {
    let purge = || {
        // mimalloc ignores a thread that has never allocated.
        drop(std::hint::black_box(Box::new(0_u8)));
        loop {
            thread::sleep(PURGE_INTERVAL);
            mi_collect(true);
        }
    };
    let builder = thread::Builder::new().name("allocator".to_owned());
    if builder.spawn(purge).is_ok() {
        mi_option_set(PURGE_DELAY, PURGE_FALLBACK_MS);
    }
}

// Only Linux enforces the limit on the address space that these tests set.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::ffi::{CStr, c_char};
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use rustix::process::{Resource, Rlimit, Signal, setrlimit};

    use super::*;

    type Output = extern "C" fn(*const c_char, *mut c_void);

    unsafe extern "C" {
        fn mi_options_print_out(output: Output, argument: *mut c_void);
    }

    extern "C" fn append(text: *const c_char, listing: *mut c_void) {
        // SAFETY: mimalloc passes a C string.
        let text = unsafe { CStr::from_ptr(text) };
        // SAFETY: mimalloc passes on the argument that it was given, which is a string.
        let listing = unsafe { &mut *listing.cast::<String>() };
        listing.push_str(&text.to_string_lossy());
    }

    fn panic_without_memory() {
        abort_when_a_panic_lacks_memory();
        // The first panic reads `RUST_BACKTRACE`, which would fail before the lock is taken.
        std::panic::catch_unwind(|| panic!("a first panic")).unwrap_err();
        for resource in [Resource::Core, Resource::As] {
            let nothing = Rlimit {
                current: Some(0),
                maximum: Some(0),
            };
            setrlimit(resource, nothing).unwrap();
        }
        for bytes in (0..28).rev().map(|bits| 1 << bits) {
            let mut block = Vec::<u8>::new();
            while block.try_reserve_exact(bytes).is_ok() {
                std::mem::take(&mut block).leak();
            }
        }
        panic!("no memory is left");
    }

    /// The test runs itself as a child process, which `timeout` kills if it hangs.
    #[test]
    fn a_panic_without_memory_for_its_backtrace_ends_the_process() {
        const IS_CHILD: &str = "THALWEG_TEST_PANIC";
        if std::env::var_os(IS_CHILD).is_some() {
            panic_without_memory();
        }
        let output = Command::new("timeout")
            .arg("60")
            .arg(std::env::current_exe().unwrap())
            .args(["--nocapture", "--exact", thread::current().name().unwrap()])
            .envs([(IS_CHILD, "1"), ("RUST_BACKTRACE", "1")])
            .output()
            .unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            output.status.signal(),
            Some(Signal::ABORT.as_raw()),
            "{log}"
        );
        assert!(log.contains("no memory is left"), "{log}");
        assert!(log.contains("out of memory during a panic"), "{log}");
    }

    /// Another version of mimalloc may number its options differently.
    #[test]
    fn option_numbers_select_their_options() {
        purge_in_background();
        adapt_to(MemoryLimit::find(Some(512 << 20)));
        let mut listing = String::new();
        // SAFETY: the string outlives the call.
        unsafe { mi_options_print_out(append, (&raw mut listing).cast()) };
        assert!(listing.contains("'purge_delay': 5000 "), "{listing}");
        assert!(
            listing.contains("'arena_max_object_size': 8192 "),
            "{listing}"
        );
    }
}
