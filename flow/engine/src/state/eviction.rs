//! Chooses the keys that are packed, or that leave the caches.
//!
//! Each cached key has a rank, which grows with its uses. One threshold applies to all tables of a
//! job, so a table with hot keys keeps them at the expense of one with cold keys.

use std::sync::Arc;

use super::{Garbage, KeyFilter};

/// The highest rank. An eviction halves it, so three evictions make any unused key cold.
pub(super) const RANK_MAX: u8 = 7;

/// What a pass does with the keys that it chooses.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
    Pack,
    #[default]
    Drop,
}

/// The memory of the keys of each rank that a pass may choose.
#[derive(Default)]
pub(crate) struct Census {
    pub(super) purpose: Purpose,
    ranks: [usize; RANK_MAX as usize + 1],
}

impl Census {
    pub(crate) fn new(purpose: Purpose) -> Self {
        Self {
            purpose,
            ..Self::default()
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.ranks.iter().sum()
    }

    pub(super) fn add(&mut self, rank: u8, bytes: usize) {
        self.ranks[usize::from(rank)] += bytes;
    }
}

/// One pass over all tables, which drops the keys below a rank and the oldest of that rank.
pub(crate) struct Eviction {
    rank: u8,
    /// The part of the memory at that rank to drop, as a numerator and a denominator.
    share: (i128, i128),
    /// The bytes at that rank that are still to drop, times the denominator.
    due: i128,
    /// The filter for the dropped keys. A pass that packs keys has none.
    pub(super) filter: Option<Arc<KeyFilter>>,
    pub(crate) garbage: Vec<Garbage>,
}

impl Eviction {
    /// Plans to leave at most `target_bytes`.
    pub(crate) fn new(
        census: &Census,
        target_bytes: usize,
        filter: Option<Arc<KeyFilter>>,
    ) -> Self {
        let (mut rank, mut excess) = (0, census.bytes().saturating_sub(target_bytes));
        while excess > census.ranks[rank] {
            excess -= census.ranks[rank];
            rank += 1;
        }
        Self {
            rank: rank as u8,
            share: (excess as i128, census.ranks[rank].max(1) as i128),
            due: 0,
            filter,
            garbage: Vec::new(),
        }
    }

    /// Starts a table. `census` has its keys alone.
    pub(super) fn enter(&mut self, census: &Census) {
        self.due += census.ranks[usize::from(self.rank)] as i128 * self.share.0;
    }

    /// Whether the next key of the table leaves. The oldest come first.
    pub(super) fn drops(&mut self, rank: u8, bytes: impl FnOnce() -> usize) -> bool {
        let is_due = rank == self.rank && self.due > 0;
        if is_due {
            self.due -= bytes() as i128 * self.share.1;
        }
        is_due || rank < self.rank
    }
}
