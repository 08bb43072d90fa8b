//! The SQL sink on a database file. Values are always parameters, and names are always quoted.

use std::borrow::Cow;

use async_trait::async_trait;
use flow_cdc::Type;
use flow_connector_api::{Error, Result};

use super::destination::{Column, Destination, find};
use super::{CREATE_OFFSETS, Database, MOVE_OFFSET, READ_OFFSET, any_row, check_moved};
use crate::change::{Action, Change, MISSING_ROW, Shape, join, quote, statements};

/// The values of one INSERT.
const PARAMETERS_MAX: usize = 1000;

/// What a `?` stands for.
pub(super) enum Parameter<'a> {
    Null,
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
}

impl<'a> From<&'a str> for Parameter<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text.into())
    }
}

/// A connection of an embedded database.
pub(super) trait Connection: Sized {
    /// Whether other processes cannot use the file while it is open.
    const IS_EXCLUSIVE: bool;

    fn open(path: &str) -> Result<Self>;

    /// Returns the columns of a table; none if it does not exist.
    fn columns(&mut self, schema: Option<&str>, table: &str) -> Result<Vec<Column>>;

    /// The expression for a value in PostgreSQL's text, whose parameters it appends.
    fn bind<'a>(text: &'a str, column: &Type, parameters: &mut Vec<Parameter<'a>>) -> String;

