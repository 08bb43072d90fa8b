//! Keeps many small partitions cheap (ADR 0081).
//!
//! Writing and syncing a partition's files costs about the same for one record as for fifty. So a
//! shard with many replicas leaves their records in the journal and in memory for longer: its
//! write-behind budget and its checkpoint interval grow with their number.

use thalweg_log::disk::Disk;

use crate::Shard;
use crate::limits::{
    BUSY_BUFFER_BYTES_MAX, BUSY_REPLICA_BUFFER_BYTES, REPLICA_BUFFER_BYTES, WRITE_BEHIND_BYTES_MAX,
};

/// The memory that write-behind may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BufferLimits {
    per_replica: usize,
    per_busy_replica: usize,
    total: usize,
    /// A new partition may get its directory later.
    defers_files: bool,
}

impl Default for BufferLimits {
    fn default() -> Self {
        Self {
            per_replica: REPLICA_BUFFER_BYTES,
            per_busy_replica: BUSY_REPLICA_BUFFER_BYTES,
            total: WRITE_BEHIND_BYTES_MAX,
            defers_files: true,
        }
    }
}

impl BufferLimits {
    /// The write-behind budget for so many busy partitions.
    pub(crate) fn for_busy(self, partitions: usize) -> usize {
        let wanted = partitions.saturating_mul(self.per_busy_replica);
        wanted.min(self.total).min(BUSY_BUFFER_BYTES_MAX)
    }
}

/// The usual checkpoint interval, as a multiple of the usual write-behind budget.
const BUDGETS_PER_CHECKPOINT: usize = 6;

impl<D: Disk> Shard<D> {
    /// Lets write-behind use up to `total` bytes of memory if many replicas exist or are busy.
    pub fn allow_write_behind(&mut self, total: usize) {
        self.buffer_limits.total = total;
    }

    /// Gives each partition its directory with its first record. With several log directories, that
    /// is when it is placed, and clients may ask where it is.
    pub fn create_directories_at_once(&mut self) {
        self.buffer_limits.defers_files = false;
    }

    pub(crate) fn defers_files(&self) -> bool {
        self.buffer_limits.defers_files && self.has_many_partitions()
    }

    /// Changes the budget for each replica. The simulator has few partitions.
    pub fn set_buffer_per_replica(&mut self, bytes: usize) {
        self.buffer_limits.per_replica = bytes;
    }

    /// Changes the budget for each busy replica, for the same reason.
    pub fn set_buffer_per_busy_replica(&mut self, bytes: usize) {
        self.buffer_limits.per_busy_replica = bytes;
    }

    /// The write-behind budget for the number of replicas, before the simulator divides it.
    pub(crate) fn budget_for_replicas(&self) -> usize {
        let BufferLimits {
            per_replica, total, ..
        } = self.buffer_limits;
        let wanted = self.replicas.len().saturating_mul(per_replica);
        wanted.min(total).max(WRITE_BEHIND_BYTES_MAX)
    }

    pub(crate) fn has_many_partitions(&self) -> bool {
        self.budget_for_replicas() > WRITE_BEHIND_BYTES_MAX
    }

    /// Makes the journal hold about as much between two checkpoints as write-behind does.
    pub(crate) fn scale_journal(&mut self) {
        let options = self.config.journal;
        let budgets = self.budget_for_replicas() / WRITE_BEHIND_BYTES_MAX;
        let factor = (budgets / BUDGETS_PER_CHECKPOINT).max(1) as u64;
        // Each chunk stays open.
        let chunks_max = self.disk.thresholds().journal_chunks_max() as u64;
        let affordable = chunks_max.saturating_mul(options.chunk_bytes);
        let ring_bytes = (options.ring_bytes_max.saturating_mul(factor)).min(affordable);
        self.journal.set_limits(
            options.checkpoint_bytes.saturating_mul(factor),
            ring_bytes.max(options.ring_bytes_max),
        );
    }
}
