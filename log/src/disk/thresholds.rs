//! The sizes and counts at which storage takes another code path.

use rustix::process::{Resource, getrlimit};

use crate::limits::{
    BUSY_PRODUCERS_MAX, CACHED_FILES_MAX, INLINE_PRODUCERS_MAX, OPEN_FILES_MAX, PRODUCERS_MAX,
    SNAPSHOT_INTERVAL_BYTES, UNSAVED_ENTRIES_MAX, UNSAVED_INDEX_ENTRIES_MAX,
};

/// The thresholds of the logs on one disk. A real disk has the values of [`crate::limits`]. The
/// simulator draws lower ones, so that its short runs reach both sides of each.
#[derive(Clone, Copy, Debug)]
pub struct Thresholds {
    /// File descriptors for all files of the disk.
    pub files_max: usize,
    /// See [`INLINE_PRODUCERS_MAX`].
    pub inline_producers_max: usize,
    /// See [`BUSY_PRODUCERS_MAX`].
    pub busy_producers_max: usize,
    /// The producer states of all logs, at which leaders refuse new producers.
    pub producers_max: usize,
    /// See [`SNAPSHOT_INTERVAL_BYTES`].
    pub snapshot_interval_bytes: u64,
    /// See [`UNSAVED_ENTRIES_MAX`].
    pub unsaved_entries_max: usize,
    /// See [`UNSAVED_INDEX_ENTRIES_MAX`].
    pub unsaved_index_entries_max: usize,
    /// Divides a shard's limits on the bytes that are not yet in their segments.
    pub write_behind_divisor: usize,
}

impl Thresholds {
    /// The thresholds of a disk with plenty of descriptors.
    pub const DEFAULT: Self = Self {
        files_max: 4 * OPEN_FILES_MAX,
        inline_producers_max: INLINE_PRODUCERS_MAX,
        busy_producers_max: BUSY_PRODUCERS_MAX,
        producers_max: PRODUCERS_MAX,
        snapshot_interval_bytes: SNAPSHOT_INTERVAL_BYTES,
        unsaved_entries_max: UNSAVED_ENTRIES_MAX,
        unsaved_index_entries_max: UNSAVED_INDEX_ENTRIES_MAX,
        write_behind_divisor: 1,
    };

    /// The thresholds under the current `ulimit -n`. Files get three eighths of a low limit, and a
    /// quarter of a high one.
    #[must_use]
    pub fn of_process() -> Self {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        Self {
            files_max: (limit / 8 * 3).min(OPEN_FILES_MAX).max(limit / 4),
            ..Self::DEFAULT
        }
    }

    /// The producer states at which a node refuses new producers in all the partitions that it leads.
    #[must_use]
    pub fn producers_ceiling(&self) -> usize {
        self.producers_max.saturating_add(self.producers_max / 2)
    }

    /// The producer states at which the leaders of a node's replicas refuse new producers too.
    #[must_use]
    pub fn producers_replicated_max(&self) -> usize {
        self.producers_ceiling().saturating_add(self.producers_max)
    }

    /// The producer states that can be loaded from the disk. A running node has fewer, so more
    /// include expired producers, or are from a run with more memory.
    #[must_use]
    pub fn producers_loaded_max(&self) -> usize {
        self.producers_max.saturating_mul(3)
    }

    /// The capacity of the file cache: half of the descriptors.
    #[must_use]
    pub fn cached_files_max(&self) -> usize {
        (self.files_max / 2).min(CACHED_FILES_MAX)
    }

    /// The most files that one log hands to a checkpoint. A part of a checkpoint ends once it has
    /// this many, so it holds less than a quarter of the descriptors.
    #[must_use]
    pub fn checkpoint_files_max(&self) -> usize {
        self.files_max / 8
    }

    /// The most chunks of the journal, each of which stays open.
    #[must_use]
    pub fn journal_chunks_max(&self) -> usize {
        (self.files_max / 6).max(4)
    }
}
