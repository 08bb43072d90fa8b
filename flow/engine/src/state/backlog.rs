//! A multiset of byte strings in which opposite changes cancel, and which is worked off in order.

use std::sync::Arc;

use super::{Backing, Bytes, Sorted, Store, StoreError, decode_int, ints};

/// The table of an operator's postponed work, or of a sink's held rows.
pub(crate) const BACKLOG_TABLE: u8 = 8;
/// The table of the errors that the current rows of a view cause.
pub(crate) const ERROR_TABLE: u8 = 9;
/// How many items are read from the store at once.
const PAGE: usize = 256;

/// Items with counts that are not zero. No item starts with the byte 255.
pub(crate) struct Backlog {
    /// Its only key is empty.
    pub(crate) entries: Sorted,
    /// A lower bound of all items, unless there are none. It skips the store's tombstones.
    start: Option<Bytes>,
    taken: usize,
}

impl Backlog {
    pub(crate) fn open(
        store: &Arc<dyn Store>,
        prefix: [u8; 4],
        table: u8,
    ) -> Result<Self, StoreError> {
        let entries = Sorted::new(Backing::open(store, prefix, table)?);
        Ok(Self {
            start: (!entries.is_unused()).then(Bytes::new),
            entries,
            taken: 0,
        })
    }

    pub(crate) fn count(&mut self, item: &[u8]) -> Result<i64, String> {
        Ok(self.entries.get(&[], item)?.map_or(0, decode_int))
    }

    pub(crate) fn add(&mut self, item: &[u8], weight: i64) -> Result<(), String> {
        if self.start.as_deref().is_none_or(|start| item < start) {
            self.start = Some(Bytes::from_slice(item));
        }
        match self.count(item)? + weight {
            0 => self.entries.remove(&[], item),
            count => self.entries.put(&[], item, &ints(&[count])),
        }
    }

    /// Returns the lowest item and its count.
    pub(crate) fn first(&mut self) -> Result<Option<(&[u8], i64)>, String> {
        let Some(start) = &self.start else {
            return Ok(None);
        };
        let first = self.entries.first(&[], start, &[])?;
        self.start = first.map(|(item, _)| Bytes::from_slice(item));
        Ok(first.map(|(item, count)| (item, decode_int(count))))
    }

    /// Removes the lowest item, and returns it with its count.
    pub(crate) fn pop(&mut self) -> Result<Option<(Bytes, i64)>, String> {
        let Some((item, count)) = self.first()? else {
            return Ok(None);
        };
        let item = Bytes::from_slice(item);
        self.taken += 1;
        if self.taken.is_multiple_of(PAGE) {
            drop(self.entries.leading(&[], [&item, &[]], PAGE)?);
        }
        self.entries.remove(&[], &item)?;
        Ok(Some((item, count)))
    }
}
