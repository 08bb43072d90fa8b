//! The operators `->`, `->>`, `#>` and `#>>`. Their left operand can also be a row, a map or text.

use std::collections::BTreeMap;

use flow_model::jsonb::{self, DEPTH_MAX};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::call::{Overload, Returns, TEXT, overload};
use super::datum::Datum;
use super::invalid;
use super::numeric::Numeric;
use super::text_types::TextType;
use super::type_rules::Class::{Int, Json, Other, Text};
use super::type_rules::is_jsonb;
use crate::Result;

/// Gives the text from which a `jsonb` is cast, so that `"25"` is a number too.
pub(super) const SCALAR: &str = "dialect_jsonb_scalar";

const JSON: Returns = |it| match is_jsonb(&it.types[0]) {
    true => TextType::Jsonb.data_type(),
    false => TextType::Json.data_type(),
};

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload("->", &[Other, Text], JSON, element),
    overload("->", &[Other, Int], JSON, element),
    overload("->>", &[Other, Text], TEXT, |a| unquoted(element(a)?)),
    overload("->>", &[Other, Int], TEXT, |a| unquoted(element(a)?)),
    overload("#>", &[Other, Other], JSON, at_path),
    overload("#>>", &[Other, Other], TEXT, |a| unquoted(at_path(a)?)),
    overload("dialect_jsonb->", &[Other, Int], JSON, jsonb_element),
    overload("dialect_jsonb->>", &[Other, Int], TEXT, |a| unquoted(jsonb_element(a)?)),
    overload(SCALAR, &[Json], TEXT, |a| unquoted(a[0].clone())),
    overload("dialect_comparable", &[Json], TEXT, |a| Ok(jsonb::key(a[0].text()?).map_err(invalid)?.into())),
];

pub(super) fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T> {
    serde_json::from_str(json)
        .map_err(|cause| invalid(format!("invalid input syntax for type json: {cause}")))
}

/// Of members with one name, the last counts.
pub(super) fn members(object: &RawValue) -> Result<BTreeMap<String, &RawValue>> {
    parse(object.get())
}

/// The member of an object or the element of an array, which a negative index counts from the end.
fn child<'a>(
    parent: &'a RawValue,
    name: Option<&str>,
    index: Option<i128>,
) -> Result<Option<&'a RawValue>> {
    Ok(match (parent.get().as_bytes()[0], name, index) {
        (b'{', Some(name), _) => members(parent)?.remove(name),
        (b'[', _, Some(index)) => {
            let elements: Vec<&RawValue> = parse(parent.get())?;
            let index = if index < 0 {
                index + elements.len() as i128
            } else {
                index
            };
            usize::try_from(index)
                .ok()
                .and_then(|at| elements.get(at).copied())
        }
        _ => None,
    })
}

fn element(arguments: &[Datum]) -> Result<Datum> {
    let (json, step) = (arguments[0].to_text()?, &arguments[1]);
    let found = child(parse(&json)?, step.text().ok(), step.int().ok())?;
    Ok(found.map_or(Datum::Null, |it| it.get().into()))
}

/// In `jsonb`, a scalar is also an array of itself.
fn jsonb_element(arguments: &[Datum]) -> Result<Datum> {
    let is_scalar = !arguments[0].text()?.starts_with(['{', '[']);
    match arguments[1].int()? {
        -1 | 0 if is_scalar => Ok(arguments[0].clone()),
        _ => element(arguments),
    }
}

fn at_path(arguments: &[Datum]) -> Result<Datum> {
    let json = arguments[0].to_text()?;
    let mut value: &RawValue = parse(&json)?;
    for step in arguments[1].elements()? {
        if step.is_null() {
            return Ok(Datum::Null);
        }
        let name = step.text()?;
        match child(value, Some(name), name.trim_start().parse().ok())? {
            Some(next) => value = next,
            None => return Ok(Datum::Null),
        }
    }
    Ok(value.get().into())
}

pub(super) fn unquoted(value: Datum) -> Result<Datum> {
    Ok(match &value {
        Datum::Text(json) if json == "null" => Datum::Null,
        Datum::Text(json) if json.starts_with('"') => parse::<String>(json)?.into(),
        _ => value,
    })
}

/// The text of a value as `jsonb`, in which shorter names come first.
fn normalized(value: &RawValue, depth: usize) -> Result<String> {
    let quoted = |text: String| serde_json::Value::String(text).to_string();
    Ok(match value.get().as_bytes()[0] {
        _ if depth > DEPTH_MAX => {
            return Err(invalid(format!(
                "the jsonb has more than {DEPTH_MAX} levels"
            )));
        }
        b'{' => {
            let mut members = Vec::from_iter(members(value)?);
            members.sort_by_key(|(name, _)| name.len());
            let texts = members.into_iter().map(|(name, member)| {
                Ok(format!(
                    "{}: {}",
                    quoted(name),
                    normalized(member, depth + 1)?
                ))
            });
            format!("{{{}}}", texts.collect::<Result<Vec<_>>>()?.join(", "))
        }
        b'[' => {
            let elements: Vec<&RawValue> = parse(value.get())?;
            let texts = elements.into_iter().map(|it| normalized(it, depth + 1));
            format!("[{}]", texts.collect::<Result<Vec<_>>>()?.join(", "))
        }
        b'"' => quoted(parse(value.get())?),
        b'-' | b'0'..=b'9' => Numeric::parse(value.get())?.to_string(),
        _ => value.get().to_owned(),
    })
}

pub(super) fn as_jsonb(json: &str) -> Result<String> {
    normalized(parse(json)?, 0)
}
