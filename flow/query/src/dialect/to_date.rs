//! `to_date` and `to_timestamp` with a format, step by step as PostgreSQL reads the text.

use std::collections::BTreeMap;

use super::datetime::{HOUR_MICROS, MINUTE_MICROS, SECOND_MICROS};
use super::datum::Datum;
use super::input::date_micros;
use super::to_char::{DAYS, strip};
use super::{invalid, out_of_range, unsupported};
use crate::Result;

#[rustfmt::skip]
const MONTHS: [&str; 12] = [
    "January", "February", "March", "April", "May", "June", "July", "August", "September",
    "October", "November", "December",
];

/// The calendar field that a pattern reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Field {
    Year,
    Month,
    Day,
    Weekday,
    Hour,
    Minute,
    Second,
    Millisecond,
    Microsecond,
    /// 1 for AM and 2 for PM.
    Half,
    /// 1 for AD and 2 for BC.
    Era,
}

/// Whether a field is written in digits or as a name.
#[derive(Clone, Copy)]
enum Form {
    /// Digits, with their usual count.
    Digits(usize),
    /// Counted from 1, and cut to this length.
    Names(&'static [&'static str], usize),
}

/// Longer patterns precede those that they start with.
const PATTERNS: [(&str, Field, Form); 21] = [
    ("YYYY", Field::Year, Form::Digits(4)),
    ("YYY", Field::Year, Form::Digits(3)),
    ("YY", Field::Year, Form::Digits(2)),
    ("Y", Field::Year, Form::Digits(1)),
    ("MONTH", Field::Month, Form::Names(&MONTHS, 9)),
    ("MON", Field::Month, Form::Names(&MONTHS, 3)),
    ("MM", Field::Month, Form::Digits(2)),
    ("DAY", Field::Weekday, Form::Names(&DAYS, 9)),
    ("DY", Field::Weekday, Form::Names(&DAYS, 3)),
    ("DD", Field::Day, Form::Digits(2)),
    ("HH24", Field::Hour, Form::Digits(2)),
    ("HH12", Field::Hour, Form::Digits(2)),
    ("HH", Field::Hour, Form::Digits(2)),
    ("MI", Field::Minute, Form::Digits(2)),
    ("SS", Field::Second, Form::Digits(2)),
    ("MS", Field::Millisecond, Form::Digits(3)),
    ("US", Field::Microsecond, Form::Digits(6)),
    ("AM", Field::Half, Form::Names(&["AM", "PM"], 2)),
    ("PM", Field::Half, Form::Names(&["AM", "PM"], 2)),
    ("AD", Field::Era, Form::Names(&["AD", "BC"], 2)),
    ("BC", Field::Era, Form::Names(&["AD", "BC"], 2)),
];
/// Patterns of PostgreSQL that would be taken for shorter ones.
const REFUSED: [&str; 4] = ["DDD", "SSSS", "Y,YYY", "TM"];

