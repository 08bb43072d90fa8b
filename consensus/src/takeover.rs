//! One of two voters continues alone (ADR 0033).
//!
//! A voter that is part of every quorum holds every committed entry, so it may lead without the
//! other's vote. Only one of the two may do so, which the caller ensures. In the term that it was
//! granted it sends nothing, commits its log and demotes the other voter. It then elects itself as
//! any sole voter does.

use raft::StateRole;
use raft::eraftpb::{ConfChangeType, MessageType};
use thalweg_model::{ReplicaId, Term};

use crate::{Group, MembershipChange, membership_codec};

impl Group {
    /// The other voters, if there are any and no quorum can form without this replica, also after
    /// the membership changes in its log.
    #[must_use]
    pub fn partners(&self) -> Option<Vec<ReplicaId>> {
        let own = self.config.replica;
        let needs_own = |voters: &[ReplicaId]| voters.len() <= 2 && voters.contains(&own);
        let members = self.members();
        if !needs_own(&members.voters)
            || !(members.voters_outgoing.is_empty() || needs_own(&members.voters_outgoing))
        {
            return None;
        }

        let mut voters = members.voters.clone();
        for entry in self.node.store().changes_after(self.membership_index) {
            for single in &membership_codec::decode_raft(&entry.data).changes {
                voters.retain(|voter| voter.0 != single.node_id);
                if single.change_type == ConfChangeType::AddNode {
                    voters.push(ReplicaId(single.node_id));
                }
            }
            if !needs_own(&voters) {
                return None;
            }
        }

        let mut partners = [&members.voters[..], &members.voters_outgoing].concat();
        partners.retain(|&voter| voter != own);
        partners.dedup();
        (!partners.is_empty()).then_some(partners)
    }

    /// The term of the last entry that is known to be committed.
    #[must_use]
    pub fn committed_term(&self) -> Term {
        let term = self.node.raft.raft_log.term(self.committed().0);
        Term(term.unwrap_or(0))
    }

    /// The term of the last entry that is durable here.
    #[must_use]
    pub fn durable_term(&self) -> Term {
        let log = &self.node.raft.raft_log;
        Term(log.term(log.persisted).unwrap_or(0))
    }

    /// Whether this replica has had everything that was committed, at some time since the process
    /// started. Until then its log may be from an old backup.
    #[must_use]
    pub fn has_been_current(&self) -> bool {
        self.has_been_current
    }

    /// Declares that nothing was committed that this replica lacks, because its group is new.
    pub fn assume_current(&mut self) {
        self.has_been_current = true;
    }

    /// Notes whether this replica is current, after a message of `kind` with this commit index from
    /// its leader.
    pub(crate) fn compare_commit(&mut self, kind: MessageType, leader_commit: u64) {
        let raft = &self.node.raft;
        self.has_been_current = self.has_been_current
            || !self.is_restrained()
                && matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat)
                && raft.raft_log.committed >= leader_commit
                && raft.raft_log.match_term(raft.raft_log.committed, raft.term);
    }

    /// Starts to become the only voter, in `term`. False if that term has begun, or the replica
    /// cannot do so now.
    pub fn take_over(&mut self, term: Term) -> bool {
        if term <= self.term()
            || !self.is_durable()
            || self.is_restrained()
            || self.partners().is_none()
        {
            return false;
        }
        self.lead_alone(term);
        true
    }

    pub(crate) fn is_durable(&self) -> bool {
        let log = &self.node.raft.raft_log;
        log.persisted == log.last_index() && self.pending_snapshot.is_none()
    }

    /// Begins a term as its leader, without an election.
    pub(crate) fn lead_alone(&mut self, term: Term) {
        let raft = &mut self.node.raft;
        raft.become_follower(term.0 - 1, 0);
        raft.become_candidate();
        raft.become_leader();
        self.takeover = Some(term);
        self.outgrown_in = None;
        self.set_seeded_timeout();
    }

    /// Whether this replica leads by [`Self::take_over`]. It must not accept entries then.
    #[must_use]
    pub fn is_taking_over(&self) -> bool {
        self.takeover == Some(self.term()) && self.node.raft.state == StateRole::Leader
    }

    /// The term of the entry that set the membership, if the log still has it.
    #[must_use]
    pub fn membership_term(&self) -> Option<Term> {
        let term = self.node.raft.raft_log.term(self.membership_index.0);
        term.ok().filter(|&term| term > 0).map(Term)
    }

    /// Sets the term up to which any period of this replica as the sole voter is known to have
    /// ended.
    pub fn supersede(&mut self, term: Option<Term>) {
        self.superseded_in = term;
    }

    /// Like [`Self::supersede`], for a partition that has gained voters. It holds until this
    /// replica has caught up, whatever is reassigned meanwhile.
    pub fn outgrow(&mut self, term: Term) {
        if self.is_alone() && self.node.raft.state != StateRole::Leader {
            self.outgrown_in = Some(term);
        }
    }

    /// Whether this replica is the only voter by a log of such a term. That log is from a backup,
    /// and leading with it would split the partition's history.
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        let outgrown_in = self.outgrown_in.filter(|_| !self.has_been_current);
        let last_term = self.superseded_in.max(outgrown_in);
        self.node.raft.state != StateRole::Leader
            && last_term.is_some_and(|term| self.committed_term() <= term && self.is_alone())
    }

    /// Commits what is durable here, and takes the next step once all of the log is applied.
    pub(crate) fn continue_takeover(&mut self) {
        if !self.is_taking_over() {
            return;
        }

        let raft = &mut self.node.raft;
        let (persisted, term) = (raft.raft_log.persisted, raft.term);
        raft.raft_log.maybe_commit(persisted, term);
        if self.committed() < self.last_index() {
            return;
        }

        if self.is_resetting {
            self.propose_reset();
        } else if !self.is_alone() {
            let mut learners = self.members().voters.clone();
            learners.retain(|&voter| voter != self.config.replica);
            let demotion = MembershipChange {
                learners,
                ..MembershipChange::default()
            };
            self.change_members(&demotion)
                .expect("a leader that has applied its whole log can change the members");
        } else if self.is_membership_durable() {
            self.node.raft.become_follower(term, 0);
            self.campaign();
        }
    }
}
