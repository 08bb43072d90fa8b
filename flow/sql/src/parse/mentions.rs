//! Finds the [`Mentions`] among the tokens of a statement.

use super::Parser;
use super::cursor::Class;
use crate::documents::{Mentions, Use};

/// Besides those that start with `array`.
const OF_ARRAYS: [&str; 6] = ["unnest", "cardinality", "element", "any", "some", "flatten"];
/// Besides those that start with `jsonb_`.
const OF_JSON: [&str; 3] = ["json_array_", "json_typeof", "to_json"];
/// What stands beside a value whose order matters, and the functions for which it does.
const ORDERS: [&str; 7] = ["<", "<=", ">", ">=", "between", "asc", "desc"];
const ORDERING: [&str; 5] = ["min", "max", "least", "greatest", "descriptor"];
/// The functions whose first argument is text, besides those that start with `regexp_` or `sha`.
const OF_TEXT: &str = "btrim char_length character_length concat concat_ws left length lower lpad ltrim md5 \
    octet_length position replace reverse right rpad rtrim split_part starts_with string_agg \
    string_to_array strpos substr substring to_date to_timestamp translate trim upper";
const CLAUSES: [&str; 7] = [
    "select", "from", "where", "group", "having", "order", "limit",
];

/// A token's class, and its text, in lower case unless it is a string.
type Token = (Class, String);

/// Returns the text of a symbol or a word without quotes.
fn plain(token: Option<&Token>) -> &str {
    let token = token.filter(|it| matches!(it.0, Class::Symbol | Class::Word));
    token.map_or("", |it| &it.1)
}

fn takes_text(function: &str) -> bool {
    OF_TEXT.split(' ').any(|it| it == function)
        || function.starts_with("regexp_")
        || function.starts_with("sha")
}

/// Returns the keyword of the innermost clause that is open behind these tokens. That is `select`
/// for `SELECT rank() OVER (ORDER BY a), f(`.
fn clause(before: &[Token]) -> &str {
    let mut depth = 0_usize;
    for word in before.iter().rev().map(|it| plain(Some(it))) {
        match word {
            ")" => depth += 1,
            "(" => depth = depth.saturating_sub(1),
            _ if depth == 0 && CLAUSES.contains(&word) => return word,
            _ => {}
        }
    }
    ""
}

/// Skips the subscripts at the start, as in `[1][a[2]]`.
fn behind_subscripts(mut tokens: &[Token]) -> &[Token] {
    let mut depth = 0;
    while let [first, rest @ ..] = tokens {
        match plain(Some(first)) {
            "[" => depth += 1,
            _ if depth == 0 => break,
            "]" => depth -= 1,
            _ => {}
        }
        tokens = rest;
    }
    tokens
}

/// Returns what is done with the name between these tokens, unless none of its value matters.
fn use_between(mut before: &[Token], after: &[Token]) -> Option<Use> {
    while let [rest @ .., _, dot] = before
        && plain(Some(dot)) == "."
    {
        before = rest;
    }
    let previous = |count: usize| plain(before.len().checked_sub(count).map(|at| &before[at]));
    let function = if previous(1) == "(" { previous(2) } else { "" };
    let text = after.get(1).filter(|it| it.0 == Class::String);
    Some(match [plain(after.first()), plain(after.get(1))] {
        [".", _] => Use::Qualifier,
        [")", "."] => Use::Qualifier,
        ["->" | "->>", _] => text.map_or(Use::Json, |it| Use::Key(it.1.clone())),
        ["#" | "#>" | "#>>" | "?" | "?|" | "?&", _] | ["::", "json" | "jsonb"] => Use::Json,
        ["@>", _] if text.is_some_and(|it| it.1.starts_with(['[', '"'])) => Use::Json,
        ["::", _] => Use::Cast,
        ["as", _] if function == "cast" => Use::Cast,
        ["is", "null"] => return None,
        ["is", "not"] if plain(after.get(2)) == "null" => return None,
        [")", _] if function == "count" => return None,
        _ if previous(1) == "as" || ["cardinality", "array_length"].contains(&function) => {
            return None;
        }
        [")", _] if function == "unnest" && clause(before) == "from" => Use::Unnested,
        _ if function.starts_with("jsonb_") && !function.contains("build") => Use::Json,
        _ if OF_JSON.iter().any(|it| function.starts_with(it)) => Use::Json,
        [next, _] if ORDERS.contains(&next) || ORDERS.contains(&previous(1)) => Use::Compared,
        _ if ORDERING.contains(&function) => Use::Compared,
        ["like" | "ilike" | "similar" | "~" | "||", _] | ["not", "like" | "ilike"] => Use::Text,
        _ if previous(1) == "||" || takes_text(function) => Use::Text,
        ["=" | "<>" | "!=", _] if text.is_some() => Use::Compared,
        _ if clause(before) == "order" => Use::Compared,
        _ => Use::Other,
    })
}

impl Parser {
    pub(crate) fn note_mentions(&mut self, mentions: &mut Mentions, is_stored: bool) {
        let is_view = self.is("CREATE VIEW") || self.is("CREATE TEMPORARY VIEW");
        mentions.keeps_rows |= (is_view && !is_stored)
            || self.has_words("INSERT")
            || (self.has_words("WITH (") && !is_stored)
            || self.needs_flink();

        let mut tokens = Vec::new();
        while let Some(class) = self.class(0) {
            let text = self.take(class).unwrap_or_default();
            tokens.push(match class {
                Class::String => (class, text),
                _ => (class, text.to_lowercase()),
            });
        }
        for (at, (class, text)) in tokens.iter().enumerate() {
            let (before, after) = (&tokens[..at], &tokens[at + 1..]);
            match (class, text.as_str()) {
                (Class::Symbol, "*") => {
                    let is_last = ["from", ",", "except"].contains(&plain(after.first()));
                    mentions.has_star |= is_last || plain(before.last()) == ".";
                }
                (Class::Symbol, "[") => mentions.uses_arrays = true,
                (Class::Word | Class::Quoted, name) => {
                    mentions.uses_arrays |= plain(after.first()) == "("
                        && (name.starts_with("array") || OF_ARRAYS.contains(&name));
                    if plain(before.last()) == "." {
                        mentions.members.insert(text.clone());
                    }
                    let uses = mentions.uses.entry(text.clone()).or_default();
                    uses.extend((plain(after.first()) == "[").then_some(Use::Subscripted));
                    uses.extend(use_between(before, behind_subscripts(after)));
                }
                _ => {}
            }
        }
    }
}
