//! Hashes, binary encodings and URLs.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use flow_format::Charset;
use flow_model::{DataType as T, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::Engines::{Both, Streams};
use super::Family;
use super::string::unary;
use crate::call::Call;
use crate::call::Param::{Binary, Int, Text};
use crate::text_form::utf8;
use crate::{Expr, Result};

pub(super) const FUNCTIONS: Family = &[
    (&["MD5"], Both, hash::<md5::Md5>),
    (&["SHA1"], Streams, hash::<sha1::Sha1>),
    (&["SHA224"], Streams, hash::<Sha224>),
    (&["SHA256"], Streams, hash::<Sha256>),
    (&["SHA384"], Streams, hash::<Sha384>),
    (&["SHA512"], Streams, hash::<Sha512>),
    (&["SHA2"], Streams, |c| {
        c.takes(&[Binary, Int])?
            .fallible(T::String, |a, _| sha2(a[0].as_bytes(), a[1].as_int()))
    }),
    (&["TO_BASE64"], Streams, |c| {
        c.takes(&[Binary])?
            .strict(T::String, |a| STANDARD.encode(a[0].as_bytes()))
    }),
    (&["FROM_BASE64"], Streams, |c| {
        c.takes(&[Text])?
            .fallible(T::String, |a, _| from_base64(a[0].as_str()))
    }),
    (&["ENCODE"], Both, encode),
    (&["DECODE"], Both, decode),
    (&["HASH_CODE"], Streams, |c| unary(c, T::Int, hash_code)),
    (&["BIN"], Streams, |c| {
        c.takes(&[Int])?
            .strict(T::String, |a| format!("{:b}", a[0].as_int()))
    }),
    (&["HEX"], Streams, to_hex),
    (&["UNHEX"], Streams, |c| {
        unary(c, T::Bytes, |text| from_hex(text).into())
    }),
    (&["UUID"], Both, |c| {
        c.takes(&[])?.fallible(T::String, |_, context| {
            Ok(uuid(context.random.u128(..).to_be_bytes()))
        })
    }),
    (&["URL_ENCODE"], Streams, |c| {
        unary(c, T::String, url_encode)
    }),
    (&["URL_DECODE"], Streams, |c| {
        unary(c, T::String, url_decode)
    }),
    (&["PARSE_URL"], Streams, |c| {
        c.takes_optional(&[Text, Text], &[Text])?
            .strict(T::String, |a| {
                Value::from(url_part(
                    a[0].as_str(),
                    a[1].as_str(),
                    a.get(2).map(Value::as_str),
                ))
            })
    }),
];

fn hash<D: Digest>(call: Call) -> Result<Expr> {
    call.takes(&[Binary])?
        .strict(T::String, |a| digest::<D>(a[0].as_bytes()))
}

fn digest<D: Digest>(bytes: &[u8]) -> Value {
    hex::encode(D::digest(bytes)).into()
}

fn sha2(bytes: &[u8], bits: i64) -> Result<Value> {
    match bits {
        224 => Ok(digest::<Sha224>(bytes)),
        256 => Ok(digest::<Sha256>(bytes)),
        384 => Ok(digest::<Sha384>(bytes)),
        512 => Ok(digest::<Sha512>(bytes)),
        _ => Err(format!(
            "the length of SHA2 is {bits}, expected 224, 256, 384 or 512"
        )),
    }
}

fn from_base64(text: &str) -> Result<Value> {
    Ok(utf8(
        &STANDARD_NO_PAD
            .decode(text.trim_end_matches('='))
            .map_err(|cause| format!("cannot decode '{text:.100}' as Base64: {cause}"))?,
    ))
}

fn hash_code(text: &str) -> Value {
    let hash = Value::string(text).java_hash() as i32;
    Value::Int(hash.wrapping_abs().into())
}

fn encode(call: Call) -> Result<Expr> {
    let call = call.takes(&[Text, Text])?;
    let charset = call.pattern(1, "", Charset::parse)?;
    call.fallible(T::Bytes, move |a, _| {
        let mut out = Vec::new();
        charset.with(a, |charset| charset.encode(a[0].as_str(), &mut out))?;
        Ok(Value::Bytes(out.into()))
    })
}

fn decode(call: Call) -> Result<Expr> {
    let call = call.takes(&[Binary, Text])?;
    let charset = call.pattern(1, "", Charset::parse)?;
    call.fallible(T::String, move |a, _| {
        charset.with(a, |charset| charset.decode(a[0].as_bytes()))
    })
}

fn to_hex(call: Call) -> Result<Expr> {
    if call.type_of(0).is_integer() {
        return call
            .takes(&[Int])?
            .strict(T::String, |a| format!("{:X}", a[0].as_int()));
    }
    unary(call, T::String, |text| {
        hex::encode(text.as_bytes()).to_uppercase().into()
    })
}

/// An unpaired first digit gives a zero byte, as in Flink.
fn from_hex(text: &str) -> Option<Value> {
    let digits: Vec<_> = text
        .chars()
        .map(|digit| digit.to_digit(16))
        .collect::<Option<_>>()?;
    Some(Value::Bytes(
        digits
            .rchunks(2)
            .rev()
            .map(|pair| {
                if let [high, low] = pair {
                    (high * 16 + low) as u8
                } else {
                    0
                }
            })
            .collect(),
    ))
}

/// Version 4.
fn uuid(mut random: [u8; 16]) -> String {
    random[6] = random[6] & 0x0f | 0x40;
    random[8] = random[8] & 0x3f | 0x80;
    [0..4, 4..6, 6..8, 8..10, 10..16]
        .map(|group| hex::encode(&random[group]))
        .join("-")
}

fn url_encode(text: &str) -> Value {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'.')
        .remove(b'-')
        .remove(b'*')
        .remove(b'_')
        .remove(b' ');
    utf8_percent_encode(text, ESCAPED)
        .to_string()
        .replace(' ', "+")
        .into()
}

fn url_decode(text: &str) -> Value {
    let valid = text
        .split('%')
        .skip(1)
        .all(|escape| escape.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2);
    valid
        .then(|| Value::string(percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy()))
        .into()
}

/// Parts are returned as written, which a normalizing URL parser would not do.
fn url_part<'a>(url: &'a str, part: &str, key: Option<&str>) -> Option<&'a str> {
    let cut = |text: &'a str, at| {
        text.split_once(at)
            .map_or((text, None), |(head, tail)| (head, Some(tail)))
    };
    let (scheme, rest) = url.trim().split_once("://")?;
    let protocol = ["http", "https", "ftp", "file"]
        .into_iter()
        .find(|known| known.eq_ignore_ascii_case(scheme))?;
    let (rest, fragment) = cut(rest, '#');
    let (authority, file) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (path, query) = cut(file, '?');
    let (user, address) = authority
        .split_once('@')
        .map_or((None, authority), |(user, address)| (Some(user), address));
    match (part, key) {
        ("QUERY", Some(key)) => query?
            .split('&')
            .find_map(|pair| pair.strip_prefix(key)?.strip_prefix('=')),
        (_, Some(_)) => None,
        ("PROTOCOL", _) => Some(protocol),
        ("AUTHORITY", _) => Some(authority),
        ("USERINFO", _) => user,
        ("HOST", _) => Some(
            address
                .find(']')
                .map_or(cut(address, ':').0, |end| &address[..=end]),
        ),
        ("FILE", _) => Some(file),
        ("PATH", _) => Some(path),
        ("QUERY", _) => query,
        ("REF", _) => fragment,
        _ => None,
    }
}
