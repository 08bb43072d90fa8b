//! Finding a field in a JSON text without building the rest.

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::path::Segment;

/// Visits the raw text of each value at `path`, descending into array elements. Returns whether the
/// input is valid JSON. The path may leave out the members that are among the sorted `wrappers`.
pub(super) fn each<'j>(
    json: &'j [u8],
    path: &[Segment],
    wrappers: &[String],
    mut visit: impl FnMut(&'j str),
) -> bool {
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    let seed = Seed {
        path,
        wrappers,
        visit: &mut visit,
    };
    seed.deserialize(&mut deserializer).is_ok() && deserializer.end().is_ok()
}

fn is_wrapper(name: &str, wrappers: &[String]) -> bool {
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
}

impl<'j> DeserializeSeed<'j> for Seed<'_, 'j> {
    type Value = ();

    fn deserialize<D: Deserializer<'j>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.path.is_empty() {
            let raw: &'j RawValue = serde::Deserialize::deserialize(deserializer)?;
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
        while let Some(key) = map.next_key::<std::borrow::Cow<'j, str>>()? {
            let matches = match segment {
                Segment::Name(name) => *key == **name,
                Segment::Index(index) => key == index.to_string(),
                Segment::Any => true,
            };
            if matches || is_wrapper(&key, self.wrappers) {
                map.next_value_seed(Seed {
                    path: if matches { rest } else { self.path },
                    wrappers: self.wrappers,
                    visit: self.visit,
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
                Segment::Index(_) | Segment::Any => Some(&self.path[1..]),
            };
            let element = match path {
                Some(path) => elements.next_element_seed(Seed {
                    path,
                    wrappers: self.wrappers,
                    visit: self.visit,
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

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}
