//! Remembers some entries that exist in large groups. `DISTINCT` mostly meets values that it has
//! seen lately, and then spares the search.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;

use super::Place;
use super::name::{HEAD_BYTES, Probe};

const SLOTS: usize = 8_192;

/// An entry, for as long as its table has removed none.
#[derive(Clone, Copy, PartialEq, Eq)]
struct EntryId {
    name: u128,
    length: u8,
    group: Place,
    generation: u64,
}

/// A cache of entries that are known to exist.
#[derive(Default)]
pub(super) struct Present {
    slots: Vec<Option<EntryId>>,
    generation: u64,
}

impl Present {
    /// Notes an entry that exists or is about to be added, and returns whether it was known.
    #[inline]
    pub(super) fn note(&mut self, group: Place, name: &[u8]) -> bool {
        if name.len() > HEAD_BYTES {
            return false;
        } else if self.slots.is_empty() {
            self.slots = vec![None; SLOTS];
        }
        let id = EntryId {
            name: Probe::new(name).head,
            length: name.len() as u8,
            group,
            generation: self.generation,
        };
        let hash = FixedState::default().hash_one((id.name, group));
        self.slots[(hash >> 32) as usize % SLOTS].replace(id) == Some(id)
    }

    /// Follows each removal of an entry or a group.
    pub(super) fn forget(&mut self) {
        self.generation += 1;
    }
}
