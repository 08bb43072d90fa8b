//! Groups whose coordinator assigns, as a shard works with them: what is the same for all kinds.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{ErrorCode, Tick, Uuid};

use super::Groups;
use super::consumer::Matches;
use super::pending::FollowUp;
use super::streams::Notes;
use super::timers::Timer;
use super::turn::Turn;
use crate::consumer::Names;
use crate::effects::AppendId;
use crate::modern::{Kind, ModernGroup};
use crate::stored::{DurableState, Record};
use crate::{GroupId, MemberId};

/// A group with what is under way: ahead of the log.
#[derive(Debug)]
pub(super) struct Working {
    pub(super) group: ModernGroup,
    /// When its topics were looked at.
    pub(super) looked_at: Option<Tick>,
    /// What their names were then.
    pub(super) names: Names,
    /// What the patterns of its members matched then.
    pub(super) matches: Matches,
    /// Something did not reach the log: the group waits until nothing is under way.
    pub(super) is_lost: bool,
    /// What did not reach the log, and what followed it.
    pub(super) missed: Vec<Record>,
    /// Whether some of what followed did reach the log, which makes no sense alone.
    pub(super) is_torn: bool,
    /// Whether what the log holds counts in any case.
    pub(super) is_void: bool,
    /// What a group of Kafka Streams has that no log holds.
    pub(super) streams: Notes,
}

impl Working {
    pub(super) fn new(group: ModernGroup) -> Self {
        Self {
            group,
            looked_at: None,
            names: Names::new(),
            matches: Matches::new(),
            is_lost: false,
            missed: Vec::new(),
            is_torn: false,
            is_void: false,
            streams: Notes::default(),
        }
    }
}

pub(super) type Moderns = BTreeMap<GroupId, Working>;

/// Keeps the records of groups of which something was lost, with whether they reached the log.
pub(super) fn note(moderns: &mut Moderns, records: &[Record], has_reached: bool) {
    let ids = records.iter().filter_map(|record| match record {
        Record::Modern { group, .. } => Some(group),
        Record::Group { .. } | Record::Offset { .. } => None,
    });
    let ids: BTreeSet<&GroupId> = ids.collect();
    for id in ids {
        let Some(working) = moderns.get_mut(id) else {
            continue;
        };
        if working.is_lost {
            let own = records.iter().filter(|record| match record {
                Record::Modern { group, .. } | Record::Group { group, .. } => group == id,
                Record::Offset { .. } => false,
            });
            working.missed.extend(own.cloned());
            working.is_torn |= has_reached;
        } else if has_reached {
            working.is_torn = false;
        }
    }
}

/// A refusal, with what is wrong.
pub(super) type Refusal = (ErrorCode, String);

pub(super) fn refused<T>(error: ErrorCode, why: impl Into<String>) -> Result<T, Refusal> {
    Err((error, why.into()))
}

/// Tells whether topics are as they were, on every node alike: FNV-1a over their ids and numbers of partitions.
pub(super) fn topics_hash(topics: impl Iterator<Item = (Uuid, i32)>) -> i64 {
    let mut hash = 0xCBF2_9CE4_8422_2325_u64;
    for (id, count) in topics {
        for byte in id.as_bytes().iter().copied().chain(count.to_be_bytes()) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3);
        }
    }
    hash.cast_signed()
}

/// A group being changed: each change holds at once, and is kept for the log.
pub(super) struct Changing<'a, G> {
    pub(super) id: &'a GroupId,
    pub(super) group: &'a mut G,
    pub(super) records: Vec<Record>,
}

impl<G: Kind> Changing<'_, G> {
    pub(super) fn apply(&mut self, change: G::Change) {
        self.group.apply(&change);
        self.records.push(change.into().of(self.id));
    }
}

impl Turn<'_> {
    /// What an answer rests on that needs no record of its own: all that was decided before about the group.
    pub(super) fn under_way(&self, id: &GroupId) -> Option<AppendId> {
        let is_open = self.pending.changes_modern(id);
        self.pending.last().filter(|_| is_open)
    }

    /// Takes a group up again after something did not get to the log: as the log has it, or, if later changes are there, as it was
    /// to be, with all of them written again.
    ///
    /// # Errors
    /// What the log will have is not known yet.
    pub(super) fn find_again(
        &mut self,
        moderns: &mut Moderns,
        (groups, durable): (&mut Groups, &DurableState),
        id: &GroupId,
    ) -> Result<(), Refusal> {
        let Some(working) = moderns.get_mut(id).filter(|working| working.is_lost) else {
            return Ok(());
        };
        if self.pending.changes_modern(id) {
            let why = "an earlier change of the group is not committed yet";
            return refused(ErrorCode::CoordinatorNotAvailable, why);
        }
        if working.is_torn && !working.is_void {
            working.is_lost = false;
            let missed = std::mem::take(&mut working.missed);
            self.append(missed, FollowUp::None);
            return Ok(());
        }
        if let Some(group) = durable.modern(id) {
            self.await_members(id, group);
            moderns.insert(id.clone(), Working::new(group.clone()));
        } else {
            moderns.remove(id);
            self.restore(groups, id, durable);
        }
        Ok(())
    }

    /// Removes a consumer or streams group that has no members, and returns its tombstones. Committed offsets stay.
    pub(super) fn end_if_empty(moderns: &mut Moderns, id: &GroupId) -> Vec<Record> {
        let working = moderns.get(id).filter(|working| !working.is_lost);
        let end = working.map_or_else(Vec::new, |working| working.group.end_if_empty());
        if !end.is_empty() {
            moderns.remove(id);
        }
        end.into_iter().map(|change| change.of(id)).collect()
    }

    /// Gives all members of a group their time to show up.
    pub(super) fn await_members(&mut self, id: &GroupId, group: &ModernGroup) {
        match group {
            ModernGroup::Consumer(group) => {
                for (member, of) in &group.members {
                    self.await_consumer(id, member, of);
                }
            }
            ModernGroup::Share(group) => {
                for member in group.members.keys() {
                    self.await_sharer(id, member, None);
                }
            }
            ModernGroup::Streams(group) => self.await_streamers(id, group),
        }
    }

    /// A member did not come again, or did not do in time what it was to.
    pub(super) fn on_modern_timer(
        &mut self,
        moderns: &mut Moderns,
        (groups, durable): (&mut Groups, &DurableState),
        (id, member): (&GroupId, &MemberId),
    ) {
        let found = self.find_again(moderns, (&mut *groups, durable), id);
        if found.is_err() {
            // Looked at again when the log has caught up.
            let timer = Timer::Session(id.clone(), member.clone());
            let deadline = self.after(self.config.consumer_session_timeout_ms);
            return self.timers.set(timer, deadline);
        }
        let Some(working) = moderns.get_mut(id) else {
            return;
        };
        match &mut working.group {
            ModernGroup::Consumer(group) => {
                if self.lose_consumer(groups, (group, &working.names), (id, member)) {
                    moderns.remove(id);
                }
            }
            ModernGroup::Share(group) => self.lose_sharer(group, (id, member)),
            ModernGroup::Streams(group) => {
                self.lose_streamer((group, &mut working.streams), (id, member));
            }
        }
    }
}
