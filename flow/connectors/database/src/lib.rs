//! PostgreSQL, MySQL, SQLite and DuckDB: change data capture, SQL tables and sinks.

pub mod capture;
pub mod cdc;
pub mod change;
pub mod jdbc;
mod mirror;
pub mod mysql;
pub mod postgres;
pub mod sink;
pub mod sources;
