//! A shard as a deterministic state machine: many partition replicas that share one journal.
//!
//! The caller, called the shell, passes in events with the current time and performs the resulting
//! [`Effect`]s: write a block, complete a request, wake a reader. Nothing here waits, sleeps or
//! reads a clock.

mod adopted;
mod append;
mod block_job;
mod bulk;
mod catch_up_limit;
mod checkpoint;
mod commit;
mod compact;
mod corrupt;
mod damaged;
mod delayed_fetch;
mod directories;
mod disk_health;
mod early_messages;
mod effects;
mod elections;
mod follow;
mod gauges;
mod group_commit;
mod group_set;
mod in_sync;
mod inherited_log;
mod large_entries;
mod leader_transfer;
pub mod limits;
mod liveness;
mod log_start;
mod many_partitions;
mod membership;
mod message;
mod message_codec;
mod min_isr;
mod mirror;
mod pacing;
mod partition;
mod partition_groups;
mod peers;
mod producer_limit;
mod progress;
mod quarantine;
mod quiesce;
mod read;
mod rebuild;
mod recovery;
mod released;
mod remains;
mod replace_log;
mod replicas;
mod retention_hold;
mod rollback;
mod salvage;
mod saved_entries;
mod schedule;
mod segment_copy;
mod shard;
mod snapshot;
mod spec_codec;
mod tail;
mod takeover;
mod throttle;
mod tier;
mod unclean_election;
mod validate;
mod watches;
mod write_behind;
mod write_caching;

pub use adopted::{AdoptedPartition, adopt};
pub use append::AppendError;
pub use block_job::{BlockJob, BlockWritten};
pub use bulk::{BulkDone, BulkJob};
pub use checkpoint::{CheckpointJob, Checkpointed};
pub use compact::{CompactJob, Compacted, CompactionStatus, CompactionTotals, LogVersion};
pub use damaged::DamagedReplica;
pub use delayed_fetch::WaiterId;
pub use disk_health::{DiskProblem, LowSpace};
pub use effects::{Acks, Appended, Effect, Ticket};
pub use gauges::{Gauges, ReplicaGauges};
pub use log_start::Deletion;
pub use message::{FilePart, FileRequest, PeerMessage, Rest};
pub use message_codec::PeerMessageError;
pub use mirror::{MirrorError, MirrorPhase, MirrorStatus, Mirrored};
pub use partition::PartitionSpec;
#[doc(hidden)]
pub use producer_limit::ProducerTotals;
pub use progress::Progress;
#[doc(hidden)]
pub use quarantine::Conflicts;
pub use read::{
    AccessError, FoundOffset, Isolation, Marks, OffsetTarget, Piece, Read, ReadRequest,
};
pub use recovery::OpenError;
#[doc(hidden)]
pub use remains::{Lender, Remains};
#[doc(hidden)]
pub use salvage::{SalvageJob, Salvaged};
pub use segment_copy::{CatchUpRead, Copied, CopyJob, PartRead};
pub use shard::{Shard, ShardConfig};
pub use takeover::PairedReplica;
pub use thalweg_log::producers::Origin;
pub use tier::{TierChange, TierStatus};
pub use unclean_election::{LogEnd, UncleanElection};
pub use watches::{WatchId, Watches};
pub use write_behind::{RangeWriteJob, RangesWritten};
#[doc(hidden)]
pub use write_caching::{CacheLimits, CacheScope};

// The names of earlier releases.
#[doc(hidden)]
pub use self::{
    CatchUpRead as EntriesWanted, RangeWriteJob as StretchJob, RangesWritten as StretchesWritten,
};
