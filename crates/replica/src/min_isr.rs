//! `min.insync.replicas` above a majority: a client's batch is acknowledged when that many replicas
//! have it, which is later than its commit.

use std::collections::VecDeque;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::Offset;

use crate::commit::completions;
use crate::partition::{AckWaiter, EntryEnd, Replica, Role};
use crate::{AppendError, Effect, Shard};

/// Tracks committed entries that are not yet on `min.insync.replicas` replicas.
#[derive(Debug, Default)]
pub(crate) struct MinIsrTracker {
    under_replicated: VecDeque<EntryEnd>,
    /// End offset of the last entry that reached enough replicas.
    replicated_end: Offset,
    /// The appends that wait for these entries, in offset order.
    pub(crate) waiting: VecDeque<AckWaiter>,
}

impl MinIsrTracker {
    /// Adds committed entries that need more replicas, and their waiters.
    pub(crate) fn commit(&mut self, entries: Vec<EntryEnd>, waiting: Vec<AckWaiter>) {
        self.under_replicated.extend(entries);
        self.waiting.extend(waiting);
    }

    /// Whether the records up to `end` still need more replicas.
    pub(crate) fn is_under_replicated(&self, end: Offset) -> bool {
        !self.under_replicated.is_empty() && end > self.replicated_end
    }

    /// Adds the waiter of a duplicate whose original is already committed.
    pub(crate) fn add_waiter(&mut self, waiting: AckWaiter) {
        let at = self
            .waiting
            .partition_point(|waiter| waiter.end <= waiting.end);
        self.waiting.insert(at, waiting);
    }
}

impl<D: Disk> Shard<D> {
    /// Completes the appends that reached enough replicas, and fails the rest if the ISR is too
    /// small.
    pub(crate) fn check_min_isr(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        let needed = replica.min_isr_above_majority();
        let log_start = replica.log.log_start();
        let Role::Leader(leader) = &mut replica.role else {
            return;
        };
        let min_isr = &mut leader.min_isr;
        if min_isr.under_replicated.is_empty() && min_isr.waiting.is_empty() {
            return;
        }

        // If the setting was lowered meanwhile, the commit is enough.
        let replicated = needed.map(|needed| replica.group.matched_by(needed));
        while let Some(entry) = min_isr.under_replicated.front()
            && replicated.is_none_or(|replicated| entry.index <= replicated)
        {
            min_isr.replicated_end = entry.end;
            min_isr.under_replicated.pop_front();
        }

        let is_done = |waiter: &AckWaiter| {
            min_isr.under_replicated.is_empty() || waiter.end <= min_isr.replicated_end
        };
        let done = min_isr.waiting.partition_point(is_done);
        let done = min_isr.waiting.drain(..done);
        self.effects.extend(completions(done, log_start));

        if needed.is_some_and(|needed| leader.in_sync.replicas.len() < needed) {
            let rejected = leader.min_isr.waiting.drain(..);
            self.effects.extend(rejected.map(|waiter| Effect::Complete {
                ticket: waiter.ticket,
                result: Err(AppendError::NotEnoughReplicasAfterAppend),
            }));
        }
    }
}

impl<D: Disk> Replica<D> {
    /// `min.insync.replicas`, if it exceeds the majority that a commit guarantees.
    pub(crate) fn min_isr_above_majority(&self) -> Option<usize> {
        let voters = self.group.members().voters.len();
        let needed = self.spec.min_insync_replicas;
        (needed > voters / 2 + 1).then_some(needed)
    }
}
