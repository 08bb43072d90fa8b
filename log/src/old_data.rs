//! Reads the forms of stored data that only earlier releases have written.

/// The magic number of a manifest commit that is stored only once.
pub(crate) const SINGLE_COPY_MAGIC: u32 = u32::from_le_bytes(*b"thMf");

/// Such commits are padded to a multiple of this size.
pub(crate) const SINGLE_COPY_ALIGNMENT: usize = 8;

/// The version of a log's state that ends before the list of compaction passes. Releases up to
/// 0.6.0 write it for a log that has none, also in the snapshots that they send.
pub(crate) const STATE_WITHOUT_PASSES: u8 = 1;
