//! Tokens, and a cursor over those of one statement.

use std::collections::{BTreeMap, BTreeSet};

use flow_model::Options;
use flow_plan::Position;
use sqlparser::dialect::{Dialect, SnowflakeDialect};
use sqlparser::tokenizer::{Location, Token as Raw, Tokenizer, Whitespace};
use thalweg_text::encoding::text_without_mark;

use crate::ast::Name;
use crate::{Result, fail};

/// The deepest nesting of expressions, types and queries. Everything after the parser recurses as
/// deep.
const DEPTH_MAX: usize = 200;
/// The most tokens that a statement gains when its repeated operands are written out.
const COPIED_MAX: usize = 200_000;

/// Words that end an expression or a table, so they are a name only in backticks.
const RESERVED: &str = "SELECT FROM WHERE GROUP HAVING WINDOW QUALIFY ORDER LIMIT OFFSET FETCH UNION INTERSECT EXCEPT JOIN INNER LEFT RIGHT FULL \
    CROSS NATURAL ON USING AS AND OR WHEN THEN ELSE END FOR WITH MATCH_RECOGNIZE";

/// The lexical rules of Flink SQL, for the tokenizer of `sqlparser`.
#[derive(Debug)]
struct Flink;

impl Dialect for Flink {
    /// The tokenizer knows `//` comments only for this dialect.
    fn dialect(&self) -> std::any::TypeId {
        std::any::TypeId::of::<SnowflakeDialect>()
    }

    fn supports_unicode_string_literal(&self) -> bool {
        true
    }

    fn supports_string_escape_constant(&self) -> bool {
        true
    }

    fn is_identifier_start(&self, c: char) -> bool {
        c.is_alphabetic() || c == '_'
    }

    fn is_identifier_part(&self, c: char) -> bool {
        c.is_alphanumeric() || matches!(c, '_' | '$')
    }

    fn is_delimited_identifier_start(&self, c: char) -> bool {
        c == '`'
    }
}

/// The kind of a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Word,
    Quoted,
    String,
    Hex,
    Number,
    Symbol,
    Hint,
}

/// A token with its position in the script.
#[derive(Clone)]
pub(super) struct Token {
    class: Class,
    text: String,
    position: Position,
}

/// A recursive-descent parser over the tokens of one statement.
#[derive(Default)]
pub(crate) struct Parser {
    tokens: Vec<Token>,
    pub(super) at: usize,
    depth: usize,
    /// The tokens of the operands that have been copied so far.
    copied: usize,
    /// Just past the last token.
    pub(crate) end: Position,
    /// Whether it also reads the spellings of queries, and sorts NULL as they do.
    pub(super) is_lenient: bool,
    /// Where `#` or `//` starts a comment inside it. In a query they are operators.
    pub(crate) ambiguous_comment: Option<Position>,
    /// The names of the `WITH` clauses in scope.
    pub(super) locals: Vec<String>,
    /// Whether the cursor is inside a query.
    pub(super) is_in_query: bool,
    /// The names that queries have given to their tables and results so far.
    pub(super) aliases: Vec<String>,
    /// The other tables that queries have named so far, with their hints.
    pub(crate) tables: Vec<(Name, Options)>,
}

fn position(location: Location) -> Position {
    Position {
        line: location.line as usize,
        column: location.column as usize,
    }
}

/// A parser for each part between semicolons.
pub(crate) fn statements(script: &str) -> Result<Vec<Parser>> {
    let script = text_without_mark(script);
    let masked = super::postgres::mask_path_operators(script);
    let tokens =
        Tokenizer::new(&Flink, masked.as_deref().unwrap_or(script)).tokenize_with_location();
    let (mut parsers, mut parser) = (Vec::new(), Parser::default());
    for token in tokens.or_else(|error| fail(position(error.location), error.message))? {
        let start = position(token.span.start);
        if let Raw::Whitespace(Whitespace::SingleLineComment { prefix, .. }) = &token.token
            && prefix != "--"
            && !parser.tokens.is_empty()
        {
            parser.ambiguous_comment.get_or_insert(start);
        }
        let mut push = |class, mut text: String| {
            if masked.is_some() {
                text = text.replace(super::postgres::MASK, "#");
            }
            parser.tokens.push(Token {
                class,
                text,
                position: start,
            })
        };
        match token.token {
            Raw::SemiColon => parsers.push(std::mem::take(&mut parser)),
            Raw::Whitespace(Whitespace::MultiLineComment(text)) if text.starts_with('+') => {
                push(Class::Hint, text[1..].to_owned())
            }
            Raw::Whitespace(_) => continue,
            Raw::Word(word) => push(
                if word.quote_style.is_some() {
                    Class::Quoted
                } else {
                    Class::Word
                },
                word.value,
            ),
            Raw::SingleQuotedString(text)
            | Raw::NationalStringLiteral(text)
            | Raw::UnicodeStringLiteral(text)
            | Raw::EscapedStringLiteral(text) => push(Class::String, text),
            Raw::DollarQuotedString(text) => push(Class::String, text.value),
            Raw::Placeholder(text)
                if text
                    .chars()
                    .nth(1)
                    .is_some_and(|c| Flink.is_identifier_start(c)) =>
            {
                push(Class::Word, text)
            }
            Raw::HexStringLiteral(text) => push(Class::Hex, text),
            Raw::Number(text, _) => push(Class::Number, text),
            Raw::ShiftRight => (0..2).for_each(|_| push(Class::Symbol, ">".to_owned())),
            other => push(Class::Symbol, other.to_string()),
        }
        parser.end = position(token.span.end);
    }
    parsers.push(parser);
    parsers.retain(|parser| !parser.tokens.is_empty());
    Ok(parsers)
}

