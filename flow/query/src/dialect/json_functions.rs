//! PostgreSQL's functions that examine, expand and build JSON.

use datafusion::arrow::datatypes::DataType;
use flow_model::jsonb;
use serde_json::value::RawValue;

use super::call::{BOOL, INT, Overload, Returns, TEXT, overload};
use super::datum::Datum;
use super::invalid;
use super::json::{as_jsonb, members, parse, unquoted};
use super::text_types::TextType;
use super::type_rules::Class::{self, Json, Other, Text};
use crate::Result;

/// Each gives an array, whose elements become rows.
pub(super) const RETURNING_ROWS: [&str; 3] = [
    "jsonb_array_elements",
    "jsonb_array_elements_text",
    "jsonb_object_keys",
];
/// Gives the object whose names and values are its arguments in turn.
pub(super) const OBJECT: &str = "dialect_json_object";
/// Gives the array of its arguments.
pub(super) const ARRAY: &str = "dialect_json_array";
/// Gives the array of the values that `array_agg` has collected.
pub(super) const COLLECTED: &str = "dialect_json_collected";

const JSON: Returns = |_| TextType::Json.data_type();
const JSONB: Returns = |_| TextType::Jsonb.data_type();

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload("jsonb_typeof", &[Json], TEXT, |a| Ok(type_name(parse(a[0].text()?)?).into())),
    overload("jsonb_array_length", &[Json], INT, |a| Ok((elements(&a[0])?.len() as i128).into())),
    overload("jsonb_exists", &[Json, Text], BOOL, exists),
    overload("?", &[Json, Text], BOOL, exists),
    overload("dialect_jsonb@>", &[Json, Json], BOOL, |a| contains(&a[0], &a[1])),
    overload("dialect_jsonb<@", &[Json, Json], BOOL, |a| contains(&a[1], &a[0])),
    overload(RETURNING_ROWS[0], &[Json], |_| documents(), |a| Datum::list(elements(&a[0])?, &documents())),
    overload(RETURNING_ROWS[1], &[Json], |_| texts(), element_texts),
    overload(RETURNING_ROWS[2], &[Json], |_| texts(), keys),
    overload("to_json", &[Json], JSON, |a| Ok(a[0].clone())),
    overload("to_json", &[Other], JSON, |a| Ok(to_json(&a[0])?.into())),
    overload(COLLECTED, &[Other], JSON, |a| Ok(format!("[{}]", elements_as_json(&a[0])?.join(", ")).into())),
    overload(ARRAY, &[Json], JSON, array).variadic(),
    overload(OBJECT, &[Json], JSON, object).variadic(),
    overload("to_jsonb", &[Json], JSONB, |a| Ok(as_jsonb(a[0].text()?)?.into())),
    overload("to_jsonb", &[Other], JSONB, |a| Ok(as_jsonb(&to_json(&a[0])?)?.into())),
];

fn documents() -> DataType {
    DataType::new_list(TextType::Jsonb.data_type(), true)
}

fn texts() -> DataType {
    DataType::new_list(DataType::Utf8, true)
}

fn type_name(value: &RawValue) -> &'static str {
    match value.get().as_bytes()[0] {
        b'{' => "object",
        b'[' => "array",
        b'"' => "string",
        b't' | b'f' => "boolean",
        b'n' => "null",
        _ => "number",
    }
}

/// Parses a value that must be an `array` or an `object`.
fn expect<'a>(value: &'a Datum, kind: &str) -> Result<&'a RawValue> {
    let value: &RawValue = parse(value.text()?)?;
    match type_name(value) {
        own if own == kind => Ok(value),
        own => Err(invalid(format!(
            "expected a JSON {kind}, but the value's type is {own}; test it with jsonb_typeof"
        ))),
    }
}

fn items(array: &RawValue) -> Result<Vec<&RawValue>> {
    parse(array.get())
}

fn elements(array: &Datum) -> Result<Vec<Datum>> {
    let all = items(expect(array, "array")?)?;
    Ok(all.into_iter().map(|it| it.get().into()).collect())
}

fn element_texts(arguments: &[Datum]) -> Result<Datum> {
    let all = elements(&arguments[0])?.into_iter().map(unquoted);
    Datum::list(all.collect::<Result<_>>()?, &texts())
}

fn keys(arguments: &[Datum]) -> Result<Datum> {
    let mut names = Vec::from_iter(members(expect(&arguments[0], "object")?)?.into_keys());
    names.sort_by_key(String::len);
    Datum::list(names.into_iter().map(Datum::Text).collect(), &texts())
}

