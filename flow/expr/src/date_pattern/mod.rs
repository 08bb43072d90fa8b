//! Java's date and time patterns, in the US English locale.

mod parse;
mod recent;

use chrono::{Datelike, NaiveDateTime, Timelike};
use flow_model::time::DAY_MS;
use flow_model::{Timestamp, Value, Zone, number};
pub(crate) use recent::RecentTimes;

use crate::Result;
use crate::text_form::utf8;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = [
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
    "Sunday",
];

/// One part of a pattern: a literal, a repeated letter, or an optional section.
#[derive(Debug)]
enum Item {
    Literal(char),
    /// A pattern letter and how often it is repeated.
    Field(char, usize),
    /// `[…]`
    Optional(Vec<Item>),
}

/// The letters of offsets and zones.
const ZONES: &str = "XxZzV";
/// The deepest nesting of optional sections.
const DEPTH_MAX: usize = 16;

/// One of Java's patterns for dates and times.
#[derive(Debug)]
pub struct DatePattern {
    items: Vec<Item>,
    /// Follows `SimpleDateFormat`: `S` counts milliseconds, `u` is the weekday, and parsing is
    /// lenient.
    legacy: bool,
}

impl DatePattern {
    /// A pattern of `DateTimeFormatter`.
    pub fn new(pattern: &str) -> Result<Self> {
        Self::compile(pattern, false)
    }

    /// A pattern of `SimpleDateFormat`.
    pub(crate) fn legacy(pattern: &str) -> Result<Self> {
        Self::compile(pattern, true)
    }

    fn compile(pattern: &str, legacy: bool) -> Result<Self> {
        let (mut items, mut enclosing, mut quoted) = (Vec::new(), Vec::new(), false);
        let close = |items: &mut Vec<Item>, outer| {
            let section = std::mem::replace(items, outer);
            items.push(Item::Optional(section));
        };
        let mut chars = pattern.chars().peekable();
        while let Some(letter) = chars.next() {
            let is_bracket = !legacy && matches!(letter, '[' | ']');
            if letter == '\'' && chars.next_if_eq(&'\'').is_none() {
                quoted = !quoted;
            } else if quoted || !(letter.is_ascii_alphabetic() || is_bracket) {
                items.push(Item::Literal(letter));
            } else if letter == '[' && enclosing.len() < DEPTH_MAX {
                enclosing.push(std::mem::take(&mut items));
            } else if let Some(outer) = enclosing.pop_if(|_| letter == ']') {
                close(&mut items, outer);
            } else if "yuYMLdDQEewaHkKhmsSnXxZzV".contains(letter) {
                items.push(Item::Field(
                    letter,
                    1 + std::iter::from_fn(|| chars.next_if_eq(&letter)).count(),
                ));
            } else {
                return Err(format!(
                    "'{letter}' in the date pattern '{pattern}' is not supported; put literal text in single quotes"
                ));
            }
        }
        enclosing
            .into_iter()
            .rev()
            .for_each(|outer| close(&mut items, outer));
        Ok(Self { items, legacy })
    }

    /// The text of an instant in a time zone.
    pub fn format(&self, instant: Timestamp, zone: Zone) -> Value {
        let mut out = Vec::with_capacity(32);
        self.write(&mut out, &self.items, instant, zone);
        utf8(&out)
    }

