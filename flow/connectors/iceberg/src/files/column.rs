//! Splits packed rows into the columns of a row group, with definition and repetition levels.

use std::collections::HashSet;
use std::hash::Hash;
use std::ops::Range;

use bytes::Bytes;
use flow_model::Value;
use foldhash::fast::RandomState;
use iceberg::spec::{NestedField, NestedFieldRef, PrimitiveType, Type};
use parquet::basic::Type as Physical;
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType, FixedLenByteArray};
use parquet::errors::{ParquetError, Result};
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::schema::types::ColumnDescriptor;

use super::bounds::Bounds;
use super::packed::{Item, double, take};

/// About so many values are converted at a time.
const BATCH_LEVELS: usize = 1024;
/// Decimals with more digits are stored as bytes.
const LONG_DIGITS: u32 = 18;
/// The number of values that are sampled to decide whether a column needs a dictionary.
const SAMPLE_VALUES: usize = 256;
/// A column reserves at most so much before its values arrive.
const RESERVED_BYTES_MAX: usize = 64 << 10;
/// The library's limit for a minimum or a maximum in a footer.
const STATISTIC_BYTES_MAX: usize = 64;

/// A primitive field, and its values in the current row group.
pub(super) struct Column {
    pub(super) id: i32,
    pub(super) primitive: PrimitiveType,
    is_wide_decimal: bool,
    /// The bounds of the row groups that were written.
    pub(super) bounds: Bounds,
    /// For each value that is not NULL: the integer, the bits of the double, or its end in `bytes`.
    words: Vec<i64>,
    bytes: Vec<u8>,
    definitions: Vec<i16>,
    /// The repetition levels, up to the last one that is not zero.
    repetitions: Vec<i16>,
}

/// The statistics of a column chunk.
pub(super) enum Summary {
    Exact(Statistics),
    /// The library has to find the extremes again, and shorten them.
    TooLong,
    /// Floats get no statistics, which would leave out NaN and make readers skip the rows that have
    /// it.
    Omitted,
}

/// A field, and the columns below it.
pub(super) struct Node {
    is_optional: bool,
    is_struct: bool,
    columns: Range<usize>,
    children: Vec<Node>,
}

/// The definition and repetition levels at one place in a nested value.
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
        let primitive = field.field_type.as_primitive_type();
        columns.extend(primitive.map(|it| Column::new(field.id, it)));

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

    /// Moves the first row of `input` to the columns. None means that it does not fit them.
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
                Item::Null => node.push_null(outer, columns)?,
                Item::Word(word) => columns[node.columns.start].push_word(word, levels),
                Item::Bytes(bytes) => columns[node.columns.start].push_bytes(bytes, levels),
                Item::Group(count) if node.is_struct => {
                    Self::split_members(&node.children, count, input, levels, columns)?;
                }
                Item::Group(0) => node.push_nothing(levels, columns),
                Item::Group(count) => node.split_items(count, input, levels, columns)?,
            }
        }
        for node in absent {
            node.push_null(outer, columns)?;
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
        for _ in 0..count.checked_div(self.children.len())? {
            Self::split_members(&self.children, self.children.len(), input, levels, columns)?;
            levels.repetition = levels.depth;
        }
        Some(())
    }

    /// A required struct or list has no level for NULL, and would be read as an empty one.
    #[inline(always)]
    fn push_null(&self, levels: Levels, columns: &mut [Column]) -> Option<()> {
        self.is_optional.then(|| self.push_nothing(levels, columns))
    }

    #[inline(always)]
    fn push_nothing(&self, levels: Levels, columns: &mut [Column]) {
        for column in &mut columns[self.columns.clone()] {
            column.push_levels(levels);
        }
    }
}

/// Whether more than one in fifty of the values repeat another.
fn repeats<T: Copy + Eq + Hash>(values: impl ExactSizeIterator<Item = T>) -> bool {
    let count = values.len();
    let mut seen = HashSet::with_capacity_and_hasher(count, RandomState::default());
    values
        .filter(|it| !seen.insert(*it))
        .nth(count / 50)
        .is_some()
}

/// Empties a buffer, and keeps room only for a row group like the last one.
fn recycle<T>(buffer: &mut Vec<T>) {
    let used = buffer.len();
    buffer.clear();
    buffer.shrink_to(2 * used);
}

impl Column {
    fn new(id: i32, primitive: &PrimitiveType) -> Self {
        let is_wide_decimal = match primitive {
            PrimitiveType::Decimal { precision, .. } => *precision > LONG_DIGITS,
            _ => false,
        };
        Self {
            id,
            primitive: primitive.clone(),
            is_wide_decimal,
            bounds: Bounds::default(),
            words: Vec::new(),
            bytes: Vec::new(),
            definitions: Vec::new(),
            repetitions: Vec::new(),
        }
    }

    #[inline(always)]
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

    #[inline(always)]
    fn push_bytes(&mut self, bytes: &[u8], levels: Levels) {
        self.push_levels(levels);
        self.bytes.extend_from_slice(bytes);
        self.words.push(self.bytes.len() as i64);
    }

    /// Where the values that are stored as bytes are.
    fn ranges(&self) -> impl ExactSizeIterator<Item = Range<usize>> {
        let mut next = 0;
        self.words
            .iter()
            .map(move |end| std::mem::replace(&mut next, *end as usize)..*end as usize)
    }

