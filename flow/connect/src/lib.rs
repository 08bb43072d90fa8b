//! The registry of all connectors, and the parser of connector files in the format of Fluvio.

mod file;
pub mod iceberg;
mod parse;
mod registry;
pub mod tables;
#[cfg(not(feature = "iceberg"))]
mod without_iceberg;

pub use file::{Connector, Direction, ErrorPolicy, Lookback, Meta, TransformSpec};
