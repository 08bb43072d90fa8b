//! Reads of the shard for higher layers. Methods without a comment are those of
//! [`thalweg_replica::Shard`].

use std::collections::BTreeSet;
use std::path::PathBuf;

use thalweg_log::disk::cached_only::without_waiting;
use thalweg_log::disk::{RealDisk, RealFile};
use thalweg_log::partition::{Removals, TierCopy};
use thalweg_log::producers::ProducerState;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::{LeaderEpoch, Now, Offset, ProducerId, ReplicaId, Tick};
use thalweg_replica::{
    AccessError, CompactionStatus, CompactionTotals, FoundOffset, Gauges, Isolation, LogVersion,
    Marks, OffsetTarget, Progress, Read, ReadRequest, ReplicaGauges, TierStatus,
};

use super::Partitions;
use crate::limits::APPENDS_WAITING_BYTES_HIGH;
use crate::limits::TAIL_SENDFILE_BYTES_MIN;

impl Partitions {
    pub(crate) fn read(&self, request: &ReadRequest) -> Result<Read<RealDisk>, AccessError> {
        self.with_shard(|shard| shard.read(request))
    }

    pub(crate) fn read_at_replica(
        &self,
        request: &ReadRequest,
    ) -> Result<Read<RealDisk>, AccessError> {
        self.with_shard(|shard| shard.read_at_replica(request))
    }

    pub(crate) fn prefer_extents(&self, request: &ReadRequest, read: &mut Read<RealDisk>) {
        let _served_from_memory = without_waiting(|| {
            self.with_shard(|shard| shard.prefer_extents(request, read, TAIL_SENDFILE_BYTES_MIN));
        });
    }