/// Whether the text is a name of the object, an element of the array, or the string itself.
fn exists(arguments: &[Datum]) -> Result<Datum> {
    let (value, text): (&RawValue, _) = (parse(arguments[0].text()?)?, arguments[1].text()?);
    let is_text = |it: &RawValue| parse::<String>(it.get()).is_ok_and(|it| it == text);
    Ok(Datum::Bool(match type_name(value) {
        "object" => members(value)?.contains_key(text),
        "array" => items(value)?.into_iter().any(is_text),
        _ => is_text(value),
    }))
}

fn contains(outer: &Datum, inner: &Datum) -> Result<Datum> {
    let (outer, inner): (&RawValue, &RawValue) = (parse(outer.text()?)?, parse(inner.text()?)?);
    // Only at the top does an array contain a scalar.
    let is_scalar = !["object", "array"].contains(&type_name(inner));
    Ok(Datum::Bool(match type_name(outer) {
        "array" if is_scalar => any_includes(&items(outer)?, inner, 0)?,
        _ => includes(outer, inner, 0)?,
    }))
}

fn any_includes(all: &[&RawValue], inner: &RawValue, depth: usize) -> Result<bool> {
    for outer in all {
        if includes(outer, inner, depth + 1)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn includes(outer: &RawValue, inner: &RawValue, depth: usize) -> Result<bool> {
    match (type_name(outer), type_name(inner)) {
        _ if depth > jsonb::DEPTH_MAX => Err(invalid("the jsonb has too many levels")),
        (a, b) if a != b => Ok(false),
        ("object", _) => {
            let own = members(outer)?;
            members(inner)?
                .into_iter()
                .try_fold(true, |all, (name, it)| {
                    Ok(all && any_includes(own.get(&name).copied().as_slice(), it, depth)?)
                })
        }
        ("array", _) => {
            let own = items(outer)?;
            let mut wanted = items(inner)?.into_iter();
            wanted.try_fold(true, |all, it| Ok(all && any_includes(&own, it, depth)?))
        }
        _ => {
            let key = |it: &RawValue| jsonb::key(it.get()).map_err(invalid);
            Ok(key(outer)? == key(inner)?)
        }
    }
}

fn quoted(text: String) -> String {
    serde_json::Value::String(text).to_string()
}

/// Returns the text of a value that is JSON already.
fn or_null(json: &Datum) -> Result<String> {
    Ok(if json.is_null() { "null" } else { json.text()? }.to_owned())
}

fn elements_as_json(array: &Datum) -> Result<Vec<String>> {
    let is_json = matches!(array, Datum::Other(it)
        if matches!(it.data_type(), DataType::List(element) if Class::of(element.data_type()) == Json));
    let convert = if is_json { or_null } else { to_json };
    array.elements()?.iter().map(convert).collect()
}

/// Converts a value that is not JSON.
fn to_json(value: &Datum) -> Result<String> {
    Ok(match value {
        Datum::Null => "null".to_owned(),
        Datum::Bool(it) => it.to_string(),
        Datum::Int(_) | Datum::Numeric(_) | Datum::Real(_) | Datum::Float(_) => {
            match value.to_text()? {
                finite if finite.ends_with(|it: char| it.is_ascii_digit()) => finite,
                other => quoted(other),
            }
        }
        Datum::Timestamp(_, zone) if value.infinity().is_none() => {
            let text = value.to_text()?.replacen(' ', "T", 1);
            let lacks_minutes = zone.is_some() && text[text.len() - 3..].starts_with(['+', '-']);
            quoted(text + if lacks_minutes { ":00" } else { "" })
        }
        Datum::Other(row) => match row.data_type() {
            DataType::List(_) => format!("[{}]", elements_as_json(value)?.join(",")),
            _ => crate::text::json(&**row, 0)?,
        },
        _ => quoted(value.to_text()?),
    })
}

fn array(arguments: &[Datum]) -> Result<Datum> {
    let all = arguments.iter().map(or_null).collect::<Result<Vec<_>>>()?;
    Ok(format!("[{}]", all.join(", ")).into())
}

fn object(arguments: &[Datum]) -> Result<Datum> {
    let member = |pair: &[Datum]| match pair {
        [Datum::Text(name), value] if !name.starts_with(['{', '[']) => {
            let name = match name.starts_with('"') {
                true => name.clone(),
                false => quoted(name.clone()),
            };
            Ok(format!("{name} : {}", or_null(value)?))
        }
        _ => Err(invalid(
            "a JSON object is built from pairs of a name and a value, and a name must be a scalar other than NULL",
        )),
    };
    let all = arguments
        .chunks(2)
        .map(member)
        .collect::<Result<Vec<_>>>()?;
    Ok(format!("{{{}}}", all.join(", ")).into())
}
