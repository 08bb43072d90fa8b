//! Replaces invalid UTF-8 in the strings of proto2 messages, as Java's reader does.

use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint, encode_varint};
use prost_reflect::{Kind, MessageDescriptor, Syntax};

/// The decoder's own limit.
const NESTING_MAX: usize = 100;

/// Returns the message with valid strings, or `None` if it is damaged in another way.
pub(super) fn repair_strings(
    message: &MessageDescriptor,
    mut input: &[u8],
    depth: usize,
) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(input.len());
    while !input.is_empty() {
        let start = input;
        let (number, wire_type) = decode_key(&mut input).ok()?;
        match wire_type {
            WireType::Varint => drop(decode_varint(&mut input).ok()?),
            WireType::ThirtyTwoBit => input = input.get(4..)?,
            WireType::SixtyFourBit => input = input.get(8..)?,
            WireType::StartGroup | WireType::EndGroup => return None,
            WireType::LengthDelimited => {}
        }
        out.extend_from_slice(&start[..start.len() - input.len()]);
        if wire_type != WireType::LengthDelimited {
            continue;
        }

        let length = usize::try_from(decode_varint(&mut input).ok()?).ok()?;
        let (value, rest) = input.split_at_checked(length)?;
        let value = match message.get_field(number).map(|field| field.kind()) {
            Some(Kind::String) if message.parent_file().syntax() == Syntax::Proto2 => {
                String::from_utf8_lossy(value).into_owned().into_bytes()
            }
            Some(Kind::Message(inner)) if depth < NESTING_MAX => {
                repair_strings(&inner, value, depth + 1)?
            }
            _ => value.to_vec(),
        };
        encode_varint(value.len() as u64, &mut out);
        out.extend(value);
        input = rest;
    }
    Some(out)
}
