//! Finds the keys of the rows in the stored state of an operator.

use flow_model::codec;
use flow_plan::{Keyed, Operator, Plan, StateDescription, UnknownRows};

use crate::keyed::CELL_TABLE;
use crate::state::ENTRY_TABLE;

/// The rows of one input of an operator that stores them all by their key.
pub struct StoredRows {
    /// The number of the input.
    pub side: usize,
    /// The start of the names of their entries.
    pub prefix: Vec<u8>,
    /// The columns of the input that make up the key.
    pub key: Vec<usize>,
    /// Whether a key has at most one row.
    pub is_unique: bool,
}

impl StoredRows {
    /// Returns the inputs of which a state has all rows.
    pub fn of(plan: &Plan, state: &StateDescription) -> Vec<Self> {
        let Operator::Keyed { keys, logic, .. } = &plan.nodes[state.node].operator else {
            return Vec::new();
        };
        let (table, sides) = match logic {
            Keyed::Normalize => (CELL_TABLE, 0..1),
            Keyed::OldRows(old_rows)
                if old_rows.is_unique && old_rows.unknown != UnknownRows::MayBeEarlier =>
            {
                (CELL_TABLE, 0..1)
            }
            Keyed::Join(_) => (ENTRY_TABLE, 0..2),
            Keyed::TemporalJoin(..) => (ENTRY_TABLE, 1..2),
            _ => return Vec::new(),
        };
        let rows = sides.map(|side| Self {
            side,
            prefix: [&state.prefix[..], &[table]].concat(),
            key: keys[side].clone(),
            is_unique: table == CELL_TABLE,
        });
        rows.collect()
    }

    /// Returns the encoded key of an entry behind the prefix, if that is one of these rows.
    pub fn key_of(&self, name: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let (mut rest, mut key) = (&name[self.prefix.len()..], Vec::new());
        for _ in &self.key {
            key.extend(codec::take_encoded(&mut rest)?);
        }
        // In a join, the number of the input follows the key. An empty value marks a deletion.
        let side = (!self.is_unique).then_some(self.side as i64);
        (!value.is_empty() && codec::take_int(&mut rest) == side).then_some(key)
    }
}
