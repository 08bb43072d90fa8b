//! The `json` format. It has its own reader and writer because Flink converts and fails field by field, and because
//! fields that a job does not use are only skipped.

mod columns;
mod compact;
mod document;
mod encoded;
mod postgres_text;
mod read;
pub mod scan;
mod shortcut;
mod strict;
mod write;

pub use columns::ColumnDecoder;
use flow_model::{DataType, Field, Options};
pub(crate) use read::Reader;
pub(crate) use strict::StrictJson;
pub use strict::{as_double, as_instant, outline, parse_record};
pub(crate) use write::Writer;
pub use write::{write_string, write_value};

/// The options of the format.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// `timestamp-format.standard` is `ISO-8601`.
    pub iso: bool,
    /// `encode.decimal-as-plain-number`.
    plain_decimals: bool,
    pub(crate) ignore_errors: bool,
    /// Whether values can also be in the forms that `postgres-source` and Debezium write.
    reads_postgres_text: bool,
    /// Whether reading fails at a value that would need a conversion, and unless the record is one object.
    is_strict: bool,
    /// Whether no number is rounded, and a STRING gets what an encoded value means.
    pub(crate) is_lossless: bool,
    fail_on_missing: bool,
    omit_nulls: bool,
    null_keys: NullKeys,
}

/// What the writer does with a map entry whose key is NULL.
#[derive(Debug, Clone, Default)]
enum NullKeys {
    #[default]
    Fail,
    Drop,
    Literal(String),
}

impl Settings {
    pub(crate) fn new(prefix: &str, options: &Options, fields: &[Field]) -> Result<Self, String> {
        let flag = |name| options.flag(&format!("{prefix}{name}"), false);
        let literal = options
            .get(&format!("{prefix}map-null-key.literal"))
            .unwrap_or("null");
        // Chooses between two implementations in Flink.
        flag("decode.json-parser.enabled")?;
        let settings = Self {
            iso: options.choice(
                &format!("{prefix}timestamp-format.standard"),
                &["SQL", "ISO-8601"],
            )? != "SQL",
            plain_decimals: flag("encode.decimal-as-plain-number")?,
            ignore_errors: flag("ignore-parse-errors")?,
            reads_postgres_text: prefix.ends_with("debezium-json."),
            is_strict: false,
            is_lossless: false,
            fail_on_missing: flag("fail-on-missing-field")?,
            omit_nulls: flag("encode.ignore-null-fields")?,
            null_keys: match options.choice(
                &format!("{prefix}map-null-key.mode"),
                &["FAIL", "DROP", "LITERAL"],
            )? {
                "FAIL" => NullKeys::Fail,
                "DROP" => NullKeys::Drop,
                _ => NullKeys::Literal(literal.to_owned()),
            },
        };
        if settings.ignore_errors && settings.fail_on_missing {
            return Err(format!(
                "'{prefix}ignore-parse-errors' and '{prefix}fail-on-missing-field' cannot both be true"
            ));
        }
        match fields.iter().find(|field| !supports(&field.data_type)) {
            Some(field) => Err(format!(
                "column `{}`: the keys of a map must be STRING in JSON",
                field.name
            )),
            None => Ok(settings),
        }
    }

    /// Returns the settings of `connect-json`.
    pub(crate) fn for_connect() -> Self {
        Self {
            reads_postgres_text: true,
            is_lossless: true,
            ..Self::default()
        }
    }

    pub(crate) fn for_display() -> Self {
        Self {
            iso: true,
            plain_decimals: true,
            ..Self::default()
        }
    }

    fn separator(&self) -> u8 {
        if self.iso { b'T' } else { b' ' }
    }
}

/// Whether values of this type can be written as JSON.
pub fn supports(data_type: &DataType) -> bool {
    match data_type {
        DataType::Array(element) => supports(element),
        DataType::Row(fields) => fields.iter().all(|field| supports(&field.data_type)),
        _ => data_type
            .entry()
            .is_none_or(|(key, value)| *key == DataType::String && supports(value)),
    }
}
