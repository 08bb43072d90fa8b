//! Group commit: whenever the journal has room for a block, everything pending goes into it.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use thalweg_consensus::{Entry, HardState, Message, ReadRequest, ReadyNumber, Work};
use thalweg_log::disk::Disk;
use thalweg_log::journal::{
    BlockBuilder, BlockSequence, EntryKind as JournalKind, JournalEntry, Payload,
};
use thalweg_log::partition::{AppendError as LogAppendError, LogEntry};
use thalweg_log::{GroupId, crc32c};
use thalweg_model::batch::BatchHeader;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Now, Offset, Term, Tick};

use crate::block_job::{BlockJob, BlockWritten, SegmentSync};
use crate::bulk::BulkStep;
use crate::limits::{
    BLOCK_REPLICAS_MAX, BLOCKS_IN_FLIGHT_MAX, FIRST_RECORDS_WEIGHT, SECOND_BLOCK_BYTES_MIN,
    USUAL_BLOCKS_IN_FLIGHT_MAX,
};
use crate::partition::{EntryEnd, Replica, Role, Unwritten};
use crate::slow_syncs::{SlowSyncs, TimedBlock};
use crate::{AppendError, Effect, Shard};

/// The work that waits for a journal block, and the blocks that are being written.
#[derive(Debug)]
pub(crate) struct GroupCommit {
    /// Replicas with something to flush.
    queue: VecDeque<GroupId>,
    in_flight: VecDeque<InFlight>,
    /// Bytes accepted but not yet submitted to the journal.
    pending_bytes: usize,
    /// Whether the journal's newest block is empty, so that losing it would do no harm.
    last_block_is_empty: bool,
    syncs: SlowSyncs,
}

impl Default for GroupCommit {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            in_flight: VecDeque::new(),
            pending_bytes: 0,
            // The block written at open is empty.
            last_block_is_empty: true,
            syncs: SlowSyncs::default(),
        }
    }
}

impl GroupCommit {
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.in_flight.is_empty()
    }

    pub(crate) fn blocks_in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether a block in flight has an event for this replica.
    pub(crate) fn is_writing(&self, group: GroupId) -> bool {
        self.completions()
            .any(|completion| completion.group == group)
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub(crate) fn add_pending(&mut self, bytes: usize) {
        self.pending_bytes += bytes;
    }

    pub(crate) fn remove_pending(&mut self, bytes: usize) {
        self.pending_bytes -= bytes;
    }

    /// Whether work is queued, and another block may start in addition to those in flight.
    fn wants_block(&self, now: Tick) -> bool {
        let may_begin = match self.in_flight.len() {
            0 => true,
            blocks if self.syncs.wants_overlap(now) => blocks < BLOCKS_IN_FLIGHT_MAX,
            blocks => {
                blocks < USUAL_BLOCKS_IN_FLIGHT_MAX && self.pending_bytes >= SECOND_BLOCK_BYTES_MIN
            }
        };
        may_begin && !self.queue.is_empty()
    }

    fn push_block(&mut self, block: InFlight) {
        assert!(
            self.in_flight.len() < BLOCKS_IN_FLIGHT_MAX,
            "the number of blocks in flight is limited"
        );
        assert!(
            self.in_flight
                .back()
                .is_none_or(|last| last.sequence < block.sequence),
            "blocks are submitted in order"
        );
        self.in_flight.push_back(block);
    }

    /// Removes the oldest block if it is in the journal's durable prefix, which ends at `durable`.
    fn pop_durable(&mut self, durable: BlockSequence) -> Option<InFlight> {
        if self.in_flight.front()?.sequence > durable {
            return None;
        }
        self.in_flight.pop_front()
    }

    /// The events that wait for a block in flight.
    fn completions(&self) -> impl Iterator<Item = &Completion> {
        self.in_flight.iter().flat_map(|block| &block.completions)
    }
}

/// A block that is being written, and the events to process when it is durable.
#[derive(Debug)]
struct InFlight {
    sequence: BlockSequence,
    bytes: usize,
    /// Another block was in flight when it started.
    has_overlapped: bool,
    completions: Vec<Completion>,
}

#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) group: GroupId,
    pub(crate) event: DurableEvent,
}

