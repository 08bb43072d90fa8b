//! Messages between the replicas of one group.

use raft::eraftpb;
use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::{Entry, Snapshot};

/// An opaque Raft message to another replica.
#[derive(Clone, Debug, PartialEq)]
pub struct Message(pub(crate) eraftpb::Message);

impl Message {
    /// The receiver.
    #[must_use]
    pub fn to(&self) -> ReplicaId {
        ReplicaId(self.0.to)
    }

    /// The sender.
    #[must_use]
    pub fn from(&self) -> ReplicaId {
        ReplicaId(self.0.from)
    }

    /// The sender's term.
    #[must_use]
    pub fn term(&self) -> Term {
        Term(self.0.term)
    }

    /// Whether it wakes a quiesced group. Heartbeats and positive responses to appends or
    /// heartbeats do not.
    #[must_use]
    pub fn wakes(&self) -> bool {
        use eraftpb::MessageType::{MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse};
        let kind = self.0.msg_type;
        let is_usual = [MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse].contains(&kind);
        !is_usual || self.0.reject
    }

    /// Whether its sender accepted entries or a heartbeat. A replica that has lost acknowledged,
    /// committed entries accepts neither.
    #[must_use]
    pub fn acknowledges(&self) -> bool {
        use eraftpb::MessageType::{MsgAppendResponse, MsgHeartbeatResponse};
        [MsgAppendResponse, MsgHeartbeatResponse].contains(&self.0.msg_type) && !self.0.reject
    }

    /// Whether it gives the sender's vote to the receiver.
    #[must_use]
    pub fn grants_vote(&self) -> bool {
        self.0.msg_type == eraftpb::MessageType::MsgRequestVoteResponse && !self.0.reject
    }

    /// A one-line summary for traces.
    #[must_use]
    pub fn brief(&self) -> String {
        let Self(message) = self;
        let (first, count) = (message.index, message.entries.len());
        let rejection = if message.reject { " refused" } else { "" };
        format!(
            "{:?}{rejection} from {} in term {}: {first} of term {}, {count} entries, commit {}",
            message.msg_type, message.from, message.term, message.log_term, message.commit
        )
    }

    /// The snapshot that it carries; `None` if there is none or it is malformed.
    #[must_use]
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.0.snapshot.as_ref().and_then(Snapshot::from_raft)
    }

    /// Whether it is an append, which carries entries or a commit index. Appends that arrive out of
    /// order must be sent again.
    #[must_use]
    pub fn is_append(&self) -> bool {
        self.0.msg_type == eraftpb::MessageType::MsgAppend
    }

    /// Whether it carries a snapshot.
    #[must_use]
    pub fn is_snapshot(&self) -> bool {
        self.0.msg_type == eraftpb::MessageType::MsgSnapshot
    }

    /// The entry before those that it carries, and its term.
    #[must_use]
    pub fn prev_entry(&self) -> (LogIndex, Term) {
        (LogIndex(self.0.index), Term(self.0.log_term))
    }

    /// The entries it carries.
    pub fn entries(&self) -> impl Iterator<Item = Entry> + '_ {
        self.0.entries.iter().map(Entry::from_raft)
    }
}
