//! OTLP over HTTP with Protobuf bodies.

pub(super) mod proto;
pub(super) mod sender;
