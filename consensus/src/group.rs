//! One Raft group.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use raft::eraftpb::{self, MessageType};
use raft::{Config, ProgressState, RawNode, SnapshotStatus, StateRole};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, ReplicaId, Term};

use crate::damaged_tail::AbandonedTail;
use crate::election::timeout_ticks;
use crate::limits::{
    ELECTION_TICKS, HEARTBEAT_TICKS, INFLIGHT_MESSAGES_MAX, MESSAGE_BYTES_MAX, SNAPSHOT_TICKS_MAX,
};
use crate::pacing::{Pacing, responds_to_notice};
use crate::rollback::Restraint;
use crate::storage::GroupStorage;
use crate::{Entry, HardState, Membership, Message, ReadRequest, Snapshot, membership_codec};

/// The fixed configuration of a group.
#[derive(Clone, Copy, Debug)]
pub struct GroupConfig {
    /// This replica's id in the group.
    pub replica: ReplicaId,
    /// Seed of the election timeouts.
    pub seed: u64,
}

/// The initial or recovered state of a group.
#[derive(Clone, Debug, Default)]
pub struct GroupState {
    /// Durable term and vote.
    pub hard_state: HardState,
    /// Members as of the entry `membership_index`.
    pub membership: Membership,
    /// Index of the entry that set the membership; 0 for the initial one.
    pub membership_index: LogIndex,
    /// Membership entries of the log after that one.
    pub changes: Vec<Entry>,
    /// Index and term of the entry before the first one in the log.
    pub start: (LogIndex, Term),
    /// First index of each term in the log, ascending.
    pub terms: Vec<(LogIndex, Term)>,
    /// Last index in the log.
    pub last: LogIndex,
}

/// This replica's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Orders the log.
    Leader,
    /// Follows the leader, if it knows one.
    Follower {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Campaigns to become leader.
    Candidate,
}

/// Identifies a batch of state to persist. Confirming a number confirms all lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadyNumber(u64);

/// A group's output. The caller writes `begin`, `hard_state` and `append` to stable storage in that
/// order, and sends `messages` at once. When the write is durable, it sends
/// `messages_after_persist` and calls `persisted`.
#[derive(Debug, Default)]
pub struct Work {
    /// Set if there is state to persist, or a message that waits for an earlier write.
    pub ready: Option<ReadyNumber>,
    /// A snapshot that replaces the log.
    pub begin: Option<Snapshot>,
    /// The new term and vote, which must be durable before any dependent message is sent. Its
    /// commit index is already covered by the log or its snapshot.
    pub hard_state: Option<HardState>,
    /// Entries to persist. They replace any existing ones from the first index on.
    pub append: Vec<Entry>,
    /// Messages that may be sent now.
    pub messages: Vec<Message>,
    /// Messages that may be sent when `ready` is durable.
    pub messages_after_persist: Vec<Message>,
    /// Everything up to here is now committed.
    pub committed: Option<LogIndex>,
    /// The group's members changed.
    pub membership: Option<Membership>,
    /// Entries to read back for a lagging follower.
    pub reads: Vec<ReadRequest>,
    /// A follower needs entries that were removed: call [`Group::offer_snapshot`].
    pub wants_beginning: bool,
}

/// This replica cannot accept proposals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this replica does not lead its group")]
pub struct ProposeError;

/// The group rejected a message, and its state is unchanged.
#[derive(Debug, thiserror::Error)]
#[error("the message does not fit the group: {0}")]
pub struct StepError(String);

impl StepError {
    const DIVERGED: &str = "it conflicts with committed entries";

    /// Whether this replica has committed entries that its leader lacks. No retry can help.
    #[must_use]
    pub fn is_divergence(&self) -> bool {
        self.0 == Self::DIVERGED
    }
}

