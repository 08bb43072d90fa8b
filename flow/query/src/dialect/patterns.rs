//! Translates PostgreSQL's regular expressions and `SIMILAR TO` patterns for the `regex` crate.

use std::iter::Peekable;
use std::str::Chars;

use super::{invalid, unsupported};
use crate::Result;

/// What the flags of a function and a prefix such as `(?i)` select. Later ones win.
#[derive(Default)]
struct Options {
    /// Whether case is ignored; with `None`, the operator decides.
    ignores_case: Option<bool>,
    /// Whether `.` and `[^a]` refuse a line break.
    stays_in_line: bool,
    anchors_at_lines: bool,
    is_expanded: bool,
    is_literal: bool,
}

impl Options {
    fn apply(&mut self, flags: &str) -> Result<()> {
        for flag in flags.chars() {
            match flag {
                'c' | 'i' => self.ignores_case = Some(flag == 'i'),
                'm' | 'n' | 'p' | 's' | 'w' => {
                    self.stays_in_line = "mnp".contains(flag);
                    self.anchors_at_lines = "mnw".contains(flag);
                }
                't' | 'x' => self.is_expanded = flag == 'x',
                'q' => self.is_literal = true,
                _ => return Err(unsupported(format!("the option '{flag}' of a pattern"))),
            }
        }
        Ok(())
    }

    /// Applies the options at the start of a pattern, and returns the rest.
    fn apply_prefix<'a>(&mut self, pattern: &'a str) -> Result<&'a str> {
        if self.is_literal {
            return Ok(pattern);
        } else if let Some(rest) = pattern.strip_prefix("***=") {
            self.is_literal = true;
            return Ok(rest);
        }
        let pattern = pattern.strip_prefix("***:").unwrap_or(pattern);
        match pattern.strip_prefix("(?").and_then(|it| it.split_once(')')) {
            Some((flags, rest)) if flags.chars().all(|c| c.is_ascii_alphabetic()) => {
                self.apply(flags).map(|()| rest)
            }
            _ => Ok(pattern),
        }
    }
}

fn literal(c: char) -> String {
    match c.is_ascii_punctuation() && !"<>".contains(c) {
        true => format!("\\{c}"),
        false => c.to_string(),
    }
}

/// PostgreSQL's regular expression as one of the `regex` crate, or an error if it would mean
/// something else there.
pub(super) fn regex(pattern: &str, flags: &str) -> Result<String> {
    let mut options = Options::default();
    options.apply(flags)?;
    let mut chars = options.apply_prefix(pattern)?.chars().peekable();

    let mut out = String::from(if options.stays_in_line { "" } else { "(?s)" });
    out += if options.anchors_at_lines { "(?m)" } else { "" };
    out += (options.ignores_case).map_or("", |it| if it { "(?i)" } else { "(?-i)" });
    while let Some(c) = chars.next() {
        match c {
            _ if options.is_literal => out += &literal(c),
            '\\' => out += &escape(&mut chars)?,
            '[' if options.stays_in_line && chars.peek() == Some(&'^') => {
                out += &format!("[{}&&[^\n]]", class(&mut chars)?);
            }
            '[' => out += &class(&mut chars)?,
            '#' if options.is_expanded => _ = chars.find(|it| *it == '\n'),
            _ if options.is_expanded && is_space(c) => {}
            _ => out.push(c),
        }
    }
    Ok(out)
}

/// The spaces that forbid a line break are none in the locale.
fn is_space(c: char) -> bool {
    c.is_whitespace() && !"\u{85}\u{a0}\u{2007}\u{202f}".contains(c)
}