impl Parser {
    /// A parser of the remaining tokens for a statement that may have been written as a query, in
    /// which double quotes enclose names.
    pub(crate) fn lenient(&self) -> Self {
        let mut tokens = self.tokens[self.at..].to_vec();
        for token in tokens.iter_mut().filter(|it| it.class == Class::Symbol) {
            if let Some(name) = token
                .text
                .strip_prefix('"')
                .and_then(|it| it.strip_suffix('"'))
            {
                (token.class, token.text) = (Class::Quoted, name.to_owned());
            }
        }
        Self {
            tokens,
            end: self.end,
            is_lenient: true,
            ..Self::default()
        }
    }

    /// As [`Self::lenient`], with the unquoted names of its query in lower case.
    pub(crate) fn folded(&self) -> Self {
        let mut parser = self.lenient();
        let words = parser
            .tokens
            .iter_mut()
            .filter(|it| it.class == Class::Word);
        let starts_query = |word: &str| {
            ["SELECT", "WITH"]
                .iter()
                .any(|it| word.eq_ignore_ascii_case(it))
        };
        for word in words.skip_while(|it| !starts_query(&it.text)) {
            word.text.make_ascii_lowercase();
        }
        parser
    }

    /// Returns a parser of the tokens from `start` up to the cursor.
    pub(super) fn since(&self, start: usize) -> Self {
        Self {
            tokens: self.tokens[start..self.at].to_vec(),
            end: self.position(),
            aliases: self.aliases.clone(),
            ..Self::default()
        }
    }

    /// As [`Self::lenient`], with each alias and its uses in lower case if it has another spelling among
    /// the tokens or the `exact` names, which stay. Returns `None` if that changes nothing.
    pub(crate) fn with_folded_aliases(&self, exact: &BTreeSet<String>) -> Option<Self> {
        let aliases = BTreeMap::from_iter(self.aliases.iter().map(|it| (it.to_lowercase(), it)));
        let names = self
            .tokens
            .iter()
            .filter(|it| matches!(it.class, Class::Word | Class::Quoted));
        let contested =
            BTreeSet::from_iter(names.map(|it| &it.text).chain(exact).filter_map(|name| {
                let lower = name.to_lowercase();
                (*aliases.get(&lower)? != name).then_some(lower)
            }));
        let (mut parser, mut is_changed) = (self.lenient(), false);
        for word in parser
            .tokens
            .iter_mut()
            .filter(|it| it.class == Class::Word)
        {
            let lower = word.text.to_lowercase();
            if lower != word.text && contested.contains(&lower) && !exact.contains(&word.text) {
                (word.text, is_changed) = (lower, true);
            }
        }
        is_changed.then_some(parser)
    }

    /// Returns the tokens from `start` up to the cursor as SQL.
    pub(super) fn text_since(&self, start: usize) -> String {
        let texts = self.tokens[start..self.at].iter().map(|it| match it.class {
            Class::String => crate::catalog::literal(&it.text),
            _ => it.text.clone(),
        });
        Vec::from_iter(texts).join(" ")
    }

    pub(crate) fn position(&self) -> Position {
        self.tokens
            .get(self.at)
            .map_or(self.end, |token| token.position)
    }

    pub(super) fn class(&self, ahead: usize) -> Option<Class> {
        self.tokens.get(self.at + ahead).map(|token| token.class)
    }

    /// Whether these keywords and symbols come next. They are separated by spaces, and `_` is any
    /// token.
    pub(crate) fn is(&self, words: &str) -> bool {
        let matches = |token: &Token, word: &str| {
            word == "_"
                || (matches!(token.class, Class::Word | Class::Symbol)
                    && token.text.eq_ignore_ascii_case(word))
        };
        words.split(' ').zip(self.at..).all(|(word, at)| {
            self.tokens
                .get(at)
                .is_some_and(|token| matches(token, word))
        })
    }

    /// Whether it is an EXPLAIN of a statement set, which continues after its semicolon.
    pub(crate) fn explains_set(&self) -> bool {
        let is = |token: &Token, word: &str| {
            token.class == Class::Word && token.text.eq_ignore_ascii_case(word)
        };
        let mut pairs = self.tokens.windows(2);
        self.is("EXPLAIN") && pairs.any(|it| is(&it[0], "STATEMENT") && is(&it[1], "SET"))
    }

