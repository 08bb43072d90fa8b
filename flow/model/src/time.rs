//! Dates, times and timestamps, and their ISO text.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime};

/// Milliseconds in a day.
pub const DAY_MS: i64 = 86_400_000;
/// 1970-01-01 in days from the start of the common era.
const EPOCH_DAYS: i64 = 719_163;

/// Time since 1970-01-01 00:00.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp {
    /// Whole milliseconds, rounded down.
    pub millis: i64,
    /// Nanoseconds within the millisecond.
    pub nanos: u32,
}

impl Timestamp {
    /// Whole milliseconds.
    #[inline]
    pub fn from_millis(millis: i64) -> Self {
        Self { millis, nanos: 0 }
    }

    /// Calendar fields, clamped to some 250,000 years around 1970.
    pub fn civil(self) -> NaiveDateTime {
        const SECONDS_MAX: i64 = 8_000_000_000_000;
        let seconds = self
            .millis
            .div_euclid(1_000)
            .clamp(-SECONDS_MAX, SECONDS_MAX);
        DateTime::from_timestamp(seconds, self.nano_of_second())
            .unwrap_or_default()
            .naive_utc()
    }

    /// Later by `millis`.
    #[inline]
    pub fn plus(self, millis: i64) -> Self {
        Self {
            millis: self.millis.saturating_add(millis),
            ..self
        }
    }

    /// Days since 1970.
    #[inline]
    pub fn days(self) -> i64 {
        self.millis.div_euclid(DAY_MS)
    }

    /// Milliseconds since midnight.
    #[inline]
    pub fn time_of_day(self) -> i64 {
        self.millis.rem_euclid(DAY_MS)
    }

    /// The fraction of the second.
    #[inline]
    pub fn nano_of_second(self) -> u32 {
        self.millis.rem_euclid(1_000) as u32 * 1_000_000 + self.nanos
    }

    /// Keeps `precision` fractional digits.
    #[inline]
    pub fn truncate(self, precision: u8) -> Self {
        match u32::from(precision) {
            3 => Self::from_millis(self.millis),
            digits @ 0..3 => Self::from_millis(
                self.millis
                    .saturating_sub(self.millis.rem_euclid(10_i64.pow(3 - digits))),
            ),
            digits => Self {
                nanos: self.nanos - self.nanos % 10_u32.pow(9 - digits.min(9)),
                ..self
            },
        }
    }
}

/// Days since 1970, if the date exists.
#[inline]
pub fn days_of(year: i32, month: u32, day: u32) -> Option<i64> {
    const DAYS_BEFORE: [u32; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];
    // In these years, each fourth one is a leap year.
    if let (1970..2100, 1..=12, 1..=31) = (year, month, day) {
        let (years, ordinal) = (
            year as u32 - 1970,
            DAYS_BEFORE[month as usize - 1] + day - 1,
        );
        if ordinal < DAYS_BEFORE[month as usize] {
            let leap_days = (years + 1 + u32::from(month > 2)) / 4;
            return Some(i64::from(years * 365 + leap_days + ordinal));
        }
    }
    days_of_any_date(year, month, day)
}

fn days_of_any_date(year: i32, month: u32, day: u32) -> Option<i64> {
    Some(i64::from(NaiveDate::from_ymd_opt(year, month, day)?.num_days_from_ce()) - EPOCH_DAYS)
}

#[inline]
fn number(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0, |sum, digit| {
        digit
            .is_ascii_digit()
            .then(|| sum * 10 + u32::from(digit - b'0'))
    })
}

/// Parses `yyyy-MM-dd` into days.
#[inline]
pub fn parse_date(text: &[u8]) -> Option<i64> {
    let [year @ .., b'-', m1, m2, b'-', d1, d2] = <[u8; 10]>::try_from(text).ok()? else {
        return None;
    };
    days_of(
        number(&year)? as i32,
        number(&[m1, m2])?,
        number(&[d1, d2])?,
    )
}

/// Parses a date like [`parse_date`], with one or two digits for month and day.
pub fn parse_short_date(text: &str) -> Option<i64> {
    parse_date(text.as_bytes()).or_else(|| {
        let fields: Vec<_> = text
            .split('-')
            .map(|field| format!("{field:0>2}"))
            .collect();
        parse_date(fields.join("-").as_bytes())
    })
}

