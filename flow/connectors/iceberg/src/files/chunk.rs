//! Encodes the columns of a row group, and keeps what is costly to set up for each.
//!
//! The library would create two Zstandard contexts for each chunk, which takes longer than
//! compressing a small one. So it writes plain pages, and they are compressed here.

use bytes::Bytes;
use flow_format::columnar;
use parquet::basic::Compression;
use parquet::column::page::{CompressedPage, Page, PageWriteSpec, PageWriter};
use parquet::column::writer::{ColumnCloseResult, get_column_writer};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesPtr};
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use zstd::bulk::Compressor;

use super::column::{Column, Summary, Values};

/// A column with more distinct values is cheaper to write without a dictionary.
const DICTIONARY_BYTES_MAX: usize = 128 << 10;

/// Encodes column chunks, and reuses one compressor for all of them.
pub(super) struct ChunkEncoder {
    compression: Compression,
    zstd: Option<Compressor<'static>>,
    /// By whether the library builds a dictionary, and whether it collects statistics.
    properties: [[WriterPropertiesPtr; 2]; 2],
}

impl ChunkEncoder {
    pub(super) fn new(compression: Compression) -> Result<Self> {
        let (zstd, by_library) = match compression {
            Compression::ZSTD(level) => (
                Some(Compressor::new(level.compression_level())?),
                Compression::UNCOMPRESSED,
            ),
            other => (None, other),
        };
        let properties = [false, true].map(|has_dictionary| {
            [EnabledStatistics::None, EnabledStatistics::Chunk].map(|statistics| {
                WriterProperties::builder()
                    .set_compression(by_library)
                    .set_dictionary_enabled(has_dictionary)
                    .set_dictionary_page_size_limit(DICTIONARY_BYTES_MAX)
                    .set_statistics_enabled(statistics)
                    .build()
                    .into()
            })
        });
        Ok(Self {
            compression,
            zstd,
            properties,
        })
    }

    /// Takes the column's values. Returns their pages, and what the footer says about those.
    pub(super) fn encode(
        &mut self,
        buffer: &mut columnar::Column,
        column: &mut Column,
        descriptor: &ColumnDescPtr,
    ) -> Result<(Bytes, ColumnCloseResult)> {
        let values = Values::of(buffer, &column.primitive);
        let summary = values.summarize(descriptor, &mut column.bounds);
        let properties = &self.properties[usize::from(values.wants_dictionary())];
        let properties = &properties[usize::from(matches!(summary, Summary::TooLong))];

        let mut output = TrackedWrite::new(Vec::new());
        let pages = SerializedPageWriter::new(&mut output);
        let pages: Box<dyn PageWriter + '_> = match &mut self.zstd {
            Some(zstd) => Box::new(ZstdPages { zstd, pages }),
            None => Box::new(pages),
        };
        let mut writer = get_column_writer(descriptor.clone(), properties.clone(), pages);
        buffer.flush(&mut writer)?;
        let mut chunk = writer.close()?;

        let mut metadata = chunk.metadata.into_builder();
        if let Summary::Exact(statistics) = summary {
            metadata = metadata.set_statistics(statistics);
        }
        chunk.metadata = metadata.set_compression(self.compression).build()?;
        Ok((output.into_inner()?.into(), chunk))
    }
}

/// A page writer that compresses each page with a borrowed Zstandard context.
struct ZstdPages<'a> {
    zstd: &'a mut Compressor<'static>,
    pages: SerializedPageWriter<'a, Vec<u8>>,
}

impl PageWriter for ZstdPages<'_> {
    fn write_page(&mut self, plain: CompressedPage) -> Result<PageWriteSpec> {
        let mut page = plain.compressed_page().clone();
        let (Page::DataPage { buf, .. } | Page::DictionaryPage { buf, .. }) = &mut page else {
            return Err(ParquetError::NYI("data pages of version 2".to_owned()));
        };
        *buf = self.zstd.compress(plain.data())?.into();
        self.pages
            .write_page(CompressedPage::new(page, plain.uncompressed_size()))
    }

    fn close(&mut self) -> Result<()> {
        self.pages.close()
    }
}
