//! Trace lines for situations that tests search for, and that no other line shows. Writing them
//! changes no run.

use std::collections::BTreeSet;

use thalweg_log::GroupId;
use thalweg_log::partition::Scrubbed;
use thalweg_model::{Tick, Uuid};

use super::{Output, Running, SimNode};
use crate::trace::Trace;

impl SimNode {
    /// Marks a node that is about to go down while a partition that it alone commits has learners.
    pub(crate) fn mark_sole_voter(&self, trace: &mut Trace, at: Tick) {
        let Some(Running {
            shard,
            groups,
            metadata,
            ..
        }) = &self.running
        else {
            return;
        };
        let metadata = metadata.as_ref().map(|metadata| metadata.group);
        for (partition, &group) in groups.iter().filter(|(_, group)| Some(**group) != metadata) {
            if shard.commits_alone(group) && shard.members(group).len() > 1 {
                trace.note(at, || {
                    format!("{} is the sole voter of {partition}", self.id)
                });
            }
        }
    }

    /// Marks the replicas that a start could not open.
    pub(crate) fn mark_damaged_replicas(&self, trace: &mut Trace, at: Tick) {
        for damaged in self.shard().into_iter().flat_map(|shard| shard.damaged()) {
            trace.note(at, || format!("{} leaves out: {}", self.id, damaged.cause));
        }
    }

    /// The end offset of each replica.
    pub(crate) fn end_offsets(&self) -> Vec<(GroupId, u64)> {
        let Some(Running { shard, groups, .. }) = &self.running else {
            return Vec::new();
        };
        let end = |&group| Some((group, shard.replica_gauges(group)?.log_end));
        groups.values().filter_map(end).collect()
    }

    /// Marks the logs that end below their earlier [`Self::end_offsets`].
    pub(crate) fn mark_truncations(&self, before: &[(GroupId, u64)], trace: &mut Trace, at: Tick) {
        let Some(Running { shard, .. }) = &self.running else {
            return;
        };
        for &(group, end) in before {
            if shard
                .replica_gauges(group)
                .is_some_and(|now| now.log_end < end)
            {
                trace.note(at, || format!("{} truncates {group:?}", self.id));
            }
        }
    }
}

impl Running {
    /// Marks a scrub that has found damage in deleted records.
    pub(super) fn mark_deleted_damage(&mut self, group: GroupId, found: &[Scrubbed]) {
        let start = self.shard.replica_gauges(group).map(|it| it.log_start);
        let entries = found.iter().flat_map(|it| &it.damaged);
        let mut ends = entries.map(|it| it.next_offset().value());
        if ends.any(|end| Some(end.unsigned_abs()) <= start) {
            let text = "the scrub finds damage below the log start offset".to_owned();
            self.outputs.push(Output::Notice(text));
        }
    }

    /// Marks a starting node that has a replica of one of these deleted topics.
    pub(super) fn mark_deleted_topics(&mut self, deleted: &BTreeSet<Uuid>) {
        if (self.shard.partitions()).any(|(_, spec)| deleted.contains(&spec.topic)) {
            let text = "the start finds a replica of a deleted topic".to_owned();
            self.outputs.push(Output::Notice(text));
        }
    }
}