/// One Raft group.
pub struct Group {
    pub(crate) node: RawNode<GroupStorage>,
    pub(crate) config: GroupConfig,
    committed: LogIndex,
    handed_out: ReadyNumber,
    persisted: ReadyNumber,
    /// Index of the entry that set the current membership.
    pub(crate) membership_index: LogIndex,
    /// The write that makes the current membership durable.
    membership_ready: ReadyNumber,
    /// The write number and last index of a snapshot that is installed but not yet durable.
    pub(crate) pending_snapshot: Option<(ReadyNumber, LogIndex)>,
    /// For each follower that was sent a snapshot, the ticks without an acknowledgement.
    snapshot_ticks: BTreeMap<u64, u32>,
    /// See [`Self::has_been_current`].
    pub(crate) has_been_current: bool,
    /// The last term that began with [`Self::take_over`].
    pub(crate) takeover: Option<Term>,
    /// See [`Self::supersede`].
    pub(crate) superseded_in: Option<Term>,
    /// See [`Self::outgrow`].
    pub(crate) outgrown_in: Option<Term>,
    /// See [`Self::reset`].
    pub(crate) is_resetting: bool,
    /// A campaign waits for the log to become durable.
    is_campaign_due: bool,
    /// See [`Self::abandon_tail`].
    pub(crate) abandoned_tail: Option<AbandonedTail>,
    /// See [`Self::hold`].
    pub(crate) restraint: Restraint,
    /// See [`Self::hide_commit`].
    pub(crate) hides_commit: bool,
    /// A copy of the raft crate's configuration, which is costly to convert.
    members: Membership,
    pub(crate) pacing: Pacing,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("replica", &self.config.replica)
            .field("term", &self.term())
            .field("role", &self.role())
            .field("committed", &self.committed)
            .field("last", &self.last_index())
            .finish_non_exhaustive()
    }
}

impl Group {
    /// Creates a group from its initial or recovered state.
    ///
    /// # Panics
    /// If the commit index is beyond the log.
    #[must_use]
    pub fn new(config: GroupConfig, mut state: GroupState) -> Self {
        // Missing committed entries would make the raft crate panic later, while handling a
        // message. Fail here with a clear cause.
        assert!(
            state.hard_state.commit <= state.last,
            "the log ends at {} below its commit index {}",
            state.last,
            state.hard_state.commit
        );

        let applied = state.hard_state.commit.max(state.start.0);
        state.hard_state.commit = applied;
        let raft_config = Config {
            id: config.replica.0,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: applied.0,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: INFLIGHT_MESSAGES_MAX,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };

        let storage = GroupStorage::new(
            state.hard_state,
            state.membership,
            state.start,
            &state.terms,
            state.last,
        );
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let node = RawNode::new(&raft_config, storage, &logger)
            .expect("the configuration is constant and the storage is in memory");

        let mut group = Self {
            node,
            config,
            committed: applied,
            handed_out: ReadyNumber(0),
            persisted: ReadyNumber(0),
            membership_index: state.membership_index,
            membership_ready: ReadyNumber(0),
            pending_snapshot: None,
            snapshot_ticks: BTreeMap::new(),
            has_been_current: false,
            takeover: None,
            superseded_in: None,
            outgrown_in: None,
            is_resetting: false,
            is_campaign_due: false,
            abandoned_tail: None,
            restraint: Restraint::default(),
            hides_commit: false,
            members: Membership::default(),
            pacing: Pacing::default(),
        };

        group.copy_members();
        for change in state.changes {
            group.recover_change(&change);
        }
        if group.is_alone() && !group.gains_voters() {
            // All durable entries of a sole voter are committed, whatever commit index it has
            // stored.
            group.node.raft.raft_log.commit_to(state.last.0);
        }
        group.set_seeded_timeout();
        group
    }

    /// Recovers a membership entry that was in the log when the process stopped.
    fn recover_change(&mut self, entry: &Entry) {
        let entry = entry.to_raft();
        if entry.index <= self.committed.0 {
            self.apply_change(&entry);
        } else {
            let storage = self.node.mut_store();
            storage.old_changes.insert(entry.index, entry);
        }
    }

