//! One value for each key.

use flow_model::{Value, codec};
use hashbrown::HashMap;

use super::{Backing, Bytes, Changes, ENTRY_BYTES, decode};

#[derive(Default)]
struct Cell {
    value: Option<Bytes>,
    dirty: bool,
    /// Whether the store has the key, or will once earlier epochs are applied.
    stored: bool,
}

pub(crate) struct Cells {
    backing: Backing,
    cache: HashMap<Bytes, Cell>,
    dirty: Vec<Bytes>,
    buffer: Vec<u8>,
    pub(crate) bytes: usize,
    pub(crate) writes: u64,
}

impl Cells {
    pub(crate) fn new(backing: Backing) -> Self {
        Self {
            backing,
            cache: HashMap::new(),
            dirty: Vec::new(),
            buffer: Vec::new(),
            bytes: 0,
            writes: 0,
        }
    }

    fn load(&mut self, key: &[u8]) -> Result<(), String> {
        if !self.backing.all_cached && !self.cache.contains_key(key) {
            let value = self.backing.get(key)?.map(Bytes::from_vec);
            self.bytes += ENTRY_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len);
            self.cache.insert(
                Bytes::from_slice(key),
                Cell {
                    stored: value.is_some(),
                    value,
                    dirty: false,
                },
            );
        }
        Ok(())
    }

    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<Vec<Value>>, String> {
        self.load(key)?;
        Ok(self
            .cache
            .get(key)
            .and_then(|cell| cell.value.as_deref())
            .map(decode))
    }

    /// `None` deletes.
    pub(crate) fn set(&mut self, key: &[u8], values: Option<&[Value]>) -> Result<(), String> {
        self.load(key)?;
        let cell = match self.cache.get_mut(key) {
            Some(cell) => cell,
            None if values.is_none() => return Ok(()),
            None => {
                self.bytes += ENTRY_BYTES + key.len();
                self.cache.entry(Bytes::from_slice(key)).or_default()
            }
        };
        self.buffer.clear();
        codec::put_all(&mut self.buffer, values.unwrap_or_default());
        self.bytes = self.bytes + self.buffer.len() - cell.value.as_ref().map_or(0, Bytes::len);
        self.writes += 1;
        cell.value = values.map(|_| Bytes::from_slice(&self.buffer));
        if !std::mem::replace(&mut cell.dirty, true) {
            self.dirty.push(Bytes::from_slice(key));
        }
        Ok(())
    }

    pub(crate) fn drain(&mut self, changes: &mut Changes) {
        for key in std::mem::take(&mut self.dirty) {
            let cell = self.cache.get_mut(&key).expect("dirty cells stay cached");
            if cell.stored || cell.value.is_some() {
                changes.push(&[&self.backing.prefix, &key], cell.value.as_deref());
            }
            (cell.dirty, cell.stored) = (false, cell.value.is_some());
            if !cell.stored && self.backing.all_cached {
                self.cache.remove(&key);
                self.bytes -= ENTRY_BYTES + key.len();
            }
        }
    }

    pub(crate) fn evict(&mut self) {
        assert!(self.dirty.is_empty(), "caches are evicted between epochs");
        self.backing.all_cached &= self.cache.is_empty();
        (self.cache, self.bytes) = (HashMap::new(), 0);
    }
}
