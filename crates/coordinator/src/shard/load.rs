//! Becoming the coordinator, and ceasing to be.

use std::collections::BTreeSet;

use thalweg_model::batch::StoredBatch;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Now, Uuid};

use super::modern::{Moderns, Working};
use super::pending::PendingAppends;
use super::timers::Timers;
use super::{GroupShard, Groups};
use crate::classic::ClassicGroup;
use crate::effects::{AppendFailure, Effects};
use crate::runtime::BatchError;
use crate::stored::{DurableState, Record};
use crate::{GroupConfig, GroupId, TopicName};

/// A shard that is still reading its log. Until it is done, clients are told to try again.
#[derive(Debug, Default)]
pub struct ShardLoader {
    durable: DurableState,
}

impl ShardLoader {
    /// Nothing read yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes up one committed record, in log order.
    pub fn replay(&mut self, record: &Record) {
        let lost = match record {
            Record::Offset { .. } => defect::is_on(Defect::PositionsLostOnLoad),
            Record::Group { .. } | Record::Modern { .. } => {
                defect::is_on(Defect::MembershipLostOnLoad)
            }
        };
        if lost {
            return;
        }
        self.durable.replay(record);
    }

    /// Takes up a committed batch, in log order.
    ///
    /// # Errors
    /// What was passed over because it is damaged.
    pub fn replay_batch(&mut self, batch: &StoredBatch) -> Result<(), BatchError> {
        if !batch.header().attributes.is_transactional() {
            let mut damaged = Ok(());
            Record::each_in_batch(batch, |record| match record {
                Ok(record) => self.replay(record),
                Err(error) => damaged = Err(error),
            });
            return damaged;
        }
        self.durable.replay_batch(batch)
    }

    /// The incarnations of topics that groups have committed positions in.
    #[must_use]
    pub fn offset_topics(&self) -> BTreeSet<(TopicName, Uuid)> {
        let groups = self.durable.offset_groups();
        let offsets = groups.flat_map(|(_, offsets)| offsets);
        offsets
            .map(|((topic, _), committed)| (topic.clone(), committed.topic_id))
            .collect()
    }

    /// The log is read: members get a session's time to show up.
    pub fn finish(self, now: Now, config: GroupConfig) -> (GroupShard, Effects) {
        let mut shard = GroupShard {
            config,
            groups: load_groups(&self.durable, now),
            moderns: load_moderns(&self.durable),
            durable: self.durable,
            timers: Timers::default(),
            pending: PendingAppends::default(),
        };
        let (moderns, groups, _, mut turn) = shard.modern_turn(now);
        for (id, working) in moderns {
            turn.await_members(id, &working.group);
        }
        for group in groups.values_mut() {
            turn.resume(group);
        }
        turn.schedule_expiry();
        let effects = turn.effects;
        (shard, effects)
    }
}

fn load_groups(durable: &DurableState, now: Now) -> Groups {
    let stored = durable.stored_groups().map(|(id, _)| id);
    let offsets = durable.offset_groups().map(|(id, _)| id);
    let undecided = durable.undecided_groups();
    let ids = stored.chain(offsets).chain(undecided);
    let ids: BTreeSet<&GroupId> = ids.filter(|id| durable.modern(id).is_none()).collect();
    let load = |id: &GroupId| ClassicGroup::load(id.clone(), durable.group(id), now.wall);
    ids.into_iter().map(|id| (id.clone(), load(id))).collect()
}

fn load_moderns(durable: &DurableState) -> Moderns {
    let groups = durable.modern_groups();
    groups
        .map(|(id, group)| (id.clone(), Working::new(group.clone())))
        .collect()
}

impl GroupShard {
    /// This node does not lead the partition any more: everyone who waits is sent away. Records
    /// that were not reported may be committed nevertheless.
    pub fn unload(mut self, now: Now) -> Effects {
        let abandoned = self.pending.abandon();
        let (groups, _, mut turn) = self.turn(now);
        let failure = AppendFailure::NotLeader;
        for append in abandoned {
            for parked in append.parked {
                turn.refuse(parked, failure);
            }
        }
        for group in groups.values_mut() {
            for member in group.member_ids() {
                group.refuse_waiting(&member, failure.code(), &mut turn.effects);
            }
        }
        turn.effects
    }
}
