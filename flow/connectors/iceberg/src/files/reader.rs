//! Reads all rows of a Parquet file in their order, as table rows. Columns are found by field id.

use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use arrow_array::{Array, ArrowPrimitiveType, StructArray};
use flow_connector_api::{Error, Result};
use flow_model::Value;
use futures::TryStreamExt;
use iceberg::arrow::ArrowFileReader;
use iceberg::io::{FileIO, FileMetadata};
use iceberg::spec::{NestedFieldRef, PrimitiveType, Type};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::ParquetRecordBatchStream;
use parquet::arrow::{PARQUET_FIELD_ID_META_KEY, ParquetRecordBatchStreamBuilder, ProjectionMask};
use parquet::errors::ParquetError;

use super::partition::{Constants, Partition, value_of};
use crate::catalog::Table;
use crate::schema::from_micros;
use crate::storage::failure;

const BATCH_ROWS_MAX: i64 = 1024;
/// Large rows are read in smaller batches of about this size.
const BATCH_BYTES: i64 = 1 << 20;

/// A file that is being read. It holds the compressed columns of one row group in memory.
pub(crate) struct RowReader {
    path: String,
    fields: Vec<NestedFieldRef>,
    constants: Constants,
    batches: ParquetRecordBatchStream<ArrowFileReader>,
}

fn unreadable(path: &str, error: &ParquetError) -> Error {
    let message = format!("cannot read {path}: {error}");
    match error {
        ParquetError::External(_) => Error::Unavailable(message),
        _ => Error::Failed(message),
    }
}

impl RowReader {
    pub(crate) async fn open(
        io: &FileIO,
        path: &str,
        size: u64,
        fields: &[NestedFieldRef],
    ) -> Result<Self> {
        let input = io.new_input(path).map_err(failure)?;
        let input = ArrowFileReader::new(
            FileMetadata { size },
            input.reader().await.map_err(failure)?,
        );
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let file = ParquetRecordBatchStreamBuilder::new_with_options(input, options).await;
        let file = file.map_err(|error| unreadable(path, &error))?;

        let mut roots = Vec::new();
        for (at, root) in file
            .parquet_schema()
            .root_schema()
            .get_fields()
            .iter()
            .enumerate()
        {
            let root = root.get_basic_info();
            if !root.has_id() {
                return Err(
                    format!("{path} has no field ids; rewrite it with another engine").into(),
                );
            }
            roots.extend(
                fields
                    .iter()
                    .any(|field| field.id == root.id())
                    .then_some(at),
            );
        }
        let mask = ProjectionMask::roots(file.parquet_schema(), roots);

        let groups = file.metadata().row_groups().iter();
        let row_bytes = groups
            .map(|it| it.total_byte_size() / it.num_rows().max(1))
            .fold(1, i64::max);
        let rows = (BATCH_BYTES / row_bytes).clamp(1, BATCH_ROWS_MAX) as usize;
        let batches = file.with_projection(mask).with_batch_size(rows).build();
        Ok(Self {
            path: path.to_owned(),
            fields: fields.to_vec(),
            constants: Constants::new(),
            batches: batches.map_err(|error| unreadable(path, &error))?,
        })
    }

    /// Opens a data file. The columns that it lacks come from its partition, if that has them.
    pub(crate) async fn of_data(
        table: &Table,
        path: &str,
        size: u64,
        partition: Option<&Partition>,
        fields: &[NestedFieldRef],
    ) -> Result<Self> {
        let mut reader = Self::open(&table.io, path, size, fields).await?;
        reader.constants = partition
            .map(|it| it.constants(&table.metadata))
            .unwrap_or_default();
        Ok(reader)
    }

    /// The next rows, or none at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Vec<Value>>>> {
        let batch = self.batches.try_next().await;
        let Some(batch) = batch.map_err(|error| unreadable(&self.path, &error))? else {
            return Ok(None);
        };
        let rows = rows(&batch.into(), &self.fields, &self.constants);
        let mismatch = || format!("the columns of {} do not have the table's types", self.path);
        Ok(Some(rows.ok_or_else(mismatch)?))
    }
}

