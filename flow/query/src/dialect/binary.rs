//! The functions on `bytea`, and its forms in text.

use std::sync::Arc;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use datafusion::arrow::array::{AsArray, BinaryArray};
use datafusion::arrow::datatypes::DataType;
use md5::{Digest, Md5};

use super::call::{INT, Overload, Returns, TEXT, overload};
use super::datum::Datum;
use super::type_rules::Class::{Int, Other, Text};
use super::{invalid, unsupported};
use crate::Result;

const BYTES: Returns = |_| DataType::Binary;
/// A Base64 codec that also reads text without padding, which DataFusion writes.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// Each of them becomes a line of 76 characters.
const BASE64_LINE_BYTES: usize = 57;

#[rustfmt::skip]
pub(super) const OVERLOADS: &[Overload] = &[
    overload("encode", &[Other, Text], TEXT, |a| encode(bytes(&a[0])?, a[1].text()?).map(Datum::from)),
    overload("decode", &[Other, Text], BYTES, |a| decode(bytes(&a[0])?, a[1].text()?)),
    overload("convert_from", &[Other, Text], TEXT, |a| Ok(str::from_utf8(utf8(a)?).map_err(invalid)?.into())),
    overload("md5", &[Other], TEXT, |a| encode(&Md5::digest(bytes(&a[0])?), "hex").map(Datum::from)),
    overload("convert_to", &[Text, Text], BYTES, |a| utf8(a).map(datum)),
    // The bytes of a digest. That of a text is hexadecimal text.
    overload("dialect_digest", &[Text], BYTES, |a| decode(bytes(&a[0])?, "hex")),
    overload("dialect_digest", &[Other], BYTES, |a| Ok(a[0].clone())),
    // The second argument is what a byte counts.
    overload("dialect_size", &[Other, Int], INT, |a| Ok((bytes(&a[0])?.len() as i128 * a[1].int()?).into())),
];

fn bytes(value: &Datum) -> Result<&[u8]> {
    match value {
        Datum::Other(row) if *row.data_type() == DataType::Binary => {
            Ok(row.as_binary::<i32>().value(0))
        }
        _ => value.text().map(str::as_bytes),
    }
}

fn datum(bytes: &[u8]) -> Datum {
    Datum::Other(Arc::new(BinaryArray::from_vec(vec![bytes])))
}

/// The first argument, if the second names UTF-8.
fn utf8(arguments: &[Datum]) -> Result<&[u8]> {
    match arguments[1].text()?.to_lowercase().as_str() {
        "utf8" | "utf-8" => bytes(&arguments[0]),
        other => Err(unsupported(format!("the encoding {other}"))),
    }
}

/// The value of a `bytea` literal.
pub(super) fn parse(text: &str) -> Result<Datum> {
    match text.strip_prefix("\\x") {
        Some(digits) => decode(digits.as_bytes(), "hex"),
        None => decode(text.as_bytes(), "escape"),
    }
}

fn encode(bytes: &[u8], format: &str) -> Result<String> {
    let line = |bytes: &[u8]| match bytes.len() {
        BASE64_LINE_BYTES => BASE64.encode(bytes) + "\n",
        _ => BASE64.encode(bytes),
    };
    let escaped = |byte: &u8| match byte {
        0 | 0x80.. => format!("\\{byte:03o}"),
        b'\\' => "\\\\".to_owned(),
        _ => char::from(*byte).to_string(),
    };
    let digits = |byte: &u8| [byte >> 4, byte & 15].map(|it| char::from_digit(it.into(), 16));
    Ok(match format.to_lowercase().as_str() {
        "hex" => bytes.iter().flat_map(digits).flatten().collect(),
        "base64" => bytes.chunks(BASE64_LINE_BYTES).map(line).collect(),
        "base64pad" => BASE64.encode(bytes),
        "escape" => bytes.iter().map(escaped).collect(),
        _ => return Err(invalid(format!("unrecognized encoding: {format:?}"))),
    })
}

fn decode(text: &[u8], format: &str) -> Result<Datum> {
    let words = text.split(|it| b" \t\r\n".contains(it));
    let decoded = match format.to_lowercase().as_str() {
        "hex" => {
            let pairs = words.flat_map(|word| word.chunks(2));
            pairs.map(|pair| byte(pair, 2, 16)).collect()
        }
        "base64" | "base64pad" => BASE64.decode(Vec::from_iter(words.flatten().copied())).ok(),
        "escape" => unescape(text),
        _ => return Err(invalid(format!("unrecognized encoding: {format:?}"))),
    };
    let decoded = decoded.ok_or_else(|| invalid(format!("invalid data for the encoding {format}")));
    Ok(datum(&decoded?))
}

/// The value of the first `count` digits.
fn byte(digits: &[u8], count: usize, radix: u32) -> Option<u8> {
    let add = |sum: u32, digit: &u8| Some(sum * radix + char::from(*digit).to_digit(radix)?);
    digits
        .get(..count)?
        .iter()
        .try_fold(0, add)?
        .try_into()
        .ok()
}

fn unescape(mut text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    loop {
        let (next, rest) = match text {
            [] => return Some(out),
            [b'\\', b'\\', rest @ ..] => (b'\\', rest),
            [b'\\', digits @ ..] => (byte(digits, 3, 8)?, &digits[3..]),
            [plain, rest @ ..] => (*plain, rest),
        };
        out.push(next);
        text = rest;
    }
}
