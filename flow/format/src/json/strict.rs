//! The formats `json-strict` and `json-confluent`, for columns that were inferred and not declared.
//!
//! Flink's `json` converts values to the column's type, so that 2.5 becomes 2. These never change a value: one that its column cannot
//! hold is an error. Each record is one row. One that is not a JSON object is an error too, unless it is blank or no field is read.

use std::borrow::Cow;
use std::collections::HashMap;

use flow_model::{DataType, Field, Need, Options, Row, Timestamp, Value, time};
use serde_json::Value as Json;
use thalweg_text::encoding::without_mark;

use super::compact::compact;
use super::document::document;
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
    /// The values of the [`LISTS`], each with a semicolon at both ends.
    documents: Option<String>,
    unchecked: Option<String>,
    closed: Option<String>,
}

/// The options that list fields: those that are `jsonb`, the only texts that take other values than
/// strings, and the rows that must have no other members.
const LISTS: [&str; 3] = ["documents", "unchecked", "closed"];

fn lists(list: Option<&String>, path: &str) -> bool {
    list.is_some_and(|it| it.contains(&format!(";{path};")))
}

/// Decodes JSON records, and refuses values that do not have their column's type.
#[derive(Debug)]
pub(crate) struct StrictReader {
    /// Reads the usual records, and fails at anything that would need a conversion.
    pub(super) quick: Reader,
    pub(super) fields: Vec<Field>,
    pub(super) need: Need,
    json: StrictJson,
}

impl StrictJson {
    pub(crate) fn new(has_schema_id: bool, fields: &[Field]) -> Result<Self, String> {
        match fields.iter().find(|field| !is_json(&field.data_type)) {
            Some(Field {
                name, data_type, ..
            }) => Err(format!(
                "column `{name}`: JSON has no {data_type}; use the format 'json', which converts values"
            )),
            None => Ok(Self {
                has_schema_id,
                documents: None,
                unchecked: None,
                closed: None,
            }),
        }
    }

    /// Reads the [`LISTS`]. A table that has them from `LIKE` may have another format.
    pub(crate) fn read_lists(scope: &str, options: &Options) -> [Option<String>; 3] {
        let read = |name: &str| {
            let key = format!("{scope}json-strict.{name}");
            let is_set = options.iter().any(|it| it.0 == key);
            is_set.then(|| format!(";{};", options.get(&key).unwrap_or_default()))
        };
        // Only the planner uses this one.
        read("times");
        LISTS.map(read)
    }

    pub(crate) fn with_lists(mut self, lists: [Option<String>; 3]) -> Self {
        [self.documents, self.unchecked, self.closed] = lists;
        self
    }

    /// Returns the path of a member of the row at `outer`, which is empty for the record.
    pub(super) fn path(outer: &str, name: &str) -> String {
        match outer {
            "" => name.to_owned(),
            _ => format!("{outer}.{name}"),
        }
    }

    pub(super) fn is_document(&self, field: &str) -> bool {
        lists(self.documents.as_ref(), field)
    }

    pub(super) fn is_closed(&self, path: &str) -> bool {
        lists(
            self.closed.as_ref(),
            if path.is_empty() { "*" } else { path },
        )
    }

    fn takes_any_value(&self, path: &str) -> bool {
        self.unchecked.is_none() || lists(self.unchecked.as_ref(), path)
    }

    pub(crate) fn reader(&self, fields: &[Field], need: &Need) -> StrictReader {
        let settings = Settings {
            is_strict: true,
            ..Settings::default()
        };
        StrictReader {
            quick: Reader::new(&settings, fields, need).with_guesses(self),
            fields: fields.to_vec(),
            need: need.clone(),
            json: self.clone(),
        }
    }
}

fn is_json(data_type: &DataType) -> bool {
    use DataType as T;
    match data_type {
        T::Array(element) => is_json(element),
        T::Map(key, value) => **key == T::String && is_json(value),
        T::Row(fields) => fields.iter().all(|field| is_json(&field.data_type)),
        scalar => matches!(
            scalar,
            T::Boolean | T::BigInt | T::Double | T::String | T::TimestampLtz(6)
        ),
    }
}

/// The JSON of a record; null if it has none.
pub fn parse_record(record: &[u8]) -> Json {
    serde_json::from_slice(without_mark(record)).unwrap_or_default()
}

/// Returns JSON with the types that `json-strict` finds in a record; null if it finds none. An
/// integer that no column of numbers holds, such as 100000000000000000001, is the largest `u64`.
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
                (.., None) => u64::MAX.into(),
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

/// Reads a time of RFC 3339, such as `2025-03-10T09:00:00.5+01:00`, and rounds it to microseconds.
pub fn as_instant(text: &str) -> Option<Timestamp> {
    let (local, offset) = match text.as_bytes() {
        [local @ .., b'Z'] => (local, 0),
        [local @ .., sign @ (b'+' | b'-'), h1, h2, b':', m1, m2] => {
            let millis = time::parse_time(&[*h1, *h2, b':', *m1, *m2])?.millis;
            (local, if *sign == b'+' { millis } else { -millis })
        }
        _ => return None,
    };
    let local = time::parse_timestamp(local, b'T')?;
    let nanos = (local.nanos + 500) / 1000 * 1000;
    Some(Timestamp {
        millis: local.millis - offset + i64::from(nanos / 1_000_000),
        nanos: nanos % 1_000_000,
    })
}

