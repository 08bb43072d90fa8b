//! How a job's memory limit is divided.

use std::str::FromStr;

use crate::size::parse_bytes;

const LIMIT_MIN: usize = 16 << 20;

/// Up to this limit, what the allocators keep for reuse would be a large part of it.
const TIGHT_MAX: usize = 256 << 20;

/// A memory limit. Cached state gets more than half of it. The rest is for input, for the epochs
/// that are being computed and committed, and for the allocator.
#[derive(Clone, Copy, Debug)]
pub struct MemoryBudget(usize);

impl MemoryBudget {
    /// The budget of a temporary store beside that of a job.
    pub const SCRATCH: Self = Self(64 << 20);

    /// Whether freed memory has to be returned at once, at some cost in CPU time.
    pub fn is_tight(self) -> bool {
        self.0 <= TIGHT_MAX
    }

    /// The resident memory up to which the allocator may keep freed pages during a backfill.
    pub fn kept_pages(self) -> usize {
        self.0 / 4 * 3
    }

    /// The budget of a second store, which is only written and scanned.
    pub fn side_store(self) -> Self {
        Self((self.0 / 4).max(LIMIT_MIN))
    }

    /// The rows of sinks that a replay collects before it stores them.
    pub fn collected_rows(self) -> usize {
        (self.0 / 8).min(1 << 30)
    }

    /// One instance of the user's code, beside the shares below.
    pub fn operator(self) -> usize {
        self.0
    }

    /// The Iceberg writer of a connector, which has no state to cache.
    pub fn table_writer(self) -> usize {
        self.0 / 2
    }

    /// The engine's caches, its filter of evicted keys and RocksDB's blocks together. The last two
    /// take their shares only when state is read from the store.
    pub fn cached_state(self) -> usize {
        self.0 / 16 * 9
    }

    /// The size of the engine's caches from which their cold keys are packed.
    pub fn state_cache(self) -> usize {
        self.0 / 4
    }

    /// RocksDB's data, index and filter blocks.
    pub(crate) fn block_cache(self) -> usize {
        self.0 / 8
    }

    /// The engine's filter of the keys that have left its cache.
    pub fn key_filter(self) -> usize {
        self.0 / 16
    }

    /// Each of RocksDB's two memtables.
    pub(crate) fn memtable(self) -> usize {
        (self.0 / 32).min(128 << 20)
    }

    /// Committed epochs that wait to become one table file. A tight limit has no room for them.
    pub(crate) fn backlog(self) -> usize {
        (self.0.saturating_sub(TIGHT_MAX) / 5)
            .min(self.0 / 10)
            .min(256 << 20)
    }

    /// A table file that a compaction writes. Its index and filters are in memory until it is
    /// complete.
    pub(crate) fn table_file(self) -> u64 {
        (self.0 as u64 / 8).clamp(8 << 20, 64 << 20)
    }

    /// The level below RocksDB's level 0, which is on disk. Each compaction of level 0 rewrites all
    /// of it, so it is not much larger than the ten memtables that start one.
    pub(crate) fn base_level(self) -> u64 {
        (16 * self.memtable() as u64).min(256 << 20)
    }

    /// Fetched records that wait to be decoded.
    pub fn input(self) -> usize {
        (self.0 / 16).min(256 << 20)
    }

    /// The output of one epoch.
    pub fn output(self) -> usize {
        (self.0 / 32).min(8 << 20)
    }

    /// The state that one epoch adds to the cache.
    pub fn state_growth(self) -> usize {
        (self.0 / 16).min(128 << 20)
    }
}

impl FromStr for MemoryBudget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match parse_bytes(text)? {
            bytes @ LIMIT_MIN.. => Ok(Self(bytes)),
            _ => Err(format!(
                "'{text}' is below the minimum of {} MB",
                LIMIT_MIN >> 20
            )),
        }
    }
}
