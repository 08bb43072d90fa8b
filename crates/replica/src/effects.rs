//! The I/O and notifications that a shard requests from its shell.

use std::path::PathBuf;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::journal::GrowJob;
use thalweg_log::partition::LogRemoval;
use thalweg_model::{BrokerId, Offset, TopicPartition};

use crate::block_job::BlockJob;
use crate::bulk::BulkJob;
use crate::checkpoint::CheckpointJob;
use crate::compact::CompactJob;
use crate::message::PeerMessage;
use crate::segment_copy::CopyJob;
use crate::write_behind::RangeWriteJob;
use crate::{AppendError, WaiterId};

/// Identifies one partition's part of a Produce request. It is opaque to the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// The request.
    pub request: u64,
    /// Index of the partition in the request.
    pub part: u32,
}

/// When an append is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// Never (`acks=0`).
    None,
    /// When the leader has it on stable storage.
    Leader,
    /// When it is committed.
    All,
}

/// The result of a successful append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record. A duplicate batch gets the offset of its original.
    pub base: Offset,
    /// The log start offset.
    pub log_start: Offset,
}

/// An instruction to the shell. Effects are listed in the order in which they arose.
#[derive(Debug)]
pub enum Effect<D: Disk> {
    /// Perform on an I/O thread, then call `block_written`.
    WriteBlock(BlockJob<D>),
    /// Perform on an I/O thread that no block waits for, then call `bulk_written`.
    WriteBulk(BulkJob<D>),
    /// Perform on an I/O thread, then call `ranges_written`.
    WriteStretches(RangeWriteJob<D>),
    /// Perform on an I/O thread, then call `checkpointed`.
    Checkpoint(CheckpointJob<D>),
    /// Perform on an I/O thread, then call `journal_grown`.
    Grow(GrowJob<D>),
    /// Perform on a thread of its own, which may take minutes, then call `compacted`.
    Compact(Box<CompactJob<D>>),
    /// Perform on an I/O thread that may block for long, then call `copied`.
    Copy(CopyJob<D>),
    /// An append succeeded or failed.
    Complete {
        /// The append's ticket.
        ticket: Ticket,
        /// Its result.
        result: Result<Appended, AppendError>,
    },
    /// A waiting fetch should be tried again.
    Wake(WaiterId),
    /// This replica began or ceased to lead.
    LeaderChanged(GroupId),
    /// Carry a message to another replica of a partition; there, call [`Shard::receive`].
    ///
    /// [`Shard::receive`]: crate::Shard::receive
    Send {
        /// The node that the replica lives on.
        to: BrokerId,
        /// The partition.
        partition: TopicPartition,
        /// The message; it names its receiver.
        message: PeerMessage,
    },
    /// Send a heartbeat to another node, which calls [`crate::Shard::on_heartbeat`]. It must be
    /// sent immediately or dropped.
    Beat {
        /// The receiving node.
        to: BrokerId,
        /// The incarnation, which distinguishes this run of the shard from others.
        life: u64,
    },
    /// The ISR of a partition led here has changed.
    InSyncChanged(GroupId),
    /// Remove these files on a background thread. A missing file is not an error.
    Remove(Vec<PathBuf>),
    /// Remove a partition's files on that thread, after the earlier ones, then tell [`Shard::log_removed`].
    ///
    /// [`Shard::log_removed`]: crate::Shard::log_removed
    RemoveLog(LogRemoval<D>),
    /// An informational message for the operator.
    Notice(String),
    /// A problem that the operator must address, such as a full disk. The node keeps running.
    Warning(String),
    /// Stable storage failed: nothing more may be acknowledged, the process must stop loudly.
    Failed(String),
}