/// What follows a backslash.
fn escape(chars: &mut Peekable<Chars<'_>>) -> Result<String> {
    let escaped = chars.next();
    let known = match escaped.ok_or_else(|| invalid("a pattern ends with a backslash"))? {
        'y' => r"\b",
        'Y' => r"\B",
        'm' => r"\<",
        'M' => r"\>",
        'Z' => r"\z",
        'd' => "[0-9]",
        'D' => "[^0-9]",
        'b' => r"\x08",
        'B' => r"\\",
        'e' => r"\x1b",
        'x' if chars.peek().is_some_and(char::is_ascii_hexdigit) => {
            let digits = std::iter::from_fn(|| chars.next_if(char::is_ascii_hexdigit));
            return Ok(format!("\\x{{{}}}", String::from_iter(digits)));
        }
        // PostgreSQL refuses `\p{L}`, `\x{41}` and `\z`.
        c if "aAfnrsStuUvwWpPxz".contains(c) => return Ok(format!("\\{c}")),
        c if c.is_ascii_alphanumeric() => {
            return Err(unsupported(format!("\\{c} in a regular expression")));
        }
        c => return Ok(literal(c)),
    };
    Ok(known.to_owned())
}

/// What follows an opening bracket, up to the closing one.
fn class(chars: &mut Peekable<Chars<'_>>) -> Result<String> {
    let mut out = "[".to_owned();
    out.extend(chars.next_if_eq(&'^'));
    out += chars.next_if_eq(&']').map_or("", |_| r"\]");
    while let Some(c) = chars.next() {
        match (c, chars.peek()) {
            (']', _) => return Ok(out + "]"),
            ('\\', _) => out += &escape(chars)?,
            ('[', Some(':' | '.' | '=')) => {
                let name: String = chars.by_ref().take_while(|c| *c != ']').collect();
                out += match name.as_str() {
                    ":alpha:" => r"\p{Alphabetic}",
                    ":alnum:" => r"\p{Alphabetic}0-9",
                    ":word:" => r"\p{Alphabetic}0-9_",
                    ":upper:" => r"\p{Uppercase}",
                    ":lower:" => r"\p{Lowercase}",
                    ":digit:" => "0-9",
                    ":xdigit:" => "0-9a-fA-F",
                    ":space:" => r"\s",
                    ":blank:" => r" \t",
                    ":punct:" => r"\p{P}\p{S}",
                    ":ascii:" => r"\x00-\x7f",
                    ":cntrl:" => r"\p{Cc}",
                    ":print:" => r"[^\p{Cc}\p{Cn}\p{Zl}\p{Zp}]",
                    ":graph:" => r"[^\p{Cc}\p{Cn}\s]\u00a0\u2007\u202f",
                    _ => return Err(unsupported(format!("[{name}] in a regular expression"))),
                };
            }
            ('[' | '&' | '~', _) => out += &literal(c),
            _ => out.push(c),
        }
    }
    Err(invalid("the brackets of a pattern are not balanced"))
}

/// The pattern of `SIMILAR TO` as PostgreSQL's regular expression.
pub(super) fn similar(pattern: &str, escape: &str) -> Result<String> {
    if escape.chars().count() > 1 {
        return Err(invalid("an escape string has at most one character"));
    }
    let (mut out, mut chars, mut is_in_class) = (String::new(), pattern.chars(), false);
    while let Some(c) = chars.next() {
        match c {
            _ if escape.starts_with(c) => {
                out.extend(chars.next().iter().flat_map(|it| ['\\', *it]))
            }
            '\\' => out += r"\\",
            '%' if !is_in_class => out += ".*",
            '_' if !is_in_class => out.push('.'),
            '.' | '^' | '$' if !is_in_class => out.extend(['\\', c]),
            _ => {
                is_in_class = c == '[' || (is_in_class && c != ']');
                out.push(c);
            }
        }
    }
    Ok(format!("^(?:{out})$"))
}

/// A pattern of `LIKE`, with the backslash in place of its own escape character.
pub(super) fn like(pattern: &str, escape: &str) -> Result<String> {
    if escape.chars().count() > 1 {
        return Err(invalid("an escape string has at most one character"));
    }
    let (mut out, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        let is_escape = escape.starts_with(c);
        let dangling = || invalid("a pattern ends with its escape character");
        let c = if is_escape {
            chars.next().ok_or_else(dangling)?
        } else {
            c
        };
        if c == '\\' || (is_escape && matches!(c, '%' | '_')) {
            out.push('\\');
        }
        out.push(c);
    }
    Ok(out)
}
