//! Reads values of Iceberg's types from packed rows.

use flow_format::columnar::packed::{Item, double, take};
use flow_model::Value;
use iceberg::spec::PrimitiveType;

pub(crate) use flow_format::columnar::packed::{pack, put_bytes, put_group, put_value};

use crate::schema::from_micros;

/// Returns the value that a primitive column has packed as `item`.
#[inline]
pub(super) fn unpack(item: Item<'_>, column: &PrimitiveType) -> Value {
    use PrimitiveType as P;

    match (item, column) {
        (Item::Null | Item::Group(_), _) => Value::Null,
        (Item::Word(word), P::Boolean) => Value::Bool(word != 0),
        (Item::Word(word), P::Int | P::Long | P::Date) => Value::Int(word),
        (Item::Word(word), P::Float | P::Double) => Value::Double(double(word)),
        (Item::Word(word), P::Decimal { .. }) => Value::Decimal(word.into()),
        (Item::Word(word), _) => from_micros(word),
        (Item::Bytes(bytes), P::Decimal { .. }) if let Ok(digits) = bytes.try_into() => {
            Value::Decimal(i128::from_be_bytes(digits))
        }
        (Item::Bytes(bytes), P::String) => Value::string(String::from_utf8_lossy(bytes)),
        (Item::Bytes(bytes), _) => Value::Bytes(bytes.into()),
    }
}

/// A primitive value of a row, by its index there and in each struct on the way. None means
/// damaged input.
#[inline]
pub(crate) fn value_at(mut row: &[u8], path: &[usize], column: &PrimitiveType) -> Option<Value> {
    for &index in path {
        if !matches!(take(&mut row)?, Item::Group(count) if index < count) {
            return Some(Value::Null);
        }
        let mut before = index;
        while before > 0 {
            before -= 1;
            if let Item::Group(count) = take(&mut row)? {
                before += count;
            }
        }
    }
    Some(unpack(take(&mut row)?, column))
}
