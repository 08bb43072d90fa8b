//! Partitions that continue with one replica's log after their quorum is lost (ADR 0036).

use thalweg_consensus::Role as RaftRole;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::partition::Replica;
use crate::{Effect, Shard};

/// A replica's log position and role, for choosing the most complete replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The replica.
    pub replica: ReplicaId,
    /// Its current term.
    pub term: Term,
    /// Term and index of its last entry. The log with the greater pair is more complete.
    pub last: (Term, LogIndex),
    /// The voters of its group; empty while they are being changed, or if this replica may not lead
    /// with its log.
    pub voters: Vec<ReplicaId>,
    /// It is no voter, not even in a change that is in progress.
    pub is_learner: bool,
    /// It leads its group.
    pub leads: bool,
    /// It may have been rolled back, and has not caught up.
    pub is_restrained: bool,
    /// Damage was found in its files.
    pub is_corrupt: bool,
}

impl LogEnd {
    /// Whether the replica considers itself a voter.
    #[must_use]
    pub fn votes(&self) -> bool {
        !self.is_learner && (self.voters.is_empty() || self.voters.contains(&self.replica))
    }
}

/// The last unclean election of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UncleanElection {
    /// The replica that was elected.
    pub replica: ReplicaId,
    /// The lowest term that it may lead in.
    pub term: Term,
    /// All other replicas with a lower id were discarded.
    pub first_new: ReplicaId,
    /// The partition has not regained all its replicas since.
    pub is_pending: bool,
}

impl UncleanElection {
    fn discards(&self, replica: ReplicaId) -> bool {
        replica < self.first_new && replica != self.replica
    }
}

impl<D: Disk> Replica<D> {
    /// Whether its log ends before the partition's last unclean election.
    pub(crate) fn predates_election(&self) -> bool {
        let (last_term, _) = self.group.last_entry();
        self.unclean
            .is_some_and(|election| last_term < election.term)
    }

    /// Whether another replica has won an unclean election, and this log has no entry since. An
    /// heir's high watermark cannot fall below a deletion, so it may cover discarded records.
    pub(crate) fn may_have_discarded_records(&self) -> bool {
        let own = self.spec.replica;
        self.predates_election() && self.unclean.is_some_and(|election| election.replica != own)
    }

    /// The term from which this replica must lead alone, if that reset is still pending.
    pub(crate) fn awaits_reset(&self) -> Option<Term> {
        let election = self.unclean?;
        let (raft, membership) = (&self.group, self.group.members().clone());
        let members = [
            membership.voters,
            membership.learners,
            membership.voters_outgoing,
        ]
        .concat();
        let is_due = raft.is_resetting()
            || raft.committed_term() < election.term
            || members.into_iter().any(|id| election.discards(id));
        let is_elected = election.is_pending && election.replica == self.spec.replica;
        (is_elected && is_due && !raft.is_taking_over()).then_some(election.term)
    }
}

impl<D: Disk> Shard<D> {
    /// The log position and role of a group's local replica.
    #[must_use]
    pub fn log_end(&self, group: GroupId) -> Option<LogEnd> {
        let replica = self.replicas.get(&group)?;
        let (own, members) = (replica.spec.replica, replica.group.members().clone());
        let last = replica.log.last_entry();
        let is_known = members.voters_outgoing.is_empty() && !replica.group.is_superseded();
        Some(LogEnd {
            replica: own,
            term: replica.group.term(),
            // A leader sends entries before its own log has them.
            last: if replica.group.role() == RaftRole::Leader {
                replica.group.last_entry()
            } else {
                let owned = replica.group.last_kept_entry();
                let in_log = Some((last.term, last.index));
                let newest = in_log.max(replica.valid_last_cached());
                owned.or(newest).unwrap_or_default()
            },
            is_learner: !members.voters.contains(&own) && !members.voters_outgoing.contains(&own),
            leads: replica.serving().is_some(),
            is_restrained: replica.group.is_restrained(),
            is_corrupt: replica.corruption.is_some(),
            voters: if is_known { members.voters } else { Vec::new() },
        })
    }

    /// Tells a replica of its partition's last unclean election. If it was elected, it becomes the
    /// only voter.
    pub fn elected_unclean(&mut self, group: GroupId, election: UncleanElection) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let is_new = replica
            .unclean
            .is_none_or(|known| known.term != election.term);
        if is_new {
            replica.was_elected_before_start = !self.holds.expects_new_replicas();
        }
        replica.unclean = Some(election);
        // Discarded replicas that are cut off from the controller may still have a leader.
        replica.peers.retain(|&id, _| !election.discards(id));
        let awaits_reset = replica.awaits_reset().is_some();

        // Discarded replicas may have released it, and they know nothing of later records.
        if is_new && self.holds.is_starting() && replica.predates_election() {
            self.hold_replica(group);
        }
        if awaits_reset {
            self.mark_replicated(group);
        }
    }

    /// Whether a replica's log ends before an unclean election that it has been told of. The voters
    /// in that log are then no longer those of the partition.
    #[must_use]
    pub fn predates_election(&self, group: GroupId) -> bool {
        let replica = self.replicas.get(&group);
        replica.is_some_and(Replica::predates_election)
    }

    /// Starts the membership reset that an unclean election requires.
    pub(crate) fn reset_if_elected(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let Some(term) = replica.awaits_reset() else {
            return;
        };

        replica.idle_ticks = 0;
        if replica.was_elected_before_start && replica.group.is_restrained() {
            // It may have been rolled back to before a reset that other replicas have followed.
            return;
        }

        if replica.inheritance.is_unsaved {
            return;
        }
        if replica.awaits_salvage() {
            return self.advance_salvage(group, term);
        }

        if replica.group.role() == RaftRole::Leader {
            replica.group.forget_leader();
            self.process_ready(group);
        }

        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        if replica.unwritten.is_empty() && replica.group.reset(term) {
            let warning = format!(
                "unclean leader election: {} continues at offset {}",
                replica.dir,
                replica.log.log_end()
            );
            self.effects.push(Effect::Warning(warning));
            if let Some(copy) = replica.segment_copy.take() {
                self.discard_copy(&copy);
            }
        }
    }

    /// Lets a stopped node's replica be read to its end, also beyond what it knows to be committed.
    pub fn assume_committed(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.high_watermark = replica.log.log_end();
        }
    }

    /// Keeps a replica's files when it is removed, durable and readable without the manifest.
    pub fn preserve(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.is_preserved = true;
            if let Err(error) = replica.log.write_out() {
                let warning = format!(
                    "the files of {} lack its newest records: {error}",
                    replica.dir
                );
                self.effects.push(Effect::Warning(warning));
            }
        }
    }
}
