//! The regular expressions of `jq` and `jaq`.
//!
//! The library's own have only ASCII classes, so a mask would miss `é`. They are also compiled for
//! each record, and its `gsub` needs quadratic memory.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use jaq_core::box_iter::box_once;
use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::Term;
use jaq_core::native::{self, Fun, bome, v};
use jaq_core::{Bind, Ctx, Cv, Error, Exn};
use jaq_json::Val;
use regex::{Captures, Regex, RegexBuilder};

use super::Metered;
use super::dialect::children;

pub(super) const DEFINITIONS: &str = include_str!("patterns.jq");

/// A filter can compute its patterns, so the cache needs a limit.
const CACHED_MAX: usize = 128;

/// jq's POSIX classes cover Unicode, whereas those of `regex` do not.
const POSIX_CLASSES: [(&str, &str); 10] = [
    ("alnum", r"\p{Alphabetic}\d"),
    ("alpha", r"\p{Alphabetic}"),
    ("blank", r"\p{Zs}\t"),
    ("digit", r"\d"),
    ("graph", r"[^\s\p{Cc}]"),
    ("lower", r"\p{Lowercase}"),
    ("print", r"\P{Cc}"),
    ("space", r"\s"),
    ("upper", r"\p{Uppercase}"),
    ("word", r"\w"),
];

/// A larger pattern is [`narrowed`], since compiling it could exceed the limits of a record.
const WHOLE_BYTES_MAX: usize = 1 << 20;
const NARROWED_BYTES_MAX: usize = 10 << 20;

/// A pattern, its flags and its size limit.
type Source = (String, String, usize);

/// An internal flag, which selects the rules of the program jq instead of the library's.
const JQ: char = 'J';

thread_local! {
    static CACHE: RefCell<HashMap<Source, Result<Rc<Pattern>, regex::Error>>> = RefCell::default();
}

struct Pattern {
    regex: Regex,
    is_global: bool,
    skips_empty: bool,
    follows_jq: bool,
}

impl Pattern {
    /// The pattern in a form that is right at least for this text.
    fn for_text(
        pattern: &str,
        flags: &str,
        text: &str,
        follows_jq: bool,
    ) -> Result<Rc<Self>, String> {
        if let Some(flag) = flags.chars().find(|flag| !"gimnpslx".contains(*flag)) {
            return Err(format!("a pattern has the unknown flag `{flag}`"));
        }
        let flags = &String::from_iter(flags.chars().chain(follows_jq.then_some(JQ)));
        let compiled = match Self::cached(pattern, flags, WHOLE_BYTES_MAX) {
            Err(regex::Error::CompiledTooBig(_)) => narrowed(&with_unicode(pattern), text)
                .and_then(|it| Self::cached(&it, flags, NARROWED_BYTES_MAX)),
            whole => whole,
        };
        compiled.map_err(|error| invalid(pattern, &error))
    }

    fn compile((pattern, flags, bytes_max): &Source) -> Result<Rc<Self>, regex::Error> {
        let (mut pattern, follows_jq) = (with_unicode(pattern), flags.contains(JQ));
        if follows_jq {
            pattern = (pattern.replace(r"\\", r"\x5C"))
                .replace(r"\<", "<")
                .replace(r"\>", ">");
        }
        let regex = RegexBuilder::new(&pattern)
            .size_limit(*bytes_max)
            .case_insensitive(flags.contains('i'))
            .multi_line(flags.contains(['m', 'p']))
            .dot_matches_new_line(flags.contains(['s', 'p']))
            .swap_greed(flags.contains('l'))
            .ignore_whitespace(flags.contains('x'))
            .build()?;
        Ok(Rc::new(Self {
            regex,
            is_global: flags.contains('g'),
            skips_empty: flags.contains('n'),
            follows_jq,
        }))
    }

    fn cached(pattern: &str, flags: &str, bytes_max: usize) -> Result<Rc<Self>, regex::Error> {
        CACHE.with_borrow_mut(|cache| {
            if cache.len() > CACHED_MAX {
                cache.clear();
            }
            let entry = cache.entry((pattern.to_owned(), flags.to_owned(), bytes_max));
            entry.or_insert_with_key(Self::compile).clone()
        })
    }

