//! Checks and converts JSON against declared types, for the languages whose compilers do not.
//! Numbers keep their digits.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use thalweg_text::encoding::text_without_mark;

use crate::model::Codec;
use crate::schema::{Definition, Definitions, Member, Type};

const DEPTH_MAX: usize = 128;

/// The name of a member in a JSON object.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

impl std::borrow::Borrow<str> for Key<'_> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

type Object<'a> = BTreeMap<Key<'a>, &'a RawValue>;

/// Appends JSON.
pub(crate) fn put(out: &mut Vec<u8>, value: &(impl serde::Serialize + ?Sized)) {
    serde_json::to_writer(out, value).expect("strings, numbers and lists always serialize");
}

/// Names the kind of a value. Its text may be private.
pub(crate) fn mismatch(text: &str, wanted: &Type) -> String {
    let found = match text.as_bytes().first() {
        Some(b'"') => "a string",
        Some(b'{') => "an object",
        Some(b'[') => "an array",
        Some(b't' | b'f') => "a boolean",
        Some(b'n') if matches!(wanted, Type::Number(_)) => "null or a number that is not finite",
        Some(b'n') => "null",
        _ if matches!(wanted, Type::Number(_)) => "a number with a decimal point or out of range",
        _ => "a number",
    };
    format!("expected {wanted}, found {found}")
}

/// The value of an integer of the Rust type `name`.
pub(crate) fn integer(text: &str, name: &str) -> Option<i128> {
    let (value, bits): (i128, u32) = (text.parse().ok()?, name[1..].parse().ok()?);
    let range = match name.starts_with('u') {
        true => 0..1 << bits,
        false => -(1 << (bits - 1))..1 << (bits - 1),
    };
    range.contains(&value).then_some(value)
}

/// A raw value is not checked for it, and no state or topic of text can hold it.
fn has_lone_surrogate(text: &str) -> bool {
    text.starts_with('"') && text.contains('\\') && serde_json::from_str::<String>(text).is_err()
}

/// Converts between records and the JSON that operators get and return.
pub(crate) struct Converter<'a> {
    pub(crate) definitions: &'a Definitions,
    /// Whether values go from a record to an operator.
    pub(crate) reads: bool,
}

