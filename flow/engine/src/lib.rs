//! Streaming operators and their state.
