//! Partitions that copy another log and keep its offsets (ADR 0042).
//!
//! A leader opens an empty partition as a mirror, appends batches at their source offsets, and
//! promotes it. Every append names the log end that it expects, so a retry after any outage is
//! exact, whether the batches are fetched or pushed.

use thalweg_consensus::{Entry, EntryKind};
use thalweg_log::disk::Disk;
use thalweg_log::producers::{Marker, Outcome, ProducerState};
use thalweg_log::{GroupId, PartitionLog};
use thalweg_model::batch::{BatchHeader, CheckedBatch, StoredBatch};
use thalweg_model::{LeaderEpoch, LogIndex, Offset, ProducerId, Timestamp};

use crate::limits::{ENTRY_OFFSETS_MAX, MIRROR_GAP_MAX, MIRROR_JUMP_MAX, PENDING_BYTES_MAX};
use crate::partition::{AckCondition, PendingBatch, Replica, Role, Unwritten};
use crate::{Acks, AppendError, Shard, Ticket};

/// The notes that begin and end mirroring. Those of `log_start.rs` have lower numbers.
const OPEN: &[u8] = &[3];
const PROMOTE: &[u8] = &[4];

/// Batches of the source log, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirrored {
    /// The log end that these batches follow.
    pub expected_end: Offset,
    /// The source's log start. If it is above `expected_end`, markers may be missing, so open
    /// transactions are aborted.
    pub source_start: Offset,
    /// Data and control batches. Those without records are left out.
    pub batches: Vec<StoredBatch>,
    /// The minimum log end after the append, even if no batch reaches it.
    pub end: Offset,
}

/// The phase of a mirror's life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorPhase {
    /// The partition never was a mirror.
    Unopened,
    /// The entry that opens or promotes it is pending.
    Changing,
    /// It accepts only mirrored batches.
    Open,
    /// The promotion at this offset is committed.
    Promoted(Offset),
}

/// The state of a mirror on its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorStatus {
    /// The current phase.
    pub phase: MirrorPhase,
    /// The offset after all accepted batches, committed or not.
    pub end: Offset,
    /// Transactions without a marker.
    pub open_transactions: usize,
}

