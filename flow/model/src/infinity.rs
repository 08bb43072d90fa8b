//! PostgreSQL's `infinity` and `-infinity`, as dates and timestamps.
//!
//! Each is the start of a day beyond the calendar. So they compare and convert like other values, and fit
//! into microseconds of 64 bits.

use crate::time::DAY_MS;
use crate::{DataType, Value};

/// The day of `infinity`, counted from 1970.
pub const DAYS: i64 = 100_000_000;

/// Returns the day that a text names, if it is infinite.
pub fn parse(text: &str) -> Option<i64> {
    [DAYS, -DAYS]
        .into_iter()
        .find(|it| name(*it).is_some_and(|it| it.eq_ignore_ascii_case(text)))
}

/// Returns the text of a day, if it is infinite.
#[inline]
pub fn name(days: i64) -> Option<&'static str> {
    (days.unsigned_abs() == DAYS.unsigned_abs()).then_some(if days > 0 {
        "infinity"
    } else {
        "-infinity"
    })
}

/// Returns the day of a value, if that is an infinite date or timestamp.
#[inline]
pub fn of(value: &Value, data_type: &DataType) -> Option<i64> {
    match (value, data_type) {
        (Value::Int(days), DataType::Date) => name(*days).map(|_| *days),
        (Value::Timestamp(time), _)
            if time.millis.unsigned_abs() == (DAYS * DAY_MS).unsigned_abs() =>
        {
            Some(time.days())
        }
        _ => None,
    }
}

/// Returns an infinite day as a value of a type, if that has one.
pub fn to_value(days: i64, data_type: &DataType) -> Option<Value> {
    match data_type {
        DataType::Date => Some(Value::Int(days)),
        DataType::Timestamp(_) | DataType::TimestampLtz(_) => Some(Value::millis(days * DAY_MS)),
        _ => None,
    }
}
