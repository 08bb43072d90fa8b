//! The encoding of values in job state. It is a stored format.
//!
//! Each value starts with a tag and delimits itself, and encoded values of one type sort as the
//! values do, NULL first. No tag is `0xFF`, so appending that byte to a key gives an upper bound
//! for all keys that extend it.

use crate::{Timestamp, Value};

const END: u8 = 0;
const NULL: u8 = 1;
const FALSE: u8 = 2;
const TRUE: u8 = 3;
const DOUBLE: u8 = 4;
const DECIMAL: u8 = 5;
const TIMESTAMP: u8 = 6;
const STRING: u8 = 7;
const BYTES: u8 = 8;
const LIST: u8 = 9;
const MAP: u8 = 10;
/// An integer of `n` significant bytes has the tag `ZERO + n`, or `ZERO - 1 - n` if it is negative.
const ZERO: u8 = 0x30;
/// Follows a zero byte inside a string. `END END` closes the string.
const ESCAPED: u8 = 1;

/// Appends an integer.
#[inline(always)]
pub fn put_int(out: &mut Vec<u8>, value: i64) {
    let length = 8 - (value ^ (value >> 63)).leading_zeros() as u8 / 8;
    // Writing nine bytes in place is much cheaper than a copy of `length` bytes.
    let start = out.len();
    out.extend_from_slice(&[0; 9]);
    let [tag, digits @ ..] = out.last_chunk_mut::<9>().expect("they were appended");
    *tag = if value < 0 {
        ZERO - 1 - length
    } else {
        ZERO + length
    };
    *digits = value.wrapping_shl(64 - 8 * u32::from(length)).to_be_bytes();
    out.truncate(start + 1 + usize::from(length));
}

fn put_bytes(out: &mut Vec<u8>, tag: u8, mut bytes: &[u8]) {
    out.push(tag);
    while let Some(zero) = memchr::memchr(END, bytes) {
        out.extend_from_slice(&bytes[..=zero]);
        out.push(ESCAPED);
        bytes = &bytes[zero + 1..];
    }
    out.extend_from_slice(bytes);
    out.extend_from_slice(&[END, END]);
}

/// Appends a value.
#[inline(always)]
pub fn put(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => out.push(NULL),
        Value::Int(value) => put_int(out, *value),
        _ => put_any(out, value),
    }
}

fn put_any(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(value) => out.push(if *value { TRUE } else { FALSE }),
        Value::Int(value) => put_int(out, *value),
        Value::Double(value) => {
            let bits = if value.is_nan() {
                0x7ff8 << 48
            } else {
                value.to_bits()
            };
            out.push(DOUBLE);
            out.extend_from_slice(
                &(if bits >> 63 == 1 {
                    !bits
                } else {
                    bits | 1 << 63
                })
                .to_be_bytes(),
            );
        }
        Value::Decimal(digits) => {
            out.push(DECIMAL);
            put_int(out, (digits >> 64) as i64);
            out.extend_from_slice(&(*digits as u64).to_be_bytes());
        }
        Value::Timestamp(value) => {
            out.push(TIMESTAMP);
            put_int(out, value.millis);
            put_int(out, value.nanos.into());
        }
        Value::String(text) => put_bytes(out, STRING, text.as_bytes()),
        Value::Bytes(bytes) => put_bytes(out, BYTES, bytes),
        Value::List(values) => {
            out.push(LIST);
            put_all(out, values);
            out.push(END);
        }
        Value::Map(entries) => {
            out.push(MAP);
            for (key, value) in entries.iter() {
                put(out, key);
                put(out, value);
            }
            out.push(END);
        }
    }
}

/// Appends several values.
pub fn put_all(out: &mut Vec<u8>, values: &[Value]) {
    for value in values {
        put(out, value);
    }
}

/// Encodes several values.
pub fn to_bytes(values: &[Value]) -> Vec<u8> {
    let mut out = Vec::with_capacity(values.len() * 16);
    put_all(&mut out, values);
    out
}

/// Removes an integer from the front of `input`. `None`, here and below, means damaged input.
#[inline]
pub fn take_int(input: &mut &[u8]) -> Option<i64> {
    let tag = *input.split_off_first()?;
    if let (length @ 0..=8, Some(word)) = (tag.wrapping_sub(ZERO), input.first_chunk()) {
        *input = &input[usize::from(length)..];
        return Some(u64::from_be_bytes(*word).unbounded_shr(64 - 8 * u32::from(length)) as i64);
    }
    let (length, fill) = if tag >= ZERO {
        (tag - ZERO, 0)
    } else {
        (ZERO - 1 - tag, -1)
    };
    let bytes = input
        .split_off(..usize::from(length))
        .filter(|_| length <= 8)?;
    Some(
        bytes
            .iter()
            .fold(fill, |value, byte| value << 8 | i64::from(*byte)),
    )
}

#[inline]
fn take_timestamp(input: &mut &[u8]) -> Option<Timestamp> {
    Some(Timestamp {
        millis: take_int(input)?,
        nanos: take_int(input)?.try_into().ok()?,
    })
}

fn take_word(input: &mut &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(input.split_off(..8)?.try_into().ok()?))
}

#[inline(always)]
fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<std::borrow::Cow<'a, [u8]>> {
    let mut bytes = std::borrow::Cow::from(input.split_off(..memchr::memchr(END, input)?)?);
    while input.split_off(..2)? == [END, ESCAPED] {
        bytes.to_mut().push(0);
        bytes
            .to_mut()
            .extend_from_slice(input.split_off(..memchr::memchr(END, input)?)?);
    }
    Some(bytes)
}