impl Converter<'_> {
    pub(crate) fn convert(&self, codec: &Codec, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let mut out = Vec::with_capacity(bytes.len() + 16);
        let text = || std::str::from_utf8(bytes).map_err(|_| "not valid UTF-8".to_owned());
        let refuse = |_| mismatch(text().unwrap_or_default(), &codec.data_type());
        match (codec, self.reads) {
            (Codec::Text, true) => put(&mut out, text()?),
            (Codec::Bytes, true) => put(&mut out, bytes),
            (Codec::Text, false) => {
                out = serde_json::from_slice::<String>(bytes)
                    .map_err(refuse)?
                    .into()
            }
            (Codec::Bytes, false) => out = serde_json::from_slice(bytes).map_err(refuse)?,
            (Codec::Json(data_type), _) => {
                let value: &RawValue = serde_json::from_str(text_without_mark(text()?))
                    .map_err(|cause| format!("not valid JSON: {cause}"))?;
                self.value(value.get(), data_type, &mut out, 0)?;
            }
        }
        Ok(out)
    }

    fn value(
        &self,
        text: &str,
        wanted: &Type,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<(), String> {
        if depth > DEPTH_MAX {
            return Err(format!("nested more than {DEPTH_MAX} levels deep"));
        }
        let items =
            || serde_json::from_str::<Vec<&RawValue>>(text).map_err(|_| mismatch(text, wanted));
        let fits = match wanted {
            Type::Null => text == "null",
            Type::Bool => matches!(text, "true" | "false"),
            Type::Number("f32" | "f64") => text.parse().is_ok_and(f64::is_finite),
            Type::Number(name) => integer(text, name).is_some(),
            Type::String if has_lone_surrogate(text) => {
                return Err("the string has half of a UTF-16 surrogate pair".to_owned());
            }
            Type::String => text.starts_with('"'),
            Type::Option(_) if text == "null" => true,
            Type::Option(value) => return self.value(text, value, out, depth + 1),
            Type::List(item) => {
                return self.list(items()?.into_iter().map(|it| (it, &**item)), out, depth);
            }
            Type::Pair(key, value) => match items()?[..] {
                [a, b] => return self.list([(a, &**key), (b, &**value)].into_iter(), out, depth),
                _ => false,
            },
            Type::Named(name) => {
                return match &self.definitions[name] {
                    Definition::Alias(other) => self.value(text, other, out, depth + 1),
                    Definition::Object(fields) => {
                        let object =
                            serde_json::from_str(text).map_err(|_| mismatch(text, wanted))?;
                        self.object(&object, fields, out, depth)
                    }
                    Definition::Enum {
                        variants,
                        is_tagged,
                    } => {
                        let found = self.variant(text, (variants, *is_tagged), out, depth);
                        found.unwrap_or_else(|| Err(format!("not a variant of {name}")))
                    }
                };
            }
        };
        out.extend_from_slice(text.as_bytes());
        if fits {
            Ok(())
        } else {
            Err(mismatch(text, wanted))
        }
    }

    fn list<'v>(
        &self,
        items: impl Iterator<Item = (&'v RawValue, &'v Type)>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<(), String> {
        out.push(b'[');
        for (index, (item, wanted)) in items.enumerate() {
            out.extend((index > 0).then_some(b','));
            self.value(item.get(), wanted, out, depth + 1)
                .map_err(|cause| format!("element {index}: {cause}"))?;
        }
        out.push(b']');
        Ok(())
    }

    /// The names under which a member is looked for, and the one that it gets.
    fn names<'m>(&self, member: &'m Member) -> (&'m [String], &'m str) {
        match self.reads {
            true => (&member.read, &member.name),
            false => (std::slice::from_ref(&member.name), &member.written),
        }
    }

    fn find<'v>(&self, object: &Object<'v>, member: &Member) -> Option<&'v str> {
        let mut names = self.names(member).0.iter();
        names.find_map(|name| Some(object.get(name.as_str())?.get()))
    }

    fn object(
        &self,
        object: &Object<'_>,
        fields: &[Member],
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<(), String> {
        out.push(b'{');
        for (index, field) in fields.iter().enumerate() {
            let (sought, given) = self.names(field);
            let text = match (self.find(object, field), &field.data_type) {
                (Some(text), _) => text,
                (None, Type::Option(_)) => "null",
                (None, _) => return Err(format!("missing field `{}`", sought[0])),
            };
            out.extend((index > 0).then_some(b','));
            put(out, given);
            out.push(b':');
            self.value(text, &field.data_type, out, depth + 1)
                .map_err(|cause| format!("field `{}`: {cause}", sought[0]))?;
        }
        out.push(b'}');
        Ok(())
    }

    fn variant(
        &self,
        text: &str,
        (variants, is_tagged): (&[Member], bool),
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Option<Result<(), String>> {
        if !is_tagged {
            let start = out.len();
            return variants.iter().find_map(|variant| {
                out.truncate(start);
                self.value(text, &variant.data_type, out, depth + 1)
                    .ok()
                    .map(Ok)
            });
        }
        if let Ok(name) = serde_json::from_str::<String>(text) {
            let mut plain = variants.iter().filter(|it| it.data_type == Type::Null);
            put(
                out,
                self.names(plain.find(|it| self.names(it).0.contains(&name))?)
                    .1,
            );
            return Some(Ok(()));
        }
        let object = serde_json::from_str::<Object<'_>>(text)
            .ok()
            .filter(|it| it.len() == 1)?;
        let variant = variants
            .iter()
            .find(|it| self.find(&object, it).is_some())?;
        Some(self.object(&object, std::slice::from_ref(variant), out, depth))
    }
}
