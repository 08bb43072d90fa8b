//! Refuses the JSON that Protobuf's parser would accept with a loss: a field under both of its
//! names, and a number that its field cannot hold. The parser reports all other faults.

use std::collections::BTreeSet;

use protox::prost_reflect::{Kind, MessageDescriptor};

use crate::error::Checked;
use crate::float;
use crate::json::Json;

/// From here on a double has no fraction, so the parser would take any number for an integer.
const WHOLE_DOUBLE_MIN: f64 = 4_503_599_627_370_496.0;

/// Checks a value, or each item of a list. It quotes each `float`, because the parser would round
/// a number twice, and refuse the largest one.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the parser checks the other types"
)]
pub(super) fn prepare(value: &mut Json, kind: &Kind) -> Checked {
    let text = match (&mut *value, kind) {
        (Json::Array(items), _) => return items.iter_mut().try_for_each(|it| prepare(it, kind)),
        (value, Kind::Message(descriptor)) => return message(value, descriptor),
        (Json::Number(text) | Json::String(text), _) => text,
        _ => return Ok(()),
    };
    let is_name = !text.contains(|it: char| it.is_ascii_digit());
    let is_small = || {
        text.parse::<f64>()
            .is_ok_and(|it| it.abs() < WHOLE_DOUBLE_MIN)
    };
    let (name, fits) = match kind {
        Kind::Float => ("float", is_name || float::parse::<f32>(text).is_some()),
        Kind::Double => ("double", is_name || float::parse::<f64>(text).is_some()),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
            ("int64", text.parse::<i64>().is_ok() || is_small())
        }
        Kind::Uint64 | Kind::Fixed64 => ("uint64", text.parse::<u64>().is_ok() || is_small()),
        _ => return Ok(()),
    };
    if !fits {
        return Err(format!("the type {name} cannot hold {text:.60}"));
    }
    if matches!(kind, Kind::Float) {
        *value = Json::String(std::mem::take(text));
    }
    Ok(())
}

fn message(value: &mut Json, descriptor: &MessageDescriptor) -> Checked {
    match descriptor.full_name().strip_prefix("google.protobuf.") {
        Some("Struct" | "Value" | "ListValue") => return untyped(value),
        Some("Any") => {
            let url = value.get("@type").and_then(Json::str).unwrap_or_default();
            let name = url.rsplit('/').next().unwrap_or_default();
            let packed = descriptor.parent_pool().get_message_by_name(name);
            let packed = packed.filter(|packed| packed != descriptor);
            return packed.map_or(Ok(()), |packed| message(value, &packed));
        }
        Some(_) if value.object().is_none() => {
            let wrapped = descriptor.get_field_by_name("value").map(|it| it.kind());
            let scalar = wrapped.filter(|kind| kind.as_message().is_none());
            return scalar.map_or(Ok(()), |kind| prepare(value, &kind));
        }
        _ => {}
    }

    let Json::Object(members) = value else {
        return Ok(());
    };
    let mut numbers = BTreeSet::new();
    for (name, member) in members {
        let field = if descriptor.is_map_entry() {
            descriptor.map_entry_value_field()
        } else {
            let field = descriptor.get_field_by_json_name(name);
            match field.or_else(|| descriptor.get_field_by_name(name)) {
                Some(field) if numbers.insert(field.number()) => field,
                Some(_) => return Err(format!("the field '{name:.100}' is given twice")),
                None => continue,
            }
        };
        prepare(member, &field.kind()).map_err(|reason| format!("{name:.100}: {reason}"))?;
    }
    Ok(())
}

/// Every number in a `Struct` is a double.
fn untyped(value: &mut Json) -> Checked {
    match value {
        Json::Number(_) => prepare(value, &Kind::Double),
        Json::Array(items) => items.iter_mut().try_for_each(untyped),
        Json::Object(members) => members.values_mut().try_for_each(untyped),
        Json::Null | Json::Bool(_) | Json::String(_) => Ok(()),
    }
}
