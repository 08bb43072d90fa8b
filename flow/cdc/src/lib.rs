//! The values of change events, shared by the CDC source, the SQL sinks and `debezium-json`.
//!
//! A column has a [`Type`], which decides how a [`Value`] is read from PostgreSQL's text or from
//! [Debezium's JSON](debezium).

mod column_type;
pub mod debezium;
pub mod envelope;
mod value;

pub use column_type::Type;
pub use value::{Value, parse_array, parse_bytes};

/// Stands for a large value that an update did not change and that the WAL therefore lacks.
pub const UNAVAILABLE_VALUE: &str = "__debezium_unavailable_value";