    /// This replica's current role.
    #[must_use]
    pub fn role(&self) -> Role {
        let raft = &self.node.raft;
        match raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Follower => Role::Follower {
                leader: (raft.leader_id != 0).then_some(ReplicaId(raft.leader_id)),
            },
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        }
    }

    /// Current term.
    #[must_use]
    pub fn term(&self) -> Term {
        Term(self.node.raft.term)
    }

    /// Index of the last entry.
    #[must_use]
    pub fn last_index(&self) -> LogIndex {
        LogIndex(self.node.raft.raft_log.last_index())
    }

    /// Everything up to here is committed.
    #[must_use]
    pub fn committed(&self) -> LogIndex {
        self.committed
    }

    /// The current term and vote, which may not be durable yet. The commit index covers only
    /// locally durable entries, so that it can never apply to entries that are about to be
    /// truncated.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        HardState {
            commit: self.committed,
            ..HardState::from_raft(&self.node.raft.hard_state())
        }
    }

    /// Whether the log has this entry.
    #[must_use]
    pub fn has_entry(&self, index: LogIndex, term: Term) -> bool {
        self.node.raft.raft_log.match_term(index.0, term.0)
    }

    /// The term of an entry from [`Self::known_from`] up to the last one.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Term {
        Term(self.node.raft.raft_log.term(index.0).unwrap_or_default())
    }

    /// The lowest match index of the recently active followers for which `is_live` holds; `None` if
    /// there are none or this replica does not lead. Activity alone would not do, because only ticks
    /// end it, and a quiet group gets few.
    pub fn min_active_match(&self, is_live: impl Fn(ReplicaId) -> bool) -> Option<LogIndex> {
        if self.node.raft.state != StateRole::Leader {
            return None;
        }
        let others = self.node.raft.prs().iter();
        let others = others.filter(|&(&id, progress)| {
            id != self.config.replica.0 && progress.recent_active && is_live(ReplicaId(id))
        });
        others.map(|(_, progress)| LogIndex(progress.matched)).min()
    }

    /// The membership to store, with the index of the entry that set it.
    #[must_use]
    pub fn stored_membership(&self) -> (LogIndex, &Membership) {
        (self.membership_index, &self.node.store().membership)
    }

    /// The members.
    #[must_use]
    pub fn members(&self) -> &Membership {
        &self.members
    }

    fn raft_members(&self) -> Membership {
        Membership::from_raft(&self.node.raft.prs().conf().to_conf_state())
    }

    /// Call after every change of the raft crate's configuration.
    pub(crate) fn copy_members(&mut self) {
        self.members = self.raft_members();
    }

    /// Whether this replica is the only voter: then it elects itself at once.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.members.voters == [self.config.replica] && self.members.voters_outgoing.is_empty()
    }

    /// Starts an election now.
    pub fn campaign(&mut self) {
        // The raft crate would let a non-voter become leader, which cannot work.
        if self.pending_snapshot.is_some()
            || !self.node.raft.promotable()
            || self.is_superseded()
            || self.is_resetting
            || self.is_restrained()
            || self.last_kept_entry().is_some()
        {
            return;
        }
        self.is_campaign_due = self.would_win_too_early();
        if self.is_campaign_due {
            return;
        }
        // This fails only during a pending membership change, and a later timeout retries.
        let _pending = self.node.campaign();
        self.set_seeded_timeout();
    }

    /// A sole voter wins at once, and the raft crate panics if its log is not durable then.
    fn would_win_too_early(&self) -> bool {
        self.node.raft.state != StateRole::Leader
            && !self.is_durable()
            && self.has_quorum(|_| false)
    }

    /// Advances Raft by one tick. A leader stays in place while `is_live` holds for a majority. The
    /// caller knows liveness better than Raft: a follower's responses wait for its disk, and a
    /// briefly busy disk is no reason for an election.
    pub fn tick(&mut self, is_live: impl Fn(ReplicaId) -> bool) {
        if self.is_taking_over() || self.is_superseded() || self.is_resetting {
            return;
        }
        if self.is_restrained() || self.last_kept_entry().is_some() {
            // The replica does not campaign, but a silent leader must still time out.
            self.node.raft.election_elapsed += 1;
            return;
        }

        let raft = &mut self.node.raft;
        let checks_quorum = raft.election_elapsed + 1 >= raft.election_timeout();
        if raft.state == StateRole::Leader && checks_quorum {
            for (&id, progress) in raft.mut_prs().iter_mut() {
                progress.recent_active |= is_live(ReplicaId(id));
            }
        }
        // The raft crate cannot campaign while a snapshot is being installed.
        if self.pending_snapshot.is_none() && !self.would_win_too_early() {
            let queued = self.node.raft.msgs.len();
            self.node.tick();
            self.drop_needless_heartbeats(queued);
        }

        self.expire_snapshots();
        self.set_seeded_timeout();
    }

    /// Fails unacknowledged snapshots so that they are sent again: the raft crate would wait
    /// forever.
    fn expire_snapshots(&mut self) {
        let all = self.node.raft.prs().iter();
        let waiting = all.filter(|(_, progress)| progress.state == ProgressState::Snapshot);
        let waiting: Vec<_> = waiting.map(|(&id, _)| id).collect();
        self.snapshot_ticks.retain(|id, _| waiting.contains(id));
        for id in waiting {
            let ticks = self.snapshot_ticks.entry(id).or_default();
            *ticks += 1;
            if *ticks > SNAPSHOT_TICKS_MAX {
                *ticks = 0;
                self.node.report_snapshot(id, SnapshotStatus::Failure);
            }
        }
    }

    /// Appends entries to the leader's log; they take the indexes after [`Self::last_index`].
    ///
    /// # Errors
    /// This replica does not lead, or leadership is being transferred.
    pub fn propose(&mut self, entries: impl Iterator<Item = Bytes>) -> Result<(), ProposeError> {
        let entries = entries.map(|data| eraftpb::Entry {
            data,
            ..eraftpb::Entry::default()
        });
        self.propose_all(entries.collect())
    }

    /// Appends a control entry to the leader's log, at the index after [`Self::last_index`].
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub fn propose_note(&mut self, note: &[u8]) -> Result<(), ProposeError> {
        self.propose_all(vec![Entry::raft_note(note)])
    }

    fn propose_all(&mut self, entries: Vec<eraftpb::Entry>) -> Result<(), ProposeError> {
        if self.node.raft.state != StateRole::Leader {
            return Err(ProposeError);
        }
        if entries.is_empty() {
            return Ok(());
        }
        // `RawNode::propose` takes a `Vec` and would copy: a proposal message carries `Bytes`.
        let message = eraftpb::Message {
            msg_type: MessageType::MsgPropose,
            from: self.config.replica.0,
            entries: entries.into(),
            ..eraftpb::Message::default()
        };
        let proposed = self.node.raft.step(message);
        proposed.map_err(|_dropped| ProposeError)?;
        self.note_proposal();
        Ok(())
    }

    /// Handles a message from another replica.
    ///
    /// # Errors
    /// The message is malformed or contradicts this replica's state.
    pub fn step(&mut self, mut message: Message) -> Result<(), StepError> {
        if message.cached_index().is_some() {
            return Ok(()); // It is not for Raft: see `Self::on_cache_report`.
        }
        if self.is_vote_request_from_leader(&message) {
            self.forget_leader();
        }
        if !self.admit(&mut message) {
            return Ok(());
        }
        self.ignore_abandoned_tail(&mut message);
        self.yield_to_rival(&message);

        let commit_beyond_log = message.0.msg_type == MessageType::MsgHeartbeat
            && message.0.commit > self.last_index().0;
        if commit_beyond_log {
            // The raft crate would panic. A replica that lost synced entries must not keep
            // following.
            return Err(StepError(
                "it commits entries that this replica does not have".to_owned(),
            ));
        }
        if message.is_snapshot() && message.snapshot().is_none() {
            return Err(StepError("its snapshot is malformed".to_owned()));
        }
        if self.replaces_committed(&message) {
            // As above: this replica or the sender has lost committed entries.
            return Err(StepError(StepError::DIVERGED.to_owned()));
        }
        let is_election = message.0.msg_type == MessageType::MsgTimeoutNow;
        if is_election && self.pending_snapshot.is_some() {
            return Ok(()); // As in `tick`.
        }

        if defect::is_on(Defect::LogMatchingSkipped)
            && message.0.msg_type == MessageType::MsgAppend
            && let Ok(term) = self.node.raft.raft_log.term(message.0.index)
        {
            message.0.log_term = term;
        }

        let (kind, term, commit) = (message.0.msg_type, message.0.term, message.0.commit);
        let (from, acknowledges) = (message.from(), message.acknowledges());
        let hint = message.0.reject_hint;
        let result = self.node.step(message.0);
        if kind == MessageType::MsgSnapshot {
            self.copy_members();
        }
        self.node.raft.msgs.pop_if(|last| responds_to_notice(last));
        if term == self.node.raft.term {
            self.compare_commit(kind, commit);
            if kind == MessageType::MsgHeartbeatResponse {
                self.end_probe(from);
            } else if acknowledges {
                self.note_acknowledgement(from, hint);
            }
        }

        self.set_seeded_timeout();
        result.map_err(|error| StepError(error.to_string()))
    }

    /// Whether a leader's log differs from the committed entries of this replica. The raft crate
    /// would panic, or acknowledge all committed entries without comparing them.
    #[must_use]
    pub fn replaces_committed(&self, Message(message): &Message) -> bool {
        if message.msg_type != MessageType::MsgAppend || message.term < self.node.raft.term {
            return false;
        }

        let log = &self.node.raft.raft_log;
        let entries = message.entries.iter();
        let entries = entries.map(|entry| (entry.index, entry.term));
        let mut committed = std::iter::once((message.index, message.log_term))
            .chain(entries)
            .take_while(|&(index, _)| index <= log.committed);
        // An entry that was trimmed has the term 0.
        committed.any(|(index, term)| log.term(index).is_ok_and(|own| own != 0 && own != term))
    }

    /// Reports that all writes up to `ready` are on stable storage.
    pub fn persisted(&mut self, ready: ReadyNumber) {
        self.persisted = self.persisted.max(ready);
        self.node.on_persist_ready(ready.0);
        self.note_catching_up();
        if let Some((number, index)) = self.pending_snapshot
            && number <= ready
        {
            self.pending_snapshot = None;
            self.node.advance_apply_to(index.0);
        }
        if std::mem::take(&mut self.is_campaign_due) {
            self.campaign();
        }
    }

    /// Supplies the entries that [`Work::reads`] requested.
    pub fn read_back(&mut self, request: ReadRequest, entries: &[Entry]) {
        self.node.mut_store().fetched(entries);
        self.node.on_entries_fetched(request.context);
    }

    /// Reports that the entries up to and including `start` were removed from the log.
    pub fn compacted(&mut self, start: LogIndex) {
        self.node.mut_store().compacted(start.min(self.committed));
    }

    /// Supplies the snapshot that [`Work::wants_beginning`] requested. It ends with the given
    /// entry, and `data` is opaque to Raft. It is ignored unless the log has all later entries.
    pub fn offer_snapshot(&mut self, (index, term): (LogIndex, Term), data: Bytes) {
        let snapshot = Snapshot {
            index,
            term,
            membership: self.node.store().membership.clone(),
            membership_index: self.membership_index,
            data,
        };
        if index > LogIndex(0) && index >= self.known_from() {
            self.node.mut_store().set_snapshot(&snapshot);
        }
    }

    /// Collects the group's output, which may be empty.
    #[must_use]
    pub fn work(&mut self) -> Work {
        let mut work = Work::default();
        loop {
            self.continue_takeover();
            if !self.node.has_ready() {
                break;
            }
            self.collect(&mut work);
        }
        work.reads = self.node.store().take_requests();
        work.wants_beginning = self.node.store().take_snapshot_request();
        work
    }

    fn collect(&mut self, work: &mut Work) {
        debug_assert_eq!(self.members, self.raft_members(), "the copy is current");
        let members_before = self.membership_index;
        if self.is_taking_over() {
            // No other replica may learn of a term or a commit that a crash here can still undo.
            self.node.raft.msgs.clear();
        }

        let mut ready = self.node.ready();
        let number = ReadyNumber(ready.number());
        // Confirming a number confirms all lower ones. So a `Ready` that needs no write, but has
        // messages to hold back, still waits for the earlier writes.
        let outstanding =
            self.handed_out > self.persisted && !ready.persisted_messages().is_empty();
        if ready.must_sync() || outstanding {
            work.ready = Some(number);
            self.handed_out = number;
        }

        if !ready.snapshot().is_empty() {
            self.install_snapshot(ready.snapshot(), number, work);
        }
        if let Some(state) = ready.hs() {
            let state = HardState::from_raft(state);
            self.node.mut_store().hard_state = state;
            if ready.must_sync() || work.hard_state.is_some() {
                let commit = self.committed;
                work.hard_state = Some(HardState { commit, ..state });
            }
        }

        let entries = ready.take_entries();
        work.append.extend(entries.iter().map(Entry::from_raft));
        self.node.mut_store().append(entries);

        self.add_outgoing(ready.take_messages(), &mut work.messages);
        let messages = ready.take_persisted_messages();
        self.add_outgoing(messages, &mut work.messages_after_persist);

        let committed = ready.take_committed_entries();
        self.node.advance_append_async(ready);
        self.apply(&committed, work);

        let is_forgotten = defect::is_on(Defect::ChangeOverWhenCommitted);
        if self.membership_index > members_before && !is_forgotten {
            // The commit index need not be durable, except for a membership change: a replica that
            // forgot it would request votes from removed members.
            work.hard_state = Some(self.hard_state());
            work.ready = Some(number);
            self.handed_out = number;
            self.membership_ready = number;
        }
    }

    fn add_outgoing(&self, mut messages: Vec<eraftpb::Message>, all: &mut Vec<Message>) {
        if messages.is_empty() {
            return;
        }
        for message in &mut messages {
            self.prepare_response(message);
        }
        let messages = messages.into_iter().map(Message);
        if all.is_empty() {
            // This reuses the raft crate's allocation.
            *all = messages.collect();
        } else {
            all.extend(messages);
        }
    }

    /// Caps the commit index in a follower's response, which the raft crate does not need, so that
    /// it implies a durable membership. See [`Self::settled_voters`].
    fn prepare_response(&self, message: &mut eraftpb::Message) {
        let is_response = matches!(
            message.msg_type,
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
        );
        if is_response {
            let durable_commit = if self.is_membership_durable() && !self.hides_commit {
                self.committed
            } else {
                LogIndex(0)
            };
            message.commit = message.commit.min(durable_commit.0);
            self.mark_acknowledgement(message);
        }
    }

    pub(crate) fn is_membership_durable(&self) -> bool {
        self.persisted >= self.membership_ready
    }

    /// Replaces the log with the leader's snapshot.
    fn install_snapshot(
        &mut self,
        snapshot: &eraftpb::Snapshot,
        number: ReadyNumber,
        work: &mut Work,
    ) {
        let snapshot =
            Snapshot::from_raft(snapshot).expect("the snapshot was validated on receipt");
        // The snapshot supersedes the output collected so far.
        work.append.clear();
        work.committed = None;
        self.committed = snapshot.index;
        self.membership_index = snapshot.membership_index;
        self.pending_snapshot = Some((number, snapshot.index));
        self.node.mut_store().install_snapshot(&snapshot);
        work.membership = Some(snapshot.membership.clone());
        work.begin = Some(snapshot);
    }

    /// Applies a membership change, unless a later one is already applied.
    fn apply_change(&mut self, entry: &eraftpb::Entry) -> Option<Membership> {
        let precedes_reset = self.is_resetting && self.takeover != Some(Term(entry.term));
        if entry.index <= self.membership_index.0 || precedes_reset {
            return None;
        }

        let change = membership_codec::decode_raft(&entry.data);
        let state = if change.context == membership_codec::RESET {
            self.is_resetting = false;
            self.keep_only(ReplicaId(change.changes.first()?.node_id))
        } else {
            self.node.apply_conf_change(&change).ok()?
        };
        let membership = Membership::from_raft(&state);
        self.copy_members();
        self.membership_index = LogIndex(entry.index);
        self.node.mut_store().membership = membership.clone();

        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && !raft.promotable() {
            // The raft crate would keep leading a group in which it is no longer a voter.
            raft.become_follower(raft.term, 0);
            self.set_seeded_timeout();
        }
        Some(membership)
    }

    fn apply(&mut self, committed: &[eraftpb::Entry], work: &mut Work) {
        let Some(last) = committed.last() else { return };
        for entry in committed {
            match entry.entry_type {
                eraftpb::EntryType::EntryNormal => {}
                eraftpb::EntryType::EntryConfChange | eraftpb::EntryType::EntryConfChangeV2 => {
                    if let Some(membership) = self.apply_change(entry) {
                        work.membership = Some(membership);
                    }
                }
            }
        }

        let index = LogIndex(last.index);
        assert!(index >= self.committed, "a commit index never goes back");
        self.committed = index;
        let raft = &self.node.raft;
        self.has_been_current |= raft.state == StateRole::Leader && last.term == raft.term;
        work.committed = Some(index);
        self.node.advance_apply_to(index.0);
        self.node.mut_store().applied(index);
    }

    /// Overrides the election timeout, which the raft crate redraws from a thread-local generator
    /// at various points.
    pub(crate) fn set_seeded_timeout(&mut self) {
        let raft = &mut self.node.raft;
        let ticks = timeout_ticks(self.config.seed, self.config.replica, Term(raft.term));
        raft.set_randomized_election_timeout(ticks);
    }
}
