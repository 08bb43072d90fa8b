//! MySQL's binary JSON as the very text that a query gives. The client library would change the
//! order of members and the digits of numbers.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::binary::{Cursor, Decimal, signed};
use super::table_map::code;
use super::temporal::{Packed, time_text};

/// The server allows 100.
const DEPTH_MAX: usize = 128;
/// No byte becomes more text than this, unless damaged offsets make values overlap.
const GROWTH_MAX: usize = 16;
/// What one line of MySQL's Base64 holds.
const LINE_BYTES: usize = 57;

const SMALL_OBJECT: u8 = 0;
const LARGE_OBJECT: u8 = 1;
const SMALL_ARRAY: u8 = 2;
const LARGE_ARRAY: u8 = 3;
const LITERAL: u8 = 4;
const INT16: u8 = 5;
const UINT16: u8 = 6;
const INT32: u8 = 7;
const UINT32: u8 = 8;
const INT64: u8 = 9;
const UINT64: u8 = 10;
const DOUBLE: u8 = 11;
const STRING: u8 = 12;
const OPAQUE: u8 = 15;

/// Returns the text of a binary document, or `None` if it is malformed.
pub(super) fn text(bytes: &[u8]) -> Option<Vec<u8>> {
    // A NOT NULL column that was given no value is empty.
    let (tag, data) = bytes.split_first().unwrap_or((&LITERAL, &[0]));
    let mut writer = Writer {
        out: Vec::with_capacity(bytes.len()),
        bytes_max: bytes.len() * GROWTH_MAX,
    };
    writer.value(*tag, data, 0)?;
    Some(writer.out)
}

/// Builds the text of a JSON value, up to a size limit.
struct Writer {
    out: Vec<u8>,
    bytes_max: usize,
}

impl Writer {
    fn put(&mut self, text: impl std::fmt::Display) -> Option<()> {
        write!(self.out, "{text}").ok()
    }

    fn string(&mut self, bytes: &[u8]) -> Option<()> {
        serde_json::to_writer(&mut self.out, str::from_utf8(bytes).ok()?).ok()
    }

    fn value(&mut self, tag: u8, data: &[u8], depth: usize) -> Option<()> {
        let mut cursor = Cursor(data);
        match tag {
            _ if depth > DEPTH_MAX || self.out.len() > self.bytes_max => None,
            SMALL_OBJECT | LARGE_OBJECT | SMALL_ARRAY | LARGE_ARRAY => {
                self.container(tag, data, depth)
            }
            LITERAL => self.put(["null", "true", "false"].get(cursor.size(1)?)?),
            INT16 | INT32 | INT64 => self.put(signed(cursor.take(2 << ((tag - INT16) / 2))?)),
            UINT16 | UINT32 | UINT64 => self.put(cursor.number(2 << ((tag - UINT16) / 2))?),
            DOUBLE => self.put(double_text(f64::from_bits(cursor.number(8)?))?),
            STRING => self.string(counted(cursor)?),
            OPAQUE => self.opaque(cursor.number(1)? as u8, counted(cursor)?),
            _ => None,
        }
    }

    fn container(&mut self, tag: u8, data: &[u8], depth: usize) -> Option<()> {
        let is_object = matches!(tag, SMALL_OBJECT | LARGE_OBJECT);
        let (width, last_inlined) = match tag {
            SMALL_OBJECT | SMALL_ARRAY => (2, UINT16),
            _ => (4, UINT32),
        };
        let mut entries = Cursor(data);
        let (count, _bytes) = (entries.size(width)?, entries.size(width)?);
        let mut keys = Cursor(entries.take(usize::from(is_object) * count * (width + 2))?);

        self.out.push(if is_object { b'{' } else { b'[' });
        for index in 0..count {
            if index > 0 {
                self.out.extend(b", ");
            }
            if is_object {
                self.string(data.get(keys.size(width)?..)?.get(..keys.size(2)?)?)?;
                self.out.extend(b": ");
            }
            let tag = entries.number(1)? as u8;
            let value = match (LITERAL..=last_inlined).contains(&tag) {
                true => entries.take(width)?,
                false => data.get(entries.size(width)?..)?,
            };
            self.value(tag, value, depth + 1)?;
        }
        self.put(if is_object { '}' } else { ']' })
    }

    /// A value of a type that JSON lacks.
    fn opaque(&mut self, type_code: u8, bytes: &[u8]) -> Option<()> {
        let packed = || Some(Packed(signed(bytes.get(..8)?)));
        let text = match (type_code, bytes) {
            (code::DECIMAL, &[precision, scale, ref digits @ ..]) => {
                return self.put(Decimal { precision, scale }.text(digits)?);
            }
            (code::VAR_STRING, _) => return self.string(bytes),
            (code::DATE, _) => packed()?.date_text(),
            (code::OLD_TIME, _) => time_text(packed()?.micros()),
            (code::OLD_DATETIME | code::OLD_TIMESTAMP, _) => packed()?.text(),
            _ => {
                let lines: Vec<_> = bytes
                    .chunks(LINE_BYTES)
                    .map(|it| STANDARD.encode(it))
                    .collect();
                format!("base64:type{type_code}:{}", lines.join("\n"))
            }
        };
        self.string(text.as_bytes())
    }
}

/// The bytes that follow their length, which has seven bits in each byte.
fn counted(mut cursor: Cursor<'_>) -> Option<&[u8]> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = cursor.size(1)?;
        length |= (byte & 0x7f) << shift;
        if byte < 0x80 {
            return cursor.take(length);
        }
    }
    None
}

fn double_text(value: f64) -> Option<String> {
    let shortest = format!("{value:e}");
    let (mantissa, exponent) = shortest.split_once('e')?;
    let decimals = mantissa
        .split_once('.')
        .map_or(0, |(_, digits)| digits.len());
    let exponent: i32 = exponent.parse().ok()?;
    let fraction = usize::try_from(decimals as i32 - exponent).unwrap_or(0);

    // Of two shortest forms that are equally near, the server takes the even one.
    let (even, other) = match exponent >= -15 && (exponent < 15 || fraction > 0) {
        true => (format!("{value:.*}", fraction.max(1)), value.to_string()),
        false => (format!("{value:.decimals$e}"), shortest),
    };
    Some(if even.parse() == Ok(value) {
        even
    } else {
        other
    })
}
