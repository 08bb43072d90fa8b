//! Reads the records of a table by its stored definition. That gives older rows its present types, and
//! adds the columns that only the key of a record has.

use std::cell::OnceCell;

use flow_connector_api::{Error, Record, Result};
use flow_kafka::table::{RowReader, TableFormat};
use flow_model::{Field, Value};
use flow_plan::Table;

use super::input::{Input, TypedRow};
use super::target::Target;
use crate::schema::Layout;

/// The decoder of a table's records.
pub(super) struct StoredRows {
    reader: RowReader,
    /// The indexes of the columns that are not metadata, and their fields.
    columns: Vec<usize>,
    fields: Vec<Field>,
    layout: OnceCell<Layout>,
}

impl StoredRows {
    /// `fields` are the columns that are not metadata, with their names in Iceberg.
    pub(super) fn new(table: &Table, fields: &[Field]) -> Result<Self> {
        let columns = Vec::from_iter(
            (0..table.columns.len()).filter(|at| table.columns[*at].metadata.is_none()),
        );
        Ok(Self {
            reader: RowReader::new(&TableFormat::parse(table)?),
            fields: fields.to_vec(),
            columns,
            layout: OnceCell::new(),
        })
    }

    /// Returns whether a record adds a row, and the row that it adds or deletes. A deletion means nothing
    /// before the table exists, or to one without a key.
    pub(super) async fn read(
        &mut self,
        record: &Record,
        target: &mut Target,
    ) -> Result<Option<(bool, Vec<Value>)>> {
        let rows = self.reader.read(record).map_err(|error| match error {
            flow_state::Error::Interrupted(cause) => Error::Unavailable(cause),
            other => Error::Failed(other.to_string()),
        })?;
        let deletes = target
            .writer
            .as_ref()
            .is_some_and(|it| !it.key().is_empty());
        let Some(row) = rows
            .map_err(Error::Rejected)?
            .pop()
            .filter(|it| it.kind.adds() || deletes)
        else {
            return Ok(None);
        };
        let typed = TypedRow {
            fields: &self.fields,
            values: &Vec::from_iter(self.columns.iter().map(|at| row.values[*at].clone())),
            layout: &self.layout,
        };
        Ok(Some((
            row.kind.adds(),
            target.row(&Input::Typed(typed), &[]).await?,
        )))
    }
}
