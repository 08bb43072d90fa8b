//! The program `thalweg-flow`: its commands, the fleet of workers and the query shell.

pub mod commands;
mod container;
mod fleet;
mod flink_gateway;
#[cfg(feature = "query")]
mod query;