    pub(super) fn eat(&mut self, words: &str) -> bool {
        let found = self.is(words);
        self.at += if found { words.split(' ').count() } else { 0 };
        found
    }

    pub(crate) fn eat_any(&mut self, choices: &[&'static str]) -> Option<&'static str> {
        choices.iter().copied().find(|words| self.eat(words))
    }

    pub(super) fn expect(&mut self, words: &'static str) -> Result {
        self.expect_any(&[words]).map(drop)
    }

    pub(super) fn expect_any(&mut self, choices: &[&'static str]) -> Result<&'static str> {
        self.eat_any(choices)
            .map_or_else(|| self.expected(&choices.join(" or ")), Ok)
    }

    /// Strings are not repeated in the message, since they may be passwords.
    pub(super) fn expected<T>(&self, what: &str) -> Result<T> {
        let found = match self.tokens.get(self.at) {
            None => "the end of the statement",
            Some(token) if token.text.starts_with('"') => {
                "double quotes; strings take single quotes and names take backticks"
            }
            Some(Token {
                class: Class::String,
                ..
            }) => "a string",
            Some(Token {
                class: Class::Hint, ..
            }) => "a hint",
            Some(token) => &token.text,
        };
        fail(self.position(), format!("expected {what}, found {found}"))
    }

    /// Fails if one of these comes next.
    pub(super) fn refuse(&self, features: &[&str]) -> Result {
        features
            .iter()
            .find(|words| self.is(words))
            .map_or(Ok(()), |words| {
                fail(
                    self.position(),
                    format!("{} is not supported", words.trim_end_matches(" (")),
                )
            })
    }

    pub(super) fn take(&mut self, class: Class) -> Option<String> {
        let text = self
            .tokens
            .get(self.at)
            .filter(|token| token.class == class)?
            .text
            .clone();
        self.at += 1;
        Some(text)
    }

    /// The text of the tokens up to an end, run together.
    pub(super) fn text_until(&mut self, is_end: impl Fn(&Self) -> bool) -> String {
        let mut text = String::new();
        while let Some(class) = self.class(0).filter(|_| !is_end(self)) {
            text.extend(self.take(class));
        }
        text
    }

    pub(super) fn string(&mut self) -> Result<String> {
        self.take(Class::String)
            .map_or_else(|| self.expected("a string"), Ok)
    }

    pub(super) fn integer(&mut self) -> Result<usize> {
        let position = self.position();
        let number = self
            .take(Class::Number)
            .and_then(|text| text.parse::<u32>().ok());
        number.map_or_else(
            || fail(position, "expected a whole number"),
            |number| Ok(number as usize),
        )
    }

    pub(super) fn is_name(&self) -> bool {
        matches!(self.class(0), Some(Class::Word | Class::Quoted))
            && !RESERVED.split(' ').any(|word| self.is(word))
    }

    pub(super) fn name(&mut self) -> Result<Name> {
        let position = self.position();
        self.take(Class::Word)
            .or_else(|| self.take(Class::Quoted))
            .map_or_else(
                || self.expected("a name"),
                |text| {
                    Ok(Name {
                        text,
                        qualifiers: Vec::new(),
                        position,
                    })
                },
            )
    }

    /// `(a, b)` if it comes next.
    pub(super) fn names(&mut self) -> Result<Vec<Name>> {
        if self.is("(") {
            self.group(Self::name)
        } else {
            Ok(Vec::new())
        }
    }

    /// One or more items with commas between them.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// A list in parentheses.
    pub(super) fn group<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.parenthesized(|parser| parser.list(item))
    }

    pub(super) fn parenthesized<T>(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.expect("(")?;
        let inner = inner(self)?;
        self.expect(")").map(|()| inner)
    }

    /// A clause that starts with `words`, if it comes next.
    pub(super) fn clause<T>(
        &mut self,
        words: &str,
        inner: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.eat(words).then(|| inner(self)).transpose()
    }

    /// Counts one more level until the enclosing [`Self::nested`] ends.
    pub(super) fn deepen(&mut self) -> Result {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            fail(
                self.position(),
                format!("the statement is nested more than {DEPTH_MAX} levels deep"),
            )
        } else {
            Ok(())
        }
    }

    /// Returns the number of tokens that have been read or copied.
    pub(super) fn length(&self) -> usize {
        self.at + self.copied
    }

    /// Counts copies of an operand, as `BETWEEN` makes them. Nested operands double at each level.
    pub(super) fn count_copied(&mut self, tokens: usize) -> Result {
        self.copied += tokens;
        if self.copied > COPIED_MAX {
            let cause = format!(
                "the query is too large: BETWEEN and CASE repeat more than {COPIED_MAX} words of their operands"
            );
            return fail(self.position(), cause);
        }
        Ok(())
    }

    pub(super) fn nested<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let depth = self.depth;
        self.deepen()?;
        let inner = inner(self);
        self.depth = depth;
        inner
    }
}