impl Decode for StrictReader {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let text = match record {
            _ if !self.json.has_schema_id => record,
            [0, _, _, _, _, text @ ..] => text,
            _ => return Err(RecordError::without_schema_id()),
        };
        let before = rows.len();
        if self.quick.decode(text, rows).is_ok() && rows.len() > before {
            return Ok(());
        }

        rows.truncate(before);
        let is_used = (0..self.fields.len()).any(|at| self.need.field(at).any());
        let is_blank = text.trim_ascii().is_empty();
        let object = match self.json.has_schema_id || (is_used && !is_blank) {
            true => only_object(text)?,
            false => "{}",
        };
        let values = self.json.members(object, &self.fields, &self.need, "")?;
        rows.push(Row::insert(values));
        Ok(())
    }
}

/// Returns the text of a record without the white space around it, if it is one JSON object or null.
fn only_object(record: &[u8]) -> Result<&str, RecordError> {
    let mut scanner = scanner_of(text_of(record)?);
    let cause = match scanner.value_text().filter(|_| scanner.peek().is_none()) {
        Some("null") => return Ok("{}"),
        Some(json) if json.starts_with('{') => return Ok(json),
        Some(_) => String::new(),
        None => format!(": malformed JSON at byte {}", scanner.at),
    };
    Err(RecordError::new(format!(
        "the record is not a JSON object{cause}; `_value` has its text"
    )))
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

impl StrictJson {
    fn members(
        &self,
        object: &str,
        fields: &[Field],
        need: &Need,
        path: &str,
    ) -> Result<Vec<Value>, RecordError> {
        let mut members = HashMap::<_, _>::from_iter(parts(object));
        let member = |(index, field): (usize, &Field)| {
            let (json, need) = (members.remove(field.name.as_str()), need.field(index));
            let Some(json) = json.filter(|it| *it != "null" && need.any()) else {
                return Ok(Value::Null);
            };
            if path.is_empty()
                && field.data_type == DataType::String
                && self.is_document(&field.name)
            {
                return Ok(document(&mut scanner_of(json)).map_or(Value::Null, Value::string));
            }
            self.convert(json, &field.data_type, need, &Self::path(path, &field.name))
                .map_err(|error| error.within(&field.name))
        };
        let values = fields
            .iter()
            .enumerate()
            .map(member)
            .collect::<Result<_, _>>()?;

        let is_whole = (path.is_empty() || *need == Need::All) && self.is_closed(path);
        let others = members.iter().filter(|it| is_whole && *it.1 != "null");
        match others.map(|it| it.0).min() {
        Some(name) => Err(RecordError::new(
            "the sample did not have it; name only the fields that you need, or read them all with -> from `_value::jsonb`",
        )
        .within(name)),
        None => Ok(values),
    }
    }

    /// Converts the text of a valid value.
    fn convert(
        &self,
        json: &str,
        data_type: &DataType,
        need: &Need,
        path: &str,
    ) -> Result<Value, RecordError> {
        let whole = |number: f64| {
            (number.fract() == 0.0 && number.abs() < EXACT_INTEGER_MAX).then_some(number as i64)
        };
        let mut scanner = scanner_of(json);
        let value = match (data_type, scanner.peek()) {
            _ if json == "null" || !need.any() => Some(Value::Null),
            (DataType::String, Some(b'"')) => scanner.string().map(Value::string),
            (DataType::String, _) if self.takes_any_value(path) => printed(json).map(Value::string),
            (DataType::TimestampLtz(_), _) => {
                as_instant(&scanner.string().unwrap_or_default()).map(Value::from)
            }
            (DataType::Boolean, _) => json.parse().ok().map(Value::Bool),
            (DataType::BigInt, _) => {
                (json.parse().ok().or_else(|| whole(json.parse().ok()?))).map(Value::Int)
            }
            (DataType::Double, _) => double_of(json).map(Value::Double),
            (DataType::Array(element), Some(b'[')) => {
                let items = parts(json).into_iter();
                let items = items.map(|(_, it)| self.convert(it, element, &Need::All, path));
                Some(items.collect::<Result<_, _>>()?)
            }
            (DataType::Map(_, value_type), Some(b'{')) => {
                // A repeated key has its first position and its last value.
                let parts = parts(json);
                let mut last = HashMap::<_, _>::from_iter(parts.iter().map(|it| (&it.0, it.1)));
                let entries = parts.iter().filter_map(|(key, _)| {
                    let value = self.convert(last.remove(key)?, value_type, &Need::All, path);
                    Some(value.map(|it| (Value::string(key), it)))
                });
                Some(Value::map(entries.collect::<Result<_, RecordError>>()?))
            }
            (DataType::Row(fields), Some(b'{')) => {
                Some(Value::List(self.members(json, fields, need, path)?.into()))
            }
            _ => None,
        };
        value.ok_or_else(|| {
            RecordError::new(format!(
                "its value is not {data_type}; declare a table with a wider type"
            ))
        })
    }
}
