//! The functions on regular expressions. Of the matches that start at one place PostgreSQL takes
//! the longest, and Rust's engines take the first that the pattern offers.

use std::cell::RefCell;

use datafusion::arrow::datatypes::DataType;
use regex_automata::meta::Regex;
use regex_automata::util::captures::Captures;
use regex_automata::{Anchored, Input, Match, MatchKind};
use regex_syntax::hir::Hir;

use super::call::{BOOL, INT, Overload, TEXT, overload};
use super::datum::Datum;
use super::patterns::{like, regex, similar};
use super::type_rules::Class::{Int, Text};
use super::{division, invalid, unsupported};
use crate::Result;

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload("dialect_regex", &[Text], TEXT, |a| regex(a[0].text()?, "").map(Datum::from)),
    overload("dialect_like", &[Text, Text], TEXT, |a| like(a[0].text()?, a[1].text()?).map(Datum::from)),
    overload("dialect_similar", &[Text, Text], TEXT, |a| similar(a[0].text()?, a[1].text()?).map(Datum::from)),
    overload("regexp_like", &[Text, Text], BOOL, is_match),
    overload("regexp_like", &[Text, Text, Text], BOOL, is_match),
    overload("regexp_match", &[Text, Text], |_| texts(), groups),
    overload("regexp_match", &[Text, Text, Text], |_| texts(), groups),
    overload("dialect_regexp_substr", &[Text, Text], TEXT, first_match),
    overload("regexp_count", &[Text, Text], INT, count),
    overload("regexp_count", &[Text, Text, Int], INT, count),
    overload("regexp_count", &[Text, Text, Int, Text], INT, count),
    overload("regexp_replace", &[Text, Text, Text], TEXT, replace),
    overload("regexp_replace", &[Text, Text, Text, Text], TEXT, replace),
    overload("regexp_replace", &[Text, Text, Text, Int], TEXT, replace),
    overload("regexp_replace", &[Text, Text, Text, Int, Int], TEXT, replace),
    overload("regexp_replace", &[Text, Text, Text, Int, Int, Text], TEXT, replace),
    overload("regexp_instr", &[Text, Text], INT, position),
    overload("regexp_instr", &[Text, Text, Int], INT, position),
    overload("regexp_instr", &[Text, Text, Int, Int], INT, position),
    overload("regexp_instr", &[Text, Text, Int, Int, Int], INT, position),
    overload("regexp_instr", &[Text, Text, Int, Int, Int, Text], INT, position),
    overload("regexp_instr", &[Text, Text, Int, Int, Int, Text, Int], INT, position),
    // DataFusion's forms, which cannot ask for the end of a match.
    overload("regexp_instr", &[Text, Text, Int, Int, Text], INT, position_of_start),
    overload("regexp_instr", &[Text, Text, Int, Int, Text, Int], INT, position_of_start),
];

/// A compiled regular expression, with the pattern and flags that it was made from.
struct Compiled {
    pattern: String,
    flags: String,
    first: Regex,
    /// Absent if the pattern leaves no choice between matches.
    longest: Option<Regex>,
    prefers_shortest: bool,
    /// Absent if PostgreSQL divides every match among the groups in the same way.
    parts: Option<Hir>,
}

thread_local! {
    /// The pattern of the last row is nearly always that of the next.
    static LAST: RefCell<Option<Compiled>> = const { RefCell::new(None) };
}

fn texts() -> DataType {
    DataType::new_list(DataType::Utf8, true)
}

/// Whether the first quantifier is like `*?`, so that PostgreSQL takes the shortest match.
fn prefers_shortest(pattern: &str) -> bool {
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => _ = chars.next(),
            '(' if chars.as_str().starts_with('?') => _ = chars.next(),
            '[' => _ = chars.find(|it| *it == ']'),
            '*' | '+' | '?' | '}' => return chars.next() == Some('?'),
            _ => {}
        }
    }
    false
}

