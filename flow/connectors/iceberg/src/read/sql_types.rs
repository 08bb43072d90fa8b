//! The SQL types of a table's columns, as Flink shows them.

use flow_model::{DataType, Field};
use iceberg::spec::{NestedFieldRef, PrimitiveType, Transform, Type};

use crate::catalog::Table;

/// What `CREATE TABLE` would say about a table.
pub struct Columns {
    /// The columns, in the order of the table.
    pub fields: Vec<Field>,
    /// The indexes of the identifier fields.
    pub key: Vec<usize>,
    /// The indexes of the partition columns. As in Flink, there are none if any has a transform.
    pub partition_keys: Vec<usize>,
}

/// The columns of a table's current schema.
pub fn columns(table: &Table) -> Result<Columns, String> {
    let schema = table.metadata.current_schema();
    let all = schema.as_struct().fields();
    let index = |id| all.iter().position(|it| it.id == id);
    // SQL has no key with members of a struct.
    let key: Option<Vec<_>> = schema.identifier_field_ids().map(index).collect();
    let mut key = key.unwrap_or_default();
    key.sort_unstable();

    let partitions = table.metadata.default_partition_spec().fields().iter();
    let partition_keys: Option<Vec<_>> = partitions
        .map(|it| index(it.source_id).filter(|_| it.transform == Transform::Identity))
        .collect();

    let fields = all.iter().map(field).collect::<Result<_, _>>()?;
    Ok(Columns {
        fields,
        key,
        partition_keys: partition_keys.unwrap_or_default(),
    })
}

pub(super) fn field(column: &NestedFieldRef) -> Result<Field, String> {
    let data_type = sql_type(&column.field_type);
    Ok(Field {
        name: column.name.clone(),
        data_type: data_type.map_err(|cause| format!("column `{}`: {cause}", column.name))?,
        nullable: !column.required,
        required_elements: required_elements(&column.field_type),
    })
}

fn required_elements(stored: &Type) -> u32 {
    let element = match stored {
        Type::List(list) => &list.element_field,
        Type::Map(map) => &map.value_field,
        _ => return 0,
    };
    required_elements(&element.field_type) << 1 | u32::from(element.required)
}

fn sql_type(stored: &Type) -> Result<DataType, String> {
    use {DataType as T, PrimitiveType as P};

    let unsupported = || Err(format!("the Iceberg type {stored} is not supported"));
    Ok(match stored {
        Type::Primitive(primitive) => match *primitive {
            P::Boolean => T::Boolean,
            P::Int => T::Int,
            P::Long => T::BigInt,
            P::Float => T::Float,
            P::Double => T::Double,
            P::Decimal {
                precision: precision @ 1..=38,
                scale,
            } if scale <= precision => T::Decimal(precision as u8, scale as u8),
            P::Date => T::Date,
            P::Time => T::Time(3),
            P::Timestamp => T::Timestamp(6),
            P::Timestamptz => T::TimestampLtz(6),
            P::String => T::String,
            P::Uuid | P::Fixed(_) | P::Binary => T::Bytes,
            P::Decimal { .. } | P::TimestampNs | P::TimestamptzNs => return unsupported(),
        },
        Type::Struct(members) => T::Row(
            members
                .fields()
                .iter()
                .map(field)
                .collect::<Result<_, _>>()?,
        ),
        Type::List(list) => T::array(sql_type(&list.element_field.field_type)?),
        Type::Map(map) => T::Map(
            sql_type(&map.key_field.field_type)?.into(),
            sql_type(&map.value_field.field_type)?.into(),
        ),
        _ => return unsupported(),
    })
}
