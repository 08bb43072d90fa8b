//! Splits rows into columns with definition and repetition levels, and writes those.

use std::io::{BufRead, Write};

use flow_model::{Timestamp, Value, codec};
use parquet::basic::{ConvertedType, TimeUnit};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{DataType, Int96};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;

use super::schema::leaf_count;
use super::{JULIAN_EPOCH, MILLISECOND_NS, Parquet, Result, nanoseconds};

const DAMAGED: &str = "a stored row is damaged";
/// About so many values are decoded at a time.
const BATCH_LEVELS: usize = 1024;

/// A column of the row group that is being built.
#[derive(Clone, Default)]
struct Column {
    /// Those that are not NULL, encoded, which takes a fraction of the memory.
    values: Vec<u8>,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
}

#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
    /// The number of collections around the value.
    depth: i16,
}

impl Parquet {
    /// Writes a file with the records that the format's encoder has made.
    pub fn write_file(
        &self,
        records: &mut dyn BufRead,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let mut file =
            SerializedFileWriter::new(out, self.schema.clone(), self.properties.clone())?;
        while !records.fill_buf()?.is_empty() {
            let mut group = file.next_row_group()?;
            for column in self.next_row_group(records)? {
                let mut writer = group.next_column()?.ok_or("a column is missing")?;
                self.write_column(&column, writer.untyped())?;
                writer.close()?;
            }
            group.close()?;
        }
        file.close()?;
        Ok(())
    }

    /// Finds what no file can hold. Once its row is committed, it would be too late.
    pub(super) fn check(&self, value: &Value) -> Result<()> {
        match value {
            Value::Timestamp(time) if self.unit.is_some() => {
                let count = self.count(*time).map(drop);
                Ok(count.ok_or("the timestamp is out of the range of its unit")?)
            }
            Value::List(items) => items.iter().try_for_each(|item| self.check(item)),
            Value::Map(entries) => entries.iter().try_for_each(|(key, value)| match key {
                Value::Null => Err("Parquet cannot store NULL as the key of a map".into()),
                _ => self.check(key).and(self.check(value)),
            }),
            _ => Ok(()),
        }
    }

    fn next_row_group(&self, records: &mut dyn BufRead) -> Result<Vec<Column>> {
        let mut columns = vec![Column::default(); leaf_count(&self.schema)];
        let (mut record, mut values, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < self.row_group_bytes && !records.fill_buf()?.is_empty() {
            let mut length = [0; size_of::<u32>()];
            records.read_exact(&mut length)?;
            record.resize(u32::from_le_bytes(length) as usize, 0);
            records.read_exact(&mut record)?;

            values.clear();
            codec::take_all(&record, &mut values).ok_or(DAMAGED)?;
            split_members(&self.schema, &values, Levels::default(), &mut columns);
            bytes += record.len() + columns.len() * size_of::<[i16; 2]>();
        }
        Ok(columns)
    }

    fn write_column(&self, column: &Column, writer: &mut ColumnWriter<'_>) -> Result<()> {
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => column.write(writer, |it| Some(it.is_true())),
            ColumnWriter::Int32ColumnWriter(writer) => {
                column.write(writer, |it| it.as_int().try_into().ok())
            }
            ColumnWriter::Int64ColumnWriter(writer) => column.write(writer, |it| match it {
                Value::Timestamp(time) => self.count(time),
                _ => Some(it.as_int()),
            }),
            ColumnWriter::Int96ColumnWriter(writer) => column.write(writer, |it| {
                Some(int96(self.zone.to_instant(it.as_timestamp())))
            }),
            ColumnWriter::FloatColumnWriter(writer) => {
                column.write(writer, |it| Some(it.as_double() as f32))
            }
            ColumnWriter::DoubleColumnWriter(writer) => {
                column.write(writer, |it| Some(it.as_double()))
            }
            ColumnWriter::ByteArrayColumnWriter(writer) => {
                column.write(writer, |it| Some(it.as_bytes().into()))
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let unused = size_of::<i128>() - writer.get_descriptor().type_length() as usize;
                column.write(writer, |it| {
                    Some(it.as_digits().to_be_bytes()[unused..].to_vec().into())
                })
            }
        }
    }

