//! PostgreSQL, for the SQL sink, the CDC source and the `jdbc` tables of SQL jobs.

mod catalog;
mod driver_url;
mod server;
mod tables;
mod transactions;

pub use catalog::{Column, Table};
pub use server::Server;
pub use tables::TableWriter;
pub(crate) use tables::text_arrays;
pub use transactions::Transactions;
