//! Elasticsearch and OpenSearch, as SQL tables and as sinks of connector files.

pub mod bulk;
mod holding;
pub mod sink;
pub mod table;
