//! Splits packed rows into the columns of a row group, with definition and repetition levels.

use std::ops::Range;

use bytes::Bytes;
use flow_model::Value;
use iceberg::spec::{NestedField, NestedFieldRef, PrimitiveType, Type};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::{ParquetError, Result};

use super::bounds::Bounds;
use super::packed::{Item, take};
use crate::schema::from_micros;

/// About so many values are converted at a time.
const BATCH_LEVELS: usize = 1024;
/// Decimals with more digits are stored as bytes.
const LONG_DIGITS: u32 = 18;
/// So many values tell whether a column needs a dictionary.
const SAMPLE_VALUES: usize = 256;

/// A primitive field, and its values in the current row group.
pub(super) struct Column {
    pub(super) id: i32,
    pub(super) primitive: PrimitiveType,
    is_wide_decimal: bool,
    /// Over the row groups that were written.
    pub(super) bounds: Bounds,
    /// For each value that is not NULL: the integer, the bits of the double, or its end in `bytes`.
    words: Vec<i64>,
    bytes: Vec<u8>,
    definitions: Vec<i16>,
    /// It ends with the last level that is not zero.
    repetitions: Vec<i16>,
}

/// A field, and the columns below it.
pub(super) struct Node {
    is_optional: bool,
    is_struct: bool,
    columns: Range<usize>,
    children: Vec<Node>,
}

#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
    /// The number of collections around the value.
    depth: i16,
}

impl Node {
    /// Appends the field's columns.
    pub(super) fn new(field: &NestedField, columns: &mut Vec<Column>) -> Self {
        let first = columns.len();
        let children: Vec<&NestedFieldRef> = match &*field.field_type {
            Type::Struct(members) => members.fields().iter().collect(),
            Type::List(list) => vec![&list.element_field],
            Type::Map(map) => vec![&map.key_field, &map.value_field],
            _ => Vec::new(),
        };
        columns.extend(
            field
                .field_type
                .as_primitive_type()
                .map(|primitive| Column {
                    id: field.id,
                    primitive: primitive.clone(),
                    is_wide_decimal: matches!(primitive, PrimitiveType::Decimal { precision, .. } if *precision > LONG_DIGITS),
bounds: Bounds::default(),
                    words: Vec::new(),
                    bytes: Vec::new(),
                    definitions: Vec::new(),
                    repetitions: Vec::new(),
                }),
        );

        Self {
            is_optional: !field.required,
            is_struct: field.field_type.is_struct(),
            children: children
                .iter()
                .map(|child| Self::new(child, columns))
                .collect(),
            columns: first..columns.len(),
        }
    }

    /// Moves the first row of `input` to the columns. None means damaged input.
    pub(super) fn split_row(
        nodes: &[Self],
        input: &mut &[u8],
        columns: &mut [Column],
    ) -> Option<()> {
        let Item::Group(count) = take(input)? else {
            return None;
        };
        Self::split_members(nodes, count, input, Levels::default(), columns)
    }

    /// Takes values for the first `count` nodes. The others are NULL.
    fn split_members(
        nodes: &[Self],
        count: usize,
        input: &mut &[u8],
        outer: Levels,
        columns: &mut [Column],
    ) -> Option<()> {
        let (present, absent) = nodes.split_at_checked(count)?;
        for node in present {
            let levels = Levels {
                definition: outer.definition + i16::from(node.is_optional),
                ..outer
            };
            match take(input)? {
                Item::Null => node.push_nothing(outer, columns),
                Item::Word(word) => columns[node.columns.start].push_word(word, levels),
                Item::Bytes(bytes) => columns[node.columns.start].push_bytes(bytes, levels),
                Item::Group(0) => node.push_nothing(levels, columns),
                Item::Group(count) if node.is_struct => {
                    Self::split_members(&node.children, count, input, levels, columns)?;
                }
                Item::Group(count) => node.split_items(count, input, levels, columns)?,
            }
        }
        for node in absent {
            node.push_nothing(outer, columns);
        }
        Some(())
    }

    /// The elements of a list, or the entries of a map.
    fn split_items(
        &self,
        count: usize,
        input: &mut &[u8],
        mut levels: Levels,
        columns: &mut [Column],
    ) -> Option<()> {
        levels.definition += 1;
        levels.depth += 1;
        for _ in 0..count {
            Self::split_members(&self.children, self.children.len(), input, levels, columns)?;
            levels.repetition = levels.depth;
        }
        Some(())
    }

    #[inline]
    fn push_nothing(&self, levels: Levels, columns: &mut [Column]) {
        for column in &mut columns[self.columns.clone()] {
            column.push_levels(levels);
        }
    }
}

fn double(word: i64) -> f64 {
    f64::from_bits(word.cast_unsigned())
}

fn extremes<T: Copy + Ord>(mut values: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    let widen = |[least, greatest]: [T; 2], it: T| [least.min(it), greatest.max(it)];
    let both = values.next().map(|first| values.fold([first; 2], widen));
    both.into_iter().flatten()
}

