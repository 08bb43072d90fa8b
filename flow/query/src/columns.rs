//! Converts Flink's types and rows to Arrow's.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, ListArray, MapArray, NullArray, PrimitiveArray,
    RecordBatch, RecordBatchOptions, StringArray, StructArray,
};
use datafusion::arrow::buffer::{Buffer, NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{self as arrow, ArrowPrimitiveType, Schema};
use flow_model::column::{Buffers, Column};
use flow_model::{DataType, Field, Value};

use crate::error::code;
use crate::{Error, Result, Rows};

pub(crate) const ZONE: &str = "UTC";

/// A part of a table.
pub enum Chunk {
    /// Its rows.
    Rows(Rows),
    /// The number of its rows, and a column for each field that is in use.
    Columns(usize, Vec<Option<Column>>),
}

impl Chunk {
    pub(crate) fn project(self, fields: &[Field], columns: &[usize]) -> Result<RecordBatch> {
        match self {
            Self::Rows(rows) => project(fields, columns, &rows),
            Self::Columns(count, all) => {
                let arrays = all.into_iter().zip(fields).map(|(column, field)| {
                    column
                        .map(|it| array_of_column(&field.data_type, it))
                        .transpose()
                });
                let arrays = arrays.collect::<Result<Vec<_>>>()?;
                assemble(fields, columns, count, &|at| {
                    Ok(arrays[at].clone().expect("a scan gives the columns in use"))
                })
            }
        }
    }
}

fn array_of_column(data_type: &DataType, column: Column) -> Result<ArrayRef> {
    let nulls = column
        .is_valid
        .contains(&false)
        .then(|| NullBuffer::from(column.is_valid));
    Ok(match column.buffers {
        Buffers::Ints(all) => Arc::new(PrimitiveArray::<arrow::Int64Type>::new(all.into(), nulls)),
        Buffers::Doubles(all) => {
            Arc::new(PrimitiveArray::<arrow::Float64Type>::new(all.into(), nulls))
        }
        Buffers::Texts(offsets, bytes) => Arc::new(StringArray::try_new(
            OffsetBuffer::new(offsets.into()),
            Buffer::from_vec(bytes),
            nulls,
        )?),
        Buffers::Values(all) => array(data_type, &Vec::from_iter(&all))?,
    })
}

/// Converts rows that have one value for each field.
pub fn batch(fields: &[Field], rows: &[Vec<Value>]) -> Result<RecordBatch> {
    project(fields, &Vec::from_iter(0..fields.len()), rows)
}

/// A result whose columns are all text.
pub fn text_batch(names: &[&str], rows: &[Vec<Value>]) -> Result<RecordBatch> {
    let fields = names.iter().map(|name| Field::new(*name, DataType::String));
    batch(&fields.collect::<Vec<_>>(), rows)
}

/// The result of `DESCRIBE`.
pub fn description(fields: &[Field], primary_key: &[usize]) -> Result<RecordBatch> {
    let rows = fields.iter().enumerate().map(|(index, field)| {
        let key = if primary_key.contains(&index) {
            "PRI"
        } else {
            ""
        };
        [&field.name, &field.data_type.to_string(), key]
            .map(Value::string)
            .to_vec()
    });
    text_batch(&["name", "type", "key"], &rows.collect::<Vec<_>>())
}

/// All columns are nullable: anyone may write to a topic, whatever its table declares.
pub(crate) fn project(
    fields: &[Field],
    columns: &[usize],
    rows: &[Vec<Value>],
) -> Result<RecordBatch> {
    assemble(fields, columns, rows.len(), &|at| {
        array(
            &fields[at].data_type,
            &Vec::from_iter(rows.iter().map(|row| &row[at])),
        )
    })
}

fn assemble(
    fields: &[Field],
    columns: &[usize],
    count: usize,
    array_at: &dyn Fn(usize) -> Result<ArrayRef>,
) -> Result<RecordBatch> {
    let (mut schema, mut arrays) = (Vec::new(), Vec::new());
    for &column in columns {
        let array = array_at(column)?;
        schema.push(field(&fields[column].name, &array, true));
        arrays.push(array);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(count));
    Ok(RecordBatch::try_new_with_options(
        Arc::new(Schema::new(schema)),
        arrays,
        &options,
    )?)
}

fn field(name: &str, array: &ArrayRef, nullable: bool) -> arrow::FieldRef {
    Arc::new(arrow::Field::new(name, array.data_type().clone(), nullable))
}

fn each<'a, T, A: FromIterator<Option<T>>>(values: &[&'a Value], get: fn(&'a Value) -> T) -> A {
    values
        .iter()
        .map(|value| (!value.is_null()).then(|| get(value)))
        .collect()
}

fn primitive<T: ArrowPrimitiveType>(values: &[&Value], get: fn(&Value) -> T::Native) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(
        values.iter().map(|value| get(value)).collect(),
        nulls(values),
    ))
}

fn nulls(values: &[&Value]) -> Option<NullBuffer> {
    Some(values.iter().map(|value| !value.is_null()).collect())
}