/// Converts an array of structs to rows. Like the functions below, it returns `None` if the array
/// has another type.
fn rows(
    array: &StructArray,
    fields: &[NestedFieldRef],
    constants: &Constants,
) -> Option<Vec<Vec<Value>>> {
    let mut rows = Vec::from_iter((0..array.len()).map(|_| Vec::with_capacity(fields.len())));
    for field in fields {
        let id = field.id.to_string();
        let mut ids = array
            .fields()
            .iter()
            .map(|it| it.metadata().get(PARQUET_FIELD_ID_META_KEY));
        let column = match ids.position(|it| it == Some(&id)) {
            Some(at) => values(array.column(at), &field.field_type, constants)?,
            None if let Some((_, constant)) = constants.iter().find(|it| it.0 == field.id) => {
                vec![value_of(constant, field.field_type.as_primitive_type()?)?; array.len()]
            }
            None if field.required => return None,
            None => vec![Value::Null; array.len()],
        };
        rows.iter_mut()
            .zip(column)
            .for_each(|(row, value)| row.push(value));
    }
    Some(rows)
}

fn values(array: &dyn Array, column: &Type, constants: &Constants) -> Option<Vec<Value>> {
    let range = |ends: &[i32]| ends[0] as usize..ends[1] as usize;
    let mut all: Vec<_> = match column {
        Type::Primitive(primitive) => return primitives(array, primitive),
        Type::Struct(members) => {
            let rows = rows(array.as_struct_opt()?, members.fields(), constants)?;
            rows.into_iter()
                .map(|row| Value::List(row.into()))
                .collect()
        }
        Type::List(list) => {
            let array = array.as_list_opt::<i32>()?;
            let items = values(array.values(), &list.element_field.field_type, constants)?;
            let ranges = array.value_offsets().windows(2).map(range);
            ranges
                .map(|range| Value::List(items[range].into()))
                .collect()
        }
        Type::Map(map) => {
            let array = array.as_map_opt()?;
            let keys = values(array.keys(), &map.key_field.field_type, constants)?.into_iter();
            let entries = Vec::from_iter(keys.zip(values(
                array.values(),
                &map.value_field.field_type,
                constants,
            )?));
            let ranges = array.value_offsets().windows(2).map(range);
            ranges
                .map(|range| Value::Map(entries[range].into()))
                .collect()
        }
        _ => return None,
    };

    for (value, is_valid) in all.iter_mut().zip(array.nulls().into_iter().flatten()) {
        if !is_valid {
            *value = Value::Null;
        }
    }
    Some(all)
}

fn primitives(array: &dyn Array, column: &PrimitiveType) -> Option<Vec<Value>> {
    use PrimitiveType as P;

    let bytes = |bytes: &[u8]| Value::Bytes(bytes.into());
    let integers = || numbers::<Int32Type>(array, |number| Value::Int(number.into()));
    let floats = || numbers::<Float32Type>(array, |number| Value::Double(number.into()));
    match column {
        P::Boolean => Some(each(array.as_boolean_opt()?, Value::Bool)),
        P::Int => integers(),
        P::Long => numbers::<Int64Type>(array, Value::Int).or_else(integers),
        P::Float => floats(),
        P::Double => numbers::<Float64Type>(array, Value::Double).or_else(floats),
        P::Decimal { .. } => numbers::<Decimal128Type>(array, Value::Decimal),
        P::Date => numbers::<Date32Type>(array, |days| Value::Int(days.into())),
        P::Time => numbers::<Time64MicrosecondType>(array, from_micros),
        P::Timestamp | P::Timestamptz => numbers::<TimestampMicrosecondType>(array, from_micros),
        P::String => Some(each(array.as_string_opt::<i32>()?, Value::string)),
        P::Binary => Some(each(array.as_binary_opt::<i32>()?, bytes)),
        P::Uuid | P::Fixed(_) => Some(each(array.as_fixed_size_binary_opt()?, bytes)),
        P::TimestampNs | P::TimestamptzNs => None,
    }
}

fn numbers<T: ArrowPrimitiveType>(
    array: &dyn Array,
    convert: impl Fn(T::Native) -> Value,
) -> Option<Vec<Value>> {
    Some(each(array.as_primitive_opt::<T>()?, convert))
}

fn each<T>(items: impl IntoIterator<Item = Option<T>>, convert: impl Fn(T) -> Value) -> Vec<Value> {
    items
        .into_iter()
        .map(|item| item.map_or(Value::Null, &convert))
        .collect()
}
