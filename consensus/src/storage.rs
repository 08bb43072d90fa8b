//! The `raft` crate's view of the log: runs of terms, a window of recent entries, and non-blocking
//! read requests for older ones.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb;
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use thalweg_model::{LogIndex, Term};

use crate::{Entry, HardState, Membership, Snapshot};

/// Entries that a lagging follower needs and that are no longer in memory.
#[derive(Debug)]
pub struct ReadRequest {
    /// The first one.
    pub from: LogIndex,
    /// The one after the last.
    pub to: LogIndex,
    pub(crate) context: GetEntriesContext,
}

/// A run of entries of one term.
#[derive(Clone, Copy, Debug)]
struct TermRun {
    first: LogIndex,
    term: Term,
}

#[derive(Debug)]
pub(crate) struct GroupStorage {
    pub(crate) hard_state: HardState,
    pub(crate) membership: Membership,
    /// The entry before the first one that the log still has.
    start: (LogIndex, Term),
    last: LogIndex,
    /// Ascending; the first run begins at or before the first entry.
    runs: VecDeque<TermRun>,
    /// Entries handed over for persisting and not yet applied or forgotten, without gaps, up to
    /// `last`.
    recent: VecDeque<eraftpb::Entry>,
    /// Entries read back on request.
    fetched: Vec<eraftpb::Entry>,
    requests: RefCell<Vec<ReadRequest>>,
    /// Membership entries that were in the log when the group was opened. Their content is needed
    /// when they are committed.
    pub(crate) old_changes: BTreeMap<u64, eraftpb::Entry>,
    /// The snapshot for a follower that needs removed entries.
    snapshot: RefCell<Option<eraftpb::Snapshot>>,
    /// A follower is waiting for a snapshot.
    needs_snapshot: Cell<bool>,
}

impl GroupStorage {
    pub(crate) fn new(
        hard_state: HardState,
        membership: Membership,
        start: (LogIndex, Term),
        terms: &[(LogIndex, Term)],
        last: LogIndex,
    ) -> Self {
        let runs = terms
            .iter()
            .map(|&(first, term)| TermRun { first, term })
            .collect();
        Self {
            hard_state,
            membership,
            start,
            last,
            runs,
            recent: VecDeque::new(),
            fetched: Vec::new(),
            requests: RefCell::new(Vec::new()),
            old_changes: BTreeMap::new(),
            snapshot: RefCell::new(None),
            needs_snapshot: Cell::new(false),
        }
    }

    /// Adds entries that are being persisted, replacing any conflicting ones.
    pub(crate) fn append(&mut self, entries: Vec<eraftpb::Entry>) {
        let Some(first) = entries.first().map(|entry| LogIndex(entry.index)) else {
            return;
        };
        assert!(
            first > self.start.0,
            "entries below the log's start are never overwritten"
        );
        assert!(
            first <= self.last.next(),
            "entries follow the log without a gap"
        );

        while self
            .recent
            .back()
            .is_some_and(|entry| entry.index >= first.0)
        {
            self.recent.pop_back();
        }
        while self.runs.back().is_some_and(|run| run.first >= first) {
            self.runs.pop_back();
        }
        self.fetched.clear();
        self.old_changes.retain(|&index, _| index < first.0);

        for entry in entries {
            let term = Term(entry.term);
            if self.runs.back().is_none_or(|run| run.term != term) {
                self.runs.push_back(TermRun {
                    first: LogIndex(entry.index),
                    term,
                });
            }
            self.last = LogIndex(entry.index);
            self.recent.push_back(entry);
        }
    }

    /// Drops the applied entries up to `index` from memory.
    pub(crate) fn applied(&mut self, index: LogIndex) {
        while self
            .recent
            .front()
            .is_some_and(|entry| entry.index <= index.0)
        {
            self.recent.pop_front();
        }
    }

    /// Drops the entries up to `index` from memory, as far as they are not membership changes, and
    /// leaves those from `needed` on if they are at most `kept_bytes`. The log must have them.
    pub(crate) fn forget(&mut self, index: LogIndex, needed: LogIndex, kept_bytes: usize) {
        let is_normal =
            |entry: &eraftpb::Entry| entry.entry_type == eraftpb::EntryType::EntryNormal;
        let droppable = self.recent.iter();
        let droppable = droppable.take_while(|entry| entry.index <= index.0 && is_normal(entry));
        let count = droppable.count();

        let mut bytes = 0;
        let kept = self.recent.range(..count).rev().take_while(|entry| {
            bytes += entry.data.len();
            entry.index >= needed.0 && bytes <= kept_bytes
        });
        let dropped = count - kept.count();
        self.recent.drain(..dropped);
    }

    /// Records that the entries up to and including `start` were removed.
    pub(crate) fn compacted(&mut self, start: LogIndex) {
        if start <= self.start.0 {
            return;
        }
        let term = self
            .term_of(start)
            .expect("compaction stays inside the log");
        while self.runs.len() > 1 && self.runs[1].first <= start.next() {
            self.runs.pop_front();
        }
        self.start = (start, term);
        self.snapshot.take();
    }