impl Compiled {
    fn new(pattern: &str, flags: &str) -> Result<Self> {
        let translated = regex(pattern, flags)?;
        let all = Regex::config().match_kind(MatchKind::All);
        let longest = (pattern.contains(['|', '?', '(']))
            .then(|| (Regex::builder().configure(all).build(&translated)).map_err(invalid));
        let parts = regex_syntax::parse(&translated).map_err(invalid)?;
        Ok(Self {
            parts: Some(parts).filter(division::may_differ),
            pattern: pattern.to_owned(),
            flags: flags.to_owned(),
            first: Regex::new(&translated).map_err(invalid)?,
            longest: longest.transpose()?,
            prefers_shortest: prefers_shortest(&translated),
        })
    }

    /// Whether PostgreSQL's rule finds this match too.
    fn agrees(&self, text: &str, found: Match) -> bool {
        let input = Input::new(text).anchored(Anchored::Yes);
        match &self.longest {
            None => true,
            Some(_) if self.prefers_shortest => {
                let shorter = found.start()..found.end().saturating_sub(1);
                found.is_empty() || !self.first.is_match(input.range(shorter))
            }
            Some(longest) => longest.search(&input.range(found.start()..)) == Some(found),
        }
    }

    /// Fails if PostgreSQL would give the groups of this match other texts.
    fn check_groups(&self, text: &str, captures: &Captures) -> Result<()> {
        let Some((parts, found)) = self.parts.as_ref().zip(captures.get_match()) else {
            return Ok(());
        };
        let own = captures.iter().skip(1).map(|it| it.map(|it| it.range()));
        match own.eq(division::groups(parts, text, found.range())) {
            true => Ok(()),
            false => Err(unsupported(
                "a regular expression in which the first match of a group is not its longest, such as '(a|ab)(b?)',",
            )),
        }
    }

    /// The matches from the character `start` on. Unlike in Rust, an empty one may touch the last.
    fn matches(&self, text: &str, start: usize) -> impl Iterator<Item = Result<Captures>> {
        let boundaries = text.char_indices().map(|it| it.0);
        let mut next = boundaries.chain([text.len()]).nth(start - 1);
        std::iter::from_fn(move || {
            let mut captures = self.first.create_captures();
            (self.first).search_captures(&Input::new(text).range(next?..), &mut captures);
            let found = captures.get_match()?;
            next = match found.is_empty() {
                true => (text[found.end()..].chars().next()).map(|c| found.end() + c.len_utf8()),
                false => Some(found.end()),
            };
            Some(self.agrees(text, found).then_some(captures).ok_or_else(|| {
                unsupported(
                    "a regular expression whose first match is not its longest, such as 'a|ab',",
                )
            }))
        })
    }
}

/// The first two arguments are the text and the pattern.
fn with_compiled(
    arguments: &[Datum],
    flags: &str,
    run: impl Fn(&Compiled, &str) -> Result<Datum>,
) -> Result<Datum> {
    let pattern = arguments[1].text()?;
    LAST.with_borrow_mut(|last| {
        let known = (last.take()).filter(|it| it.pattern == pattern && it.flags == flags);
        let compiled = known.map_or_else(|| Compiled::new(pattern, flags), Ok)?;
        run(last.insert(compiled), arguments[0].text()?)
    })
}

fn flags_at(arguments: &[Datum], at: usize) -> Result<&str> {
    arguments.get(at).map_or(Ok(""), Datum::text)
}

/// An optional argument, whose default is its least value.
fn number_at(arguments: &[Datum], at: usize, least: usize) -> Result<usize> {
    let Some(number) = arguments.get(at).map(Datum::int).transpose()? else {
        return Ok(least);
    };
    let valid = usize::try_from(number).ok().filter(|it| *it >= least);
    valid.ok_or_else(|| invalid(format!("invalid value for parameter {}: {number}", at + 1)))
}

fn is_match(arguments: &[Datum]) -> Result<Datum> {
    with_compiled(arguments, flags_at(arguments, 2)?, |regex, text| {
        Ok(regex.first.is_match(text).into())
    })
}

fn first_match(arguments: &[Datum]) -> Result<Datum> {
    with_compiled(arguments, "", |regex, text| {
        let captures = regex.matches(text, 1).next().transpose()?;
        let found = captures.and_then(|it| it.get_match());
        Ok(found.map_or(Datum::Null, |it| text[it.range()].into()))
    })
}

