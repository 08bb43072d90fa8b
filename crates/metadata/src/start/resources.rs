//! The settings for a node's memory and disks.

use super::problem::Problem;
use super::settings::Settings;

pub(super) const BULK_BYTES: &str = "thalweg.disk.bulk.bytes.min";
pub(super) const FREE_BYTES: &str = "thalweg.disk.free.bytes.min";
pub(super) const IO_URING: &str = "thalweg.disk.io.uring.enable";
pub(super) const MEMORY_BYTES: &str = "thalweg.memory.bytes";
pub(super) const SCRUB_RATE: &str = "thalweg.scrub.bytes.per.second";

/// A node's resource limits. For free space and memory, `None` derives the limit from the machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceSettings {
    /// The size from which a partition's data in a group commit bypasses the journal. `None`
    /// disables this.
    pub bulk_bytes_min: Option<usize>,
    /// Free space below which producers are refused.
    pub free_bytes_min: Option<u64>,
    /// The memory that the node's budgets are shares of.
    pub memory_bytes: Option<u64>,
    /// The rate of the scrub; 0 turns it off.
    pub scrub_bytes_per_second: u64,
}

/// Reads the settings.
///
/// # Errors
/// One of them is malformed.
pub fn resource_settings(settings: &Settings) -> Result<ResourceSettings, Problem> {
    let text = |key| settings.get(key).unwrap_or_default().trim();
    let number = |key, unit| {
        text(key).parse::<u64>().map_err(|_malformed| {
            let reason = format!("{} is not a number of {unit}", text(key));
            settings.problem(key, reason, "write a whole number without a unit")
        })
    };
    let unless_auto = |key| {
        let is_auto = text(key).is_empty() || text(key).eq_ignore_ascii_case("auto");
        (!is_auto).then(|| number(key, "bytes")).transpose()
    };

    Ok(ResourceSettings {
        bulk_bytes_min: usize::try_from(number(BULK_BYTES, "bytes")?)
            .ok()
            .filter(|&bytes| bytes > 0),
        free_bytes_min: unless_auto(FREE_BYTES)?,
        memory_bytes: unless_auto(MEMORY_BYTES)?,
        scrub_bytes_per_second: number(SCRUB_RATE, "bytes")?,
    })
}

/// Whether the node may use `io_uring`.
///
/// # Errors
/// The setting is not a boolean.
pub fn io_uring_enabled(settings: &Settings) -> Result<bool, Problem> {
    settings.own_flag(IO_URING)
}
