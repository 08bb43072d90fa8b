//! The interface through which a job computes expressions with the engine for queries.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{DataType, Value, Zone};

/// Both engines refuse with this to write a number whose own scale they do not have.
pub const LOST_SCALE: &str = "this number is stored with the places of its column, so its text would differ from PostgreSQL's; use round(…, digits) or trim_scale(…) first";

/// Checks a constant that is compared with a `uuid`, or with `is_array` the text of an array of them.
///
/// # Errors
/// It has a UUID in another spelling than the column's text has.
pub fn check_uuid(text: &str, is_array: bool) -> Result<(), String> {
    if is_array {
        return text.split(',').try_for_each(|it| {
            check_uuid(
                it.trim_matches(['{', '}', '[', ']', ' ']).trim_matches('"'),
                false,
            )
        });
    }
    let mut usual = text.replace(['-', '{', '}'], "").to_ascii_lowercase();
    if usual.len() != 32 || !usual.bytes().all(|it| it.is_ascii_hexdigit()) {
        return Ok(());
    }
    for at in [20, 16, 12, 8] {
        usual.insert(at, '-');
    }
    match usual == text {
        true => Ok(()),
        false => Err(format!(
            "a uuid is compared as text in lower case with hyphens; write '{usual}', or cast the column to text"
        )),
    }
}

/// Checks a value that is compared with a `char(n)`, and may be a `varchar`.
///
/// # Errors
/// The result would differ from that for a `text`.
pub fn check_unpadded(text: &str) -> Result<(), &'static str> {
    match text.ends_with(' ') {
        true => Err(
            "a varchar that ends with a blank cannot be compared with a char(n); put it into rtrim(…), or cast both to text to let its blanks count",
        ),
        false => Ok(()),
    }
}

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

/// Computes an expression for one row, or an aggregate for any number of them. It sets the flag if
/// the result has [lost digits](crate::exact::has_lost_digits) to its type, and never clears it.
pub type Evaluator = Arc<dyn Fn(&[&[Value]], &mut bool) -> Result<Value, String> + Send + Sync>;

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
