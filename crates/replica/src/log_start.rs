//! The log start offset. In a replicated partition, the leader records it in an entry that takes no
//! offset, so that deleted records stay deleted under every later leader.

use bytes::{Buf, BufMut, Bytes};
use thalweg_consensus::{Entry, EntryKind};
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{PartitionLog, ReadError};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Offset, Term};

use crate::partition::{Replica, Role};
use crate::tier::TierChange;
use crate::{AccessError, Appended, Effect, Marks, Shard, Ticket};

/// Note kind: a new log start.
const LOG_START: u8 = 1;
/// Note kind: a new log start and a change of the remote tier.
const TIER: u8 = 2;

/// The result of a request to delete records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// It is done. Durable with the next checkpoint.
    Done(Marks),
    /// The new log start is being replicated. [`Effect::Complete`] follows its commit.
    UnderWay,
}

/// A new log start that is in the log but not yet committed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogStartChange {
    pub(crate) index: LogIndex,
    pub(crate) start: Offset,
    pub(crate) tier: Option<TierChange>,
}

fn encode_note(start: Offset, tier: Option<&TierChange>) -> Bytes {
    let mut out = Vec::with_capacity(38);
    out.put_u8(if tier.is_some() { TIER } else { LOG_START });
    out.put_i64(start.value());
    if let Some(tier) = tier {
        tier.encode(&mut out);
    }
    out.into()
}

/// Decodes the log start change in an entry, if it has one.
pub(crate) fn decode_note(entry: &Entry) -> Option<LogStartChange> {
    let mut note = entry.note()?;
    let kind = note.try_get_u8().ok()?;
    if ![LOG_START, TIER].contains(&kind) {
        return None;
    }
    let start = Offset::from_wire(note.try_get_i64().ok()?)?;
    let tier = match kind {
        TIER => Some(TierChange::decode(note)?),
        _ => None,
    };
    let index = entry.index;
    Some(LogStartChange { index, start, tier })
}

/// As [`decode_note`], for the stored payload of an entry without offsets.
pub(crate) fn decode_stored_note(index: LogIndex, payload: &Bytes) -> Option<LogStartChange> {
    let entry = Entry {
        index,
        term: Term(0),
        kind: EntryKind::of_stored(payload),
        data: payload.clone(),
    };
    (entry.kind == EntryKind::Note).then(|| decode_note(&entry))?
}

impl<D: Disk> Shard<D> {
    /// Advances a partition's log start and wakes its waiting fetches. If that needs replication,
    /// the ticket is completed later.
    ///
    /// # Errors
    /// The partition is not led here, or the offset is above the high watermark.
    ///
    /// # Panics
    /// Never: the partition was just found.
    pub fn delete_records(
        &mut self,
        group: GroupId,
        up_to: Option<Offset>,
        ticket: Ticket,
    ) -> Result<Deletion, AccessError> {
        let marks = self.marks(group, None)?;
        let start = up_to.unwrap_or(marks.high_watermark);
        if start > marks.high_watermark {
            return Err(AccessError::OutOfRange(marks));
        }

        let has_other_members = self.members(group).len() > 1;
        let replica = self.replicas.get_mut(&group);
        let replica = replica.expect("its marks were just read");
        // A mirror's start must be durable before its promotion, after which the link no longer
        // advances it.
        let needs_entry = has_other_members || replica.is_mirror();
        // Records that are only cached must be committed before the log starts behind them.
        let needs_entry = needs_entry || start > replica.high_watermark;
        if !needs_entry || defect::is_on(Defect::DeletionNotTold) {
            return Ok(Deletion::Done(self.advance_log_start(group, start)?));
        }

        let index = replica
            .propose_log_start(start, None)
            .ok_or(AccessError::NotLeader)?;
        if let Role::Leader(leader) = &mut replica.role {
            leader.pending_deletions.push_back((index, ticket));
        }
        self.wake_group(group);
        self.process_ready(group);
        Ok(Deletion::UnderWay)
    }

    /// A replica's log and its start offset as if every entry were committed, for reading without a
    /// quorum: the stored commit index may be far behind what was acknowledged.
    #[must_use]
    pub fn into_log(mut self, group: GroupId) -> Option<(PartitionLog<D>, Offset)> {
        let mut replica = self.replicas.remove(&group)?;
        replica.append_restored(self.latest).ok()?;
        let (latest_start, _) = replica.take_committed_starts(replica.group.last_index());
        let start = replica
            .log
            .log_start()
            .max(latest_start.unwrap_or_default());
        Some((replica.log, start))
    }

