//! When a leader may change its group's members, and when unassigned replicas are deleted.
//!
//! A leader moves its group to the replicas in its node's image. With a stale image it might add
//! replicas that have since been dropped. So it needs a lease: it must have recently fetched the
//! controller's offset and applied the log up to there. An unassigned replica is kept for longer
//! than any such lease lasts.

use std::collections::BTreeMap;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Tick, TopicPartition, Uuid};
use thalweg_replica::Shard;

/// How long leaders may change members after contacting the controller: many times the delay of a
/// renewal.
pub const CHANGE_LEASE_MS: u64 = 1_000;

/// How long an unassigned replica is kept. By then every lease based on older metadata has expired,
/// even one from a deposed controller, which notices that within 2 s.
pub const OBSOLETE_GRACE_MS: u64 = 4_000;

const _: () = assert!(
    OBSOLETE_GRACE_MS > CHANGE_LEASE_MS + 2_000,
    "leases expire before replicas are removed"
);

/// Forbids membership changes until [`allow`] is called. A node does this at startup.
pub fn forbid<D: Disk>(shard: &mut Shard<D>) {
    if !defect::is_on(Defect::OldMoveCarriedOut) {
        shard.allow_changes(Tick(0));
    }
}

/// Allows membership changes for one lease. The controller's offset was requested at
/// `requested_at`, and this node has since reached it.
pub fn allow<D: Disk>(shard: &mut Shard<D>, requested_at: Tick) {
    shard.allow_changes(requested_at.after_ms(CHANGE_LEASE_MS));
}

/// Unassigned replicas, each with the time at which this node learned of it.
#[derive(Debug, Default)]
pub struct Obsolete(BTreeMap<GroupId, Tick>);

impl Obsolete {
    /// Schedules these replicas for removal after the grace period.
    pub fn schedule_removal(&mut self, groups: &[GroupId], now: Tick) {
        for &group in groups {
            self.0.entry(group).or_insert(now);
        }
    }

    /// The replicas that await removal.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.0.keys().copied()
    }

    /// Removes the replicas whose grace period is over. Their partitions may then get new replicas
    /// here. One that an unclean election has discarded becomes that new replica at once.
    pub fn drop_due<D: Disk>(&mut self, shard: &mut Shard<D>, now: Tick) -> Vec<TopicPartition> {
        let passed = self.0.extract_if(.., |&group, _| shard.pass_to_heir(group));
        let passed: Vec<_> = passed.collect();
        let mut dropped = self.drop_if(shard, |_, since| since.after_ms(OBSOLETE_GRACE_MS) <= now);
        dropped.extend(
            passed
                .iter()
                .filter_map(|&(group, _)| shard.partition_of(group)),
        );
        dropped
    }

    /// Removes the obsolete replicas of a deleted topic.
    pub fn drop_topic<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        topic: Uuid,
    ) -> Vec<TopicPartition> {
        self.drop_if(shard, |partition, _| partition.topic == topic)
    }

    fn drop_if<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        should_remove: impl Fn(TopicPartition, Tick) -> bool,
    ) -> Vec<TopicPartition> {
        let mut removed = Vec::new();
        self.0.retain(|&group, &mut since| {
            // The replica was already removed.
            let Some(partition) = shard.partition_of(group) else {
                return false;
            };
            let is_kept = !should_remove(partition, since);
            if !is_kept {
                shard.remove(group);
                removed.push(partition);
            }
            is_kept
        });
        removed
    }
}
