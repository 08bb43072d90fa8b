//! The Iceberg types of SQL types. Fields have no ids until they join a schema.

use std::sync::Arc;

use flow_model::{DataType, Field};
use iceberg::spec::{ListType, MapType, NestedField, NestedFieldRef, PrimitiveType, Schema, Type};

use super::evolution::Ids;
use super::struct_of;

/// Fails if a table cannot have these columns.
pub fn check_fields(fields: &[Field]) -> Result<(), String> {
    new_schema(&columns_of(fields)?, &[]).map(drop)
}

/// The schema of a new table. The columns of `key` identify its rows.
pub(crate) fn new_schema(columns: &[NestedFieldRef], key: &[String]) -> Result<Schema, String> {
    let mut columns = Ids::after(0).assign_all(columns)?;
    let mut identifiers = Vec::new();
    for name in key {
        let column = columns.iter_mut().find(|column| column.name == *name);
        let column = column.ok_or_else(|| format!("the key column `{name}` does not exist"))?;
        Arc::make_mut(column).required = true;
        identifiers.push(column.id);
    }

    let schema = Schema::builder().with_fields(columns);
    let schema = schema.with_identifier_field_ids(identifiers).build();
    schema.map_err(|error| error.message().to_owned())
}

pub(crate) fn columns_of(fields: &[Field]) -> Result<Vec<NestedFieldRef>, String> {
    let column = |field: &Field| {
        let mapped = type_of(&field.data_type, field.required_elements);
        let mapped = mapped.map_err(|cause| format!("column `{}`: {cause}", field.name))?;
        Ok(NestedField::new(0, &field.name, mapped, !field.nullable).into())
    };
    fields.iter().map(column).collect()
}

fn type_of(data_type: &DataType, required_elements: u32) -> Result<Type, String> {
    use {DataType as T, PrimitiveType as P};

    let inner = |data_type| type_of(data_type, required_elements >> 1);
    let is_required = required_elements & 1 == 1;
    Ok(match data_type {
        T::Boolean => P::Boolean.into(),
        T::TinyInt | T::SmallInt | T::Int => P::Int.into(),
        T::BigInt => P::Long.into(),
        T::Float => P::Float.into(),
        T::Double => P::Double.into(),
        T::Decimal(precision, scale) => Type::Primitive(P::Decimal {
            precision: (*precision).into(),
            scale: (*scale).into(),
        }),
        T::String => P::String.into(),
        T::Bytes => P::Binary.into(),
        T::Date => P::Date.into(),
        T::Time(_) => P::Time.into(),
        T::Timestamp(_) => P::Timestamp.into(),
        T::TimestampLtz(_) => P::Timestamptz.into(),
        T::Array(element) => {
            let element = NestedField::list_element(0, inner(element)?, is_required);
            Type::List(ListType::new(element.into()))
        }
        T::Map(key, value) => Type::Map(MapType::new(
            NestedField::map_key_element(0, type_of(key, 0)?).into(),
            NestedField::map_value_element(0, inner(value)?, is_required).into(),
        )),
        T::Multiset(element) => Type::Map(MapType::required(0, inner(element)?, 0, P::Int.into())),
        T::Row(fields) => struct_of(columns_of(fields)?),
        T::Null | T::IntervalMonths | T::IntervalMillis => {
            return Err(format!("Iceberg has no type for {data_type}"));
        }
    })
}

pub(crate) fn optional(name: &str, field_type: impl Into<Type>) -> NestedFieldRef {
    NestedField::optional(0, name, field_type.into()).into()
}

pub(crate) fn list_of(element: Type) -> Type {
    Type::List(ListType::new(
        NestedField::list_element(0, element, false).into(),
    ))
}
