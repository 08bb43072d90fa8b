//! Text to time. `DateTimeFormatter` checks fields against each other, and `SimpleDateFormat` takes
//! nearly anything.

use chrono::Datelike;
use flow_model::time::{DAY_MS, days_of};
use flow_model::{Timestamp, Zone};

use super::{DatePattern, Item, MONTHS, WEEKDAYS, ZONES, abbreviate};
use crate::text_form::clamped_date;

/// Minutes east of UTC.
const ZONE_NAMES: [(&str, i64); 19] = [
    ("PST", -480),
    ("PDT", -420),
    ("MST", -420),
    ("MDT", -360),
    ("CST", -360),
    ("CDT", -300),
    ("EST", -300),
    ("EDT", -240),
    ("WET", 0),
    ("WEST", 60),
    ("BST", 60),
    ("CET", 60),
    ("CEST", 120),
    ("EET", 120),
    ("EEST", 180),
    ("MSK", 180),
    ("HKT", 480),
    ("JST", 540),
    ("KST", 540),
];

/// The calendar fields that were read from a text.
#[derive(Clone, Default)]
struct Fields {
    year: Option<i64>,
    week_year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    weekday: Option<i64>,
    hour: Option<i64>,
    hour_of_half: Option<i64>,
    half: Option<i64>,
    minute: Option<i64>,
    second: Option<i64>,
    nanos: Option<i64>,
    zone: Option<Zone>,
}

impl DatePattern {
    /// The local time, and the zone if the text has one. `now_ms` gives a year of two digits its
    /// century.
    pub(crate) fn parse(&self, text: &str, now_ms: i64) -> Option<(Timestamp, Option<Zone>)> {
        let mut fields = Fields::default();
        let rest = self.read(&self.items, text, &mut fields, now_ms)?;
        let (days, hour) = if self.legacy {
            (fields.lenient_date()?, fields.lenient_hour())
        } else {
            (
                fields.strict_date().filter(|_| rest.is_empty())?,
                fields.strict_hour()?,
            )
        };
        let [minute, second, nanos] =
            [fields.minute, fields.second, fields.nanos].map(Option::unwrap_or_default);
        let local = Timestamp {
            millis: days * DAY_MS
                + ((hour * 60 + minute) * 60 + second) * 1_000
                + nanos / 1_000_000,
            nanos: (nanos % 1_000_000) as u32,
        };
        Some((local, fields.zone))
    }

    /// Returns the text that is left.
    fn read<'a>(
        &self,
        items: &[Item],
        mut text: &'a str,
        fields: &mut Fields,
        now_ms: i64,
    ) -> Option<&'a str> {
        for (index, item) in items.iter().enumerate() {
            let (letter, count) = match item {
                Item::Field(letter, count) => (*letter, *count),
                Item::Literal(letter) => {
                    text = text.strip_prefix(*letter)?;
                    continue;
                }
                Item::Optional(section) => {
                    let mut tried = fields.clone();
                    if let Some(rest) = self.read(section, text, &mut tried, now_ms) {
                        (text, *fields) = (rest, tried);
                    }
                    continue;
                }
            };
            if self.legacy {
                text = text.trim_start_matches([' ', '\t']);
            }
            let value = match (letter, count) {
                ('M' | 'L', 3..) => self.take_name(&mut text, &MONTHS, count)? + 1,
                ('E', _) => self.take_name(&mut text, &WEEKDAYS, count)?,
                ('a', _) => self.take_name(&mut text, &["AM", "PM"], count)?,
                _ if ZONES.contains(letter) => {
                    fields.zone = Some(take_zone(&mut text, letter)?);
                    continue;
                }
                _ => {
                    let is_adjacent = matches!(items.get(index + 1), Some(Item::Field(next, _)) if !ZONES.contains(*next));
                    self.take_number(&mut text, letter, count, is_adjacent)?
                }
            };
            self.set(fields, (letter, count), value, now_ms)?;
        }
        Some(text)
    }

    fn take_number(
        &self,
        text: &mut &str,
        letter: char,
        count: usize,
        is_adjacent: bool,
    ) -> Option<i64> {
        let is_fixed = !self.legacy && (letter == 'S' || (count > 1 && letter != 'D'));
        let digits = text
            .bytes()
            .take(if is_fixed || is_adjacent { count } else { 9 });
        let (number, rest) = text.split_at(digits.take_while(u8::is_ascii_digit).count());
        *text = rest;
        number
            .parse()
            .ok()
            .filter(|_| number.len() <= 9 && (!is_fixed || number.len() == count))
    }

    fn take_name(&self, text: &mut &str, names: &[&str], count: usize) -> Option<i64> {
        let counts = if self.legacy { [4, 3] } else { [count; 2] };
        let mut forms = names
            .iter()
            .zip(0..)
            .flat_map(|(name, index)| counts.map(|count| (abbreviate(name, count), index)));
        let (name, index) = forms.find(|(name, _)| {
            text.get(..name.len()).is_some_and(|start| {
                start == *name || (self.legacy && start.eq_ignore_ascii_case(name))
            })
        })?;
        *text = &text[name.len()..];
        Some(index)
    }

    fn set(
        &self,
        fields: &mut Fields,
        (letter, count): (char, usize),
        value: i64,
        now_ms: i64,
    ) -> Option<()> {
        let year = || match value {
            ..100 if count <= 2 && self.legacy => {
                let first = i64::from(Timestamp::from_millis(now_ms).civil().year()) - 80;
                first + (value - first).rem_euclid(100)
            }
            _ if count == 2 && !self.legacy => 2000 + value,
            _ => value,
        };
        let (field, value) = match letter {
            'u' if self.legacy => return Some(()),
            'y' | 'u' => (&mut fields.year, year()),
            'Y' => (&mut fields.week_year, year()),
            'M' | 'L' => (&mut fields.month, value),
            'd' => (&mut fields.day, value),
            'D' => (&mut fields.day_of_year, value),
            'E' => (&mut fields.weekday, value),
            'a' => (&mut fields.half, value),
            'k' if value == 24 => (&mut fields.hour, 0),
            'H' | 'k' => (&mut fields.hour, value),
            'h' if value == 12 => (&mut fields.hour_of_half, 0),
            'h' | 'K' => (&mut fields.hour_of_half, value),
            'm' => (&mut fields.minute, value),
            's' => (&mut fields.second, value),
            'S' => (
                &mut fields.nanos,
                value * i64::from(self.fraction_unit(count)),
            ),
            'n' => (&mut fields.nanos, value),
            _ => return Some(()),
        };
        let conflicts = field.replace(value).is_some_and(|earlier| earlier != value);
        (self.legacy || !conflicts).then_some(())
    }
}

