//! The sinks, each with its section of a connector file.

mod graphite;
mod http;
mod qdrant;

pub use graphite::Graphite;
pub use http::Http;
pub use qdrant::Qdrant;
