//! Elasticsearch and OpenSearch, as SQL tables and as sinks of connector files.
//!
//! This crate is internal to the worker, and its interface can change in any release.

pub mod bulk;
pub mod sink;
pub mod table;
