//! The text form of scalar values, which JSON and CSV share.

use base64::prelude::{BASE64_STANDARD, Engine};
use flow_model::decimal::{self, Notation};
use flow_model::time::{self, Fraction};
use flow_model::{DataType, Timestamp, Value, number};

use crate::RecordError;

/// `separator` stands between date and time.
#[inline]
pub(crate) fn parse(text: &str, data_type: &DataType, separator: u8) -> Option<Value> {
    let bytes = text.as_bytes();
    Some(match data_type {
        DataType::String => text.into(),
        DataType::Boolean => boolean(text.trim())?.into(),
        DataType::Float | DataType::Double => number::parse_double(text, data_type)?.into(),
        DataType::Decimal(precision, scale) => {
            decimal::parse(text.trim(), (*precision, *scale))?.map(Value::Decimal)?
        }
        DataType::Bytes => Value::Bytes(BASE64_STANDARD.decode(text).ok()?.into()),
        DataType::Date => time::parse_date(bytes)?.into(),
        // Flink 2.2 ignores the declared precision of TIME.
        DataType::Time(_) => time::parse_time(bytes)?.truncate(0).millis.into(),
        DataType::Timestamp(precision) => timestamp(bytes, separator, *precision)?,
        DataType::TimestampLtz(precision) => {
            timestamp(bytes.strip_suffix(b"Z")?, separator, *precision)?
        }
        DataType::Null => Value::Null,
        _ if data_type.is_integer() || data_type.is_interval() => {
            number::parse_int(text, data_type)?.into()
        }
        _ => return None,
    })
}

/// Parses an infinite date or timestamp of PostgreSQL.
pub(crate) fn infinite(text: &str, data_type: &DataType) -> Option<Value> {
    flow_model::infinity::to_value(flow_model::infinity::parse(text)?, data_type)
}

/// The spellings of PostgreSQL. Flink reads everything but `true` as false.
fn boolean(text: &str) -> Option<bool> {
    let is_among = |words: [&str; 6]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_among(["true", "t", "1", "yes", "y", "on"]) {
        return Some(true);
    }
    is_among(["false", "f", "0", "no", "n", "off"]).then_some(false)
}

/// Flink stores milliseconds up to precision 3 and nanoseconds above, whatever the precision says.
#[inline]
fn timestamp(text: &[u8], separator: u8, precision: u8) -> Option<Value> {
    let value = time::parse_timestamp(text, separator)?;
    Some(if precision <= 3 {
        Value::millis(value.millis)
    } else {
        value.into()
    })
}

#[cold]
pub(crate) fn invalid(text: &str, data_type: &DataType, separator: u8) -> RecordError {
    let separator = char::from(separator);
    let expected = match data_type {
        DataType::Boolean => "; expected true or false".to_owned(),
        DataType::Decimal(precision, scale)
            if decimal::parse(text.trim(), (*precision, *scale)).is_some() =>
        {
            "; it has too many digits".to_owned()
        }
        DataType::Date => "; expected 2024-01-31".to_owned(),
        DataType::Timestamp(_) => format!("; expected 2024-01-31{separator}10:00:05.123"),
        DataType::TimestampLtz(_) => format!("; expected 2024-01-31{separator}10:00:05.123Z"),
        _ => String::new(),
    };
    RecordError::new(format!(
        "{:?} is not a valid {data_type}{expected}",
        &text[..text.floor_char_boundary(60)]
    ))
}

/// Writes without quotes or escapes.
#[inline]
pub(crate) fn write(
    out: &mut Vec<u8>,
    value: &Value,
    data_type: &DataType,
    separator: u8,
    notation: Notation,
) {
    match (value, data_type) {
        (Value::Int(days), DataType::Date) => time::write_date(out, *days),
        (Value::Int(millis), DataType::Time(_)) => {
            time::write_time(out, Timestamp::from_millis(*millis), Fraction::AtLeast(0))
        }
        (Value::Int(value), _) => number::write_int(out, *value),
        (Value::Bool(value), _) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
        (Value::Double(value), _) => number::write_double(out, *value, data_type),
        (Value::Decimal(digits), _) => decimal::write(out, (*digits, data_type.scale()), notation),
        (Value::Timestamp(value), _) => {
            time::write_timestamp(out, *value, separator, Fraction::AtLeast(0));
            if matches!(data_type, DataType::TimestampLtz(_))
                && flow_model::infinity::name(value.days()).is_none()
            {
                out.push(b'Z');
            }
        }
        (Value::Bytes(bytes), _) => out.extend_from_slice(BASE64_STANDARD.encode(bytes).as_bytes()),
        (Value::String(text), _) => out.extend_from_slice(text.as_bytes()),
        (Value::Null | Value::List(_) | Value::Map(_), _) => {
            unreachable!("each format writes these itself")
        }
    }
}
