//! Changes of a group's members: learners first, then all at once through a joint configuration.

use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};
use raft::{ProgressState, StateRole};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::limits::CATCH_UP_ENTRIES_MAX;
use crate::{Group, Membership, membership_codec};

/// A change of the members; one at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipChange {
    /// Replicas that become learners.
    pub learners: Vec<ReplicaId>,
    /// Replicas that become voters.
    pub voters: Vec<ReplicaId>,
    /// Members to remove.
    pub removed: Vec<ReplicaId>,
}

/// Why the members were not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Another replica leads.
    #[error("this replica does not lead its group")]
    NotLeader,
    /// An earlier change is still in progress.
    #[error("a membership change is already in progress")]
    UnderWay,
}

impl MembershipChange {
    /// The next change from `current` toward the voters `wanted` and the permanent learners
    /// `observers`; `None` if nothing can be done now. A new voter stays a learner until
    /// `caught_up` holds for it.
    #[must_use]
    pub fn toward(
        wanted: &[ReplicaId],
        observers: &[ReplicaId],
        current: &Membership,
        caught_up: impl Fn(ReplicaId) -> bool,
    ) -> Option<Self> {
        let is_in = |ids: &[ReplicaId], id: &ReplicaId| ids.contains(id);
        let new: Vec<_> = wanted
            .iter()
            .copied()
            .filter(|id| !is_in(&current.voters, id))
            .collect();
        let unknown: Vec<_> = new
            .iter()
            .chain(observers)
            .copied()
            .filter(|id| !is_in(&current.learners, id) && !is_in(&current.voters, id))
            .collect();
        if !unknown.is_empty() {
            return Some(Self {
                learners: unknown,
                ..Self::default()
            });
        }

        let members = current.voters.iter().chain(&current.learners).copied();
        let stays = |id: &ReplicaId| is_in(wanted, id) || is_in(observers, id);
        let removed: Vec<_> = members.filter(|id| !stays(id)).collect();
        let voters = current.voters.iter().copied();
        let demoted: Vec<_> = voters
            .filter(|id| !is_in(wanted, id) && is_in(observers, id))
            .collect();

        let is_ready = new.iter().all(|&id| caught_up(id));
        let is_done = new.is_empty() && removed.is_empty() && demoted.is_empty();
        (is_ready && !is_done).then_some(Self {
            learners: demoted,
            voters: new,
            removed,
        })
    }

    /// Whether it neither promotes nor removes a member.
    #[must_use]
    pub fn only_adds_learners(&self) -> bool {
        self.voters.is_empty() && self.removed.is_empty()
    }

    /// Whether it changes `voters`, and two remain.
    fn leaves_new_pair(&self, voters: &[ReplicaId]) -> bool {
        let stays = |id: &&ReplicaId| !self.removed.contains(id) && !self.learners.contains(id);
        let staying = voters.iter().filter(stays).count();
        staying + self.voters.len() == 2 && (staying < voters.len() || !self.voters.is_empty())
    }

    pub(crate) fn to_raft(&self) -> ConfChangeV2 {
        let kinds = [
            (&self.learners, ConfChangeType::AddLearnerNode),
            (&self.voters, ConfChangeType::AddNode),
            (&self.removed, ConfChangeType::RemoveNode),
        ];
        let mut changes = Vec::new();
        for (ids, kind) in kinds {
            for id in ids {
                let mut single = ConfChangeSingle {
                    node_id: id.0,
                    ..ConfChangeSingle::default()
                };
                single.set_change_type(kind);
                changes.push(single);
            }
        }

        ConfChangeV2 {
            changes: changes.into(),
            ..ConfChangeV2::default()
        }
    }
}

impl Group {
    /// Whether a membership change may be in progress.
    #[must_use]
    pub fn may_be_changing(&self) -> bool {
        self.node.raft.has_pending_conf()
    }

    /// Whether the log has a change that adds a voter and is not applied yet.
    #[must_use]
    pub fn gains_voters(&self) -> bool {
        let mut entries = self.node.store().changes_after(self.membership_index);
        entries.any(|entry| {
            let changes = membership_codec::decode_raft(&entry.data).changes;
            (changes.iter()).any(|change| change.change_type == ConfChangeType::AddNode)
        })
    }

