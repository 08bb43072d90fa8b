//! The words of a statement.
//!
//! The log has statements as their users wrote them, for any version of MySQL or MariaDB. A full
//! grammar would refuse many, while only a few of their words decide what happens to rows.

use std::iter::Peekable;
use std::str::Chars;

use crate::capture::Names;

/// What lies in deeper parentheses is left out.
const DEPTH_MAX: usize = 16;

/// A token of a statement, or a parenthesized group of tokens.
#[derive(Debug, PartialEq)]
pub(super) enum Token {
    /// A keyword, a name or a number.
    Word(String),
    /// A name or a string.
    Quoted(String),
    Symbol(char),
    /// What is between a pair of parentheses.
    Group(Vec<Token>),
}

/// `has_escapes` is false in the SQL mode `NO_BACKSLASH_ESCAPES`.
pub(super) fn tokenize(text: &str, has_escapes: bool) -> Vec<Token> {
    let is_word = |c: &char| c.is_ascii_alphanumeric() || "_$".contains(*c) || !c.is_ascii();
    let (mut tokens, mut outer) = (Vec::new(), Vec::new());
    let (mut rest, mut is_in_code_comment) = (text.chars().peekable(), false);
    while let Some(c) = rest.next() {
        match c {
            '\'' | '"' | '`' => tokens.push(quoted(&mut rest, c, has_escapes && c != '`')),
            '/' if rest.next_if_eq(&'*').is_some() => is_in_code_comment |= comment(&mut rest),
            '*' if is_in_code_comment && rest.next_if_eq(&'/').is_some() => {
                is_in_code_comment = false;
            }
            '#' => drop(rest.find(|c| *c == '\n')),
            '-' if rest.peek() == Some(&'-') && rest.clone().nth(1) <= Some(' ') => {
                rest.find(|c| *c == '\n');
            }
            '(' => outer.push(std::mem::take(&mut tokens)),
            ')' => {
                let group = std::mem::replace(&mut tokens, outer.pop().unwrap_or_default());
                tokens.extend((outer.len() < DEPTH_MAX).then_some(Token::Group(group)));
            }
            _ if is_word(&c) => {
                let others = std::iter::from_fn(|| rest.next_if(is_word));
                tokens.push(Token::Word([c].into_iter().chain(others).collect()));
            }
            _ if c <= ' ' || c == ';' => {}
            _ => tokens.push(Token::Symbol(c)),
        }
    }
    outer.into_iter().next().unwrap_or(tokens)
}

/// Skips a comment, or only the start of one such as `/*!80023 …*/`, and says if it was the latter.
/// The server logs those that it has not executed without their exclamation mark.
fn comment(rest: &mut Peekable<Chars<'_>>) -> bool {
    rest.next_if_eq(&'M');
    if rest.next_if_eq(&'!').is_some() {
        while rest.next_if(char::is_ascii_digit).is_some() {}
        return true;
    }
    while rest.any(|c| c == '*') && rest.next_if_eq(&'/').is_none() {}
    false
}

fn quoted(rest: &mut Peekable<Chars<'_>>, quote: char, has_escapes: bool) -> Token {
    let mut text = String::new();
    while let Some(c) = rest.next() {
        match c {
            '\\' if has_escapes => match rest.next() {
                Some('0') => text.push('\0'),
                Some('b') => text.push('\x08'),
                Some('n') => text.push('\n'),
                Some('r') => text.push('\r'),
                Some('t') => text.push('\t'),
                Some('Z') => text.push('\x1a'),
                Some(wildcard @ ('%' | '_')) => text.extend(['\\', wildcard]),
                other => text.extend(other),
            },
            _ if c == quote && rest.next_if_eq(&quote).is_none() => break,
            _ => text.push(c),
        }
    }
    Token::Quoted(text)
}

/// The rest of a statement or of a part of it. A phrase is keywords with spaces between them.
#[derive(Clone, Copy, Default)]
pub(super) struct Words<'a>(pub(super) &'a [Token]);

impl<'a> Words<'a> {
    /// Skips a phrase, if it comes next.
    pub(super) fn eat(&mut self, phrase: &str) -> bool {
        let mut rest = self.0.iter();
        let is_next = phrase.split(' ').all(
            |wanted| matches!(rest.next(), Some(Token::Word(word)) if word.eq_ignore_ascii_case(wanted)),
        );
        if is_next {
            self.0 = rest.as_slice();
        }
        is_next
    }

    pub(super) fn eat_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.eat(phrase))
    }

    pub(super) fn starts_with(mut self, phrases: &[&str]) -> bool {
        self.eat_any(phrases)
    }

    pub(super) fn symbol(&mut self, symbol: char) -> bool {
        self.0.first() == Some(&Token::Symbol(symbol)) && self.0.split_off_first().is_some()
    }

    /// What follows the first occurrence of a phrase outside of parentheses.
    pub(super) fn after(mut self, phrase: &str) -> Option<Self> {
        while !self.eat(phrase) {
            self.0.split_off_first()?;
        }
        self.symbol('=');
        Some(self)
    }

    pub(super) fn has(self, phrase: &str) -> bool {
        self.after(phrase).is_some()
    }

    pub(super) fn name(&mut self) -> Option<&'a str> {
        let (Token::Word(name) | Token::Quoted(name), rest) = self.0.split_first()? else {
            return None;
        };
        self.0 = rest;
        Some(name)
    }

    /// The name of a table, which is in `database` unless it says otherwise.
    pub(super) fn table(&mut self, database: &str) -> Option<Names> {
        let first = self.name()?;
        let names = match self.symbol('.') {
            true => [first, self.name()?],
            false => [database, first],
        };
        Some(names.map(str::to_owned))
    }

    pub(super) fn group(&mut self) -> Option<Self> {
        let (Token::Group(group), rest) = self.0.split_first()? else {
            return None;
        };
        self.0 = rest;
        Some(Self(group))
    }

    /// The parts between its commas.
    pub(super) fn items(self) -> impl Iterator<Item = Self> {
        let items = self.0.split(|token| *token == Token::Symbol(','));
        items.filter(|item| !item.is_empty()).map(Self)
    }

    /// The columns in the next parentheses, as of an index. None if one is an expression.
    pub(super) fn columns(mut self) -> Option<Vec<String>> {
        loop {
            if let Some(group) = self.group() {
                return group
                    .items()
                    .map(|mut it| it.name().map(str::to_owned))
                    .collect();
            }
            self.0.split_off_first()?;
        }
    }
}
