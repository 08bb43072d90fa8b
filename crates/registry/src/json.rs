//! JSON that keeps the order of keys and the digits of numbers. The features of `serde_json` for
//! this would change the whole workspace.

use indexmap::IndexMap;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::error::Checked;
use crate::limits::{NESTING_MAX, SCHEMA_NESTING_MAX};

pub(crate) type Object = IndexMap<String, Json>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Object),
}

impl Json {
    /// Parses a record. A repeated member is an error, because one of its values would be lost.
    pub(crate) fn parse(text: &str) -> Checked<Self> {
        Self::nested(text, NESTING_MAX, false)
    }

    pub(crate) fn parse_schema(text: &str) -> Checked<Self> {
        Self::nested(text, SCHEMA_NESTING_MAX, true)
    }

    fn nested(text: &str, levels: usize, allows_repeats: bool) -> Checked<Self> {
        let raw: &RawValue = read(text)?;
        check_nesting(text, levels)?;
        Self::of(raw, allows_repeats)
    }

    fn of(raw: &RawValue, allows_repeats: bool) -> Checked<Self> {
        let text = raw.get();
        Ok(match text.as_bytes().first() {
            Some(b'{') => {
                let mut object = Object::new();
                for (key, value) in read::<Members<'_>>(text)?.0 {
                    if !allows_repeats && object.contains_key(&key) {
                        return Err(format!("the field '{key:.100}' is given twice"));
                    }
                    object.insert(key, Self::of(value, allows_repeats)?);
                }
                Self::Object(object)
            }
            Some(b'[') => {
                let items = read::<Vec<&RawValue>>(text)?.into_iter();
                let items = items.map(|item| Self::of(item, allows_repeats));
                Self::Array(items.collect::<Checked<_>>()?)
            }
            Some(b'"') => Self::String(read(text)?),
            Some(b't' | b'f') => Self::Bool(text == "true"),
            Some(b'n') => Self::Null,
            _ => Self::Number(text.to_owned()),
        })
    }

    pub(crate) fn object(&self) -> Option<&Object> {
        let Self::Object(it) = self else { return None };
        Some(it)
    }

    pub(crate) fn array(&self) -> Option<&[Self]> {
        let Self::Array(it) = self else { return None };
        Some(it)
    }

    pub(crate) fn str(&self) -> Option<&str> {
        let Self::String(it) = self else { return None };
        Some(it)
    }

    pub(crate) fn number<T: std::str::FromStr>(&self) -> Option<T> {
        let Self::Number(it) = self else { return None };
        it.parse().ok()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.object()?.get(key)
    }

    /// The items of the array under a key; none if there is no array.
    pub(crate) fn items(&self, key: &str) -> &[Self] {
        self.get(key).and_then(Self::array).unwrap_or_default()
    }

    /// The entries of the object under a key; none if there is no object.
    pub(crate) fn entries(&self, key: &str) -> impl Iterator<Item = (&String, &Self)> + use<'_> {
        self.get(key).and_then(Self::object).into_iter().flatten()
    }

    /// The value as a message shows it.
    pub(crate) fn excerpt(&self) -> String {
        match self {
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
            Self::String(text) => format!("\"{text:.60}\""),
            Self::Number(digits) => format!("{digits:.60}"),
            Self::Null | Self::Bool(_) => self.to_string(),
        }
    }

    pub(crate) fn sort_keys(&mut self) {
        if let Self::Object(entries) = self {
            entries.sort_keys();
            entries.values_mut().for_each(Self::sort_keys);
        } else if let Self::Array(items) = self {
            items.iter_mut().for_each(Self::sort_keys);
        }
    }
}

/// The members of an object, with any repeats.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

fn read<'a, T: Deserialize<'a>>(text: &'a str) -> Checked<T> {
    serde_json::from_str(text).map_err(|error| format!("not JSON: {error}"))
}

/// Replaces each comment in the style of Java with a space.
pub(crate) fn without_comments(text: &str) -> String {
    let (mut out, mut rest) = (String::new(), text);
    let (mut is_quoted, mut is_escaped) = (false, false);
    while let Some(first) = rest.chars().next() {
        let after_comment = match rest.get(..2) {
            Some("//") if !is_quoted => Some(rest.find('\n').map_or("", |end| &rest[end..])),
            Some("/*") if !is_quoted => rest[2..].split_once("*/").map(|it| it.1).or(Some("/")),
            _ => None,
        };
        out.push(if after_comment.is_some() { ' ' } else { first });
        rest = after_comment.unwrap_or_else(|| &rest[first.len_utf8()..]);
        is_quoted ^= first == '"' && !is_escaped;
        is_escaped = first == '\\' && !is_escaped;
    }
    out
}

pub(crate) fn check_nesting(text: &str, levels: usize) -> Checked {
    let (mut depth, mut is_quoted, mut bytes) = (0, false, text.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            b'{' | b'[' if !is_quoted => depth += 1,
            b'}' | b']' if !is_quoted => depth -= 1,
            _ => {}
        }
        if depth > levels {
            return Err(format!("nested deeper than {levels} levels"));
        }
    }
    Ok(())
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => to.serialize_unit(),
            Self::Bool(value) => value.serialize(to),
            Self::Number(digits) => read::<&RawValue>(digits)
                .map_err(serde::ser::Error::custom)?
                .serialize(to),
            Self::String(text) => text.serialize(to),
            Self::Array(items) => items.serialize(to),
            Self::Object(entries) => entries.serialize(to),
        }
    }
}

impl std::fmt::Display for Json {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_invalid| std::fmt::Error)?)
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}
