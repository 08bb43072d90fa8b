//! Kafka topics as SQL tables, and the connectors kafka-source and kafka-sink.

pub mod client;
pub mod reconcile;
pub mod sink;
pub mod source;
pub mod table;
