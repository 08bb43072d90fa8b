//! One value for each key.

use flow_model::{Value, codec};

use super::cold::{Cached, Cold};
use super::store::raise;
use super::{Backing, Bytes, Census, Changes, ENTRY_BYTES, Eviction, Garbage, Place, Slots};

/// The cached value of one key.
#[derive(Default)]
struct Cell {
    /// The encoded value; empty unless the cell `exists`.
    value: Bytes,
    exists: bool,
    dirty: bool,
    /// Whether the store has the key, or will once earlier epochs are applied.
    stored: bool,
}

impl Cell {
    /// A cell as the store has it.
    fn loaded(value: Option<&[u8]>) -> Self {
        Self {
            value: Bytes::from_slice(value.unwrap_or_default()),
            exists: value.is_some(),
            dirty: false,
            stored: value.is_some(),
        }
    }

    fn value(&self) -> Option<&[u8]> {
        self.exists.then_some(&self.value)
    }

    /// A cell that exists has one byte before its value, and any other is empty.
    fn pack(&self, out: &mut Vec<u8>) {
        out.extend(self.exists.then_some(0));
        out.extend_from_slice(&self.value);
    }

    fn size(&self, key: &[u8]) -> i64 {
        self.value()
            .map_or(0, |value| (key.len() + value.len()) as i64)
    }
}

impl Cached for Cell {
    fn memory(&self, key: &[u8]) -> usize {
        ENTRY_BYTES + key.len() + self.value.len()
    }

    fn unpack(bytes: &[u8]) -> Self {
        Self::loaded(bytes.get(1..))
    }
}

/// A state table with one value for each key, cached over the store.
pub(crate) struct Cells {
    backing: Backing,
    /// Dirty cells are marked.
    cache: Slots<Cell>,
    cold: Cold,
    buffer: Vec<u8>,
    pub(crate) bytes: usize,
    /// The change in the size of all keys and values, cached or not.
    pub(crate) growth: i64,
    pub(crate) writes: u64,
}

impl Cells {
    pub(crate) fn new(backing: Backing) -> Self {
        Self {
            backing,
            cache: Slots::default(),
            cold: Cold::default(),
            buffer: Vec::new(),
            bytes: 0,
            growth: 0,
            writes: 0,
        }
    }

    /// Fills an empty cache with the keys that it `owns`, up to `bytes_max`.
    pub(crate) fn preload(
        &mut self,
        bytes_max: usize,
        owns: impl Fn(&[u8]) -> bool,
    ) -> Result<(), String> {
        self.backing.scan(&[], &[], |key, value| {
            if owns(key) {
                let cell = Cell::loaded(Some(value));
                self.bytes += cell.memory(key);
                self.cache.insert(key, cell);
            }
            self.bytes <= bytes_max
        })?;
        self.backing.all_cached = self.bytes <= bytes_max;
        Ok(())
    }

    /// Where the cell is cached. Nowhere, if it is known not to exist.
    #[inline]
    fn load(&mut self, key: &[u8]) -> Result<Option<Place>, String> {
        match self.cold.find(&mut self.cache, &mut self.bytes, key) {
            None if !self.backing.is_cached(key) => self.read(key).map(Some),
            found => Ok(found),
        }
    }

    fn read(&mut self, key: &[u8]) -> Result<Place, String> {
        let cell = Cell::loaded(self.backing.get(key)?.as_deref());
        self.bytes += cell.memory(key);
        Ok(self.cache.insert(key, cell))
    }

    /// Whether the store has nothing to add about a key.
    fn knows(&self, key: &[u8]) -> bool {
        self.cache.search(key).is_some()
            || self.backing.is_cached(key)
            || self.cold.records.contains(key)
    }

    /// The encoded values.
    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<&[u8]>, String> {
        Ok(self.load(key)?.and_then(|place| self.cache[place].value()))
    }

    /// Visits the keys that start with `prefix`, in no particular order, until `visit` returns
    /// false.
    pub(crate) fn scan(
        &self,
        prefix: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), String> {
        let hot = self.cache.iter().map(|(key, cell)| (key, cell.value()));
        let cold = self
            .cold
            .records
            .iter()
            .map(|(key, bytes)| (key, bytes.get(1..)));
        let mut cached = hot.chain(cold).filter(|(key, _)| key.starts_with(prefix));
        let goes_on = cached.all(|(key, value)| value.is_none_or(|value| visit(key, value)));
        if !goes_on || self.backing.all_cached {
            return Ok(());
        }
        self.backing.scan(prefix, prefix, |key, value| {
            self.knows(key) || visit(key, value)
        })
    }

