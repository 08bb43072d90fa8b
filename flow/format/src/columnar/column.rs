//! Buffers the values and levels of one column, and passes them to the library's writer.

use std::io::Write;

use bytes::Bytes;
use parquet::basic::{ConvertedType, Type as Physical};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType, Int96};
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::types::Type;

use super::packed::{Item, double};

/// About so many values are converted at a time.
const BATCH_LEVELS: usize = 1024;

/// A column reserves at most so much before its values arrive.
const RESERVED_BYTES_MAX: usize = 64 << 10;

/// The values of a primitive field in the current row group.
pub struct Column {
    is_wide_decimal: bool,
    /// For each value that is not NULL: the integer, the bits of the double, or its end in `bytes`.
    words: Vec<i64>,
    bytes: Vec<u8>,
    definitions: Vec<i16>,
    /// The repetition levels, up to the last one that is not zero.
    repetitions: Vec<i16>,
}

/// The definition and repetition levels at one place in a nested value.
#[derive(Clone, Copy, Default)]
pub(super) struct Levels {
    pub(super) definition: i16,
    pub(super) repetition: i16,
    /// The number of collections around the value.
    pub(super) depth: i16,
}

impl Column {
    /// Creates the empty column of a primitive field.
    pub fn new(field: &Type) -> Self {
        Self {
            is_wide_decimal: field.get_physical_type() == Physical::FIXED_LEN_BYTE_ARRAY
                && field.get_basic_info().converted_type() == ConvertedType::DECIMAL,
            words: Vec::new(),
            bytes: Vec::new(),
            definitions: Vec::new(),
            repetitions: Vec::new(),
        }
    }

    /// Appends the value of an optional field that is not nested.
    #[inline]
    pub fn push_optional(&mut self, item: Item<'_>) {
        let present = Levels {
            definition: 1,
            ..Levels::default()
        };
        match item {
            Item::Null => self.push_levels(Levels::default()),
            Item::Word(word) => self.push_word(word, present),
            Item::Bytes(bytes) => self.push_bytes(bytes, present),
            Item::Group(_) => unreachable!("a column has primitive values"),
        }
    }

    #[inline(always)]
    pub(super) fn push_levels(&mut self, levels: Levels) {
        if levels.repetition > 0 {
            self.repetitions.resize(self.definitions.len(), 0);
            self.repetitions.push(levels.repetition);
        }
        self.definitions.push(levels.definition);
    }

    #[inline]
    pub(super) fn push_word(&mut self, word: i64, levels: Levels) {
        if self.is_wide_decimal {
            return self.push_bytes(&i128::from(word).to_be_bytes(), levels);
        }
        self.push_levels(levels);
        self.words.push(word);
    }

    #[inline(always)]
    pub(super) fn push_bytes(&mut self, bytes: &[u8], levels: Levels) {
        self.push_levels(levels);
        self.bytes.extend_from_slice(bytes);
        self.words.push(self.bytes.len() as i64);
    }

    /// Returns a word for each value that is not NULL, and the bytes in which the words of text, binary
    /// data and wide decimals mark the ends.
    pub fn values(&self) -> (&[i64], &[u8]) {
        (&self.words, &self.bytes)
    }

    /// Counts the levels that have no value.
    pub fn nulls(&self) -> u64 {
        (self.definitions.len() - self.words.len()) as u64
    }

    #[inline]
    pub(super) fn buffered_bytes(&self) -> usize {
        size_of_val(&self.words[..]) + self.bytes.len() + 2 * size_of_val(&self.definitions[..])
    }

    /// Writes the values as the next column of `group`, with the properties of its file, and forgets
    /// them.
    pub fn write_to<W: Write + Send>(
        &mut self,
        group: &mut SerializedRowGroupWriter<'_, W>,
    ) -> Result<()> {
        let missing = || ParquetError::General("a column is missing".to_owned());
        let mut writer = group.next_column()?.ok_or_else(missing)?;
        match writer.untyped() {
            // The library keeps the extremes of decimals until the file ends, and as slices they
            // would keep the whole column in memory.
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let length = writer.get_descriptor().type_length() as usize;
                let bytes = std::mem::take(&mut self.bytes);
                self.write(writer, |end| {
                    bytes[end as usize - length..end as usize].to_vec().into()
                })?;
            }
            other => self.flush(other)?,
        }
        writer.close()
    }

    /// Writes the values of the row group, and forgets them.
    pub fn flush(&mut self, writer: &mut ColumnWriter<'_>) -> Result<()> {
        // The library holds on to these bytes, so the next row group gets its room elsewhere.
        let room = Vec::with_capacity(self.bytes.len().next_power_of_two().min(RESERVED_BYTES_MAX));
        let (bytes, mut start) = (Bytes::from(std::mem::replace(&mut self.bytes, room)), 0);
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => self.write(writer, |word| word != 0),
            ColumnWriter::Int32ColumnWriter(writer) => self.write(writer, |word| word as i32),
            ColumnWriter::Int64ColumnWriter(writer) => self.write(writer, |word| word),
            ColumnWriter::FloatColumnWriter(writer) => {
                self.write(writer, |word| double(word) as f32)
            }
            ColumnWriter::DoubleColumnWriter(writer) => self.write(writer, double),
            ColumnWriter::ByteArrayColumnWriter(writer) => self.write(writer, |end| {
                let start = std::mem::replace(&mut start, end as usize);
                bytes.slice(start..end as usize).into()
            }),
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let length = writer.get_descriptor().type_length() as usize;
                self.write(writer, |end| {
                    ByteArray::from(bytes.slice(end as usize - length..end as usize)).into()
                })
            }
            ColumnWriter::Int96ColumnWriter(writer) => self.write(writer, |end| {
                let (words, _) = bytes[end as usize - 12..].as_chunks();
                let [low, high, day] = [0, 1, 2].map(|at| u32::from_le_bytes(words[at]));
                let mut value = Int96::new();
                value.set_data(low, high, day);
                value
            }),
        }
    }

    fn write<T: DataType>(
        &mut self,
        writer: &mut ColumnWriterImpl<'_, T>,
        convert: impl FnMut(i64) -> T::T,
    ) -> Result<()> {
        self.repetitions.resize(self.definitions.len(), 0);
        let defined = writer.get_descriptor().max_def_level();
        let mut values = self.words.iter().copied().map(convert);
        let (mut batch, mut start) = (Vec::new(), 0);
        while start < self.definitions.len() {
            // A batch ends with a row.
            let mut later = start + BATCH_LEVELS..self.repetitions.len();
            let end = later
                .find(|at| self.repetitions[*at] == 0)
                .unwrap_or(later.end);
            let definitions = &self.definitions[start..end];

            let count = definitions
                .iter()
                .filter(|level| **level == defined)
                .count();
            batch.clear();
            batch.extend(values.by_ref().take(count));
            writer.write_batch(
                &batch,
                Some(definitions),
                Some(&self.repetitions[start..end]),
            )?;
            start = end;
        }

        recycle(&mut self.words);
        recycle(&mut self.definitions);
        recycle(&mut self.repetitions);
        Ok(())
    }
}

/// Empties a buffer, and keeps room only for a row group like the last one.
fn recycle<T>(buffer: &mut Vec<T>) {
    let used = buffer.len();
    buffer.clear();
    buffer.shrink_to(2 * used);
}
