//! SQL values.

use std::sync::Arc;

use smol_str::SmolStr;

use crate::Timestamp;

/// A value whose [`crate::DataType`] is known from the plan. Cloning never copies more than 32
/// bytes.
///
/// Values of one type compare as in SQL, except that NULL equals itself and sorts first. The
/// accessors return zero or an empty value for NULL.
#[derive(Debug, Default, PartialEq, PartialOrd)]
// A tag of its own takes no more space than one inside the string, and is cheaper to test.
#[repr(u64)]
pub enum Value {
    /// NULL of any type.
    #[default]
    Null,
    /// BOOLEAN.
    Bool(bool),
    /// Integers, dates, times and intervals.
    Int(i64),
    /// FLOAT and DOUBLE.
    Double(f64),
    /// The digits of a DECIMAL; the type has the scale.
    Decimal(i128),
    /// TIMESTAMP and TIMESTAMP_LTZ.
    Timestamp(Timestamp),
    /// Text.
    String(SmolStr),
    /// Binary data.
    Bytes(Arc<[u8]>),
    /// ARRAY and ROW.
    List(Arc<[Value]>),
    /// MAP and MULTISET.
    Map(Arc<[(Value, Value)]>),
}

impl Clone for Value {
    #[inline(always)]
    #[expect(
        unsafe_code,
        reason = "a match on each variant would cost an indirect jump"
    )]
    fn clone(&self) -> Self {
        if self.may_own_memory() {
            return self.share();
        }
        // SAFETY: the other variants hold only `Copy` types.
        unsafe { std::ptr::read(self) }
    }
}

impl Value {
    #[inline(always)]
    fn may_own_memory(&self) -> bool {
        match self {
            Self::String(_) | Self::Bytes(_) | Self::List(_) | Self::Map(_) => true,
            Self::Null
            | Self::Bool(_)
            | Self::Int(_)
            | Self::Double(_)
            | Self::Decimal(_)
            | Self::Timestamp(_) => false,
        }
    }

    /// Clones a value that may own memory.
    fn share(&self) -> Self {
        match self {
            Self::String(text) => Self::String(text.clone()),
            Self::Bytes(bytes) => Self::Bytes(Arc::clone(bytes)),
            Self::List(values) => Self::List(Arc::clone(values)),
            Self::Map(entries) => Self::Map(Arc::clone(entries)),
            _ => unreachable!("the other values are copied"),
        }
    }

    /// As [`Vec::clear`], without a call for each number and each NULL.
    #[inline]
    pub fn clear(values: &mut Vec<Self>) {
        for value in values.iter_mut().filter(|value| value.may_own_memory()) {
            *value = Self::Null;
        }
        // This empties the vector without visiting its values, which own nothing now.
        std::mem::forget(values.drain(..));
        values.clear();
    }

    /// Text.
    #[inline]
    pub fn string(text: impl AsRef<str>) -> Self {
        Self::String(SmolStr::new(text))
    }

    /// A timestamp of whole milliseconds.
    #[inline]
    pub fn millis(millis: i64) -> Self {
        Self::Timestamp(Timestamp::from_millis(millis))
    }

    /// A map with its entries in the order of Java's `HashMap`, which shows in Flink's output. The
    /// last of equal keys wins.
    pub fn map(entries: Vec<(Self, Self)>) -> Self {
        let mut entries = Self::unique_entries(entries);
        sort_as_hash_map(&mut entries, Self::flink_hash, None);
        Self::Map(entries.into())
    }

    /// One entry for each key, in the position of its first and with its last value.
    pub fn unique_entries(entries: Vec<(Self, Self)>) -> Vec<(Self, Self)> {
        let mut first_of = std::collections::BTreeMap::new();
        let mut unique = Vec::with_capacity(entries.len());
        for entry in entries {
            let at = *first_of
                .entry(crate::codec::to_bytes(std::slice::from_ref(&entry.0)))
                .or_insert(unique.len());
            if at == unique.len() {
                unique.push(entry)
            } else {
                unique[at] = entry
            }
        }
        unique
    }

    /// Java's `hashCode` of a string or an INT.
    pub fn java_hash(&self) -> u32 {
        self.as_str()
            .encode_utf16()
            .fold(self.as_int() as u32, |hash, unit| {
                hash.wrapping_mul(31).wrapping_add(unit.into())
            })
    }

