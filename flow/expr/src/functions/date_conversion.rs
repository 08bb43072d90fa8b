//! The current time, and conversions between times, text and epoch numbers.

use std::sync::Arc;

use flow_model::{DataType as T, Timestamp, Value, Zone};

use super::Engines::{Both, Streams};
use super::Family;
use crate::call::Call;
use crate::call::Param::{Any, Double, Int, Number, Temporal, Text};
use crate::cast::{convert, to_local};
use crate::date_pattern::DatePattern;
use crate::text_form::{parse_date, parse_timestamp};
use crate::{Expr, Result};

pub(super) const FUNCTIONS: Family = &[
    (&["NOW", "CURRENT_TIMESTAMP"], Both, current_time),
    (
        &["PROCTIME", "CURRENT_ROW_TIMESTAMP"],
        Streams,
        current_time,
    ),
    (&["LOCALTIMESTAMP"], Both, |c| now(c, T::Timestamp(3))),
    (&["CURRENT_DATE"], Both, |c| now(c, T::Date)),
    (&["CURRENT_TIME", "LOCALTIME"], Both, |c| now(c, T::Time(0))),
    (&["CURRENT_WATERMARK"], Both, watermark),
    (&["DATE_FORMAT"], Both, date_format),
    (&["FROM_UNIXTIME"], Both, from_unixtime),
    (&["UNIX_TIMESTAMP"], Streams, unix_timestamp),
    (&["TO_DATE"], Both, to_date),
    (&["TO_TIMESTAMP"], Both, to_timestamp),
    (&["TO_TIMESTAMP_LTZ"], Streams, |c| {
        if c.type_of(0) == T::String || c.type_of(1) == T::String {
            instant_of_text(c)
        } else {
            instant_of_epoch(c)
        }
    }),
    (&["CONVERT_TZ"], Streams, convert_zone),
];

fn current_time(c: Call) -> Result<Expr> {
    c.takes(&[])?.lazy(T::TimestampLtz(3), |_, _, context| {
        Ok(Value::millis(context.now_ms))
    })
}

const DEFAULT_PATTERN: &str = "yyyy-MM-dd HH:mm:ss";
/// The years 0 to 9999.
const EPOCH_RANGE_MS: std::ops::Range<f64> = -62_167_219_200_000.0..253_402_300_800_000.0;

fn now(call: Call, result: T) -> Result<Expr> {
    call.takes(&[])?.lazy(result.clone(), move |_, _, context| {
        convert(
            &Value::millis(context.now_ms),
            &T::TimestampLtz(3),
            &result,
            context.zone,
        )
    })
}

fn watermark(call: Call) -> Result<Expr> {
    let result = call.type_of(0);
    call.require(result.is_timestamp())?;
    call.takes(&[Temporal])?.lazy(result, |_, _, context| {
        Ok((context.watermark != i64::MIN)
            .then(|| Value::millis(context.watermark))
            .into())
    })
}

fn date_format(call: Call) -> Result<Expr> {
    let input = call.type_of(0);
    call.require(input.is_temporal() || input == T::String)?;
    if let Some(Value::String(pattern)) = call.literal(1).filter(|_| input.is_timestamp()) {
        let pattern = Arc::new(DatePattern::new(pattern)?);
        let is_instant = matches!(input, T::TimestampLtz(_));
        return call
            .takes(&[Any, Text])?
            .lazy(T::String, move |args, row, context| {
                args[0].with(row, context, |time, context| {
                    let zone = if is_instant { context.zone } else { Zone::UTC };
                    Ok(match time {
                        Value::Timestamp(time)
                            if flow_model::infinity::name(time.days()).is_none() =>
                        {
                            context.recent_times.format(&pattern, *time, zone)
                        }
                        _ => Value::Null,
                    })
                })
            });
    }

    let pattern = call.pattern(
        1,
        "",
        if input == T::String {
            DatePattern::legacy
        } else {
            DatePattern::new
        },
    )?;
    let default = DatePattern::legacy(DEFAULT_PATTERN)?;
    call.takes(&[Any, Text])?
        .fallible(T::String, move |a, context| {
            pattern.with(a, |pattern| {
                Some(match input {
                    T::String => {
                        pattern.format(default.parse(a[0].as_str(), context.now_ms)?.0, Zone::UTC)
                    }
                    T::TimestampLtz(_) => pattern.format(a[0].as_timestamp(), context.zone),
                    _ => pattern.format(to_local(&a[0], &input, Zone::UTC), Zone::UTC),
                })
            })
        })
}

fn from_unixtime(call: Call) -> Result<Expr> {
    let mut call = call.takes_optional(&[Number], &[Text])?;
    call.convert(0, &T::BigInt)?;
    let pattern = call.pattern(1, DEFAULT_PATTERN, DatePattern::legacy)?;
    call.fallible(T::String, move |a, context| {
        pattern.with(a, |pattern| {
            pattern.format(
                Timestamp::from_millis(a[0].as_int().wrapping_mul(1_000)),
                context.zone,
            )
        })
    })
}