pub(crate) fn array(data_type: &DataType, values: &[&Value]) -> Result<ArrayRef> {
    Ok(match data_type {
        DataType::Null => Arc::new(NullArray::new(values.len())),
        DataType::Boolean => Arc::new(each::<_, BooleanArray>(values, Value::is_true)),
        DataType::TinyInt => primitive::<arrow::Int8Type>(values, |v| v.as_int() as i8),
        DataType::SmallInt => primitive::<arrow::Int16Type>(values, |v| v.as_int() as i16),
        DataType::Int => primitive::<arrow::Int32Type>(values, |v| v.as_int() as i32),
        DataType::BigInt => primitive::<arrow::Int64Type>(values, Value::as_int),
        DataType::Float => primitive::<arrow::Float32Type>(values, |v| v.as_double() as f32),
        DataType::Double => primitive::<arrow::Float64Type>(values, Value::as_double),
        DataType::Decimal(precision, scale) => {
            let digits: PrimitiveArray<arrow::Decimal128Type> = each(values, Value::as_digits);
            Arc::new(digits.with_precision_and_scale(*precision, *scale as i8)?)
        }
        DataType::String => Arc::new(each::<_, StringArray>(values, Value::as_str)),
        DataType::Bytes => Arc::new(each::<_, BinaryArray>(values, Value::as_bytes)),
        DataType::Date => primitive::<arrow::Date32Type>(values, |v| v.as_int() as i32),
        DataType::Time(_) => {
            primitive::<arrow::Time64NanosecondType>(values, |v| v.as_int() * 1_000_000)
        }
        DataType::Timestamp(precision) | DataType::TimestampLtz(precision) => {
            let zone = matches!(data_type, DataType::TimestampLtz(_)).then_some(ZONE);
            match precision {
                ..=6 => timestamps::<arrow::TimestampMicrosecondType>(values, 1000, zone)?,
                _ => timestamps::<arrow::TimestampNanosecondType>(values, 1, zone)?,
            }
        }
        DataType::IntervalMonths => {
            primitive::<arrow::IntervalYearMonthType>(values, |v| v.as_int() as i32)
        }
        DataType::IntervalMillis => {
            primitive::<arrow::DurationMillisecondType>(values, Value::as_int)
        }
        DataType::Array(element) => {
            let lists = values.iter().map(|value| value.as_list());
            let items = array(element, &lists.clone().flatten().collect::<Vec<_>>())?;
            let offsets = OffsetBuffer::from_lengths(lists.map(<[_]>::len));
            Arc::new(ListArray::try_new(
                field("item", &items, true),
                offsets,
                items,
                nulls(values),
            )?)
        }
        DataType::Map(key, value) => map(key, value, values)?,
        DataType::Multiset(element) => map(element, &DataType::Int, values)?,
        DataType::Row(members) => {
            let (mut fields, mut arrays) = (Vec::new(), Vec::new());
            for (index, member) in members.iter().enumerate() {
                let column = values
                    .iter()
                    .map(|row| row.as_list().get(index).unwrap_or(&Value::Null));
                let array = array(&member.data_type, &column.collect::<Vec<_>>())?;
                fields.push(field(&member.name, &array, true));
                arrays.push(array);
            }
            Arc::new(StructArray::try_new_with_length(
                fields.into(),
                arrays,
                nulls(values),
                values.len(),
            )?)
        }
    })
}

fn timestamps<T: arrow::ArrowTimestampType>(
    values: &[&Value],
    unit_nanos: i128,
    zone: Option<&str>,
) -> Result<ArrayRef> {
    let units = values.iter().map(|value| {
        let time = value.as_timestamp();
        i64::try_from(
            (i128::from(time.millis) * 1_000_000 + i128::from(time.nanos)).div_euclid(unit_nanos),
        )
        .map_err(|_| {
            Error::new(
                code::DATA,
                format!(
                    "the timestamp {} ms after 1970 is out of range for its precision",
                    time.millis
                ),
            )
        })
    });
    let units: Vec<_> = units.collect::<Result<_>>()?;
    Ok(Arc::new(
        PrimitiveArray::<T>::new(units.into(), nulls(values)).with_timezone_opt(zone),
    ))
}

fn map(key_type: &DataType, item_type: &DataType, values: &[&Value]) -> Result<ArrayRef> {
    let maps = values.iter().map(|value| value.as_map());
    let (keys, items): (Vec<_>, Vec<_>) = maps
        .clone()
        .flatten()
        .map(|(key, item)| (key, item))
        .unzip();
    let (keys, items) = (array(key_type, &keys)?, array(item_type, &items)?);
    let fields = [field("key", &keys, false), field("value", &items, true)];
    let entries = StructArray::try_new(fields.clone().into(), vec![keys, items], None)?;
    let entry = Arc::new(arrow::Field::new_struct("entries", fields, false));
    let offsets = OffsetBuffer::from_lengths(maps.map(<[_]>::len));
    Ok(Arc::new(MapArray::try_new(
        entry,
        offsets,
        entries,
        nulls(values),
        false,
    )?))
}
