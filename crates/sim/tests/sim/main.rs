//! The integration tests of the simulator, except those that have a `--test` name of their own.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]

mod anomalies;
mod balancing;
mod busy;
mod drills;
mod elections;
mod history;
mod races;
mod replacement;
mod reverts;
#[path = "../situation/mod.rs"]
mod situation;
mod write_caching;
