//! Writes the cells of a CSV row as JSON values of their columns' types.

use serde_json::value::RawValue;

use super::cell_time::Moment;
use super::table_columns::SqlColumn;
use crate::source::{InputError, shortened};

/// Where the columns of a table get their types.
#[derive(Clone, Debug, Default)]
pub(crate) enum Typing {
    /// A column is numeric if each of its filled cells is a JSON number.
    #[default]
    Inferred,
    /// Every cell is a string.
    Strings,
    /// The fields of the schemas of keys and of values. Other columns are inferred.
    Declared([Vec<(String, CellType)>; 2]),
    /// The key and all columns of a table of `CREATE TABLE`.
    Table([Vec<(String, CellType)>; 2]),
}

/// The type of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CellType {
    Text,
    /// Each filled cell is a JSON number, and is stored as it is written.
    Number,
    Sql(SqlColumn),
    /// A cell gets the first of these forms that it has, and is otherwise a string.
    #[cfg_attr(
        not(feature = "schemas"),
        expect(dead_code, reason = "the edge build has no codecs")
    )]
    Declared {
        forms: Vec<Form>,
        is_nullable: bool,
    },
}

/// A kind of value that a schema allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "schemas"),
    expect(dead_code, reason = "the edge build has no codecs")
)]
pub(crate) enum Form {
    Text,
    Number,
    Boolean,
    Time,
    /// An object or an array.
    Nested,
}

impl Typing {
    /// Whether it has a field for this column.
    pub(crate) fn declares(&self, column: &str) -> bool {
        match self {
            Self::Declared([_, value]) | Self::Table([_, value]) => {
                value.iter().any(|it| super::fields::same(&it.0, column))
            }
            Self::Inferred | Self::Strings => false,
        }
    }
}

pub(super) fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

/// Whether a cell fits a column of [`CellType::Number`].
pub(super) fn is_numeric(cell: &str) -> bool {
    let text = cell.trim();
    text.is_empty()
        || (text.starts_with(|it: char| it == '-' || it.is_ascii_digit()) && is_json(text))
}

/// Spells a number as JSON does, so that `+007.` is `7` and `-.5` is `-0.5`.
pub(super) fn number(text: &str) -> Option<String> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let digits = digits.strip_suffix('.').unwrap_or(digits);
    digits.strip_prefix(|it: char| it == '.' || it.is_ascii_digit())?;
    let significant = digits.trim_start_matches('0');
    let has_whole = significant.starts_with(|it: char| it.is_ascii_digit());
    let json = format!("{sign}{}{significant}", if has_whole { "" } else { "0" });
    is_json(&json).then_some(json)
}

impl Form {
    pub(super) fn json(self, cell: &str) -> Option<String> {
        let text = cell.trim();
        match self {
            Self::Text => Some(quoted(cell)),
            Self::Number => number(text),
            Self::Boolean => match text.to_ascii_lowercase().as_str() {
                "true" | "t" | "yes" | "y" | "on" | "1" => Some("true".to_owned()),
                "false" | "f" | "no" | "n" | "off" | "0" => Some("false".to_owned()),
                _ => None,
            },
            Self::Time => Moment::parse(text).map(|it| it.json("T")),
            Self::Nested => {
                (text.starts_with(['{', '[']) && is_json(text)).then(|| text.to_owned())
            }
        }
    }
}

impl CellType {
    /// Returns the JSON of a cell, or `None` to leave its field out. As in PostgreSQL, an empty cell
    /// is null, unless it is in quotes and its column holds text.
    pub(super) fn json(&self, cell: &str, is_quoted: bool) -> Result<Option<String>, InputError> {
        let null = || "null".to_owned();
        Ok(match self {
            Self::Text => Some(quoted(cell)),
            Self::Sql(column) => Some(column.json(cell, is_quoted)?),
            Self::Number if !is_numeric(cell) => {
                let reason = format!(
                    "the file has changed, and '{}' is no number",
                    shortened(cell)
                );
                return Err(InputError::new(reason));
            }
            Self::Number if cell.trim().is_empty() => Some(null()),
            Self::Number => Some(cell.trim().to_owned()),
            Self::Declared { forms, is_nullable } if forms.contains(&Form::Text) => {
                let is_null = cell.is_empty() && !is_quoted && *is_nullable;
                Some(if is_null { null() } else { quoted(cell) })
            }
            Self::Declared { is_nullable, .. } if cell.trim().is_empty() => is_nullable.then(null),
            Self::Declared { forms, .. } => {
                let json = forms.iter().find_map(|it| it.json(cell));
                Some(json.unwrap_or_else(|| quoted(cell.trim())))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declared_number_may_be_written_as_in_sql() {
        for (cell, json) in [
            ("+007.", "7"),
            ("-.5", "-0.5"),
            ("00", "0"),
            ("1.50e3", "1.50e3"),
        ] {
            assert_eq!(number(cell).as_deref(), Some(json));
        }
        for cell in [".", "-", "+-1", "1,5", "1 2", "0x10", "e5", "NaN"] {
            assert_eq!(number(cell), None, "{cell}");
        }
    }
}