/// An event that takes effect when its block is durable.
#[derive(Debug)]
pub(crate) enum DurableEvent {
    /// Raft is notified, and the held-back messages are sent.
    Persisted {
        ready: ReadyNumber,
        messages: Vec<Message>,
        log_end: Offset,
    },
    /// The log's files may be truncated.
    Truncation,
    /// The log may be replaced with the snapshot.
    Snapshot,
    /// No action. The block has records of the replica, so its removal must wait for the block.
    Written,
}

/// Everything that is collected for a block besides its entries.
pub(crate) struct BlockAttachments<D: Disk> {
    pub(crate) completions: Vec<Completion>,
    syncs: Vec<SegmentSync<D>>,
    /// End offsets and sizes of the entries that were appended to a follower's log.
    pub(crate) replicated: Vec<(Offset, usize)>,
    /// Messages for the operator.
    pub(crate) notices: Vec<Effect<D>>,
    /// The damage that prevents the most recently processed replica from truncating its log.
    pub(crate) damage: Option<String>,
    /// Bytes of bulk writes that the block refers to.
    pub(crate) referenced_bytes: u64,
}

impl<D: Disk> Default for BlockAttachments<D> {
    fn default() -> Self {
        Self {
            completions: Vec::new(),
            syncs: Vec::new(),
            replicated: Vec::new(),
            notices: Vec::new(),
            damage: None,
            referenced_bytes: 0,
        }
    }
}

/// Whether all of a replica's work found room in the block.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Filled {
    All,
    BlockFull,
}

