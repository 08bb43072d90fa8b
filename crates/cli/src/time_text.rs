//! Parses and formats times.

use thalweg_model::Timestamp;
use thalweg_text::duration;
use time::{Date, Duration, Month, OffsetDateTime};

use crate::source::{InputError, shortened};

const SECOND_MS: i64 = 1000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
const EPOCH: Date = OffsetDateTime::UNIX_EPOCH.date();
/// The period of the Gregorian calendar.
const DAYS_IN_400_YEARS: i64 = 146_097;

/// A time on the command line: absolute, or relative to now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeSpec {
    /// Milliseconds since 1970.
    At(Timestamp),
    /// Milliseconds before now.
    Ago(i64),
}

impl TimeSpec {
    /// The absolute time, given the current time.
    pub(crate) fn resolve(self, now: Timestamp) -> Timestamp {
        match self {
            Self::At(time) => time,
            Self::Ago(millis) => Timestamp(now.0.saturating_sub(millis).max(0)),
        }
    }
}

/// Reads `2026-11-22[T10:30[:05[.123]]][Z|+02:00]`, seconds or milliseconds since 1970, or `1h30m`
/// before now.
pub(crate) fn parse_time(text: &str) -> Result<TimeSpec, String> {
    let text = text.trim();
    let expected = || {
        format!(
            "invalid time '{text}': use 2026-11-22T10:30:00Z, milliseconds since 1970, or 90m for 90 minutes ago"
        )
    };
    if let Some(millis) = parse_epoch(text) {
        return Ok(TimeSpec::At(Timestamp(millis)));
    }
    let ago = text.strip_prefix('-').unwrap_or(text);
    if let Some(millis) = duration::parse_ms(ago) {
        return Ok(TimeSpec::Ago(millis));
    }
    let millis = parse_date_time(text).ok_or_else(expected)?;
    Ok(TimeSpec::At(Timestamp(millis)))
}

/// Parses a record's timestamp, if it has one. Integers are milliseconds if `exact`; otherwise
/// their magnitude determines the unit. Dates without a zone are UTC.
pub(crate) fn record_time(text: &str, exact: bool) -> Result<Option<i64>, InputError> {
    let text = text.trim();
    if matches!(text, "" | "-" | "-1") {
        return Ok(None);
    }
    let exact = text.parse::<i64>().ok().filter(|_| exact);
    if exact.is_none() && is_spreadsheet_date(text) {
        return Err(not_since_1970(text, "a spreadsheet's serial date"));
    }
    let time = exact.or_else(|| parse_epoch(text));
    if let Some(millis) = time.or_else(|| parse_date_time(text)) {
        return Ok(Some(millis));
    }
    let reason = format!("invalid or ambiguous timestamp '{}'", shortened(text));
    Err(InputError::new(reason)
        .fix("write 2026-11-22T10:30:00Z, or seconds or milliseconds since 1970"))
}

/// Parses a timestamp from a field that the user selected. Rejects numbers that look like a year, a
/// month or a short date.
pub(crate) fn field_time(text: &str) -> Result<Option<i64>, InputError> {
    let text = text.trim();
    let completed = match text.len() {
        4 => vec![format!("{text}0101")],
        6 => vec![format!("{text}01"), format!("20{text}")],
        _ => Vec::new(),
    };
    if is_number(text) && completed.iter().any(|date| is_compact_date(date)) {
        return Err(not_since_1970(text, "a year, a month or a short date"));
    }
    record_time(text, false)
}

