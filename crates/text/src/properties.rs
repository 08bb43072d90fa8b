//! Parses Java's properties files.
//!
//! The crate `java-properties` refuses files that Java reads, such as one with the comment
//! `# C:\users` or with an escaped surrogate pair.

use crate::encoding::{self, INVALID, NotText, UTF_8};

/// An entry and the line it begins on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Where it begins, counted from 1.
    pub line: usize,
    /// The key.
    pub key: String,
    /// The value, including trailing whitespace.
    pub value: String,
}

/// Why a file is refused. The messages quote no value, because it may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A key or a value has bytes that are no text. A comment may have any.
    #[error(transparent)]
    NotText(NotText),
    /// A `\u` lacks its digits, for which Java refuses the whole file too.
    #[error(
        "line {line} has a \\u without four hexadecimal digits; a backslash itself is written \\\\"
    )]
    MalformedEscape {
        /// The line on which the entry begins, counted from 1.
        line: usize,
    },
}

/// Parses entries in order. Duplicate keys are all returned; the caller should use the last.
///
/// `#` and `!` begin comments, a backslash at the end of a line continues it, and `=`, `:` or
/// whitespace ends a key.
///
/// # Errors
/// An entry is no text, or has a malformed escape.
pub fn parse(file: &[u8]) -> Result<Vec<Entry>, Error> {
    let (text, encoding) = encoding::decode_leniently(file, UTF_8);
    let mut entries = Vec::new();
    let mut lines = (1..).zip(natural_lines(&text));
    while let Some((line, first)) = lines.next() {
        let mut logical = String::new();
        let (mut part_line, mut part) = (line, first.trim_start_matches(BLANK));
        // While the logical line is still empty, its continuation may be a comment or a blank line.
        while !logical.is_empty() || !(part.is_empty() || part.starts_with(['#', '!'])) {
            if part.contains(INVALID) {
                let line = part_line;
                return Err(Error::NotText(NotText { line, encoding }));
            }
            logical.push_str(part);
            if !is_continued(&logical) {
                break;
            }
            logical.pop();
            let Some((number, next)) = lines.next() else {
                break;
            };
            (part_line, part) = (number, next.trim_start_matches(BLANK));
        }
        if logical.is_empty() {
            continue;
        }
        let (key, value) = split(&logical);
        let (key, value) = unescape(key)
            .zip(unescape(value))
            .ok_or(Error::MalformedEscape { line })?;
        entries.push(Entry { line, key, value });
    }

    Ok(entries)
}

/// Lines as Java ends them: by a line feed, a carriage return, or both.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let all = rest?;
        let Some((line, after)) = all.split_once(['\n', '\r']) else {
            rest = None;
            return Some(all);
        };
        let is_return = all.as_bytes()[line.len()] == b'\r';
        let after_both = after.strip_prefix('\n').filter(|_| is_return);
        rest = Some(after_both.unwrap_or(after));
        Some(line)
    })
}

const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

/// An even number of trailing backslashes are escaped backslashes, not a continuation.
fn is_continued(line: &str) -> bool {
    let backslashes = line.len() - line.trim_end_matches('\\').len();
    backslashes % 2 == 1
}

/// Ends the key at the first `=`, `:` or blank that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (matches!(c, '=' | ':') || BLANK.contains(&c));
        escaped = c == '\\' && !escaped;
        ends
    });
    let Some(end) = end else {
        return (line, "");
    };
    let rest = line[end..].trim_start_matches(BLANK);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (&line[..end], value.trim_start_matches(BLANK))
}

/// Resolves escapes, or returns `None` if one is malformed. Each `\u` is a UTF-16 code unit, so two
/// may form a surrogate pair.
fn unescape(text: &str) -> Option<String> {
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    let mut buffer = [0; 2];
    while let Some(c) = chars.next() {
        if c != '\\' {
            units.extend_from_slice(c.encode_utf16(&mut buffer));
            continue;
        }
        let unescaped = match chars.next() {
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\u{c}',
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                units.push(parse_code_unit(&digits)?);
                continue;
            }
            Some(other) => other,
            None => break,
        };
        units.extend_from_slice(unescaped.encode_utf16(&mut buffer));
    }

    Some(String::from_utf16_lossy(&units))
}

