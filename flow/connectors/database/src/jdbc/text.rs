//! Values in PostgreSQL's text forms, in a session whose time zone is UTC.

use flow_model::decimal::{self, Notation};
use flow_model::time::{self, Fraction};
use flow_model::{DataType, Timestamp, Value, number};

pub(super) fn is_supported(data_type: &DataType) -> bool {
    match data_type {
        DataType::Array(element) => {
            !matches!(**element, DataType::Array(_)) && is_supported(element)
        }
        DataType::Null
        | DataType::IntervalMonths
        | DataType::IntervalMillis
        | DataType::Map(..)
        | DataType::Multiset(_)
        | DataType::Row(_) => false,
        _ => true,
    }
}

/// Returns the text of a value, or `None` for NULL.
pub(super) fn write(value: &Value, data_type: &DataType) -> Option<String> {
    let (mut out, fraction) = (Vec::new(), Fraction::Groups);
    match (value, data_type) {
        (Value::Null, _) => return None,
        (Value::Bool(value), _) => return Some(value.to_string()),
        (Value::String(text), _) => return Some(text.to_string()),
        (Value::Int(days), DataType::Date) => time::write_date(&mut out, *days),
        (Value::Int(ms), DataType::Time(_)) => {
            time::write_time(&mut out, Timestamp::from_millis(*ms), fraction)
        }
        (Value::Int(value), _) => number::write_int(&mut out, *value),
        (Value::Double(value), _) => number::write_double(&mut out, *value, data_type),
        (Value::Decimal(digits), _) => {
            decimal::write(&mut out, (*digits, data_type.scale()), Notation::Plain)
        }
        (Value::Timestamp(value), _) => time::write_timestamp(&mut out, *value, b' ', fraction),
        (Value::Bytes(bytes), _) => {
            let digits = hex::encode(&bytes[..]);
            return Some(format!("\\x{digits}"));
        }
        (Value::List(elements), DataType::Array(element_type)) => {
            let quoted =
                |text: String| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
            let element = |value| write(value, element_type).map_or("NULL".to_owned(), quoted);
            let elements: Vec<_> = elements.iter().map(element).collect();
            return Some(format!("{{{}}}", elements.join(",")));
        }
        (Value::List(_) | Value::Map(_), _) => unreachable!("the table's types are supported"),
    }
    Some(String::from_utf8_lossy(&out).into_owned())
}

/// Parses a value of a type that is not an array. Returns `None` if the text is invalid.
pub(super) fn read(text: &str, data_type: &DataType) -> Option<Value> {
    Some(match data_type {
        DataType::Boolean => Value::Bool(text.parse().ok()?),
        DataType::Float | DataType::Double => Value::Double(number::parse_double(text, data_type)?),
        DataType::Decimal(precision, scale) => {
            Value::Decimal(decimal::parse(text, (*precision, *scale))??)
        }
        DataType::String => Value::string(text),
        DataType::Bytes => {
            let pairs = text.strip_prefix("\\x")?.as_bytes().chunks(2);
            let bytes = pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok());
            Value::Bytes(bytes.collect::<Option<_>>()?)
        }
        DataType::Date => Value::Int(time::parse_date(text.as_bytes())?),
        DataType::Time(_) => Value::Int(time::parse_time(text.as_bytes())?.millis),
        DataType::Timestamp(precision) | DataType::TimestampLtz(precision) => {
            let local = text.strip_suffix("+00").unwrap_or(text).as_bytes();
            Value::Timestamp(time::parse_timestamp(local, b' ')?.truncate(*precision))
        }
        _ => Value::Int(number::parse_int(text, data_type)?),
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn values_have_the_text_of_postgres() {
        for (value, data_type, text) in [
            (Value::Int(-1), DataType::Date, "1969-12-31"),
            (Value::Decimal(-5), DataType::Decimal(6, 2), "-0.05"),
            (Value::Bytes([0, 255].into()), DataType::Bytes, r"\x00ff"),
            (
                Value::millis(1500),
                DataType::Timestamp(3),
                "1970-01-01 00:00:01.500",
            ),
        ] {
            assert_eq!(write(&value, &data_type).as_deref(), Some(text));
            assert_eq!(read(text, &data_type), Some(value));
        }
    }
}
