//! Sends the commit indexes that no append has carried, for all partitions together (ADR 0075).

use thalweg_log::disk::Disk;
use thalweg_model::{Now, Tick};

use crate::Shard;
use crate::group_set::GroupSet;
use crate::limits::{APPEND_EXPECTED_MS, COMMIT_DELAY_MS};
use crate::partition::Replica;

/// The leaders that may have a commit index to send.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    owing: GroupSet,
    deadline: Option<Tick>,
    /// See [`Shard::serve_only_from_leaders`].
    awaits_appends: bool,
}

/// Tells whether a partition is about to get another append, which would carry its commit index.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cadence {
    /// [`APPEND_EXPECTED_MS`] after the last append.
    next_by: Tick,
    /// Whether the last append came by that time of the one before.
    is_steady: bool,
}

impl Cadence {
    pub(crate) fn note_append(&mut self, now: Tick) {
        self.is_steady = now < self.next_by;
        self.next_by = now.after_ms(APPEND_EXPECTED_MS);
    }

    fn expects_append(self, now: Tick) -> bool {
        self.is_steady && now < self.next_by
    }
}

impl Pacing {
    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.deadline
    }

    /// Schedules the announcement of a replica's commit index, if it has a new one. Each Raft tick
    /// calls this too, which covers an expected append that does not come.
    pub(crate) fn note_commit<D: Disk>(&mut self, replica: &Replica<D>, now: Tick) {
        let waits = self.awaits_appends && replica.is_awake && replica.cadence.expects_append(now);
        if !waits && replica.group.owes_commit() {
            self.owing.insert(replica.id);
            self.deadline
                .get_or_insert_with(|| now.after_ms(COMMIT_DELAY_MS));
        }
    }
}

impl<D: Disk> Shard<D> {
    /// Declares that this node sends no consumer to a follower. A partition with steady appends then
    /// leaves its commit index to the next one, and its followers can learn of a commit 210 ms late.
    pub fn serve_only_from_leaders(&mut self) {
        self.pacing.awaits_appends = true;
    }

    pub(crate) fn announce_due_commits(&mut self, now: Now) {
        if self.pacing.deadline.take_if(|at| *at <= now.tick).is_none() || self.failed.is_some() {
            return;
        }
        for group in std::mem::take(&mut self.pacing.owing).iter() {
            let owes_commit = |replica: &Replica<D>| replica.group.owes_commit();
            if self.replicas.get(&group).is_some_and(owes_commit)
                && !self.quiesce_after_commit(group, now)
                && let Some(replica) = self.replicas.get_mut(&group)
            {
                replica.group.announce_commit();
                self.process_ready(group);
            }
        }
    }
}