    /// Takes the last two arguments of a call, which are the pattern and its flags.
    fn pop<'v>(
        context: &mut Ctx<'_, Metered>,
        input: &'v Val,
    ) -> Result<(Rc<Self>, &'v str), Error<Val>> {
        let (flags, pattern, input) = (context.pop_var(), context.pop_var(), text(input)?);
        let pattern = Self::for_text(
            text(&pattern)?,
            text_or_null(&flags)?,
            input,
            !context.data().is_fluvios,
        );
        Ok((pattern.map_err(Error::str)?, input))
    }

    /// In jq, an empty match may directly follow another match, and `$` also matches before a final
    /// newline. The text is therefore searched with and without that newline.
    fn find_as_jq<'t>(&self, text: &'t str) -> impl Iterator<Item = Captures<'t>> {
        let trimmed = text
            .strip_suffix('\n')
            .filter(|_| self.regex.as_str().contains('$'));
        let mut searches = [Some(text), trimmed].map(|text| (text, None::<Captures<'t>>));
        let mut from = 0;
        std::iter::from_fn(move || {
            for (text, next) in &mut searches {
                if next.as_ref().is_none_or(|it| it.get_match().start() < from) {
                    let rest = text.filter(|it| from <= it.len());
                    *next = rest.and_then(|it| self.regex.captures_at(it, from));
                    *text = text.filter(|_| next.is_some());
                }
            }
            let candidates = searches.iter_mut().map(|(_, next)| next);
            let first = candidates
                .min_by_key(|it| it.as_ref().map_or(usize::MAX, |it| it.get_match().start()));
            let found = first?.take()?;
            from = found.get_match().end();
            if found[0].is_empty() {
                from += text[from..].chars().next().map_or(1, char::len_utf8);
            }
            Some(found)
        })
    }

    fn find<'t>(&'t self, text: &'t str) -> impl Iterator<Item = Captures<'t>> {
        let all: Box<dyn Iterator<Item = Captures<'t>>> = if self.follows_jq {
            Box::new(self.find_as_jq(text))
        } else {
            Box::new(self.regex.captures_iter(text))
        };
        let wanted = all.filter(|found| !(self.skips_empty && found[0].is_empty()));
        wanted.take(if self.is_global { usize::MAX } else { 1 })
    }
}

fn with_unicode(pattern: &str) -> String {
    let mut pattern = pattern.to_owned();
    for (name, class) in POSIX_CLASSES {
        pattern = pattern.replace(&format!("[:{name}:]"), &format!("[{class}]"));
        pattern = pattern.replace(&format!("[:^{name}:]"), &format!("[^{class}]"));
    }
    pattern
}

/// Replaces the classes of letters by small ones that agree with them on each character of `text`.
///
/// `\w{1,255}` compiles to 255 copies of a table of 50 kB. For the text `é €`, `\w` becomes its
/// ASCII part, and everything outside ASCII except `€`.
fn narrowed(pattern: &str, text: &str) -> Result<String, regex::Error> {
    let foreign = BTreeSet::from_iter(text.chars().filter(|it| !it.is_ascii()));
    // In `\\w`, the second backslash starts no class.
    let mut pattern = pattern.replace(r"\\", r"\x5C").replace(r"\W", r"[^\w]");
    for class in [r"\w", r"\p{Alphabetic}", r"\p{L}"] {
        let members = Pattern::cached(class, "", WHOLE_BYTES_MAX)?;
        let others = foreign
            .iter()
            .filter(|it| !members.regex.is_match(&it.to_string()));
        let others = String::from_iter(others.flat_map(|it| it.escape_unicode()));
        pattern = pattern.replace(
            class,
            &format!(r"[[{class}&&\x00-\x7F][^\x00-\x7F{others}]]"),
        );
    }
    Ok(pattern)
}

fn invalid(pattern: &str, error: &regex::Error) -> String {
    // The lines before the last repeat the pattern.
    let error = error.to_string();
    let cause = error.rsplit("error: ").next().unwrap_or_default();
    let remedy = if cause.contains("look-around") {
        r#"; put the context into a named group, as in gsub("\\d+(?<last>\\d{4})"; "***" + .last)"#
    } else {
        ""
    };
    format!("the pattern `{pattern}` is invalid: {cause}{remedy}")
}

fn text(value: &Val) -> Result<&str, Error<Val>> {
    match value {
        Val::TStr(bytes) => str::from_utf8(bytes).map_err(Error::str),
        _ => Err(Error::typ(value.clone(), "string")),
    }
}

fn text_or_null(value: &Val) -> Result<&str, Error<Val>> {
    match value {
        Val::Null => Ok(""),
        _ => text(value),
    }
}

fn string(text: &str) -> Val {
    Val::from(text.to_owned())
}

