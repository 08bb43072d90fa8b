//! Operators and functions on dates, times and intervals.

use std::fmt;

use chrono::{DateTime, Datelike, Months, NaiveDate, NaiveDateTime, TimeDelta};
use datafusion::arrow::datatypes::DataType;
use datafusion::scalar::ScalarValue;

use super::arithmetic::divisor;
use super::call::{FLOAT, INT, Overload, Returns, TEXT, overload};
use super::datum::Datum;
use super::input::{date_micros, unit_name};
use super::numeric::Numeric;
use super::to_char::to_char;
use super::type_rules::Class::{self, Date, Float, Int, Other, Text, Time, Timestamp};
use super::type_rules::{INTERVAL, TIME, UNCONSTRAINED, WHOLE, decimal, has_zone, timestamp};
use super::zone::{instant_of, named_zone, offset_at};
use super::{invalid, out_of_range, to_date, unsupported};
use crate::Result;

pub(super) const SECOND_MICROS: i64 = 1_000_000;
pub(super) const MINUTE_MICROS: i64 = 60 * SECOND_MICROS;
pub(super) const HOUR_MICROS: i64 = 60 * MINUTE_MICROS;
pub(super) const DAY_MICROS: i64 = 24 * HOUR_MICROS;

/// An interval as PostgreSQL keeps it, with separate months, days and microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interval {
    pub(super) months: i64,
    pub(super) days: i64,
    pub(super) micros: i64,
}

const SPAN: Class = Class::Interval;
const AS_DATE: Returns = |_| DataType::Date32;
const AS_SPAN: Returns = |_| INTERVAL;
const AS_TIMESTAMP: Returns = |it| timestamp(it.types.iter().any(has_zone));
const EXTRACTED: Returns = |it| match &it.literals[0] {
    Some(ScalarValue::Utf8(Some(field))) => match unit_name(field).as_str() {
        "epoch" if it.types[1] == DataType::Date32 => WHOLE,
        "second" | "epoch" => decimal(19, 6),
        "millisecond" => decimal(5, 3),
        _ => WHOLE,
    },
    _ => UNCONSTRAINED,
};

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload("+", &[Date, Int], AS_DATE, |a| add_days(&a[0], a[1].int()?)),
    overload("+", &[Int, Date], AS_DATE, |a| add_days(&a[1], a[0].int()?)),
    overload("-", &[Date, Int], AS_DATE, |a| add_days(&a[0], -a[1].int()?)),
    overload("-", &[Date, Date], INT, |a| Ok(i128::from(difference(a)?.days).into())),
    overload("+", &[Timestamp, SPAN], AS_TIMESTAMP, |a| a[1].interval()?.add_to(&a[0])),
    overload("+", &[SPAN, Timestamp], AS_TIMESTAMP, |a| a[0].interval()?.add_to(&a[1])),
    overload("-", &[Timestamp, SPAN], AS_TIMESTAMP, |a| a[1].interval()?.negate().add_to(&a[0])),
    overload("-", &[Timestamp, Timestamp], AS_SPAN, |a| Ok(difference(a)?.into())),
    overload("+", &[Date, Time], AS_TIMESTAMP, |a| Interval::of(a[1].micros()?).add_to(&a[0])),
    overload("+", &[Time, Date], AS_TIMESTAMP, |a| Interval::of(a[0].micros()?).add_to(&a[1])),
    overload("+", &[SPAN, Time], |_| TIME, |a| Ok(wrapped(a[1].micros()? + a[0].interval()?.micros))),
    overload("-", &[Date, Time], AS_TIMESTAMP, |a| Interval::of(-a[1].micros()?).add_to(&a[0])),
    overload("+", &[Time, SPAN], |_| TIME, |a| Ok(wrapped(a[0].micros()? + a[1].interval()?.micros))),
    overload("-", &[Time, SPAN], |_| TIME, |a| Ok(wrapped(a[0].micros()? - a[1].interval()?.micros))),
    overload("-", &[Time, Time], AS_SPAN, |a| Ok(Interval::of(a[0].micros()? - a[1].micros()?).into())),
    overload("+", &[SPAN, SPAN], AS_SPAN, |a| Ok(a[0].interval()?.add(a[1].interval()?).into())),
    overload("-", &[SPAN, SPAN], AS_SPAN, |a| Ok(a[0].interval()?.add(a[1].interval()?.negate()).into())),
    overload("*", &[SPAN, Float], AS_SPAN, |a| a[0].interval()?.scale(a[1].float()?, 1.0)),
    overload("*", &[Float, SPAN], AS_SPAN, |a| a[1].interval()?.scale(a[0].float()?, 1.0)),
    overload("/", &[SPAN, Float], AS_SPAN, |a| a[0].interval()?.scale(1.0, divisor(&a[1])?)),
    overload("dialect_avg", &[SPAN, Int], AS_SPAN, |a| a[0].interval()?.scale(1.0, divisor(&a[1])?)),
    overload("dialect_negate", &[SPAN], AS_SPAN, |a| Ok(a[0].interval()?.negate().into())),
    overload("dialect_comparable", &[SPAN], |_| decimal(38, 0), |a| Ok(a[0].interval()?.length().into())),
    overload("dialect_ordered", &[SPAN], AS_SPAN, |a| a[0].interval()?.ordered()),
    overload("dialect_extract", &[Text, Other], EXTRACTED, |a| Ok(extract(a)?.into())),
    overload("age", &[Timestamp, Timestamp], AS_SPAN, |a| Ok(age(&a[0], &a[1])?.into())),
    overload("date_part", &[Text, Other], FLOAT, date_part),
    overload("date_trunc", &[Text, Timestamp], AS_TIMESTAMP, truncate),
    overload("date_trunc", &[Text, Timestamp, Text], |_| timestamp(true), truncate_in_zone),
    overload("date_trunc", &[Text, Time], AS_SPAN, truncate_time),
    overload("timezone", &[Text, Timestamp], |it| timestamp(!has_zone(&it.types[1])), convert_zone),
    overload("make_date", &[Int, Int, Int], AS_DATE, make_date),
    overload("make_time", &[Int, Int, Float], |_| TIME, make_time),
    overload("to_date", &[Text, Text], AS_DATE, to_date::parse),
    // The planner converts it to an instant.
    overload("dialect_to_timestamp", &[Text, Text], |_| timestamp(false), to_date::parse),
    overload("to_timestamp", &[Float], |_| timestamp(true), from_epoch),
    overload("to_char", &[Timestamp, Text], TEXT, |a| Ok(Some(to_char(&a[0], a[1].text()?)?).filter(|_| !matches!(a[1].text(), Ok(""))).map_or(Datum::Null, Datum::from))),
];

