//! The Parquet schema of a table's columns, with their field ids.

use iceberg::spec::{NestedField, NestedFieldRef, PrimitiveType, Type};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::{PrimitiveTypeBuilder, Type as Node, TypePtr};

pub(super) fn message(columns: &[NestedFieldRef]) -> Result<TypePtr> {
    let root = Node::group_type_builder("table").with_fields(nodes(columns)?);
    Ok(root.build()?.into())
}

fn nodes<'a>(fields: impl IntoIterator<Item = &'a NestedFieldRef>) -> Result<Vec<TypePtr>> {
    fields
        .into_iter()
        .map(|field| Ok(node(field)?.into()))
        .collect()
}

fn node(field: &NestedField) -> Result<Node> {
    let repetition = match field.required {
        true => Repetition::REQUIRED,
        false => Repetition::OPTIONAL,
    };
    let group = Node::group_type_builder(&field.name);
    let group = group.with_id(Some(field.id)).with_repetition(repetition);

    let (annotation, name, fields) = match &*field.field_type {
        Type::Primitive(column) => {
            let leaf = leaf(&field.name, column)?.with_id(Some(field.id));
            return leaf.with_repetition(repetition).build();
        }
        Type::Struct(members) => return group.with_fields(nodes(members.fields())?).build(),
        Type::List(list) => (LogicalType::List, "list", nodes([&list.element_field])?),
        Type::Map(map) => (
            LogicalType::Map,
            "key_value",
            nodes([&map.key_field, &map.value_field])?,
        ),
        other => return Err(unsupported(other)),
    };
    let items = Node::group_type_builder(name).with_fields(fields);
    let items = items.with_repetition(Repetition::REPEATED).build()?;
    group
        .with_logical_type(Some(annotation))
        .with_fields(vec![items.into()])
        .build()
}

fn leaf<'a>(name: &'a str, column: &PrimitiveType) -> Result<PrimitiveTypeBuilder<'a>> {
    use PrimitiveType as P;

    let plain = |physical| Node::primitive_type_builder(name, physical);
    let annotated = |physical, logical| plain(physical).with_logical_type(Some(logical));
    let fixed = |length| plain(Physical::FIXED_LEN_BYTE_ARRAY).with_length(length);
    let (is_adjusted_to_u_t_c, unit) = (*column == P::Timestamptz, TimeUnit::MICROS);
    Ok(match *column {
        P::Boolean => plain(Physical::BOOLEAN),
        P::Int => plain(Physical::INT32),
        P::Long => plain(Physical::INT64),
        P::Float => plain(Physical::FLOAT),
        P::Double => plain(Physical::DOUBLE),
        P::Date => annotated(Physical::INT32, LogicalType::Date),
        P::Time => annotated(
            Physical::INT64,
            LogicalType::Time {
                is_adjusted_to_u_t_c,
                unit,
            },
        ),
        P::Timestamp | P::Timestamptz => annotated(
            Physical::INT64,
            LogicalType::Timestamp {
                is_adjusted_to_u_t_c,
                unit,
            },
        ),
        P::String => annotated(Physical::BYTE_ARRAY, LogicalType::String),
        P::Binary => plain(Physical::BYTE_ARRAY),
        P::Uuid => fixed(16).with_logical_type(Some(LogicalType::Uuid)),
        P::Fixed(length) => fixed(length.try_into()?),
        P::Decimal { precision, scale } => {
            let bytes = Type::decimal_required_bytes(precision).map_err(|_| unsupported(column))?;
            let storage = match precision {
                ..=9 => plain(Physical::INT32),
                10..=18 => plain(Physical::INT64),
                _ => fixed(bytes.try_into()?),
            };
            let (precision, scale) = (precision.try_into()?, scale.try_into()?);
            let decimal = storage.with_precision(precision).with_scale(scale);
            decimal.with_logical_type(Some(LogicalType::Decimal { scale, precision }))
        }
        P::TimestampNs | P::TimestamptzNs => return Err(unsupported(column)),
    })
}

fn unsupported(column: impl std::fmt::Display) -> ParquetError {
    ParquetError::General(format!("the type {column} cannot be written"))
}
