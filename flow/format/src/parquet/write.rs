//! Writes a file from encoded rows, with timestamps in the forms that Flink writes.

use std::io::{BufRead, Write};

use flow_model::{Timestamp, Value, codec};
use parquet::basic::TimeUnit;
use parquet::file::writer::SerializedFileWriter;

use super::{JULIAN_EPOCH, MILLISECOND_NS, Parquet, Result, nanoseconds};
use crate::columnar::RowGroup;
use crate::columnar::packed::{put_bytes, put_group, put_value};

const DAMAGED: &str = "a stored row is damaged";

impl Parquet {
    /// Writes a file with the records that the format's encoder has made.
    pub fn write_file(
        &self,
        records: &mut dyn BufRead,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let mut file =
            SerializedFileWriter::new(out, self.schema.clone(), self.properties.clone())?;
        let mut rows = RowGroup::new(&self.schema);
        while !records.fill_buf()?.is_empty() {
            self.fill(&mut rows, records)?;
            let mut group = file.next_row_group()?;
            for column in rows.columns() {
                column.write_to(&mut group)?;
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

    /// Moves records to `rows` until they make a row group.
    fn fill(&self, rows: &mut RowGroup, records: &mut dyn BufRead) -> Result<()> {
        let (mut record, mut values, mut packed) = (Vec::new(), Vec::new(), Vec::new());
        while rows.buffered_bytes() < self.row_group_bytes && !records.fill_buf()?.is_empty() {
            let mut length = [0; size_of::<u32>()];
            records.read_exact(&mut length)?;
            record.resize(u32::from_le_bytes(length) as usize, 0);
            records.read_exact(&mut record)?;

            values.clear();
            codec::take_all(&record, &mut values).ok_or(DAMAGED)?;
            packed.clear();
            self.pack_all(&mut packed, &values).ok_or(DAMAGED)?;
            rows.push(&mut &packed[..]).ok_or(DAMAGED)?;
        }
        Ok(())
    }

    fn pack_all(&self, out: &mut Vec<u8>, values: &[Value]) -> Option<()> {
        put_group(out, values.len());
        values.iter().try_for_each(|value| self.pack(out, value))
    }

    /// Packs a value, with its timestamps in the file's zone and unit.
    fn pack(&self, out: &mut Vec<u8>, value: &Value) -> Option<()> {
        match value {
            Value::Timestamp(time) if self.unit.is_some() => {
                put_value(out, &Value::Int(self.count(*time)?))
            }
            Value::Timestamp(time) => {
                put_bytes(out, int96(self.zone.to_instant(*time)).as_flattened())
            }
            Value::List(items) => self.pack_all(out, items)?,
            Value::Map(entries) => {
                put_group(out, 2 * entries.len());
                for (key, value) in entries.iter() {
                    self.pack(out, key)?;
                    self.pack(out, value)?;
                }
            }
            _ => put_value(out, value),
        }
        Some(())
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

/// Returns the three little-endian words of an INT96: the nanoseconds of the day, and the Julian day.
fn int96(time: Timestamp) -> [[u8; 4]; 3] {
    let nanos = time.time_of_day() * MILLISECOND_NS + i64::from(time.nanos);
    [nanos, nanos >> 32, time.days() + JULIAN_EPOCH].map(|word| (word as u32).to_le_bytes())
}