/// Returns a computed time of day. Only one that is written so can be `24:00:00`.
pub(super) fn wrapped(micros: i64) -> Datum {
    Datum::Time(micros.rem_euclid(DAY_MICROS))
}

pub(super) fn civil(micros: i64) -> Result<NaiveDateTime> {
    let instant =
        DateTime::from_timestamp_micros(micros).ok_or_else(|| out_of_range("timestamp"))?;
    Ok(instant.naive_utc())
}

/// The value of the type of `like` at which the clocks show `time`.
fn at_local_time(time: Option<NaiveDateTime>, like: &Datum) -> Result<Datum> {
    let time = time.ok_or_else(|| out_of_range("timestamp"))?;
    let micros = time.and_utc().timestamp_micros();
    Ok(match like {
        Datum::Timestamp(_, Some(zone)) => {
            Datum::Timestamp(instant_of(micros, *zone)?, Some(*zone))
        }
        _ => Datum::Timestamp(micros, None),
    })
}

fn make_date(arguments: &[Datum]) -> Result<Datum> {
    let part = |at: usize| arguments[at].int().map(|it| it as i64);
    let micros = date_micros(part(0)?, part(1)?, part(2)?);
    Ok(Datum::Timestamp(
        micros.ok_or_else(|| out_of_range("date"))?,
        None,
    ))
}

fn make_time(arguments: &[Datum]) -> Result<Datum> {
    let (hour, minute) = (arguments[0].int()?, arguments[1].int()?);
    let micros = (arguments[2].float()? * 1e6).round_ties_even();
    let is_valid =
        (0..24).contains(&hour) && (0..60).contains(&minute) && (0.0..=6e7).contains(&micros);
    let time = is_valid.then(|| (hour * 60 + minute) as i64 * MINUTE_MICROS + micros as i64);
    let time = time.filter(|it| *it < DAY_MICROS).map(Datum::Time);
    time.ok_or_else(|| out_of_range("time"))
}

