//! The text forms of dates, times, intervals and arrays. Each parser takes the common forms and
//! gives `None` for any text that it has not understood as a whole.

use std::collections::BTreeSet;

use chrono::{NaiveDate, NaiveDateTime};
use chrono_tz::Tz;

use super::datetime::{DAY_MICROS, HOUR_MICROS, Interval, MINUTE_MICROS, SECOND_MICROS};
use super::zone::{instant_of, named_zone};

/// What a text says about a date and a time.
#[derive(Default)]
pub(super) struct Moment {
    /// The microseconds from 1970 to its midnight.
    pub(super) date: Option<i64>,
    pub(super) time: Option<i64>,
    offset: Option<i64>,
    zone: Option<Tz>,
}

fn number(digits: &str) -> Option<i64> {
    let is_plain = digits.len() <= 9 && digits.bytes().all(|it| it.is_ascii_digit());
    digits.parse().ok().filter(|_| is_plain)
}

/// Splits off the start that consists of digits and `others`.
fn take<'a>(text: &'a str, others: &str) -> (&'a str, &'a str) {
    let end = text.find(|c: char| !c.is_ascii_digit() && !others.contains(c));
    text.split_at(end.unwrap_or(text.len()))
}

/// `H:M`, `H:M:S.F`, or `M:S.F`. The hours have no limit.
fn clock(text: &str) -> Option<i64> {
    let (hours, minutes, seconds) = match text.split(':').collect::<Vec<_>>()[..] {
        [minutes, seconds] if seconds.contains('.') => ("0", minutes, seconds),
        [hours, minutes] => (hours, minutes, "0"),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let fraction = (format!("0.{fraction}").parse::<f64>().ok()? * 1e6).round_ties_even();
    let minutes = number(minutes).filter(|it| *it < 60)?;
    let seconds = number(seconds).filter(|it| *it < 60 || (*it == 60 && fraction == 0.0))?;
    Some(
        number(hours)? * HOUR_MICROS
            + minutes * MINUTE_MICROS
            + seconds * SECOND_MICROS
            + fraction as i64,
    )
}

/// `+H`, `+HHMM`, `+H:M` or `+H:M:S`.
fn offset(text: &str) -> Option<i64> {
    let (sign, digits) = text.split_at_checked(1)?;
    let micros = match digits.len() {
        _ if digits.contains('.') => return None,
        _ if digits.contains(':') => clock(digits)?,
        1 | 2 => number(digits)? * HOUR_MICROS,
        4 => clock(&format!("{}:{}", digits.get(..2)?, digits.get(2..)?))?,
        _ => return None,
    };
    (micros < 16 * HOUR_MICROS).then_some(if sign == "-" { -micros } else { micros })
}

impl Moment {
    /// A date with its year first, a time, `AM` or `PM`, a zone and an era, of which any may be
    /// absent.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let lower = text.trim_ascii().to_lowercase();
        let text = match lower.as_str() {
            "epoch" => "1970-01-01 00:00z",
            other => other,
        };
        let (text, is_common_era) = match text.strip_suffix(" bc") {
            Some(rest) => (rest, false),
            None => (text.strip_suffix(" ad").unwrap_or(text), true),
        };

        let (mut moment, mut rest) = (Self::default(), text);
        if !take(text, ":").0.contains(':') {
            let (date, after) = take(text, "-/");
            moment.date = Some(midnight(date, is_common_era)?);
            rest = after.strip_prefix('t').unwrap_or(after).trim_start();
        }

        if rest.starts_with(|c: char| c.is_ascii_digit()) {
            let (time, after) = take(rest, ":.");
            let time = match time.split('.').next().unwrap_or_default() {
                digits if digits.len() == 6 && !digits.contains(':') => {
                    format!("{}:{}:{}", &time[..2], &time[2..4], &time[4..])
                }
                _ => time.to_owned(),
            };
            let mut micros = clock(&time).filter(|it| *it <= DAY_MICROS)?;
            rest = after.trim_start();
            if let Some((half @ ("am" | "pm"), after)) = rest.split_at_checked(2)
                && !after.starts_with(char::is_alphabetic)
            {
                const NOON: i64 = 12 * HOUR_MICROS;
                micros = Some(micros).filter(|it| *it < NOON + HOUR_MICROS)? % NOON;
                micros += if half == "pm" { NOON } else { 0 };
                rest = after.trim_start();
            }
            moment.time = Some(micros);
        }

        if rest.starts_with(['+', '-']) {
            moment.offset = Some(offset(rest)?);
        } else if !rest.is_empty() {
            let is_name = rest.starts_with(char::is_alphabetic);
            moment.zone = Some(named_zone(rest).ok().filter(|_| is_name)?);
        }
        Some(moment)
    }

    pub(super) fn has_zone(&self) -> bool {
        self.offset.is_some() || self.zone.is_some()
    }

    pub(super) fn local(&self) -> Option<i64> {
        Some(self.date? + self.time.unwrap_or(0))
    }

    /// A text without a zone is in that of the session.
    pub(super) fn instant(&self, session: Tz) -> Option<i64> {
        match self.offset {
            Some(offset) => Some(self.local()? - offset),
            None => instant_of(self.local()?, self.zone.unwrap_or(session)).ok(),
        }
    }
}

