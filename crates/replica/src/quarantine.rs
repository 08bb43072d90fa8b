//! Keeps the records of a node without which restored nodes have continued (ADR 0047).
//!
//! Raft truncates whatever a replica does not know to be committed, and a crash loses that
//! knowledge. Such a node therefore treats any conflict with a leader as a divergence.

use thalweg_consensus::Message;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::LogIndex;

use crate::Shard;
use crate::partition::Replica;
use crate::recovery::committed_end;

/// What a replica that has not caught up since the start does with records that its leader lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conflicts {
    /// It drops them, because the leader has all committed records.
    #[default]
    Truncate,
    /// It ignores the leader until the other nodes have said whether they were rolled back.
    Postpone,
    /// It keeps them, and counts as diverged.
    Keep,
}

impl<D: Disk> Shard<D> {
    /// Sets what the replicas do from now on.
    pub fn set_conflicts(&mut self, conflicts: Conflicts) {
        self.holds.conflicts = conflicts;
    }

    /// See [`Self::set_conflicts`].
    #[must_use]
    pub fn conflicts(&self) -> Conflicts {
        self.holds.conflicts
    }

    /// Keeps the files of a replica that is about to be removed, if it may have the only copy of
    /// committed records. Returns the name of its directory then.
    pub fn quarantine(&mut self, group: GroupId) -> Option<String> {
        let replica = self.replicas.get_mut(&group)?;
        let is_uncompared =
            self.holds.conflicts == Conflicts::Keep && replica.group.is_restrained();
        if !replica.has_diverged && !is_uncompared || replica.log.size_bytes() == 0 {
            return None;
        }
        replica.has_diverged = true;
        let dir = replica.dir.clone();
        self.set_heir(group, None);
        self.preserve(group);
        Some(dir)
    }

    /// Whether Raft must not have a message, because it would discard records that are to be kept.
    pub(crate) fn refuses_conflict(&mut self, group: GroupId, message: &Message) -> bool {
        let conflicts = self.holds.conflicts;
        let is_refused =
            conflicts != Conflicts::Truncate && self.replicas[&group].would_lose_records(message);
        if is_refused && conflicts == Conflicts::Keep {
            self.note_divergence(group);
        }
        is_refused
    }
}

impl<D: Disk> Replica<D> {
    fn would_lose_records(&self, message: &Message) -> bool {
        let raft = &self.group;
        if !raft.is_restrained() || message.term() < raft.term() {
            return false;
        }
        if let Some(snapshot) = message.snapshot() {
            return !raft.has_entry(snapshot.index, snapshot.term) && self.log.size_bytes() > 0;
        }

        let (index, term) = message.prev_entry();
        if !message.is_append() || !raft.has_entry(index, term) {
            return false;
        }
        let first_new = message
            .entries()
            .find(|entry| !raft.has_entry(entry.index, entry.term));
        first_new.is_some_and(|entry| {
            let last_kept = LogIndex(entry.index.0.saturating_sub(1));
            last_kept < self.log.last_entry().index
                && committed_end(&self.log, last_kept).ok() != Some(self.log.log_end())
        })
    }
}
