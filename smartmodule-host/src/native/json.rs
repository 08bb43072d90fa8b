//! Finding a field in a JSON text without building the rest.

use std::borrow::Cow;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::reason::Reason;
use crate::schemas::{Path, Segment};

pub(super) fn not_json() -> Reason {
    Reason::plain("the value is not JSON and has no schema id")
}

/// The value of Kafka Connect's `JsonConverter` with `schemas.enable=true`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    #[serde(rename = "schema")]
    _schema: IgnoredAny,
    #[serde(rename = "payload")]
    _payload: IgnoredAny,
}

/// Whether a value has its fields under `payload`, beside their `schema`.
pub(super) fn is_envelope(json: &[u8]) -> bool {
    json.trim_ascii_start().starts_with(b"{") && serde_json::from_slice::<Envelope>(json).is_ok()
}

/// The paths, and for an envelope the same ones in its payload.
pub(super) fn paths_in<'p>(json: &[u8], paths: &'p [Path]) -> Cow<'p, [Path]> {
    if !is_envelope(json) {
        return Cow::Borrowed(paths);
    }
    let inside = paths
        .iter()
        .map(|path| [&[Segment::Name("payload".to_owned())], &path[..]].concat());
    paths.iter().cloned().chain(inside).collect()
}

/// Refuses a value that is one string, because it may be a whole record that was encoded twice.
pub(super) fn check_is_no_string(json: &[u8]) -> Result<(), Reason> {
    if json.trim_ascii_start().starts_with(b"\"")
        && serde_json::from_slice::<IgnoredAny>(json).is_ok()
    {
        return Err(Reason::plain(
            "the value is a JSON string, which has no fields; if it holds JSON, begin with jq(filter: fromjson)",
        ));
    }
    Ok(())
}

/// Refuses a value that is one number, because it may be the very field that a step has to hide.
pub(super) fn check_is_no_number(json: &[u8]) -> Result<(), Reason> {
    let first = json.trim_ascii_start().first();
    if matches!(first, Some(b'-' | b'0'..=b'9'))
        && serde_json::from_slice::<IgnoredAny>(json).is_ok()
    {
        return Err(Reason::plain("the value is a number, which has no fields"));
    }
    Ok(())
}

/// Visits the raw text of each value on these paths, descending into array elements. A path may
/// leave out the members that are among the sorted `wrappers`.
pub(super) fn each_field<'j>(
    json: &'j [u8],
    paths: &[Path],
    wrappers: &[String],
    mut visit: impl FnMut(&'j str),
) -> Result<(), Reason> {
    check_is_no_string(json)?;
    for path in paths_in(json, paths).iter() {
        let mut is_hidden = false;
        if !walk(json, path, wrappers, &mut visit, &mut is_hidden) {
            return Err(not_json());
        }
        if is_hidden {
            return Err(Reason::plain(
                "the field is inside a string that holds JSON; parse that first, as jq(filter: '.after |= fromjson') does",
            ));
        }
    }
    Ok(())
}

/// Visits the elements of a valid array.
pub(super) fn each_element<'j>(
    array: &'j str,
    wrappers: &[String],
    mut visit: impl FnMut(&'j str),
) {
    walk(
        array.as_bytes(),
        &[Segment::Any],
        wrappers,
        &mut visit,
        &mut false,
    );
}

/// Returns whether the input is valid JSON.
fn walk<'j>(
    json: &'j [u8],
    path: &[Segment],
    wrappers: &[String],
    visit: &mut dyn FnMut(&'j str),
    is_hidden: &mut bool,
) -> bool {
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    let seed = Seed {
        path,
        wrappers,
        visit,
        is_hidden,
    };
    seed.deserialize(&mut deserializer).is_ok() && deserializer.end().is_ok()
}

pub(super) fn is_wrapper(name: &str, wrappers: &[String]) -> bool {
    wrappers
        .binary_search_by(|it| it.as_str().cmp(name))
        .is_ok()
}

/// The value inside an object whose only member is a wrapper, or else the whole text.
fn unwrapped<'j>(raw: &'j str, wrappers: &[String]) -> &'j str {
    let inside = || {
        let (name, value) = raw
            .strip_prefix("{\"")?
            .strip_suffix('}')?
            .split_once("\":")?;
        (is_wrapper(name, wrappers) && serde_json::from_str::<IgnoredAny>(value).is_ok())
            .then_some(value)
    };
    inside().unwrap_or(raw)
}

struct Seed<'p, 'j> {
    path: &'p [Segment],
    wrappers: &'p [String],
    visit: &'p mut dyn FnMut(&'j str),
    /// Set if the path leads into a string that is JSON with such a field.
    is_hidden: &'p mut bool,
}

impl<'j> DeserializeSeed<'j> for Seed<'_, 'j> {
    type Value = ();

    fn deserialize<D: Deserializer<'j>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.path.is_empty() {
            let raw: &'j RawValue = Deserialize::deserialize(deserializer)?;
            (self.visit)(unwrapped(raw.get(), self.wrappers));
            return Ok(());
        }
        deserializer.deserialize_any(self)
    }
}

impl<'j> Visitor<'j> for Seed<'_, 'j> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_map<A: MapAccess<'j>>(self, mut map: A) -> Result<(), A::Error> {
        let (segment, rest) = self
            .path
            .split_first()
            .expect("an empty path is not visited");
        while let Some(key) = map.next_key::<Cow<'j, str>>()? {
            let matches = segment.selects(&key);
            if matches || is_wrapper(&key, self.wrappers) {
                map.next_value_seed(Seed {
                    path: if matches { rest } else { self.path },
                    wrappers: self.wrappers,
                    visit: self.visit,
                    is_hidden: self.is_hidden,
                })?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'j>>(self, mut elements: A) -> Result<(), A::Error> {
        for at in 0.. {
            let path = match self.path[0] {
                Segment::Name(_) => Some(self.path),
                Segment::Index(index) if index != at => None,
                Segment::Retired(_) => None,
                Segment::Index(_) | Segment::Any => Some(&self.path[1..]),
            };
            let element = match path {
                Some(path) => elements.next_element_seed(Seed {
                    path,
                    wrappers: self.wrappers,
                    visit: self.visit,
                    is_hidden: self.is_hidden,
                })?,
                None => elements.next_element::<IgnoredAny>()?.map(drop),
            };
            if element.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        let name = self.path.iter().rev().find_map(Segment::name);
        *self.is_hidden |= text.trim_start().starts_with(['{', '[', '"'])
            && name.is_some_and(|name| text.contains(&format!("\"{name}")));
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}