impl<D: Disk> Shard<D> {
    /// Includes a replica in the next flush.
    pub(crate) fn queue(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group)
            && !replica.queued
        {
            replica.queued = true;
            self.group_commit.queue.push_back(group);
        }
    }

    /// Starts journal blocks while work is pending and the disk can take another. The shell calls
    /// this after all events of a loop iteration, so that they share a block, or a little later if
    /// it expects more.
    pub fn flush(&mut self, now: Now) {
        self.latest = now;
        self.health.is_journal_blocked = false;
        self.review_bulk_threshold(now);
        self.resume_paused();
        self.cache_writes(now);

        while self.group_commit.wants_block(now.tick) && self.failed.is_none() {
            let Some(mut block) = self.journal.begin_block() else {
                self.health.is_journal_blocked = true;
                break;
            };

            let mut attachments = BlockAttachments::default();
            let (mut filled, mut weight) = (Filled::All, 0);
            while weight < BLOCK_REPLICAS_MAX
                && let Some(&group) = self.group_commit.queue.front()
            {
                let entries = block.entries();
                filled = self.fill_block(group, &mut block, &mut attachments, now);
                let has_completion = attachments
                    .completions
                    .last()
                    .is_some_and(|last| last.group == group);
                if block.entries() > entries && !has_completion {
                    let event = DurableEvent::Written;
                    attachments.completions.push(Completion { group, event });
                }
                if filled == Filled::BlockFull {
                    // A busy replica must not starve the others. A replica whose next entry did not
                    // fit at all goes first in the next block.
                    if block.entries() > entries {
                        self.group_commit.queue.rotate_left(1);
                    }
                    break;
                }
                self.group_commit.queue.pop_front();
                if let Some(replica) = self.replicas.get_mut(&group) {
                    replica.queued = false;
                    let is_first =
                        replica.durable_end == Offset::ZERO && replica.log.log_end() > Offset::ZERO;
                    weight += if is_first { FIRST_RECORDS_WEIGHT } else { 1 };
                }
            }

            if block.is_empty() {
                self.complete_without_block(attachments.completions);
                if filled == Filled::BlockFull {
                    self.health.is_journal_blocked = true;
                    break; // The journal has no room for the next entry yet.
                }
                continue;
            }

            self.group_commit.last_block_is_empty = false;
            self.submit_block(block, attachments);
        }

        self.write_bulk();
        self.submit_range_writes();
        self.housekeep();
    }

    fn submit_block(&mut self, block: BlockBuilder, attachments: BlockAttachments<D>) {
        let (write, body) = self.journal.seal_without_copy(block);
        let BlockAttachments {
            mut completions,
            syncs,
            referenced_bytes,
            ..
        } = attachments;

        self.bulk.referenced_bytes += referenced_bytes;
        if defect::is_on(Defect::AckBeforeJournal) {
            for completion in std::mem::take(&mut completions) {
                self.on_durable(completion);
            }
        }

        self.group_commit.push_block(InFlight {
            sequence: write.sequence,
            bytes: body.block_bytes(),
            has_overlapped: !self.group_commit.in_flight.is_empty(),
            completions,
        });
        let disk = self.disk.clone();
        let job = BlockJob {
            disk,
            syncs,
            write,
            body,
        };
        self.effects.push(Effect::WriteBlock(job));
    }

    /// Writes an empty block after the newest one, if the journal is idle. Damage in a block
    /// without a successor looks like a torn write. The shell calls this after a period without
    /// writes, which limits that ambiguity to a crash within the period.
    pub fn write_successor_block(&mut self) {
        if !self.group_commit.last_block_is_empty {
            self.write_empty_block();
        }
    }

    /// Writes an empty block, if the journal is idle.
    pub(crate) fn write_empty_block(&mut self) {
        if self.is_quiet()
            && self.failed.is_none()
            && let Some(block) = self.journal.begin_block()
        {
            self.group_commit.last_block_is_empty = true;
            self.submit_block(block, BlockAttachments::default());
        }
    }

    /// Attaches events that need no block of their own to the last block in flight, or processes
    /// them now if there is none.
    fn complete_without_block(&mut self, completions: Vec<Completion>) {
        if let Some(last) = self.group_commit.in_flight.back_mut() {
            last.completions.extend(completions);
            return;
        }

        assert_eq!(
            self.journal.in_flight(),
            0,
            "nothing is acknowledged before all earlier blocks are durable"
        );
        for completion in completions {
            self.on_durable(completion);
        }
    }

    /// Whether a block in flight has records of a removed replica.
    pub(crate) fn is_writing_removed(&self) -> bool {
        let mut completions = self.group_commit.completions();
        completions.any(|completion| !self.replicas.contains_key(&completion.group))
    }

    /// Reports how long the write of a block took, before [`Self::block_written`]. The number of
    /// blocks in flight and the bulk threshold follow these times.
    pub fn block_took(&mut self, sequence: BlockSequence, elapsed: Duration) {
        let mut in_flight = self.group_commit.in_flight.iter();
        if let Some(block) = in_flight.find(|block| block.sequence == sequence) {
            let block = TimedBlock {
                bytes: block.bytes,
                elapsed,
                has_overlapped: block.has_overlapped,
            };
            self.group_commit.syncs.record(block, self.latest.tick);
            self.bulk.threshold.record(block);
        }
    }

    /// Handles a completed block write; [`Self::flush`] starts the next. An error is fatal: see
    /// `Disk` on failed syncs.
    ///
    /// # Panics
    /// If the block is not in flight.
    pub fn block_written(&mut self, written: BlockWritten) {
        let (sequence, buffer, result) = written;
        if let Err(error) = result {
            self.fail(format!("journal block {sequence} was not written: {error}"));
            return;
        }
        self.journal.recycle(buffer);
        let Some(durable) = self.journal.completed(sequence) else {
            return;
        };
        while let Some(block) = self.group_commit.pop_durable(durable) {
            for completion in block.completions {
                self.on_durable(completion);
            }
        }
    }

    fn on_durable(&mut self, completion: Completion) {
        let group = completion.group;
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        match completion.event {
            DurableEvent::Persisted {
                ready,
                messages,
                log_end,
            } => {
                replica.group.persisted(ready);
                replica.durable_end = replica.durable_end.max(log_end);
                self.send_all(group, messages);
                self.complete_durable(group);
            }
            DurableEvent::Truncation => replica.on_truncation_durable(),
            DurableEvent::Snapshot => self.on_snapshot_durable(group),
            DurableEvent::Written => return,
        }

        self.process_ready(group);
    }

    /// Moves a replica's pending batches and its group's work into the block.
    fn fill_block(
        &mut self,
        group: GroupId,
        block: &mut BlockBuilder,
        attachments: &mut BlockAttachments<D>,
        now: Now,
    ) -> Filled {
        self.plan_bulk(group, attachments, now);
        loop {
            let is_following = (self.replicas.get(&group)).is_some_and(Replica::next_is_replicated);
            if is_following && self.pauses_for_segments(group) {
                self.note_appends(group, attachments);
                return Filled::All;
            }
            let room = self.make_room_for(group);
            let Some(replica) = self.replicas.get_mut(&group) else {
                return Filled::All;
            };

            let written = match room {
                Ok(()) => replica.write_to(block, attachments, now),
                Err(full @ LogAppendError::StorageFull(_)) => {
                    replica.wait_for_room(&full, attachments);
                    Ok(Filled::All)
                }
                Err(error) => Err(error.to_string()),
            };

            self.health.has_failed_write |= replica.waits_for_room();
            self.effects.append(&mut attachments.notices);
            if let Some(cause) = attachments.damage.take() {
                self.block_truncation(group, &cause);
            }
            self.note_appends(group, attachments);

            match written {
                Ok(Filled::All) => {}
                Ok(Filled::BlockFull) => return Filled::BlockFull,
                Err(error) => {
                    self.fail(format!(
                        "an entry of Raft group {group} was not written: {error}"
                    ));
                    return Filled::All;
                }
            }

            let Some(replica) = self.replicas.get_mut(&group) else {
                return Filled::All;
            };
            let may_propose = replica.has_pending() && replica.bulk == BulkStep::None;
            if !may_propose || self.pauses_for_segments(group) {
                return Filled::All;
            }

            // Propose no more than fits into the block: proposed entries are already in the
            // segment.
            self.propose(group, |bytes| block.fits(bytes), now);
            self.process_ready(group);
        }
    }

    /// Counts the leader's entries that were appended to a follower's log towards write-behind.
    pub(crate) fn note_appends(&mut self, group: GroupId, attachments: &mut BlockAttachments<D>) {
        if !attachments.replicated.is_empty() {
            let mut total = 0;
            for (end, bytes) in attachments.replicated.drain(..) {
                self.write_behind.record(group, end, bytes);
                total += bytes;
            }
            self.on_log_grown(group, total);
        }
    }

    /// Frees write-behind memory before a follower buffers more of the leader's entries.
    fn make_room_for(&mut self, group: GroupId) -> Result<(), LogAppendError> {
        let replica = self.replicas.get(&group);
        if replica.is_some_and(Replica::next_is_replicated) {
            if self.pauses_for_space(group) {
                return Err(io::Error::from(io::ErrorKind::StorageFull).into());
            }
            self.write_oldest()?;
        }
        Ok(())
    }

    /// Writes pending batches to the segment and proposes them: one entry, and more while their
    /// bytes fit.
    pub(crate) fn propose(&mut self, group: GroupId, fits: impl Fn(usize) -> bool, now: Now) {
        if let Err(error) = self.write_oldest() {
            self.reject_pending(group, &AppendError::Write(error.to_string()));
            return;
        }

        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let term = replica.group.term();
        let mut index = replica.group.last_index();
        let mut proposals = Vec::new();
        let mut proposed = 0;
        while let Role::Leader(leader) = &mut replica.role {
            let Some((data, batches)) = leader.next_entry() else {
                break;
            };
            if proposed > 0 && !fits(proposed + data.len()) {
                break;
            }

            index = index.next();
            let entry = LogEntry {
                index,
                term,
                batches: &batches,
            };
            let appended = replica.large.append(&mut replica.log, &entry, now);
            if let Err(error) = appended {
                let cause = AppendError::Write(error.to_string());
                self.reject_pending(group, &cause);
                break;
            }

            if std::mem::take(&mut replica.rejects_appends) {
                let notice = format!("appends to {} succeed again", replica.dir);
                self.effects.push(Effect::Notice(notice));
            }

            proposed += data.len();
            self.group_commit.remove_pending(data.len());
            leader.on_proposed(batches.len());
            replica.track_uncommitted(index, data.len());
            self.write_behind
                .record(group, replica.log.log_end(), data.len());
            for batch in &batches {
                let cost = replica.tail.push(batch);
                self.tail_budget.charge(group, cost);
            }

            if proposals.is_empty() {
                replica.cadence.note_append(now.tick);
            }
            replica.proposed = (term, index);
            proposals.push(data);
        }

        if let Some(replica) = self.replicas.get_mut(&group) {
            replica
                .group
                .propose(proposals.into_iter())
                .expect("a leader that was not stepped takes proposals");
        }

        self.on_log_grown(group, proposed);
        self.evict_tail();
    }

    /// Drops the oldest cached batches beyond the budget.
    fn evict_tail(&mut self) {
        while let Some(group) = self.tail_budget.evict() {
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.tail.pop_oldest();
            }
        }
    }

    /// Processes the Raft group's output until there is none left.
    pub(crate) fn process_ready(&mut self, group: GroupId) {
        loop {
            let reads = self.process_ready_once(group);
            if reads.is_empty() {
                break;
            }
            for read in reads {
                self.read_back(group, read);
            }
        }
        let pending = |replica: &Replica<D>| !replica.unwritten.is_empty() || replica.has_pending();
        if self.replicas.get(&group).is_some_and(pending) {
            self.queue(group);
        }
    }

    fn process_ready_once(&mut self, group: GroupId) -> Vec<ReadRequest> {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return Vec::new();
        };

        self.caching.note_change(replica);
        let Work {
            ready,
            begin,
            hard_state,
            append,
            messages,
            mut messages_after_persist,
            committed,
            membership: _,
            reads,
            wants_beginning,
        } = replica.group.work();
        self.pacing.note_commit(replica, self.latest.tick);

        if !append.is_empty() && begin.is_none() {
            self.abort_copy(group); // The replica no longer needs the snapshot.
        }
        // The snapshot precedes the hard state, whose commit index may refer to entries that the
        // snapshot covers.
        if let Some(snapshot) = begin {
            self.queue_snapshot(group, snapshot);
        }

        let Some(replica) = self.replicas.get_mut(&group) else {
            return Vec::new();
        };
        if let Some(state) = hard_state
            && !defect::is_on(Defect::HardStateNotStored)
        {
            replica.unwritten.push_back(Unwritten::HardState(state));
        }
        for entry in append {
            replica.queue_entry(entry);
        }

        // Without `ready`, no write is pending that the messages would have to wait for.
        if let Some(ready) = ready {
            let held_back = if defect::is_on(Defect::PromisesBeforePersist) {
                Vec::new()
            } else {
                std::mem::take(&mut messages_after_persist)
            };
            (replica.unwritten).push_back(Unwritten::Ready(ready, held_back));
        }
        self.send_all(group, messages);
        self.send_all(group, messages_after_persist);

        self.on_role_change(group);
        if let Some(index) = committed {
            self.on_committed(group, index);
        }
        if wants_beginning {
            self.offer_snapshot(group);
        }

        reads
    }
}