fn parse_code_unit(digits: &str) -> Option<u16> {
    let is_number = digits.len() == 4 && digits.chars().all(|digit| digit.is_ascii_hexdigit());
    let unit = u16::from_str_radix(digits, 16).ok();
    unit.filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        let entries = parse(text.as_bytes()).unwrap().into_iter();
        entries.map(|entry| (entry.key, entry.value)).collect()
    }

    #[test]
    fn keys_end_where_java_ends_them() {
        for line in [
            "a=b",
            "a:b",
            "a b",
            " a = b",
            "a\t:  b",
            "\\u0061=b",
            "a=\\\n   b",
        ] {
            assert_eq!(pairs(line), [("a".to_owned(), "b".to_owned())], "{line}");
        }
        assert_eq!(
            pairs("a\\ b\\=c=d e "),
            [("a b=c".to_owned(), "d e ".to_owned())]
        );
        assert_eq!(pairs("a"), [("a".to_owned(), String::new())]);
    }

    #[test]
    fn lines_end_where_java_ends_them() {
        let found = [
            ("a".to_owned(), "1".to_owned()),
            ("b".to_owned(), "2".to_owned()),
        ];
        for text in [
            "a=1\nb=2",
            "a=1\rb=2\r",
            "a=1\r\n\r\nb=2\r\n",
            "a=\\\r\n1\rb=2",
        ] {
            assert_eq!(pairs(text), found, "{text:?}");
        }
        let after_a_return = parse(b"\r\n\ra=1").unwrap();
        assert_eq!(after_a_return[0].line, 3);
    }

    #[test]
    fn lone_backslash_line_is_ignored() {
        assert_eq!(pairs("\\\n\n"), []);
        assert_eq!(pairs("\\\n# a=1\n"), []);
        assert_eq!(pairs("\\\n  a=1\n"), [("a".to_owned(), "1".to_owned())]);
    }

    #[test]
    fn surrogate_pair_decodes_to_one_character() {
        assert_eq!(
            pairs("a=\\ud83c\\udf0a \\ud83c"),
            [("a".to_owned(), "\u{1f30a} \u{fffd}".to_owned())]
        );
    }

    #[test]
    fn comments_and_continuation_lines_are_distinguished() {
        let text =
            "# a=1\n! b=2\n\nlisteners=A://:1,\\\n          B://:2\nlog.dirs=C:\\\\data\\\\\nx=1\n";
        assert_eq!(
            pairs(text),
            [
                ("listeners".to_owned(), "A://:1,B://:2".to_owned()),
                ("log.dirs".to_owned(), "C:\\data\\".to_owned()),
                ("x".to_owned(), "1".to_owned()),
            ]
        );
        assert_eq!(parse(text.as_bytes()).unwrap()[1].line, 6);
    }

    #[test]
    fn other_bytes_are_harmless_only_in_comments() {
        let entries = parse(b"# f\xfcr C:\\users\n ! \0\nrack=s\xc3\xbcd\n").unwrap();
        assert_eq!((entries.len(), &*entries[0].value), (1, "süd"));
        for (file, line) in [
            (&b"# \xfc\nrack=s\xfcd"[..], 2),
            (b"a=1,\\\n  2,\\\n  # \xfc", 3),
            (b"a\0=\x001\0", 1),
        ] {
            let encoding = UTF_8;
            assert_eq!(parse(file), Err(Error::NotText(NotText { line, encoding })));
        }
    }

    #[test]
    fn an_escape_without_four_digits_is_refused_as_by_java() {
        for text in ["a=\\u12", "a=\\u12g4", "\\u=1", "a=\\u+123", "a=\\u"] {
            let found = parse(format!("x=1\n{text}\ny=2\n").as_bytes());
            assert_eq!(found, Err(Error::MalformedEscape { line: 2 }), "{text}");
        }
        assert_eq!(pairs("a=\\\\u12"), [("a".to_owned(), "\\u12".to_owned())]);
    }
}
