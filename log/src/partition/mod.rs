//! The log of one partition: segments, indexes, leader epochs and producers.
//!
//! All operations are synchronous and lazy: no file is created before the first append, and opening
//! reads nothing. Records have Kafka offsets, and every Raft entry also has an index. Entries
//! without offsets are stored outside the `.log` files.

mod aborted;
mod append;
mod buffered_read;
mod bulk;
mod checkpoint;
mod compact;
mod derived_check;
mod entries;
mod error;
mod file_check;
mod log;
mod mirror;
mod open;
mod pending_write;
mod portable;
mod range_write;
mod read;
mod rebuild;
mod recover;
mod regroup;
mod reload;
mod removal;
mod replay_filter;
mod retention;
mod roll;
mod saved_producers;
mod scrub;
mod snapshots;
mod state;
mod state_codec;
mod tier;
mod times;
mod truncate;
mod verify;
mod write_behind;

pub use append::{Appended, LogEntry, entry_checksum};
pub use bulk::{BulkWrite, BulkWritten};
pub use checkpoint::Checkpoint;
pub use compact::Removals;
pub use compact::{
    Compaction, CompactionBounds, CompactionCounts, CompactionError, CompactionNeed, Rewritten,
};
pub use derived_check::DerivedFileCheck;
pub use entries::{EntriesRead, EntryMeta, StoredEntry};
pub use error::{AppendError, OpenError, ReadError, RecoverError};
pub use log::{PartitionLog, SegmentInfo};
pub use mirror::{Mirroring, Promotion};
pub use range_write::RangeWrite;
pub use read::{Extent, LogRead};
pub use recover::{Recovered, RecoveredEntry};
pub use regroup::TermsAt;
pub use removal::{LogRemoval, is_marked_for_deletion};
pub use replay_filter::ReplayFilter;
pub use retention::Removed;
pub(crate) use roll::write_metadata;
pub use scrub::{Repair, Scrub, Scrubbed};
pub use state::{EntryId, LogState, ObsoleteFile, Pass, ProducerBase};
pub use state_codec::LogStateError;
pub(crate) use state_codec::{get_segment, put_segment};
pub use tier::{Tier, TierCopy, TierList, TierState};
pub use times::{TimestampedOffset, record_at_time};
pub use verify::Damage;
