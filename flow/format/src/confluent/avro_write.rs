//! Converts rows to the data of a given Avro schema.

use apache_avro::schema::{InnerDecimalSchema, RecordSchema, SchemaKind};
use apache_avro::types::Value as Datum;
use apache_avro::{Decimal, Schema};
use flow_model::{DataType, Field, Timestamp, Value, decimal};

use super::avro::Parsed;
use super::avro_read::default_of;
use crate::RecordError;

/// `schema` is a part of `whole`.
pub(super) fn to_datum(
    value: &Value,
    data_type: &DataType,
    schema: &Schema,
    whole: &Parsed,
) -> Result<Datum, RecordError> {
    Ok(match (whole.definition(schema), value, data_type) {
        (Schema::Union(union), ..) => {
            let mut failure = RecordError::new("the schema does not allow it");
            for (index, branch) in (0..).zip(union.variants()) {
                if matches!(branch, Schema::Null) == value.is_null() {
                    match to_datum(value, data_type, branch, whole) {
                        Ok(datum) => return Ok(Datum::Union(index, Box::new(datum))),
                        Err(error) => failure = error,
                    }
                }
            }
            return Err(failure);
        }
        (Schema::Null, Value::Null, _) => Datum::Null,
        (_, Value::Null, _) => return Err(RecordError::new("the schema does not allow NULL")),
        (Schema::Record(record), Value::List(values), DataType::Row(fields)) => {
            to_record(values, fields, record, whole)?
        }
        // A bare string or number, as keys often are.
        (bare, Value::List(values), DataType::Row(fields))
            if fields.len() == 1 && std::ptr::eq(bare, &whole.root) =>
        {
            scalar(&values[0], &fields[0].data_type, bare)?
        }
        (Schema::Array(array), Value::List(items), DataType::Array(element)) => {
            let items = items.iter();
            let items = items.map(|item| to_datum(item, element, &array.items, whole));
            Datum::Array(items.collect::<Result<_, _>>()?)
        }
        (Schema::Map(map), Value::Map(entries), DataType::Map(_, value_type)) => {
            let entry = |(key, value): &(Value, Value)| match key {
                Value::String(key) => Ok((
                    key.to_string(),
                    to_datum(value, value_type, &map.types, whole)?,
                )),
                _ => Err(RecordError::new("the keys of an Avro map must be strings")),
            };
            Datum::Map(entries.iter().map(entry).collect::<Result<_, _>>()?)
        }
        (schema, ..) => scalar(value, data_type, schema)?,
    })
}

fn to_record(
    values: &[Value],
    columns: &[Field],
    record: &RecordSchema,
    whole: &Parsed,
) -> Result<Datum, RecordError> {
    let mut data = vec![None; record.fields.len()];
    for (value, column) in values.iter().zip(columns) {
        let index = record.lookup.get(&column.name);
        let index = index.ok_or_else(|| RecordError::new("the schema has no such field"));
        let stored = index.and_then(|&index| {
            let schema = &record.fields[index].schema;
            data[index] = Some(to_datum(value, &column.data_type, schema, whole)?);
            Ok(())
        });
        stored.map_err(|error| error.within(&column.name))?;
    }
    let fields = data.into_iter().zip(&record.fields).map(|(datum, field)| {
        let datum = datum.map(Ok).or_else(|| default_of(field, whole));
        let datum =
            datum.unwrap_or_else(|| Err(RecordError::new("it has no column and no default")));
        Ok((
            field.name.clone(),
            datum.map_err(|it| it.within(&field.name))?,
        ))
    });
    fields.collect::<Result<_, _>>().map(Datum::Record)
}

fn scalar(value: &Value, data_type: &DataType, schema: &Schema) -> Result<Datum, RecordError> {
    use {DataType as T, Schema as S};
    let kind = SchemaKind::from(schema);
    let out_of_range = || RecordError::new(format!("the value does not fit in Avro's {kind:?}"));
    let units = |time: &Timestamp, per_milli: i64| {
        let fraction = i64::from(time.nanos) / (1_000_000 / per_milli);
        let whole = time.millis.checked_mul(per_milli);
        let units = whole.and_then(|whole| whole.checked_add(fraction));
        units.map(Datum::Long).ok_or_else(out_of_range)
    };
    let int = |number: i64| i32::try_from(number).map_err(|_| out_of_range());
    let is_integer = data_type.is_integer();
    Ok(match (schema, value, data_type) {
        (S::Boolean, Value::Bool(value), _) => Datum::Boolean(*value),
        (S::Int, Value::Int(number), _) if is_integer => Datum::Int(int(*number)?),
        (S::Long, Value::Int(number), _) if is_integer => Datum::Long(*number),
        (S::Date, Value::Int(number), T::Date)
        | (S::TimeMillis, Value::Int(number), T::Time(_)) => Datum::Int(int(*number)?),
        (S::TimeMicros, Value::Int(millis), T::Time(_)) => Datum::Long(millis * 1_000),
        (S::Float, Value::Double(number), T::Float) => Datum::Float(*number as f32),
        (S::Double, Value::Double(number), _) => Datum::Double(*number),
        (S::String, Value::String(text), _) => Datum::String(text.to_string()),
        (S::Uuid(_), Value::String(text), _) => {
            Datum::Uuid(text.parse().map_err(RecordError::new)?)
        }
        (S::Enum(it), Value::String(text), _) => {
            let index = it.symbols.iter().position(|symbol| symbol == text.as_str());
            let unknown = || RecordError::new(format!("{text:?} is not a symbol of {}", it.name));
            Datum::Enum(index.ok_or_else(unknown)? as u32, text.to_string())
        }
        (S::Bytes, Value::Bytes(bytes), _) => Datum::Bytes(bytes.to_vec()),
        (S::Fixed(it), Value::Bytes(bytes), _) if bytes.len() == it.size => {
            Datum::Fixed(it.size, bytes.to_vec())
        }
        (S::Fixed(_), Value::Bytes(_), _) => return Err(out_of_range()),
        (S::Decimal(it), Value::Decimal(digits), T::Decimal(_, scale)) if it.scale <= 38 => {
            let shape = (it.precision.get().min(38) as u8, it.scale as u8);
            let digits = decimal::rescale((*digits, *scale), shape).ok_or_else(out_of_range)?;
            let bytes = num_bigint::BigInt::from(digits).to_signed_bytes_be();
            if matches!(&it.inner, InnerDecimalSchema::Fixed(fixed) if fixed.size < bytes.len()) {
                return Err(out_of_range());
            }
            Datum::Decimal(Decimal::new(bytes).map_err(RecordError::new)?)
        }
        (S::TimestampMillis | S::LocalTimestampMillis, Value::Timestamp(time), _) => {
            units(time, 1)?
        }
        (S::TimestampMicros | S::LocalTimestampMicros, Value::Timestamp(time), _) => {
            units(time, 1_000)?
        }
        (S::TimestampNanos | S::LocalTimestampNanos, Value::Timestamp(time), _) => {
            units(time, 1_000_000)?
        }
        _ => {
            return Err(RecordError::new(format!(
                "{data_type} cannot be written as Avro's {kind:?}"
            )));
        }
    })
}