fn midnight(text: &str, is_common_era: bool) -> Option<i64> {
    let (year, month, day) = match text.split(['-', '/']).collect::<Vec<_>>()[..] {
        [year, month, day] if year.len() >= 4 && month.len() <= 2 => (year, month, day),
        [digits] if digits.len() == 8 => (&digits[..4], &digits[4..6], &digits[6..]),
        _ => return None,
    };
    let year = number(year).filter(|it| *it > 0 && (is_common_era || *it < 4714))?;
    date_micros(
        if is_common_era { year } else { -year },
        number(month)?,
        number(day)?,
    )
}

/// A negative year is before Christ, and there is no year 0.
pub(super) fn date_micros(year: i64, month: i64, day: i64) -> Option<i64> {
    let year = i32::try_from(year + i64::from(year < 0))
        .ok()
        .filter(|_| year != 0)?;
    let date = NaiveDate::from_ymd_opt(year, month.try_into().ok()?, day.try_into().ok()?)?;
    Some(NaiveDateTime::from(date).and_utc().timestamp_micros())
}

/// What one of a unit adds to an interval.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unit {
    Months(i64),
    Days(i64),
    Micros(i64),
}

fn unit(name: &str) -> Option<Unit> {
    Some(match name {
        "mil" | "mils" | "millennium" | "millennia" => Unit::Months(12_000),
        "c" | "cent" | "century" | "centuries" => Unit::Months(1200),
        "dec" | "decs" | "decade" | "decades" => Unit::Months(120),
        "y" | "yr" | "yrs" | "year" | "years" => Unit::Months(12),
        "mon" | "mons" | "month" | "months" => Unit::Months(1),
        "w" | "week" | "weeks" => Unit::Days(7),
        "d" | "day" | "days" => Unit::Days(1),
        "h" | "hr" | "hrs" | "hour" | "hours" => Unit::Micros(HOUR_MICROS),
        "m" | "min" | "mins" | "minute" | "minutes" => Unit::Micros(MINUTE_MICROS),
        "s" | "sec" | "secs" | "second" | "seconds" => Unit::Micros(SECOND_MICROS),
        "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecond" | "milliseconds" => {
            Unit::Micros(1000)
        }
        "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecond" | "microseconds" => {
            Unit::Micros(1)
        }
        _ => return None,
    })
}

/// The name of a unit in lower case, in full and in the singular.
pub(super) fn unit_name(name: &str) -> String {
    #[rustfmt::skip]
    const NAMES: [&str; 12] = [
        "millennium", "century", "decade", "year", "month", "week", "day", "hour", "minute",
        "second", "millisecond", "microsecond",
    ];
    let lower = name.to_lowercase();
    let known = unit(&lower).and_then(|own| NAMES.into_iter().find(|it| unit(it) == Some(own)));
    match (known, lower.trim_end_matches('s')) {
        (Some(name), _) => name,
        (None, "qtr") => "quarter",
        (None, other) => other,
    }
    .to_owned()
}

