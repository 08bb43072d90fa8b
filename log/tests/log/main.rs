//! The integration tests of the log, as one program.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]

#[macro_use]
mod both_disks;

mod disk_contract;
mod disk_faults;
mod disk_power_cuts;
mod journal;
mod manifest_recovery;
mod partition_log;
