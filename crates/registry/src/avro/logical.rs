//! Avro's logical types as text: decimals with all their digits, and dates and times in ISO 8601.

use num_bigint::{BigInt, Sign};
use time::{Date, Month};

use crate::error::Checked;
use crate::json::Json;
use crate::limits::DECIMAL_DIGITS_MAX;

/// The Julian day of 1970-01-01.
const EPOCH_DAY: i32 = 2_440_588;
const DAY_SECONDS: i64 = 86_400;

/// A logical type. `digits` is the number of digits in the fraction of a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    None,
    Decimal { precision: usize, scale: usize },
    Uuid,
    Date,
    Time { digits: u32 },
    Timestamp { digits: u32, is_local: bool },
}

impl Logical {
    /// The logical type in a definition. One that is unknown or invalid is ignored, as the
    /// specification says.
    pub(super) fn of(json: &Json, kind: &str) -> Self {
        let name = json.get("logicalType").and_then(Json::str).unwrap_or("");
        let number = |key| json.get(key).and_then(Json::number::<usize>);
        let (stem, digits) = match name.rsplit_once('-') {
            Some((stem, "millis")) => (stem, 3),
            Some((stem, "micros")) => (stem, 6),
            Some((stem, "nanos")) => (stem, 9),
            _ => (name, 0),
        };

        match (stem, digits, kind) {
            ("decimal", 0, "bytes" | "fixed") => {
                match (number("precision"), number("scale").unwrap_or(0)) {
                    (Some(precision @ 1..=DECIMAL_DIGITS_MAX), scale) if scale <= precision => {
                        Self::Decimal { precision, scale }
                    }
                    _ => Self::None,
                }
            }
            ("uuid", 0, "fixed") if number("size") == Some(16) => Self::Uuid,
            ("uuid", 0, "string") => Self::Uuid,
            ("date", 0, "int") => Self::Date,
            ("time", 3, "int") | ("time", 6, "long") => Self::Time { digits },
            ("timestamp" | "local-timestamp", 1.., "long") => Self::Timestamp {
                digits,
                is_local: stem != "timestamp",
            },
            _ => Self::None,
        }
    }

    /// The text of a number; none for a plain number, or one outside the years 0 to 9999.
    pub(super) fn show_number(self, number: i64) -> Option<String> {
        match self {
            Self::None | Self::Decimal { .. } | Self::Uuid => None,
            Self::Date => show_date(number),
            Self::Time { digits } => (0..day(digits))
                .contains(&number)
                .then(|| show_time(number, digits)),
            Self::Timestamp { digits, is_local } => Some(format!(
                "{}T{}{}",
                show_date(number.div_euclid(day(digits)))?,
                show_time(number.rem_euclid(day(digits)), digits),
                if is_local { "" } else { "Z" }
            )),
        }
    }

    /// Parses a date or time into its underlying number.
    pub(super) fn parse_number(self, text: &str) -> Option<i64> {
        match self {
            Self::None | Self::Decimal { .. } | Self::Uuid => None,
            Self::Date => parse_date(text),
            Self::Time { digits } => parse_time(text, digits),
            Self::Timestamp { digits, is_local } => {
                let (date, rest) = text.split_once(['T', 't', ' '])?;
                let (time, zone) =
                    rest.split_at(rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len()));
                let ahead = match (zone.split_at_checked(1), is_local) {
                    (None, true) | (Some(("Z" | "z", "")), false) => 0,
                    (Some(("+", offset)), false) => parse_time(&format!("{offset}:00"), digits)?,
                    (Some(("-", offset)), false) => -parse_time(&format!("{offset}:00"), digits)?,
                    _ => return None,
                };
                let midnight = i128::from(parse_date(date)?) * i128::from(day(digits));
                i64::try_from(midnight + i128::from(parse_time(time, digits)? - ahead)).ok()
            }
        }
    }

    /// An example of the expected text, for error messages.
    pub(super) fn example(self) -> &'static str {
        match self {
            Self::None | Self::Decimal { .. } | Self::Uuid => "",
            Self::Date => " or a date such as \"2026-01-31\"",
            Self::Time { .. } => " or a time such as \"13:45:00.250\"",
            Self::Timestamp { is_local: true, .. } => {
                " or a time such as \"2026-01-31T13:45:00.250\""
            }
            Self::Timestamp {
                is_local: false, ..
            } => " or a time such as \"2026-01-31T13:45:00.250Z\"",
        }
    }
}

