//! The formats `json-strict` and `json-confluent`, for columns that were inferred and not declared.
//!
//! Flink's `json` converts values to the column's type, so that 2.5 becomes 2. These never change a value: one that its column cannot
//! hold is an error. Each record is one row. One that is not a JSON object is all NULL, or an error if it has a schema id.

use flow_model::{DataType, Field, Need, Row, Value};
use serde_json::Value as Json;

use super::{Reader, Settings};
use crate::{Decode, RecordError};

/// Up to here, a double holds every integer.
const EXACT_INTEGER_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// The settings of `json-strict` or `json-confluent`.
#[derive(Debug, Clone)]
pub(crate) struct StrictJson {
    /// Whether the id of a JSON Schema precedes the text.
    pub(crate) has_schema_id: bool,
}

/// Decodes JSON records, and refuses values that do not have their column's type.
#[derive(Debug)]
pub(crate) struct StrictReader {
    /// Reads the usual records, and fails at anything that would need a conversion.
    pub(super) quick: Reader,
    pub(super) fields: Vec<Field>,
    pub(super) need: Need,
    has_schema_id: bool,
}

impl StrictJson {
    pub(crate) fn new(has_schema_id: bool, fields: &[Field]) -> Result<Self, String> {
        match fields.iter().find(|field| !is_json(&field.data_type)) {
            Some(Field {
                name, data_type, ..
            }) => Err(format!(
                "column `{name}`: JSON has no {data_type}; use the format 'json', which converts values"
            )),
            None => Ok(Self { has_schema_id }),
        }
    }

    pub(crate) fn reader(&self, fields: &[Field], need: &Need) -> StrictReader {
        let settings = Settings {
            is_strict: true,
            ..Settings::default()
        };
        StrictReader {
            quick: Reader::new(&settings, fields, need),
            fields: fields.to_vec(),
            need: need.clone(),
            has_schema_id: self.has_schema_id,
        }
    }
}

fn is_json(data_type: &DataType) -> bool {
    use DataType as T;
    match data_type {
        T::Array(element) => is_json(element),
        T::Map(key, value) => **key == T::String && is_json(value),
        T::Row(fields) => fields.iter().all(|field| is_json(&field.data_type)),
        scalar => matches!(scalar, T::Boolean | T::BigInt | T::Double | T::String),
    }
}

/// The JSON of a record; null if it has none.
pub fn parse_record(record: &[u8]) -> Json {
    parse(record).unwrap_or_default()
}

fn parse(record: &[u8]) -> Option<Json> {
    let text = record.strip_prefix("\u{feff}".as_bytes()).unwrap_or(record);
    serde_json::from_slice(text).ok()
}

/// Converts a number to a double. Returns `None` for an integer whose digits that would change.
pub fn as_double(json: &Json) -> Option<f64> {
    let number = json.as_f64()?;
    let is_exact = json.is_f64() || number.abs() < EXACT_INTEGER_MAX;
    let digits = || (number.to_string(), json.to_string());
    (is_exact || matches!(digits(), (shortest, written) if shortest == written)).then_some(number)
}

impl Decode for StrictReader {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let text = match record {
            _ if !self.has_schema_id => record,
            [0, _, _, _, _, text @ ..] => text,
            _ => return Err(RecordError::without_schema_id()),
        };
        let before = rows.len();
        if self.quick.decode(text, rows).is_ok() && rows.len() > before {
            return Ok(());
        }

        rows.truncate(before);
        let json = parse(text);
        if self.has_schema_id && !matches!(json, Some(Json::Object(_) | Json::Null)) {
            return Err(RecordError::new("the record is not a JSON object"));
        }
        let json = json.unwrap_or_default();
        rows.push(Row::insert(members(&json, &self.fields, &self.need)?));
        Ok(())
    }
}

fn members(object: &Json, fields: &[Field], need: &Need) -> Result<Vec<Value>, RecordError> {
    let member = |(index, field): (usize, &Field)| {
        convert(&object[&field.name], &field.data_type, need.field(index))
            .map_err(|error| error.within(&field.name))
    };
    fields.iter().enumerate().map(member).collect()
}

/// STRING holds every value, as JSON text.
fn convert(json: &Json, data_type: &DataType, need: &Need) -> Result<Value, RecordError> {
    let whole = |number: f64| {
        (number.fract() == 0.0 && number.abs() < EXACT_INTEGER_MAX).then_some(number as i64)
    };
    let value = match (data_type, json) {
        _ if json.is_null() || !need.any() => Some(Value::Null),
        (DataType::String, Json::String(text)) => Some(Value::string(text)),
        (DataType::String, _) => Some(Value::string(json.to_string())),
        (DataType::Boolean, _) => json.as_bool().map(Value::Bool),
        (DataType::BigInt, _) => (json.as_i64().or_else(|| whole(json.as_f64()?))).map(Value::Int),
        (DataType::Double, _) => as_double(json).map(Value::Double),
        (DataType::Array(element), Json::Array(items)) => {
            let items = items.iter().map(|it| convert(it, element, &Need::All));
            Some(items.collect::<Result<_, _>>()?)
        }
        (DataType::Map(_, value_type), Json::Object(entries)) => {
            let entry =
                |(key, json)| Ok((Value::string(key), convert(json, value_type, &Need::All)?));
            Some(Value::map(
                entries
                    .iter()
                    .map(entry)
                    .collect::<Result<_, RecordError>>()?,
            ))
        }
        (DataType::Row(fields), Json::Object(_)) => {
            Some(Value::List(members(json, fields, need)?.into()))
        }
        _ => None,
    };
    value.ok_or_else(|| {
        RecordError::new(format!(
            "its value is not {data_type}; declare a table with a wider type"
        ))
    })
}