/// The journal's form of a hard state.
pub(crate) fn journal_hard_state(state: &HardState) -> thalweg_log::journal::HardState {
    thalweg_log::journal::HardState {
        term: state.term,
        vote: state.vote.filter(|_| !defect::is_on(Defect::VoteNotStored)),
        commit: state.commit,
    }
}

/// Offset of the first record of an entry's batches.
pub(crate) fn first_offset(data: &[u8]) -> Option<Offset> {
    BatchHeader::decode(data).map(|header| header.first_offset())
}

impl<D: Disk> Replica<D> {
    pub(crate) fn has_pending(&self) -> bool {
        match &self.role {
            Role::Leader(leader) => leader.batches_to_propose() > 0,
            Role::Follower | Role::Candidate => false,
        }
    }

    pub(crate) fn track_uncommitted(&mut self, index: LogIndex, bytes: usize) {
        debug_assert!(
            self.uncommitted.back().is_none_or(|end| end.index < index),
            "uncommitted entries are in index order"
        );
        self.uncommitted.push_back(EntryEnd {
            index,
            end: self.log.log_end(),
            bytes,
        });
    }

    /// Writes the queued items into the block, in order.
    fn write_to(
        &mut self,
        block: &mut BlockBuilder,
        attachments: &mut BlockAttachments<D>,
        now: Now,
    ) -> Result<Filled, String> {
        while let Some(next) = self.unwritten.pop_front() {
            if self.waits_for_bulk(&next) {
                self.unwritten.push_front(next);
                break;
            }
            let deferred = self.write_one(next, block, attachments, now)?;
            if let Some((next, filled)) = deferred {
                self.unwritten.push_front(next);
                return Ok(filled);
            }
        }
        Ok(Filled::All)
    }

