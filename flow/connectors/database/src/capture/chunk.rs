//! The rows of one query of a snapshot, while the log catches up with that query.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Change, Image, Key, Layout, Parent};

/// A chunk ends at this size, however few rows it has.
const BYTES_MAX: usize = 16 << 20;
/// A table without a key has no order to resume in, so it is one chunk.
const KEYLESS_BYTES_MAX: usize = 128 << 20;

/// The rows of one snapshot query, with the keys that the log has changed since.
pub(crate) struct Chunk {
    layout: Arc<Layout>,
    has_key: bool,
    rows_max: usize,
    rows: Vec<Image>,
    bytes: usize,
    /// The last state in the log of each row that it has changed; none for a deleted one.
    changed: BTreeMap<Key, Option<Change>>,
    changed_bytes: usize,
}

impl Chunk {
    pub(crate) fn new(layout: Arc<Layout>, has_key: bool, rows_max: usize) -> Self {
        Self {
            layout,
            has_key,
            rows_max: match has_key {
                true => rows_max,
                false => KEYLESS_BYTES_MAX / size_of::<Change>() + 1,
            },
            rows: Vec::new(),
            bytes: 0,
            changed: BTreeMap::new(),
            changed_bytes: 0,
        }
    }

    /// The LIMIT of its query.
    pub(crate) fn rows_max(&self) -> usize {
        self.rows_max
    }

    fn is_full(&self) -> bool {
        self.has_key && (self.rows.len() >= self.rows_max || self.bytes >= BYTES_MAX)
    }

    /// Takes the next row of the query, unless it has to be left to the next chunk.
    pub(crate) fn push(&mut self, row: Image) -> Result<(), String> {
        if !self.is_full() {
            self.bytes += row.bytes();
            self.rows.push(row);
        }
        if !self.has_key && self.bytes > KEYLESS_BYTES_MAX {
            return Err(format!(
                "table {} needs a primary key, because its rows take more than {} MiB",
                self.layout.names.join("."),
                KEYLESS_BYTES_MAX >> 20
            ));
        }
        Ok(())
    }

    /// The last key of its range; none if that reaches to the end of the table.
    pub(crate) fn end(&self) -> Option<&Key> {
        let last = self.rows.last().filter(|_| self.is_full());
        last.map(|row| &row.key)
    }

    /// The keys of its first and its last row.
    pub(super) fn outer_keys(&self) -> Vec<&Key> {
        let rows = self.rows.first().into_iter().chain(self.rows.last());
        rows.map(|row| &row.key).collect()
    }

    /// How many rows of this table fit in a chunk.
    pub(super) fn fitting_rows(&self) -> usize {
        (self.rows.len().saturating_mul(BYTES_MAX) / self.bytes.max(1)).max(1)
    }

    /// Returns the row of a key, after the changes so far.
    fn get(&self, key: &Key) -> Option<&Image> {
        match self.changed.get(key) {
            Some(change) => change.as_ref()?.after.as_ref(),
            None => self.rows.iter().find(|row| row.key == *key),
        }
    }

    pub(super) fn has_child_of(&self, parents: &[Parent]) -> bool {
        let changed = self.changed.values().flatten().flat_map(Change::images);
        let own = self.rows.iter().chain(changed).flat_map(|row| &row.parents);
        !BTreeSet::from_iter(own).is_disjoint(&parents.iter().collect())
    }

    /// Applies the old and the new row of a logged change. The caller leaves out a row that is not
    /// in the chunk's range. It does not matter whether the query has seen that change.
    pub(super) fn apply(&mut self, layout: &Arc<Layout>, [old, mut new]: [Option<Image>; 2]) {
        // Omitted values come from the row under the new key. If the query saw later values or
        // another row there, a complete log has a later change that replaces them. Nothing would
        // correct values from the old key, under which the query may have seen another row too.
        if let Some(new) = new.as_mut().filter(|it| !it.unknown.is_empty())
            && let Some(known) = self.get(&new.key).filter(|it| it.unknown.is_empty())
        {
            new.fill_from(&known.values);
        }
        self.changed_bytes += old.iter().chain(&new).map(Image::bytes).sum::<usize>();
        self.changed.extend(old.map(|row| (row.key, None)));
        if let Some(mut row) = new {
            let key = std::mem::take(&mut row.key);
            self.changed
                .insert(key, Some(Change::of_snapshot(layout, row)));
        }
    }

    /// Whether a row lacks large values that the log has left out. This counts only at the mark,
    /// because such a row may still be deleted or leave the range.
    pub(super) fn lacks_values(&self) -> bool {
        let mut changed = self.changed.values().flatten().flat_map(Change::images);
        changed.any(|row| !row.unknown.is_empty())
    }

    /// Whether it has to be read again: the changes take too much memory, or there is no key that
    /// tells whether the query has seen them.
    pub(super) fn is_spoiled(&self) -> bool {
        self.changed_bytes > if self.has_key { 4 * BYTES_MAX } else { 0 }
    }

    pub(super) fn into_changes(self) -> Vec<Change> {
        let mut changes = Vec::with_capacity(self.rows.len());
        let rows = self.rows.into_iter();
        let unchanged = rows.filter(|row| !self.changed.contains_key(&row.key));
        changes.extend(unchanged.map(|row| Change::of_snapshot(&self.layout, row)));
        changes.extend(self.changed.into_values().flatten());
        changes
    }
}
