//! The memory that the process may use, and the budgets that are shares of it.

use rustix::process::{Resource, getrlimit};
use thalweg_platform::installed_memory;
use thalweg_replica::limits::TAIL_BYTES_MAX;

use crate::limits::{
    MANY_PARTITIONS_BUFFER_BYTES_MAX, MEMORY_BYTES_MIN, PEER_BULK_BYTES_MAX, POOLED_BYTES_MAX,
    REQUEST_BYTES_MAX, RESPONSE_MEMORY_BYTES_MAX, TRANSFORM_QUEUES_TOTAL_BYTES_MAX,
};

/// The memory of one producer in one partition.
pub(crate) const PRODUCER_STATE_BYTES: usize = 350;

/// A limit in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryLimit(usize);

impl MemoryLimit {
    /// The setting, or else the lowest of the process's limits, its control groups' limits and the
    /// machine's memory.
    pub(crate) fn find(setting: Option<u64>) -> Self {
        let bytes = setting.or_else(|| {
            let own = [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current);
            own.into_iter()
                .chain([thalweg_client::cgroup::memory_limit(), installed_memory()])
                .flatten()
                .min()
        });

        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        Self(bytes.unwrap_or(usize::MAX).max(MEMORY_BYTES_MIN))
    }

    pub(crate) fn bytes(self) -> usize {
        self.0
    }

    /// The largest request, or decompressed batch. Its buffer is copied once while it grows.
    pub(crate) fn largest_request(self) -> usize {
        self.0 / 5
    }

    /// Large requests that are being received or processed.
    pub(crate) fn requests(self) -> usize {
        REQUEST_BYTES_MAX.min(self.0 / 8)
    }

    /// Receive buffers that are kept for reuse.
    pub(crate) fn pooled_buffers(self) -> usize {
        POOLED_BYTES_MAX.min(self.0 / 16)
    }

    /// The tail cache, whose batches are in those buffers.
    pub(crate) fn tail_cache(self) -> usize {
        TAIL_BYTES_MAX.min(self.0 / 24)
    }

    /// Records that wait for their segments, on a node with many partitions.
    pub(crate) fn write_behind(self) -> usize {
        MANY_PARTITIONS_BUFFER_BYTES_MAX.min(self.0 / 24)
    }

    /// Unsent responses, beyond which records are sent from files only.
    pub(crate) fn responses(self) -> usize {
        RESPONSE_MEMORY_BYTES_MAX.min(self.0 / 12)
    }

    /// Unsent responses, beyond which connections are closed whose clients have stopped reading
    /// large ones. At twice as much, a full socket is enough.
    pub(crate) fn unread_responses(self) -> usize {
        self.0 / 6
    }

    /// The number of producer states in all partitions.
    pub(crate) fn producers(self) -> usize {
        self.0 / 4 / PRODUCER_STATE_BYTES
    }

    /// Records that wait for one peer.
    pub(crate) fn peer_queue(self) -> usize {
        PEER_BULK_BYTES_MAX.min(self.0 / 8)
    }

    /// Batches that wait for SmartModules.
    pub(crate) fn transform_queues(self) -> usize {
        TRANSFORM_QUEUES_TOTAL_BYTES_MAX.min(self.0 / 16)
    }

    /// The keys of a compaction pass.
    pub(crate) fn compaction_keys(self) -> usize {
        self.0 / 8
    }
}