    /// The offset after the last record that was put into a block. The log may be ahead, for a bulk
    /// write.
    fn journaled_end(&self) -> Offset {
        for unwritten in &self.unwritten {
            match unwritten {
                Unwritten::Entry(_, Some(base)) => return *base,
                Unwritten::InFile(entry) => return entry.base,
                Unwritten::Replicated(_) | Unwritten::Truncate { .. } | Unwritten::Snapshot(_) => {
                    break;
                }
                Unwritten::Entry(_, None)
                | Unwritten::Created(_)
                | Unwritten::HardState(_)
                | Unwritten::Ready(..) => {}
            }
        }
        self.log.log_end()
    }

    /// Puts an entry into the block, or a reference to it, if there is room.
    fn push_entry(
        &mut self,
        entry: &Entry,
        base_offset: Option<Offset>,
        block: &mut BlockBuilder,
        attachments: &mut BlockAttachments<D>,
    ) -> bool {
        let checksum = self.log.checksum_of_newest(entry.index, entry.term);
        let mut referenced_bytes = 0;

        let payload = match (self.large.syncs.get(&entry.index), checksum) {
            (Some(sync), _) => Payload::InSegment {
                bytes: sync.bytes,
                crc: sync.crc,
            },
            (None, _) if self.is_synced(entry) => {
                referenced_bytes = u32::try_from(entry.data.len()).expect("it is not large");
                Payload::InSegment {
                    bytes: referenced_bytes,
                    crc: checksum.unwrap_or_else(|| crc32c(&entry.data)),
                }
            }
            (None, Some(crc)) => Payload::Summed {
                bytes: &entry.data,
                crc,
            },
            (None, None) => Payload::Inline(std::slice::from_ref(&entry.data)),
        };

        if !block.fits(payload.inline_bytes()) {
            return false;
        }

        block.push(&JournalEntry {
            group: self.id,
            index: entry.index,
            term: entry.term,
            kind: JournalKind::Append { base_offset },
            payload,
        });

        attachments
            .syncs
            .extend(self.large.syncs.remove(&entry.index));
        attachments.referenced_bytes += u64::from(referenced_bytes);
        true
    }

