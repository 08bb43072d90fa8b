//! The values of one column, in buffers that Arrow takes without a copy.

use crate::{DataType, Value};

/// The buffers of a [`Column`]. A NULL takes the place of a zero or of an empty text.
#[derive(Debug)]
pub enum Buffers {
    /// The values of a BIGINT.
    Ints(Vec<i64>),
    /// The values of a DOUBLE.
    Doubles(Vec<f64>),
    /// The offsets at which the values of a STRING start and end, and their UTF-8.
    Texts(Vec<i32>, Vec<u8>),
    /// The values of any other type.
    Values(Vec<Value>),
}

/// The values that some rows have in one column.
#[derive(Debug)]
pub struct Column {
    /// The values.
    pub buffers: Buffers,
    /// Whether each value is not NULL.
    pub is_valid: Vec<bool>,
}

impl Column {
    /// Creates a column with room for this many rows.
    pub fn new(data_type: &DataType, rows: usize) -> Self {
        let buffers = match data_type {
            DataType::BigInt => Buffers::Ints(Vec::with_capacity(rows)),
            DataType::Double => Buffers::Doubles(Vec::with_capacity(rows)),
            DataType::String => Buffers::Texts(vec![0], Vec::new()),
            _ => Buffers::Values(Vec::with_capacity(rows)),
        };
        Self {
            buffers,
            is_valid: Vec::with_capacity(rows),
        }
    }

    /// Appends a value of the column's type.
    #[inline]
    pub fn push(&mut self, value: Value) {
        self.is_valid.push(!value.is_null());
        match &mut self.buffers {
            Buffers::Ints(all) => all.push(value.as_int()),
            Buffers::Doubles(all) => all.push(value.as_double()),
            Buffers::Texts(offsets, bytes) => push_text(offsets, bytes, value.as_str().as_bytes()),
            Buffers::Values(all) => all.push(value),
        }
    }

    /// Keeps only the first rows.
    pub fn truncate(&mut self, rows: usize) {
        self.is_valid.truncate(rows);
        match &mut self.buffers {
            Buffers::Ints(all) => all.truncate(rows),
            Buffers::Doubles(all) => all.truncate(rows),
            Buffers::Texts(offsets, bytes) => {
                offsets.truncate(rows + 1);
                bytes.truncate(offsets[offsets.len() - 1] as usize);
            }
            Buffers::Values(all) => all.truncate(rows),
        }
    }
}

/// Appends to the buffers of [`Buffers::Texts`].
#[inline]
pub fn push_text(offsets: &mut Vec<i32>, bytes: &mut Vec<u8>, text: &[u8]) {
    bytes.extend_from_slice(text);
    offsets.push(i32::try_from(bytes.len()).expect("a column holds only one chunk of records"));
}
