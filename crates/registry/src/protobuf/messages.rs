//! Messages as JSON, in Protobuf's own mapping, and the message indexes that precede them in a
//! record.

use std::collections::BTreeSet;
use std::io;

use protox::prost::Message;
use protox::prost_reflect::{
    DynamicMessage, Kind, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};
use serde_json::ser::Formatter;

use super::integers::with_plain_integers;
use super::{MessageIndexes, Protobuf, exact, marks};
use crate::error::Checked;
use crate::json::Json;
use crate::limits::NESTING_MAX;
use crate::varint;

/// Splits the message indexes off a payload: the position of the message in the file, and in each
/// message around it.
pub(crate) fn read_indexes(input: &mut &[u8]) -> Checked<Vec<usize>> {
    let mut next = || {
        let index = varint::read(input)
            .ok()
            .and_then(|it| usize::try_from(it).ok());
        index.ok_or_else(|| "the message indexes are invalid".to_owned())
    };
    match next()? {
        0 => Ok(vec![0]),
        count @ ..=NESTING_MAX => (0..count).map(|_| next()).collect(),
        count => Err(format!("{count} message indexes are too many")),
    }
}

pub(super) fn write_indexes(indexes: &[usize], out: &mut Vec<u8>) {
    let listed = if indexes == [0] { &[] } else { indexes };
    for &number in [listed.len()].iter().chain(listed) {
        varint::write(i64::try_from(number).unwrap_or(i64::MAX), out);
    }
}

pub(super) fn parse_message(descriptor: MessageDescriptor, json: &str) -> Checked<DynamicMessage> {
    let mut value = Json::parse(&with_plain_integers(json))?;
    exact::prepare(&mut value, &Kind::Message(descriptor.clone()))?;
    let json = value.to_string();
    let mut reader = serde_json::Deserializer::from_str(&json);
    let message = DynamicMessage::deserialize(descriptor, &mut reader);
    message.map_err(|error| error.to_string())
}

fn encode_message(descriptor: MessageDescriptor, json: &str) -> Checked<Vec<u8>> {
    let message = parse_message(descriptor, json)?;
    check_required(&message)?;
    Ok(message.encode_to_vec())
}

/// Clears the fields that are not on `path`. They may have no JSON form, such as an `Any` whose type
/// the schema lacks.
fn keep_path(message: &mut DynamicMessage, path: &[String]) {
    let Some((name, rest)) = path.split_first() else {
        return;
    };
    let descriptor = message.descriptor();
    // The JSON form of a well-known type has other names than its fields.
    if descriptor.full_name().starts_with("google.protobuf.") {
        return;
    }
    for field in descriptor.fields() {
        if marks::written(field.name()) != name.as_str() {
            message.clear_field(&field);
        } else if message.has_field(&field) {
            let value = message.get_field_mut(&field);
            let values = if let Value::List(all) = value {
                &mut all[..]
            } else {
                std::slice::from_mut(value)
            };
            for inner in values.iter_mut().filter_map(Value::as_message_mut) {
                keep_path(inner, rest);
            }
        }
    }
}

/// Readers of proto2 refuse a message that lacks a required field.
fn check_required(message: &DynamicMessage) -> Checked {
    let descriptor = message.descriptor();
    if let Some(missing) = descriptor
        .fields()
        .find(|it| it.is_required() && !message.has_field(it))
    {
        return Err(format!(
            "the required field '{}' is missing",
            missing.full_name()
        ));
    }

    inner_messages(message).try_for_each(check_required)
}

fn inner_messages(message: &DynamicMessage) -> impl Iterator<Item = &DynamicMessage> {
    let extensions = message.extensions().map(|(_, value)| value);
    let fields = message.fields().map(|(_, value)| value);
    let values = fields.chain(extensions).flat_map(|value| {
        let mapped = value.as_map().into_iter().flat_map(|it| it.values());
        value
            .as_list()
            .unwrap_or_default()
            .iter()
            .chain(mapped)
            .chain([value])
    });
    values.filter_map(|it| it.as_message())
}

fn has_unknown_fields(message: &DynamicMessage, depth: usize) -> bool {
    let descriptor = message.descriptor();
    let packed = || {
        let (url, bytes) = (
            message.get_field_by_number(1)?,
            message.get_field_by_number(2)?,
        );
        let name = url.as_str()?.rsplit('/').next()?;
        let inner = descriptor.parent_pool().get_message_by_name(name)?;
        DynamicMessage::decode(inner, &bytes.as_bytes()?[..]).ok()
    };
    let packed = (descriptor.full_name() == "google.protobuf.Any")
        .then(packed)
        .flatten();
    depth > NESTING_MAX
        || message.unknown_fields().next().is_some()
        || inner_messages(message).any(|it| has_unknown_fields(it, depth + 1))
        || packed.is_some_and(|it| has_unknown_fields(&it, depth + 1))
}

