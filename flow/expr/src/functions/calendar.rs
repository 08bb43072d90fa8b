//! Fields of dates and times, and arithmetic on them.

use chrono::Datelike;
use flow_model::time::DAY_MS;
use flow_model::{DataType as T, Timestamp, Value, Zone};

use super::Engines::{Both, Streams};
use super::Family;
use crate::call::Call;
use crate::call::Param::{Any, Int, Temporal, Text};
use crate::cast::{from_local, to_local};
use crate::text_form::clamped_date;
use crate::{Expr, Result};

pub(super) const FUNCTIONS: Family = &[
    (&["EXTRACT"], Both, |c| extract(c.takes(&[Text, Any])?, 1)),
    (
        &[
            "YEAR",
            "QUARTER",
            "MONTH",
            "WEEK",
            "DAYOFYEAR",
            "DAYOFMONTH",
            "DAYOFWEEK",
            "HOUR",
            "MINUTE",
            "SECOND",
        ],
        Streams,
        |c| extract(c.takes(&[Any])?, 0),
    ),
    (&["TIMESTAMPADD"], Streams, add_units),
    (&["TIMESTAMPDIFF"], Streams, difference),
];

const WEEK_MS: i64 = 7 * DAY_MS;

/// A unit of time, as a number of months or of milliseconds.
#[derive(Clone, Copy)]
enum Unit {
    Months(i64),
    Millis(i64),
}

impl Unit {
    fn parse(name: &str) -> Result<Self> {
        Ok(match name.trim_start_matches("SQL_TSI_") {
            "MILLENNIUM" => Self::Months(12_000),
            "CENTURY" => Self::Months(1_200),
            "DECADE" => Self::Months(120),
            "YEAR" => Self::Months(12),
            "QUARTER" => Self::Months(3),
            "MONTH" => Self::Months(1),
            "WEEK" => Self::Millis(WEEK_MS),
            "DAY" => Self::Millis(DAY_MS),
            "HOUR" => Self::Millis(3_600_000),
            "MINUTE" => Self::Millis(60_000),
            "SECOND" => Self::Millis(1_000),
            "MILLISECOND" => Self::Millis(1),
            _ => return Err(format!("the time unit {name} is not supported here")),
        })
    }

    fn add(self, time: Timestamp, count: i64) -> Option<Timestamp> {
        match self {
            Self::Millis(length) => Some(time.plus(length.saturating_mul(count))),
            Self::Months(length) => {
                let days = date_in(
                    month_number(time).checked_add(length.checked_mul(count)?)?,
                    time.civil().day(),
                )?;
                Some(Timestamp {
                    millis: days * DAY_MS + time.time_of_day(),
                    ..time
                })
            }
        }
    }

    fn floor(self, time: Timestamp) -> Option<Timestamp> {
        Some(Timestamp::from_millis(match self {
            // Weeks start on Sunday, and 1970 on a Thursday.
            Self::Millis(length) => time
                .millis
                .checked_sub(time.plus(4 * DAY_MS).millis.rem_euclid(length))?,
            Self::Months(length) => {
                // Centuries and millennia start with their year 1, and decades with their year 0.
                let first = if length > 120 { 12 } else { 0 };
                date_in(
                    (month_number(time) - first).div_euclid(length) * length + first,
                    1,
                )? * DAY_MS
            }
        }))
    }
}

/// Months since the start of year 0.
fn month_number(time: Timestamp) -> i64 {
    let civil = time.civil();
    i64::from(civil.year()) * 12 + i64::from(civil.month0())
}

fn date_in(month_number: i64, day: u32) -> Option<i64> {
    clamped_date(
        month_number.div_euclid(12).try_into().ok()?,
        month_number.rem_euclid(12) as u32 + 1,
        day,
    )
}

fn extract(call: Call, operand: usize) -> Result<Expr> {
    let unit = if operand == 0 {
        call.name
    } else {
        call.keyword(0)
    };
    let input = call.type_of(operand);
    if input.is_interval() {
        let ((Unit::Months(length), T::IntervalMonths) | (Unit::Millis(length), T::IntervalMillis)) =
            (Unit::parse(unit)?, input)
        else {
            return Err(call.mismatch());
        };
        if unit == "QUARTER" {
            return call.strict(T::BigInt, move |a| (a[operand].as_int() % 12 - 1) / 3 + 1);
        }
        let range = match unit {
            "MONTH" => 12,
            "HOUR" => 24,
            "MINUTE" | "SECOND" => 60,
            "MILLISECOND" => 1_000,
            _ => i64::MAX,
        };
        return call.strict(T::BigInt, move |a| a[operand].as_int() / length % range);
    }
    call.require(input.is_temporal())?;
    let field: fn(Timestamp) -> i64 = match unit {
        "MILLENNIUM" => |t| ((t.civil().year() + 999) / 1_000).into(),
        "CENTURY" => |t| ((t.civil().year() + 99) / 100).into(),
        "DECADE" => |t| (t.civil().year() / 10).into(),
        "YEAR" => |t| t.civil().year().into(),
        "ISOYEAR" => |t| t.civil().iso_week().year().into(),
        "QUARTER" => |t| t.civil().quarter().into(),
        "MONTH" => |t| t.civil().month().into(),
        "WEEK" => |t| t.civil().iso_week().week().into(),
        "DOY" | "DAYOFYEAR" => |t| t.civil().ordinal().into(),
        "DAY" | "DAYOFMONTH" => |t| t.civil().day().into(),
        "DOW" | "DAYOFWEEK" => |t| t.civil().weekday().number_from_sunday().into(),
        "ISODOW" => |t| t.civil().weekday().number_from_monday().into(),
        "HOUR" => |t| t.time_of_day() / 3_600_000,
        "MINUTE" => |t| t.time_of_day() / 60_000 % 60,
        "SECOND" => |t| t.time_of_day() / 1_000 % 60,
        "MILLISECOND" => |t| t.time_of_day() % 1_000,
        "MICROSECOND" => |t| (t.nano_of_second() / 1_000).into(),
        "NANOSECOND" => |t| t.nano_of_second().into(),
        "EPOCH" => |t| t.millis / 1_000,
        _ => return Err(format!("cannot extract {unit} from {input}")),
    };
    call.fallible(T::BigInt, move |a, context| {
        Ok(field(to_local(&a[operand], &input, context.zone)))
    })
}

