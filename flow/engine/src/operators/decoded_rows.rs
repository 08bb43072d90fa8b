//! The stored rows that a join has matched lately, decoded. A stream mostly meets the same few rows
//! of a table, and a clone of a row shares its strings.

use std::hash::BuildHasher;

use flow_model::Value;
use foldhash::fast::FixedState;

use crate::state::decode_into;

const ROWS: usize = 256;
/// Larger rows are decoded each time, which bounds the memory.
const ROW_BYTES_MAX: usize = 2 << 10;
/// So many bytes of a row choose its place, together with its length.
const HASHED_BYTES: usize = 32;

/// One slot of the cache, with a row in both forms.
#[derive(Default)]
struct Place {
    /// The hash of the last row that was not found here. A row is kept when it comes again.
    missed: u64,
    encoded: Vec<u8>,
    values: Vec<Value>,
}

/// A small cache of decoded rows.
#[derive(Default)]
pub(crate) struct DecodedRows(Vec<Place>);

impl DecodedRows {
    /// Decodes a row like [`decode_into`], from the cache if possible.
    pub(super) fn append(&mut self, values: &mut Vec<Value>, row: &[u8]) {
        if self.0.is_empty() {
            self.0.resize_with(ROWS, Place::default);
        }
        let hash = FixedState::default().hash_one((row.len(), &row[..row.len().min(HASHED_BYTES)]));
        let place = &mut self.0[(hash >> 32) as usize % ROWS];
        if place.encoded != row {
            if std::mem::replace(&mut place.missed, hash) != hash || row.len() > ROW_BYTES_MAX {
                return decode_into(values, row);
            }
            row.clone_into(&mut place.encoded);
            Value::clear(&mut place.values);
            decode_into(&mut place.values, row);
        }
        values.extend_from_slice(&place.values);
    }
}
