//! The traits that connectors implement, and the code that they share.
//!
//! A SQL table implements [`table::TableConnector`]. The section of a connector file implements
//! [`Endpoint`] and either [`source::Source`] or [`sink::Sink`]. It only moves records: offsets,
//! batching, retries, bad records and fencing belong to the runtime.

pub mod content;
pub mod drivers;
mod endpoint;
mod error;
pub mod http;
pub mod http_server;
pub mod lines;
mod record;
pub mod secrets;
pub mod sink;
pub mod source;
pub mod source_host;
pub mod table;
pub mod table_job;
pub mod table_sink;
pub mod tls;
pub mod values;

pub use endpoint::{Context, Endpoint};
pub use error::{Error, Result};
pub use flow_state::names::external_name;
pub use record::{RECORD_BYTES_MAX, Record};
pub use secrets::Secrets;
pub use thalweg_model::backoff::Backoff;