/// Why a mirror operation was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    /// The partition is not served here.
    #[error("this replica does not lead the partition")]
    NotLeader,
    /// The operation can be retried later.
    #[error("earlier entries are waiting for the disk")]
    Busy,
    /// Only an empty partition becomes a mirror.
    #[error("the partition has records of its own")]
    NotEmpty,
    /// It was never opened, or it is promoted.
    #[error("the partition is not a mirror")]
    NotOpen,
    /// The sender must continue from this offset.
    #[error("the log ends at offset {0}")]
    OtherEnd(Offset),
    /// The batch at this offset can never be appended.
    #[error("the batch at offset {0} {1}")]
    Invalid(Offset, &'static str),
    /// A producer's batches would be refused too. The operation can be retried later.
    #[error(transparent)]
    Refused(#[from] AppendError),
    /// The disk failed.
    #[error("the log cannot be read: {0}")]
    Read(String),
}

impl<D: Disk> Shard<D> {
    /// The mirror state of a partition.
    ///
    /// # Errors
    /// The partition is not served here.
    pub fn mirror_status(&self, group: GroupId) -> Result<MirrorStatus, MirrorError> {
        let replica = self.replicas.get(&group).ok_or(MirrorError::NotLeader)?;
        let leader = replica.serving().ok_or(MirrorError::NotLeader)?;
        let phase = match replica.log.mirroring().map(|state| state.promotion) {
            _ if replica.awaits_mirror_note() => MirrorPhase::Changing,
            None => MirrorPhase::Unopened,
            Some(None) => MirrorPhase::Open,
            Some(Some(at)) if at.index > replica.group.committed() => MirrorPhase::Changing,
            Some(Some(at)) => MirrorPhase::Promoted(at.offset),
        };

        let producers = replica.log.producers();
        let open = producers
            .active()
            .filter(|(_, state)| state.txn_first.is_some());
        Ok(MirrorStatus {
            phase,
            end: leader.next_offset,
            open_transactions: if producers.has_open_transaction() {
                open.count()
            } else {
                0
            },
        })
    }

    /// Whether a replica is a mirror that is not promoted. It need not lead.
    #[must_use]
    pub fn is_mirror(&self, group: GroupId) -> bool {
        self.replicas.get(&group).is_some_and(Replica::is_mirror)
    }

    /// The header of a mirror's last batch, to compare with the source's.
    ///
    /// # Errors
    /// The partition is not served here, or the disk failed.
    pub fn last_mirrored(&mut self, group: GroupId) -> Result<Option<BatchHeader>, MirrorError> {
        let replica = self
            .replicas
            .get_mut(&group)
            .ok_or(MirrorError::NotLeader)?;
        let leader = replica.serving().ok_or(MirrorError::NotLeader)?;
        if let Some(last) = leader.pending.back() {
            return Ok(Some(*last.batch.header()));
        }
        let last = replica.log.last_batch();
        last.map_err(|error| MirrorError::Read(error.to_string()))
    }

    /// Makes an empty partition a mirror, unless it is or was one. [`Self::mirror_status`] tells
    /// when that is done.
    ///
    /// # Errors
    /// The partition is not served here, or has records.
    pub fn open_mirror(&mut self, group: GroupId) -> Result<(), MirrorError> {
        let status = self.mirror_status(group)?;
        match status.phase {
            MirrorPhase::Unopened if status.end > Offset::ZERO => Err(MirrorError::NotEmpty),
            MirrorPhase::Unopened => self.propose_mirror_note(group, OPEN),
            MirrorPhase::Changing | MirrorPhase::Open | MirrorPhase::Promoted(_) => Ok(()),
        }
    }

    /// Appends batches at their own offsets, without any check of their sequences. Returns whether
    /// the log grows; if so, the ticket comes back in [`Effect::Complete`](crate::Effect::Complete)
    /// as for a producer with `acks=all`.
    ///
    /// # Errors
    /// Nothing was appended.
    pub fn append_mirrored(
        &mut self,
        group: GroupId,
        mirrored: &Mirrored,
        ticket: Ticket,
    ) -> Result<bool, MirrorError> {
        let status = self.mirror_status(group)?;
        match status.phase {
            MirrorPhase::Open => {}
            MirrorPhase::Changing => return Err(MirrorError::Busy),
            MirrorPhase::Unopened | MirrorPhase::Promoted(_) => return Err(MirrorError::NotOpen),
        }
        if status.end != mirrored.expected_end {
            return Err(MirrorError::OtherEnd(status.end));
        }
        if self.group_commit.pending_bytes() >= PENDING_BYTES_MAX {
            return Err(MirrorError::Busy);
        }

        let mut run = self.replicas[&group]
            .start_run(mirrored.source_start > status.end, self.latest.wall)?;
        if run.end > mirrored.source_start.max(status.end) {
            let reason =
                "leaves no room to abort the transactions whose markers the source deleted";
            return Err(MirrorError::Invalid(mirrored.source_start, reason));
        }

        mirrored
            .batches
            .iter()
            .try_for_each(|batch| run.push(batch))?;
        run.extend_to(mirrored.end)?;
        if !run.batches.is_empty() {
            let stamps = run.batches.iter().filter_map(|it| it.header().producer());
            self.admit(group, Acks::All, stamps.map(|stamp| stamp.id))?;
        }
        Ok(self.queue_run(group, run, Some(ticket)))
    }

    /// Takes the next step of a promotion: aborts the open transactions, and then proposes the
    /// entry that forgets all producers. Call it until [`Self::mirror_status`] says that it is
    /// done.
    ///
    /// # Errors
    /// The partition is not served here, is busy, or never was a mirror.
    pub fn promote_mirror(&mut self, group: GroupId) -> Result<(), MirrorError> {
        match self.mirror_status(group)?.phase {
            MirrorPhase::Open => {}
            MirrorPhase::Changing | MirrorPhase::Promoted(_) => return Ok(()),
            MirrorPhase::Unopened => return Err(MirrorError::NotOpen),
        }
        let aborts = self.replicas[&group].start_run(true, self.latest.wall)?;
        if self.queue_run(group, aborts, None) {
            return Ok(());
        }
        self.propose_mirror_note(group, PROMOTE)
    }

    fn propose_mirror_note(&mut self, group: GroupId, note: &[u8]) -> Result<(), MirrorError> {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let proposed = replica.group.propose_note(note);
        proposed.map_err(|_transferring| MirrorError::Busy)?;
        replica.mirror_note = replica.group.last_index();
        self.wake_group(group);
        self.process_ready(group);
        Ok(())
    }

    /// Queues the batches; false if there are none.
    fn queue_run(&mut self, group: GroupId, run: Run, ticket: Option<Ticket>) -> bool {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let (Role::Leader(leader), false) = (&mut replica.role, run.batches.is_empty()) else {
            return false;
        };

        for batch in run.batches {
            self.group_commit.add_pending(batch.bytes().len());
            let is_last = batch.header().next_offset() == run.end;
            let waiting = ticket
                .filter(|_| is_last)
                .map(|ticket| (ticket, AckCondition::SyncedOnMinIsr));
            leader.pending.push_back(PendingBatch { batch, waiting });
        }

        leader.next_offset = run.end;
        replica.idle_ticks = 0;
        if !replica.is_awake {
            self.wake_group(group);
        }
        self.queue(group);
        true
    }
}

/// Batches that are ready for the end of a mirror.
struct Run {
    epoch: LeaderEpoch,
    batches: Vec<StoredBatch>,
    end: Offset,
}

impl Run {
    fn push(&mut self, batch: &StoredBatch) -> Result<(), MirrorError> {
        let header = batch.header();
        let first = header.first_offset();
        let reason = if header.record_count == 0 {
            return Ok(());
        } else if first < self.end {
            "overlaps earlier offsets"
        } else if i64::from(header.last_offset_delta) >= ENTRY_OFFSETS_MAX {
            "spans too many offsets"
        } else if header.record_count < 0 || header.record_count - 1 > header.last_offset_delta {
            "has more records than offsets"
        } else if header.attributes.compression().is_none() {
            "has an unknown codec"
        } else if Marker::of(batch).is_err() {
            "has an unreadable transaction marker"
        } else {
            self.bridge_gap(first)?;
            self.append(batch.with_leader_epoch(self.epoch));
            return Ok(());
        };

        Err(MirrorError::Invalid(first, reason))
    }

    /// A log must end with a batch, so a trailing gap needs an empty one.
    fn extend_to(&mut self, end: Offset) -> Result<(), MirrorError> {
        if end > self.end {
            let last = Offset::new(end.value() - 1);
            self.bridge_gap(last)?;
            self.append(StoredBatch::empty(last, self.epoch));
        }
        Ok(())
    }

    /// Divides a gap that no segment can span with empty batches.
    fn bridge_gap(&mut self, offset: Offset) -> Result<(), MirrorError> {
        if offset - self.end > MIRROR_JUMP_MAX {
            return Err(MirrorError::Invalid(
                offset,
                "is too far from the previous one",
            ));
        }
        while offset - self.end > MIRROR_GAP_MAX.into() {
            self.append(StoredBatch::empty(self.end + MIRROR_GAP_MAX, self.epoch));
        }
        Ok(())
    }

    fn append(&mut self, batch: StoredBatch) {
        self.end = batch.header().next_offset();
        self.batches.push(batch);
    }
}

impl<D: Disk> Replica<D> {
    /// Starts a run. With `aborts`, it begins with abort markers for all open transactions.
    fn start_run(&self, aborts: bool, now: Timestamp) -> Result<Run, MirrorError> {
        let leader = self.serving().ok_or(MirrorError::NotLeader)?;
        let mut run = Run {
            epoch: leader.epoch,
            batches: Vec::new(),
            end: leader.next_offset,
        };
        if !aborts {
            return Ok(run);
        }
        // The producers do not reflect pending batches yet.
        if !leader.pending.is_empty() {
            return Err(MirrorError::Busy);
        }
        let producers = self.log.producers().active();
        for (id, state) in producers.filter(|(_, state)| state.txn_first.is_some()) {
            run.append(abort_marker(id, state, now).assign(run.end, run.epoch));
        }
        Ok(run)
    }

    /// Whether the leader must refuse all but mirrored batches.
    pub(crate) fn is_mirror(&self) -> bool {
        self.log
            .mirroring()
            .is_some_and(|state| state.promotion.is_none())
            || self.awaits_mirror_note()
    }

    fn awaits_mirror_note(&self) -> bool {
        self.mirror_note > self.log.last_entry().index
    }

    /// Whether the log has the entry that allows gaps, or is about to get it.
    pub(crate) fn allows_gaps(&self) -> bool {
        let opens =
            |next: &Unwritten| matches!(next, Unwritten::Replicated(entry) if opens_mirror(entry));
        self.log.mirroring().is_some() || self.beyond_log().any(opens)
    }
}

fn abort_marker(id: ProducerId, state: &ProducerState, now: Timestamp) -> CheckedBatch {
    let marker = Marker {
        outcome: Outcome::Aborted,
        coordinator_epoch: state.coordinator_epoch,
    };
    marker.to_batch(id, state.epoch, now)
}

pub(crate) fn opens_mirror(entry: &Entry) -> bool {
    entry.note() == Some(OPEN)
}

/// Applies the log's last entry, if it opens or promotes a mirror. This takes effect before the
/// commit, and a truncation undoes it.
pub(crate) fn apply_mirror_note<D: Disk>(log: &mut PartitionLog<D>) {
    let last = log.last_entry();
    let before = LogIndex(last.index.0.saturating_sub(1));
    let Some((index, data)) = log.internal_after(before).next() else {
        return;
    };
    let entry = Entry {
        index,
        term: last.term,
        kind: EntryKind::of_stored(data),
        data: data.clone(),
    };
    match entry.note() {
        Some(OPEN) => log.open_mirror(),
        Some(PROMOTE) => log.promote(),
        Some(_) | None => {}
    }
}