    /// Writes one item into the block. If it must wait, returns it and whether the block is full.
    fn write_one(
        &mut self,
        next: Unwritten,
        block: &mut BlockBuilder,
        attachments: &mut BlockAttachments<D>,
        now: Now,
    ) -> Result<Option<(Unwritten, Filled)>, String> {
        let group = self.id;
        match next {
            Unwritten::HardState(state) if block.fits(0) => {
                block.push(&JournalEntry::hard_state(group, journal_hard_state(&state)));
            }
            Unwritten::Created(spec) if block.fits(spec.len()) => {
                block.push(&JournalEntry {
                    group,
                    index: LogIndex(0),
                    term: Term(0),
                    kind: JournalKind::Membership,
                    payload: Payload::Inline(&[spec]),
                });
            }
            Unwritten::Replicated(entry) => {
                let deferred = self.try_append_replicated(entry, attachments, now);
                if let Some(entry) = deferred.map_err(|error| error.to_string())? {
                    return Ok(Some((Unwritten::Replicated(entry), Filled::All)));
                }
            }
            Unwritten::Entry(entry, base) => {
                if !self.push_entry(&entry, base, block, attachments) {
                    return Ok(Some((Unwritten::Entry(entry, base), Filled::BlockFull)));
                }
            }
            Unwritten::InFile(entry) if block.fits(0) => {
                self.write_from_file(entry, block, attachments)?;
            }
            Unwritten::Truncate { last, step } => {
                return self.write_truncation(last, step, block, attachments);
            }
            Unwritten::Ready(ready, messages) => {
                let log_end = self.journaled_end();
                let event = DurableEvent::Persisted {
                    ready,
                    messages,
                    log_end,
                };
                attachments.completions.push(Completion { group, event });
            }
            Unwritten::Snapshot(snapshot) => {
                return Ok(Some(self.write_snapshot(snapshot, block, attachments)));
            }
            Unwritten::HardState(_) | Unwritten::Created(_) | Unwritten::InFile(_) => {
                return Ok(Some((next, Filled::BlockFull)));
            }
        }

        Ok(None)
    }
}
