//! The shell around the engine: connectors, state, transactions, workers and the command line.

mod catalog;
mod clock;
pub mod cluster;
pub mod commands;
mod connect;
pub mod connectors;
pub mod epoch;
mod error;
mod fleet;
mod flink_gateway;
mod handover;
pub mod job;
mod log;
mod metrics;
#[cfg(feature = "query")]
mod query;
mod size;
pub mod state;

pub use error::{Error, Result};