    /// The first sixteen bytes of a value, by which most pairs are compared without a call.
    #[inline(always)]
    fn head(&self, value: &Range<usize>) -> u128 {
        let rest = &self.bytes[value.start..];
        let padded = || std::array::from_fn(|at| *rest.get(at).unwrap_or(&0));
        let head = rest.first_chunk().copied().unwrap_or_else(padded);
        u128::from_be_bytes(head) & !u128::MAX.unbounded_shr(8 * value.len().min(16) as u32)
    }

    fn extreme_bytes(&self) -> Option<[&[u8]; 2]> {
        #[inline(always)]
        fn is_before(a: (u128, &[u8]), b: (u128, &[u8])) -> bool {
            match a.1.len().min(b.1.len()) {
                // Few distinct values often tie, which a branch would mispredict.
                ..=16 => (a.0 < b.0) | ((a.0 == b.0) & (a.1.len() < b.1.len())),
                _ => a < b,
            }
        }

        // Decimals have a sign.
        let flipped = u128::from(self.is_wide_decimal) << 127;
        let first = self.ranges().next()?;
        let [mut least, mut greatest] = [(self.head(&first) ^ flipped, &self.bytes[first]); 2];
        for range in self.ranges() {
            let value = (self.head(&range) ^ flipped, &self.bytes[range]);
            if is_before(value, least) {
                least = value;
            } else if is_before(greatest, value) {
                greatest = value;
            }
        }
        Some([least.1, greatest.1])
    }

    /// A dictionary of values that hardly repeat takes long to build, and saves no space.
    pub(super) fn wants_dictionary(&self) -> bool {
        // A column with more values can use a larger dictionary, and repays a larger sample.
        let count = SAMPLE_VALUES.max(self.words.len() / 64);
        match self.bytes.is_empty() {
            true => repeats(self.words.iter().copied().take(count)),
            false => repeats(self.ranges().take(count).map(|it| &self.bytes[it])),
        }
    }

    /// Describes the values of the row group, and adds them to the bounds.
    pub(super) fn summarize(&mut self, descriptor: &ColumnDescriptor) -> Summary {
        let mut bounds = std::mem::take(&mut self.bounds);
        bounds.nulls += self.nulls();
        let summary = match descriptor.physical_type() {
            Physical::FLOAT | Physical::DOUBLE => {
                for word in &self.words {
                    bounds.add(&Value::Double(double(*word)));
                }
                Summary::Omitted
            }
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => {
                self.summarize_bytes(descriptor, &mut bounds)
            }
            _ => self.summarize_words(descriptor, &mut bounds),
        };
        self.bounds = bounds;
        summary
    }

    fn summarize_words(&self, descriptor: &ColumnDescriptor, bounds: &mut Bounds) -> Summary {
        let widen = |[least, greatest]: [i64; 2], it: &i64| [least.min(*it), greatest.max(*it)];
        let extremes = self
            .words
            .first()
            .map(|first| self.words.iter().fold([*first; 2], widen));
        for word in extremes.into_iter().flatten() {
            bounds.add(&Item::Word(word).value(&self.primitive));
        }
        match descriptor.physical_type() {
            Physical::BOOLEAN => self.exact(descriptor, extremes, |word| word != 0),
            Physical::INT32 => self.exact(descriptor, extremes, |word| word as i32),
            _ => self.exact(descriptor, extremes, |word| word),
        }
    }

    fn summarize_bytes(&self, descriptor: &ColumnDescriptor, bounds: &mut Bounds) -> Summary {
        let extremes = self.extreme_bytes();
        for bytes in extremes.into_iter().flatten() {
            bounds.add(&Item::Bytes(bytes).value(&self.primitive));
        }
        if extremes
            .iter()
            .flatten()
            .any(|it| it.len() > STATISTIC_BYTES_MAX)
        {
            return Summary::TooLong;
        }
        match descriptor.physical_type() {
            Physical::BYTE_ARRAY => {
                self.exact(descriptor, extremes, |it| ByteArray::from(it.to_vec()))
            }
            _ => self.exact(descriptor, extremes, |bytes| {
                let unused = bytes.len() - descriptor.type_length() as usize;
                FixedLenByteArray::from(bytes[unused..].to_vec())
            }),
        }
    }

    fn exact<S: Copy, T>(
        &self,
        descriptor: &ColumnDescriptor,
        extremes: Option<[S; 2]>,
        convert: impl Fn(S) -> T,
    ) -> Summary
    where
        ValueStatistics<T>: Into<Statistics>,
    {
        let [least, greatest] = [0, 1].map(|at| extremes.map(|both| convert(both[at])));
        let statistics = ValueStatistics::new(least, greatest, None, Some(self.nulls()), false);
        let is_signed = descriptor.sort_order().is_signed();
        Summary::Exact(
            statistics
                .with_backwards_compatible_min_max(is_signed)
                .into(),
        )
    }

    fn nulls(&self) -> u64 {
        (self.definitions.len() - self.words.len()) as u64
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        size_of_val(&self.words[..]) + self.bytes.len() + 2 * size_of_val(&self.definitions[..])
    }

    /// Writes the values of the row group, and forgets them.
    pub(super) fn flush(&mut self, writer: &mut ColumnWriter<'_>) -> Result<()> {
        self.repetitions.resize(self.definitions.len(), 0);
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
            ColumnWriter::Int96ColumnWriter(_) => Err(ParquetError::NYI("INT96".to_owned())),
        }
    }

    fn write<T: DataType>(
        &mut self,
        writer: &mut ColumnWriterImpl<'_, T>,
        convert: impl FnMut(i64) -> T::T,
    ) -> Result<()> {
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
