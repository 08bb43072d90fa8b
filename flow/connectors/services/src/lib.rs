//! The connectors for HTTP, MQTT, NATS, Qdrant, Graphite and the user's programs.

mod http;
mod payload;
pub mod program;
pub mod sinks;
pub mod sources;