fn take_until_end<T>(
    input: &mut &[u8],
    item: fn(&mut &[u8]) -> Option<T>,
) -> Option<std::sync::Arc<[T]>> {
    let mut items = Vec::new();
    while *input.first()? != END {
        items.push(item(input)?);
    }
    input.split_off_first()?;
    Some(items.into())
}

/// Removes a value from the front of `input`.
#[inline]
pub fn take(input: &mut &[u8]) -> Option<Value> {
    if *input.first()? > MAP {
        return take_int(input).map(Value::Int);
    }
    Some(match *input.split_off_first()? {
        NULL => Value::Null,
        FALSE => Value::Bool(false),
        TRUE => Value::Bool(true),
        DOUBLE => {
            let bits = take_word(input)?;
            Value::Double(f64::from_bits(if bits >> 63 == 1 {
                bits ^ 1 << 63
            } else {
                !bits
            }))
        }
        DECIMAL => {
            Value::Decimal(i128::from(take_int(input)?) << 64 | i128::from(take_word(input)?))
        }
        TIMESTAMP => Value::Timestamp(take_timestamp(input)?),
        STRING => Value::string(std::str::from_utf8(&take_bytes(input)?).ok()?),
        BYTES => Value::Bytes(take_bytes(input)?.into()),
        LIST => Value::List(take_until_end(input, take)?),
        MAP => Value::Map(take_until_end(input, |input| {
            Some((take(input)?, take(input)?))
        })?),
        _ => return None,
    })
}

/// Removes the first value like [`take`], but leaves it encoded.
#[inline]
pub fn take_encoded<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let all = *input;
    match *all.first()? {
        NULL => *input = &all[1..],
        STRING | BYTES => {
            *input = &all[1..];
            take_bytes(input)?;
        }
        tag if tag > MAP => _ = take_int(input)?,
        _ => _ = take(input)?,
    }
    Some(&all[..all.len() - input.len()])
}

/// Whether the first value of `input` is NULL.
#[inline]
pub fn is_null(input: &[u8]) -> bool {
    input.first() == Some(&NULL)
}

/// Decodes all of `input`.
pub fn from_bytes(input: &[u8]) -> Option<Vec<Value>> {
    let mut values = Vec::with_capacity(input.len().min(8));
    take_all(input, &mut values).map(|()| values)
}

/// Decodes all of `input` to the end of `values`.
pub fn take_all(mut input: &[u8], values: &mut Vec<Value>) -> Option<()> {
    while let Some((tag, rest)) = input.split_first() {
        match *tag {
            NULL => {
                input = rest;
                Value::push_with(values, || Value::Null);
            }
            TIMESTAMP => {
                input = rest;
                let time = take_timestamp(&mut input)?;
                Value::push_with(values, || Value::Timestamp(time));
            }
            STRING => {
                input = rest;
                let bytes = take_bytes(&mut input)?;
                let text = crate::text::ascii(&bytes).or_else(|| str::from_utf8(&bytes).ok())?;
                Value::push_with(values, || Value::string(text));
            }
            tag if tag <= MAP => values.push(take(&mut input)?),
            _ => {
                let number = take_int(&mut input)?;
                Value::push_with(values, || Value::Int(number));
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn random(rng: &mut fastrand::Rng, kind: u8) -> Value {
        let int = rng.i64(..) >> rng.u8(..64);
        match kind {
            _ if rng.u8(..10) == 0 => Value::Null,
            0 => Value::Int(int),
            1 => Value::Double(int as f64 / 7.0),
            2 => Value::Decimal(rng.i128(..) >> rng.u8(..128)),
            3 => Value::Timestamp(Timestamp {
                millis: int,
                nanos: rng.u32(..1_000_000),
            }),
            4 => Value::string(
                (0..rng.u8(..4))
                    .map(|_| ['\0', '\u{1}', 'é'][rng.usize(..3)])
                    .collect::<String>(),
            ),
            _ => (0..rng.u8(..3)).map(|_| random(rng, 4)).collect(),
        }
    }

    #[test]
    fn values_round_trip_and_keep_their_order() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let kinds = [rng.u8(..6), rng.u8(..6)];
            let [a, b] = [(); 2].map(|()| kinds.map(|kind| random(&mut rng, kind)));
            assert_eq!(from_bytes(&to_bytes(&a)).unwrap(), a);
            let encoded = to_bytes(&a);
            let first = take_encoded(&mut &encoded[..]).unwrap();
            assert_eq!(first, to_bytes(&a[..1]));
            assert_eq!(is_null(first), a[0].is_null());
            assert_eq!(
                to_bytes(&a).partial_cmp(&to_bytes(&b)),
                a.partial_cmp(&b),
                "{a:?} {b:?}"
            );
        }
    }

    #[test]
    fn the_stored_bytes_do_not_change() {
        let values = [
            Value::Null,
            true.into(),
            Value::Int(-2),
            Value::Int(256),
            "a\0".into(),
            Value::millis(5),
        ];
        assert_eq!(
            to_bytes(&values),
            [
                1, 3, 0x2e, 0xfe, 0x32, 1, 0, 7, b'a', 0, 1, 0, 0, 6, 0x31, 5, 0x30
            ]
        );
    }
}
