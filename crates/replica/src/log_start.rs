//! Where a partition's log begins for its readers. Where other replicas have the partition, too, its leader says so in an
//! entry that takes no offset: what was deleted stays so, whoever leads next.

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

/// What a note of a leader is about.
const LOG_START: u8 = 1;
/// The same, and what is kept elsewhere.
const TIER: u8 = 2;

/// What became of a wish to delete records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// It is done. Durable with the next checkpoint.
    Done(Marks),
    /// It is done when the other replicas know of it: [`Effect::Complete`] tells.
    UnderWay,
}

/// A log start that the log tells of and that is not committed yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Told {
    pub(crate) index: LogIndex,
    pub(crate) start: Offset,
    pub(crate) tier: Option<TierChange>,
}

fn note_of(start: Offset, tier: Option<&TierChange>) -> Bytes {
    let mut out = Vec::with_capacity(38);
    out.put_u8(if tier.is_some() { TIER } else { LOG_START });
    out.put_i64(start.value());
    if let Some(tier) = tier {
        tier.encode(&mut out);
    }
    out.into()
}

/// The log start that an entry tells of, if it does.
pub(crate) fn told_by(entry: &Entry) -> Option<Told> {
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
    Some(Told { index, start, tier })
}

impl<D: Disk> Shard<D> {
    /// Moves a partition's log start; readers below it are told so. The ticket comes back if that takes a while.
    ///
    /// # Errors
    /// The partition is not led here, or the offset is above the high watermark.
    ///
    /// # Panics
    /// Never: a partition that has marks exists.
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
        // A mirror's start must be durable before its promotion, after which nobody would move it again.
        let needs_entry = has_other_members || replica.is_mirror();
        if !needs_entry || defect::is_on(Defect::DeletionNotTold) {
            return Ok(Deletion::Done(self.cut_start(group, start)?));
        }
        let index = replica.tell(start, None).ok_or(AccessError::NotLeader)?;
        if let Role::Leader(leader) = &mut replica.role {
            leader.deleting.push_back((index, ticket));
        }
        self.awaken(group);
        self.work(group);
        Ok(Deletion::UnderWay)
    }

    /// A replica's log and its start offset as if every entry were committed, for reading without a quorum: the stored commit
    /// index may be far behind what was acknowledged.
    #[must_use]
    pub fn into_log(mut self, group: GroupId) -> Option<(PartitionLog<D>, Offset)> {
        let mut replica = self.replicas.remove(&group)?;
        let (told, _) = replica.take_told(replica.group.last_index());
        let start = replica.log.log_start().max(told.unwrap_or_default());
        Some((replica.log, start))
    }

    /// Records above the start stay, however old they are: retention has a time of its own.
    fn cut_start(&mut self, group: GroupId, start: Offset) -> Result<Marks, ReadError> {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        replica.log.delete_records_before(start)?;
        replica.remove_below_start()?;
        let marks = replica.marks();
        let woken = self.waiters.on_change(group);
        self.effects.extend(woken.into_iter().map(Effect::Wake));
        Ok(marks)
    }

    /// Log starts that are committed now hold.
    pub(crate) fn start_where_told(&mut self, group: GroupId, committed: LogIndex) {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let (start, tier) = replica.take_told(committed);
        let Some(start) = start else {
            return;
        };
        let followed = replica.follow_tier(&tier);
        if let Err(error) = followed.and_then(|()| self.cut_start(group, start)) {
            let dir = &self.replicas[&group].dir;
            let notice =
                format!("deleting old records of {dir} failed and will be retried: {error}");
            self.effects.push(Effect::Notice(notice));
        }
        let replica = self.replicas.get_mut(&group).expect("it was just there");
        let log_start = replica.log.log_start();
        let Role::Leader(leader) = &mut replica.role else {
            return;
        };
        while let Some((_, ticket)) = leader.deleting.pop_front_if(|(at, _)| *at <= committed) {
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

    /// A leader tells the others of a log start that they do not know: that of a time when it was alone, or what its
    /// retention removed.
    pub(crate) fn tell_own_start(&mut self, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let start = replica.log.log_start();
        let is_news = start > replica.told_start && replica.serving().is_some();
        if is_news && !replica.group.is_alone() {
            replica.tell(start, None);
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Proposes a log start, and what is kept elsewhere if that changes; where, if that can be done now.
    pub(crate) fn tell(&mut self, start: Offset, tier: Option<TierChange>) -> Option<LogIndex> {
        let note = note_of(start, tier.as_ref());
        self.group.propose_note(&note).ok()?;
        self.told_start = self.told_start.max(start);
        Some(self.group.last_index())
    }

    /// Notes what an entry says that came into the log.
    pub(crate) fn note_told(&mut self, entry: &Entry) {
        if entry.kind == EntryKind::Note {
            self.told.extend(told_by(entry));
        }
    }

    /// After a restart: what the log tells holds as far as it is committed, also where no checkpoint has it.
    pub(crate) fn recall_told(&mut self) -> Result<(), ReadError> {
        let notes: Vec<_> = self
            .log
            .internal_after(LogIndex(0))
            .map(|(index, payload)| Entry {
                index,
                term: Term(0),
                kind: EntryKind::of_stored(payload),
                data: payload.clone(),
            })
            .collect();
        notes.iter().for_each(|note| self.note_told(note));
        let (start, tier) = self.take_told(self.group.committed());
        let Some(start) = start else {
            return Ok(());
        };
        self.follow_tier(&tier)?;
        self.log.delete_records_before(start)
    }

    /// The highest log start that is committed by now and does not hold yet, and the changes of tiered storage, each with its log start.
    pub(crate) fn take_told(
        &mut self,
        committed: LogIndex,
    ) -> (Option<Offset>, Vec<(TierChange, Offset)>) {
        let (mut start, mut tier) = (None, Vec::new());
        while let Some(told) = self.told.pop_front_if(|told| told.index <= committed) {
            start = start.max(Some(told.start));
            tier.extend(told.tier.map(|change| (change, told.start)));
        }
        if let Some(start) = start {
            self.told_start = self.told_start.max(start);
            // It was committed before the log told of it, also where that is not known yet after a restart.
            self.high_watermark = self.high_watermark.max(start);
        }
        (start, tier)
    }
}
