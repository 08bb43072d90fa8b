//! Writes the rows of one partition to Parquet files, one row group at a time.

use std::collections::HashMap;

use flow_connector_api::{Error, Result};
use flow_format::columnar::RowGroup;
use flow_model::Value;
use iceberg::io::{FileIO, FileWrite};
use iceberg::spec::{
    DataContentType, DataFile, DataFileBuilder, DataFileFormat, NestedFieldRef, PrimitiveType,
};
use parquet::basic::Compression;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::TypePtr;

use super::bounds::Bounds;
use super::chunk::ChunkEncoder;
use super::column::Column;
use super::metrics::{COLUMNS_MAX, Metrics, Mode};
use super::packed::pack;
use super::parquet_schema::message;
use super::{FileNames, Partition};
use crate::storage::failure;

/// A file that is stored, but in no manifest yet.
pub(crate) struct WrittenFile {
    pub(crate) spec_id: i32,
    pub(crate) file: DataFile,
}

/// Where and how the files of a table are written.
pub(crate) struct Destination {
    pub(crate) io: FileIO,
    pub(crate) names: FileNames,
    pub(crate) compression: Compression,
    pub(crate) metrics: Metrics,
    /// The size of a row group before it is encoded.
    pub(crate) row_group_bytes: usize,
    pub(crate) file_bytes: usize,
}

/// Starts a new file whenever one is large enough.
pub(crate) struct RollingWriter<'a> {
    destination: &'a Destination,
    fields: &'a [NestedFieldRef],
    partition: Partition,
    content: DataContentType,

    columns: Vec<Column>,
    /// The latest row of [`Self::push`].
    packed: Vec<u8>,
    /// The encoding state, from the first row on.
    format: Option<Format>,
    open: Option<OpenFile>,
    written: Vec<WrittenFile>,
}

/// The schema and the encoder of all files, with the rows of the next row group.
struct Format {
    schema: TypePtr,
    chunks: ChunkEncoder,
    rows: RowGroup,
}

impl Format {
    fn new(fields: &[NestedFieldRef], compression: Compression) -> Result<Self> {
        let schema = message(fields).map_err(unwritable)?;
        Ok(Self {
            chunks: ChunkEncoder::new(compression).map_err(unwritable)?,
            rows: RowGroup::new(&schema),
            schema,
        })
    }
}

/// The Parquet file that is being written.
struct OpenFile {
    path: String,
    output: Box<dyn FileWrite>,
    encoder: SerializedFileWriter<Vec<u8>>,
}

impl<'a> RollingWriter<'a> {
    pub(crate) fn new(
        destination: &'a Destination,
        fields: &'a [NestedFieldRef],
        partition: &Partition,
        content: DataContentType,
    ) -> Self {
        let mut columns = Vec::new();
        for field in fields {
            Column::collect(field, &mut columns);
        }
        Self {
            destination,
            fields,
            partition: partition.clone(),
            content,

            columns,
            packed: Vec::new(),
            format: None,
            open: None,
            written: Vec::new(),
        }
    }

    /// Uses the writer again after [`Self::finish`], which is much cheaper than a new one.
    pub(crate) fn set_partition(&mut self, partition: Partition) {
        assert!(self.open.is_none(), "a file has one partition");
        self.partition = partition;
    }

    /// The row must conform to the fields.
    pub(crate) async fn push(&mut self, row: &[Value]) -> Result<()> {
        let mut packed = std::mem::take(&mut self.packed);
        packed.clear();
        pack(&mut packed, row);
        self.push_packed(&packed).await?;
        self.packed = packed;
        Ok(())
    }

    /// Adds any number of rows from [`pack`], which must conform to the fields.
    pub(crate) async fn push_packed(&mut self, mut rows: &[u8]) -> Result<()> {
        while !rows.is_empty() {
            let format = match &mut self.format {
                Some(format) => format,
                none => none.insert(Format::new(self.fields, self.destination.compression)?),
            };
            format
                .rows
                .push(&mut rows)
                .ok_or("a row does not fit the columns of the table")?;
            if format.rows.buffered_bytes() >= self.destination.row_group_bytes {
                Box::pin(self.write_row_group()).await?;
            }
        }
        Ok(())
    }

    async fn write_row_group(&mut self) -> Result<()> {
        let Some(format) = self
            .format
            .as_mut()
            .filter(|it| it.rows.buffered_bytes() > 0)
        else {
            return Ok(());
        };
        let file = match &mut self.open {
            Some(file) => file,
            none => none.insert(OpenFile::create(self.destination, format.schema.clone()).await?),
        };
        file.encode_row_group(&mut self.columns, format)
            .map_err(unwritable)?;
        file.upload().await?;
        if file.encoder.bytes_written() >= self.destination.file_bytes {
            self.close_file().await?;
        }
        Ok(())
    }

