//! A segment's index files, which hold fixed-size entries for binary search.
//!
//! They are written in bulk, and appends never wait for them. Unwritten entries are kept in memory,
//! and journal replay restores them after a crash.

mod aborted;
mod aborted_checksums;
mod entries;
mod entry_file;
mod offsets;
mod times;

pub use aborted::AbortedTxn;
pub(crate) use aborted_checksums::{Checked, check_aborted, checksums_path, write_checksums};
pub use entries::EntryRecord;
pub(crate) use entry_file::{EntryFile, FixedEntry, encode_all, is_absent};
pub(crate) use offsets::OffsetEntry;
pub(crate) use times::TimeEntry;