fn day(digits: u32) -> i64 {
    DAY_SECONDS * 10_i64.pow(digits)
}

fn show_date(days: i64) -> Option<String> {
    let julian = i32::try_from(days).ok()?.checked_add(EPOCH_DAY)?;
    let (year, month, day) = Date::from_julian_day(julian).ok()?.to_calendar_date();
    (0..=9_999)
        .contains(&year)
        .then(|| format!("{year:04}-{:02}-{day:02}", u8::from(month)))
}

fn show_time(ticks: i64, digits: u32) -> String {
    let (seconds, fraction) = (ticks / 10_i64.pow(digits), ticks % 10_i64.pow(digits));
    let (hour, minute, second) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    format!(
        "{hour:02}:{minute:02}:{second:02}.{fraction:0width$}",
        width = digits as usize
    )
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_digit())
}

/// Three numbers with a separator between them.
fn triple(text: &str, separator: char) -> Option<[u16; 3]> {
    let mut parts = text.splitn(3, separator);
    let mut next = || parts.next().filter(|it| is_digits(it))?.parse().ok();
    Some([next()?, next()?, next()?])
}

fn parse_date(text: &str) -> Option<i64> {
    // A year has four digits, or `31-01-26` would be read as one.
    let [year, month, day] = triple(text, '-').filter(|_| text.find('-') == Some(4))?;
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = Date::from_calendar_date(year.into(), month, day.try_into().ok()?).ok()?;
    Some((date.to_julian_day() - EPOCH_DAY).into())
}

/// Returns `None` if the text is invalid, or if its fraction is more precise than the type.
fn parse_time(text: &str, digits: u32) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let [hour, minute, second] = triple(whole, ':')?.map(i64::from);
    let (fraction, width) = (fraction.trim_end_matches('0'), digits as usize);
    if hour > 23 || minute > 59 || second > 59 || fraction.len() > width || !is_digits(fraction) {
        return None;
    }
    let fraction: i64 = format!("{fraction:0<width$}").parse().ok()?;
    Some((hour * 3_600 + minute * 60 + second) * 10_i64.pow(digits) + fraction)
}

/// A decimal as a JSON number.
pub(super) fn show_decimal(bytes: &[u8], scale: usize) -> Checked<String> {
    if bytes.len() > DECIMAL_DIGITS_MAX {
        return Err(format!("a decimal exceeds {DECIMAL_DIGITS_MAX} bytes"));
    }
    let unscaled = BigInt::from_signed_bytes_be(bytes);
    let mut text = format!(
        "{:0>width$}",
        unscaled.magnitude().to_string(),
        width = scale + 1
    );
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if unscaled.sign() == Sign::Minus {
        text.insert(0, '-');
    }
    Ok(text)
}

/// The two's complement of a decimal, extended to `size`; none if that would round it or it is too
/// large.
pub(super) fn parse_decimal(
    text: &str,
    precision: usize,
    scale: usize,
    size: Option<usize>,
) -> Option<Vec<u8>> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all = format!("{whole}{fraction}");
    if all.is_empty() || !is_digits(&all) {
        return None;
    }

    let trimmed = all.trim_end_matches('0');
    let significant = trimmed.trim_start_matches('0');
    let mut unscaled = BigInt::ZERO;
    if !significant.is_empty() {
        let zeros = (scale + all.len() - trimmed.len())
            .checked_add_signed(exponent.parse::<i16>().ok()?.into())?
            .checked_sub(fraction.len())
            .filter(|zeros| significant.len() + zeros <= precision)?;
        let sign = &mantissa[..mantissa.len() - unsigned.len()];
        unscaled = format!("{sign}{significant}{}", "0".repeat(zeros))
            .parse()
            .ok()?;
    }

    let bytes = unscaled.to_signed_bytes_be();
    let missing = size.unwrap_or(bytes.len()).checked_sub(bytes.len());
    let fill = if unscaled.sign() == Sign::Minus {
        0xff
    } else {
        0
    };
    Some(
        [
            vec![fill; missing.filter(|it| *it < DECIMAL_DIGITS_MAX)?],
            bytes,
        ]
        .concat(),
    )
}
