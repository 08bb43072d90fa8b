//! Takes back a node without which the cluster has continued (ADR 0047). Its diverged replicas are
//! replaced once it was given up, and their files are quarantined.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{LogIndex, Term, Tick, TopicPartition};
use thalweg_replica::{Conflicts, Shard};

use super::{Action, ClusterView, Notice, Recovery};
use crate::Follower;
use crate::local_replicas::is_assigned;
use crate::message::{Damaged, DamagedReplica};
use crate::metadata_log::{self, METADATA_PARTITION};
use crate::reassignment::Obsolete;
use crate::unclean::PARTITIONS_MAX;

/// A starting node that the controller's metadata log has not reached for this long cannot follow it.
const METADATA_STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The most that the time between two reviews counts towards that. A node that gets too little CPU
/// time for its reviews gets too little for the controller's messages too.
const REVIEW_GAP_MAX: Duration = Duration::from_secs(1);

/// Whether the controller's metadata log reaches a starting node.
#[derive(Debug, Default)]
pub(super) struct MetadataProgress {
    end: Option<(Term, LogIndex)>,
    /// The most bytes of a snapshot that have arrived since the log has had that end.
    staged_bytes: u64,
    reviewed_at: Tick,
    /// For how long the log has neither grown nor had a leader.
    stalled: Duration,
}

impl Recovery {
    /// Whether there is a controller whose metadata log does not reach this node: the two logs have
    /// diverged, or the controller has forgotten that this node has joined.
    #[must_use]
    pub fn is_stranded(&self) -> bool {
        self.progress.stalled >= METADATA_STALL_TIMEOUT
    }

    /// The partitions whose replicas here have diverged, if this node was given up.
    #[must_use]
    pub fn overruled<D: Disk>(&self, shard: &Shard<D>) -> BTreeSet<TopicPartition> {
        let replicas = self.guard.overruled(shard).into_iter();
        replicas.map(|(partition, _)| partition).collect()
    }

    pub(super) fn check_progress<D: Disk>(
        &mut self,
        shard: &Shard<D>,
        follower: &Follower,
        view: &ClusterView,
        now: Tick,
    ) -> Option<Action> {
        let end = metadata_log::end(shard).map(|own| own.last);
        let is_behind = view.controller.is_some_and(|node| node != self.node)
            && !follower.is_current()
            && self.awaited_absent(view).is_empty();
        let own = shard
            .local_replica(METADATA_PARTITION)
            .map(|(group, _)| group);
        let staged_bytes = own.map_or(0, |group| shard.staged_bytes(group));
        // A slow node may have the whole log long before it has applied it.
        let follows = own.is_some_and(|group| {
            shard.follower_marks(group, None).is_ok() && shard.diverged().all(|it| it != group)
        });

        let (was_stranded, progress) = (self.is_stranded(), &mut self.progress);
        let gap = now.since(std::mem::replace(&mut progress.reviewed_at, now));
        progress.stalled += gap.min(REVIEW_GAP_MAX);
        if !is_behind || follows || end != progress.end || staged_bytes > progress.staged_bytes {
            (progress.end, progress.staged_bytes) = (end, staged_bytes);
            progress.stalled = Duration::ZERO;
        }
        (self.is_stranded() && !was_stranded).then_some(Action::Report(Notice::Stranded))
    }

    pub(super) fn replace_overruled<D: Disk>(
        &self,
        shard: &Shard<D>,
        image: &MetadataImage,
        led: &BTreeSet<TopicPartition>,
    ) -> Option<Action> {
        let overruled = self.guard.overruled(shard);
        if self.is_stranded() && self.guard.is_overruled()
            || overruled.iter().any(|&(id, _)| id == METADATA_PARTITION)
        {
            let cause = "this node was given up, and the metadata has changed since";
            return Some(Action::Rejoin(cause.to_owned()));
        }

        let due = overruled
            .into_iter()
            .filter(|&(id, own)| is_assigned(image, self.node, (id, own)) && led.contains(&id));
        let replicas: Vec<_> = due.take(PARTITIONS_MAX).map(DamagedReplica::from).collect();
        (!replicas.is_empty()).then_some(Action::ReplaceOverruled(Damaged { replicas }))
    }
}

/// The result of [`drop_obsolete`].
#[derive(Debug, Default)]
pub struct DroppedReplicas {
    /// The directories that will be kept. Each is named again until its replica is removed.
    pub quarantined: Vec<String>,
    /// The partitions that may now get new replicas here.
    pub removed: Vec<TopicPartition>,
}

/// Removes the replicas without a place in the metadata that are due. It keeps the files of those
/// that may have the only copy of committed records.
pub fn drop_obsolete<D: Disk>(
    shard: &mut Shard<D>,
    follower: &Follower,
    obsolete: &mut Obsolete,
    now: Tick,
) -> DroppedReplicas {
    let mut dropped = DroppedReplicas::default();
    if shard.conflicts() == Conflicts::Postpone {
        return dropped;
    }

    let mut groups: Vec<_> = obsolete.groups().collect();
    if shard.conflicts() == Conflicts::Keep && follower.is_current() {
        let is_unknown = |id| id != METADATA_PARTITION && follower.image().partition(id).is_none();
        let held = shard.restrained().into_iter();
        groups.extend(held.filter(|&group| shard.partition_of(group).is_some_and(is_unknown)));
    }
    for group in groups {
        if let Some(name) = shard.quarantine(group) {
            obsolete.schedule_removal(&[group], now);
            dropped.quarantined.push(name);
        }
    }
    dropped.removed = obsolete.drop_due(shard, now);
    dropped
}
