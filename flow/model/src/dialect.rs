//! The interface through which a job computes expressions with the engine for queries.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{DataType, Value, Zone};

/// Both engines refuse with this to write a number whose own scale they do not have.
pub const LOST_SCALE: &str = "this number is stored with the places of its column, so its text would differ from PostgreSQL's; use round(…, digits) or trim_scale(…) first";

/// Whether these are the names that an engine gives to the members of `(a, b)`. Any other row is an
/// object of a record, which is NULL only if it is absent.
pub fn is_built_row<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> bool {
    let is_numbered = |(at, name): (usize, &str)| {
        name.strip_prefix('c').or(name.strip_prefix("EXPR$")) == Some(at.to_string().as_str())
    };
    names.len() > 0 && names.enumerate().all(is_numbered)
}

/// What a function takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    /// It takes the values of one row.
    Scalar,
    /// It takes the rows of a group or of a frame.
    Aggregate,
    /// It is called only with `OVER`.
    Window,
}

/// Computes an expression for one row, or an aggregate for any number of them.
pub type Evaluator = Arc<dyn Fn(&[&[Value]]) -> Result<Value, String> + Send + Sync>;

/// PostgreSQL's functions, operators and casts, with their rules for types.
pub trait Dialect: Send + Sync {
    /// Returns the functions that a query can call, by their names in lower case.
    fn functions(&self) -> &BTreeMap<String, FunctionKind>;

    /// Compiles an expression over the columns `c0`, `c1` and so on. A function that returns rows
    /// gives an array.
    ///
    /// # Errors
    /// A query could not have the expression, or its result does not follow from the columns alone.
    fn compile(
        &self,
        sql: &str,
        columns: &[DataType],
        zone: Zone,
    ) -> Result<(DataType, Evaluator), String>;
}