    /// Extends the known log back to an earlier start.
    pub(crate) fn prepend_terms(&mut self, start: (LogIndex, Term), terms: &[(LogIndex, Term)]) {
        if start.0 >= self.start.0 {
            return;
        }
        for &(first, term) in terms.iter().rev() {
            self.runs.push_front(TermRun { first, term });
        }
        self.start = start;
    }

    /// Replaces the log with a snapshot.
    pub(crate) fn install_snapshot(&mut self, snapshot: &Snapshot) {
        self.start = (snapshot.index, snapshot.term);
        self.last = snapshot.index;
        self.membership = snapshot.membership.clone();
        self.runs.clear();
        self.recent.clear();
        self.fetched.clear();
        self.old_changes.clear();
        self.snapshot.take();
    }

    /// Returns whether a follower needs a snapshot, and clears the flag.
    pub(crate) fn take_snapshot_request(&self) -> bool {
        self.needs_snapshot.take()
    }

    /// The entry before the first one of the log.
    pub(crate) fn start(&self) -> (LogIndex, Term) {
        self.start
    }

    pub(crate) fn set_snapshot(&mut self, snapshot: &Snapshot) {
        self.snapshot.replace(Some(snapshot.to_raft()));
    }

    /// The membership entries of the log after `index`, in order.
    pub(crate) fn changes_after(&self, index: LogIndex) -> impl Iterator<Item = &eraftpb::Entry> {
        let entries = self.old_changes.values().chain(&self.recent);
        entries.filter(move |entry| {
            entry.index > index.0 && entry.entry_type != eraftpb::EntryType::EntryNormal
        })
    }

    /// The entries after `index`, or none if the first of them is no longer in memory.
    pub(crate) fn recent_after(&self, index: LogIndex) -> impl Iterator<Item = &eraftpb::Entry> {
        let front = self.recent.front();
        let skipped = front.and_then(|front| index.next().0.checked_sub(front.index));
        let skipped = skipped.and_then(|count| usize::try_from(count).ok());
        self.recent.iter().skip(skipped.unwrap_or(usize::MAX))
    }

    pub(crate) fn take_requests(&self) -> Vec<ReadRequest> {
        self.requests.take()
    }

    pub(crate) fn fetched(&mut self, entries: &[Entry]) {
        self.fetched = entries.iter().map(Entry::to_raft).collect();
    }

    fn term_of(&self, index: LogIndex) -> Option<Term> {
        if index == self.start.0 {
            return Some(self.start.1);
        }
        if index < self.start.0 || index > self.last {
            return None;
        }
        let after = self.runs.partition_point(|run| run.first <= index);
        after.checked_sub(1).map(|at| self.runs[at].term)
    }

    fn entry(&self, index: u64, with_data: bool) -> Option<eraftpb::Entry> {
        if let Some(front) = self.recent.front()
            && let Some(at) = index.checked_sub(front.index)
        {
            return usize::try_from(at)
                .ok()
                .and_then(|at| self.recent.get(at))
                .cloned();
        }

        if let Some(entry) = self.fetched.iter().find(|entry| entry.index == index) {
            return Some(entry.clone());
        }
        if with_data {
            return None;
        }
        if let Some(change) = self.old_changes.get(&index) {
            return Some(change.clone());
        }

        // An old or recovered entry: only its existence matters, not its data.
        let term = self.term_of(LogIndex(index))?;
        Some(eraftpb::Entry {
            index,
            term: term.0,
            ..eraftpb::Entry::default()
        })
    }
}

impl Storage for GroupStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(
            self.hard_state.to_raft(),
            self.membership.to_raft(),
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        if low <= self.start.0.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }

        let with_data = context.can_async();
        let max_size = max_size.into().unwrap_or(u64::MAX);
        let mut size = 0;
        let mut entries = Vec::new();
        for index in low..high {
            let Some(entry) = self.entry(index, with_data) else {
                break;
            };
            size += u64::try_from(entry.data.len()).unwrap_or(u64::MAX);
            if !entries.is_empty() && size > max_size {
                break;
            }
            entries.push(entry);
        }

        if entries.is_empty() && low < high {
            let (from, to) = (LogIndex(low), LogIndex(high));
            self.requests
                .borrow_mut()
                .push(ReadRequest { from, to, context });
            return Err(raft::Error::Store(StorageError::LogTemporarilyUnavailable));
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let index = LogIndex(index);
        if index < self.start.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let term = self
            .term_of(index)
            .ok_or(raft::Error::Store(StorageError::Unavailable))?;
        Ok(term.0)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.0.next().0)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last.0)
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<eraftpb::Snapshot> {
        // A snapshot is not cached for other followers: it may be large, and is seldom needed.
        let snapshot = self.snapshot.take();
        snapshot.ok_or_else(|| {
            self.needs_snapshot.set(true);
            raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable)
        })
    }
}
