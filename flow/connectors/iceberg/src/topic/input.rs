//! The values of a row or a key by name, before they are matched to a table's columns.

use std::cell::OnceCell;

use flow_cdc::envelope::unwrap_payload;
use flow_cdc::{UNAVAILABLE_VALUE, debezium};
use flow_model::{DataType, Field, Value};
use flow_transforms::json::{self, Members};
use iceberg::spec::{NestedField, NestedFieldRef};
use serde::Deserialize;
use thalweg_text::encoding::without_mark;

use super::json::{Encoding, read_column};
use super::registered::Decoded;
use crate::schema::Layout;

/// A row or a key, as JSON or as decoded values.
pub(super) enum Input<'a> {
    Json(JsonRow<'a>),
    Typed(TypedRow<'a>),
}

/// The members of a JSON object, with the encoding of their values.
pub(super) struct JsonRow<'a> {
    pub(super) members: Members<'a>,
    pub(super) encoding: Encoding<'a>,
    /// The columns that the record's own schema describes.
    pub(super) described: &'a [NestedFieldRef],
}

/// The values of a record that was decoded with its schema.
#[derive(Clone, Copy)]
pub(super) struct TypedRow<'a> {
    pub(super) fields: &'a [Field],
    pub(super) values: &'a [Value],
    pub(super) layout: &'a OnceCell<Layout>,
}

/// The text may follow the id of a JSON Schema, or a byte order mark.
pub(super) fn json_text(record: &[u8]) -> Option<&str> {
    let ([0, _, _, _, _, text @ ..] | text) = without_mark(record);
    str::from_utf8(text).ok()
}

pub(super) fn parse_json<'a, T: Deserialize<'a>>(record: &'a [u8]) -> Result<T, String> {
    json::parse(json_text(record).ok_or("the record is not UTF-8")?)
}

/// The members of an object, or those of its `payload` if Kafka Connect has wrapped it.
pub(super) fn unwrapped(members: Members<'_>) -> Result<Members<'_>, String> {
    Ok(unwrap_payload(&members.0)?.unwrap_or(members))
}

impl<'a> TypedRow<'a> {
    pub(super) fn of(decoded: &'a Decoded) -> Self {
        Self {
            fields: &decoded.shape.fields,
            values: &decoded.values,
            layout: &decoded.shape.layout,
        }
    }

    pub(super) fn get(self, name: &str) -> &'a Value {
        let at = self.fields.iter().position(|field| field.name == name);
        at.map_or(&Value::Null, |at| &self.values[at])
    }

    /// A member that is a row. It has the same layout, so only one member can be written.
    pub(super) fn inner(self, name: &str) -> Option<Self> {
        let field = self.fields.iter().find(|field| field.name == name)?;
        match (&field.data_type, self.get(name)) {
            (DataType::Row(fields), Value::List(values)) => Some(Self {
                fields,
                values,
                ..self
            }),
            _ => None,
        }
    }
}

impl<'a> Input<'a> {
    pub(super) fn plain(members: Members<'a>) -> Self {
        Self::Json(JsonRow {
            members,
            encoding: Encoding::Plain,
            described: &[],
        })
    }

    pub(super) fn names(&self) -> Vec<String> {
        match self {
            Self::Json(row) => row
                .members
                .0
                .iter()
                .map(|(name, _)| name.to_string())
                .collect(),
            Self::Typed(row) => row.fields.iter().map(|field| field.name.clone()).collect(),
        }
    }

    /// The value of a primitive column; NULL if it has none.
    pub(super) fn get(&self, column: &NestedField) -> Result<Value, String> {
        match self {
            Self::Json(row) => match row.members.get(&column.name) {
                Some(json) => read_column(json, column, row.encoding),
                None => Ok(Value::Null),
            },
            Self::Typed(row) => Ok(row.get(&column.name).clone()),
        }
    }

    /// The columns with Debezium's placeholder for an unchanged value. They are no longer read.
    pub(super) fn take_unchanged(&mut self) -> Vec<String> {
        match self {
            Self::Json(row) => {
                let unchanged = row
                    .members
                    .0
                    .extract_if(.., |(_, json)| debezium::is_unavailable(json));
                unchanged.map(|(name, _)| name.into_owned()).collect()
            }
            Self::Typed(row) => {
                let unchanged = row
                    .fields
                    .iter()
                    .zip(row.values)
                    .filter(|(_, it)| is_unavailable(it));
                unchanged.map(|(field, _)| field.name.clone()).collect()
            }
        }
    }
}

fn is_unavailable(value: &Value) -> bool {
    match value {
        Value::List(items) if items.len() == 1 => is_unavailable(&items[0]),
        Value::List(items) => items
            .iter()
            .map(Value::as_int)
            .eq(UNAVAILABLE_VALUE.bytes().map(i64::from)),
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if is_unavailable(key)),
        Value::String(text) => serde_json::value::to_raw_value(&**text)
            .is_ok_and(|json| debezium::is_unavailable(&json)),
        _ => value.as_bytes() == UNAVAILABLE_VALUE.as_bytes(),
    }
}
