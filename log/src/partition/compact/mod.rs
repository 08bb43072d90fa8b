//! Log compaction keeps the latest record of each key ([ADR
//! 0015](../../../../docs/internals/decisions/0015-compaction.md)).
//!
//! A pass scans the dirty part of the log for the latest offset of every key ([`offset_map`]). It
//! then rewrites the segments from the start without superseded records, and the log swaps each new
//! segment in ([`swap`]). Everything but the swap runs on a thread that may block on the disk.

mod aborted;
mod buffer_pool;
mod offset_map;
mod output;
mod pass;
mod plan;
mod removals;
mod source;
mod swap;

pub use pass::{Compaction, CompactionCounts, CompactionError, Rewritten};
pub use plan::{CompactionBounds, CompactionNeed};
pub use removals::Removals;
