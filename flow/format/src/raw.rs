//! The `raw` format: the record is one column.

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use flow_model::{DataType, Field, Kind, Options, Row, Value};

use crate::text::{from_hex, text_or_hex};
use crate::{Decode, Encode, RecordError};

/// A character set, by its name in Java.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Charset(Table);

/// How a character set maps bytes to characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Table {
    /// Each byte up to this one is the code point of the same number.
    Direct(u8),
    /// UTF-16 with a byte order mark.
    Marked,
    Other(&'static Encoding),
}

impl Charset {
    /// Looks a name up.
    pub fn parse(name: &str) -> Result<Self, String> {
        Ok(Self(match name.to_ascii_uppercase().as_str() {
            "US-ASCII" | "ASCII" => Table::Direct(0x7f),
            "ISO-8859-1" | "LATIN1" => Table::Direct(0xff),
            "UTF-16" => Table::Marked,
            _ => Table::Other(
                Encoding::for_label_no_replacement(name.as_bytes())
                    .ok_or_else(|| format!("unknown character set '{name}'"))?,
            ),
        }))
    }

    /// Bytes to text, with U+FFFD for invalid ones.
    pub fn decode(self, bytes: &[u8]) -> Value {
        Value::string(match self.0 {
            Table::Direct(last) => bytes
                .iter()
                .map(|byte| {
                    if *byte <= last {
                        char::from(*byte)
                    } else {
                        '\u{fffd}'
                    }
                })
                .collect(),
            Table::Marked => UTF_16BE.decode(bytes).0,
            Table::Other(encoding) => encoding.decode_without_bom_handling(bytes).0,
        })
    }

    /// Text to bytes, with `?` for a character that the set lacks.
    pub fn encode(self, text: &str, out: &mut Vec<u8>) {
        let units = text.encode_utf16();
        match self.0 {
            Table::Direct(last) => out.extend(text.chars().map(|c| {
                u8::try_from(c)
                    .ok()
                    .filter(|byte| *byte <= last)
                    .unwrap_or(b'?')
            })),
            Table::Marked => out.extend(
                (!text.is_empty())
                    .then_some(0xfeff)
                    .into_iter()
                    .chain(units)
                    .flat_map(u16::to_be_bytes),
            ),
            Table::Other(encoding) if encoding == UTF_16BE => {
                out.extend(units.flat_map(u16::to_be_bytes))
            }
            Table::Other(encoding) if encoding == UTF_16LE => {
                out.extend(units.flat_map(u16::to_le_bytes))
            }
            Table::Other(encoding) => match encoding.encode(text) {
                (bytes, _, false) => out.extend_from_slice(&bytes),
                _ if text.chars().count() == 1 => out.push(b'?'),
                _ => text
                    .chars()
                    .for_each(|c| self.encode(c.encode_utf8(&mut [0; 4]), out)),
            },
        }
    }
}

/// The `raw` format, bound to its column and options.
#[derive(Debug, Clone)]
pub(crate) struct Raw {
    field: Field,
    /// Bytes of a number or boolean.
    width: usize,
    charset: Charset,
    little_endian: bool,
    /// Whether a STRING holds binary data as hexadecimal digits, and so loses nothing.
    escapes_binary: bool,
}

impl Raw {
    pub(crate) fn new(prefix: &str, options: &Options, fields: &[Field]) -> Result<Self, String> {
        let [field] = fields else {
            return Err(format!(
                "format 'raw' takes exactly one column, not {}",
                fields.len()
            ));
        };
        let width = match &field.data_type {
            DataType::String | DataType::Bytes => 0,
            DataType::Boolean | DataType::TinyInt => 1,
            DataType::SmallInt => 2,
            DataType::Int | DataType::Float => 4,
            DataType::BigInt | DataType::Double => 8,
            other => return Err(format!("format 'raw' does not support {other}")),
        };
        Ok(Self {
            field: field.clone(),
            width,
            charset: Charset::parse(options.get(&format!("{prefix}charset")).unwrap_or("UTF-8"))?,
            little_endian: options.choice(
                &format!("{prefix}endianness"),
                &["big-endian", "little-endian"],
            )? != "big-endian",
            escapes_binary: options.flag(&format!("{prefix}escape-binary"), false)?,
        })
    }
}

impl Decode for Raw {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> Result<(), RecordError> {
        let shift = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = || {
            if self.little_endian {
                record.iter().rfold(0, shift)
            } else {
                record.iter().fold(0, shift)
            }
        };
        rows.push(Row::insert(vec![match &self.field.data_type {
            DataType::String if self.escapes_binary => text_or_hex(record),
            DataType::String => self.charset.decode(record),
            DataType::Bytes => Value::Bytes(record.into()),
            other if record.len() != self.width => {
                return Err(RecordError::new(format!(
                    "{other} takes {} bytes, the record has {}",
                    self.width,
                    record.len()
                ))
                .within(&self.field.name));
            }
            DataType::Boolean => (bits() != 0).into(),
            DataType::Float => f64::from(f32::from_bits(bits() as u32)).into(),
            DataType::Double => f64::from_bits(bits()).into(),
            integer => integer.wrap(bits() as i64).into(),
        }]));
        Ok(())
    }

    fn null(&self) -> Option<Row> {
        Some(Row::insert(vec![Value::Null]))
    }
}

impl Encode for Raw {
    fn encode(&self, _: Kind, values: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        let mut number = |bits: u64| {
            let (little, big) = (bits.to_le_bytes(), bits.to_be_bytes());
            out.extend_from_slice(if self.little_endian {
                &little[..self.width]
            } else {
                &big[8 - self.width..]
            });
        };
        match &values[0] {
            Value::Bool(value) => number((*value).into()),
            Value::Int(value) => number(*value as u64),
            Value::Double(value) if self.width == 4 => number((*value as f32).to_bits().into()),
            Value::Double(value) => number(value.to_bits()),
            Value::String(text) if self.escapes_binary => {
                out.extend_from_slice(from_hex(text).as_deref().unwrap_or(text.as_bytes()))
            }
            Value::String(text) => self.charset.encode(text, out),
            other => out.extend_from_slice(other.as_bytes()),
        }
        Ok(())
    }

    fn is_null(&self, values: &[Value]) -> bool {
        values[0].is_null()
    }
}