/// The groups of the first match, or the match itself if the pattern has none.
fn groups(arguments: &[Datum]) -> Result<Datum> {
    with_compiled(arguments, flags_at(arguments, 2)?, |regex, text| {
        let Some(captures) = regex.matches(text, 1).next().transpose()? else {
            return Ok(Datum::Null);
        };
        regex.check_groups(text, &captures)?;
        let spans = captures.iter().skip(usize::from(captures.group_len() > 1));
        let groups = spans.map(|span| span.map_or(Datum::Null, |it| text[it.range()].into()));
        Datum::list(groups.collect(), &texts())
    })
}

fn count(arguments: &[Datum]) -> Result<Datum> {
    let start = number_at(arguments, 2, 1)?;
    with_compiled(arguments, flags_at(arguments, 3)?, |regex, text| {
        let ones = regex.matches(text, start).map(|it| it.map(|_| 1_i128));
        ones.sum::<Result<i128>>().map(Datum::from)
    })
}

/// After the pattern come the start, the number of the match, 1 for its end, flags and a group.
fn position(arguments: &[Datum]) -> Result<Datum> {
    let (start, number) = (number_at(arguments, 2, 1)?, number_at(arguments, 3, 1)?);
    let (side, group) = (number_at(arguments, 4, 0)?, number_at(arguments, 6, 0)?);
    if side > 1 {
        return Err(invalid(format!("invalid value for parameter 5: {side}")));
    }
    with_compiled(arguments, flags_at(arguments, 5)?, |regex, text| {
        let matches = regex.matches(text, start).take(number);
        let matches = matches.collect::<Result<Vec<_>>>()?;
        if let Some(captures) = matches.get(number - 1).filter(|_| group > 0) {
            regex.check_groups(text, captures)?;
        }
        // Without groups, the match counts as the first.
        let span = matches.get(number - 1).and_then(|it| match it.group_len() {
            1 if group == 1 => it.get_group(0),
            _ => it.get_group(group),
        });
        let characters = span.map(|it| text[..[it.start, it.end][side]].chars().count());
        Ok(characters.map_or(0, |it| it as i128 + 1).into())
    })
}

fn position_of_start(arguments: &[Datum]) -> Result<Datum> {
    position(&[&arguments[..4], &[Datum::Int(0)], &arguments[4..]].concat())
}

/// After the replacement come flags, or the start, the number of the match or 0 for all, and flags.
fn replace(arguments: &[Datum]) -> Result<Datum> {
    let (flags, start) = match arguments.get(3) {
        Some(Datum::Text(flags)) => (flags.as_str(), 1),
        _ => (flags_at(arguments, 5)?, number_at(arguments, 3, 1)?),
    };
    let number = match arguments.get(4) {
        Some(_) => number_at(arguments, 4, 0)?,
        None => usize::from(!flags.contains('g')),
    };
    with_compiled(arguments, &flags.replace('g', ""), |regex, text| {
        let (mut out, mut copied) = (String::new(), 0);
        let wanted = if number == 0 { usize::MAX } else { number };
        for (at, captures) in regex.matches(text, start).take(wanted).enumerate() {
            let captures = captures?;
            if let Some(found) = captures.get_match().filter(|_| at + 1 >= number) {
                if arguments[2].text()?.contains('\\') {
                    regex.check_groups(text, &captures)?;
                }
                out += &text[copied..found.start()];
                expand(arguments[2].text()?, text, &captures, &mut out);
                copied = found.end();
            }
        }
        Ok((out + &text[copied..]).into())
    })
}

fn expand(replacement: &str, text: &str, captures: &Captures, out: &mut String) {
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        let group = match chars.next_if(|next| c == '\\' && matches!(next, '1'..='9' | '&' | '\\'))
        {
            Some('\\') | None => {
                out.push(c);
                continue;
            }
            Some(name) => name.to_digit(10).unwrap_or(0) as usize,
        };
        *out += captures.get_group(group).map_or("", |it| &text[it.range()]);
    }
}