/// Whether more than one in fifty of the values repeat another.
fn repeats<T: Ord>(values: impl Iterator<Item = T>) -> bool {
    let mut sample = Vec::from_iter(values);
    let count = sample.len();
    sample.sort_unstable();
    sample.dedup();
    (count - sample.len()) * 50 > count
}

impl Column {
    #[inline]
    fn push_levels(&mut self, levels: Levels) {
        if levels.repetition > 0 {
            self.repetitions.resize(self.definitions.len(), 0);
            self.repetitions.push(levels.repetition);
        }
        self.definitions.push(levels.definition);
    }

    #[inline]
    fn push_word(&mut self, word: i64, levels: Levels) {
        if self.is_wide_decimal {
            return self.push_bytes(&i128::from(word).to_be_bytes(), levels);
        }
        self.push_levels(levels);
        self.words.push(word);
    }

    #[inline]
    fn push_bytes(&mut self, bytes: &[u8], levels: Levels) {
        self.push_levels(levels);
        self.bytes.extend_from_slice(bytes);
        self.words.push(self.bytes.len() as i64);
    }

    /// The values that are stored as bytes. Each follows a number of its first sixteen, by which
    /// most pairs are compared without a call.
    fn slices(&self) -> impl Iterator<Item = (u128, &[u8])> {
        let mut next = 0;
        self.words.iter().map(move |end| {
            let start = std::mem::replace(&mut next, *end as usize);
            let slice = &self.bytes[start..next];
            let head = self.bytes[start..].first_chunk().copied();
            let head =
                head.unwrap_or_else(|| std::array::from_fn(|at| *slice.get(at).unwrap_or(&0)));
            let mask = !u128::MAX.unbounded_shr(8 * slice.len().min(16) as u32);
            (u128::from_be_bytes(head) & mask, slice)
        })
    }

    /// A dictionary of values that hardly repeat takes long to build, and saves no space.
    pub(super) fn wants_dictionary(&self) -> bool {
        // A column with more values can use a larger dictionary, and repays a larger sample.
        let count = SAMPLE_VALUES.max(self.words.len() / 64);
        match self.bytes.is_empty() {
            true => repeats(self.words.iter().copied().take(count)),
            false => repeats(self.slices().take(count)),
        }
    }

    fn extend_bounds(&self, mut bounds: Bounds) -> Bounds {
        use PrimitiveType as P;

        bounds.nulls += (self.definitions.len() - self.words.len()) as u64;
        let (words, slices) = (self.words.iter().copied(), self.slices());
        let add = |value: Value| bounds.add(&value);
        match self.primitive {
            P::Boolean => extremes(words).map(|it| Value::Bool(it != 0)).for_each(add),
            P::Int | P::Long | P::Date => extremes(words).map(Value::Int).for_each(add),
            P::Float | P::Double => words.map(double).map(Value::Double).for_each(add),
            P::Time | P::Timestamp | P::Timestamptz | P::TimestampNs | P::TimestamptzNs => {
                extremes(words).map(from_micros).for_each(add);
            }
            P::Decimal { .. } if self.is_wide_decimal => {
                let digits = slices.map(|(head, _)| head.cast_signed());
                extremes(digits).map(Value::Decimal).for_each(add);
            }
            P::Decimal { .. } => extremes(words)
                .map(|it| Value::Decimal(it.into()))
                .for_each(add),
            P::String => extremes(slices)
                .map(|(_, it)| Value::string(String::from_utf8_lossy(it)))
                .for_each(add),
            P::Binary | P::Fixed(_) | P::Uuid => extremes(slices)
                .map(|(_, it)| Value::Bytes(it.into()))
                .for_each(add),
        }
        bounds
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        size_of_val(&self.words[..]) + self.bytes.len() + 2 * size_of_val(&self.definitions[..])
    }

    /// Writes the values of the row group, and forgets them.
    pub(super) fn flush(&mut self, writer: &mut ColumnWriter<'_>) -> Result<()> {
        let earlier = std::mem::take(&mut self.bounds);
        self.bounds = self.extend_bounds(earlier);
        self.repetitions.resize(self.definitions.len(), 0);
        let (bytes, mut start) = (Bytes::from(std::mem::take(&mut self.bytes)), 0);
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
            ColumnWriter::Int96ColumnWriter(_) => Err(ParquetError::NYI("INT96".to_owned())),
        }
    }

    fn write<T: DataType>(
        &mut self,
        writer: &mut ColumnWriterImpl<'_, T>,
        convert: impl FnMut(i64) -> T::T,
    ) -> Result<()> {
        let defined = writer.get_descriptor().max_def_level();
        let mut values = self.words.drain(..).map(convert);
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

        self.definitions.clear();
        self.repetitions.clear();
        Ok(())
    }
}