    /// Keeps all records above `start`, however old: retention runs on its own schedule.
    fn advance_log_start(&mut self, group: GroupId, start: Offset) -> Result<Marks, ReadError> {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        replica.log.delete_records_before(start)?;
        // The records are deleted even if their segments have to wait for retention: removing them
        // may need space for a producer snapshot.
        let removed = replica.remove_below_start();
        let marks = replica.marks();
        if let Err(error) = removed {
            self.note_failed_deletion(group, &ReadError::Io(error));
        }

        let woken = self.waiters.on_change(group);
        self.effects.extend(woken.into_iter().map(Effect::Wake));
        Ok(marks)
    }

    fn note_failed_deletion(&mut self, group: GroupId, error: &ReadError) {
        let dir = &self.replicas[&group].dir;
        let notice = format!("deleting old records of {dir} failed and will be retried: {error}");
        self.effects.push(Effect::Notice(notice));
    }

    /// Applies the log start changes that are now committed.
    pub(crate) fn apply_committed_starts(&mut self, group: GroupId, committed: LogIndex) {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let (start, tier) = replica.take_committed_starts(committed);
        let Some(start) = start else {
            return;
        };

        let applied = replica.apply_tier_changes(&tier);
        if let Err(error) = applied.and_then(|()| self.advance_log_start(group, start)) {
            self.note_failed_deletion(group, &error);
        }

        let replica = self.replicas.get_mut(&group).expect("it was just there");
        let log_start = replica.log.log_start();
        let Role::Leader(leader) = &mut replica.role else {
            return;
        };
        while let Some((_, ticket)) = leader
            .pending_deletions
            .pop_front_if(|(at, _)| *at <= committed)
        {
            let appended = Appended {
                base: start,
                log_start,
            };
            self.effects.push(Effect::Complete {
                ticket,
                result: Ok(appended),
            });
        }
    }

    /// Proposes the leader's log start if the followers do not know it: it advanced by retention,
    /// or while this was the only replica.
    pub(crate) fn replicate_log_start(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        if replica.has_unreplicated_start() {
            replica.propose_log_start(replica.log.log_start(), None);
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Whether this replica leads, and has a log start that its followers do not know.
    pub(crate) fn has_unreplicated_start(&self) -> bool {
        self.log.log_start() > self.replicated_start
            && self.serving().is_some()
            && !self.group.is_alone()
    }

    /// Proposes a log start, with an optional change of the remote tier. Returns the entry's index,
    /// or `None` if Raft accepts no proposal now.
    pub(crate) fn propose_log_start(
        &mut self,
        start: Offset,
        tier: Option<TierChange>,
    ) -> Option<LogIndex> {
        let note = encode_note(start, tier.as_ref());
        self.group.propose_note(&note).ok()?;
        self.replicated_start = self.replicated_start.max(start);
        Some(self.group.last_index())
    }

    /// Tracks the log start change in an appended entry, if it has one.
    pub(crate) fn track_log_start(&mut self, entry: &Entry) {
        if entry.kind == EntryKind::Note {
            self.pending_starts.extend(decode_note(entry));
        }
    }

    /// After a restart, applies the committed log start changes, including those that no checkpoint
    /// has.
    pub(crate) fn recover_log_start(&mut self) -> Result<(), ReadError> {
        let notes = self.log.internal_after(LogIndex(0));
        self.pending_starts
            .extend(notes.filter_map(|(index, payload)| decode_stored_note(index, payload)));
        let (start, tier) = self.take_committed_starts(self.group.committed());
        let Some(start) = start else {
            return Ok(());
        };
        self.apply_tier_changes(&tier)?;
        self.log.delete_records_before(start)
    }

    /// Removes the committed changes from the queue. Returns their highest log start, and each tier
    /// change with its log start.
    pub(crate) fn take_committed_starts(
        &mut self,
        committed: LogIndex,
    ) -> (Option<Offset>, Vec<(TierChange, Offset)>) {
        let (mut start, mut tier) = (None, Vec::new());
        while let Some(pending) = self
            .pending_starts
            .pop_front_if(|pending| pending.index <= committed)
        {
            start = start.max(Some(pending.start));
            tier.extend(pending.tier.map(|change| (change, pending.start)));
        }
        if let Some(start) = start {
            self.replicated_start = self.replicated_start.max(start);
            // The records below the start were committed before it was proposed, even if a
            // restarted replica does not know that yet.
            self.high_watermark = self.high_watermark.max(start);
        }
        (start, tier)
    }
}
