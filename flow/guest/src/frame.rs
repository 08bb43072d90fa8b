//! Queries over state, and their results.

use std::cell::Cell;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::driver::{from_json, to_json};
use crate::host::{self, SQL};

/// The columns and rows of a query's result.
#[derive(Deserialize)]
struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<Value>>,
}

/// The result of a query.
pub struct DataFrame(Rc<Table>);

/// A column of a [`DataFrame`].
#[derive(Clone, Debug)]
pub struct Column {
    /// Its name.
    pub name: String,
    index: usize,
}

/// A cursor that starts before the first row.
pub struct Rows {
    table: Rc<Table>,
    visited: Cell<usize>,
}

/// Queries the states that the service declares.
pub fn sql(query: &str) -> Result<DataFrame> {
    sql_with(query, [(); 0])
}

/// As [`sql`], with a value for each `?` from a tuple or an array, as in
/// `sql_with("… where name = ?", [name])`.
pub fn sql_with(query: &str, parameters: impl Serialize) -> Result<DataFrame> {
    let numbers = (0, crate::window().0);
    let reply = host::call(SQL, numbers, query.as_bytes(), &to_json(&parameters)?)?;
    Ok(DataFrame(Rc::new(from_json(&reply)?)))
}

impl DataFrame {
    /// The column of this name, in which `-` and `_` are the same.
    pub fn col(&self, name: &str) -> Result<Column> {
        let (columns, name) = (&self.0.columns, name.replace('-', "_"));
        let index = columns.iter().position(|it| it.replace('-', "_") == name);
        let index = index.with_context(|| {
            format!("there is no column `{name}`, only: {}", columns.join(", "))
        })?;
        Ok(Column { name, index })
    }

    /// The column `_key`.
    pub fn key(&self) -> Result<Column> {
        self.col("_key")
    }

    /// The columns of these names.
    pub fn schema(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Vec<Column>> {
        let columns = names.into_iter().map(|name| self.col(name.as_ref()));
        columns.collect()
    }

    /// The numbers of rows and of columns.
    pub fn shape(&self) -> (usize, usize) {
        (self.0.rows.len(), self.0.columns.len())
    }

    /// A cursor over the rows.
    pub fn rows(&self) -> Result<Rows> {
        Ok(Rows {
            table: Rc::clone(&self.0),
            visited: Cell::new(0),
        })
    }
}

macro_rules! getters {
    ($($name:ident $type:ty),*) => {$(
        /// The value in the current row. NULL is an error.
        pub fn $name(&self, column: &Column) -> Result<$type> {
            <$type>::deserialize(self.value(column)?)
                .map_err(|cause| anyhow!("column `{}`: {cause}", column.name))
        }
    )*};
}

impl Rows {
    /// Moves to the next row, and says whether there is one.
    pub fn next(&self) -> bool {
        self.visited.set(self.visited.get() + 1);
        self.visited.get() <= self.table.rows.len()
    }

    fn value(&self, column: &Column) -> Result<&Value> {
        let row = self.table.rows.get(self.visited.get().wrapping_sub(1));
        let row = row.context("there is no current row; call next() and check its result")?;
        row.get(column.index)
            .context("the column belongs to another query")
    }

    /// Whether the value in the current row is NULL.
    pub fn is_null(&self, column: &Column) -> Result<bool> {
        self.value(column).map(Value::is_null)
    }

    /// The column `_key` of the current row.
    pub fn key(&self) -> Result<String> {
        self.str(&DataFrame(Rc::clone(&self.table)).key()?)
    }

    getters!(str String, bool bool, f32 f32, f64 f64, i8 i8, i16 i16, i32 i32, i64 i64, u8 u8, u16 u16, u32 u32, u64 u64);
}