fn unix_timestamp(call: Call) -> Result<Expr> {
    let pattern = call.pattern(1, DEFAULT_PATTERN, DatePattern::legacy)?;
    call.takes_optional(&[], &[Text, Text])?
        .fallible(T::BigInt, move |a, context| {
            let Some(text) = a.first() else {
                return Ok(context.now_ms / 1_000);
            };
            let parsed = pattern.with(a, |pattern| pattern.parse(text.as_str(), context.now_ms))?;
            Ok(parsed.map_or(i64::MIN, |(local, zone)| {
                legacy_instant(zone.unwrap_or(context.zone), local).millis / 1_000
            }))
        })
}

fn to_date(call: Call) -> Result<Expr> {
    let pattern = call.pattern(1, "", DatePattern::legacy)?;
    call.takes_optional(&[Text], &[Text])?
        .fallible(T::Date, move |a, context| match a {
            [text] => Ok(parse_date(text.as_str())),
            _ => pattern.with(a, |pattern| {
                Some(pattern.parse(a[0].as_str(), context.now_ms)?.0.days())
            }),
        })
}

/// Text that does not match the pattern is tried in the standard form too.
fn local_time(pattern: &DatePattern, text: &str, now_ms: i64) -> Option<Timestamp> {
    pattern
        .parse(text, now_ms)
        .map(|(local, _)| local)
        .or_else(|| parse_timestamp(text.trim()))
        .map(|local| local.truncate(3))
}

fn to_timestamp(call: Call) -> Result<Expr> {
    let pattern = call.pattern(1, DEFAULT_PATTERN, DatePattern::new)?;
    call.takes_optional(&[Text], &[Text])?
        .fallible(T::Timestamp(3), move |a, context| {
            pattern.with(a, |pattern| {
                local_time(pattern, a[0].as_str(), context.now_ms)
            })
        })
}

fn instant_of_text(call: Call) -> Result<Expr> {
    let pattern = call.pattern(1, DEFAULT_PATTERN, DatePattern::new)?;
    let zone = call.pattern(2, "UTC", |name| {
        Zone::parse(name).ok_or_else(|| format!("unknown time zone '{name}'"))
    })?;
    call.takes_optional(&[Text], &[Text, Text])?
        .fallible(T::TimestampLtz(3), move |a, context| {
            let local = pattern.with(a, |pattern| {
                local_time(pattern, a[0].as_str(), context.now_ms)
            })?;
            zone.with(a, |zone| Some(zone.to_instant(local?)))
        })
}

fn instant_of_epoch(call: Call) -> Result<Expr> {
    let unit_ms = |precision: Option<&Value>| match precision.map_or(3, Value::as_int) {
        0 => Ok(1_000.0),
        3 => Ok(1.0),
        other => Err(format!(
            "the precision of TO_TIMESTAMP_LTZ is {other}, expected 0 (seconds) or 3 (milliseconds)"
        )),
    };
    unit_ms(call.literal(1))?;
    // Flink drops the fraction of a DECIMAL, and keeps that of a DOUBLE.
    let is_whole = !call.type_of(0).is_approximate();
    // A DOUBLE holds every millisecond of the range exactly.
    call.takes_optional(&[Double], &[Int])?
        .fallible(T::TimestampLtz(3), move |a, _| {
            let count = a[0].as_double();
            let millis = if is_whole { count.trunc() } else { count } * unit_ms(a.get(1))?;
            Ok(EPOCH_RANGE_MS
                .contains(&millis)
                .then(|| Value::millis(millis as i64)))
        })
}

fn convert_zone(call: Call) -> Result<Expr> {
    let pattern = DatePattern::legacy(DEFAULT_PATTERN)?;
    call.takes(&[Text, Text, Text])?
        .fallible(T::String, move |a, context| {
            let [from, to] = [&a[1], &a[2]].map(|name| legacy_zone(name.as_str()));
            let parsed = pattern.parse(a[0].as_str(), context.now_ms);
            Ok(parsed.map(|(local, _)| pattern.format(legacy_instant(from, local), to)))
        })
}

/// `SimpleDateFormat` takes the later instant of a local time that occurs twice.
fn legacy_instant(zone: Zone, local: Timestamp) -> Timestamp {
    zone.to_instant(local)
        .max(Timestamp::from_millis(zone.last_instant(local.millis)))
}

/// Java's `TimeZone` knows some abbreviations, and takes every unknown name for UTC.
fn legacy_zone(name: &str) -> Zone {
    let name = match name {
        "PST" => "America/Los_Angeles",
        "CST" => "America/Chicago",
        "IST" => "Asia/Kolkata",
        "JST" => "Asia/Tokyo",
        "CTT" => "Asia/Shanghai",
        _ if name.starts_with(['+', '-']) || name.starts_with("UTC") => "UTC",
        _ => name,
    };
    Zone::parse(name).unwrap_or(Zone::UTC)
}
