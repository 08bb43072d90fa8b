//! Reads the YAML files of dataflows and connectors. Every error has a file, a line and a column.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
pub use serde_saphyr::Spanned;
use thalweg_text::duration;
use thalweg_text::encoding::{self, NotText};

/// The largest file.
pub const FILE_BYTES_MAX: usize = 4 << 20;
/// The deepest nesting of mappings and sequences.
pub const DEPTH_MAX: usize = 48;
/// The most nodes that the aliases of a file expand to.
const ALIAS_EVENTS_MAX: usize = 200_000;

/// A mistake in a file. It displays as `file:line:column: message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The file's name.
    pub file: String,
    /// The line, counted from 1.
    pub line: usize,
    /// The column, counted from 1.
    pub column: usize,
    /// What is wrong.
    pub message: String,
}

impl Error {
    /// A mistake in the value `at`.
    pub fn at<T>(file: &str, at: &Spanned<T>, message: impl Into<String>) -> Self {
        let (line, column) = (at.referenced.line(), at.referenced.column());
        Self::new(file, line as usize, column as usize, message)
    }

    /// A mistake at a position.
    pub fn new(file: &str, line: usize, column: usize, message: impl Into<String>) -> Self {
        Self {
            file: file.to_owned(),
            line: line.max(1),
            column: column.max(1),
            message: message.into(),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (file, message) = (&self.file, &self.message);
        write!(f, "{file}:{}:{}: {message}", self.line, self.column)
    }
}

impl std::error::Error for Error {}

/// Decodes UTF-8, or UTF-16 with a byte order mark. All line ends become `\n`.
pub fn decode(file: &str, bytes: &[u8]) -> Result<String, Error> {
    let text = encoding::decode(bytes).map_err(|NotText { line, encoding }| {
        let message = format!("not valid {} text; save the file as UTF-8", encoding.name());
        Error::new(file, line, 1, message)
    })?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Deserializes one document. Duplicate keys are errors, and only `true` and `false` are booleans.
/// A message never quotes the lines around the mistake, which may hold secrets.
pub fn parse<T: DeserializeOwned>(file: &str, text: &str) -> Result<T, Error> {
    if text.len() > FILE_BYTES_MAX {
        let message = format!("the file is larger than {} MiB", FILE_BYTES_MAX >> 20);
        return Err(Error::new(file, 1, 1, message));
    }
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! { max_depth: DEPTH_MAX },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: ALIAS_EVENTS_MAX },
        strict_booleans: true,
        with_snippet: false,
    };
    serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let (line, column) = error
            .location()
            .map_or((1, 1), |at| (at.line() as usize, at.column() as usize));
        let message = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
        let message = message.replace(&format!(" at line {line}, column {column}"), "");
        Error::new(file, line, column, message)
    })
}

/// Reads a duration such as `250ms`, `10s` or `1h 30m`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    duration::parse_fluvio(text)
        .ok_or_else(|| format!("'{text}' is not a duration such as 250ms, 10s, 5m or 1h"))
}

/// A duration that deserializes with [`parse_duration`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct HumanDuration(pub Duration);

impl TryFrom<String> for HumanDuration {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        parse_duration(&text).map(Self)
    }
}

/// A mapping in the order of the file, with the position of each key.
#[derive(Clone, Debug)]
pub struct Entries<T>(pub Vec<(Spanned<String>, T)>);

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Entries<T> {
    /// The value of `key`.
    pub fn get(&self, key: &str) -> Option<&T> {
        let entry = self.0.iter().find(|(name, _)| name.value == key);
        entry.map(|(_, value)| value)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Ordered<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Ordered<T> {
            type Value = Entries<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a mapping")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Entries<T>, A::Error> {
                std::iter::from_fn(|| map.next_entry().transpose())
                    .collect::<Result<_, _>>()
                    .map(Entries)
            }
        }
        deserializer.deserialize_map(Ordered(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Document {
        every: HumanDuration,
        sizes: Entries<u8>,
    }

    fn read(bytes: &[u8]) -> Result<Document, Error> {
        parse("a.yaml", &decode("a.yaml", bytes)?)
    }

    #[test]
    fn encodings_and_line_ends_give_the_same_document() {
        let text = "every: 1m 30s\nsizes:\n  b: 1\n  a: 2\n";
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &utf16] {
            let document = read(bytes).expect("a valid document");
            assert_eq!(document.every.0, Duration::from_secs(90));
            let (key, size) = &document.sizes.0[1];
            assert_eq!((&*key.value, key.referenced.line(), *size), ("a", 4, 2));
        }
    }

    #[test]
    fn mistakes_have_their_line() {
        let cases: [(&[u8], usize, &str); 5] = [
            (b"every: 1s\nsize: {}\n", 2, "unknown field `size`"),
            (b"every: 1s\nsizes:\n  a: x\n", 3, "u8"),
            (b"sizes: {}\nevery: soon\n", 2, "not a duration"),
            (b"every: 1s\nsizes:\n  a: 1\n  a: 2\n", 4, "duplicate"),
            (b"every: 1s\n# caf\xe9\n", 2, "save the file as UTF-8"),
        ];
        for (bytes, line, cause) in cases {
            let error = read(bytes).expect_err("a mistake");
            assert!(
                error.line == line && error.message.contains(cause),
                "{error}"
            );
        }
    }
}