    /// `None` deletes.
    pub(crate) fn set(&mut self, key: &[u8], values: Option<&[Value]>) -> Result<(), String> {
        let place = match self.load(key)? {
            Some(place) => place,
            None if values.is_none() => return Ok(()),
            None => {
                self.bytes += ENTRY_BYTES + key.len();
                self.cache.insert(key, Cell::default())
            }
        };
        let cell = &mut self.cache[place];
        self.buffer.clear();
        codec::put_all(&mut self.buffer, values.unwrap_or_default());
        self.bytes = self.bytes + self.buffer.len() - cell.value.len();
        self.writes += 1;
        self.growth -= cell.size(key);
        if cell.value.len() == self.buffer.len() {
            cell.value.copy_from_slice(&self.buffer);
        } else {
            cell.value = Bytes::from_slice(&self.buffer);
        }
        cell.exists = values.is_some();
        self.growth += cell.size(key);
        if !cell.exists && !cell.stored {
            self.forget(place);
        } else if !std::mem::replace(&mut cell.dirty, true) {
            self.cache.mark(place);
        }
        Ok(())
    }

    /// Drops a deleted cell, unless it hides what the store may still have.
    fn forget(&mut self, place: Place) {
        let key = self.cache.key(place);
        if self.backing.is_cached(key) {
            self.bytes -= ENTRY_BYTES + key.len();
            self.cache.remove(place);
        }
    }

    /// Starts a batch of rows, and returns whether [`Self::read_ahead`] would help them.
    pub(crate) fn start_batch(&mut self) -> bool {
        self.cache.start_batch();
        self.cache.is_large() || !self.backing.all_cached
    }

    /// Reads the memory that lookups of these keys will need, and loads the missing ones together.
    pub(crate) fn read_ahead(&mut self, keys: &[&[u8]]) {
        if self.cache.is_large() {
            self.backing.read_ahead(keys);
            self.cache.read_ahead(keys, |cell| {
                cell.value.first().is_some_and(|byte| *byte > 0)
            });
        }
        if self.backing.all_cached {
            return;
        }

        let mut missing = keys.to_vec();
        missing.retain(|key| !self.knows(key));
        if missing.is_empty() {
            return;
        }
        missing.sort_unstable();
        missing.dedup();
        // After an error, the first row that lacks its cell meets that error itself.
        let _ = self.backing.get_many(&missing, |key, value| {
            let cell = Cell::loaded(value);
            self.bytes += cell.memory(key);
            self.cache.insert(key, cell);
            self.cache.discount_use();
        });
    }

    pub(crate) fn into_cache(self) -> Garbage {
        Box::new((self.cache, self.cold))
    }

    pub(crate) fn drain(&mut self, changes: &mut Changes) {
        self.cold.recount(&mut self.bytes);
        let mut deleted = Vec::new();
        self.cache.take_marked(|place, key, cell| {
            if !cell.dirty {
                return;
            }
            if cell.stored || cell.exists {
                changes.push(&[&self.backing.prefix, key], cell.value());
            }
            (cell.dirty, cell.stored) = (false, cell.exists);
            if !cell.exists {
                deleted.push(place);
            }
        });
        deleted.into_iter().for_each(|place| self.forget(place));
    }

    pub(crate) fn count(&self, census: &mut Census) {
        self.cold.count(&self.cache, census);
    }

    pub(crate) fn evict(&mut self, eviction: &mut Eviction) {
        let (table, hot, bytes) = (self.backing.prefix, &mut self.cache, &mut self.bytes);
        let Some(filter) = eviction.filter.clone() else {
            return self.cold.pack(hot, bytes, eviction, Cell::pack);
        };
        let mut additions = filter.additions(&table);
        let (mut evicted, mut highest) = (0, None);
        self.cold.evict(hot, bytes, eviction, |key, cell| {
            if cell.exists {
                additions.add(key);
            }
            raise(&mut highest, key);
            evicted += 1;
        });
        self.backing
            .fill_filter(&filter, evicted, |key| additions.add(key));
        self.backing.evict(highest);
    }
}
