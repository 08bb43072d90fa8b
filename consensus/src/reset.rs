//! A replica becomes the only member of a group that has lost its quorum (ADR 0036). Committed
//! entries that it lacks are lost.
//!
//! It proceeds as in a takeover, but need not be a voter, or even a member. It first acts as the
//! only voter, ignoring the changes that its log still holds, and then appends an entry that resets
//! the members in the same way on every replica that follows it later.

use raft::eraftpb::{ConfChangeV2, ConfState};
use thalweg_model::{ReplicaId, Term};

use crate::rollback::Restraint;
use crate::{Group, GroupConfig, GroupState, MembershipChange, membership_codec};

fn adding(voter: ReplicaId) -> ConfChangeV2 {
    let change = MembershipChange {
        voters: vec![voter],
        ..MembershipChange::default()
    };
    change.to_raft()
}

impl Group {
    /// Starts to become the only member, in `term` or a later one. No former member's message may
    /// reach it any more. False if it cannot start now.
    pub fn reset(&mut self, term: Term) -> bool {
        if !self.is_durable() {
            return false;
        }
        let raft = &mut self.node.raft;
        raft.become_follower(raft.term, 0);
        self.is_resetting = true;
        self.restraint = Restraint::default();
        self.keep_only(self.config.replica);
        self.lead_alone(term.max(Term(self.term().0 + 1)));
        true
    }

    /// Starts anew with another id or log, and keeps the restrictions after a possible rollback. No
    /// write may be outstanding.
    pub fn restart(&mut self, config: GroupConfig, state: GroupState) {
        let (restraint, is_sparing) = (self.restraint, self.is_sparing());
        *self = Self::new(config, state);
        self.restraint = restraint;
        self.send_sparingly(is_sparing);
    }

    /// Keeps the commit index out of responses, while it may refer to entries that a reset has
    /// given up.
    pub fn hide_commit(&mut self, is_hidden: bool) {
        self.hides_commit = is_hidden;
    }

    /// Whether a reset has begun and is not committed.
    #[must_use]
    pub fn is_resetting(&self) -> bool {
        self.is_resetting
    }

    pub(crate) fn propose_reset(&mut self) {
        let mut entry = adding(self.config.replica);
        entry.context = membership_codec::RESET;
        self.node
            .propose_conf_change(Vec::new(), entry)
            .expect("a leader that has applied its whole log can change the members");
    }

    /// Makes a replica the only member, in steps that the raft crate accepts from any
    /// configuration.
    pub(crate) fn keep_only(&mut self, voter: ReplicaId) -> ConfState {
        if !self.members().voters_outgoing.is_empty() {
            self.apply_step(&ConfChangeV2::default());
        }
        let mut state = self.apply_step(&adding(voter));
        let members = self.members().clone();
        for other in members.voters.into_iter().chain(members.learners) {
            if other != voter {
                let removal = MembershipChange {
                    removed: vec![other],
                    ..MembershipChange::default()
                };
                state = self.apply_step(&removal.to_raft());
            }
        }
        state
    }

    fn apply_step(&mut self, step: &ConfChangeV2) -> ConfState {
        let state = self.node.apply_conf_change(step);
        self.copy_members();
        state.expect("each step changes one member and leaves a voter")
    }
}