    pub(crate) async fn finish(&mut self) -> Result<Vec<WrittenFile>> {
        self.write_row_group().await?;
        self.close_file().await?;
        Ok(std::mem::take(&mut self.written))
    }

    async fn close_file(&mut self) -> Result<()> {
        let Some(mut open) = self.open.take() else {
            return Ok(());
        };
        let footer = open.encoder.finish().map_err(unwritable)?;
        open.upload().await?;
        open.output.close().await.map_err(failure)?;

        let Partition { spec_id, values } = self.partition.clone();
        let mut file = open.describe(
            &footer,
            &self.columns,
            self.content,
            &self.destination.metrics,
        );
        for column in &mut self.columns {
            column.bounds = Bounds::default();
        }
        let file = file
            .partition_spec_id(spec_id)
            .partition(values)
            .build()
            .map_err(unwritable)?;
        self.written.push(WrittenFile { spec_id, file });
        Ok(())
    }
}

impl OpenFile {
    async fn create(destination: &Destination, schema: TypePtr) -> Result<Self> {
        let encoder = SerializedFileWriter::new(Vec::new(), schema, Default::default());
        let path = destination.names.data_file();
        let output = destination.io.new_output(&path).map_err(failure)?;
        Ok(Self {
            path,
            output: output.writer().await.map_err(failure)?,
            encoder: encoder.map_err(unwritable)?,
        })
    }

    fn encode_row_group(
        &mut self,
        columns: &mut [Column],
        format: &mut Format,
    ) -> parquet::errors::Result<()> {
        let descriptors = self.encoder.schema_descr().columns().to_vec();
        let mut group = self.encoder.next_row_group()?;
        let buffers = format.rows.columns().iter_mut();
        for ((buffer, column), descriptor) in buffers.zip(columns).zip(&descriptors) {
            let (pages, chunk) = format.chunks.encode(buffer, column, descriptor)?;
            group.append_column(&pages, chunk)?;
        }
        group.close().map(drop)
    }

    async fn upload(&mut self) -> Result<()> {
        let encoded = std::mem::take(self.encoder.inner_mut());
        self.output.write(encoded.into()).await.map_err(failure)
    }

    fn describe(
        &self,
        footer: &ParquetMetaData,
        columns: &[Column],
        content: DataContentType,
        metrics: &Metrics,
    ) -> DataFileBuilder {
        let rows = footer.file_metadata().num_rows() as u64;
        let count = columns.len().min(COLUMNS_MAX);
        let mut nans = HashMap::new();
        let [mut values, mut nulls] = [(); 2].map(|()| HashMap::with_capacity(count));
        let [mut lower, mut upper] = [(); 2].map(|()| HashMap::with_capacity(count));
        let columns = columns
            .iter()
            .zip(footer.file_metadata().schema_descr().columns());
        let single = columns.filter(|(_, descriptor)| descriptor.max_rep_level() == 0);
        for (index, (column, _)) in single.enumerate() {
            let Column {
                id,
                primitive,
                bounds,
                ..
            } = column;
            let mode = match content {
                DataContentType::Data => metrics.mode(*id, index),
                // Readers match deletes to data files by whole paths.
                _ => Mode::FULL,
            };
            if matches!(mode, Mode::None) {
                continue;
            }
            values.insert(*id, rows);
            nulls.insert(*id, bounds.nulls);
            if matches!(primitive, PrimitiveType::Float | PrimitiveType::Double) {
                nans.insert(*id, bounds.nans);
            }
            if let Mode::Bounds(length) = mode
                && let Some((least, greatest)) = bounds
                    .lower(primitive, length)
                    .zip(bounds.upper(primitive, length))
            {
                lower.insert(*id, least);
                upper.insert(*id, greatest);
            }
        }

        let mut file = DataFileBuilder::default();
        file.content(content)
            .file_path(self.path.clone())
            .file_format(DataFileFormat::Parquet)
            .record_count(rows)
            .file_size_in_bytes(self.encoder.bytes_written() as u64)
            .split_offsets(
                footer
                    .row_groups()
                    .iter()
                    .map(|group| group.file_offset())
                    .collect(),
            )
            .value_counts(values)
            .null_value_counts(nulls)
            .nan_value_counts(nans)
            .lower_bounds(lower)
            .upper_bounds(upper);
        file
    }
}

fn unwritable(cause: impl std::fmt::Display) -> Error {
    Error::Failed(format!("cannot encode a Parquet file: {cause}"))
}
