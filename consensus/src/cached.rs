//! What write caching needs of a group (ADR 0074).
//!
//! Raft itself counts only durable entries, so its commits, terms and memberships are as safe as
//! without caching. Beside that, a follower may report how far it has its leader's log in its cache.

use raft::eraftpb::{self, MessageType};
use raft::{ProgressState, StateRole};
use thalweg_model::{LogIndex, ReplicaId};

use crate::limits::UNSENT_BYTES_MAX;
use crate::{Entry, EntryKind, Group, Message, ReadyNumber};

/// The type of a follower's report. No group uses read indexes, so this one is free.
pub(crate) const CACHE_REPORT: MessageType = MessageType::MsgReadIndexResp;

impl Message {
    /// If it is a follower's report: the entry up to which the sender's log is durable or cached.
    #[must_use]
    pub fn cached_index(&self) -> Option<LogIndex> {
        (self.0.msg_type == CACHE_REPORT).then_some(LogIndex(self.0.index))
    }
}

impl Group {
    /// The last durable entry.
    #[must_use]
    pub fn durable_index(&self) -> LogIndex {
        LogIndex(self.node.raft.raft_log.persisted)
    }

    /// The entries after `index` that may be cached: those with records, up to the first without.
    ///
    /// There are none unless this replica votes, and has a durable entry of the current term. All
    /// later entries then have that term and replace nothing, so [`Self::restore`] can add them.
    pub fn cacheable_after(&self, index: LogIndex) -> impl Iterator<Item = Entry> {
        let is_ready = self.durable_term() == self.term()
            && self.pending_snapshot.is_none()
            && self.node.raft.promotable();
        let entries = self.node.store().recent_after(index).map(Entry::from_raft);
        entries.take_while(move |entry| is_ready && entry.kind == EntryKind::Data)
    }

    /// After a restart, adds a cached entry that directly follows the last one in the same term,
    /// as if the leader's message had been late. Returns false for any other entry.
    pub fn restore(&mut self, entry: &Entry) -> bool {
        let (term, last) = self.last_entry();
        let follows = entry.term == term && entry.index == last.next();
        if follows {
            self.node.raft.raft_log.append(&[entry.to_raft()]);
        }
        follows
    }

    /// As [`Self::restore`], for the entries with records up to `last`, which are in the log but not
    /// durable. Returns the number to confirm once they are. The group must have no other work.
    pub fn restore_stored(&mut self, last: LogIndex) -> Option<ReadyNumber> {
        let (term, known) = self.last_entry();
        let entries = (known.0 + 1..=last.0).map(|index| eraftpb::Entry {
            index,
            term: term.0,
            ..eraftpb::Entry::default()
        });
        self.node.raft.raft_log.append(&Vec::from_iter(entries));
        let ready = self.work().ready;
        // They have no data here, so a follower must get them from the log.
        self.forget_entries(last);
        ready
    }

    /// Frees the memory of the entries up to `index`, which can be read from the log. A leader keeps
    /// a few for a follower that is only slightly behind.
    pub fn forget_entries(&mut self, index: LogIndex) {
        let raft = &self.node.raft;
        let followers = raft.prs().iter().filter(|(id, progress)| {
            raft.state == StateRole::Leader
                && **id != raft.id
                && progress.state == ProgressState::Replicate
        });
        let needed = followers.map(|(_, progress)| progress.next_idx).min();
        let needed = LogIndex(needed.unwrap_or(u64::MAX));
        self.node
            .mut_store()
            .forget(index, needed, UNSENT_BYTES_MAX);
    }

    /// The report to `leader` that this replica's log is durable or cached up to `index`.
    #[must_use]
    pub fn cache_report(&self, leader: ReplicaId, index: LogIndex) -> Message {
        Message(eraftpb::Message {
            msg_type: CACHE_REPORT,
            from: self.config.replica.0,
            to: leader.0,
            term: self.term().0,
            index: index.0,
            ..eraftpb::Message::default()
        })
    }

    /// Sends a follower further entries, as its acknowledgement of those up to `index` would. The
    /// size of its cache limits how far that gets ahead of its disk.
    pub fn on_cache_report(&mut self, follower: ReplicaId, index: LogIndex) {
        let raft = &mut self.node.raft;
        let last = raft.raft_log.last_index();
        let mut sent_before = 0;
        while raft.state == StateRole::Leader
            && let Some(progress) = raft.mut_prs().get_mut(follower.0)
            && progress.state == ProgressState::Replicate
        {
            progress.ins.free_to(index.0);
            // The index stays if the entries have to be read from the disk first.
            let next = progress.next_idx;
            if progress.is_paused() || next > last || next == sent_before {
                break;
            }
            sent_before = next;
            raft.send_append(follower.0);
        }
    }

    /// The voters, unless a change of the members is in the log and not finished.
    #[must_use]
    pub fn stable_voters(&self) -> Option<&[ReplicaId]> {
        let members = self.members();
        let is_stable = !self.node.raft.has_pending_conf() && members.voters_outgoing.is_empty();
        is_stable.then_some(&members.voters)
    }
}
