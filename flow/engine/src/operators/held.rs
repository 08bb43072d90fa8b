//! What an operator that [folds updates](flow_plan::Plan::folds_updates) has not emitted or stored
//! yet, by key.

use flow_model::Value;

use crate::state::{Bytes, Place, Slots};

/// Memory of a key beyond its bytes.
const KEY_BYTES: usize = 96;

/// The folded updates of an operator, by key.
#[derive(Default)]
pub(crate) struct Held {
    /// The held values, in the order in which their keys arrived.
    items: Slots<Vec<Value>>,
    /// About the memory of the values, or of the rows that they stand for.
    pub(crate) bytes: usize,
}

impl Held {
    /// Takes the values of a key, which are empty if nothing is held. Also returns where to
    /// [put](Self::put) them.
    pub(super) fn take(&mut self, key: &[u8]) -> (Place, Vec<Value>) {
        let place = self.items.find(key).unwrap_or_else(|| {
            self.bytes += KEY_BYTES + key.len();
            self.items.insert(key, Vec::new())
        });
        (place, std::mem::take(&mut self.items[place]))
    }

    pub(super) fn put(&mut self, place: Place, values: Vec<Value>) {
        self.items[place] = values;
    }

    /// Takes the keys for which something is held.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = (Bytes, Vec<Value>)> + use<> {
        self.bytes = 0;
        let items = std::mem::take(&mut self.items).into_entries();
        items.filter(|(_, values)| !values.is_empty())
    }
}
