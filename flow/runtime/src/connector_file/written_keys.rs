//! The keys of the rows that a sink has written from a compacted topic, in the job's state.
//!
//! A key is committed before its row is written, and is removed after its row is deleted. So the
//! state has all of the sink's rows after any crash, and none that only another writer knows.

use std::collections::{BTreeMap, BTreeSet};

use flow_connector_api::Record;
use flow_connector_api::sink::{Deletions, Effect};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Result};

/// An entry's name is one of these bytes and the key. Its value names the key's table.
const OF_RECORDS: u8 = 0;
const OF_ROWS: u8 = 1;
const PAGE_BYTES: usize = 256 << 10;

/// A key, and what [`Effect::Writes`] has said of its table.
pub(super) type Entry = (Vec<u8>, Vec<u8>);

/// The stored keys, and the removals that the next commit takes along.
pub(super) struct WrittenKeys {
    checkpoints: Checkpoints,
    prefix: u8,
    removed: BTreeSet<Vec<u8>>,
}

impl WrittenKeys {
    /// Returns the keys as the records of the topic have them.
    pub(super) fn new(checkpoints: Checkpoints) -> Self {
        Self {
            checkpoints,
            prefix: OF_RECORDS,
            removed: BTreeSet::new(),
        }
    }

    /// Returns the keys of a table's converted rows. Unlike the others, they need no schema to be read.
    pub(super) fn of_rows(checkpoints: Checkpoints) -> Self {
        Self {
            prefix: OF_ROWS,
            ..Self::new(checkpoints)
        }
    }

    fn name(&self, key: &[u8]) -> Vec<u8> {
        [&[self.prefix], key].concat()
    }

    pub(super) fn table(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.checkpoints.bulk_value(&self.name(key))
    }

    /// Returns the first entries, or those that follow an earlier page.
    pub(super) fn page(&self, earlier: &[Entry]) -> Result<Vec<Entry>> {
        let from = earlier.last().map(|it| [&it.0[..], &[0]].concat());
        let from = self.name(&from.unwrap_or_default());
        let mut page = self
            .checkpoints
            .bulk_page(&from, &[self.prefix + 1], PAGE_BYTES)?;
        for (name, _) in &mut page {
            name.remove(0);
        }
        Ok(page)
    }

    pub(super) fn count(&self) -> Result<u64> {
        let (mut count, mut page) = (0, self.page(&[])?);
        while !page.is_empty() {
            count += page.len() as u64;
            page = self.page(&page)?;
        }
        Ok(count)
    }

    /// Returns what must be committed before these records are written, and the keys that they leave
    /// deleted.
    pub(super) fn plan<'a>(
        &mut self,
        format: &dyn Deletions,
        records: impl Iterator<Item = &'a Record>,
    ) -> Result<(Epoch, Vec<Vec<u8>>)> {
        let (mut written, mut is_deleted) = (BTreeMap::new(), BTreeMap::new());
        for (key, record) in records.filter_map(|it| it.key.as_ref().zip(Some(it))) {
            match format.effect(record) {
                Effect::Writes(table) => {
                    written.insert(key, table);
                    is_deleted.insert(key, false)
                }
                Effect::Deletes => is_deleted.insert(key, true),
                Effect::Other => None,
            };
        }
        let mut epoch = Epoch::default();
        for (key, table) in written {
            self.removed.remove(key);
            if self.table(key)?.as_ref() != Some(&table) {
                let name = self.checkpoints.bulk_key(&self.name(key));
                epoch.checkpoints.push((name, Some(table)));
            }
        }
        let deleted = is_deleted.into_iter().filter(|it| it.1);
        Ok((epoch, deleted.map(|it| it.0.clone()).collect()))
    }

    /// Notes keys whose rows the destination has deleted.
    pub(super) fn remove(&mut self, keys: impl IntoIterator<Item = Vec<u8>>) {
        self.removed.extend(keys);
    }

    /// Returns the removals since the last call, as the changes of a commit.
    pub(super) fn take_removals(&mut self) -> Epoch {
        let names = std::mem::take(&mut self.removed).into_iter();
        let names = names.map(|key| self.name(&key));
        Epoch {
            checkpoints: Vec::from_iter(names.map(|it| (self.checkpoints.bulk_key(&it), None))),
            ..Epoch::default()
        }
    }
}
