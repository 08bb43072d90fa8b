//! The write-ahead log that all partitions of a shard share.
//!
//! Blocks of entries are written to a ring of prewritten chunk files with direct I/O, several at a
//! time. One device write makes the changes of many partitions durable.

mod block;
mod chunk;
mod entry;
mod erase;
mod error;
mod format;
mod identity;
mod inspect;
mod options;
mod payloads;
mod progress;
mod recovery;
mod repair;
mod replay;
mod ring;
mod runs;
mod saved;
mod scan;
mod writer;

pub use block::{BlockBody, BlockBuilder, BlockWrite};
pub use chunk::{GrowJob, GrowResult};
pub use entry::{EntryKind, HardState, JournalEntry, Payload};
pub use error::JournalError;
pub use identity::{BlockSequence, ShardId};
pub use inspect::{FoundBlock, inspect};
pub use options::JournalOptions;
pub use payloads::Payloads;
pub use replay::{PayloadLocation, Replay, ReplayedEntry};
pub use saved::Saved;
pub use writer::Journal;
