//! An ordered map for each key. The entries of one key are loaded together, so they must fit in memory.

use std::collections::BTreeMap;
use std::ops::Bound;

use hashbrown::HashSet;

use super::{Backing, Bytes, Changes, ENTRY_BYTES, concat};

pub(super) struct Entry {
    value: Bytes,
    dirty: bool,
    /// Whether the store may have the key.
    stored: bool,
}

pub(crate) struct Sorted {
    pub(super) backing: Backing,
    pub(super) cache: BTreeMap<Bytes, Entry>,
    loaded: HashSet<Bytes>,
    dirty: Vec<Bytes>,
    deleted: Vec<Bytes>,
    pub(crate) bytes: usize,
    pub(crate) writes: u64,
}

impl Sorted {
    pub(crate) fn new(backing: Backing) -> Self {
        Self {
            backing,
            cache: BTreeMap::new(),
            loaded: HashSet::new(),
            dirty: Vec::new(),
            deleted: Vec::new(),
            bytes: 0,
            writes: 0,
        }
    }

    /// Caches an entry of the store, unless a newer one is cached.
    pub(super) fn adopt(&mut self, key: &[u8], value: &[u8]) {
        self.cache.entry(Bytes::from_slice(key)).or_insert_with(|| {
            self.bytes += ENTRY_BYTES + key.len() + value.len();
            Entry {
                value: Bytes::from_slice(value),
                dirty: false,
                stored: true,
            }
        });
    }

    fn is_loaded(&self, key: &[u8]) -> bool {
        self.backing.all_cached || self.loaded.contains(key)
    }

    fn load(&mut self, key: &[u8]) -> Result<(), String> {
        if self.is_loaded(key) {
            return Ok(());
        }
        self.loaded.insert(Bytes::from_slice(key));
        self.bytes += ENTRY_BYTES / 2 + key.len();
        self.backing.clone().scan(key, key, |key, value| {
            self.adopt(key, value);
            true
        })
    }

    pub(crate) fn get(&self, key: &[u8], name: &[u8]) -> Result<Option<Bytes>, String> {
        let full = concat(&[key, name]);
        match self.cache.get(&full) {
            None if !self.is_loaded(key) => Ok(self.backing.get(&full)?.map(Bytes::from_vec)),
            entry => Ok(entry.map(|entry| Bytes::from_slice(&entry.value))),
        }
    }

    /// Names and values from `first` to all that start with `last`.
    pub(crate) fn range<'a>(
        &'a mut self,
        key: &[u8],
        first: &[u8],
        last: &[u8],
    ) -> Result<impl DoubleEndedIterator<Item = (&'a [u8], &'a [u8])> + use<'a>, String> {
        self.load(key)?;
        let (from, to, skip) = (
            concat(&[key, first]),
            concat(&[key, last, &[0xff]]),
            key.len(),
        );
        let bounds = (
            Bound::Included(&*from),
            Bound::Excluded(&**(&to).max(&from)),
        );
        Ok(self
            .cache
            .range::<[u8], _>(bounds)
            .map(move |(name, entry)| (&name[skip..], &*entry.value)))
    }

    pub(crate) fn put(&mut self, key: &[u8], name: &[u8], value: &[u8]) {
        let stored = !self.is_loaded(key);
        let entry = self.cache.entry(concat(&[key, name])).or_insert_with(|| {
            self.bytes += ENTRY_BYTES + key.len() + name.len();
            Entry {
                value: Bytes::new(),
                dirty: false,
                stored,
            }
        });
        self.bytes = self.bytes + value.len() - entry.value.len();
        self.writes += 1;
        entry.value = Bytes::from_slice(value);
        if !std::mem::replace(&mut entry.dirty, true) {
            self.dirty.push(concat(&[key, name]));
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8], name: &[u8]) -> Result<(), String> {
        self.load(key)?;
        self.remove_cached(&concat(&[key, name]));
        Ok(())
    }

    pub(super) fn remove_cached(&mut self, key: &[u8]) {
        if let Some((key, entry)) = self.cache.remove_entry(key) {
            self.bytes -= ENTRY_BYTES + key.len() + entry.value.len();
            self.deleted.extend(entry.stored.then_some(key));
        }
    }

    pub(crate) fn drain(&mut self, changes: &mut Changes) {
        for key in std::mem::take(&mut self.deleted) {
            changes.push(&[&self.backing.prefix, &key], None);
        }
        for key in std::mem::take(&mut self.dirty) {
            if let Some(entry) = self.cache.get_mut(&key).filter(|entry| entry.dirty) {
                (entry.dirty, entry.stored) = (false, true);
                changes.push(&[&self.backing.prefix, &key], Some(&entry.value));
            }
        }
    }

    pub(crate) fn evict(&mut self) {
        assert!(
            self.dirty.is_empty() && self.deleted.is_empty(),
            "caches are evicted between epochs"
        );
        self.backing.all_cached &= self.cache.is_empty();
        (self.cache, self.loaded, self.bytes) = (BTreeMap::new(), HashSet::new(), 0);
    }
}