/// Hours, minutes, seconds, and a fraction if there is one. `micros` is not negative.
pub(super) fn clock_text(micros: i64) -> String {
    let (hours, minutes) = (micros / HOUR_MICROS, micros / MINUTE_MICROS % 60);
    let (seconds, fraction) = (micros / SECOND_MICROS % 60, micros % SECOND_MICROS);
    let text = format!("{hours:02}:{minutes:02}:{seconds:02}.{fraction:06}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

impl Interval {
    pub(super) fn of(micros: i64) -> Self {
        Self {
            months: 0,
            days: 0,
            micros,
        }
    }

    fn negate(self) -> Self {
        Self {
            months: -self.months,
            days: -self.days,
            micros: -self.micros,
        }
    }

    fn add(self, other: Self) -> Self {
        Self {
            months: self.months + other.months,
            days: self.days + other.days,
            micros: self.micros + other.micros,
        }
    }

    /// The microseconds by which intervals compare. A month counts as 30 days.
    pub(super) fn length(self) -> i128 {
        i128::from(self.months * 30 + self.days) * i128::from(DAY_MICROS) + i128::from(self.micros)
    }

    /// Itself, if comparing its fields one after another, as DataFusion does, compares its length.
    fn ordered(self) -> Result<Datum> {
        let has_one_sign = self.days.signum() * self.micros.signum() >= 0;
        if self.months != 0 || self.micros.abs() >= DAY_MICROS || !has_one_sign {
            return Err(unsupported(format!(
                "ranking or grouping the interval '{self}', rather than its epoch,"
            )));
        }
        Ok(self.into())
    }

    /// The fraction of a month goes to the days, and that of a day to the time.
    fn scale(self, factor: f64, divisor: f64) -> Result<Datum> {
        let scaled = |count: i64| count as f64 * factor / divisor;
        let rounded = |value: f64| (value * 1e6).round_ties_even() / 1e6;
        let (months, days) = (scaled(self.months), scaled(self.days));
        let carried_days = rounded(months.fract() * 30.0);
        let seconds = rounded((days.fract() + carried_days - carried_days.trunc()) * 86_400.0);
        let micros = (scaled(self.micros) + seconds % 86_400.0 * 1e6).round_ties_even();
        if ![months, days, micros].iter().all(|it| it.abs() < 9e15) {
            return Err(out_of_range("interval"));
        }
        Ok(Datum::Interval(Self {
            months: months as i64,
            days: days as i64 + (seconds / 86_400.0) as i64 + carried_days as i64,
            micros: micros as i64,
        }))
    }

    /// Months and days count on the calendar of an instant's zone.
    pub(super) fn add_to(self, start: &Datum) -> Result<Datum> {
        let mut moved = start.clone();
        if self.months != 0 {
            let local = civil(moved.local_micros()?)?;
            let months = Months::new(self.months.unsigned_abs() as u32);
            let local = match self.months {
                ..0 => local.checked_sub_months(months),
                _ => local.checked_add_months(months),
            };
            moved = at_local_time(local, start)?;
        }
        if self.days != 0 {
            let local = civil(moved.local_micros()?)?;
            moved = at_local_time(local.checked_add_signed(TimeDelta::days(self.days)), start)?;
        }
        let micros = moved.micros()?.saturating_add(self.micros);
        civil(micros).map(|_| Datum::Timestamp(micros, None))
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut words, mut follows_negative) = (Vec::new(), false);
        let mut sign = |count: i64| match std::mem::replace(&mut follows_negative, count < 0) {
            _ if count < 0 => "-",
            true => "+",
            false => "",
        };
        for (count, unit) in [
            (self.months / 12, "year"),
            (self.months % 12, "mon"),
            (self.days, "day"),
        ] {
            if count != 0 {
                let plural = if count == 1 { "" } else { "s" };
                words.push(format!("{}{} {unit}{plural}", sign(count), count.abs()));
            }
        }
        if self.micros != 0 || words.is_empty() {
            words.push(format!(
                "{}{}",
                sign(self.micros),
                clock_text(self.micros.abs())
            ));
        }
        f.write_str(&words.join(" "))
    }
}

fn add_days(date: &Datum, days: i128) -> Result<Datum> {
    let days = i32::try_from(days).map_err(|_| out_of_range("date"))?;
    Interval {
        days: days.into(),
        ..Interval::of(0)
    }
    .add_to(date)
}

fn difference(operands: &[Datum]) -> Result<Interval> {
    let micros = operands[0].micros()?.checked_sub(operands[1].micros()?);
    let micros = micros.ok_or_else(|| out_of_range("interval"))?;
    Ok(Interval {
        months: 0,
        days: micros / DAY_MICROS,
        micros: micros % DAY_MICROS,
    })
}

/// Subtracts local times field by field. A borrowed month has the days of the earlier time's month.
fn age(end: &Datum, start: &Datum) -> Result<Interval> {
    if end.micros()? < start.micros()? {
        return age(start, end).map(Interval::negate);
    }
    let (end, start) = (end.local_micros()?, start.local_micros()?);
    let (last, first) = (civil(end)?, civil(start)?);
    let month = |it: NaiveDateTime| i64::from(it.year()) * 12 + i64::from(it.month());
    let micros = end.rem_euclid(DAY_MICROS) - start.rem_euclid(DAY_MICROS);
    let days = i64::from(last.day()) - i64::from(first.day()) - i64::from(micros < 0);
    let borrowed = i64::from(days < 0);
    Ok(Interval {
        months: month(last) - month(first) - borrowed,
        days: days + borrowed * i64::from(first.num_days_in_month()),
        micros: micros.rem_euclid(DAY_MICROS),
    })
}

fn clock_field(unit: &str, micros: i64) -> Option<Numeric> {
    let (digits, scale) = match unit {
        "hour" => (micros / HOUR_MICROS, 0),
        "minute" => (micros / MINUTE_MICROS % 60, 0),
        "second" => (micros % MINUTE_MICROS, 6),
        "millisecond" => (micros % MINUTE_MICROS, 3),
        "microsecond" => (micros % MINUTE_MICROS, 0),
        // PostgreSQL lacks it.
        "nanosecond" => (micros % MINUTE_MICROS * 1000, 0),
        _ => return None,
    };
    Some(Numeric::new(digits, scale))
}

fn calendar_field(unit: &str, date: NaiveDate) -> Option<Numeric> {
    // Counts from 1 in both directions, since there is no year 0.
    let period = |year: i32, length: i32| (year - 1).div_euclid(length) + i32::from(year > 0);
    let value = match unit {
        "year" => period(date.year(), 1),
        "decade" => date.year().div_euclid(10),
        "century" => period(date.year(), 100),
        "millennium" => period(date.year(), 1000),
        "isoyear" => period(date.iso_week().year(), 1),
        "quarter" => date.quarter() as i32,
        "month" => date.month() as i32,
        "day" => date.day() as i32,
        "doy" => date.ordinal() as i32,
        "dow" => date.weekday().num_days_from_sunday() as i32,
        "isodow" => date.weekday().number_from_monday() as i32,
        "week" => date.iso_week().week() as i32,
        _ => return None,
    };
    Some(Numeric::new(value, 0))
}

fn extract(arguments: &[Datum]) -> Result<Numeric> {
    let (unit, value) = (unit_name(arguments[0].text()?), &arguments[1]);
    let found = match (unit.as_str(), value) {
        ("epoch", Datum::Interval(it)) => {
            // A year counts as 365.25 days.
            let surplus = i128::from(it.months / 12) * i128::from(DAY_MICROS) * 21 / 4;
            Some(Numeric::new(it.length() + surplus, 6))
        }
        ("year", Datum::Interval(it)) => Some(Numeric::new(it.months / 12, 0)),
        ("month", Datum::Interval(it)) => Some(Numeric::new(it.months % 12, 0)),
        ("day", Datum::Interval(it)) => Some(Numeric::new(it.days, 0)),
        (unit, Datum::Interval(it)) => clock_field(unit, it.micros),
        ("epoch", _) => Some(Numeric::new(value.micros()?, 6)),
        (unit, Datum::Time(micros)) => clock_field(unit, *micros),
        ("timezone" | "timezone_hour" | "timezone_minute", Datum::Timestamp(at, Some(zone))) => {
            let seconds = offset_at(*at, *zone)?;
            let part = match unit.as_str() {
                "timezone_hour" => seconds / 3600,
                "timezone_minute" => seconds / 60 % 60,
                _ => seconds,
            };
            Some(Numeric::new(part, 0))
        }
        (unit, _) => calendar_field(unit, civil(value.local_micros()?)?.date()).or(clock_field(
            unit,
            value.local_micros()?.rem_euclid(DAY_MICROS),
        )),
    };
    let text = value.to_text();
    found.ok_or_else(|| {
        unsupported(format!(
            "the unit '{unit}' of '{}'",
            text.unwrap_or_default()
        ))
    })
}

fn date_part(arguments: &[Datum]) -> Result<Datum> {
    let value = match &arguments[1] {
        Datum::Date(_) => Datum::Timestamp(arguments[1].micros()?, None),
        other => other.clone(),
    };
    Ok(extract(&[arguments[0].clone(), value])?.into())
}

fn truncate(arguments: &[Datum]) -> Result<Datum> {
    let (micros, local) = (arguments[1].micros()?, arguments[1].local_micros()?);
    let date = civil(local)?.date();
    let down = |step: i64| Ok(Datum::Timestamp(micros - local.rem_euclid(step), None));
    let first = |year: i32, month| NaiveDate::from_ymd_opt(year, month, 1);
    let start = match unit_name(arguments[0].text()?).as_str() {
        "microsecond" => return down(1),
        "millisecond" => return down(1000),
        "second" => return down(SECOND_MICROS),
        "minute" => return down(MINUTE_MICROS),
        "hour" => return down(HOUR_MICROS),
        "day" => Some(date),
        "week" => date.week(chrono::Weekday::Mon).checked_first_day(),
        "month" => first(date.year(), date.month()),
        "quarter" => first(date.year(), date.quarter() * 3 - 2),
        "year" => first(date.year(), 1),
        "decade" => first(date.year().div_euclid(10) * 10, 1),
        "century" => first((date.year() - 1).div_euclid(100) * 100 + 1, 1),
        "millennium" => first((date.year() - 1).div_euclid(1000) * 1000 + 1, 1),
        other => return Err(unsupported(format!("the unit '{other}'"))),
    };
    at_local_time(start.map(NaiveDateTime::from), &arguments[1])
}

fn truncate_in_zone(arguments: &[Datum]) -> Result<Datum> {
    let Datum::Timestamp(micros, Some(_)) = arguments[1] else {
        return Err(invalid(
            "date_trunc with a time zone needs a timestamptz; cast the value to that",
        ));
    };
    let instant = Datum::Timestamp(micros, Some(named_zone(arguments[2].text()?)?));
    let start = truncate(&[arguments[0].clone(), instant])?;
    Ok(Datum::Timestamp(start.micros()?, None))
}

/// PostgreSQL takes the time for an interval, which has nothing left of a day or more.
fn truncate_time(arguments: &[Datum]) -> Result<Datum> {
    let start = Datum::Timestamp(arguments[1].micros()?, None);
    let micros = truncate(&[arguments[0].clone(), start])?.micros()?;
    Ok(Interval::of(micros.max(0)).into())
}

fn convert_zone(arguments: &[Datum]) -> Result<Datum> {
    let (zone, micros) = (named_zone(arguments[0].text()?)?, arguments[1].micros()?);
    let converted = match arguments[1] {
        Datum::Timestamp(_, None) => instant_of(micros, zone)?,
        _ => Datum::Timestamp(micros, Some(zone)).local_micros()?,
    };
    Ok(Datum::Timestamp(converted, None))
}

fn from_epoch(arguments: &[Datum]) -> Result<Datum> {
    // PostgreSQL rounds the distance from 2000.
    const EPOCH_SECONDS: i64 = 946_684_800;
    let micros = ((arguments[0].float()? - EPOCH_SECONDS as f64) * 1e6).round_ties_even();
    if !(-2e17..8e18).contains(&micros) {
        return Err(invalid("timestamp out of range"));
    }
    Ok(Datum::Timestamp(
        micros as i64 + EPOCH_SECONDS * SECOND_MICROS,
        None,
    ))
}
