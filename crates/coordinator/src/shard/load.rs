//! Loads a group shard from its log, and unloads it when the broker loses leadership.

use std::collections::BTreeSet;

use thalweg_model::batch::StoredBatch;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Now, Uuid};

use super::modern::{ModernGroups, WorkingGroup};
use super::pending::PendingAppends;
use super::timers::Timers;
use super::{GroupShard, Groups};
use crate::classic::ClassicGroup;
use crate::effects::{AppendFailure, Effects};
use crate::runtime::BatchError;
use crate::stored::{DurableState, Record};
use crate::{GroupConfig, GroupId, TopicName};

/// A shard that is still replaying its log. Until it finishes, clients get a retriable error.
#[derive(Debug, Default)]
pub struct ShardLoader {
    durable: DurableState,
}

impl ShardLoader {
    /// Replays one committed record, in log order.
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

    /// Replays a committed batch, in log order.
    ///
    /// # Errors
    /// Corrupt data was skipped.
    pub fn replay_batch(&mut self, batch: &StoredBatch) -> Result<(), BatchError> {
        if !batch.header().attributes.is_transactional() {
            let mut result = Ok(());
            Record::for_each_in_batch(batch, |record| match record {
                Ok(record) => self.replay(record),
                Err(error) => result = Err(error),
            });
            return result;
        }
        self.durable.replay_batch(batch)
    }

    /// The names and ids of the topics for which groups have committed offsets.
    #[must_use]
    pub fn offset_topics(&self) -> BTreeSet<(TopicName, Uuid)> {
        let groups = self.durable.offset_groups();
        let offsets = groups.flat_map(|(_, offsets)| offsets);
        offsets
            .map(|((topic, _), committed)| (topic.clone(), committed.topic_id))
            .collect()
    }

    /// Finishes loading. Each member gets a full session timeout to reconnect.
    pub fn finish(self, now: Now, config: GroupConfig) -> (GroupShard, Effects) {
        let mut shard = GroupShard {
            config,
            groups: load_groups(&self.durable, now),
            modern_groups: load_modern_groups(&self.durable),
            durable: self.durable,
            timers: Timers::default(),
            pending: PendingAppends::default(),
        };
        let (modern_groups, groups, _, mut step) = shard.modern_step(now);
        for (id, working) in modern_groups {
            step.reset_member_timers(id, &working.group);
        }
        for group in groups.values_mut() {
            step.resume(group);
        }
        step.schedule_expiry();
        let effects = step.effects;
        (shard, effects)
    }
}

fn load_groups(durable: &DurableState, now: Now) -> Groups {
    let stored = durable.stored_groups().map(|(id, _)| id);
    let offsets = durable.offset_groups().map(|(id, _)| id);
    let transactional = durable.pending_txn_groups();
    let ids = stored.chain(offsets).chain(transactional);
    let ids: BTreeSet<&GroupId> = ids.filter(|id| durable.modern(id).is_none()).collect();
    let load = |id: &GroupId| ClassicGroup::load(id.clone(), durable.group(id), now.wall);
    ids.into_iter().map(|id| (id.clone(), load(id))).collect()
}

fn load_modern_groups(durable: &DurableState) -> ModernGroups {
    let groups = durable.modern_groups();
    groups
        .map(|(id, group)| (id.clone(), WorkingGroup::new(group.clone())))
        .collect()
}

impl GroupShard {
    /// Fails all pending requests after this broker has lost leadership of the partition. In-flight
    /// appends may still be committed.
    pub fn unload(mut self, now: Now) -> Effects {
        let abandoned = self.pending.abandon();
        let (groups, _, mut step) = self.step(now);
        let failure = AppendFailure::NotLeader;
        for append in abandoned {
            for parked in append.parked {
                step.fail_parked(parked, failure);
            }
        }
        for group in groups.values_mut() {
            for member in group.member_ids() {
                group.reject_pending(&member, failure.code(), &mut step.effects);
            }
        }
        step.effects
    }
}
