//! `to_char` for dates and timestamps.

use chrono::{Datelike, Month, NaiveDateTime, Timelike};
use chrono_tz::Tz;

use super::datetime::civil;
use super::datum::Datum;
use super::unsupported;
use crate::Result;

pub(super) const DAYS: [&str; 7] = [
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
    "Sunday",
];
/// Patterns of PostgreSQL that are refused, so that they are not copied as text.
const REFUSED: [&str; 14] = [
    "A.D.", "A.M.", "B.C.", "P.M.", "FF", "FX", "IDDD", "RM", "TM", "TZH", "TZM", "Y,YYY", "SP",
    "J",
];

/// What one pattern of a format prints.
enum Field {
    /// A number with its width.
    Number(u32, usize),
    /// Its case follows the pattern's.
    Name(&'static str, usize),
    Fixed(&'static str),
}

/// Longer patterns precede those that they start with.
fn fields(time: NaiveDateTime, has_zone: bool) -> Vec<(&'static str, Field)> {
    use Field::{Fixed, Name, Number};
    let (year, iso_year) = (
        time.year().unsigned_abs(),
        time.iso_week().year().unsigned_abs(),
    );
    let month = Month::try_from(time.month() as u8).map_or("", |it| it.name());
    let (weekday, (is_afternoon, hour)) = (time.weekday(), time.hour12());
    let (day, half) = (
        DAYS[weekday as usize],
        if is_afternoon { "PM" } else { "AM" },
    );
    let (micros, seconds) = (time.nanosecond() / 1000, time.num_seconds_from_midnight());
    vec![
        ("YYYY", Number(year, 4)),
        ("YYY", Number(year % 1000, 3)),
        ("YY", Number(year % 100, 2)),
        ("Y", Number(year % 10, 1)),
        ("IYYY", Number(iso_year, 4)),
        ("IYY", Number(iso_year % 1000, 3)),
        ("IY", Number(iso_year % 100, 2)),
        ("IW", Number(time.iso_week().week(), 2)),
        ("ID", Number(weekday.number_from_monday(), 1)),
        ("I", Number(iso_year % 10, 1)),
        ("CC", Number(year.div_ceil(100), 2)),
        ("Q", Number(time.quarter(), 1)),
        ("MONTH", Name(month, 9)),
        ("MON", Name(&month[..3], 0)),
        ("MM", Number(time.month(), 2)),
        ("MI", Number(time.minute(), 2)),
        ("MS", Number(micros / 1000, 3)),
        ("US", Number(micros, 6)),
        ("WW", Number(time.ordinal().div_ceil(7), 2)),
        ("W", Number(time.day().div_ceil(7), 1)),
        ("DAY", Name(day, 9)),
        ("DY", Name(&day[..3], 0)),
        ("DDD", Number(time.ordinal(), 3)),
        ("DD", Number(time.day(), 2)),
        ("D", Number(weekday.number_from_sunday(), 1)),
        ("HH24", Number(time.hour(), 2)),
        ("HH12", Number(hour, 2)),
        ("HH", Number(hour, 2)),
        ("SSSSS", Number(seconds, 1)),
        ("SSSS", Number(seconds, 1)),
        ("SS", Number(time.second(), 2)),
        ("AM", Name(half, 0)),
        ("PM", Name(half, 0)),
        ("AD", Name("AD", 0)),
        ("BC", Name("AD", 0)),
        ("TZ", Name(if has_zone { "UTC" } else { "" }, 0)),
        ("OF", Fixed("+00")),
    ]
}

/// The rest after a pattern in upper or lower case. Names of months and days may be capitalized.
pub(super) fn strip<'a>(text: &'a str, pattern: &str) -> Option<&'a str> {
    let start = text
        .get(..pattern.len())
        .filter(|it| it.eq_ignore_ascii_case(pattern))?;
    let is_capitalized = ["Month", "Mon", "Day", "Dy"].contains(&start);
    (start == pattern || start == pattern.to_lowercase() || is_capitalized)
        .then(|| &text[pattern.len()..])
}

fn ordinal_suffix(number: u32) -> &'static str {
    match (number / 10 % 10, number % 10) {
        (1, _) | (_, 0 | 4..) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        _ => "rd",
    }
}

pub(super) fn to_char(value: &Datum, mut rest: &str) -> Result<String> {
    let time = civil(value.local_micros()?)?;
    if time.year() < 1 {
        return Err(unsupported("to_char of a date before the year 1"));
    }
    let fields = fields(time, !matches!(value, Datum::Timestamp(_, None)));
    let is_local = matches!(value, Datum::Timestamp(_, Some(zone)) if *zone != Tz::UTC);
    let refused = REFUSED
        .iter()
        .chain(["TZ", "OF"].iter().filter(|_| is_local));

    let (mut out, mut is_quoted) = (String::new(), false);
    while let Some(first) = rest.chars().next() {
        let unpadded = strip(rest, "FM").filter(|_| !is_quoted);
        let start = unpadded.unwrap_or(rest);
        let found = fields
            .iter()
            .find_map(|(pattern, field)| Some((strip(start, pattern)?, field)));
        if let Some(pattern) = refused
            .clone()
            .find(|it| !is_quoted && strip(start, it).is_some())
        {
            return Err(unsupported(format!("the pattern {pattern} of to_char")));
        }
        let Some((after, field)) = found.filter(|_| !is_quoted) else {
            if unpadded.is_some() || first == '\\' {
                return Err(unsupported(format!("the format {rest:?} of to_char")));
            }
            is_quoted ^= first == '"';
            out.extend(Some(first).filter(|it| *it != '"'));
            rest = &rest[first.len_utf8()..];
            continue;
        };

        let pattern = &start[..start.len() - after.len()];
        // Fractions of a second keep their zeros.
        let is_padded =
            unpadded.is_none() || ["MS", "US"].iter().any(|it| strip(pattern, it).is_some());
        let padded = |width: &usize| if is_padded { *width } else { 0 };
        out += &match field {
            Field::Number(number, width) => format!("{number:0width$}", width = padded(width)),
            Field::Fixed(text) if unpadded.is_none() => (*text).to_owned(),
            Field::Fixed(_) => "+0".to_owned(),
            Field::Name(name, width) => {
                let name = format!("{name:width$}", width = padded(width));
                match pattern {
                    _ if pattern == pattern.to_uppercase() => name.to_uppercase(),
                    _ if pattern == pattern.to_lowercase() => name.to_lowercase(),
                    _ => name,
                }
            }
        };
        rest = strip(after, "TH").unwrap_or(after);
        if let (Field::Number(number, _), true) = (field, rest.len() < after.len()) {
            let suffix = ordinal_suffix(*number);
            out += &if after.starts_with('T') {
                suffix.to_uppercase()
            } else {
                suffix.to_owned()
            };
        }
    }
    Ok(out)
}
