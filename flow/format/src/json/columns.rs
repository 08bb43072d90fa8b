//! Decodes `json-strict` straight into columns. An unusual record takes the way of rows, so both
//! give the same values and errors.

use flow_model::column::Column;
use flow_model::{Row, Value};

use super::strict::StrictReader;
use crate::{Decode, RecordError};

/// Collects the columns of some records, each of which is one row.
#[derive(Debug)]
pub struct ColumnDecoder {
    reader: StrictReader,
    /// Each used field has a column.
    columns: Vec<Option<Column>>,
    is_any_used: bool,
    count: usize,
    unusual: Vec<Row>,
}

impl ColumnDecoder {
    pub(crate) fn new(reader: StrictReader, rows: usize) -> Self {
        let fields = reader.fields.iter().enumerate();
        let columns = Vec::from_iter(fields.map(|(at, field)| {
            let is_used = reader.need.field(at).any();
            is_used.then(|| Column::new(&field.data_type, rows))
        }));
        Self {
            is_any_used: columns.iter().any(Option::is_some),
            reader,
            columns,
            count: 0,
            unusual: Vec::new(),
        }
    }

    /// Appends the row of a record, or nothing if it fails. A null value is a row of NULLs.
    pub fn push(&mut self, record: Option<&[u8]>) -> Result<(), RecordError> {
        match record {
            _ if !self.is_any_used => {}
            None => self
                .columns
                .iter_mut()
                .flatten()
                .for_each(|it| it.push(Value::Null)),
            Some(record) => {
                if self
                    .reader
                    .quick
                    .append_in_order(record, &mut self.columns)
                    .is_none()
                {
                    self.push_as_row(record)?;
                }
            }
        }
        self.count += 1;
        Ok(())
    }

    fn push_as_row(&mut self, record: &[u8]) -> Result<(), RecordError> {
        for column in self.columns.iter_mut().flatten() {
            column.truncate(self.count);
        }
        self.reader.decode(record, &mut self.unusual)?;
        let row = self.unusual.pop().expect("each record is one row");
        for (column, value) in self.columns.iter_mut().zip(row.values) {
            if let Some(column) = column {
                column.push(value);
            }
        }
        Ok(())
    }

    /// Returns the number of rows, and the column of each field that is used.
    pub fn finish(self) -> (usize, Vec<Option<Column>>) {
        (self.count, self.columns)
    }
}
