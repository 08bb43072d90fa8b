//! Decides when a job's cached state is packed, and when a part of it leaves memory.

use flow_engine::Engine;
use flow_state::{LocalStore, MemoryBudget};

use super::cache_shares::CacheShare;

/// A job's share of memory for cached state has so many steps, and a pass frees about one.
const STEPS: usize = 9;
/// The caches are not packed within so many steps. The allocator would return little of the memory
/// of more hot keys.
const HOT_STEPS: usize = 4;

/// The size of the engine's caches between epochs.
pub(super) struct CacheLimit {
    share: CacheShare,
    /// Their size at the start of this epoch.
    pub(super) bytes_at_start: usize,
    /// Their smallest size since the last pass.
    bytes_min: usize,
}

impl CacheLimit {
    pub(super) fn new(budget: MemoryBudget) -> Self {
        Self {
            share: CacheShare::new(budget),
            bytes_at_start: 0,
            bytes_min: 0,
        }
    }

    /// Packs cold keys if that is due. If it is not enough, it returns the target of an eviction.
    pub(super) fn pack(&mut self, engine: &mut Engine, store: &LocalStore) -> Option<usize> {
        let (bytes, of_reads) = (
            engine.cache_bytes(),
            store.cache_bytes() + engine.filter_bytes(),
        );
        let share = self.share.limit(bytes + of_reads);
        let step = share / STEPS;
        let limit = share.saturating_sub(of_reads).max(HOT_STEPS * step);
        self.bytes_min = self.bytes_min.min(bytes);
        if bytes <= (self.bytes_min + step).clamp(HOT_STEPS * step, limit) {
            return None;
        }
        for hot_steps in [HOT_STEPS - 1, 1] {
            engine.pack(hot_steps * step);
            self.bytes_min = engine.cache_bytes();
            if self.bytes_min <= limit - step / 4 {
                return None;
            }
        }
        Some(limit - step)
    }
}