    fn write(&self, out: &mut Vec<u8>, items: &[Item], instant: Timestamp, zone: Zone) {
        let offset_ms = zone.offset_ms(instant.millis);
        let offset = |letter, count| offset_text(letter, count, offset_ms / 60_000);
        let local = instant.plus(offset_ms);
        let civil = local.civil();
        for item in items {
            match *item {
                Item::Literal(letter) if letter.is_ascii() => out.push(letter as u8),
                Item::Literal(letter) => {
                    out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes())
                }
                Item::Field(letter @ ('X' | 'x' | 'Z'), count) => {
                    out.extend(offset(letter, count).bytes())
                }
                Item::Field('z' | 'V', _) => out.extend(
                    zone.abbreviation(instant)
                        .unwrap_or_else(|| format!("GMT{}", offset('x', 3)))
                        .bytes(),
                ),
                Item::Field(letter, count) => self.write_field(out, letter, count, (local, civil)),
                // Flink formats a local time, which has no zone.
                Item::Optional(ref section) => {
                    if !section.iter().any(
                        |item| matches!(item, Item::Field(letter, _) if ZONES.contains(*letter)),
                    ) {
                        self.write(out, section, instant, zone);
                    }
                }
            }
        }
    }

    fn write_field(
        &self,
        out: &mut Vec<u8>,
        letter: char,
        count: usize,
        (local, civil): (Timestamp, NaiveDateTime),
    ) {
        // A week belongs to the year of its last day.
        let saturday = || {
            local
                .plus(i64::from(7 - civil.weekday().number_from_sunday()) * DAY_MS)
                .civil()
        };
        let year = |year: i32| {
            if count == 2 {
                year.unsigned_abs() % 100
            } else {
                year.unsigned_abs()
            }
        };
        let value = match (letter, count) {
            ('M' | 'L', 3..) => {
                return out.extend(abbreviate(MONTHS[civil.month0() as usize], count).bytes());
            }
            ('E', _) | ('e', 3..) => {
                return out.extend(abbreviate(WEEKDAYS[civil.weekday() as usize], count).bytes());
            }
            ('a', _) => {
                return out.extend_from_slice(if civil.hour() < 12 { b"AM" } else { b"PM" });
            }
            ('Q', 3..) => return out.extend(format!("Q{}", civil.quarter()).bytes()),
            ('u', _) if self.legacy => civil.weekday().number_from_monday(),
            ('y' | 'u', _) => year(civil.year()),
            ('Y', _) => year(saturday().year()),
            ('w', _) => saturday().ordinal0() / 7 + 1,
            ('Q', _) => civil.quarter(),
            ('M' | 'L', _) => civil.month(),
            ('d', _) => civil.day(),
            ('D', _) => civil.ordinal(),
            ('e', _) => civil.weekday().number_from_sunday(),
            ('H', _) => civil.hour(),
            ('k', _) => (civil.hour() + 23) % 24 + 1,
            ('K', _) => civil.hour() % 12,
            ('h', _) => civil.hour12().1,
            ('m', _) => civil.minute(),
            ('s', _) => civil.second(),
            ('n', _) => civil.nanosecond(),
            _ => civil.nanosecond() / self.fraction_unit(count),
        };
        if count == 2 && value < 100 {
            return out.extend_from_slice(&[value / 10, value % 10].map(|it| b'0' + it as u8));
        }
        out.extend((value.max(1).ilog10() as usize + 1..count).map(|_| b'0'));
        number::write_int(out, value.into());
    }

    /// Nanoseconds in the last digit of a fraction.
    fn fraction_unit(&self, digits: usize) -> u32 {
        10_u32.pow(if self.legacy {
            6
        } else {
            9 - digits.min(9) as u32
        })
    }
}

fn abbreviate(name: &str, count: usize) -> &str {
    if count > 3 {
        name
    } else {
        name.get(..3).unwrap_or(name)
    }
}

fn offset_text(letter: char, count: usize, offset_minutes: i64) -> String {
    let sign = if offset_minutes < 0 { '-' } else { '+' };
    let (hours, minutes) = (offset_minutes.abs() / 60, offset_minutes.abs() % 60);
    match (letter, count) {
        ('X', _) | ('Z', 5) if offset_minutes == 0 => "Z".to_owned(),
        ('X' | 'x', 1) if minutes == 0 => format!("{sign}{hours:02}"),
        ('X' | 'x', 3) | (_, 5) => format!("{sign}{hours:02}:{minutes:02}"),
        _ => format!("{sign}{hours:02}{minutes:02}"),
    }
}
