//! The formats `json-strict` and `json-confluent`, for columns that were inferred and not declared.
//!
//! Flink's `json` converts values to the column's type, so that 2.5 becomes 2. These never change a value: one that its column cannot
//! hold is an error. Each record is one row. One that is not a JSON object is all NULL, or an error if it has a schema id.

use std::borrow::Cow;
use std::collections::HashMap;

use flow_model::{DataType, Field, Need, Row, Value};
use serde_json::Value as Json;
use thalweg_text::encoding::without_mark;

use super::compact::compact;
use super::scan::Scanner;
use super::{Reader, Settings};
use crate::{Decode, RecordError, text_of};

/// Up to here, a double holds every integer.
const EXACT_INTEGER_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
/// An outline has no deeper values, so that it needs little stack.
const OUTLINE_DEPTH_MAX: usize = 64;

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
    serde_json::from_slice(without_mark(record)).unwrap_or_default()
}

/// Returns JSON with the types that `json-strict` finds in a record; null if it finds none. An
/// integer that no column of numbers holds, such as 100000000000000000001, is a string.
pub fn outline(record: &[u8]) -> Json {
    let mut scanner = scanner_of(text_of(record).unwrap_or_default());
    let json = outline_at(&mut scanner, 0).filter(|_| scanner.peek().is_none());
    json.unwrap_or_default()
}

/// Also reads the numbers that are not finite, so that they do not cost a record its other values.
fn scanner_of(text: &str) -> Scanner<'_> {
    Scanner {
        allows_non_finite: true,
        ..Scanner::strict(text)
    }
}

fn outline_at(scanner: &mut Scanner<'_>, depth: usize) -> Option<Json> {
    Some(match scanner.peek()? {
        _ if depth == OUTLINE_DEPTH_MAX => scanner.value_text()?.into(),
        b'"' => scanner.string()?.into(),
        b'[' => {
            let mut items = Vec::new();
            scanner.members(b']', |it| {
                outline_at(it, depth + 1).map(|item| items.push(item))
            })?;
            items.into()
        }
        b'{' => {
            let mut members = serde_json::Map::new();
            scanner.members(b'}', |it| {
                members.insert(it.name()?.into(), outline_at(it, depth + 1)?);
                Some(())
            })?;
            members.into()
        }
        _ => match scanner.bare()? {
            "null" => Json::Null,
            text @ ("true" | "false") => (text == "true").into(),
            text => match (text.parse::<i64>(), text.parse::<u64>(), double_of(text)) {
                (Ok(integer), ..) => integer.into(),
                (_, Ok(integer), _) => integer.into(),
                (.., Some(double)) if double.is_finite() => double.into(),
                (.., Some(_)) => f64::MAX.into(),
                (.., None) => text.into(),
            },
        },
    })
}

/// As [`as_double`], for the text of a JSON value.
fn double_of(json: &str) -> Option<f64> {
    let number: f64 = json.parse().ok()?;
    let is_integer = json.bytes().all(|it| it == b'-' || it.is_ascii_digit());
    let is_exact = !is_integer || number.abs() < EXACT_INTEGER_MAX;
    (is_exact || number.to_string() == json).then_some(number)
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
        let json = text_of(text).ok().and_then(only_value);
        if self.has_schema_id && !json.is_some_and(|it| it.starts_with('{') || it == "null") {
            return Err(RecordError::new("the record is not a JSON object"));
        }
        let object = json.filter(|it| it.starts_with('{')).unwrap_or("{}");
        rows.push(Row::insert(members(object, &self.fields, &self.need)?));
        Ok(())
    }
}

/// Returns the text without the white space around it, if it is one JSON value.
fn only_value(text: &str) -> Option<&str> {
    let mut scanner = scanner_of(text);
    scanner.value_text().filter(|_| scanner.peek().is_none())
}

/// Returns the names and the texts of the members of a valid object, or the elements of an array.
fn parts(json: &str) -> Vec<(Cow<'_, str>, &str)> {
    let (mut parts, is_object) = (Vec::new(), json.starts_with('{'));
    scanner_of(json).members(if is_object { b'}' } else { b']' }, |scanner| {
        let name = match is_object {
            true => scanner.name()?,
            false => Cow::default(),
        };
        scanner.value_text().map(|it| parts.push((name, it)))
    });
    parts
}

fn members(object: &str, fields: &[Field], need: &Need) -> Result<Vec<Value>, RecordError> {
    let members = HashMap::<_, _>::from_iter(parts(object));
    let member = |(index, field): (usize, &Field)| {
        let json = members.get(field.name.as_str()).unwrap_or(&"null");
        convert(json, &field.data_type, need.field(index))
            .map_err(|error| error.within(&field.name))
    };
    fields.iter().enumerate().map(member).collect()
}

/// Prints a valid value. Jobs have such texts in their state, so they are those of `serde_json`
/// unless that refuses the value, or rounds an integer beyond 64 bits.
fn printed(json: &str) -> Option<String> {
    let (mut scanner, mut has_huge_integer) = (scanner_of(json), false);
    while let Some(byte) = scanner.peek() {
        match byte {
            b'"' => drop(scanner.string()?),
            b'-' | b'0'..=b'9' => {
                let number = scanner.bare()?;
                has_huge_integer |= !number.contains(['.', 'e', 'E'])
                    && number.parse::<i64>().is_err()
                    && number.parse::<u64>().is_err();
            }
            _ => scanner.at += 1,
        }
    }
    match serde_json::from_str::<Json>(json) {
        Ok(value) if !has_huge_integer => Some(value.to_string()),
        _ => compact(&mut scanner_of(json)),
    }
}

/// Converts the text of a valid value. STRING holds every value, as JSON text.
fn convert(json: &str, data_type: &DataType, need: &Need) -> Result<Value, RecordError> {
    let whole = |number: f64| {
        (number.fract() == 0.0 && number.abs() < EXACT_INTEGER_MAX).then_some(number as i64)
    };
    let mut scanner = scanner_of(json);
    let value = match (data_type, scanner.peek()) {
        _ if json == "null" || !need.any() => Some(Value::Null),
        (DataType::String, Some(b'"')) => scanner.string().map(Value::string),
        (DataType::String, _) => printed(json).map(Value::string),
        (DataType::Boolean, _) => json.parse().ok().map(Value::Bool),
        (DataType::BigInt, _) => {
            (json.parse().ok().or_else(|| whole(json.parse().ok()?))).map(Value::Int)
        }
        (DataType::Double, _) => double_of(json).map(Value::Double),
        (DataType::Array(element), Some(b'[')) => {
            let items = parts(json).into_iter();
            let items = items.map(|(_, it)| convert(it, element, &Need::All));
            Some(items.collect::<Result<_, _>>()?)
        }
        (DataType::Map(_, value_type), Some(b'{')) => {
            // A repeated key has its first position and its last value.
            let parts = parts(json);
            let mut last = HashMap::<_, _>::from_iter(parts.iter().map(|it| (&it.0, it.1)));
            let entries = parts.iter().filter_map(|(key, _)| {
                let value = convert(last.remove(key)?, value_type, &Need::All);
                Some(value.map(|it| (Value::string(key), it)))
            });
            Some(Value::map(entries.collect::<Result<_, RecordError>>()?))
        }
        (DataType::Row(fields), Some(b'{')) => {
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
