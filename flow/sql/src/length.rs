//! The length of a `varchar(n)` in a table of the cluster, which `INSERT` and `UPDATE` enforce.

use flow_expr::{Context, Expr};
use flow_model::{DataType, Value, Zone};

use crate::ast::Declared;

/// The most characters of a column's text, or of each text in its arrays.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct Length(usize);

impl Length {
    /// Returns the source type under which the length of a new column is stored.
    pub(crate) fn source_type(declared: &Declared) -> Option<String> {
        match declared.data_type {
            DataType::String => Some(format!("varchar({})", declared.length?.0)),
            DataType::Array(_) => Self::source_type(declared.members.first()?),
            _ => None,
        }
    }

    /// Reads such a source type.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix("varchar(")?.strip_suffix(')')?;
        digits.parse().ok().map(Self)
    }

    /// Fails for a value that is too long. As in PostgreSQL, blanks beyond the length are dropped.
    pub fn fit(self, value: &Value, column: &str) -> Result<Value, String> {
        if let Value::List(elements) = value {
            return elements.iter().map(|it| self.fit(it, column)).collect();
        }
        let text = value.as_str();
        match text.char_indices().nth(self.0) {
            None => Ok(value.clone()),
            Some((end, _)) if text[end..].bytes().all(|it| it == b' ') => {
                Ok(Value::string(&text[..end]))
            }
            Some(_) => Err(format!(
                "the value is too long for column `{column}`, which holds {0} characters; a cast to varchar({0}) cuts it",
                self.0
            )),
        }
    }

    /// Returns a constant that fits. It is tried at once, so that no row is written unless all fit.
    pub(crate) fn enforced(self, cell: Expr, column: &str) -> Result<Expr, String> {
        if let Some(value) = cell.as_literal() {
            return Ok(Expr::literal(self.fit(value, column)?, cell.data_type));
        }
        let (column, data_type) = (column.to_owned(), cell.data_type.clone());
        let fit = move |values: &[Value]| self.fit(&values[0], &column);
        let checked =
            flow_expr::call_external(&format!("VARCHAR {}", self.0), vec![cell], data_type, fit)?;
        checked
            .eval(&[], &mut Context::new(Zone::UTC, 0))
            .map(|_| checked)
    }
}