fn object<'n>(members: impl Iterator<Item = (&'n str, Val)>) -> Val {
    Val::obj(members.map(|(name, value)| (string(name), value)).collect())
}

/// The functions behind [`DEFINITIONS`], and behind the library's `match`, `capture` and `splits`.
pub(super) fn functions() -> [Fun<Metered>; 4] {
    let with_filter = [Bind::Var(()), Bind::Var(()), Bind::Fun(())];
    [
        native::run::<Metered>(("_test", v(2), |input| bome(test(input)))),
        native::run::<Metered>(("matches", v(2), |input| bome(matches(input)))),
        native::run::<Metered>(("split_", v(2), |input| bome(split(input)))),
        native::run::<Metered>(("_sub", with_filter.into(), |input| match replace(input) {
            Ok(results) => Box::new(results.into_iter().map(|result| Ok(Val::from(result)))),
            Err(exception) => box_once(Err(exception)),
        })),
    ]
}

fn test((mut context, value): Cv<'_, Metered>) -> Result<Val, Error<Val>> {
    let (pattern, text) = Pattern::pop(&mut context, &value)?;
    Ok(pattern.find(text).next().is_some().into())
}

/// An array for each match, which describes the whole match and then each of its groups.
fn matches((mut context, value): Cv<'_, Metered>) -> Result<Val, Error<Val>> {
    let (pattern, text) = Pattern::pop(&mut context, &value)?;
    let follows_jq = !context.data().is_fluvios;
    // Offsets are in characters, which are counted from one match to the next.
    let (mut start, mut offset) = (0, 0);
    let all = pattern.find(text).map(|found| {
        offset += text[start..found.get_match().start()].chars().count();
        start = found.get_match().start();

        let groups = found.iter().zip(pattern.regex.capture_names()).enumerate();
        let groups = groups.filter(|(_, (group, _))| follows_jq || group.is_some());
        Val::from_iter(groups.map(|(number, (group, name))| {
            let values = match group {
                Some(group) => [
                    Val::from(offset + text[start..group.start()].chars().count()),
                    Val::from(group.as_str().chars().count()),
                    string(group.as_str()),
                ],
                None => [Val::from(-1_isize), Val::from(0_usize), Val::Null],
            };
            let name = name
                .map(string)
                .or((follows_jq && number > 0).then_some(Val::Null));
            let members = ["offset", "length", "string"].into_iter().zip(values);
            object(members.chain(name.map(|name| ("name", name))))
        }))
    });
    Ok(all.collect())
}

fn split((mut context, value): Cv<'_, Metered>) -> Result<Val, Error<Val>> {
    let (pattern, text) = Pattern::pop(&mut context, &value)?;
    let (mut parts, mut end) = (Vec::new(), 0);
    for found in pattern.find(text) {
        parts.push(string(&text[end..found.get_match().start()]));
        end = found.get_match().end();
    }
    parts.push(string(&text[end..]));
    Ok(Val::from_iter(parts))
}

