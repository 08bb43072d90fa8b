//! Leadership beyond Raft's own timers: forgetting a failed leader, leadership transfer, and
//! quiescence of idle groups.

use raft::eraftpb::MessageType;
use raft::{Progress, ProgressState, SnapshotStatus, StateRole};
use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::limits::INFLIGHT_MESSAGES_MAX;
use crate::{Group, Message, Role};

impl Group {
    /// A follower forgets its leader because the leader's node is down, or a leader steps down
    /// because it cannot reach a majority. The replica may then vote for others. The `raft` crate
    /// would wait for an election timeout, which never elapses in a quiesced group.
    pub fn forget_leader(&mut self) {
        let raft = &mut self.node.raft;
        if raft.leader_id != 0 || raft.state == StateRole::Leader {
            raft.become_follower(raft.term, 0);
            self.set_seeded_timeout();
        }
    }

    /// Whether the current leader is requesting votes, which shows that it no longer leads.
    pub(crate) fn is_vote_request_from_leader(&self, message: &Message) -> bool {
        let is_vote_request = matches!(
            message.0.msg_type,
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
        );
        is_vote_request && self.node.raft.leader_id == message.0.from
    }

    /// Ends this replica's campaign if it has crossed that of a replica with a lower id, which it is
    /// about to support. Otherwise both would become candidates, and split the vote.
    pub(crate) fn yield_to_rival(&mut self, message: &Message) {
        let (raft, request) = (&mut self.node.raft, &message.0);
        if raft.state == StateRole::PreCandidate
            && request.msg_type == MessageType::MsgRequestPreVote
            && request.from < raft.id
            && request.term > raft.term
            && raft.raft_log.is_up_to_date(request.index, request.log_term)
        {
            raft.become_follower(raft.term, 0);
        }
    }

    /// Whether vote requests are in flight, so that another [`Self::campaign`] would only restart
    /// the election.
    #[must_use]
    pub fn is_being_elected(&self) -> bool {
        self.node.raft.state == StateRole::Candidate
    }

    /// The candidate that wins with this replica's vote, until it has announced itself as the leader.
    #[must_use]
    pub fn elected_candidate(&self) -> Option<ReplicaId> {
        let raft = &self.node.raft;
        let candidate = ReplicaId(raft.vote);
        let is_unannounced = raft.leader_id == 0 && raft.raft_log.last_term() < raft.term;
        let has_voted = raft.vote != 0 && raft.vote != raft.id;
        (is_unannounced && has_voted && self.has_quorum(|id| id == candidate)).then_some(candidate)
    }

    /// Reports that messages to a replica were lost. The leader sends it one at a time until it
    /// responds.
    pub fn unreachable(&mut self, replica: ReplicaId) {
        let progress = self.node.raft.prs().get(replica.0);
        let is_snapshot =
            progress.is_some_and(|progress| progress.state == ProgressState::Snapshot);
        if is_snapshot {
            self.node
                .report_snapshot(replica.0, SnapshotStatus::Failure);
        } else {
            self.node.report_unreachable(replica.0);
        }
    }

    /// Stops probing a replica that responds and has the whole log. The `raft` crate waits for it
    /// to acknowledge a new entry, which an idle group never has.
    pub(crate) fn end_probe(&mut self, replica: ReplicaId) {
        let (last, leads) = (self.last_index().0, self.role() == Role::Leader);
        if let Some(progress) = self.node.raft.mut_prs().get_mut(replica.0)
            && leads
            && progress.state == ProgressState::Probe
            && progress.matched == last
        {
            progress.become_replicate();
        }
    }

    /// The leader forgets what a replica has acknowledged, and probes its log anew: its node may
    /// have restarted from a backup.
    pub fn forget_progress(&mut self, replica: ReplicaId) {
        let next = self.last_index().next().0;
        if let Some(progress) = self.node.raft.mut_prs().get_mut(replica.0) {
            *progress = Progress::new(next, INFLIGHT_MESSAGES_MAX);
            progress.recent_active = true;
        }
    }

