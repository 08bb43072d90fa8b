//! What an edge node decides while it forwards to its core (ADR 0044). `broker/src/edge` drives it.

pub mod budget;
pub mod progress;
pub mod window;