/// Flink adds to a TIMESTAMP_LTZ in UTC, and only whole days to a DATE.
fn shift(value: &Value, data_type: &T, unit: Unit, count: i64) -> Option<Value> {
    if let (T::Date, Unit::Millis(length)) = (data_type, unit) {
        return Some((value.as_int() + length.saturating_mul(count) / DAY_MS).into());
    }
    let shifted = unit.add(to_local(value, data_type, Zone::UTC), count)?;
    Some(if data_type.is_timestamp() {
        shifted.into()
    } else {
        from_local(shifted, data_type, Zone::UTC)
    })
}

pub(super) fn add_interval(call: Call) -> Result<Expr> {
    let sign = if call.name == "-" { -1 } else { 1 };
    let unit = if call.type_of(1) == T::IntervalMonths {
        Unit::Months(sign)
    } else {
        Unit::Millis(sign)
    };
    let result = call.type_of(0);
    call.binary(result.clone(), move |time, interval| {
        Ok(match (time, unit) {
            _ if flow_model::infinity::of(time, &result).is_some() => time.clone(),
            (Value::Timestamp(time), Unit::Millis(_)) => unit.add(*time, interval.as_int()).into(),
            _ => shift(time, &result, unit, interval.as_int()).into(),
        })
    })
}

fn add_units(call: Call) -> Result<Expr> {
    let mut call = call.takes(&[Text, Int, Temporal])?;
    let unit = Unit::parse(call.keyword(0))?;
    if call.type_of(2) == T::Date && matches!(unit, Unit::Millis(..DAY_MS)) {
        call.convert(2, &T::Timestamp(6))?;
    }
    let result = call.type_of(2);
    call.strict(result.clone(), move |a| {
        shift(&a[2], &result, unit, a[1].as_int())
    })
}

fn difference(call: Call) -> Result<Expr> {
    let mut call = call.takes(&[Text, Temporal, Temporal])?;
    let (unit, input) = (
        Unit::parse(call.keyword(0))?,
        call.unify(|index| index > 0)?,
    );
    call.strict(T::Int, move |a| {
        let [from, to] = [&a[1], &a[2]].map(|time| to_local(time, &input, Zone::UTC));
        T::Int.wrap(match unit {
            Unit::Millis(length) => to.millis.wrapping_sub(from.millis) / length,
            Unit::Months(length) => months_between(from, to) / length,
        })
    })
}

/// Counts by dates first and then corrects for the time of day, as Flink does in either direction.
fn months_between(from: Timestamp, to: Timestamp) -> i64 {
    let date_after = |time, months| Unit::Months(1).add(time, months).map(Timestamp::days);
    let (early, late) = (from.min(to), from.max(to));
    let mut months = month_number(late) - month_number(early);
    months -= i64::from(date_after(early, months) > Some(late.days()));
    if to < from {
        months = -months;
    }
    months
        - i64::from(
            date_after(from, months) == Some(to.days()) && to.time_of_day() < from.time_of_day(),
        )
}

/// FLOOR or CEIL to a unit.
pub(super) fn round(call: Call, up: bool) -> Result<Expr> {
    let call = call.takes(&[Temporal, Text])?;
    let (result, unit) = (call.type_of(0), Unit::parse(call.keyword(1))?);
    call.fallible(result.clone(), move |a, context| {
        // Flink keeps the offset of the input, also across a change of daylight saving time.
        let zone = Zone::Fixed(context.zone.offset_ms(a[0].as_timestamp().millis));
        let time = to_local(&a[0], &result, zone);
        let rounded = unit.floor(time).and_then(|floor| match unit {
            _ if !up => Some(floor),
            // From a decade on, Flink always goes to the next one.
            Unit::Months(120..) => unit.add(floor, 1),
            // For units above a day, Flink ignores the time of day.
            Unit::Months(_) | Unit::Millis(WEEK_MS) => {
                unit.add(floor, (floor.days() < time.days()).into())
            }
            // Flink takes a DATE for a moment within its day.
            Unit::Millis(DAY_MS) if result == T::Date => unit.add(floor, 1),
            Unit::Millis(1) => unit.add(floor, (floor < time).into()),
            Unit::Millis(_) => unit.add(floor, (floor.millis < time.millis).into()),
        });
        Ok(rounded.map(|time| from_local(time, &result, zone)))
    })
}
