//! Java's date and time patterns, in the US English locale.

use chrono::{Datelike, Timelike};
use flow_model::time::{DAY_MS, days_of};
use flow_model::{Timestamp, Value, Zone, number};

use crate::Result;
use crate::text_form::{clamped_date, utf8};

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

enum Item {
    Literal(char),
    /// A pattern letter and how often it is repeated.
    Field(char, usize),
}

pub(crate) struct DatePattern {
    items: Vec<Item>,
    /// Follows `SimpleDateFormat`: `S` counts milliseconds, `u` is the weekday, and parsing is lenient.
    legacy: bool,
}

impl DatePattern {
    /// A pattern of `DateTimeFormatter`.
    pub(crate) fn new(pattern: &str) -> Result<Self> {
        let (mut items, mut quoted) = (Vec::new(), false);
        let mut chars = pattern.chars().peekable();
        while let Some(letter) = chars.next() {
            if letter == '\'' && chars.next_if_eq(&'\'').is_none() {
                quoted = !quoted;
            } else if quoted || !(letter.is_ascii_alphabetic() || letter == '[') {
                items.push(Item::Literal(letter));
            } else if "yuYMLdDQEewaHkKhmsSXxZ".contains(letter) {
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
        Ok(Self {
            items,
            legacy: false,
        })
    }

    /// A pattern of `SimpleDateFormat`.
    pub(crate) fn legacy(pattern: &str) -> Result<Self> {
        Ok(Self {
            legacy: true,
            ..Self::new(pattern)?
        })
    }

    pub(crate) fn format(&self, instant: Timestamp, zone: Zone) -> Value {
        let local = zone.to_local(instant);
        let mut out = Vec::with_capacity(32);
        for item in &self.items {
            match *item {
                Item::Literal(letter) => {
                    out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes())
                }
                Item::Field(letter @ ('X' | 'x' | 'Z'), count) => out.extend(
                    offset_text(letter, count, zone.offset_ms(instant.millis) / 60_000).bytes(),
                ),
                Item::Field(letter, count) => self.write_field(&mut out, letter, count, local),
            }
        }
        utf8(&out)
    }

    fn write_field(&self, out: &mut Vec<u8>, letter: char, count: usize, local: Timestamp) {
        let civil = local.civil();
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
            _ => civil.nanosecond() / self.fraction_unit(count),
        };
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

    /// The local time, and the offset if the text has one.
    pub(crate) fn parse(&self, mut text: &str) -> Option<(Timestamp, Option<Zone>)> {
        let mut parsed = Parsed {
            year: 1970,
            month: 1,
            day: 1,
            ..Parsed::default()
        };
        for (index, item) in self.items.iter().enumerate() {
            match *item {
                Item::Literal(letter) => text = text.strip_prefix(letter)?,
                Item::Field('M' | 'L', 3..) => parsed.month = take_name(&mut text, &MONTHS)? + 1,
                Item::Field('E', _) => _ = take_name(&mut text, &WEEKDAYS)?,
                Item::Field('a', _) => parsed.afternoon = take_name(&mut text, &["AM", "PM"])? == 1,
                Item::Field('X' | 'x' | 'Z', _) => {
                    let rest =
                        text.trim_start_matches(|c: char| c.is_ascii_digit() || "Z+-:".contains(c));
                    parsed.zone = Some(Zone::parse(text.strip_suffix(rest)?)?);
                    text = rest;
                }
                Item::Field(letter, count) => {
                    let adjacent = matches!(self.items.get(index + 1), Some(Item::Field(..)));
                    let fixed = !self.legacy && (count > 1 || letter == 'S');
                    let length = text
                        .bytes()
                        .take(if fixed || adjacent { count } else { 9 })
                        .take_while(u8::is_ascii_digit)
                        .count();
                    let value: u32 = text[..length]
                        .parse()
                        .ok()
                        .filter(|_| length <= 9 && (!fixed || length == count))?;
                    text = &text[length..];
                    self.set_field(&mut parsed, letter, count, value.into());
                }
            }
        }
        let valid = self.legacy
            || (text.is_empty() && parsed.hour < 24 && parsed.minute < 60 && parsed.second < 60);
        valid.then_some((parsed.resolve(self.legacy)?, parsed.zone))
    }

    fn set_field(&self, parsed: &mut Parsed, letter: char, count: usize, value: i64) {
        match letter {
            'y' | 'u' | 'Y' => {
                parsed.year = if count == 2 && value < 100 {
                    2000 + value
                } else {
                    value
                }
            }
            'M' | 'L' => parsed.month = value,
            'd' => parsed.day = value,
            'D' => parsed.day_of_year = Some(value),
            'h' if value == 12 => parsed.hour = 0,
            'k' if value == 24 => parsed.hour = 0,
            'H' | 'K' | 'h' | 'k' => parsed.hour = value,
            'm' => parsed.minute = value,
            's' => parsed.second = value,
            'S' => parsed.nanos = value * i64::from(self.fraction_unit(count)),
            _ => {}
        }
    }
}

#[derive(Default)]
struct Parsed {
    year: i64,
    month: i64,
    day: i64,
    day_of_year: Option<i64>,
    afternoon: bool,
    hour: i64,
    minute: i64,
    second: i64,
    nanos: i64,
    zone: Option<Zone>,
}

impl Parsed {
    /// With `lenient`, a field beyond its range carries into the next one.
    fn resolve(&self, lenient: bool) -> Option<Timestamp> {
        let months = self.year * 12 + self.month - 1;
        let days = match self.day_of_year {
            Some(day) => days_of(self.year as i32, 1, 1)? + day - 1,
            None if lenient => {
                days_of(
                    months.div_euclid(12) as i32,
                    months.rem_euclid(12) as u32 + 1,
                    1,
                )? + self.day
                    - 1
            }
            None => clamped_date(self.year as i32, self.month as u32, self.day as u32)?,
        };
        let hour = if self.afternoon && self.hour < 12 {
            self.hour + 12
        } else {
            self.hour
        };
        let seconds = (hour * 60 + self.minute) * 60 + self.second;
        Some(Timestamp {
            millis: days * DAY_MS + seconds * 1_000 + self.nanos / 1_000_000,
            nanos: (self.nanos % 1_000_000) as u32,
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

fn take_name(text: &mut &str, names: &[&str]) -> Option<i64> {
    let mut forms = names
        .iter()
        .zip(0..)
        .flat_map(|(name, index)| [(*name, index), (abbreviate(name, 3), index)]);
    let (name, index) = forms.find(|(name, _)| {
        text.get(..name.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(name))
    })?;
    *text = &text[name.len()..];
    Some(index)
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
