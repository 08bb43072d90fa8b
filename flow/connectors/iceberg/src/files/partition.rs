//! The partition of a file, which also has the values of columns that the file may leave out.

use flow_model::Value;
use iceberg::spec::{PrimitiveLiteral, PrimitiveType, Struct, TableMetadata, Transform};

use crate::schema::from_micros;

/// A partition under one of a table's partition specs.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Partition {
    pub(crate) spec_id: i32,
    pub(crate) values: Struct,
}

/// The values of identity partitions, by the field id of their column.
pub(super) type Constants = Vec<(i32, PrimitiveLiteral)>;

impl Partition {
    pub(super) fn constants(&self, metadata: &TableMetadata) -> Constants {
        let spec = metadata.partition_spec_by_id(self.spec_id);
        let fields = spec.into_iter().flat_map(|spec| spec.fields());
        fields
            .zip(self.values.iter())
            .filter(|(field, _)| field.transform == Transform::Identity)
            .filter_map(|(field, value)| Some((field.source_id, value?.as_primitive_literal()?)))
            .collect()
    }
}

/// A constant as a value of a table row. None if it does not have the column's type.
pub(super) fn value_of(constant: &PrimitiveLiteral, column: &PrimitiveType) -> Option<Value> {
    use {PrimitiveLiteral as L, PrimitiveType as P};

    Some(match (constant, column) {
        (L::Boolean(value), P::Boolean) => Value::Bool(*value),
        (L::Int(number), P::Int | P::Long | P::Date) => Value::Int((*number).into()),
        (L::Long(number), P::Long) => Value::Int(*number),
        (L::Long(count), P::Time | P::Timestamp | P::Timestamptz) => from_micros(*count),
        (L::Float(number), P::Float | P::Double) => Value::Double(number.0.into()),
        (L::Double(number), P::Double) => Value::Double(number.0),
        (L::Int128(digits), P::Decimal { .. }) => Value::Decimal(*digits),
        (L::String(text), P::String) => Value::string(text),
        (L::Binary(bytes), P::Binary | P::Fixed(_)) => Value::Bytes(bytes[..].into()),
        (L::UInt128(bits), P::Uuid) => Value::Bytes(bits.to_be_bytes().into()),
        _ => return None,
    })
}
