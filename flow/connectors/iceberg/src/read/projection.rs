//! Gives the columns of a table the types that a script has declared. They are matched by name.

use flow_model::{DataType, Field, Value};
use iceberg::spec::{NestedFieldRef, Schema};

use super::sql_types;

/// The columns that a scan reads, with their conversions to the declared types.
pub(super) struct Projection {
    /// The table's column for each declared field.
    pub(super) columns: Vec<NestedFieldRef>,
    members: Vec<Member>,
}

impl Projection {
    pub(super) fn new(schema: &Schema, declared: &[Field]) -> Result<Self, String> {
        if let Some(field) = schema
            .field_id_to_fields()
            .values()
            .find(|it| it.initial_default.is_some())
        {
            return Err(format!(
                "column `{}` has a default value, which is not supported",
                field.name
            ));
        }

        let mut columns = schema.as_struct().fields().to_vec();
        let place = |column: &NestedFieldRef| declared.iter().position(|it| it.name == column.name);
        columns.retain(|column| place(column).is_some());
        columns.sort_by_cached_key(place);

        let stored: Vec<_> = columns
            .iter()
            .map(sql_types::field)
            .collect::<Result<_, _>>()?;
        let members = Member::all(&stored, declared)?;
        Ok(Self { columns, members })
    }

    /// Converts a row that starts with [`Self::columns`], and cuts off the rest.
    pub(super) fn apply(&self, row: &mut Vec<Value>) -> Result<(), String> {
        row.truncate(self.members.len());
        for (value, member) in row.iter_mut().zip(&self.members) {
            *value = member.convert(std::mem::take(value))?;
        }
        Ok(())
    }
}

/// A column, or a field of a row.
struct Member {
    declared: Field,
    /// Its place among the stored ones.
    index: usize,
    conversion: Conversion,
}

impl Member {
    fn all(stored: &[Field], declared: &[Field]) -> Result<Vec<Self>, String> {
        let member = |field: &Field| {
            let name = &field.name;
            let index = stored.iter().position(|it| it.name == *name);
            let index = index.ok_or_else(|| format!("the Iceberg table has no column `{name}`"))?;
            let conversion = Conversion::new(&stored[index].data_type, &field.data_type);
            Ok(Self {
                declared: field.clone(),
                index,
                conversion: conversion.map_err(|cause| format!("column `{name}`: {cause}"))?,
            })
        };
        declared.iter().map(member).collect()
    }

    fn convert(&self, value: Value) -> Result<Value, String> {
        let converted = match value {
            Value::Null if !self.declared.nullable => {
                Err("it is NULL, but declared NOT NULL".into())
            }
            value => self.conversion.apply(value),
        };
        converted.map_err(|cause| format!("column `{}`: {cause}", self.declared.name))
    }
}

/// How a stored value becomes a value of the declared type.
enum Conversion {
    Unchanged,
    /// Narrows to an integer with this many bits.
    Narrow(u32),
    Time,
    /// Truncates a timestamp to this precision.
    Timestamp(u8),
    Array(Box<Self>),
    Map(Box<[Self; 2]>),
    Row(Vec<Member>),
}

impl Conversion {
    fn new(stored: &DataType, declared: &DataType) -> Result<Self, String> {
        use DataType as T;

        Ok(match (stored, declared) {
            (T::Int, T::TinyInt) => Self::Narrow(8),
            (T::Int, T::SmallInt) => Self::Narrow(16),
            (T::BigInt, T::Int) => Self::Narrow(32),
            (T::Time(_), T::Time(_)) => Self::Time,
            (T::Timestamp(_), T::Timestamp(precision))
            | (T::TimestampLtz(_), T::TimestampLtz(precision)) => Self::Timestamp(*precision),
            (T::Array(from), T::Array(to)) => Self::Array(Self::new(from, to)?.into()),
            (T::Map(key, value), T::Map(to_key, to_value)) => {
                Self::Map([Self::new(key, to_key)?, Self::new(value, to_value)?].into())
            }
            (T::Map(key, count), T::Multiset(element)) => {
                Self::Map([Self::new(key, element)?, Self::new(count, &T::Int)?].into())
            }
            (T::Row(from), T::Row(to)) => Self::Row(Member::all(from, to)?),
            (T::Decimal(digits, scale), T::Decimal(to_digits, to_scale))
                if digits <= to_digits && scale == to_scale =>
            {
                Self::Unchanged
            }
            (T::Int, T::BigInt) | (T::Float, T::Double) => Self::Unchanged,
            _ if stored == declared => Self::Unchanged,
            _ => return Err(format!("the Iceberg table has {stored}, not {declared}")),
        })
    }

    fn apply(&self, value: Value) -> Result<Value, String> {
        Ok(match (self, value) {
            (Self::Narrow(bits), Value::Int(number)) if !matches!(number >> (bits - 1), -1 | 0) => {
                return Err(format!("{number} is too large for the declared type"));
            }
            (Self::Time, Value::Timestamp(time)) => Value::Int(time.millis),
            (Self::Timestamp(precision), Value::Timestamp(time)) => {
                Value::Timestamp(time.truncate(*precision))
            }
            (Self::Array(element), Value::List(items)) => {
                let items = items.iter().map(|item| element.apply(item.clone()));
                Value::List(items.collect::<Result<_, _>>()?)
            }
            (Self::Map(parts), Value::Map(entries)) => {
                let entry = |(key, value)| Ok((parts[0].apply(key)?, parts[1].apply(value)?));
                Value::Map(
                    entries
                        .iter()
                        .cloned()
                        .map(entry)
                        .collect::<Result<_, String>>()?,
                )
            }
            (Self::Row(members), Value::List(values)) => {
                let values = members
                    .iter()
                    .map(|it| it.convert(values[it.index].clone()));
                Value::List(values.collect::<Result<_, _>>()?)
            }
            (_, value) => value,
        })
    }
}