/// The replacement is a filter, which gets the named groups. Its n-th results make up the n-th text.
fn replace((mut context, value): Cv<'_, Metered>) -> Result<Vec<String>, Exn<'_, Val>> {
    let (replacement, scope) = context.pop_fun();
    let (pattern, text) = Pattern::pop(&mut context, &value)?;
    let (mut results, mut end) = (vec![String::new()], 0);

    for (number, found) in pattern.find(text).enumerate() {
        let group = |name| found.name(name).map_or(Val::Null, |it| string(it.as_str()));
        let names = pattern.regex.capture_names().flatten();
        let groups = object(names.map(|name| (name, group(name))));
        let inserts = Result::<Vec<_>, _>::from_iter(replacement.run((scope.clone(), groups)))?;
        if number == 0 || inserts.len() < results.len() {
            results.resize(inserts.len(), String::new());
        }

        for (result, insert) in results.iter_mut().zip(&inserts) {
            result.push_str(&text[end..found.get_match().start()]);
            result.push_str(text_or_null(insert)?);
        }
        end = found.get_match().end();
    }
    Ok(results.into_iter().map(|it| it + &text[end..]).collect())
}

/// Compiles the patterns that a filter has as literals.
pub(super) fn check(term: &mut Term<&str>) -> Result<(), String> {
    if let Term::Call(name, arguments) = term {
        let call = match (*name, &arguments[..]) {
            ("test" | "match" | "capture" | "scan" | "splits", [pattern, flags @ ..])
            | ("sub" | "gsub", [pattern, _, flags @ ..]) => Some((pattern, flags.first())),
            ("split", [pattern, flags]) => Some((pattern, Some(flags))),
            _ => None,
        };
        if let Some((pattern, flags)) = call
            && let Some(pattern) = literal(pattern)
            && let Some(flags) = flags.map_or(Some(String::new()), literal)
        {
            Pattern::for_text(&pattern, &flags, "", true)?;
        }
    }
    children(term).into_iter().try_for_each(check)
}

fn literal(term: &Term<&str>) -> Option<String> {
    let piece = |part: &StrPart<&str, _>| match part {
        StrPart::Str(text) => Some((*text).to_owned()),
        StrPart::Char(character) => Some(character.to_string()),
        StrPart::Term(_) => None,
    };
    match term {
        Term::Str(None, parts) => parts.iter().map(piece).collect(),
        Term::Call("null", _) => Some(String::new()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{compiled, run};

    #[test]
    fn patterns_give_the_results_of_jq() {
        for (filter, text, expected) in [
            (
                r#"gsub("\\w"; "*")"#,
                "José Müller 山田",
                r#""**** ****** **""#,
            ),
            (r#"gsub("[[:alpha:]]"; "*")"#, "Зоя 1", r#""*** 1""#),
            (r#"gsub("[[:^alpha:]]"; "")"#, "Зоя 1", r#""Зоя""#),
            (r#"gsub("\\d"; "*")"#, "1٢３a", r#""***a""#),
            (r#"gsub("é"; "*"; "i")"#, "Éé", r#""**""#),
            (
                r#"gsub("[\\w.+-]{1,64}@[\\w.-]{1,255}"; "*"; "i")"#,
                "«José@é.fr» €a@b",
                r#""«*» €*""#,
            ),
            (r#"gsub("a*"; "-")"#, "ab", r#""--b-""#),
            (r#"gsub("\\d+$"; "*")"#, r"1\n22\n", r#""1\n*\n""#),
            (r#"sub("\\s+$"; "")"#, r"a \n", r#""a""#),
            (r#"gsub("$"; "!")"#, r"a\n", r#""a!\n!""#),
            (r#"gsub("\\<|\\>"; "")"#, "<a>", r#""a""#),
            (r#"sub("a"; null)"#, "aba", r#""ba""#),
            (r#"gsub(""; "-")"#, "éa", r#""-é-a-""#),
            (r#"[gsub("a"; "1", "2")]"#, "aba", r#"["1b1","2b2"]"#),
            (
                r#"gsub("\\d+(?<last>\\d{4})"; "***" + .last)"#,
                "a 41111234",
                r#""a ***1234""#,
            ),
            (
                r#"[test("^\\p{Lu}"), test("b"; null)]"#,
                "Ä",
                "[true,false]",
            ),
            (r#"[scan("(a)?(b)")]"#, "b ab", r#"[[null,"b"],["a","b"]]"#),
            (
                r#"capture("(?<x>a)?(?<y>b)")"#,
                "b",
                r#"{"x":null,"y":"b"}"#,
            ),
            (
                r#"[match("é(b)"; "g") | .offset, .captures[].offset]"#,
                "ébäéb",
                "[0,1,3,4]",
            ),
            (r#"[splits("\\s+")]"#, "a\u{a0} b", r#"["a","b"]"#),
        ] {
            let result = run("jq", filter, &format!("\"{text}\""));
            assert_eq!(result, Ok(Some(expected.to_owned())), "{filter}");
        }
    }

    #[test]
    fn both_steps_mask_a_long_text() {
        let text = |word: &str| format!("\"{}\"", word.repeat(20_000));
        for step in ["jq", "jaq"] {
            let masked = run(step, r#"gsub("\\w"; "*")"#, &text("é "));
            assert_eq!(masked, Ok(Some(text("* "))));
        }
    }

    #[test]
    fn an_invalid_pattern_loads_but_cannot_be_set() {
        for (filter, expected) in [
            (r#".a |= gsub("\\d(?=\\d{4})"; "*")"#, "a named group"),
            (r#"def f: test("(a"); f"#, "`(a` is invalid: unclosed group"),
            (r#"{a: split("(a)\\1"; null)}"#, "backreferences"),
            (r#"sub("a"; ""; "q")"#, "unknown flag `q`"),
        ] {
            let error = compiled("jq", filter).unwrap().check().unwrap_err();
            assert!(error.contains(expected), "{filter}: {error}");
        }
        for filter in [r#"split("(")"#, r#"test("(\(.a)")"#] {
            assert_eq!(compiled("jq", filter).unwrap().check(), Ok(()));
        }
    }
}
