//! Transactions as producers, the log and time make them.

mod epochs;
mod lives;
mod model;
mod partition;
mod world;
