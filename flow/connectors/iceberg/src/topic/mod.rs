//! The connector `iceberg-sink`: turns the records of a topic into the changes of a table.

mod arrival;
mod connect_schema;
mod envelope;
mod gaps;
mod inference;
mod input;
mod json;
mod origin;
mod plan;
mod registered;
mod replacement;
mod retyped;
mod scalar;
mod shortcut;
mod sink;
mod stored;
mod target;

pub use arrival::Origin;
pub use plan::check;
pub use sink::TopicSink;
