//! Casts to and from STRING.

use flow_model::decimal::{self, Notation};
use flow_model::time::{self, DAY_MS, Fraction};
use flow_model::{DataType as T, Timestamp, Value, Zone, number};

use crate::cast::{from_local, to_local};

pub(crate) fn utf8(bytes: &[u8]) -> Value {
    // The lossy conversion is slower, even for valid text.
    str::from_utf8(bytes).map_or_else(
        |_| Value::string(String::from_utf8_lossy(bytes)),
        Value::string,
    )
}

pub(crate) fn to_text(value: &Value, data_type: &T, zone: Zone) -> Value {
    let mut out = Vec::with_capacity(32);
    write(&mut out, value, data_type, zone, &Style::CURRENT);
    utf8(&out)
}

pub(crate) fn to_legacy_text(value: &Value, data_type: &T, zone: Zone) -> Value {
    let mut out = Vec::with_capacity(32);
    write(&mut out, value, data_type, zone, &Style::LEGACY);
    utf8(&out)
}

/// What Flink 1.15 changed in the text of a value.
struct Style {
    null: &'static [u8],
    /// The texts of false and true.
    booleans: [&'static [u8]; 2],
    field_separator: &'static [u8],
}

impl Style {
    const CURRENT: Self = Self {
        null: b"NULL",
        booleans: [b"FALSE", b"TRUE"],
        field_separator: b", ",
    };
    const LEGACY: Self = Self {
        null: b"null",
        booleans: [b"false", b"true"],
        field_separator: b",",
    };
}

fn write(out: &mut Vec<u8>, value: &Value, data_type: &T, zone: Zone, style: &Style) {
    let sign = if value.as_int() < 0 { '-' } else { '+' };
    match (value, data_type) {
        (Value::Null, _) => out.extend_from_slice(style.null),
        (Value::Bool(flag), _) => out.extend_from_slice(style.booleans[usize::from(*flag)]),
        (Value::Int(days), T::Date) => time::write_date(out, *days),
        (Value::Int(millis), T::Time(_)) => time::write_time(
            out,
            Timestamp::from_millis(*millis).truncate(0),
            Fraction::AtLeast(0),
        ),
        (Value::Int(months), T::IntervalMonths) => {
            out.extend(format!("{sign}{}-{:02}", (months / 12).abs(), (months % 12).abs()).bytes())
        }
        (Value::Int(millis), T::IntervalMillis) => {
            out.extend(format!("{sign}{} ", (millis / DAY_MS).abs()).bytes());
            time::write_time(
                out,
                Timestamp::from_millis((millis % DAY_MS).abs()),
                Fraction::AtLeast(3),
            );
        }
        (Value::Int(value), _) => number::write_int(out, *value),
        (Value::Double(value), _) => number::write_double(out, *value, data_type),
        (Value::Decimal(digits), _) => {
            decimal::write(out, (*digits, data_type.scale()), Notation::Plain)
        }
        (_, T::Timestamp(precision) | T::TimestampLtz(precision)) => time::write_timestamp(
            out,
            to_local(value, data_type, zone),
            b' ',
            Fraction::AtLeast(*precision),
        ),
        (Value::List(values), T::Array(element)) => {
            enclose(out, *b"[]", b", ", values.len(), &|out, at| {
                write(out, &values[at], element, zone, style)
            })
        }
        (Value::List(values), T::Row(fields)) => enclose(
            out,
            *b"()",
            style.field_separator,
            values.len(),
            &|out, at| write(out, &values[at], &fields[at].data_type, zone, style),
        ),
        (Value::Map(entries), _) => {
            let (key, value) = data_type
                .entry()
                .expect("a value has the type of its expression");
            enclose(out, *b"{}", b", ", entries.len(), &|out, at| {
                write(out, &entries[at].0, key, zone, style);
                out.push(b'=');
                write(out, &entries[at].1, value, zone, style);
            });
        }
        _ => out.extend_from_slice(value.as_bytes()),
    }
}

fn enclose(
    out: &mut Vec<u8>,
    [open, close]: [u8; 2],
    separator: &[u8],
    count: usize,
    item: &dyn Fn(&mut Vec<u8>, usize),
) {
    out.push(open);
    for at in 0..count {
        out.extend_from_slice(if at == 0 { b"" } else { separator });
        item(out, at);
    }
    out.push(close);
}

/// `None` if the text is not a value of the type.
pub(crate) fn parse(text: &str, to: &T, zone: Zone) -> Option<Value> {
    let trimmed = text.trim();
    Some(match to {
        T::Bytes => Value::Bytes(text.as_bytes().into()),
        T::Boolean => match text.to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" | "1" => true.into(),
            "false" | "f" | "no" | "n" | "0" => false.into(),
            _ => return None,
        },
        T::Float | T::Double => number::parse_double(text, to)?.into(),
        T::Decimal(precision, scale) => decimal::parse(trimmed, (*precision, *scale))?.into(),
        T::Date => parse_date(trimmed)?.into(),
        T::Time(_) => from_local(parse_time(trimmed)?, to, zone),
        T::Timestamp(_) | T::TimestampLtz(_) => from_local(parse_timestamp(text)?, to, zone),
        _ => match trimmed.split_once('.') {
            None => number::parse_int(trimmed, to)?.into(),
            Some((_, fraction)) if !fraction.bytes().all(|digit| digit.is_ascii_digit()) => {
                return None;
            }
            Some(("" | "+" | "-", _)) => Value::Int(0),
            Some((whole, _)) => number::parse_int(whole, to)?.into(),
        },
    })
}

/// Up to three numbers; the missing ones are `default`.
fn numbers(text: &str, separator: char, default: u32) -> Option<[u32; 3]> {
    let mut parts = text.splitn(3, separator);
    let mut next = || {
        parts.next().map_or(Some(default), |part| {
            part.parse().ok().filter(|number| *number < 10_000)
        })
    };
    Some([next()?, next()?, next()?])
}

/// `year[-month[-day]]`, ignoring what follows a space.
pub(crate) fn parse_date(text: &str) -> Option<i64> {
    let [year, month, day] = numbers(text.split(' ').next()?, '-', 1)?;
    time::days_of(year as i32, month, day)
}

fn parse_time(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let [hour, minute, second] = numbers(whole, ':', 0)?;
    time::parse_time(format!("{hour:02}:{minute:02}:{second:02}.{fraction}").as_bytes())
}

/// A date with an optional time. A day beyond the end of its month becomes the last one, as in
/// Java.
pub(crate) fn parse_timestamp(text: &str) -> Option<Timestamp> {
    let (date, clock) = text.split_once(' ').unwrap_or((text, "0:0:0"));
    if clock.matches(':').count() != 2 || date.find('-') != Some(4) {
        return None;
    }
    time::parse_timestamp(text.as_bytes(), b' ').or_else(|| {
        let [year, month, day] = numbers(date, '-', 0)?;
        Some(parse_time(clock)?.plus(clamped_date(year as i32, month, day)? * DAY_MS))
    })
}

pub(crate) fn clamped_date(year: i32, month: u32, day: u32) -> Option<i64> {
    (1..=day)
        .rev()
        .take_while(|day| *day <= 31)
        .find_map(|day| time::days_of(year, month, day))
}
