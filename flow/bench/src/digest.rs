//! The table that a topic holds, as a checksum that does not depend on the order of rows.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::Result;

pub(crate) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digest {
    pub(crate) rows: usize,
    checksum: u64,
}

impl Digest {
    /// Compares it with the first result of its case, or makes it that result.
    pub(crate) fn check(self, first: &mut Option<Self>, case: &str) -> Result {
        let first = *first.get_or_insert(self);
        if self != first || self.rows == 0 {
            return Err(format!("{case} gives {self:?}, and at first {first:?}").into());
        }
        Ok(())
    }
}

/// Hashes of all records without a key, and of the last value of each key.
#[derive(Default)]
pub(crate) struct Table {
    appended: Vec<u64>,
    upserted: HashMap<u64, u64>,
}

impl Table {
    pub(crate) fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        match (key, value) {
            (None, _) => self.appended.push(hash(value)),
            (Some(key), None) => _ = self.upserted.remove(&hash(key)),
            (Some(key), Some(value)) => _ = self.upserted.insert(hash(key), hash((key, value))),
        }
    }

    pub(crate) fn digest(&self) -> Digest {
        let rows = self.appended.iter().chain(self.upserted.values());
        Digest {
            rows: rows.clone().count(),
            checksum: rows.fold(0, |sum, row| sum.wrapping_add(*row)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records are `value`, `key=value`, or `key=` for a tombstone.
    fn digest(records: &str) -> Digest {
        let mut table = Table::default();
        let part = |text: &str| (!text.is_empty()).then(|| text.as_bytes().to_vec());
        for record in records.split(' ') {
            let (key, value) = record.split_once('=').unwrap_or(("", record));
            table.apply(part(key).as_deref(), part(value).as_deref());
        }
        table.digest()
    }

    #[test]
    fn only_the_final_table_counts() {
        assert_eq!(digest("a b"), digest("b a"));
        assert_ne!(digest("a a b"), digest("a b b"));
        assert_eq!(digest("k=1 j=5 k=2 j="), digest("k=2"));
        assert_ne!(digest("k=1 j=2"), digest("k=2 j=1"));
    }
}
