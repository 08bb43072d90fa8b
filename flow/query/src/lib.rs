//! Read-only SQL queries on DataFusion, served over the PostgreSQL protocol and as Arrow over HTTP.
//!
//! The tables come from a [`Catalog`]. This crate knows nothing of Kafka.

mod access;
mod accounts;
mod case_folding;
mod catalog;
mod columns;
mod dialect;
mod engine;
mod erased;
mod error;
mod expansion;
mod http;
mod insertion;
mod interpreter;
mod key_catalogs;
mod modification;
mod output;
mod postgres;
mod predicate;
mod provider;
mod qualified_operators;
mod record_columns;
mod result_names;
mod rewrite;
mod row_filter;
mod server;
mod syntax;
mod system;
mod text;
mod top;
mod views;
mod walk;

pub use access::Access;
pub use accounts::{Account, Authenticator, LoginError};
pub use catalog::{Catalog, Rows, Scan, Table, TableName, Top};
pub use columns::{batch, description, text_batch};
pub use datafusion::arrow::record_batch::RecordBatch;
pub use dialect::Postgres;
pub use engine::{Engine, STACK_BYTES};
pub use error::{Error, Result};
pub use output::{Format, Printer, row_text};
pub use predicate::Predicate;
pub use row_filter::RowFilter;
pub use server::{Protocol, serve};
pub use text::{TextKind, text_kind};
pub use {
    columns::Chunk,
    dialect::scales::without_padding,
    dialect::source_columns::numeric_as_text,
    insertion::Insertion,
    interpreter::{Batches, Call, Interpreter, LateNotices, Load, Reply, batches},
    modification::Modification,
    views::{PlannedView, View, ViewKind, ViewText},
};