/// A fraction of a month goes to the days, and that of a day to the time.
fn add_amount(interval: &mut Interval, amount: &str, sign: i64, unit: Unit) -> Option<()> {
    let (whole, fraction) = amount.split_once('.').unwrap_or((amount, ""));
    let whole = format!("0{whole}").parse::<i64>().ok()? * sign;
    let fraction = format!("0.{fraction}").parse::<f64>().ok()? * sign as f64;
    let (field, size, days) = match unit {
        Unit::Months(1) => (&mut interval.months, 1, fraction * 30.0),
        Unit::Months(size) => {
            interval.months += (fraction * size as f64).round_ties_even() as i64;
            (&mut interval.months, size, 0.0)
        }
        Unit::Days(size) => (&mut interval.days, size, fraction * size as f64),
        Unit::Micros(size) => {
            interval.micros += (fraction * size as f64).round_ties_even() as i64;
            (&mut interval.micros, size, 0.0)
        }
    };
    let sum = field.checked_add(whole.checked_mul(size)?)?;
    *field = Some(sum).filter(|it| it.unsigned_abs() < 1 << 62)?;
    interval.days += days as i64;
    interval.micros += (days.fract() * DAY_MICROS as f64).round_ties_even() as i64;
    Some(())
}

/// Amounts with units, and a time such as `-1:30`. An amount without a unit counts days before such
/// a time, and `last_unit` at the end.
pub(super) fn interval(text: &str, last_unit: &str) -> Option<Interval> {
    let lower = text.trim_ascii().to_lowercase();
    let (text, direction) = lower
        .strip_suffix(" ago")
        .map_or((&*lower, 1), |it| (it, -1));
    let mut rest = text.strip_prefix('@').unwrap_or(text).trim_start();
    let (mut interval, mut seen) = (Interval::of(0), BTreeSet::new());

    while !rest.is_empty() || seen.is_empty() {
        let sign = direction * if rest.starts_with('-') { -1 } else { 1 };
        let (amount, after) = take(rest.strip_prefix(['+', '-']).unwrap_or(rest), ".:");
        if !amount.contains(|c: char| c.is_ascii_digit()) || after.starts_with(['+', '-']) {
            return None;
        }
        let after = after.trim_start();
        let end = after.find(|c: char| !c.is_ascii_alphabetic());
        let (name, after) = after.split_at(end.unwrap_or(after.len()));
        rest = after.trim_start();

        let units = if amount.contains(':') && name.is_empty() {
            interval.micros += clock(amount)? * sign;
            let sizes = [HOUR_MICROS, MINUTE_MICROS, SECOND_MICROS, 1000, 1];
            sizes.map(Unit::Micros).to_vec()
        } else {
            let unit = match name {
                "" if rest.is_empty() => unit(last_unit)?,
                "" if take(rest, "+-:").0.contains(':') => Unit::Days(1),
                _ => unit(name)?,
            };
            add_amount(&mut interval, amount, sign, unit)?;
            vec![unit]
        };
        if !units.into_iter().all(|unit| seen.insert(unit)) {
            return None;
        }
    }
    Some(interval)
}

/// The elements of an array of one dimension, such as `{a,"b c",NULL}`.
pub(super) fn elements(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.trim_ascii().strip_prefix('{')?.strip_suffix('}')?;
    let (mut rest, mut elements) = (inner.trim_ascii(), Vec::new());
    while !rest.is_empty() {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',')?.trim_ascii_start();
        }
        if let Some(quoted) = rest.strip_prefix('"') {
            let (mut element, mut chars) = (String::new(), quoted.chars());
            loop {
                match chars.next()? {
                    '"' => break,
                    '\\' => element.push(chars.next()?),
                    other => element.push(other),
                }
            }
            elements.push(Some(element));
            rest = chars.as_str().trim_ascii_start();
        } else {
            let (element, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
            let element = element.trim_ascii();
            if element.is_empty() || element.contains(['{', '}', '"', '\\']) {
                return None;
            }
            elements.push((!element.eq_ignore_ascii_case("NULL")).then(|| element.to_owned()));
            rest = after;
        }
    }
    Some(elements)
}
