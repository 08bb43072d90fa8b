//! The integration tests of record batches, as one program.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]

mod batches;
mod compaction;