    /// A timestamp as an INT64.
    fn count(&self, time: Timestamp) -> Option<i64> {
        let Timestamp { millis, nanos } = self.zone.to_instant(time);
        let unit_ns = nanoseconds(self.unit.unwrap_or(TimeUnit::MICROS));
        millis
            .checked_mul(MILLISECOND_NS / unit_ns)?
            .checked_add(i64::from(nanos) / unit_ns)
    }
}

fn int96(time: Timestamp) -> Int96 {
    let nanos = time.time_of_day() * MILLISECOND_NS + i64::from(time.nanos);
    let mut value = Int96::new();
    value.set_data(
        nanos as u32,
        (nanos >> 32) as u32,
        (time.days() + JULIAN_EPOCH) as u32,
    );
    value
}

fn split_members<'a>(
    group: &Type,
    values: impl IntoIterator<Item = &'a Value>,
    levels: Levels,
    mut columns: &mut [Column],
) {
    for (field, value) in group.get_fields().iter().zip(values) {
        let (own, rest) = columns.split_at_mut(leaf_count(field));
        split(field, value, levels, own);
        columns = rest;
    }
}

/// Adds a value to the columns of its field.
fn split(node: &Type, value: &Value, mut levels: Levels, columns: &mut [Column]) {
    levels.definition += i16::from(node.is_optional() && !value.is_null());
    let of_item = |at: usize| Levels {
        definition: levels.definition + 1,
        repetition: if at == 0 {
            levels.repetition
        } else {
            levels.depth + 1
        },
        depth: levels.depth + 1,
    };

    match value {
        Value::List(members) if node.get_basic_info().converted_type() != ConvertedType::LIST => {
            split_members(node, members.iter(), levels, columns);
        }
        Value::List(items) if !items.is_empty() => {
            for (at, item) in items.iter().enumerate() {
                split_members(&node.get_fields()[0], [item], of_item(at), columns);
            }
        }
        Value::Map(entries) if !entries.is_empty() => {
            for (at, (key, value)) in entries.iter().enumerate() {
                split_members(&node.get_fields()[0], [key, value], of_item(at), columns);
            }
        }
        Value::Null | Value::List(_) | Value::Map(_) => {
            columns.iter_mut().for_each(|column| column.push(levels))
        }
        _ => {
            columns[0].push(levels);
            codec::put(&mut columns[0].values, value);
        }
    }
}

impl Column {
    fn push(&mut self, levels: Levels) {
        self.definitions.push(levels.definition);
        self.repetitions.push(levels.repetition);
    }

    fn write<T: DataType>(
        &self,
        writer: &mut ColumnWriterImpl<'_, T>,
        convert: impl Fn(Value) -> Option<T::T>,
    ) -> Result<()> {
        let defined = writer.get_descriptor().max_def_level();
        let (mut encoded, mut values, mut start) = (&self.values[..], Vec::new(), 0);
        while start < self.definitions.len() {
            // A batch ends with a row.
            let mut later = start + BATCH_LEVELS..self.repetitions.len();
            let end = later
                .find(|at| self.repetitions[*at] == 0)
                .unwrap_or(later.end);
            let (definitions, repetitions) =
                (&self.definitions[start..end], &self.repetitions[start..end]);
            start = end;

            values.clear();
            for _ in definitions.iter().filter(|level| **level == defined) {
                values.push(
                    codec::take(&mut encoded)
                        .and_then(&convert)
                        .ok_or(DAMAGED)?,
                );
            }
            writer.write_batch(&values, Some(definitions), Some(repetitions))?;
        }
        Ok(())
    }
}
