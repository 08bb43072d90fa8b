//! Takes the sources' own envelopes apart, and puts them together with other rows.

use std::borrow::Cow;

use flow_cdc::UNAVAILABLE_VALUE;
use flow_cdc::debezium::is_unavailable;
use flow_model::decimal::PRECISION_MAX;
use flow_transforms::json::{self, Members};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::capture::Names;

/// Returns the value of the header `thalweg.types` for columns with these names and types.
pub(crate) fn types_header<'a>(columns: impl Iterator<Item = (&'a str, String)>) -> String {
    Value::from_iter(columns).to_string()
}

/// Names a decimal type. It has no parameters if they exceed what SQL jobs and Iceberg allow.
pub(crate) fn decimal_type(precision: i32, scale: i32) -> String {
    match (1..=i32::from(PRECISION_MAX)).contains(&precision) && (0..=precision).contains(&scale) {
        true => format!("decimal({precision},{scale})"),
        false => "decimal".to_owned(),
    }
}

/// The names in the member `source`.
#[derive(Serialize, Deserialize)]
pub(super) struct Origin<'a> {
    /// The connector's name.
    #[serde(borrow, skip_serializing)]
    pub(super) name: Cow<'a, str>,
    #[serde(borrow)]
    db: Cow<'a, str>,
    #[serde(borrow, default, skip_serializing_if = "str::is_empty")]
    schema: Cow<'a, str>,
    #[serde(borrow)]
    table: Cow<'a, str>,
}

/// A parsed envelope.
#[derive(Deserialize)]
pub(super) struct Event<'a> {
    #[serde(borrow)]
    before: &'a RawValue,
    #[serde(borrow)]
    after: &'a RawValue,
    #[serde(borrow)]
    pub(super) source: Origin<'a>,
    pub(super) op: char,
    #[serde(default)]
    ts_ms: i64,
    /// The text of the member `source`, between commas.
    #[serde(skip)]
    source_text: &'a str,
}

impl<'a> Event<'a> {
    /// Returns `None` for what the sources have not written.
    pub(super) fn parse(value: &'a [u8]) -> Option<Self> {
        let text = str::from_utf8(value).ok()?;
        let mut event: Self = serde_json::from_str(text).ok()?;
        let rows =
            r#"{"before":,"after":"#.len() + event.before.get().len() + event.after.get().len();
        event.source_text = text.get(rows..text.rfind(r#""op":"#)?)?;
        Some(event)
    }

    pub(super) fn table(&self) -> Names {
        let Origin {
            db, schema, table, ..
        } = &self.source;
        [if schema.is_empty() { db } else { schema }, table].map(|it| it.to_string())
    }

    /// Returns `before` and `after`.
    pub(super) fn rows(&self) -> [Option<&'a [u8]>; 2] {
        [self.before, self.after].map(|row| Some(row.get().as_bytes()).filter(|it| *it != b"null"))
    }

    /// Returns an envelope with the origin of this one, and with these whole rows. Without any,
    /// it is a `TRUNCATE`.
    pub(super) fn with_rows(&self, before: Option<&[u8]>, after: Option<&[u8]>) -> Vec<u8> {
        let op = match (before, after, self.op) {
            (None, None, _) => 't',
            (_, None, _) => 'd',
            (Some(_), ..) => 'u',
            (None, _, 'r' | 't') => 'r',
            (None, ..) => 'c',
        };
        let end = format!(
            r#"{}"op":"{op}","ts_ms":{}}}"#,
            self.source_text, self.ts_ms
        );
        let [before, after] = [before, after].map(|row| row.unwrap_or(b"null"));
        [
            br#"{"before":"#,
            before,
            br#","after":"#,
            after,
            end.as_bytes(),
        ]
        .concat()
    }
}

pub(super) fn members(object: &[u8]) -> Result<Members<'_>, String> {
    json::parse(str::from_utf8(object).map_err(|cause| cause.to_string())?)
}

/// Whether a row may lack a large value that its update did not change.
pub(super) fn may_lack_values(row: &[u8]) -> bool {
    str::from_utf8(row).is_ok_and(|text| text.contains(UNAVAILABLE_VALUE))
}

/// Returns the `new` row with the values that it lacks from the `old` one.
pub(super) fn filled(new: &[u8], old: &[u8]) -> Result<Vec<u8>, String> {
    let old = members(old)?;
    let parts = members(new)?.0.into_iter().map(|(name, value)| {
        let kept = old.get(&name).filter(|_| is_unavailable(value));
        format!("{}:{}", Value::from(name), kept.unwrap_or(value))
    });
    Ok(format!("{{{}}}", Vec::from_iter(parts).join(",")).into_bytes())
}
