//! Makes up the messages of a Protobuf schema.

use protox::prost::Message;
use protox::prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};

use super::Protobuf;
use super::messages::write_indexes;
use crate::sample::{SAMPLE_DEPTH, SAMPLE_TEXT, SAMPLE_VALUES_MAX};

/// These messages have no JSON form if their fields are made up.
const OPAQUE: [&str; 3] = [
    "google.protobuf.Any",
    "google.protobuf.ListValue",
    "google.protobuf.Value",
];

impl Protobuf {
    /// Returns each message after its indexes, or nothing if they are too large together.
    pub(crate) fn samples(&self) -> Option<Vec<Vec<u8>>> {
        let mut values_left = SAMPLE_VALUES_MAX;
        let messages = self.messages().filter(|(_, it)| !it.is_map_entry());
        let samples = messages.map(|(indexes, descriptor)| {
            let mut out = Vec::new();
            write_indexes(&indexes, &mut out);
            out.extend(filled(&descriptor, 1, &mut values_left)?.encode_to_vec());
            Some(out)
        });
        samples.collect()
    }
}

fn filled(
    descriptor: &MessageDescriptor,
    depth: usize,
    values_left: &mut usize,
) -> Option<DynamicMessage> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        *values_left = values_left.checked_sub(1)?;
        if field.is_map()
            || field
                .containing_oneof()
                .is_some_and(|it| it.fields().len() > 1)
        {
            continue;
        }
        let kind = field.kind();
        let value = match kind.as_message() {
            Some(inner) if depth >= SAMPLE_DEPTH || OPAQUE.contains(&inner.full_name()) => continue,
            Some(inner) => Value::Message(filled(inner, depth + 1, values_left)?),
            None if kind == Kind::String => Value::String(SAMPLE_TEXT.to_owned()),
            None => Value::default_value(&kind),
        };
        let value = if field.is_list() {
            Value::List(vec![value])
        } else {
            value
        };
        message.try_set_field(&field, value).ok()?;
    }
    Some(message)
}
