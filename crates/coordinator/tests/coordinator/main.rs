//! The integration tests of the coordinators, as one program.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]

mod batching;
mod consumers;
mod model;
mod offsets_in_transactions;
mod replay;
mod scenario;
mod scenarios;
mod shares;
mod streams;
mod transactions;
