//! What the sink, the lookup and the scan need of a database.

use async_trait::async_trait;
use flow_connector_api::sink::Ownership;
use flow_connector_api::{Error, Result};
use flow_model::{DataType, Value};
use flow_plan::{Column, Lookup, Table};
use futures::future::LocalBoxFuture;

use crate::change::{ChangeWriter, Shape};

/// The values of a key in a lookup, as [`Database::text`] gives them.
pub(super) type Key = Vec<Option<String>>;
pub(super) type Pending<'a, T> = LocalBoxFuture<'a, Result<T>>;

/// One table of a server.
pub(super) trait Database: Send {
    fn supports(&self, data_type: &DataType) -> bool;

    /// Whether a lookup can find a row by other text than the row has, such as `a` for `A`.
    fn collates_keys(&self) -> bool {
        false
    }

    /// A value as part of a change or of a key. None for NULL.
    fn text(&self, value: &Value, data_type: &DataType) -> Option<String>;

    /// Connects as the successor of the writers with the same `session`, and fits the shape of the
    /// table's rows to the columns in the database.
    fn writer<'a>(
        &'a self,
        table: &'a Table,
        shape: &'a mut Shape,
        session: Option<&'a str>,
    ) -> Pending<'a, Box<dyn Writer>>;

    fn finder<'a>(&'a self, lookup: &'a Lookup) -> Pending<'a, Box<dyn Finder>>;

    /// Runs one query, and passes on its rows until `take` returns false. If it can start after
    /// any primary key, the rows have their keys and come in that order.
    fn scan<'a>(
        &'a self,
        scan: &'a Scan,
        take: &'a mut dyn FnMut(Scanned) -> bool,
    ) -> Pending<'a, ()>;
}

/// The connection of a sink. A predecessor that was only paused must not overwrite its rows.
#[async_trait(?Send)]
pub(super) trait Writer {
    /// Returns when no predecessor can commit any more. It fails if this process is one itself.
    async fn take_over(&mut self, ownership: &dyn Ownership) -> Result<()>;

    /// Starts a transaction, which cannot commit after a successor has taken over.
    async fn begin(&mut self, ownership: Option<&dyn Ownership>) -> Result<()>;

    fn changes(&mut self) -> &mut dyn ChangeWriter;
}

/// A connection for lookups.
pub(super) trait Finder: Send {
    /// The rows of each key. The server matches them, by its own collations.
    fn find<'a>(&'a mut self, keys: &'a [&Key]) -> Pending<'a, Vec<Vec<Vec<Value>>>>;
}

/// The options `scan.partition.*`, which leave out the rows beyond their bounds.
pub(super) struct Bounds {
    pub(super) column: String,
    pub(super) lower: i64,
    pub(super) upper: i64,
}

/// What to read of a table.
pub(super) struct Scan {
    pub(super) columns: Vec<Column>,
    pub(super) bounds: Option<Bounds>,
    /// The key of the last row that was read, or nothing.
    pub(super) after: Vec<String>,
}

/// A row of a scan, with its primary key as text.
pub(super) struct Scanned {
    pub(super) values: Vec<Value>,
    pub(super) key: Vec<String>,
}

/// The parts of a scan's query, in the SQL of its database.
#[derive(Default)]
pub(super) struct ScanQuery {
    pub(super) selected: Vec<String>,
    /// The column of the bounds.
    pub(super) bounded: String,
    pub(super) key: Vec<String>,
    /// One for each column of the key.
    pub(super) placeholders: Vec<String>,
}

impl ScanQuery {
    /// Like that of a lookup, the result has a number before the selected columns.
    pub(super) fn sql(&self, table: &str, scan: &Scan) -> Result<String> {
        let selected = String::from_iter(self.selected.iter().map(|it| format!(", {it}")));
        let mut sql = format!("SELECT 0{selected} FROM {table} AS t WHERE TRUE");
        if let Some(Bounds { lower, upper, .. }) = scan.bounds {
            sql += &format!(" AND {} BETWEEN {lower} AND {upper}", self.bounded);
        }

        let key = self.key.join(", ");
        if !scan.after.is_empty() {
            if scan.after.len() != self.key.len() {
                return Err("the primary key has changed since the job read a part of the table; --reset starts over".into());
            }
            sql += &format!(" AND ({key}) > ({})", self.placeholders.join(", "));
        }
        if !key.is_empty() {
            sql += &format!(" ORDER BY {key}");
        }
        Ok(sql)
    }
}

pub(super) fn unreadable(
    Column {
        name, data_type, ..
    }: &Column,
) -> Error {
    format!("column `{name}` has a value that is not a {data_type}").into()
}
