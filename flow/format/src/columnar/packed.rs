//! Rows as bytes, from which columns are filled without an allocation. It is not a stored format.
//!
//! Each item is a byte with its kind and the length of its number, and then that number.

use flow_model::{Timestamp, Value};

const NULL: u8 = 0;
const WORD: u8 = 1;
const BYTES: u8 = 2;
const GROUP: u8 = 3;

/// One value of a packed row, or the number of items in a nested value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Item<'a> {
    /// NULL.
    Null,
    /// A boolean, an integer, the bits of a double, microseconds, or the digits of a small decimal.
    Word(i64),
    /// Text, binary data, or the digits of a large decimal in 16 bytes, big-endian.
    Bytes(&'a [u8]),
    /// The number of members, elements, or keys and values that follow.
    Group(usize),
}

/// Converts a time to microseconds. The smallest counts wrap on the way, and still end right.
#[inline]
pub fn micros(time: Timestamp) -> i64 {
    time.millis
        .wrapping_mul(1000)
        .wrapping_add(i64::from(time.nanos / 1000))
}

/// Returns the double whose bits a word holds.
#[inline]
pub fn double(word: i64) -> f64 {
    f64::from_bits(word.cast_unsigned())
}

#[inline]
fn put(out: &mut Vec<u8>, kind: u8, number: u64) {
    let unused = number.leading_zeros() as u8 / 8;
    let mut bytes = [kind << 4 | (8 - unused); 9];
    bytes[1..].copy_from_slice(&number.to_le_bytes());
    // A copy of fixed size is much cheaper than one of the used bytes.
    out.extend_from_slice(&bytes);
    out.truncate(out.len() - usize::from(unused));
}

/// Appends text or binary data.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, BYTES, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Starts a row, a struct or a list of `count` values.
#[inline]
pub fn put_group(out: &mut Vec<u8>, count: usize) {
    put(out, GROUP, count as u64);
}

/// Appends a table row.
pub fn pack(out: &mut Vec<u8>, row: &[Value]) {
    put_group(out, row.len());
    for value in row {
        put_value(out, value);
    }
}

/// Appends one value.
#[inline(always)]
pub fn put_value(out: &mut Vec<u8>, value: &Value) {
    let word = match value {
        Value::Bool(value) => i64::from(*value),
        Value::Int(number) => *number,
        Value::Double(number) => number.to_bits().cast_signed(),
        Value::Timestamp(time) => micros(*time),
        Value::Decimal(digits) => match i64::try_from(*digits) {
            Ok(small) => small,
            Err(_) => return put_bytes(out, &digits.to_be_bytes()),
        },
        Value::Null => return out.push(NULL),
        Value::String(_) | Value::Bytes(_) => return put_bytes(out, value.as_bytes()),
        Value::List(items) => return pack(out, items),
        Value::Map(entries) => return put_map(out, entries),
    };
    put(out, WORD, word.cast_unsigned());
}

fn put_map(out: &mut Vec<u8>, entries: &[(Value, Value)]) {
    put_group(out, 2 * entries.len());
    for (key, value) in entries {
        put_value(out, key);
        put_value(out, value);
    }
}

/// Removes the first item. None means damaged input.
#[inline(always)]
pub fn take<'a>(input: &mut &'a [u8]) -> Option<Item<'a>> {
    let (head, rest) = input.split_first()?;
    let (digits, after) = rest.split_at_checked(usize::from(head & 15))?;
    let number = match rest.first_chunk() {
        Some(word) => u64::from_le_bytes(*word) & !u64::MAX.unbounded_shl(8 * digits.len() as u32),
        None => digits
            .iter()
            .rfold(0, |number, byte| number << 8 | u64::from(*byte)),
    };
    *input = after;
    match head >> 4 {
        NULL => Some(Item::Null),
        WORD => Some(Item::Word(number.cast_signed())),
        BYTES => input.split_off(..number as usize).map(Item::Bytes),
        GROUP => Some(Item::Group(number as usize)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_each_length_return_also_at_the_end_of_the_input() {
        for number in (0..64).flat_map(|shift| [i64::MAX >> shift, i64::MIN >> shift]) {
            let mut packed = Vec::new();
            let row = [
                Value::Int(number),
                "some text".into(),
                Value::Null,
                Value::Int(number),
            ];
            pack(&mut packed, &row);
            let (mut input, word) = (&packed[..], Item::Word(number));
            assert_eq!(
                Vec::from_iter(std::iter::from_fn(|| take(&mut input))),
                [
                    Item::Group(4),
                    word,
                    Item::Bytes(b"some text"),
                    Item::Null,
                    word
                ]
            );
        }
    }
}