impl Fields {
    /// A field beyond its range carries into the next one. A week-based year overrides month and
    /// day.
    fn lenient_date(&self) -> Option<i64> {
        if let (Some(year), None) = (self.week_year, self.year) {
            // The Sunday that starts its first week. 1970 starts on a Thursday.
            let first = days_of(year as i32, 1, 1)?;
            return Some(first - (first + 4).rem_euclid(7));
        }
        let (month, day) = match self.day_of_year {
            Some(day) => (1, day),
            None => (self.month.unwrap_or(1), self.day.unwrap_or(1)),
        };
        let months = self.year.unwrap_or(1970) * 12 + month - 1;
        Some(
            days_of(
                months.div_euclid(12) as i32,
                months.rem_euclid(12) as u32 + 1,
                1,
            )? + day
                - 1,
        )
    }

    fn lenient_hour(&self) -> i64 {
        self.hour
            .unwrap_or(self.hour_of_half.unwrap_or(0) + 12 * self.half.unwrap_or(0))
    }

    /// Of an incomplete date, Flink takes year, month and day alone.
    fn strict_date(&self) -> Option<i64> {
        let (month, day) = (self.month.unwrap_or(1) as u32, self.day.unwrap_or(1) as u32);
        let days = match (self.year, self.month.and(self.day), self.day_of_year) {
            (Some(year), Some(_), _) => clamped_date(year as i32, month, day)?,
            (Some(year), None, Some(day)) => days_of(year as i32, 1, 1)? + day - 1,
            (year, ..) => return days_of(year.unwrap_or(1970) as i32, month, day),
        };
        let date = Timestamp::from_millis(days * DAY_MS).civil();
        let checks = [
            (self.month, date.month()),
            (self.day_of_year, date.ordinal()),
            (self.weekday, date.weekday().num_days_from_monday()),
        ];
        checks
            .iter()
            .all(|(given, real)| given.is_none_or(|given| given == i64::from(*real)))
            .then_some(days)
    }

    /// Without AM or PM, an hour of the half day says nothing, and Flink takes zero.
    fn strict_hour(&self) -> Option<i64> {
        let hour = self
            .hour
            .or(self
                .hour_of_half
                .zip(self.half)
                .map(|(hour, half)| hour + 12 * half))
            .unwrap_or(0);
        let [minute, second, nanos] =
            [self.minute, self.second, self.nanos].map(Option::unwrap_or_default);
        let is_valid = self.hour_of_half.is_none_or(|hour| hour < 12)
            && hour < 24
            && minute < 60
            && second < 60;
        (is_valid || (hour, minute, second, nanos) == (24, 0, 0, 0)).then_some(hour)
    }
}

fn take_zone(text: &mut &str, letter: char) -> Option<Zone> {
    let is_named = !matches!(letter, 'X' | 'x');
    let is_part = |c: char| {
        c.is_ascii_digit()
            || "Z+-:".contains(c)
            || (is_named && (c.is_ascii_alphabetic() || "/_".contains(c)))
    };
    let (name, rest) = text.split_at(text.find(|c| !is_part(c)).unwrap_or(text.len()));
    *text = rest;
    let known = ZONE_NAMES.iter().find(|(known, _)| *known == name);
    known
        .map(|(_, minutes)| Zone::Fixed(minutes * 60_000))
        .or_else(|| Zone::parse(name))
}
