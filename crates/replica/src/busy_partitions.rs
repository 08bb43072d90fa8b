//! Counts the busy partitions, for which the write-behind budget grows.
//!
//! The usual budget holds a full range write for 32 partitions. With 96 that share the load evenly,
//! each would be written after 170 KiB, and all at the same time.

use thalweg_model::Tick;

use crate::limits::{BUSY_FOR_MS, BUSY_REPLICA_BYTES_MIN, WRITE_BEHIND_BYTES_MAX};

/// What one replica has got of a round, which is the usual budget's worth of records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoundShare {
    round: u64,
    bytes: usize,
}

/// The busy partitions of a shard.
#[derive(Debug, Default)]
pub(crate) struct BusyPartitions {
    round: u64,
    round_bytes: usize,
    /// Their number in this round so far, and in the one before.
    current: usize,
    previous: usize,
    /// The budget that they should have, in bytes.
    budget: usize,
    last_append: Tick,
}

impl BusyPartitions {
    pub(crate) fn budget(&self) -> usize {
        self.budget
    }

    /// Counts an append. `budget_of` gives the budget for a number of busy partitions.
    pub(crate) fn record(
        &mut self,
        share: &mut RoundShare,
        bytes: usize,
        budget_of: impl FnOnce(usize) -> usize,
        now: Tick,
    ) {
        let before = if share.round == self.round {
            share.bytes
        } else {
            0
        };
        *share = RoundShare {
            round: self.round,
            bytes: before + bytes,
        };
        if before < BUSY_REPLICA_BYTES_MIN && share.bytes >= BUSY_REPLICA_BYTES_MIN {
            self.current += 1;
        }
        // A budget that fell at once would make all its records overdue, and pause the appends.
        let wanted = budget_of(self.current.max(self.previous));
        self.budget = wanted.max(self.budget.saturating_sub(bytes));
        self.last_append = now;

        self.round_bytes += bytes;
        if self.round_bytes >= WRITE_BEHIND_BYTES_MAX {
            self.previous = std::mem::take(&mut self.current);
            (self.round, self.round_bytes) = (self.round + 1, 0);
        }
    }

    /// When the shard counts as idle, if it has more than the usual budget to give back.
    pub(crate) fn idle_at(&self) -> Option<Tick> {
        (self.budget > WRITE_BEHIND_BYTES_MAX).then(|| self.last_append.after_ms(BUSY_FOR_MS))
    }

    /// Postpones [`Self::idle_at`], as an append does.
    pub(crate) fn stay_busy(&mut self, now: Tick) {
        self.last_append = now;
    }

    /// Forgets the busy partitions if the shard is idle. Returns whether it has done so.
    pub(crate) fn end_if_idle(&mut self, now: Tick) -> bool {
        let is_idle = self.idle_at().is_some_and(|at| now >= at);
        if is_idle {
            *self = Self {
                round: self.round + 1,
                ..Self::default()
            };
        }
        is_idle
    }
}
