//! How far the members of a partition are, for people who look.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{Offset, ReplicaId, Tick};

use crate::Shard;

/// A replica, as the leader of its partition knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Which one.
    pub replica: ReplicaId,
    /// Offset after the last record that it has; none if the leader does not know of any.
    pub log_end: Option<Offset>,
    /// When its node was last heard of.
    pub heard: Option<Tick>,
    /// When it last had all that the leader has.
    pub caught_up: Option<Tick>,
}

impl<D: Disk> Shard<D> {
    /// The offset that the next appended record gets, if this replica leads the partition and serves it.
    #[must_use]
    pub fn next_offset(&self, group: GroupId) -> Option<Offset> {
        Some(self.replicas.get(&group)?.serving()?.next_offset)
    }

    /// How far the members of a partition are, this replica included, if it leads the partition and serves it.
    #[must_use]
    pub fn progress(&self, group: GroupId, now: Tick) -> Option<Vec<Progress>> {
        let replica = self.replicas.get(&group)?;
        let leader = replica.serving()?;
        let last = replica.group.last_index();
        let members = self.members(group).into_iter().map(|id| {
            if id == replica.spec.replica {
                return Progress {
                    replica: id,
                    log_end: Some(replica.log.log_end()),
                    heard: Some(now),
                    caught_up: Some(now),
                };
            }
            let matched = replica.group.matched(id);
            let node = replica.peers.get(&id);
            let heard = node.and_then(|&node| self.links.heard_at(node, now));
            Progress {
                replica: id,
                log_end: replica.end_of(matched),
                heard,
                caught_up: if matched == last {
                    heard
                } else {
                    leader.in_sync.behind_since(id)
                },
            }
        });
        Some(members.collect())
    }
}
