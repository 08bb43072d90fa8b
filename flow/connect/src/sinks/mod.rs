//! The sinks, each with its section of a connector file.

mod graphite;
mod http;
mod kafka;
mod parquet;
mod qdrant;
mod s3;
mod search;
mod sql;

pub(crate) use graphite::Graphite;
pub(crate) use http::Http;
pub(crate) use kafka::Kafka;
pub(crate) use qdrant::Qdrant;
pub(crate) use s3::S3;
pub(crate) use search::Search;
pub(crate) use sql::{DuckDb, Sql};
