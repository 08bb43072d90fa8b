//! JSON that is read without converting its numbers, so that they stay exact.

use std::borrow::Cow;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Decodes UTF-8, or UTF-16 with a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    crate::text::decode(bytes, thalweg_text::encoding::UTF_8)
}

/// Parses one JSON value.
pub fn parse<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|cause| format!("invalid JSON: {cause}"))
}

/// A value on one line, without white space between its tokens.
pub fn compact(value: &RawValue) -> Vec<u8> {
    let (mut in_string, mut is_escaped) = (false, false);
    let bytes = value.get().bytes().filter(|byte| {
        in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        in_string || !byte.is_ascii_whitespace()
    });
    bytes.collect()
}

/// The content of a string, nothing for null, and the JSON text of any other value.
pub fn scalar(value: &RawValue) -> Result<Option<Cow<'_, str>>, String> {
    Ok(match value.get() {
        "null" => None,
        text if text.starts_with('"') => Some(parse::<Str<'_>>(text)?.0),
        text => Some(text.into()),
    })
}

/// A string that is borrowed unless it has escapes.
#[derive(Deserialize)]
pub struct Str<'a>(#[serde(borrow)] pub Cow<'a, str>);

/// The members of an object, in order.
#[derive(Default)]
pub struct Members<'a>(pub Vec<(Cow<'a, str>, &'a RawValue)>);

impl<'a> Members<'a> {
    /// The last member of this name.
    pub fn get(&self, name: &str) -> Option<&'a RawValue> {
        let member = self.0.iter().rfind(|(key, _)| key == name);
        member.map(|(_, value)| *value)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Members<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = Members<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = Vec::with_capacity(8);
                while let Some((Str(name), value)) = map.next_entry()? {
                    members.push((name, value));
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_map(Object)
    }
}
