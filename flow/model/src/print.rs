//! Rows as Flink's `print` connector shows them.

use crate::decimal::{self, Notation};
use crate::number::{write_double, write_int};
use crate::time::{Fraction, write_date, write_time};
use crate::{DataType, Row, Timestamp, Value};

/// Writes `+I[1, text, null]`, without a line end.
pub fn print_row<'a>(
    out: &mut Vec<u8>,
    row: &'a Row,
    types: impl IntoIterator<Item = &'a DataType>,
) {
    out.extend_from_slice(row.kind.symbol().as_bytes());
    list(out, b"[]", row.values.iter().zip(types), print);
}

/// Writes one value as it is in a row.
pub fn print_value(out: &mut Vec<u8>, value: &Value, data_type: &DataType) {
    print(out, (value, data_type));
}

fn list<T>(
    out: &mut Vec<u8>,
    brackets: &[u8; 2],
    items: impl Iterator<Item = T>,
    write: impl Fn(&mut Vec<u8>, T),
) {
    out.push(brackets[0]);
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.extend_from_slice(b", ");
        }
        write(out, item);
    }
    out.push(brackets[1]);
}

fn local_time(out: &mut Vec<u8>, time: Timestamp) {
    write_time(out, time, Fraction::Groups);
    if out.ends_with(b":00") {
        out.truncate(out.len() - 3);
    }
}

/// ISO 8601, as in `PT1H30M`.
fn duration(out: &mut Vec<u8>, millis: i64) {
    out.extend_from_slice(b"PT");
    for (count, unit) in [(millis / 3_600_000, b'H'), (millis / 60_000 % 60, b'M')] {
        if count != 0 {
            write_int(out, count);
            out.push(unit);
        }
    }
    if millis == 0 || millis % 60_000 != 0 {
        out.extend(format!("{}S", (millis % 60_000) as f64 / 1e3).bytes());
    }
}

fn print(out: &mut Vec<u8>, (value, data_type): (&Value, &DataType)) {
    match (value, data_type) {
        (Value::Null, _) => out.extend_from_slice(b"null"),
        (Value::Bool(value), _) => out.extend(value.to_string().bytes()),
        (Value::Int(days), DataType::Date) => write_date(out, *days),
        (Value::Int(millis), DataType::Time(_)) => local_time(out, Timestamp::from_millis(*millis)),
        (Value::Int(0), DataType::IntervalMonths) => out.extend_from_slice(b"P0D"),
        (Value::Int(months), DataType::IntervalMonths) => out.extend(format!("P{months}M").bytes()),
        (Value::Int(millis), DataType::IntervalMillis) => duration(out, *millis),
        (Value::Int(value), _) => write_int(out, *value),
        (Value::Double(value), _) => write_double(out, *value, data_type),
        (Value::Decimal(digits), _) => {
            decimal::write(out, (*digits, data_type.scale()), Notation::Java)
        }
        (Value::Timestamp(value), _) => {
            write_date(out, value.days());
            out.push(b'T');
            if matches!(data_type, DataType::TimestampLtz(_)) {
                write_time(out, *value, Fraction::Groups);
                out.push(b'Z');
            } else {
                local_time(out, *value);
            }
        }
        (Value::String(text), _) => out.extend_from_slice(text.as_bytes()),
        (Value::Bytes(bytes), _) => list(
            out,
            b"[]",
            bytes.iter().map(|byte| i64::from(*byte as i8)),
            write_int,
        ),
        (Value::List(values), DataType::Row(fields)) => print_row(
            out,
            &Row::insert(values.to_vec()),
            fields.iter().map(|field| &field.data_type),
        ),
        (Value::List(values), DataType::Array(element)) => list(
            out,
            b"[]",
            values.iter().map(|value| (value, &**element)),
            print,
        ),
        (Value::List(_) | Value::Map(_), _) => {
            let types = data_type
                .entry()
                .expect("a value has the type of its column");
            let mut entries = value.as_map().to_vec();
            crate::value::sort_as_hash_map(&mut entries, Value::java_hash, None);
            list(out, b"{}", entries.iter(), |out, (key, value)| {
                print(out, (key, types.0));
                out.push(b'=');
                print(out, (value, types.1));
            });
        }
    }
}
