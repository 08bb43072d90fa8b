//! The connector `iceberg`, which also serves the tables of Iceberg catalogs.
//!
//! An Iceberg commit cannot be part of the job's transaction. So that transaction writes the rows
//! to an outbox topic, and a thread moves them to the table, which stores how far it has come.

mod connector;
mod destination;
mod direct;
mod drain;
mod outbox;
mod sink;
mod source;
mod table;
mod task;

pub use connector::IcebergConnector;

pub use table::{check_catalog, declaration};
