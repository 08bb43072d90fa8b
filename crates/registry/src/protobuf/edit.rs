//! Changes the fields on one path of an encoded message, and keeps all other bytes. A way through
//! the JSON form would lose unknown fields, and fail at fields that have no such form.

use protox::prost::Message;
use protox::prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};
use protox::prost_reflect::{DynamicMessage, FieldDescriptor, MapKey, MessageDescriptor};

use super::messages::parse_message;
use super::outline::well_known;
use super::{Protobuf, marks};
use crate::codec::Change;
use crate::error::Checked;
use crate::json::{Json, Object};
use crate::outline::{Segment, ValueKind};

/// One occurrence of a field in a message.
struct Occurrence {
    number: u32,
    /// Its key and its value.
    bytes: Vec<u8>,
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn split(mut input: &[u8]) -> Checked<Vec<Occurrence>> {
    let mut occurrences = Vec::new();
    while !input.is_empty() {
        let start = input;
        let (number, wire_type) = decode_key(&mut input).map_err(text)?;
        skip_field(wire_type, number, &mut input, DecodeContext::default()).map_err(text)?;
        let bytes = start[..start.len() - input.len()].to_vec();
        occurrences.push(Occurrence { number, bytes });
    }
    Ok(occurrences)
}

impl Occurrence {
    /// The message that it holds.
    fn body(&self) -> Checked<&[u8]> {
        let mut rest = &self.bytes[..];
        decode_key(&mut rest)
            .and_then(|_| decode_varint(&mut rest))
            .map_err(text)?;
        Ok(rest)
    }

    fn set_body(&mut self, body: &[u8]) {
        self.bytes.clear();
        encode_key(self.number, WireType::LengthDelimited, &mut self.bytes);
        encode_varint(body.len() as u64, &mut self.bytes);
        self.bytes.extend(body);
    }
}

/// The key of a map's entry, as the JSON form has it.
fn key_of(entry: &MessageDescriptor, body: &[u8]) -> Checked<String> {
    let decoded = DynamicMessage::decode(entry.clone(), body).map_err(text)?;
    let key = decoded.get_field(&entry.map_entry_key_field()).into_owned();
    Ok(
        match key.into_map_key().ok_or("a map has an invalid key")? {
            MapKey::String(key) => key,
            MapKey::Bool(key) => key.to_string(),
            MapKey::I32(key) => key.to_string(),
            MapKey::I64(key) => key.to_string(),
            MapKey::U32(key) => key.to_string(),
            MapKey::U64(key) => key.to_string(),
        },
    )
}

impl Protobuf {
    /// Checks the whole payload, and returns it with the fields on `paths` changed.
    pub(crate) fn edit(
        &self,
        payload: &[u8],
        paths: &[Vec<Segment>],
        change: Change<'_>,
    ) -> Checked<Vec<u8>> {
        let mut body = payload;
        let message = self.message_of(&mut body)?;
        DynamicMessage::decode(message.clone(), body).map_err(text)?;
        let mut edited = body.to_vec();
        for path in paths {
            edited = self.edit_message(&message, &edited, path, change)?;
        }
        Ok([&payload[..payload.len() - body.len()], &edited].concat())
    }

    fn edit_message(
        &self,
        message: &MessageDescriptor,
        body: &[u8],
        path: &[Segment],
        change: Change<'_>,
    ) -> Checked<Vec<u8>> {
        let (first, rest) = path.split_first().ok_or("the path names no field")?;
        let mut occurrences = split(body)?;
        occurrences.retain(|it| *first != Segment::Retired(it.number));
        for field in message
            .fields()
            .filter(|it| first.selects(marks::written(it.name())))
        {
            let kind = field.kind();
            let inner = kind.as_message();
            let special = inner.and_then(well_known);
            // `items[0]` means the element itself, and `items[0].card` leads into it.
            let ends_here = match rest {
                [] => true,
                [Segment::Index(_) | Segment::Any] => field.is_list(),
                _ => false,
            };
            if ends_here || field.is_group() || special == Some(ValueKind::Any) {
                self.edit_as_json(&field, &mut occurrences, rest, change)?;
            } else if let (Some(inner), None) = (inner, special) {
                self.edit_inside(&field, inner, &mut occurrences, rest, change)?;
            }
        }
        Ok(occurrences.into_iter().flat_map(|it| it.bytes).collect())
    }

    /// Continues the path in the messages or the map of a field.
    fn edit_inside(
        &self,
        field: &FieldDescriptor,
        inner: &MessageDescriptor,
        occurrences: &mut [Occurrence],
        path: &[Segment],
        change: Change<'_>,
    ) -> Checked {
        let own = occurrences
            .iter_mut()
            .filter(|it| it.number == field.number());
        for (position, occurrence) in own.enumerate() {
            let body = occurrence.body()?;
            let path = match path {
                [key, rest @ ..] if field.is_map() => {
                    if !key.selects(&key_of(inner, body)?) {
                        continue;
                    }
                    [&[Segment::Name("value".to_owned())], rest].concat()
                }
                [Segment::Index(index), ..] if field.is_list() && *index != position => continue,
                [Segment::Index(_) | Segment::Any, rest @ ..] if field.is_list() => rest.to_vec(),
                _ => path.to_vec(),
            };
            let edited = self.edit_message(inner, body, &path, change)?;
            if edited != body {
                occurrence.set_body(&edited);
            }
        }
        Ok(())
    }

    /// Changes the JSON form of one field. The result replaces all its occurrences, as an earlier
    /// one may hold a value that the last one overrides.
    fn edit_as_json(
        &self,
        field: &FieldDescriptor,
        occurrences: &mut Vec<Occurrence>,
        rest: &[Segment],
        change: Change<'_>,
    ) -> Checked {
        let (number, name) = (field.number(), marks::written(field.name()));
        let own = occurrences.iter().filter(|it| it.number == number);
        let bytes = Vec::from_iter(own.flat_map(|it| it.bytes.iter().copied()));
        let alone =
            DynamicMessage::decode(field.parent_message().clone(), &bytes[..]).map_err(text)?;
        let json = Json::parse(&String::from_utf8_lossy(&self.to_json(&alone)?))?;
        let Some(value) = json.get(name) else {
            return Ok(());
        };

        let json = Json::Object(Object::from_iter([(name.to_owned(), value.clone())]));
        let path = [&[Segment::Name(name.to_owned())], rest].concat();
        let Some(changed) = change(json.to_string().as_bytes(), &path)? else {
            return Ok(());
        };
        let changed = parse_message(
            field.parent_message().clone(),
            &String::from_utf8_lossy(&changed),
        )?;

        // The place of the last occurrence decides which field of a `oneof` is set.
        let last = occurrences.iter().rposition(|it| it.number == number);
        for occurrence in occurrences.iter_mut().filter(|it| it.number == number) {
            occurrence.bytes.clear();
        }
        let bytes = changed.encode_to_vec();
        match last {
            Some(last) => occurrences[last].bytes = bytes,
            None => occurrences.push(Occurrence { number, bytes }),
        }
        Ok(())
    }
}