/// Writes the names of fields without their marks, and limits the depth: each `Any` starts the
/// decoder's own count anew.
struct Output<'a> {
    depth: usize,
    marked: &'a BTreeSet<String>,
}

impl Formatter for Output<'_> {
    fn write_string_fragment<W: ?Sized + io::Write>(
        &mut self,
        writer: &mut W,
        text: &str,
    ) -> io::Result<()> {
        let is_marked = self.marked.contains(text);
        writer.write_all(
            if is_marked {
                marks::written(text)
            } else {
                text
            }
            .as_bytes(),
        )
    }

    fn begin_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(io::Error::other(format!(
                "nested deeper than {NESTING_MAX} levels"
            )));
        }
        writer.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.depth -= 1;
        writer.write_all(b"}")
    }
}

impl Protobuf {
    /// All messages of the file, with their indexes.
    pub(crate) fn messages(&self) -> impl Iterator<Item = (Vec<usize>, MessageDescriptor)> {
        let mut left: Vec<_> = self.file.messages().collect();
        std::iter::from_fn(move || {
            let message = left.pop()?;
            left.extend(message.child_messages());
            Some((self.indexes.path(&message), message))
        })
    }

    fn message(&self, indexes: &[usize]) -> Checked<MessageDescriptor> {
        let found = self.indexes.find(&self.file, indexes);
        found.ok_or_else(|| format!("the schema has no message with the indexes {indexes:?}"))
    }

    /// The indexes of the message with this full name, or else of the only message whose name ends
    /// with it.
    pub(crate) fn indexes_of(&self, name: &str) -> Checked<Vec<usize>> {
        let (name, mut found) = (name.trim_start_matches('.'), Vec::new());
        for (path, message) in self.messages().filter(|(_, it)| !it.is_map_entry()) {
            match message.full_name().strip_suffix(name) {
                Some("") => return Ok(path),
                Some(prefix) if prefix.ends_with('.') => found.push(path),
                _ => {}
            }
        }
        match (found.pop(), found.is_empty()) {
            (Some(path), true) => Ok(path),
            (Some(_), false) => Err(format!(
                "several messages are named '{name}'; use the full name"
            )),
            (None, _) => Err(format!("the schema has no message '{name}'")),
        }
    }

    pub(crate) fn encode(&self, indexes: &[usize], json: &str) -> Checked<Vec<u8>> {
        let mut out = Vec::new();
        write_indexes(indexes, &mut out);
        out.extend(encode_message(self.message(indexes)?, json)?);
        Ok(out)
    }

    /// Splits the indexes off a payload, and returns the message that they mean.
    pub(crate) fn message_of(&self, input: &mut &[u8]) -> Checked<MessageDescriptor> {
        let path = read_indexes(input)?;
        match &self.indexes.candidates(&self.file, &path, input)[..] {
            [only] => Ok(only.clone()),
            [first, second] => Err(MessageIndexes::ambiguity([first, second])),
            _ => self.message(&path),
        }
    }

    /// The full name of the message in a payload, unless it is the file's first.
    pub(crate) fn other_message(&self, mut input: &[u8]) -> Option<String> {
        let message = self.message_of(&mut input).ok()?;
        (self.file.messages().next()? != message).then(|| message.full_name().to_owned())
    }

    pub(crate) fn has_unknown_fields(&self, mut input: &[u8]) -> bool {
        let descriptor = self.message_of(&mut input).ok();
        let message = descriptor.and_then(|it| DynamicMessage::decode(it, input).ok());
        message.is_some_and(|it| has_unknown_fields(&it, 0))
    }

    /// Encodes the same message as `original` holds, after the same indexes.
    pub(crate) fn encode_like(&self, original: &[u8], json: &str) -> Checked<Vec<u8>> {
        let mut body = original;
        let encoded = encode_message(self.message_of(&mut body)?, json)?;
        Ok([&original[..original.len() - body.len()], &encoded].concat())
    }

    /// Checks the whole input. The result may lack the fields that are not on `path`.
    pub(crate) fn decode(&self, mut input: &[u8], path: &[String]) -> Checked<Vec<u8>> {
        let descriptor = self.message_of(&mut input)?;
        let mut message =
            DynamicMessage::decode(descriptor, input).map_err(|error| error.to_string())?;
        keep_path(&mut message, path);
        self.to_json(&message)
    }

    pub(super) fn to_json(&self, message: &DynamicMessage) -> Checked<Vec<u8>> {
        let options = SerializeOptions::new()
            .stringify_64_bit_integers(false)
            .use_proto_field_name(true)
            .skip_default_fields(false);
        let output = Output {
            depth: 0,
            marked: &self.marked,
        };

        let mut writer = serde_json::Serializer::with_formatter(Vec::new(), output);
        let written = message.serialize_with_options(&mut writer, &options);
        written.map_err(|error| format!("{}: {error}", message.descriptor().name()))?;
        Ok(writer.into_inner())
    }
}