    /// Proposes a membership change, which takes effect when it is committed. A change of several
    /// members goes through a joint configuration, which ends automatically.
    ///
    /// # Errors
    /// This replica does not lead, or another change is in progress.
    pub fn change_members(&mut self, change: &MembershipChange) -> Result<(), ChangeError> {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            return Err(ChangeError::NotLeader);
        }
        if raft.has_pending_conf() || !self.members().voters_outgoing.is_empty() {
            return Err(ChangeError::UnderWay);
        }
        let mut entry = change.to_raft();
        if change.leaves_new_pair(&self.members().voters) {
            // The old voters may commit entries behind the change before they apply it. The entry
            // that ends a joint configuration follows those, so each of the two that has it holds
            // everything committed: see `take_over`.
            entry.transition = ConfChangeTransition::Implicit;
        }
        let proposed = self.node.propose_conf_change(Vec::new(), entry);
        proposed.map_err(|_dropped| ChangeError::UnderWay)
    }

    /// The voters, unless they are being changed. `observers` are the permanent learners. A change
    /// is complete only when a majority of voters has it durably: until then an election may need
    /// the removed members.
    #[must_use]
    pub fn settled_voters(&self, observers: &[ReplicaId]) -> Option<Vec<ReplicaId>> {
        let current = self.members().clone();
        let is_new = |learner: &ReplicaId| !observers.contains(learner);
        let is_changing = self.may_be_changing()
            || !current.voters_outgoing.is_empty()
            || current.learners.iter().any(is_new);
        let informed = current
            .voters
            .iter()
            .filter(|&&voter| self.knows_membership(voter));
        let is_known = defect::is_on(Defect::ChangeOverWhenCommitted)
            || 2 * informed.count() > current.voters.len();
        let is_settled = !is_changing && is_known;
        is_settled.then_some(current.voters)
    }

    /// Whether a replica has durably applied the last membership change, as far as the leader
    /// knows.
    #[must_use]
    pub fn knows_membership(&self, replica: ReplicaId) -> bool {
        if replica == self.config.replica {
            return self.is_membership_durable();
        }
        let progress = self.node.raft.prs().get(replica.0);
        progress.is_some_and(|progress| progress.committed_index >= self.membership_index.0)
    }

    /// Whether a follower has nearly all of the leader's entries.
    #[must_use]
    pub fn is_caught_up(&self, replica: ReplicaId) -> bool {
        let progress = self.node.raft.prs().get(replica.0);
        progress.is_some_and(|progress| {
            progress.state == ProgressState::Replicate
                && progress.matched + CATCH_UP_ENTRIES_MAX >= self.last_index().0
        })
    }

    /// Extends the known log back to its real start, with the terms of the older entries. A sole
    /// voter does not load them until it gets another member.
    pub fn prepend_terms(&mut self, start: (LogIndex, Term), terms: &[(LogIndex, Term)]) {
        self.node.mut_store().prepend_terms(start, terms);
    }

    /// The entry before the first one that the group knows of.
    #[must_use]
    pub fn known_from(&self) -> LogIndex {
        self.node.store().start().0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> Vec<ReplicaId> {
        ids.iter().copied().map(ReplicaId).collect()
    }

    #[test]
    fn new_replica_is_a_learner_before_one_joint_change_promotes_it() {
        let wanted = ids(&[2, 3, 4]);
        let mut current = Membership {
            voters: ids(&[1, 2, 3]),
            ..Membership::default()
        };
        let step = |current: &Membership, caught_up: bool| {
            MembershipChange::toward(&wanted, &[], current, |_| caught_up)
        };
        let first = step(&current, false).expect("the new one is no member yet");
        assert_eq!(first.learners, ids(&[4]));
        assert!(first.voters.is_empty() && first.removed.is_empty());
        current.learners = ids(&[4]);
        assert_eq!(step(&current, false), None);
        let second = step(&current, true).expect("it has all entries");
        assert_eq!((second.voters, second.removed), (ids(&[4]), ids(&[1])));
        current.voters = ids(&[2, 3, 4]);
        current.learners = Vec::new();
        assert_eq!(step(&current, true), None);
    }

    #[test]
    fn observer_stays_a_learner_and_a_voter_can_be_demoted() {
        let mut current = Membership {
            voters: ids(&[1]),
            ..Membership::default()
        };
        let toward = |wanted: &[u64], observers: &[u64], current: &Membership| {
            MembershipChange::toward(&ids(wanted), &ids(observers), current, |_| true)
        };
        let first = toward(&[1], &[2], &current).expect("the observer is no member yet");
        assert_eq!(first.learners, ids(&[2]));
        current.learners = ids(&[2]);
        assert_eq!(toward(&[1], &[2], &current), None);
        let exchanged = toward(&[2], &[1], &current).expect("they change places");
        assert_eq!(
            (exchanged.voters, exchanged.learners),
            (ids(&[2]), ids(&[1]))
        );
        let removal = toward(&[1], &[], &current).expect("the observer is to go");
        assert_eq!(removal.removed, ids(&[2]));
    }
}
