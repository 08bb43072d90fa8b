//! What a column's type means in its database or its query, beyond the type in which it is stored.

use std::fmt;
use std::net::IpAddr;

use crate::{DataType, Field};

/// Before a column's name, the option of a catalog's table that has its [`SourceType`].
pub const SOURCE_TYPE: &str = "source-type.";

/// The type that a column has in its database or its query. All but `Numeric` are stored as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SourceType {
    /// `char(n)`, whose trailing blanks are shown but not compared.
    Padded(Option<u32>),
    /// `citext`, which is compared in lower case.
    Caseless,
    /// `interval`, in PostgreSQL's default style.
    Interval,
    /// `time`, whose microseconds a `TIME` cannot hold. Its text sorts as the times do.
    Time,
    /// An enum with its labels in order.
    Enum(Vec<String>),
    /// `json`, which is compared as text.
    Json,
    /// `jsonb`, which is compared by its [key](crate::jsonb::key).
    Jsonb,
    /// `uuid`. It is text, except that its database also reads other spellings of a constant.
    Uuid,
    /// `varchar`. It is text, except that its trailing blanks do not count beside a `char(n)`.
    Varchar,
    /// An enum whose order is not known.
    Label,
    /// `inet`, whose order is not that of its text.
    Inet,
    /// A type with an unknown order. Its database writes a value in one way, but also reads others.
    Opaque,
    /// An opaque type whose equal values can have different texts, as the ranges `[1.0,2)` and `[1,2)` do.
    Ambiguous,
    /// A `numeric`, with what is known about the scales of its values.
    Numeric(Scale),
}

/// Where the values of a `numeric` have their scale from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scale {
    /// They are whole, as sums of integers are, and stored as `BIGINT`. Their quotients have fractions.
    Whole,
    /// The column's scale was declared, so trailing zeros belong to the values.
    Declared,
    /// The rows have the text of each value.
    InText,
    /// They had several, as those of `coalesce(fee, 0)` do, and are stored with the largest.
    Mixed,
}

impl SourceType {
    /// Reads what `Display` writes. Returns `None` for any other type.
    pub fn parse(text: &str) -> Option<Self> {
        let call = text.strip_suffix(')').and_then(|it| it.split_once('('));
        Some(match call.unwrap_or((text, "")) {
            ("char" | "bpchar", length) => Self::Padded(length.parse().ok()),
            ("citext", _) => Self::Caseless,
            ("interval", _) => Self::Interval,
            ("time", _) => Self::Time,
            ("enum", list) => labels(list).map_or(Self::Label, Self::Enum),
            ("inet", _) => Self::Inet,
            ("json", _) => Self::Json,
            ("jsonb", _) => Self::Jsonb,
            ("uuid", _) => Self::Uuid,
            ("varchar", _) => Self::Varchar,
            ("opaque", "ambiguous") => Self::Ambiguous,
            ("opaque", _) => Self::Opaque,
            ("numeric", "whole") => Self::Numeric(Scale::Whole),
            ("numeric", "mixed") => Self::Numeric(Scale::Mixed),
            ("numeric", "text") => Self::Numeric(Scale::InText),
            ("numeric", digits) if !digits.is_empty() => Self::Numeric(Scale::Declared),
            _ => return None,
        })
    }

    /// Returns the type that such text has while a job is planned: a ROW that no table has.
    pub fn data_type(&self) -> DataType {
        DataType::Row([Field::new(format!("{SOURCE_TYPE}{self}"), DataType::String)].into())
    }

    /// The inverse of [`Self::data_type`].
    pub fn of(data_type: &DataType) -> Option<Self> {
        match data_type {
            DataType::Row(fields) => Self::parse(fields.first()?.name.strip_prefix(SOURCE_TYPE)?),
            _ => None,
        }
    }

    /// As [`Self::of`], and for an array the source type of its elements.
    pub fn within(data_type: &DataType) -> Option<Self> {
        match data_type {
            DataType::Array(element) => Self::within(element),
            other => Self::of(other),
        }
    }