/// Parses `HH:mm[:ss[.fraction]]` into the time since midnight.
#[inline]
pub fn parse_time(text: &[u8]) -> Option<Timestamp> {
    let [h1, h2, b':', m1, m2, rest @ ..] = text else {
        return None;
    };
    let (second, nanos) = match rest {
        [] => (0, 0),
        [b':', s1, s2] => (number(&[*s1, *s2])?, 0),
        [b':', s1, s2, b'.', f1, f2, f3] => {
            (number(&[*s1, *s2])?, number(&[*f1, *f2, *f3])? * 1_000_000)
        }
        [b':', s1, s2, b'.', fraction @ ..] if fraction.len() <= 9 => (
            number(&[*s1, *s2])?,
            number(fraction)? * 10_u32.pow(9 - fraction.len() as u32),
        ),
        _ => return None,
    };
    let (hour, minute) = (number(&[*h1, *h2])?, number(&[*m1, *m2])?);
    (hour < 24 && minute < 60 && second < 60).then(|| Timestamp {
        millis: i64::from(((hour * 60 + minute) * 60 + second) * 1_000 + nanos / 1_000_000),
        nanos: nanos % 1_000_000,
    })
}

/// Parses a date, `separator` and a time.
#[inline]
pub fn parse_timestamp(text: &[u8], separator: u8) -> Option<Timestamp> {
    let (date, time) = text.split_at_checked(10)?;
    Some(parse_time(time.strip_prefix(&[separator])?)?.plus(parse_date(date)? * DAY_MS))
}

/// As [`parse_timestamp`], for the usual `yyyy-MM-dd HH:mm:ss.SSS`. It reads eight bytes at a time.
#[inline]
pub fn parse_millis(text: &[u8; 23], separator: u8) -> Option<i64> {
    const ONES: u64 = u64::MAX / 255;
    let mut faults = 0;
    // Each byte of the result has the number of two digits that starts there.
    let mut pairs = |at: usize, form: [u8; 8]| {
        let digits = u64::from_le_bytes(std::array::from_fn(|index| text[at + index]))
            ^ u64::from_le_bytes(form);
        let headroom = u64::from_le_bytes(form.map(|it| if it == b'0' { 0x76 } else { 0x7f }));
        faults |= digits.wrapping_add(headroom) | digits;
        let pairs = digits.wrapping_mul(10).wrapping_add(digits >> 8);
        move |index: u32| (pairs >> (8 * index)) as u32 & 0xff
    };
    let (date, time, end) = (
        pairs(2, *b"00-00-00"),
        pairs(11, *b"00:00:00"),
        pairs(15, *b"0:00.000"),
    );
    let (hour, minute, second) = (time(0), time(3), time(6));
    if faults & (ONES << 7) != 0 || text[10] != separator || hour > 23 || minute > 59 || second > 59
    {
        return None;
    }

    let days = days_of(
        (number(&text[..2])? * 100 + date(0)) as i32,
        date(3),
        date(6),
    )?;
    let millis = ((hour * 60 + minute) * 60 + second) * 1_000 + end(4) * 100 + end(6);
    Some(days * DAY_MS + i64::from(millis))
}

/// Parses a time like [`parse_time`], with one or two digits for each field.
pub fn parse_short_time(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    let fields: Vec<_> = whole
        .split(':')
        .map(|field| format!("{field:0>2}"))
        .collect();
    parse_time((fields.join(":") + fraction).as_bytes())
}

/// A [short date](parse_short_date), and optionally a space and a [short time](parse_short_time).
pub fn parse_short_timestamp(text: &str) -> Option<Timestamp> {
    let (date, time) = text.split_once(' ').unwrap_or((text, "0:0"));
    Some(parse_short_time(time)?.plus(parse_short_date(date)? * DAY_MS))
}

/// How many fractional digits of a second are written.
#[derive(Debug, Clone, Copy)]
pub enum Fraction {
    /// As many as the value needs, and at least this many.
    AtLeast(u8),
    /// As many groups of three as the value needs.
    Groups,
}

#[inline]
fn pair(value: u32) -> [u8; 2] {
    const PAIRS: [[u8; 2]; 128] = {
        let (mut pairs, mut at) = ([[0; 2]; 128], 0);
        while at < 100 {
            pairs[at as usize] = [b'0' + at / 10, b'0' + at % 10];
            at += 1;
        }
        pairs
    };
    PAIRS[value as usize % PAIRS.len()]
}

