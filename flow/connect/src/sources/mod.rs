//! The sources, each with its section of a connector file.

mod http;
mod kafka;
mod lines;
mod mqtt;
mod mysql;
mod nats;
mod postgres;
mod s3;
mod webhook;

pub(crate) use http::Http;
pub(crate) use kafka::Kafka;
pub(crate) use mqtt::Mqtt;
pub(crate) use mysql::MySql;
pub use mysql::{MySqlCapture, MySqlStart};
pub(crate) use nats::Nats;
pub use postgres::PostgresCapture;
pub(crate) use postgres::{NEW_KEY, OLD_KEY, Postgres};
pub(crate) use s3::S3;
pub(crate) use webhook::Webhook;