    /// Runs one statement, and returns the number of rows that it changed.
    fn execute(&mut self, sql: &str, parameters: &[Parameter<'_>]) -> Result<u64>;

    /// Runs a query that returns one integer.
    fn integer(&mut self, sql: &str, parameters: &[Parameter<'_>]) -> Result<i64>;
}

/// A database file, with its connection while it is open.
pub(super) struct Embedded<C> {
    path: String,
    connection: Option<C>,
}

impl<C: Connection> Embedded<C> {
    pub(super) fn open(path: &str) -> Result<Self> {
        let mut database = Self {
            path: path.to_owned(),
            connection: None,
        };
        database.with(|connection| connection.execute(CREATE_OFFSETS, &[]))?;
        database.release();
        Ok(database)
    }

    fn with<T>(&mut self, work: impl FnOnce(&mut C) -> Result<T>) -> Result<T> {
        let mut connection = self
            .connection
            .take()
            .map_or_else(|| C::open(&self.path), Ok)?;
        // Closing a connection rolls its transaction back.
        let result = work(&mut connection)?;
        self.connection = Some(connection);
        Ok(result)
    }
}

#[async_trait(?Send)]
impl<C: Connection> Database for Embedded<C> {
    async fn offset(&mut self, parameters: [&str; 2]) -> Result<i64> {
        self.with(|connection| connection.integer(READ_OFFSET, &parameters.map(Into::into)))
    }

    async fn integer(&mut self, query: &str) -> Result<i64> {
        self.with(|connection| connection.integer(query, &[]))
    }

    async fn has_rows(&mut self, table: &str) -> Result<bool> {
        self.columns(table).await?;
        Ok(self.integer(&any_row(&sql_name(table))).await? > 0)
    }

    async fn columns(&mut self, table: &str) -> Result<Vec<Column>> {
        let mut parts = name_parts(table);
        let (name, schema) = (parts.pop().unwrap_or_default(), parts.pop());
        let columns = self.with(|connection| connection.columns(schema.as_deref(), &name))?;
        if columns.is_empty() {
            return Err(Error::Rejected(format!("table {table} does not exist")));
        }
        Ok(columns)
    }

    async fn commit(
        &mut self,
        parameters: [&str; 5],
        changes: &[Change<'_>],
        destination: &Destination,
    ) -> Result<()> {
        self.with(|connection| {
            connection.execute("BEGIN", &[])?;
            check_moved(connection.execute(MOVE_OFFSET, &parameters.map(Into::into))?)?;
            for rows in statements(changes) {
                let shape = &rows[0].shape;
                let applied = apply(connection, shape, &rows, destination.columns(&shape.table));
                applied.map_err(|error| shape.blame(error))?;
            }
            connection.execute("COMMIT", &[]).map(drop)
        })
    }

    fn release(&mut self) {
        self.connection.take_if(|_| C::IS_EXCLUSIVE);
    }
}

/// Builds the parts of one statement, which must be made in the order that they have in it.
struct Binder<'a> {
    shape: &'a Shape,
    names: &'a [String],
    types: &'a [&'a Type],
    parameters: Vec<Parameter<'a>>,
}

impl<'a> Binder<'a> {
    fn value<C: Connection>(&mut self, row: &'a Change<'_>, at: usize) -> String {
        self.parameters.push(match row.values[at].as_deref() {
            None => Parameter::Null,
            Some(text) if self.shape.binary.contains(&at) => {
                Parameter::Bytes(text.as_bytes().into())
            }
            Some(text) => return C::bind(text, self.types[at], &mut self.parameters),
        });
        "?".to_owned()
    }

    fn tuple<C: Connection>(&mut self, row: &'a Change<'_>) -> String {
        let values = (0..self.names.len()).map(|at| self.value::<C>(row, at));
        format!("({})", values.collect::<Vec<_>>().join(", "))
    }

    fn assignments<C: Connection>(&mut self, row: &'a Change<'_>) -> String {
        let (shape, names) = (self.shape, self.names);
        let assignment = |at: usize| format!("{} = {}", names[at], self.value::<C>(row, at));
        let assignments: Vec<_> = shape.others().map(assignment).collect();
        assignments.join(", ")
    }

    fn matches<C: Connection>(&mut self, row: &'a Change<'_>) -> String {
        let (shape, names) = (self.shape, self.names);
        // Without its table, SQLite takes the name of a missing column for a string.
        let equals = |at: &usize| match row.values[*at] {
            None if shape.action == Action::DeleteWithNulls => format!("t.{} IS NULL", names[*at]),
            _ => format!("t.{} = {}", names[*at], self.value::<C>(row, *at)),
        };
        let conditions: Vec<_> = shape.key.iter().map(equals).collect();
        conditions.join(" AND ")
    }
}

fn apply<C: Connection>(
    connection: &mut C,
    shape: &Shape,
    rows: &[&Change<'_>],
    columns: &[Column],
) -> Result<()> {
    let table = sql_name(&shape.table);
    let names: Vec<_> = shape.columns.iter().map(|name| quote(name)).collect();
    if names.iter().chain([&table]).any(|name| name.contains('\0')) {
        return Err(Error::Rejected(
            "a name contains a NUL character".to_owned(),
        ));
    }
    let type_of = |(at, name): (usize, &String)| {
        find(columns, name, at).map_or(&Type::Text, |column| &column.base_type)
    };
    let types: Vec<_> = shape.columns.iter().enumerate().map(type_of).collect();

    let step = match shape.action {
        Action::Insert | Action::Upsert => PARAMETERS_MAX.div_ceil(names.len()),
        Action::Update
        | Action::UpdateIfPresent
        | Action::Move
        | Action::Delete
        | Action::DeleteWithNulls => 1,
    };
    for rows in rows.chunks(step) {
        let mut binder = Binder {
            shape,
            names: &names,
            types: &types,
            parameters: Vec::new(),
        };
        let sets_nothing = matches!(shape.action, Action::Update | Action::UpdateIfPresent)
            && shape.others().next().is_none();
        let sql = match shape.action {
            Action::Insert | Action::Upsert => {
                let tuples: Vec<_> = rows.iter().map(|row| binder.tuple::<C>(row)).collect();
                let (columns, tuples) = (names.join(", "), tuples.join(", "));
                let on_conflict = shape.on_conflict(&names, shape.others());
                format!("INSERT INTO {table} ({columns}) VALUES {tuples}{on_conflict}")
            }
            Action::Update | Action::UpdateIfPresent if sets_nothing => {
                let matches = binder.matches::<C>(rows[0]);
                format!("SELECT count(*) FROM {table} AS t WHERE {matches}")
            }
            Action::Update | Action::UpdateIfPresent | Action::Move => {
                let set = binder.assignments::<C>(rows[0]);
                let matches = binder.matches::<C>(rows[0]);
                format!("UPDATE {table} AS t SET {set} WHERE {matches}")
            }
            Action::Delete if shape.key.is_empty() => format!("DELETE FROM {table}"),
            Action::Delete | Action::DeleteWithNulls => {
                let matches = binder.matches::<C>(rows[0]);
                format!("DELETE FROM {table} AS t WHERE {matches}")
            }
        };

        let count = match sets_nothing {
            true => connection.integer(&sql, &binder.parameters)?.unsigned_abs(),
            false => connection.execute(&sql, &binder.parameters)?,
        };
        if shape.needs_row() && count == 0 {
            return Err(Error::Rejected(MISSING_ROW.to_owned()));
        }
    }
    Ok(())
}

fn sql_name(table: &str) -> String {
    let parts = name_parts(table);
    join(0..parts.len(), ".", |at| quote(&parts[at]))
}

/// The parts of `table` or `schema."table"`, without quotes. Both databases ignore the case of
/// names, also in quotes.
fn name_parts(name: &str) -> Vec<String> {
    let mut in_quotes = false;
    let parts = name.split(|c| {
        in_quotes ^= c == '"';
        c == '.' && !in_quotes
    });
    let parts = parts.map(
        |part| match part.strip_prefix('"').and_then(|p| p.strip_suffix('"')) {
            Some(inner) => inner.replace("\"\"", "\""),
            None => part.to_owned(),
        },
    );
    parts.collect()
}
