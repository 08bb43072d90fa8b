//! A leader leaves out the messages that an append makes needless (ADR 0075).
//!
//! An append carries the commit index and restarts the follower's election timer. So a new commit
//! index waits for the next append, and a follower that acknowledges appends gets no heartbeats.
//! If no append follows, the notice that the group quiesces carries the commit index.

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{self, MessageType};
use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::{Group, Message};

/// A follower that takes the commit index from a notice of quiescence puts this into the rejection
/// hint of its acknowledgements, which Raft does not read. One whose topic is not known yet leaves it 0.
const TAKES_COMMIT_FROM_NOTICE: u64 = 1;

/// Marks a heartbeat that stands for such a notice. Raft copies it into the response.
const NOTICE_CONTEXT: &[u8] = b"quiesce";

/// What a leader has recently told and heard.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    is_sparing: bool,
    /// The commit index that was last sent to all followers.
    announced: u64,
    /// Whether entries were proposed since the last round of heartbeats.
    has_proposed: bool,
    /// The followers that have acknowledged an append since then.
    responsive: Vec<ReplicaId>,
    /// The followers whose last acknowledgement had [`TAKES_COMMIT_FROM_NOTICE`].
    notified: Vec<ReplicaId>,
}

/// Whether a message responds to a notice of quiescence, which gets no response.
pub(crate) fn responds_to_notice(message: &eraftpb::Message) -> bool {
    message.msg_type == MessageType::MsgHeartbeatResponse && message.context == NOTICE_CONTEXT
}

impl Group {
    /// Turns the saving of messages on or off. While it is on, the caller has to call
    /// [`Self::announce_commit`] soon after [`Self::owes_commit`] holds.
    pub fn send_sparingly(&mut self, is_sparing: bool) {
        self.pacing.is_sparing = is_sparing;
        self.node.skip_bcast_commit(is_sparing);
    }

    /// See [`Self::send_sparingly`].
    #[must_use]
    pub fn is_sparing(&self) -> bool {
        self.pacing.is_sparing
    }

    /// Whether this replica leads, and has a commit index that it has not sent to its followers.
    #[must_use]
    pub fn owes_commit(&self) -> bool {
        let raft = &self.node.raft;
        self.pacing.is_sparing
            && raft.state == StateRole::Leader
            && raft.raft_log.committed > self.pacing.announced
            && raft.prs().iter().len() > 1
    }

    /// Sends the commit index to the followers, unless an append has carried it.
    pub fn announce_commit(&mut self) {
        if self.owes_commit() {
            self.pacing.announced = self.node.raft.raft_log.committed;
            self.node.raft.bcast_append();
        }
    }

    /// New entries were sent with the commit index. A follower whose window is full gets both when
    /// it responds.
    pub(crate) fn note_proposal(&mut self) {
        self.pacing.announced = self.node.raft.raft_log.committed;
        self.pacing.has_proposed = true;
    }

    /// The notices of quiescence have carried the commit index.
    pub fn note_quiescence(&mut self) {
        self.pacing.announced = self.node.raft.raft_log.committed;
    }

    /// The heartbeat for which a leader's notice stands, if this replica has the notice's entry and
    /// does not know that it is committed.
    #[must_use]
    pub fn heartbeat_for_notice(
        &self,
        leader: ReplicaId,
        term: Term,
        last: LogIndex,
    ) -> Option<Message> {
        let is_news = self.pacing.is_sparing && term == self.term() && self.committed() < last;
        (is_news && self.has_entry(last, term)).then(|| {
            Message(eraftpb::Message {
                msg_type: MessageType::MsgHeartbeat,
                from: leader.0,
                to: self.config.replica.0,
                term: term.0,
                commit: last.0,
                context: Bytes::from_static(NOTICE_CONTEXT),
                ..eraftpb::Message::default()
            })
        })
    }

    /// Whether a follower needs no other message than the notice to learn of the commit index. Its
    /// knowledge of a membership change has to be confirmed.
    pub(crate) fn takes_commit_from_notice(&self, follower: ReplicaId) -> bool {
        self.pacing.notified.contains(&follower) && self.knows_membership(follower)
    }

    pub(crate) fn mark_acknowledgement(&self, message: &mut eraftpb::Message) {
        let is_accepted = message.msg_type == MessageType::MsgAppendResponse && !message.reject;
        if self.pacing.is_sparing && is_accepted {
            message.reject_hint = TAKES_COMMIT_FROM_NOTICE;
        }
    }

    pub(crate) fn note_acknowledgement(&mut self, follower: ReplicaId, hint: u64) {
        let pacing = &mut self.pacing;
        if !pacing.is_sparing {
            return;
        }
        if !pacing.responsive.contains(&follower) {
            pacing.responsive.push(follower);
        }
        pacing.notified.retain(|&other| other != follower);
        (pacing.notified).extend((hint == TAKES_COMMIT_FROM_NOTICE).then_some(follower));
    }

    /// If a tick has queued a round of heartbeats after the first `queued` messages, drops those for
    /// the followers that were sent new entries and have responded since the last round.
    pub(crate) fn drop_needless_heartbeats(&mut self, queued: usize) {
        let raft = &mut self.node.raft;
        if !self.pacing.is_sparing || raft.msgs.len() == queued {
            return;
        }

        let (pacing, last) = (&mut self.pacing, raft.raft_log.last_index());
        let mut messages = raft.msgs.split_off(queued);
        messages.retain(|message| {
            let progress = raft.prs().get(message.to);
            let is_needless = message.msg_type == MessageType::MsgHeartbeat
                && pacing.has_proposed
                && pacing.responsive.contains(&ReplicaId(message.to))
                && progress.is_some_and(|progress| progress.next_idx > last);
            !is_needless
        });
        raft.msgs.append(&mut messages);
        pacing.has_proposed = false;
        pacing.responsive.clear();
    }
}
