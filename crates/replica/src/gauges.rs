//! Gauges of a shard and its replicas, for metrics.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{BrokerId, Offset};

use crate::Shard;

/// How full a shard's queues and files are at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    /// Bytes accepted but not yet submitted to the journal.
    pub pending_bytes: usize,
    /// Journal blocks being written.
    pub blocks_in_flight: usize,
    /// Size of the journal's files.
    pub journal_bytes: u64,
    /// Free space in those files.
    pub journal_free_bytes: u64,
    /// Bytes that bulk writes have kept out of the journal since the shard was opened.
    pub bulk_bytes: u64,
    /// Whether the bulk threshold is lowered, because the device's bandwidth is the limit.
    pub is_bulk_threshold_lowered: bool,
    /// Fetches that wait.
    pub fetches_waiting: usize,
    /// Memory used by the tail cache.
    pub tail_bytes: usize,
    /// Partition replicas.
    pub partitions: usize,
    /// Replicas that are serving as leaders.
    pub partitions_led: usize,
    /// Segment files kept open.
    pub open_files: usize,
}

/// The offsets and size of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaGauges {
    /// The log start offset.
    pub log_start: u64,
    /// The high watermark.
    pub high_watermark: u64,
    /// The log end offset.
    pub log_end: u64,
    /// Bytes of its segments.
    pub bytes: u64,
    /// The topic's `min.insync.replicas`.
    pub min_in_sync: usize,
    /// The node that it voted for in its latest election.
    pub vote: Option<BrokerId>,
}

impl<D: Disk> Shard<D> {
    /// The gauges of a replica; `None` if it is not on this shard.
    #[must_use]
    pub fn replica_gauges(&self, group: GroupId) -> Option<ReplicaGauges> {
        let replica = self.replicas.get(&group)?;
        let offset = |offset: Offset| offset.value().unsigned_abs();
        let vote = replica.group.hard_state().vote;
        Some(ReplicaGauges {
            log_start: offset(replica.log.log_start()),
            high_watermark: offset(replica.high_watermark),
            log_end: offset(replica.log.log_end()),
            bytes: replica.log.size_bytes(),
            min_in_sync: replica.spec.min_insync_replicas,
            vote: vote.and_then(|vote| replica.peers.get(&vote).copied()),
        })
    }

    /// The shard's current gauges.
    #[must_use]
    pub fn gauges(&self) -> Gauges {
        let replicas = self.replicas.values();
        Gauges {
            pending_bytes: self.group_commit.pending_bytes(),
            blocks_in_flight: self.group_commit.blocks_in_flight(),
            journal_bytes: self.journal.capacity_bytes(),
            journal_free_bytes: self.journal.free_bytes(),
            bulk_bytes: self.bulk.referenced_bytes,
            is_bulk_threshold_lowered: self.bulk.threshold.is_lowered(),
            fetches_waiting: self.waiters.len(),
            tail_bytes: self.tail_budget.bytes(),
            partitions: self.replicas.len(),
            partitions_led: replicas
                .filter(|replica| replica.serving().is_some())
                .count(),
            open_files: self.files.open_files(),
        }
    }
}
