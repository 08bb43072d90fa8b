//! The connectors for HTTP, MQTT, NATS, Qdrant, Graphite and the user's programs.
//!
//! This crate is internal to the worker, and its interface can change in any release.

mod http;
mod payload;
pub mod program;
pub mod sinks;
pub mod sources;