/// Days since 1899-12-30 for the years 1970 to 2099, with or without a time of day.
fn is_spreadsheet_date(text: &str) -> bool {
    let (days, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    is_number(fraction) && matches!(days.parse(), Ok(25_569..=73_050_u32))
}

fn not_since_1970(text: &str, looks_like: &str) -> InputError {
    let text = shortened(text);
    InputError::new(format!(
        "'{text}' looks like {looks_like}; as milliseconds it would be 1 January 1970"
    ))
    .fix("format the column as 2026-11-22 or 2026-11-22T10:30:00Z")
}

/// Parses seconds, milliseconds, microseconds or nanoseconds since 1970. For the years 1973 to
/// 5138, the number of digits determines the unit.
///
/// Smaller numbers are milliseconds, as in test data. With a fraction they are spreadsheet dates
/// and are rejected, as is an all-digit date.
fn parse_epoch(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if !is_number(whole) || !is_number(fraction) || is_compact_date(whole) {
        return None;
    }
    let number: i64 = whole.parse().ok()?;
    if number < 100_000_000 && fraction.bytes().any(|digit| digit != b'0') {
        return None;
    }
    let millis = match number {
        100_000_000..100_000_000_000 => {
            let padded = format!("{fraction:0<3}");
            number * SECOND_MS + padded.get(..3)?.parse::<i64>().ok()?
        }
        0..100_000_000 | 100_000_000_000..100_000_000_000_000 => number,
        100_000_000_000_000..100_000_000_000_000_000 => number / 1000,
        _ => number / 1_000_000,
    };
    Some(millis)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether the digits are a date, as in `20261122` and `20261122103000`. As epoch times, the first
/// would be in the first hours of 1970 and the second after 2600; `202611221030` is ambiguous.
fn is_compact_date(digits: &str) -> bool {
    let has_plausible_year = digits
        .get(..4)
        .is_some_and(|year| ("1970"..="2100").contains(&year));
    has_plausible_year
        && match digits.len() {
            8 => parse_date(digits).is_some(),
            12 => parse_date(&digits[..8]).is_some() && parse_clock(&digits[8..]).is_some(),
            14 | 17 => true,
            _ => false,
        }
}

fn parse_date_time(text: &str) -> Option<i64> {
    let (date, time) = match text.find(['T', 't', ' ']) {
        Some(at) => (&text[..at], &text[at + 1..]),
        None if is_number(text) && matches!(text.len(), 14 | 17) => text.split_at(8),
        None => (text, ""),
    };
    let days = parse_date(date)?;
    let (time, zone_ms) = split_zone(time)?;
    let time_ms = if time.is_empty() {
        0
    } else {
        parse_clock(time)?
    };
    days.checked_mul(DAY_MS)?
        .checked_add(time_ms)?
        .checked_sub(zone_ms)
}

/// Parses `2026-11-22`, `2026/11/22` or `20261122`. The year must come first, which makes it
/// unambiguous.
fn parse_date(text: &str) -> Option<i64> {
    let (year, rest) = text.split_at_checked(4)?;
    let (month, day) = match rest.chars().next()? {
        separator @ ('-' | '/') => rest[1..].split_once(separator)?,
        _ if rest.len() == 4 => rest.split_at_checked(2)?,
        _ => return None,
    };
    if ![year, month, day].into_iter().all(is_number) {
        return None;
    }
    let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
    let date = Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()?;
    Some((date - EPOCH).whole_days())
}

/// Takes `Z`, ` UTC` or `+02:00` off the end; without one it is UTC.
fn split_zone(time: &str) -> Option<(&str, i64)> {
    let utc = time.strip_suffix(['Z', 'z']);
    let utc = utc.or_else(|| time.strip_suffix(" UTC"));
    if let Some(time) = utc.or_else(|| time.strip_suffix(" GMT")) {
        return Some((time, 0));
    }
    let Some(at) = time.rfind(['+', '-']) else {
        return Some((time, 0));
    };

    let (time, zone) = time.split_at(at);
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let zone = &zone[1..];
    let (hours, minutes) = match zone.split_once(':') {
        Some(parts) => parts,
        None if zone.len() == 4 => zone.split_at_checked(2)?,
        None => (zone, "0"),
    };
    let hours: i64 = hours.parse().ok().filter(|h| (0..24).contains(h))?;
    let minutes: i64 = minutes.parse().ok().filter(|m| (0..60).contains(m))?;
    let time = time.strip_suffix(' ').unwrap_or(time);
    Some((time, sign * (hours * HOUR_MS + minutes * MINUTE_MS)))
}

/// `10:30:05.123`, `10:30:05,123`, `10:30`, `103005123`, `103005` or `1030`.
fn parse_clock(text: &str) -> Option<i64> {
    if is_number(text) {
        let (hour, rest) = text.split_at_checked(2)?;
        let (minute, rest) = rest.split_at_checked(2)?;
        let (second, millis) = match rest.len() {
            0 => ("0", "0"),
            2 | 5 => rest.split_at(2),
            _ => return None,
        };
        return parse_clock(&format!("{hour}:{minute}:{second}.{millis}"));
    }

    let (text, millis) = match text.split_once(['.', ',']) {
        Some((text, fraction)) if fraction.bytes().all(|b| b.is_ascii_digit()) => {
            let padded = format!("{fraction:0<3}");
            (text, padded.get(..3)?.parse::<i64>().ok()?)
        }
        Some(_) => return None,
        None => (text, 0),
    };

    let mut parts = text.split(':').map(|part| part.parse::<i64>().ok());
    let hour = parts.next()??;
    let minute = parts.next()??;
    let second = parts.next().unwrap_or(Some(0))?;
    let valid = (0..24).contains(&hour)
        && (0..60).contains(&minute)
        && (0..61).contains(&second)
        && parts.next().is_none();
    valid.then_some(hour * HOUR_MS + minute * MINUTE_MS + second * SECOND_MS + millis)
}

/// `2026-11-22T10:30:05.123Z`, or `-` where there is no time.
#[must_use]
pub fn show_time(time: Timestamp) -> String {
    if time.0 < 0 {
        return "-".to_owned();
    }
    // `Date` ends with the year 9999, and a timestamp in microseconds lies beyond it.
    let days = time.0 / DAY_MS;
    let date = EPOCH + Duration::days(days % DAYS_IN_400_YEARS);
    let year = i64::from(date.year()) + days / DAYS_IN_400_YEARS * 400;
    let (month, day) = (u8::from(date.month()), date.day());
    let of_day = time.0.rem_euclid(DAY_MS);
    format!(
        "{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}.{:03}Z",
        of_day / HOUR_MS,
        of_day % HOUR_MS / MINUTE_MS,
        of_day % MINUTE_MS / SECOND_MS,
        of_day % SECOND_MS
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> i64 {
        match parse_time(text) {
            Ok(TimeSpec::At(time)) => time.0,
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn absolute_times_are_read() {
        assert_eq!(at("1970-01-01"), 0);
        assert_eq!(at("2026-11-22T10:30:05.123Z"), 1_795_343_405_123);
        assert_eq!(at("2026-11-22 10:30:05"), 1_795_343_405_000);
        assert_eq!(at("2026-11-22T12:30:05+02:00"), 1_795_343_405_000);
        assert_eq!(at("2026-11-22T05:00:05-0530"), 1_795_343_405_000);
        assert_eq!(at("2024-02-29T00:00"), 1_709_164_800_000);
        assert_eq!(at("1795343405"), 1_795_343_405_000);
        assert_eq!(at("1795343405123"), 1_795_343_405_123);
    }

    #[test]
    fn other_spellings_are_the_same_times() {
        for text in [
            "2026-11-22 10:30:05,000",
            "2026-11-22 10:30:05 UTC",
            "2026-11-22 10:30:05 GMT",
            "2026-11-22 12:30:05 +0200",
            "2026/11/22 10:30:05",
            "20261122T103005Z",
            "20261122103005",
            "20261122103005000",
        ] {
            assert_eq!(at(text), 1_795_343_405_000, "{text}");
        }
        assert_eq!(at("20261122"), at("2026-11-22"));
        assert_eq!(at("20261122T1030"), at("2026-11-22T10:30"));
    }

    /// Guessing wrongly between an epoch time and a date could delete records that should be kept.
    #[test]
    fn digits_that_may_be_a_date_or_epoch_time_are_rejected() {
        for text in [
            "202611221030",
            "20261131103005",
            "20261122103099",
            "45983.4375",
        ] {
            assert!(parse_time(text).is_err(), "{text}");
            assert!(record_time(text, false).is_err(), "{text}");
        }
        assert_eq!(record_time("20261122", true), Ok(Some(20_261_122)));
        assert_eq!(at("20269922"), 20_269_922);
        assert_eq!(at("202699221030"), 202_699_221_030);
    }

    #[test]
    fn record_timestamp_unit_follows_from_its_magnitude() {
        let time = |text: &str| record_time(text, false).unwrap();
        for text in [
            "1795343405",
            "1795343405000",
            "1795343405000000",
            "1795343405000000000",
            "1795343405.0",
            "2026-11-22T10:30:05Z",
            "2026-11-22 11:30:05+01:00",
        ] {
            assert_eq!(time(text), Some(1_795_343_405_000), "{text}");
        }
        assert_eq!(time("1795343405.1239"), Some(1_795_343_405_123));
        assert_eq!(time("77"), Some(77));
        assert_eq!((time(""), time("-1")), (None, None));
        assert_eq!(record_time("1795343405", true), Ok(Some(1_795_343_405)));
        for bad in ["01/02/2024", "1.79534E+12", "1h", "now"] {
            assert!(record_time(bad, false).is_err(), "{bad}");
        }
    }

    #[test]
    fn dates_written_as_small_numbers_are_not_stored_as_1970() {
        for text in ["46376", "46376.0", " 46376.4375", "46376,5"] {
            for refused in [field_time(text), record_time(text, false)] {
                assert!(
                    format!("{:?}", refused.unwrap_err()).contains("spreadsheet"),
                    "{text}"
                );
            }
        }
        for text in ["2026", "202611", "261122"] {
            assert!(
                format!("{:?}", field_time(text).unwrap_err()).contains("a year"),
                "{text}"
            );
        }
        assert_eq!(field_time("77"), Ok(Some(77)));
        assert_eq!(record_time("46376", true), Ok(Some(46_376)));
    }

    #[test]
    fn relative_times_are_parsed() {
        let ago = |text| parse_time(text).unwrap();
        assert_eq!(ago("90m"), TimeSpec::Ago(5_400_000));
        assert_eq!(ago("-1h30m"), TimeSpec::Ago(5_400_000));
        assert_eq!(ago("1d1s5ms"), TimeSpec::Ago(86_401_005));
        assert_eq!(ago("7d"), ago("1w"));
        assert_eq!(ago("1 day 1 hour"), ago("25h"));
        assert_eq!(ago("1s").resolve(Timestamp(5000)), Timestamp(4000));
        assert_eq!(ago("1d").resolve(Timestamp(5000)), Timestamp(0));
    }

    #[test]
    fn invalid_times_are_rejected() {
        for bad in [
            "",
            "-",
            "x",
            "5x",
            "h",
            "2026-13-01",
            "2025-02-29",
            "26-1-1",
            "2026-11/22",
            "22/11/2026",
            "2026-11-22 10:30 PM",
            "2026-11-22 10:30 +0100 CET",
            "2026-01-01T25:00",
            "2026-01-01T1",
            "2026-01-01T10:00+99",
            "2026-01-01-01",
            "2026-01-01T10:00:00.x",
        ] {
            assert!(parse_time(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn formatted_times_round_trip() {
        for millis in [
            0,
            1,
            951_782_400_000,
            1_709_164_800_000,
            1_795_343_405_123,
            4_102_444_799_999,
        ] {
            assert_eq!(at(&show_time(Timestamp(millis))), millis);
        }
        assert_eq!(show_time(Timestamp::NONE), "-");
        assert_eq!(
            show_time(Timestamp(i64::MAX)),
            "292278994-08-17T07:12:55.807Z"
        );
    }
}