/// Writes `yyyy-MM-dd`.
pub fn write_date(out: &mut Vec<u8>, days: i64) {
    let near = (days.unsigned_abs() < 10_000_000).then(|| (days + EPOCH_DAYS) as i32);
    let date = near
        .and_then(NaiveDate::from_num_days_from_ce_opt)
        .unwrap_or_else(|| {
            let clamped = Timestamp::from_millis(days.saturating_mul(DAY_MS)).civil();
            clamped.date()
        });
    let Ok(year @ 0..10_000) = u32::try_from(date.year()) else {
        let text = crate::infinity::name(days).map_or_else(|| date.to_string(), str::to_owned);
        return out.extend(text.bytes());
    };
    let text = append(out, b"0000-00-00");
    for (at, value) in [
        (0, year / 100),
        (2, year % 100),
        (5, date.month()),
        (8, date.day()),
    ] {
        text[at..at + 2].copy_from_slice(&pair(value));
    }
}

/// Appends a template. Filling it in place is faster than copying bytes that were just written.
#[inline(always)]
fn append<'a, const N: usize>(out: &'a mut Vec<u8>, template: &[u8; N]) -> &'a mut [u8; N] {
    out.extend_from_slice(template);
    out.last_chunk_mut().expect("it was appended")
}

/// Writes the time of day as `HH:mm:ss[.fraction]`.
#[inline]
pub fn write_time(out: &mut Vec<u8>, time: Timestamp, fraction: Fraction) {
    let of_day = time.time_of_day() as u32;
    let (seconds, millis) = (of_day / 1_000, of_day % 1_000);
    let text = append(out, b"00:00:00.000000000");
    for (at, value) in [
        (0, seconds / 3_600),
        (3, seconds / 60 % 60),
        (6, seconds % 60),
        (10, millis % 100),
    ] {
        text[at..at + 2].copy_from_slice(&pair(value));
    }
    text[9] = b'0' + (millis / 100) as u8;

    let needed = if time.nanos > 0 {
        let mut buffer = itoa::Buffer::new();
        let nanos = &buffer.format(1_000_000 + time.nanos % 1_000_000)[1..];
        text[12..].copy_from_slice(nanos.as_bytes());
        3 + nanos.trim_end_matches('0').len()
    } else {
        text[9..12]
            .iter()
            .rposition(|digit| *digit != b'0')
            .map_or(0, |last| last + 1)
    };
    let count = match fraction {
        Fraction::AtLeast(count) => needed.max(count.into()),
        Fraction::Groups => needed.next_multiple_of(3),
    };
    out.truncate(out.len() - (9 - count) - usize::from(count == 0));
}

/// Writes a date, `separator` and a time.
pub fn write_timestamp(out: &mut Vec<u8>, value: Timestamp, separator: u8, fraction: Fraction) {
    write_date(out, value.days());
    if crate::infinity::name(value.days()).is_none() {
        out.push(separator);
        write_time(out, value, fraction);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_counted_as_by_chrono() {
        for (year, month) in (1965..2105).flat_map(|year| (0..14).map(move |month| (year, month))) {
            for day in 0..33 {
                assert_eq!(
                    days_of(year, month, day),
                    days_of_any_date(year, month, day)
                );
            }
        }
    }

    #[test]
    fn milliseconds_are_parsed_as_any_timestamp_whatever_byte_is_changed() {
        for valid in [b"2024-02-29 23:59:59.999", b"1970-11-30 10:00:00.120"] {
            assert!(parse_millis(valid, b' ').is_some());
            for (at, byte) in (0..23).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
                let mut text = *valid;
                text[at] = byte;
                let found = parse_millis(&text, b' ').map(Timestamp::from_millis);
                assert_eq!(
                    found,
                    parse_timestamp(&text, b' '),
                    "{}",
                    text.escape_ascii()
                );
            }
        }
    }

    #[test]
    fn timestamps_are_written_as_by_chrono_and_read_again() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let value = Timestamp {
                millis: rng.i64(-62_167_219_200_000..253_402_300_800_000),
                nanos: rng.u32(..1_000_000),
            };
            let value = value.truncate(rng.u8(..10));
            let [groups, shortest] = [Fraction::Groups, Fraction::AtLeast(0)].map(|fraction| {
                let mut text = Vec::new();
                write_timestamp(&mut text, value, b' ', fraction);
                assert_eq!(parse_timestamp(&text, b' '), Some(value));
                String::from_utf8(text).unwrap()
            });
            assert_eq!(groups, value.civil().to_string());
            let (whole, fraction) = groups.split_at(19);
            let fraction = fraction.trim_end_matches('0');
            assert_eq!(shortest, format!("{whole}{fraction}"));
        }
    }
}
