//! Transactions as producers, the log and time make them.
#![expect(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod epochs;
mod lives;
mod model;
mod partition;
mod world;