    /// Flink hashes strings by a variant of Murmur3 that mixes each trailing byte as a whole word.
    fn flink_hash(&self) -> u32 {
        let Self::String(text) = self else {
            return self.as_int() as u32;
        };
        let (words, tail) = text.as_bytes().as_chunks::<4>();
        let words = words
            .iter()
            .map(|word| u32::from_le_bytes(*word))
            .chain(tail.iter().map(|byte| *byte as i8 as u32));
        let mut hash = words.fold(42_u32, |hash, word| {
            let word = word
                .wrapping_mul(0xcc9e_2d51)
                .rotate_left(15)
                .wrapping_mul(0x1b87_3593);
            (hash ^ word)
                .rotate_left(13)
                .wrapping_mul(5)
                .wrapping_add(0xe654_6b64)
        }) ^ text.len() as u32;
        hash = (hash ^ (hash >> 16)).wrapping_mul(0x85eb_ca6b);
        hash = (hash ^ (hash >> 13)).wrapping_mul(0xc2b2_ae35);
        hash ^ (hash >> 16)
    }

    /// Appends a clone.
    #[inline(always)]
    pub fn push_to(&self, values: &mut Vec<Self>) {
        if self.may_own_memory() {
            self.push_shared(values);
        } else {
            Self::push_with(values, || self.clone());
        }
    }

    fn push_shared(&self, values: &mut Vec<Self>) {
        Self::push_with(values, || self.share());
    }

    /// Appends a value that is written in place, which is much faster than moving a new one.
    #[inline(always)]
    #[expect(unsafe_code, reason = "`push` takes a value that exists already")]
    pub fn push_with(values: &mut Vec<Self>, make: impl FnOnce() -> Self) {
        values.reserve(1);
        let length = values.len();
        values.spare_capacity_mut()[0].write(make());
        // SAFETY: the value at `length` was just written.
        unsafe { values.set_len(length + 1) };
    }

    /// Whether this is NULL.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Whether this is TRUE.
    #[inline]
    pub fn is_true(&self) -> bool {
        matches!(self, Self::Bool(true))
    }

    /// The integer.
    #[inline]
    pub fn as_int(&self) -> i64 {
        if let Self::Int(value) = self {
            *value
        } else {
            0
        }
    }

    /// The floating-point number.
    #[inline]
    pub fn as_double(&self) -> f64 {
        if let Self::Double(value) = self {
            *value
        } else {
            0.0
        }
    }

    /// The digits of a decimal or an integer.
    #[inline]
    pub fn as_digits(&self) -> i128 {
        if let Self::Decimal(value) = self {
            *value
        } else {
            self.as_int().into()
        }
    }

    /// The timestamp.
    #[inline]
    pub fn as_timestamp(&self) -> Timestamp {
        if let Self::Timestamp(value) = self {
            *value
        } else {
            Timestamp::default()
        }
    }

    /// The text.
    #[inline]
    pub fn as_str(&self) -> &str {
        if let Self::String(value) = self {
            value
        } else {
            ""
        }
    }

    /// The binary data, or text as UTF-8.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        if let Self::Bytes(value) = self {
            value
        } else {
            self.as_str().as_bytes()
        }
    }

    /// The elements of an array or the fields of a row.
    #[inline]
    pub fn as_list(&self) -> &[Self] {
        if let Self::List(values) = self {
            values
        } else {
            &[]
        }
    }

    /// The entries of a map.
    pub fn as_map(&self) -> &[(Self, Self)] {
        if let Self::Map(entries) = self {
            entries
        } else {
            &[]
        }
    }
}

/// Puts entries in the order in which Java's `HashMap` iterates them, given its initial capacity.
pub fn sort_as_hash_map(
    entries: &mut [(Value, Value)],
    hash: fn(&Value) -> u32,
    capacity: Option<usize>,
) {
    let buckets = (entries.len() * 4)
        .div_ceil(3)
        .max(capacity.unwrap_or(16))
        .next_power_of_two();
    entries.sort_by_cached_key(|(key, _)| {
        let hash = hash(key);
        (hash ^ (hash >> 16)) as usize % buckets
    });
}

macro_rules! value_from {
    ($($type:ty => $make:expr),*) => {$(
        impl From<$type> for Value {
            #[inline]
            fn from(value: $type) -> Self { $make(value) }
        }
    )*};
}
value_from!(bool => Value::Bool, i64 => Value::Int, f64 => Value::Double, i128 => Value::Decimal, Timestamp => Value::Timestamp, &str => Value::string, String => Value::string);

impl<T: Into<Self>> From<Option<T>> for Value {
    #[inline]
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl FromIterator<Self> for Value {
    fn from_iter<I: IntoIterator<Item = Self>>(values: I) -> Self {
        Self::List(values.into_iter().collect())
    }
}
