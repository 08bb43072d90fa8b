//! `COPY … FROM STDIN`. Its data is collected, and then written as by one `INSERT`.

use std::fmt::Display;

use bytes::BytesMut;
use chrono_tz::Tz;
use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{CopySource, CopyTarget, Statement};
use pgwire::api::portal::Format;
use pgwire::api::results::{CopyResponse, FieldInfo};
use pgwire::messages::response::TransactionStatus;

use super::rows::{Cells, Rows};
use super::{Kind, Options, query_of};
use crate::error::code;
use crate::insertion::quoted;
use crate::postgres::session::Session;
use crate::postgres::{decode, encode, literal};
use crate::text::text;
use crate::{Error, Load, Result};

/// All rows are in memory until they are written.
const BYTES_MAX: usize = 64 << 20;
const VALUES_MAX: usize = 10_000_000;
const BAD_COPY_DATA: &str = "22P04";

/// A statement that is receiving its data.
pub(in crate::postgres) struct CopyIn {
    table: String,
    columns: Vec<FieldInfo>,
    options: Options,
    data: BytesMut,
    /// The statements that follow it in its message.
    pub(in crate::postgres) later: String,
}

fn too_large() -> Error {
    let message = format!(
        "COPY takes at most {} MiB and {VALUES_MAX} values, so nothing was written; split the file, or use `thalweg produce --csv`",
        BYTES_MAX >> 20
    );
    Error::new(code::LIMIT, message)
}

fn bad_data(line: u64, cause: impl Display) -> Error {
    Error::new(BAD_COPY_DATA, format!("COPY, line {line}: {cause}"))
}

/// Spells a value for `INSERT`, which gives a string the type of its column.
fn spelled(column: &FieldInfo, cell: Option<&[u8]>, zone: Tz) -> Result<String> {
    if cell.is_none() {
        return Ok("NULL".to_owned());
    }
    let value = decode::parameter(column.datatype(), column.format(), cell, zone);
    let array = value.map_err(|it| Error::new(code::DATA, it))?.to_array()?;
    match text(&array, 0)? {
        Some(text) if text.contains('\0') => Err(Error::new(code::DATA, "text cannot hold NUL")),
        Some(text) if !matches!(array.data_type(), DataType::List(_)) => {
            Ok(format!("'{}'", text.replace('\'', "''")))
        }
        _ => literal(&array, 0),
    }
}

fn row_of(columns: &[FieldInfo], line: u64, cells: &Cells, zone: Tz) -> Result<String> {
    if let Some(missing) = columns.get(cells.len()) {
        let name = missing.name();
        let cause = format!("missing data for column `{name}`; check the FORMAT and the DELIMITER");
        return Err(bad_data(line, cause));
    } else if cells.len() > columns.len() {
        return Err(bad_data(line, "extra data after the last column"));
    }
    let values = columns.iter().zip(cells).map(|(column, cell)| {
        spelled(column, cell.as_deref(), zone).map_err(|it| {
            let message = format!("COPY, line {line}, column `{}`: {it}", column.name());
            Error::new(it.code, message)
        })
    });
    Ok(format!(
        "({})",
        values.collect::<Result<Vec<_>>>()?.join(", ")
    ))
}

impl CopyIn {
    /// Recognizes the statement, and finds its columns. Returns `None` for any other.
    pub(in crate::postgres) async fn begin(
        session: &Session,
        statement: &Statement,
        status: TransactionStatus,
    ) -> Result<Option<Self>> {
        let Statement::Copy {
            source:
                CopySource::Table {
                    table_name,
                    columns,
                },
            to: false,
            target: CopyTarget::Stdin,
            options,
            legacy_options,
            ..
        } = statement
        else {
            return Ok(None);
        };
        if session.interpreter.is_none() {
            return Ok(None);
        }
        session.check_writable(status)?;
        let options = Options::new(options, legacy_options)?;
        let format = match options.kind {
            Kind::Binary => Format::UnifiedBinary,
            Kind::Text | Kind::Csv => Format::UnifiedText,
        };
        let plan = session.plan(query_of(table_name, columns)?).await?;
        let schema = session.engine.schema(plan)?;
        Ok(Some(Self {
            table: table_name.to_string(),
            columns: encode::fields(&schema, &format)?,
            options,
            data: BytesMut::new(),
            later: String::new(),
        }))
    }

    /// Asks the client for the data.
    pub(in crate::postgres) fn response(&self) -> CopyResponse {
        let is_binary = self.options.kind == Kind::Binary;
        CopyResponse::new(
            is_binary.into(),
            self.columns.len(),
            futures::stream::empty(),
        )
    }

    pub(in crate::postgres) fn push(&mut self, data: &[u8]) -> Result<()> {
        if self.data.len() + data.len() > BYTES_MAX {
            return Err(too_large());
        }
        self.data.extend_from_slice(data);
        Ok(())
    }

    /// Returns the rows that were received. They are parsed on demand.
    pub(in crate::postgres) fn finish(self, zone: Tz) -> Result<Load> {
        let columns = self.columns;
        let names = Vec::from_iter(columns.iter().map(|it| quoted(it.name()))).join(", ");
        let mut rows = Rows::new(self.data.freeze(), self.options).map_err(|it| bad_data(1, it))?;
        let mut values = 0;
        let mut next = move || {
            let line = rows.line;
            let Some(cells) = rows.next(columns.len()).map_err(|it| bad_data(line, it))? else {
                return Ok(None);
            };
            values += cells.len();
            if values > VALUES_MAX {
                return Err(too_large());
            }
            Ok(Some((line, row_of(&columns, line, &cells, zone)?)))
        };
        Ok(Load {
            head: format!("INSERT INTO {} ({names}) VALUES", self.table),
            rows: Box::new(std::iter::from_fn(move || next().transpose())),
        })
    }
}
