//! The integration tests of the metadata state machine, as one program.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]

mod cluster;
mod default_factor;
mod old_data;
mod replay;
mod scenarios;
mod smartmodules;