    /// Gives it to the type of a column of text, or of arrays of text.
    pub fn tagged(&self, data_type: &DataType) -> DataType {
        match data_type {
            DataType::String if !matches!(self, Self::Numeric(_)) && !self.is_plain_text() => {
                self.data_type()
            }
            DataType::Array(element) => DataType::array(self.tagged(element)),
            other => other.clone(),
        }
    }

    /// The inverse of [`Self::tagged`].
    pub fn untagged(data_type: &DataType) -> DataType {
        match data_type {
            DataType::Array(element) => DataType::array(Self::untagged(element)),
            _ if Self::of(data_type).is_some() => DataType::String,
            other => other.clone(),
        }
    }

    /// Whether all operations may take it for text, apart from the comparisons that are refused.
    pub fn is_plain_text(&self) -> bool {
        matches!(self, Self::Uuid | Self::Varchar)
    }

    /// Whether equal values always have the same text.
    pub fn has_one_spelling(&self) -> bool {
        matches!(
            self,
            Self::Padded(Some(_))
                | Self::Time
                | Self::Enum(_)
                | Self::Label
                | Self::Inet
                | Self::Opaque
                | Self::Json
        )
    }

    /// Refuses a constant that may equal a value with another text, as `'5'` equals the money `$5.00`.
    pub fn check_constant(&self, text: &str) -> Result<(), String> {
        // PostgreSQL writes `::102:304` as `::1.2.3.4`.
        let is_plain_address = || {
            text.parse::<IpAddr>()
                .is_ok_and(|it| it.to_string() == text)
                && !text.strip_prefix("::").is_some_and(|it| it.contains(':'))
        };
        if *self == Self::Opaque || *self == Self::Inet && !is_plain_address() {
            return Err(self.refusal(&format!("a comparison with '{text:.100}'")));
        }
        Ok(())
    }

    /// Returns the message that refuses an operation on such values.
    pub fn refusal(&self, operation: &str) -> String {
        let name = match self {
            Self::Padded(_) => "a char(n)",
            Self::Caseless => "a citext",
            Self::Interval => "an interval",
            Self::Time => "a time",
            Self::Enum(_) | Self::Label => "an enum",
            Self::Inet => "an inet",
            Self::Json => "a json",
            Self::Jsonb => "a jsonb",
            Self::Uuid => "a uuid",
            Self::Varchar => "a varchar",
            Self::Opaque => "a type that is not text",
            Self::Ambiguous => "a type whose equal values can have different texts",
            Self::Numeric(_) => "a numeric",
        };
        let (place, other_cast) = match self {
            Self::Jsonb => ("", ", or to the type of its values, as in x::numeric"),
            _ => (" in its database", ""),
        };
        format!(
            "{operation} is not supported for a column that is {name}{place}; cast the column to text to treat it as text{other_cast}"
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
            Self::Time => f.write_str("time"),
            Self::Enum(labels) => {
                let quote = |label: &String| format!("'{}'", label.replace('\'', "''"));
                let quoted = Vec::from_iter(labels.iter().map(quote));
                write!(f, "enum({})", quoted.join(","))
            }
            Self::Json => f.write_str("json"),
            Self::Jsonb => f.write_str("jsonb"),
            Self::Uuid => f.write_str("uuid"),
            Self::Varchar => f.write_str("varchar"),
            Self::Label => f.write_str("enum"),
            Self::Inet => f.write_str("inet"),
            Self::Opaque => f.write_str("opaque"),
            Self::Ambiguous => f.write_str("opaque(ambiguous)"),
            Self::Numeric(Scale::Whole) => f.write_str("numeric(whole)"),
            Self::Numeric(Scale::Declared) => f.write_str("numeric(declared)"),
            Self::Numeric(Scale::Mixed) => f.write_str("numeric(mixed)"),
            Self::Numeric(Scale::InText) => f.write_str("numeric(text)"),
        }
    }
}
