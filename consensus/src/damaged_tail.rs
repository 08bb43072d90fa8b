//! A leader abandons the tail of its log if that is damaged and no other voter has it (ADR 0051).
//!
//! It cannot send those entries, so it would never commit anything, and no other voter could be
//! elected against its longer log. They were never committed. It therefore steps down and votes as
//! if it lacked them, until the next leader has overwritten them.

use raft::eraftpb::MessageType;
use raft::{ProgressState, StateRole};
use thalweg_model::{LogIndex, Term};

use crate::{Group, Message};

#[derive(Clone, Copy, Debug)]
pub(crate) struct AbandonedTail {
    /// The last entry before the tail.
    kept: (Term, LogIndex),
    /// The term in which this replica led. Its log ends with an entry of that term.
    led_in: Term,
}

impl Group {
    /// Abandons the entries that all other voters are known to lack, if `damaged` is among them and
    /// none of them can have been committed. Returns whether it did.
    pub fn abandon_tail(&mut self, damaged: LogIndex) -> bool {
        let (raft, members) = (&self.node.raft, self.members().clone());
        // The voters before a change that is in progress may have committed without the others.
        if raft.state != StateRole::Leader || !members.voters_outgoing.is_empty() {
            return false;
        }

        // Probing starts at the leader's end, and goes back only over entries that are refused.
        let others = members
            .voters
            .iter()
            .filter(|&&id| id != self.config.replica);
        let first_lacking = others.map(|id| match raft.prs().get(id.0) {
            Some(progress) if progress.state != ProgressState::Snapshot => progress.next_idx,
            Some(_) | None => u64::MAX,
        });
        let uncommitted = raft.raft_log.committed + 1..=damaged.0;
        let Some(first) = first_lacking
            .max()
            .filter(|index| uncommitted.contains(index))
        else {
            return false;
        };
        let Ok(term) = raft.raft_log.term(first - 1) else {
            return false;
        };

        self.abandoned_tail = Some(AbandonedTail {
            kept: (Term(term), LogIndex(first - 1)),
            led_in: self.term(),
        });
        self.forget_leader();
        true
    }

    /// The last entry before the abandoned tail, while the log has one. The replica does not
    /// campaign then.
    #[must_use]
    pub fn last_kept_entry(&self) -> Option<(Term, LogIndex)> {
        let (last_term, _) = self.last_entry();
        let abandoned = self
            .abandoned_tail
            .filter(|tail| tail.led_in == last_term)?;
        Some(abandoned.kept)
    }

    /// Rewrites a vote request so that a candidate that lacks only the abandoned tail counts as up
    /// to date.
    pub(crate) fn ignore_abandoned_tail(&self, Message(message): &mut Message) {
        let is_vote_request = [MessageType::MsgRequestVote, MessageType::MsgRequestPreVote]
            .contains(&message.msg_type);
        let last = (Term(message.log_term), LogIndex(message.index));
        if is_vote_request && self.last_kept_entry().is_some_and(|kept| last >= kept) {
            let (term, index) = last.max(self.last_entry());
            (message.log_term, message.index) = (term.0, index.0);
        }
    }
}