    pub(crate) fn marks(
        &self,
        group: GroupId,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Marks, AccessError> {
        self.with_shard(|shard| shard.marks(group, epoch))
    }

    /// The offsets of a leader, without the records that are only cached.
    pub(crate) fn synced_marks(&self, group: GroupId) -> Result<Marks, AccessError> {
        self.with_shard(|shard| shard.synced_marks(group))
    }

    pub(crate) fn follower_marks(
        &self,
        group: GroupId,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Marks, AccessError> {
        self.with_shard(|shard| shard.follower_marks(group, epoch))
    }

    pub(crate) fn aborted(
        &self,
        group: GroupId,
        from: Offset,
        up_to: Offset,
    ) -> Result<Vec<AbortedTxn>, AccessError> {
        self.with_shard(|shard| shard.aborted(group, from, up_to))
    }

    pub(crate) fn find_offset(
        &self,
        group: GroupId,
        target: OffsetTarget,
        isolation: Isolation,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Option<FoundOffset>, AccessError> {
        self.with_shard(|shard| shard.find_offset(group, target, isolation, epoch))
    }

    pub(crate) fn end_of_epoch(
        &self,
        group: GroupId,
        requested: LeaderEpoch,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Option<(LeaderEpoch, Offset)>, AccessError> {
        self.with_shard(|shard| shard.end_of_epoch(group, requested, epoch))
    }

    pub(crate) fn next_offset(&self, group: GroupId) -> Option<Offset> {
        self.with_shard(|shard| shard.next_offset(group))
    }

    pub(crate) fn leader_epoch(&self, group: GroupId) -> Option<LeaderEpoch> {
        self.with_shard(|shard| shard.leader_epoch(group))
    }

    pub(crate) fn is_serving(&self, group: GroupId) -> bool {
        self.with_shard(|shard| shard.is_serving(group))
    }

    pub(crate) fn progress(&self, group: GroupId, now: Tick) -> Option<Vec<Progress>> {
        self.with_shard(|shard| shard.progress(group, now))
    }

    pub(crate) fn size_bytes(&self, group: GroupId) -> Option<u64> {
        self.with_shard(|shard| shard.size_bytes(group))
    }

    pub(crate) fn log_dir(&self, group: GroupId) -> Option<PathBuf> {
        self.with_shard(|shard| shard.log_dir(group))
    }

    pub(crate) fn compaction_status(&self, group: GroupId) -> Option<CompactionStatus> {
        self.with_shard(|shard| shard.compaction_status(group))
    }

    pub(crate) fn removals(&self, group: GroupId) -> Option<Removals> {
        self.with_shard(|shard| shard.removals(group))
    }

    pub(crate) fn log_version(&self, group: GroupId) -> Option<LogVersion> {
        self.with_shard(|shard| shard.log_version(group))
    }

    pub(crate) fn compaction_totals(&self) -> CompactionTotals {
        self.with_shard(|shard| shard.compaction_totals())
    }

    pub(crate) fn compaction_due_bytes(&self, now: Now) -> u64 {
        self.with_shard(|shard| shard.compaction_due_bytes(now))
    }

    pub(crate) fn gauges(&self) -> Gauges {
        self.with_shard(|shard| shard.gauges())
    }

    pub(crate) fn elections(&self) -> u64 {
        self.with_shard(|shard| shard.elections())
    }

    pub(crate) fn peer_timeouts(&self) -> u64 {
        self.with_shard(|shard| shard.peer_timeouts())
    }

    pub(crate) fn cached_acknowledgements(&self) -> u64 {
        self.with_shard(|shard| shard.cached_acknowledgements())
    }

    pub(crate) fn replica_gauges(&self, group: GroupId) -> Option<ReplicaGauges> {
        self.with_shard(|shard| shard.replica_gauges(group))
    }

    pub(crate) fn tier(&self, group: GroupId) -> Option<TierStatus> {
        self.with_shard(|shard| shard.tier(group))
    }

    pub(crate) fn bytes_to_tier(&self) -> u64 {
        self.with_shard(|shard| shard.bytes_to_tier())
    }

    pub(crate) fn next_to_tier(
        &self,
        group: GroupId,
        epoch: LeaderEpoch,
    ) -> Result<Option<TierCopy<RealFile>>, AccessError> {
        self.with_shard(|shard| shard.next_to_tier(group, epoch))
    }

    /// All local replicas.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.with_shard(|shard| shard.partitions().map(|(id, _)| id).collect())
    }

    /// The partitions that use tiered storage.
    pub(crate) fn tiered(&self) -> BTreeSet<GroupId> {
        self.with_shard(|shard| shard.tiered().collect())
    }

    /// The ISR of a partition that this node leads, the leader included.
    pub(crate) fn in_sync(&self, group: GroupId) -> Option<BTreeSet<ReplicaId>> {
        self.with_shard(|shard| {
            // A sole replica does not track itself.
            let (_, leader) = shard.local_replica(shard.partition_of(group)?)?;
            Some(
                shard
                    .in_sync(group)?
                    .iter()
                    .copied()
                    .chain([leader])
                    .collect(),
            )
        })
    }

    /// The state of an idempotent producer in a partition that this node leads.
    pub(crate) fn producer(
        &self,
        group: GroupId,
        id: ProducerId,
    ) -> Result<Option<ProducerState>, AccessError> {
        self.with_shard(|shard| Ok(shard.producers(group)?.current(id).copied()))
    }

    /// All producers that a partition remembers.
    pub(crate) fn producers(
        &self,
        group: GroupId,
    ) -> Result<Vec<(ProducerId, ProducerState)>, AccessError> {
        self.with_shard(|shard| {
            Ok(shard
                .producers(group)?
                .active()
                .map(|(id, state)| (id, *state))
                .collect())
        })
    }

    /// The offset of a producer's last transaction marker.
    pub(crate) fn last_marker(
        &self,
        group: GroupId,
        id: ProducerId,
    ) -> Result<Option<Offset>, AccessError> {
        self.with_shard(|shard| Ok(shard.producers(group)?.last_marker(id)))
    }

    /// Whether so many accepted bytes are not yet being written that producers should wait.
    pub(crate) fn is_disk_behind(&self) -> bool {
        self.with_shard(|shard| shard.pending_bytes()) >= APPENDS_WAITING_BYTES_HIGH
    }

    /// How often a disk job has left room for more appends. The Kafka listener refills that room at
    /// once, so a client of another one may read again whenever this number has changed.
    pub(crate) fn disk_turns(&self) -> u64 {
        self.disk_turns.get()
    }
}
