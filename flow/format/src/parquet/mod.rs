//! Parquet files with Flink's types and options.
//!
//! A file has columns and no records. Where the other formats pass records, as between an encoder
//! and a file that is not complete yet, this one passes rows in the encoding of job state, each
//! behind its length.

mod leaf;
mod read;
mod schema;
#[cfg(test)]
mod tests;
mod write;

use flow_model::{DataType, Field, Kind, Options, Row, Value, Zone, codec};
use parquet::basic::{Compression, TimeUnit, Type as Physical};
use parquet::file::properties::{WriterProperties, WriterPropertiesPtr};
use parquet::schema::types::{SchemaDescriptor, TypePtr};

pub use read::ParquetFile;

use crate::{Decode, Encode, RecordError};

/// The Julian day of 1970-01-01, from which an INT96 counts.
const JULIAN_EPOCH: i64 = 2_440_588;
const MILLISECOND_NS: i64 = 1_000_000;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The format, bound to its options and columns.
#[derive(Debug, Clone)]
pub struct Parquet {
    fields: Vec<Field>,
    schema: TypePtr,
    properties: WriterPropertiesPtr,
    /// Files hold timestamps as the instants that they are in this zone.
    zone: Zone,
    /// The unit of the timestamps that are written; `None` for INT96.
    unit: Option<TimeUnit>,
    row_group_bytes: usize,
}

impl Parquet {
    pub(crate) fn new(options: &Options, fields: &[Field], machine_zone: Zone) -> Result<Self> {
        /// A row group is built in memory.
        const ROW_GROUP_BYTES_MAX: usize = 16 << 20;

        let size = |key: &str, default: usize| match options.get(key).map(str::parse) {
            None => Ok(default),
            Some(Ok(bytes @ 1..)) => Ok(bytes),
            Some(_) => Err(format!("option '{key}' must be a positive number")),
        };
        let codecs = ["snappy", "uncompressed", "gzip", "zstd", "lz4", "lz4_raw"];
        let compression = match options.choice("parquet.compression", &codecs)? {
            "snappy" => Compression::SNAPPY,
            "gzip" => Compression::GZIP(Default::default()),
            "zstd" => Compression::ZSTD(Default::default()),
            "lz4" => Compression::LZ4,
            "lz4_raw" => Compression::LZ4_RAW,
            _ => Compression::UNCOMPRESSED,
        };
        let mut properties = WriterProperties::builder()
            .set_compression(compression)
            .set_dictionary_enabled(options.flag("parquet.enable.dictionary", true)?)
            .set_data_page_size_limit(size("parquet.page.size", 1 << 20)?)
            .set_dictionary_page_size_limit(size("parquet.dictionary.page.size", 1 << 20)?);
        for tuning in [
            "batch-size",
            "writer.version",
            "writer.max-padding",
            "validation",
        ] {
            options.get(&format!("parquet.{tuning}"));
        }

        let unit = match options.choice(
            "parquet.timestamp.time.unit",
            &["micros", "millis", "nanos"],
        )? {
            "micros" => TimeUnit::MICROS,
            "millis" => TimeUnit::MILLIS,
            _ => TimeUnit::NANOS,
        };
        let unit = options
            .flag("parquet.write.int64.timestamp", false)?
            .then_some(unit);
        let schema = schema::of_table(fields, unit)?;
        // Flink cannot read a short decimal from a dictionary, and timestamps seldom repeat.
        for column in SchemaDescriptor::new(schema.clone()).columns() {
            if matches!(
                column.physical_type(),
                Physical::FIXED_LEN_BYTE_ARRAY | Physical::INT96
            ) {
                properties = properties.set_column_dictionary_enabled(column.path().clone(), false);
            }
        }

        let is_utc = options.flag("parquet.utc-timezone", false)?;
        Ok(Self {
            fields: fields.to_vec(),
            schema,
            properties: properties.build().into(),
            zone: if is_utc { Zone::UTC } else { machine_zone },
            unit,
            row_group_bytes: size("parquet.block.size", usize::MAX)?.min(ROW_GROUP_BYTES_MAX),
        })
    }

    /// The names and types of its columns. Records can be exchanged where these are equal.
    pub fn columns(&self) -> String {
        DataType::Row(self.fields[..].into()).to_string()
    }
}

fn nanoseconds(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::MILLIS => MILLISECOND_NS,
        TimeUnit::MICROS => 1000,
        TimeUnit::NANOS => 1,
    }
}

fn append_record(values: &[Value], out: &mut Vec<u8>) {
    let start = out.len() + size_of::<u32>();
    out.resize(start, 0);
    codec::put_all(out, values);
    let length = (out.len() - start) as u32;
    out[start - size_of::<u32>()..start].copy_from_slice(&length.to_le_bytes());
}

impl Encode for Parquet {
    fn encode(
        &self,
        _: Kind,
        values: &[Value],
        out: &mut Vec<u8>,
    ) -> std::result::Result<(), RecordError> {
        for (value, field) in values.iter().zip(&self.fields) {
            self.check(value)
                .map_err(|cause| RecordError::new(cause).within(&field.name))?;
        }
        append_record(values, out);
        Ok(())
    }
}

impl Decode for Parquet {
    fn decode(&self, record: &[u8], rows: &mut Vec<Row>) -> std::result::Result<(), RecordError> {
        let values = record.get(size_of::<u32>()..).and_then(codec::from_bytes);
        rows.push(Row::insert(
            values.ok_or_else(|| RecordError::new("the row is damaged"))?,
        ));
        Ok(())
    }
}
