//! The registry of all connectors, and the parser of connector files in the format of Fluvio.

mod file;
#[doc(hidden)]
pub mod iceberg;
mod parse;
mod registry;
mod released;
#[doc(hidden)]
pub mod tables;
#[cfg(not(feature = "iceberg"))]
mod without_iceberg;

pub use file::{Connector, Direction, ErrorPolicy, Lookback, Meta, TransformSpec};
pub use released::{
    Backoff, Context, Endpoint, Error, RECORD_BYTES_MAX, Record, Result, Secrets, capture, change,
    content, http_client_builder, kafka, mysql, postgres, s3, search, sink, source, table,
};
