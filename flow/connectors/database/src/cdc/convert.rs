//! A database's values as the types that a table declares, with Flink CDC's conversions. Where
//! that would cut a number or make it NULL, there is no result.

use flow_model::decimal::{self, Notation};
use flow_model::time::{self, DAY_MS, Fraction};
use flow_model::{DataType, Timestamp, Value, Zone, number};

use crate::capture::Kind;

pub(super) fn is_supported(data_type: &DataType) -> bool {
    match data_type {
        DataType::Array(element) => is_supported(element),
        DataType::Null
        | DataType::IntervalMonths
        | DataType::IntervalMillis
        | DataType::Map(..)
        | DataType::Multiset(_)
        | DataType::Row(_) => false,
        _ => true,
    }
}

/// `zone` is that in which an instant becomes a local time.
pub(super) fn convert(
    value: Value,
    kind: Kind,
    to: &DataType,
    zone: Option<Zone>,
) -> Option<Value> {
    match (value, kind, to) {
        (value @ Value::Null, ..)
        | (value @ Value::String(_), _, DataType::String)
        | (value @ Value::Bytes(_), _, DataType::Bytes)
        | (value @ Value::Bool(_), _, DataType::Boolean)
        | (value @ Value::Double(_), _, DataType::Double)
        | (value @ Value::Int(_), Kind::Date, DataType::Date) => Some(value),

        (Value::Int(micros), Kind::Time(_), DataType::Time(_)) => (0..DAY_MS * 1000)
            .contains(&micros)
            .then_some(Value::Int(micros / 1000)),
        (Value::Int(micros), Kind::Time(..=3), _) => from_integer(micros / 1000, to),
        (Value::Int(days), Kind::Date, DataType::Timestamp(_)) => {
            Some(Value::millis(days * DAY_MS))
        }
        (Value::Int(value), ..) => from_integer(value, to),
        (Value::Timestamp(value), ..) => from_timestamp(value, kind, to, zone),
        (Value::Bool(value), _, DataType::String) => Some(Value::string(value.to_string())),
        (Value::Bool(value), ..) => from_integer(value.into(), to),

        (Value::Decimal(digits), Kind::Decimal(scale), _) => from_decimal((digits, scale), to),
        (Value::Decimal(digits), ..) => from_decimal((digits, 0), to),
        (Value::Double(value), _, DataType::Float) => Some(Value::Double((value as f32).into())),
        (Value::Double(value), ..) => {
            let own = if kind == Kind::Float {
                DataType::Float
            } else {
                DataType::Double
            };
            via_text(to, |out| number::write_double(out, value, &own))
        }

        (Value::String(labels), Kind::Set, DataType::Array(element)) => {
            let labels = labels.split(',').map(|label| from_text(label, element));
            labels.collect::<Option<_>>().map(Value::List)
        }
        (Value::String(text), _, DataType::Array(_)) => {
            from_array(flow_cdc::parse_array(&text)?, to)
        }
        (Value::String(text), ..) => from_text(&text, to),
        (Value::Bytes(bytes), _, DataType::String) => {
            str::from_utf8(&bytes).ok().map(Value::string)
        }
        (Value::Bytes(_) | Value::List(_) | Value::Map(_), ..) => None,
    }
}

fn from_integer(value: i64, to: &DataType) -> Option<Value> {
    let fits = match to {
        DataType::BigInt => true,
        DataType::Int => i32::try_from(value).is_ok(),
        DataType::SmallInt => i16::try_from(value).is_ok(),
        DataType::TinyInt => i8::try_from(value).is_ok(),
        DataType::Boolean => return Some(Value::Bool(value == 1)),
        _ => return from_decimal((value.into(), 0), to),
    };
    fits.then_some(Value::Int(value))
}

fn from_decimal(value: decimal::Scaled, to: &DataType) -> Option<Value> {
    match to {
        DataType::Decimal(precision, scale) => {
            decimal::rescale(value, (*precision, *scale)).map(Value::Decimal)
        }
        _ => via_text(to, |out| decimal::write(out, value, Notation::Plain)),
    }
}

fn from_timestamp(
    value: Timestamp,
    kind: Kind,
    to: &DataType,
    zone: Option<Zone>,
) -> Option<Value> {
    // Flink keeps the milliseconds whatever the declared precision.
    let cut = |value: Timestamp, precision: &u8| {
        Some(Value::Timestamp(value.truncate(3.max(*precision))))
    };
    match (kind, to) {
        (Kind::Instant, DataType::TimestampLtz(precision))
        | (Kind::DateTime(_), DataType::Timestamp(precision)) => cut(value, precision),
        (Kind::Instant, DataType::Timestamp(precision)) => cut(zone?.to_local(value), precision),
        (_, DataType::TimestampLtz(precision)) => cut(zone?.to_instant(value), precision),
        (Kind::Instant, _) => via_text(to, |out| {
            time::write_timestamp(out, value, b'T', Fraction::AtLeast(0));
            out.push(b'Z');
        }),
        (_, DataType::Date) => Some(Value::Int(value.days())),
        (Kind::DateTime(..=3), _) => from_integer(value.millis, to),
        _ => from_integer(value.millis * 1000 + i64::from(value.nanos / 1000), to),
    }
}

fn via_text(to: &DataType, write: impl FnOnce(&mut Vec<u8>)) -> Option<Value> {
    let mut text = Vec::new();
    write(&mut text);
    from_text(str::from_utf8(&text).ok()?, to)
}

fn from_text(text: &str, to: &DataType) -> Option<Value> {
    Some(match to {
        DataType::String => Value::string(text),
        DataType::Bytes => Value::Bytes(text.as_bytes().into()),
        DataType::Boolean => Value::Bool(text.eq_ignore_ascii_case("true")),
        DataType::TinyInt | DataType::SmallInt | DataType::Int | DataType::BigInt => {
            let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
            let is_whole = fraction.bytes().all(|digit| digit == b'0');
            from_integer(whole.parse().ok().filter(|_| is_whole)?, to)?
        }
        DataType::Float | DataType::Double => Value::Double(number::parse_double(text, to)?),
        DataType::Decimal(precision, scale) => {
            Value::Decimal(decimal::parse(text, (*precision, *scale))??)
        }
        DataType::Date => Value::Int(time::parse_date(text.as_bytes())?),
        DataType::Time(_) => {
            Value::Int(time::parse_time(text.trim_end_matches('Z').as_bytes())?.millis)
        }
        DataType::Timestamp(precision) | DataType::TimestampLtz(precision) => {
            let local = matches!(to, DataType::Timestamp(_)).then_some(text);
            let text = text.strip_suffix("+00").or(local)?.as_bytes();
            Value::Timestamp(time::parse_timestamp(text, b' ')?.truncate(*precision))
        }
        _ => return None,
    })
}

fn from_array(value: flow_cdc::Value<'_>, to: &DataType) -> Option<Value> {
    use flow_cdc::Value::{List, Null, Text};
    match (value, to) {
        (Null, _) => Some(Value::Null),
        (List(items), DataType::Array(element)) => {
            let items = items.into_iter().map(|item| from_array(item, element));
            items.collect::<Option<_>>().map(Value::List)
        }
        (Text(text), DataType::Boolean) if text == "t" => Some(Value::Bool(true)),
        (Text(text), DataType::Bytes) => Some(Value::Bytes(flow_cdc::parse_bytes(&text)?.into())),
        (Text(text), _) => from_text(&text, to),
        _ => None,
    }
}
