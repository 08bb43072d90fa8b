//! Kafka topics as SQL tables, and the connectors kafka-source and kafka-sink.
//!
//! This crate is internal to the worker, and its interface can change in any release.

pub mod client;
pub mod reconcile;
pub mod sink;
pub mod source;
pub mod table;
