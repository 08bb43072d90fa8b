//! Computes the statistics of a column for a file's footer and for its manifest entry.

use std::collections::HashSet;
use std::hash::Hash;
use std::ops::Range;

use flow_format::columnar;
use flow_format::columnar::packed::{Item, double};
use flow_model::Value;
use foldhash::fast::RandomState;
use iceberg::spec::{NestedField, NestedFieldRef, PrimitiveType, Type};
use parquet::basic::Type as Physical;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::schema::types::ColumnDescriptor;

use super::bounds::Bounds;
use super::packed::unpack;

/// The number of values that are sampled to decide whether a column needs a dictionary.
const SAMPLE_VALUES: usize = 256;
/// The library's limit for a minimum or a maximum in a footer.
const STATISTIC_BYTES_MAX: usize = 64;

/// A primitive field, with the bounds of its values in the current file.
pub(super) struct Column {
    pub(super) id: i32,
    pub(super) primitive: PrimitiveType,
    pub(super) bounds: Bounds,
}

impl Column {
    /// Appends the primitive fields in `field`, in the order of the Parquet schema.
    pub(super) fn collect(field: &NestedField, columns: &mut Vec<Self>) {
        let children: Vec<&NestedFieldRef> = match &*field.field_type {
            Type::Struct(members) => members.fields().iter().collect(),
            Type::List(list) => vec![&list.element_field],
            Type::Map(map) => vec![&map.key_field, &map.value_field],
            _ => Vec::new(),
        };
        columns.extend(field.field_type.as_primitive_type().map(|primitive| Self {
            id: field.id,
            primitive: primitive.clone(),
            bounds: Bounds::default(),
        }));
        for child in children {
            Self::collect(child, columns);
        }
    }
}

/// The values of a column in one row group.
pub(super) struct Values<'a> {
    primitive: &'a PrimitiveType,
    words: &'a [i64],
    bytes: &'a [u8],
    nulls: u64,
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

/// Whether more than one in fifty of the values repeat another.
fn repeats<T: Copy + Eq + Hash>(values: impl ExactSizeIterator<Item = T>) -> bool {
    let count = values.len();
    let mut seen = HashSet::with_capacity_and_hasher(count, RandomState::default());
    values
        .filter(|it| !seen.insert(*it))
        .nth(count / 50)
        .is_some()
}

impl<'a> Values<'a> {
    pub(super) fn of(buffer: &'a columnar::Column, primitive: &'a PrimitiveType) -> Self {
        let (words, bytes) = buffer.values();
        Self {
            primitive,
            words,
            bytes,
            nulls: buffer.nulls(),
        }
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
        let flipped = u128::from(matches!(self.primitive, PrimitiveType::Decimal { .. })) << 127;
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
    pub(super) fn summarize(&self, descriptor: &ColumnDescriptor, bounds: &mut Bounds) -> Summary {
        bounds.nulls += self.nulls;
        match descriptor.physical_type() {
            Physical::FLOAT | Physical::DOUBLE => {
                for word in self.words {
                    bounds.add(&Value::Double(double(*word)));
                }
                Summary::Omitted
            }
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => {
                self.summarize_bytes(descriptor, bounds)
            }
            _ => self.summarize_words(descriptor, bounds),
        }
    }

    fn summarize_words(&self, descriptor: &ColumnDescriptor, bounds: &mut Bounds) -> Summary {
        let widen = |[least, greatest]: [i64; 2], it: &i64| [least.min(*it), greatest.max(*it)];
        let extremes = self
            .words
            .first()
            .map(|first| self.words.iter().fold([*first; 2], widen));
        for word in extremes.into_iter().flatten() {
            bounds.add(&unpack(Item::Word(word), self.primitive));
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
            bounds.add(&unpack(Item::Bytes(bytes), self.primitive));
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
        let statistics = ValueStatistics::new(least, greatest, None, Some(self.nulls), false);
        let is_signed = descriptor.sort_order().is_signed();
        Summary::Exact(
            statistics
                .with_backwards_compatible_min_max(is_signed)
                .into(),
        )
    }
}
