//! Holds replicas after a start until it is known whether a disk rollback has cost them votes or
//! entries (ADR 0047).

use std::collections::BTreeSet;

use thalweg_consensus::Group;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{
    BrokerId, LeaderEpoch, LogIndex, Now, Offset, ReplicaId, Term, TopicPartition,
};

use crate::{Conflicts, Shard};

/// Which replicas are held, and whether those that are added will be.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    /// See [`Shard::hold_replicas`].
    covers_added: bool,
    /// See [`Shard::expect_new_replicas`]. It overrides `covers_added`.
    expects_new: bool,
    /// See [`Shard::hold_successor`].
    pub(crate) successors: BTreeSet<TopicPartition>,
    /// Replicas that are held or catching up, and some that no longer are.
    restrained: BTreeSet<GroupId>,
    pub(crate) conflicts: Conflicts,
}

impl Holds {
    pub(crate) fn expect_new_replicas(&mut self) {
        self.expects_new = true;
    }

    pub(crate) fn expects_new_replicas(&self) -> bool {
        self.expects_new
    }

    /// Whether the node holds its replicas, and has not caught up with the metadata yet.
    pub(crate) fn is_starting(&self) -> bool {
        self.covers_added && !self.expects_new
    }

    /// Holds a replica that was just created if it may be missing from the disk rather than new.
    pub(crate) fn on_created(&mut self, id: TopicPartition, group: GroupId, raft: &mut Group) {
        if self.successors.remove(&id) || self.is_starting() {
            raft.hold();
            self.restrained.insert(group);
        } else if self.expects_new {
            raft.assume_current();
        }
    }
}

impl<D: Disk> Shard<D> {
    /// Holds all replicas, and those that are added before [`Self::expect_new_replicas`]: they may
    /// be missing from the disk rather than new.
    pub fn hold_replicas(&mut self) {
        self.holds.covers_added = true;
        for group in self.replicas.keys().copied().collect::<Vec<_>>() {
            self.hold_replica(group);
        }
    }

    /// Notes that the partition has another replica on this node than the one on its disk. If the
    /// node is starting, the other one may be missing from the disk too. So it will be held, although
    /// it is added only after the removal of the present one.
    pub fn hold_successor(&mut self, partition: TopicPartition) {
        if self.holds.is_starting() {
            self.holds.successors.insert(partition);
        }
    }

    /// The partitions whose next replica on this node will be held.
    #[must_use]
    pub fn held_successors(&self) -> &BTreeSet<TopicPartition> {
        &self.holds.successors
    }

    /// Treats a replica's unclean election as one from before this start. If the replica has won it,
    /// it leads only once it is released.
    pub fn backdate_election(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.was_elected_before_start = true;
        }
    }

    /// The replica neither votes nor acknowledges until it is released.
    pub fn hold_replica(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            replica.group.hold();
            self.holds.restrained.insert(group);
            if replica.is_configured {
                self.process_ready(group);
            }
        }
    }

    /// The replicas that are held, or have not caught up since.
    pub fn restrained(&mut self) -> Vec<GroupId> {
        self.holds.restrained.retain(|group| {
            let replica = self.replicas.get(group);
            replica.is_some_and(|replica| replica.group.is_restrained())
        });
        self.holds.restrained.iter().copied().collect()
    }

    /// Whether the replica is held.
    #[must_use]
    pub fn is_held(&self, group: GroupId) -> bool {
        let replica = self.replicas.get(&group);
        replica.is_some_and(|replica| replica.group.is_held())
    }

    /// Releases a held replica with the highest term and the most complete log of the other
    /// voters. For one that is released already, that log can only become shorter.
    pub fn release(&mut self, group: GroupId, term: Term, floor: (Term, LogIndex), now: Now) {
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };

        if replica.group.is_held() {
            replica.group.release(term, floor);
        } else {
            replica.group.lower_floor(floor);
        }

        if replica.is_configured && !replica.group.is_restrained() {
            if replica.group.is_alone() {
                replica.group.campaign();
            } else {
                self.schedule_late_campaign(group, now);
            }
        }
        self.wake_group(group);
        self.process_ready(group);
    }

    /// Whether the replica's log has a change that adds a voter and is not applied yet.
    #[must_use]
    pub fn gains_voters(&self, group: GroupId) -> bool {
        let replica = self.replicas.get(&group);
        replica.is_some_and(|replica| replica.group.gains_voters())
    }

    /// The replica's `min.insync.replicas`, once it has the settings of its topic.
    #[must_use]
    pub fn min_in_sync(&self, group: GroupId) -> Option<usize> {
        let replica = self
            .replicas
            .get(&group)
            .filter(|replica| replica.is_configured)?;
        Some(replica.spec.min_insync_replicas)
    }

    /// The node of a replica, if it is known.
    #[must_use]
    pub fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<BrokerId> {
        self.replicas.get(&group)?.peers.get(&replica).copied()
    }

    /// Calls `read` while the replica can be read to its end, beyond what it knows to be committed.
    pub fn with_whole_log<T>(&mut self, group: GroupId, read: impl FnOnce(&mut Self) -> T) -> T {
        let committed = (self.replicas.get(&group)).map(|replica| replica.high_watermark);
        self.assume_committed(group);
        let result = read(self);
        if let Some((replica, committed)) = self.replicas.get_mut(&group).zip(committed) {
            replica.high_watermark = committed;
        }
        result
    }

    /// The leader epoch of the record at this offset, also if compaction has removed the record.
    #[must_use]
    pub fn epoch_of_record(&self, group: GroupId, offset: Offset) -> Option<LeaderEpoch> {
        self.replicas.get(&group)?.log.epochs().at(offset)
    }

    /// The number of the last durable journal block. Only a rollback lowers it.
    #[must_use]
    pub fn durable_block(&self) -> u64 {
        self.journal.durable().0
    }
}
