//! Rows as bytes, from which columns are filled without an allocation. It is not a stored format.
//!
//! Each item is a byte with its kind and the length of its number, and then that number.

use flow_model::Value;

use crate::schema::micros;

const NULL: u8 = 0;
const WORD: u8 = 1;
const BYTES: u8 = 2;
const GROUP: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Item<'a> {
    Null,
    /// A boolean, an integer, the bits of a double, microseconds, or the digits of a small decimal.
    Word(i64),
    /// Text, binary data, or the digits of a large decimal in 16 bytes, big-endian.
    Bytes(&'a [u8]),
    /// So many members, elements or pairs of key and value follow.
    Group(usize),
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

#[inline]
fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, BYTES, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends a table row.
pub(crate) fn pack(out: &mut Vec<u8>, row: &[Value]) {
    put(out, GROUP, row.len() as u64);
    put_all(out, row);
}

fn put_all(out: &mut Vec<u8>, values: &[Value]) {
    for value in values {
        match value {
            Value::Null => out.push(NULL),
            Value::Bool(value) => put(out, WORD, u64::from(*value)),
            Value::Int(number) => put(out, WORD, number.cast_unsigned()),
            Value::Double(number) => put(out, WORD, number.to_bits()),
            Value::Timestamp(time) => put(out, WORD, micros(*time).cast_unsigned()),
            Value::Decimal(digits) => match i64::try_from(*digits) {
                Ok(small) => put(out, WORD, small.cast_unsigned()),
                Err(_) => put_bytes(out, &digits.to_be_bytes()),
            },
            Value::String(_) | Value::Bytes(_) => put_bytes(out, value.as_bytes()),
            Value::List(items) => pack(out, items),
            Value::Map(entries) => {
                put(out, GROUP, entries.len() as u64);
                for (key, value) in entries.iter() {
                    put_all(out, std::slice::from_ref(key));
                    put_all(out, std::slice::from_ref(value));
                }
            }
        }
    }
}

/// Removes the first item. None means damaged input.
#[inline(always)]
pub(super) fn take<'a>(input: &mut &'a [u8]) -> Option<Item<'a>> {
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
