//! `min.insync.replicas` above a majority: a client's batch is acknowledged when so many replicas have it, which is later than its
//! commit.

use std::collections::VecDeque;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::Offset;

use crate::commit::completions;
use crate::partition::{EntryEnd, Replica, Role, Waiting};
use crate::{AppendError, Effect, Shard};

/// What is committed and not on as many replicas as it has to be.
#[derive(Debug, Default)]
pub(crate) struct Minimum {
    /// The entries.
    short: VecDeque<EntryEnd>,
    /// Where the last entry ended that had come far enough.
    reached: Offset,
    /// Who waits for them, in offset order.
    pub(crate) waiting: VecDeque<Waiting>,
}

impl Minimum {
    /// Entries were committed, and have to come further.
    pub(crate) fn commit(&mut self, entries: Vec<EntryEnd>, waiting: Vec<Waiting>) {
        self.short.extend(entries);
        self.waiting.extend(waiting);
    }

    /// Whether what ends there has yet to come further.
    pub(crate) fn lacks(&self, end: Offset) -> bool {
        !self.short.is_empty() && end > self.reached
    }

    /// Somebody waits again for a batch that was committed before.
    pub(crate) fn wait(&mut self, waiting: Waiting) {
        let at = self.waiting.partition_point(|of| of.end <= waiting.end);
        self.waiting.insert(at, waiting);
    }
}

impl<D: Disk> Shard<D> {
    /// Tells those whose batches came far enough, and those whose will not: too few replicas are in sync.
    pub(crate) fn look_at_minimum(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let needed = replica.more_than_majority();
        let log_start = replica.log.log_start();
        let Role::Leader(leader) = &mut replica.role else {
            return;
        };
        let minimum = &mut leader.minimum;
        if minimum.short.is_empty() && minimum.waiting.is_empty() {
            return;
        }
        // Where the setting was lowered meanwhile, to be committed is enough.
        let held = needed.map(|needed| replica.group.held_by(needed));
        while let Some(entry) = minimum.short.front()
            && held.is_none_or(|held| entry.index <= held)
        {
            minimum.reached = entry.end;
            minimum.short.pop_front();
        }
        let is_done = |of: &Waiting| minimum.short.is_empty() || of.end <= minimum.reached;
        let done = minimum.waiting.partition_point(is_done);
        let done = minimum.waiting.drain(..done).collect();
        self.effects.extend(completions(done, log_start));
        if needed.is_some_and(|needed| leader.in_sync.replicas.len() < needed) {
            let refused = leader.minimum.waiting.drain(..);
            self.effects.extend(refused.map(|of| Effect::Complete {
                ticket: of.ticket,
                result: Err(AppendError::NotEnoughReplicasAfterAppend),
            }));
        }
    }
}

impl<D: Disk> Replica<D> {
    /// How many replicas a client's batch has to be on, if that is more than its commit promises.
    pub(crate) fn more_than_majority(&self) -> Option<usize> {
        let voters = self.group.membership().voters.len();
        let needed = self.spec.min_insync_replicas;
        (needed > voters / 2 + 1).then_some(needed)
    }
}