    /// Sends a heartbeat to all members now, so that returning ones learn the leader.
    pub fn broadcast_heartbeat(&mut self) {
        self.node.ping();
    }

    /// Transfers leadership to another voter. Nothing can be proposed until that completes or times
    /// out; see [`Self::is_transferring_leadership`].
    pub fn transfer_leadership(&mut self, to: ReplicaId) {
        // A follower would forward the request to its leader.
        if self.node.raft.state == StateRole::Leader {
            self.node.transfer_leader(to.0);
            self.set_seeded_timeout();
        }
    }

    /// Whether a leadership transfer from this replica is in progress.
    #[must_use]
    pub fn is_transferring_leadership(&self) -> bool {
        self.node.raft.lead_transferee.is_some()
    }

    /// The last entry that the leader knows a replica to have.
    #[must_use]
    pub fn matched(&self, replica: ReplicaId) -> LogIndex {
        let progress = self.node.raft.prs().get(replica.0);
        LogIndex(progress.map_or(0, |progress| progress.matched))
    }

    /// The highest index that `count` voters have, as far as the leader knows.
    #[must_use]
    pub fn matched_by(&self, count: usize) -> LogIndex {
        let voters = self.members().voters.iter();
        let mut matched: Vec<_> = voters.map(|&voter| self.matched(voter)).collect();
        matched.sort_unstable_by(|a, b| b.cmp(a));
        let last = count.checked_sub(1).and_then(|at| matched.get(at));
        last.copied().unwrap_or(LogIndex(0))
    }

    /// Whether this replica and the voters for which `is_live` holds form a quorum.
    #[must_use]
    pub fn has_quorum(&self, is_live: impl Fn(ReplicaId) -> bool) -> bool {
        self.is_quorum(|id| id == self.config.replica || is_live(id))
    }

    /// Whether the voters for which `counts` holds form a quorum.
    #[must_use]
    pub fn is_quorum(&self, counts: impl Fn(ReplicaId) -> bool) -> bool {
        let members = self.members();
        let is_enough = |voters: &[ReplicaId]| {
            let counted = voters.iter().filter(|&&id| counts(id));
            voters.is_empty() || 2 * counted.count() > voters.len()
        };
        is_enough(&members.voters) && is_enough(&members.voters_outgoing)
    }

    /// Whether this replica leads, all members that are not down have all entries and know or can be
    /// notified that they are committed, and no transfer or membership change is in progress.
    #[must_use]
    pub fn leader_may_quiesce(&self, is_down: impl Fn(ReplicaId) -> bool) -> bool {
        let raft = &self.node.raft;
        let last = self.last_index();
        let has_all = |id: u64| {
            let progress = raft.prs().get(id);
            progress.is_some_and(|progress| {
                progress.state == ProgressState::Replicate
                    && progress.matched == last.0
                    && (progress.committed_index >= last.0
                        || self.takes_commit_from_notice(ReplicaId(id)))
            })
        };

        let others = raft.prs().iter().map(|(&id, _)| id);
        self.role() == Role::Leader
            && self.committed() == last
            && !self.is_transferring_leadership()
            && !raft.has_pending_conf()
            && self.members().voters_outgoing.is_empty()
            && others
                .filter(|&id| id != self.config.replica.0)
                .all(|id| is_down(ReplicaId(id)) || has_all(id))
    }

    /// Whether this follower may stop its election timer, given that its leader has quiesced with
    /// `last` as its last entry.
    #[must_use]
    pub fn follower_may_quiesce(&self, leader: ReplicaId, term: Term, last: LogIndex) -> bool {
        let follows = Role::Follower {
            leader: Some(leader),
        };
        self.role() == follows
            && self.term() == term
            && self.last_index() == last
            && self.committed() == last
    }

    /// Restarts the election timer after quiescence.
    pub fn wake(&mut self) {
        self.node.raft.election_elapsed = 0;
    }
}