/// One part of a parsed format.
enum Node {
    /// An entry of [`PATTERNS`], and whether it has the prefix `FM`.
    Pattern((&'static str, Field, Form), bool),
    Separator,
    Character(char),
}

fn nodes(format: &str) -> Result<Vec<Node>> {
    let (mut nodes, mut rest, mut is_quoted) = (Vec::new(), format, false);
    while let Some(first) = rest.chars().next() {
        let unpadded = strip(rest, "FM");
        let start = unpadded.unwrap_or(rest);
        let found = (PATTERNS.into_iter()).find_map(|it| Some((it, strip(start, it.0)?)));
        let is_refused = REFUSED.iter().any(|it| strip(start, it).is_some())
            || found.is_some_and(|(_, after)| strip(after, "TH").is_some());
        if let Some((pattern, after)) = found.filter(|_| !is_quoted && !is_refused) {
            nodes.push(Node::Pattern(pattern, unpadded.is_some()));
            rest = after;
            continue;
        }

        let is_pattern = is_refused || (first.is_ascii_alphabetic() && first != 'T');
        match first {
            '"' => is_quoted = !is_quoted,
            _ if first == '\\' || (is_pattern && !is_quoted) => {
                return Err(unsupported(format!("reading a date as {rest:?}")));
            }
            _ if !is_quoted && is_separator(first) => nodes.push(Node::Separator),
            _ => nodes.push(Node::Character(first)),
        }
        rest = &rest[first.len_utf8()..];
    }
    Ok(nodes)
}

fn is_separator(c: char) -> bool {
    c.is_ascii_punctuation() || c.is_ascii_whitespace()
}

/// Takes an integer with its sign, and tells how many characters it had.
fn integer(text: &mut &str, width: Option<usize>) -> Option<(i64, usize)> {
    let available = width.map_or(Some(*text), |width| text.get(..width))?;
    let unsigned = available.strip_prefix(['+', '-']).unwrap_or(available);
    let after = unsigned.trim_start_matches(|c: char| c.is_ascii_digit());
    let length = available.len() - after.len();
    let value = available[..length].parse::<i32>().ok()?;
    *text = &text[length..];
    (width.is_none() || after.is_empty()).then_some((value.into(), length))
}

fn name(text: &mut &str, names: &[&str], length: usize) -> Option<i64> {
    let (number, rest) = (1..).zip(names).find_map(|(number, name)| {
        let name = &name[..length.min(name.len())];
        let (start, rest) = text.split_at_checked(name.len())?;
        start.eq_ignore_ascii_case(name).then_some((number, rest))
    })?;
    *text = rest;
    Some(number)
}

/// A number that another follows at once has its full width.
fn number(text: &mut &str, field: Field, width: usize, is_delimited: bool) -> Option<i64> {
    let (value, length) = integer(text, Some(width).filter(|_| !is_delimited))?;
    Some(match (field, value) {
        // A short year is the one nearest to 2020.
        (Field::Year, ..70 | 100..520) if width < 4 && length < 4 => value + 2000,
        (Field::Year, ..100) if width < 4 && length < 4 => value + 1900,
        (Field::Year, _) if width < 4 && length < 4 => value + 1000,
        (Field::Millisecond | Field::Microsecond, _) => {
            value * 10_i64.pow(width.saturating_sub(length) as u32)
        }
        _ => value,
    })
}

/// The fields of a text, and whether its clock has 12 hours. What follows the format is ignored.
fn read(mut text: &str, nodes: &[Node]) -> Option<(BTreeMap<Field, i64>, bool)> {
    let (mut fields, mut has_halves) = (BTreeMap::new(), false);
    // The characters that were skipped beyond those of the format.
    let mut surplus = 0_isize;
    let skip_spaces = |text: &mut &str| {
        let length = std::mem::replace(text, text.trim_ascii_start()).len();
        (length - text.len()) as isize
    };
    for (at, node) in nodes.iter().enumerate() {
        if text.is_empty() {
            break;
        } else if at == 0 || matches!(node, Node::Pattern(..)) {
            surplus += skip_spaces(&mut text);
        }
        match *node {
            Node::Separator => match text.strip_prefix(is_separator) {
                Some(rest) => text = rest,
                None => surplus -= 1,
            },
            Node::Character(_) if surplus > 0 => surplus -= 1,
            Node::Character(_) => text = text.strip_prefix(|_| true).unwrap_or(text),
            Node::Pattern((pattern, field, form), is_unpadded) => {
                let precedes_digits = matches!(
                    nodes.get(at + 1),
                    Some(Node::Pattern((.., Form::Digits(_)), _) | Node::Character('0'..='9'))
                );
                let value = match form {
                    Form::Names(names, length) => name(&mut text, names, length)?,
                    Form::Digits(width) => {
                        number(&mut text, field, width, is_unpadded || !precedes_digits)?
                    }
                };
                let earlier = fields.insert(field, value);
                if earlier.is_some_and(|it| it != 0 && it != value) {
                    return None;
                }
                has_halves |= field == Field::Half || (field == Field::Hour && pattern != "HH24");
                surplus = skip_spaces(&mut text);
            }
        }
    }
    Some((fields, has_halves))
}

/// A field that is 0 counts as absent, and the year is then 1 BC.
fn local_micros(fields: &BTreeMap<Field, i64>, has_halves: bool) -> Option<i64> {
    let get = |field| fields.get(&field).copied().unwrap_or(0);
    let or = |value: i64, default| if value == 0 { default } else { value };
    let below = |value: i64, end: i64| Some(value).filter(|it| (0..end).contains(it));
    let year = get(Field::Year) * if get(Field::Era) == 2 { -1 } else { 1 };
    let year = Some(or(year, -1)).filter(|it| *it > -4714)?;
    let hour = match has_halves {
        true => (below(get(Field::Hour) - 1, 12)? + 1) % 12 + 12 * (get(Field::Half) / 2),
        false => below(get(Field::Hour), 24)?,
    };
    let fraction = get(Field::Millisecond) * 1000 + get(Field::Microsecond);
    Some(
        date_micros(year, or(get(Field::Month), 1), or(get(Field::Day), 1))?
            + hour * HOUR_MICROS
            + below(get(Field::Minute), 60)? * MINUTE_MICROS
            + below(get(Field::Second), 60)? * SECOND_MICROS
            + below(fraction, SECOND_MICROS)?,
    )
}

/// The local time that a text has in a format.
pub(super) fn parse(arguments: &[Datum]) -> Result<Datum> {
    let (text, format) = (arguments[0].text()?, arguments[1].text()?);
    let (fields, has_halves) = read(text, &nodes(format)?)
        .ok_or_else(|| invalid(format!("{text:?} does not have the format {format:?}")))?;
    let micros = local_micros(&fields, has_halves);
    let micros = micros.ok_or_else(|| out_of_range(&format!("a field of {text:?} is")))?;
    Ok(Datum::Timestamp(micros, None))
}
