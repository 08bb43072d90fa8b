//! SQLite as an embedded database.

use flow_cdc::{Type, parse_bytes};
use flow_connector_api::Result;
use rusqlite::types::Assign;
use rusqlite::{OpenFlags, ToSql, params_from_iter};

use super::destination::Column;
use super::embedded::{Connection, Parameter};

/// A connection to an SQLite file.
pub(super) struct Sqlite(rusqlite::Connection);

/// The file of `sqlite:FILE` or `sqlite://FILE`.
pub(super) fn path(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("sqlite:")?;
    rest.strip_prefix("//").unwrap_or(rest).split('?').next()
}

impl ToSql for Parameter<'_> {
    fn to_sql(&self, slot: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Null => slot.assign_null(),
            Self::Text(text) => slot.assign_transient_text(text),
            Self::Bytes(bytes) => slot.assign_transient_blob(bytes),
        }
    }
}

impl Connection for Sqlite {
    const IS_EXCLUSIVE: bool = false;

    fn open(path: &str) -> Result<Self> {
        flow_connector_api::drivers::sqlite::check_path(path)?;
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE;
        Ok(Self(rusqlite::Connection::open_with_flags(path, flags)?))
    }

    fn columns(&mut self, _schema: Option<&str>, table: &str) -> Result<Vec<Column>> {
        let query = "SELECT name, type, hidden > 1, pk > 0 FROM pragma_table_xinfo(?)";
        let mut statement = self.0.prepare_cached(query)?;
        let columns = statement.query_map([table], |row| {
            Ok(Column {
                name: row.get(0)?,
                base_type: Type::parse(&row.get::<_, String>(1)?),
                is_key: row.get(3)?,
                is_generated: row.get(2)?,
                rounds_to_integer: false,
            })
        })?;
        Ok(columns.collect::<Result<_, _>>()?)
    }

    fn bind<'a>(text: &'a str, column: &Type, parameters: &mut Vec<Parameter<'a>>) -> String {
        let bytes = (*column == Type::Bytes)
            .then(|| parse_bytes(text))
            .flatten();
        parameters.push(bytes.map_or(text.into(), |bytes| Parameter::Bytes(bytes.into())));
        "?".to_owned()
    }

    fn execute(&mut self, sql: &str, parameters: &[Parameter<'_>]) -> Result<u64> {
        let mut statement = self.0.prepare_cached(sql)?;
        Ok(statement.execute(params_from_iter(parameters))? as u64)
    }

    fn integer(&mut self, sql: &str, parameters: &[Parameter<'_>]) -> Result<i64> {
        Ok(self
            .0
            .query_row(sql, params_from_iter(parameters), |row| row.get(0))?)
    }
}
