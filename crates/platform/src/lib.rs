//! What differs between operating systems (ADR 0092).
//!
//! The default methods of [`Platform`] are the portable implementation, which macOS uses. Linux
//! overrides them, unless `THALWEG_PLATFORM=portable` is set.

#![expect(
    clippy::missing_errors_doc,
    reason = "each error is that of a system call"
)]

mod interface;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod ports;
mod resources;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

pub use self::interface::{BatchSync, Hint, Platform, SYNC_BATCH_MAX, SyncBatch, ThreadId};
#[cfg(target_os = "linux")]
use self::linux as native;
#[cfg(target_os = "macos")]
use self::macos as native;
pub use self::ports::reserve_port;
pub use self::resources::{Usage, installed_memory, kernel_number, raise_open_files_limit};

struct Portable;

impl Platform for Portable {}

/// The implementation that this process uses.
pub fn platform() -> &'static dyn Platform {
    static IS_PORTABLE: LazyLock<bool> = LazyLock::new(|| {
        cfg!(target_os = "linux")
            && std::env::var_os("THALWEG_PLATFORM").is_some_and(|name| name == "portable")
    });
    if *IS_PORTABLE {
        &Portable
    } else {
        &native::Native
    }
}
