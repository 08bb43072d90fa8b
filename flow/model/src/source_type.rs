//! Types of a source database whose values arrive as text, but do not compare as text.

use std::fmt;

/// Before a column's name, the option of a catalog's table that has its [`SourceType`].
pub const SOURCE_TYPE: &str = "source-type.";

/// The type that a column of text has in its database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SourceType {
    /// `char(n)`, whose trailing blanks are shown but not compared.
    Padded(Option<u32>),
    /// `citext`, which is compared in lower case.
    Caseless,
    /// `interval`, in PostgreSQL's default style.
    Interval,
    /// An enum with its labels in order.
    Enum(Vec<String>),
    /// A type whose order is not known.
    Opaque,
}

impl SourceType {
    /// Reads what `Display` writes. Returns `None` for any other type.
    pub fn parse(text: &str) -> Option<Self> {
        let call = text.strip_suffix(')').and_then(|it| it.split_once('('));
        Some(match call.unwrap_or((text, "")) {
            ("char" | "bpchar", length) => Self::Padded(length.parse().ok()),
            ("citext", _) => Self::Caseless,
            ("interval", _) => Self::Interval,
            ("enum", list) => labels(list).map_or(Self::Opaque, Self::Enum),
            ("opaque", _) => Self::Opaque,
            _ => return None,
        })
    }

    /// Whether equal values always have the same text.
    pub fn has_one_spelling(&self) -> bool {
        matches!(self, Self::Padded(Some(_)) | Self::Enum(_) | Self::Opaque)
    }

    /// Returns the message that refuses an operation on such values.
    pub fn refusal(&self, operation: &str) -> String {
        let name = match self {
            Self::Padded(_) => "a char(n)",
            Self::Caseless => "a citext",
            Self::Interval => "an interval",
            Self::Enum(_) => "an enum",
            Self::Opaque => "a type that is not text",
        };
        format!(
            "{operation} is not supported for a column that is {name} in its database; cast the column to text to treat it as text"
        )
    }
}

fn labels(mut list: &str) -> Option<Vec<String>> {
    let (mut labels, mut label) = (Vec::new(), String::new());
    loop {
        let (part, rest) = list.strip_prefix('\'')?.split_once('\'')?;
        label += part;
        if rest.starts_with('\'') {
            label.push('\'');
            list = rest;
            continue;
        }
        labels.push(std::mem::take(&mut label));
        if rest.is_empty() {
            return Some(labels);
        }
        list = rest.strip_prefix(',')?.trim_start();
    }
}

impl fmt::Display for SourceType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Padded(Some(length)) => write!(f, "char({length})"),
            Self::Padded(None) => f.write_str("bpchar"),
            Self::Caseless => f.write_str("citext"),
            Self::Interval => f.write_str("interval"),
            Self::Enum(labels) => {
                let quote = |label: &String| format!("'{}'", label.replace('\'', "''"));
                let quoted = Vec::from_iter(labels.iter().map(quote));
                write!(f, "enum({})", quoted.join(","))
            }
            Self::Opaque => f.write_str("opaque"),
        }
    }
}
