//! What the engine reads from and hands to its shell.

use std::sync::Arc;

use flow_model::codec;

use super::{Bytes, KeyFilter, concat};

/// How many keys of an earlier run an eviction adds to the filter, for each of its own.
const EARLIER_KEYS_PER_EVICTED: usize = 4;
const BLOCK_BYTES: usize = 256 << 10;
/// The tables whose names continue after the key: an operator's entries, and its index of them.
pub(crate) const ENTRY_TABLE: u8 = 1;
pub(crate) const INDEX_TABLE: u8 = 7;

/// Returns the start of a stored entry's key, up to the end of its first column. A scan for one key
/// stays within it, so a store can skip the files that lack it.
///
/// It takes any bytes, and all that start with its result have the same result. Local stores keep
/// filters of these prefixes, so the function cannot change.
pub fn key_prefix(key: &[u8]) -> Option<&[u8]> {
    // These are the tags of timestamps, strings, bytes and integers.
    let is_common = |tag| matches!(tag, 6..=8 | 0x27..=0x38);
    let ([.., table], mut rest) = key.split_first_chunk::<{ Backing::PREFIX_BYTES }>()?;
    if ![ENTRY_TABLE, INDEX_TABLE].contains(table) || !is_common(*rest.first()?) {
        return None;
    }
    codec::take_encoded(&mut rest)?;
    Some(&key[..key.len() - rest.len()])
}

/// Why the store cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreError(pub String);

/// An ordered key-value store to which [`Changes`] are applied. The engine uses no key that starts
/// with 255.
pub trait Store: Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Visits `from <= key < to` in ascending order until `visit` returns false.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError>;

    /// Visits entries like [`Self::scan`], in descending order. This default reads the whole range
    /// first.
    fn scan_back(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        let mut entries = Vec::new();
        self.scan(from, to, &mut |key, value| {
            entries.push((key.to_vec(), value.to_vec()));
            true
        })?;
        entries.iter().rev().all(|(key, value)| visit(key, value));
        Ok(())
    }

    /// Visits the position and the value of each of these keys, which ascend.
    fn get_many(
        &self,
        keys: &[&[u8]],
        visit: &mut dyn FnMut(usize, Option<&[u8]>),
    ) -> Result<(), StoreError> {
        for (index, key) in keys.iter().enumerate() {
            visit(index, self.get(key)?.as_deref());
        }
        Ok(())
    }

    /// Scans each of these ranges, which ascend. `visit` also gets the position of the range.
    #[expect(clippy::type_complexity, reason = "an alias would be a public name")]
    fn scan_many(
        &self,
        ranges: &[[&[u8]; 2]],
        visit: &mut dyn FnMut(usize, &[u8], &[u8]),
    ) -> Result<(), StoreError> {
        for (index, [from, to]) in ranges.iter().enumerate() {
            self.scan(from, to, &mut |key, value| {
                visit(index, key, value);
                true
            })?;
        }
        Ok(())
    }
}

/// The store of an engine that starts from nothing and never evicts its caches.
pub struct EmptyStore;

impl Store for EmptyStore {
    fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(None)
    }

    fn scan(
        &self,
        _: &[u8],
        _: &[u8],
        _: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        Ok(())
    }
}

/// The writes and deletions of one epoch, to be applied in order.
#[derive(Debug, Default)]
pub struct Changes {
    /// One growing buffer would be copied, and leave its earlier sizes behind. No change spans two.
    blocks: Vec<Vec<u8>>,
    lengths: Vec<(u32, Option<u32>)>,
}

impl Changes {
    /// Appends a change whose key is given in parts.
    pub fn push(&mut self, key: &[&[u8]], value: Option<&[u8]>) {
        let key_length: usize = key.iter().map(|part| part.len()).sum();
        let length = key_length + value.map_or(0, <[u8]>::len);
        match self.blocks.last() {
            // Most epochs are small.
            None => self.blocks.push(Vec::new()),
            Some(last) if last.len() + length > BLOCK_BYTES => {
                // Large changes would leave too much of a whole block unused.
                let capacity = if length > BLOCK_BYTES / 8 {
                    length
                } else {
                    BLOCK_BYTES
                };
                self.blocks.push(Vec::with_capacity(capacity));
            }
            Some(_) => {}
        }
        let block = self.blocks.last_mut().expect("there is one");
        key.iter()
            .copied()
            .chain(value)
            .for_each(|part| block.extend_from_slice(part));
        self.lengths
            .push((key_length as u32, value.map(|value| value.len() as u32)));
    }

    /// Keys and values. `None` is a deletion.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let (mut blocks, mut rest) = (self.blocks.iter(), &[][..]);
        let mut take = move |length: u32| loop {
            match rest.split_off(..length as usize) {
                Some(bytes) => return bytes,
                None => rest = blocks.next().expect("the lengths add up"),
            }
        };
        self.lengths
            .iter()
            .map(move |(key, value)| (take(*key), value.map(&mut take)))
    }

    /// The number of changes.
    pub fn len(&self) -> usize {
        self.lengths.len()
    }

    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        self.lengths.is_empty()
    }
}

/// One table of the store.
#[derive(Clone)]
pub(crate) struct Backing {
    store: Arc<dyn Store>,
    pub(super) prefix: [u8; Self::PREFIX_BYTES],
    /// The cache has everything, so the store is not read.
    pub(super) all_cached: bool,
    /// If known, a bound above all evicted keys. New ids and times usually exceed it, and then cost
    /// no lookup.
    ceiling: Option<Bytes>,
    /// Set by the first eviction. It has all evicted keys.
    filter: Option<Arc<KeyFilter>>,
    /// The filter may lack the keys from this one on that an earlier run has stored, and is not
    /// used yet.
    unfiltered: Option<Bytes>,
}

impl Backing {
    pub(crate) const PREFIX_BYTES: usize = 5;

    pub(crate) fn open(
        store: &Arc<dyn Store>,
        [a, b, c, d]: [u8; 4],
        table: u8,
    ) -> Result<Self, StoreError> {
        let (prefix, mut all_cached) = ([a, b, c, d, table], true);
        store.scan(&prefix, &[a, b, c, d, table + 1], &mut |_, _| {
            all_cached = false;
            false
        })?;
        Ok(Self {
            store: store.clone(),
            prefix,
            all_cached,
            ceiling: None,
            filter: None,
            unfiltered: None,
        })
    }

    /// Adds some keys of earlier runs to the filter, so that it becomes usable after a restart
    /// without delaying that. `add` gets each stored key, and adds what will be looked up.
    /// `evicted` counts the keys that the cache drops. Call it before [`Self::evict`].
    pub(super) fn fill_filter(
        &mut self,
        filter: &Arc<KeyFilter>,
        evicted: usize,
        mut add: impl FnMut(&[u8]),
    ) {
        if self.filter.replace(Arc::clone(filter)).is_none() && !self.all_cached {
            self.unfiltered = Some(Bytes::new());
        }
        let Some(from) = self.unfiltered.as_ref().filter(|_| !filter.is_crowded()) else {
            return;
        };
        let (mut left, mut next) = (evicted * EARLIER_KEYS_PER_EVICTED, None);
        let scanned = self.scan(from, &[], |key, _| {
            if left == 0 {
                next = Some(Bytes::from_slice(key));
                return false;
            }
            add(key);
            left -= 1;
            true
        });
        // The job does not depend on this read. If it needs the same keys, it meets the error
        // itself.
        if scanned.is_ok() {
            self.unfiltered = next;
        }
    }

    /// Records that the cache drops keys up to this one, with all that extend them. They are in the
    /// filter.
    pub(super) fn evict(&mut self, highest: Option<Bytes>) {
        if (self.all_cached || self.ceiling.is_some())
            && let Some(highest) = highest
        {
            self.ceiling = self.ceiling.take().max(Some(concat(&[&highest, &[0xff]])));
            self.all_cached = false;
        }
    }

    /// Whether the cache has everything that starts with `key`, which is of a kind that the table
    /// adds to the filter.
    #[inline]
    pub(super) fn is_cached(&self, key: &[u8]) -> bool {
        self.all_cached || self.was_never_evicted(key)
    }

    /// Brings what the filter has for these keys into the processor's cache.
    pub(super) fn read_ahead(&self, keys: &[&[u8]]) {
        if let Some(filter) = &self.filter {
            std::hint::black_box(
                keys.iter()
                    .filter(|key| filter.lacks(&self.prefix, key))
                    .count(),
            );
        }
    }

    fn was_never_evicted(&self, key: &[u8]) -> bool {
        let filter = self.filter.as_ref().filter(|_| self.unfiltered.is_none());
        self.ceiling.as_deref().is_some_and(|ceiling| key > ceiling)
            || filter.is_some_and(|filter| filter.lacks(&self.prefix, key))
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, String> {
        if self.is_cached(key) {
            Ok(None)
        } else {
            self.store
                .get(&concat(&[&self.prefix, key]))
                .map_err(|error| error.0)
        }
    }

    /// Visits each of these keys, which ascend, with its value.
    pub(super) fn get_many(
        &self,
        keys: &[&[u8]],
        mut visit: impl FnMut(&[u8], Option<&[u8]>),
    ) -> Result<(), StoreError> {
        let full = Vec::from_iter(keys.iter().map(|key| concat(&[&self.prefix, key])));
        let full = Vec::from_iter(full.iter().map(|key| &key[..]));
        (self.store).get_many(&full, &mut |index, value| visit(keys[index], value))
    }

    /// Visits the key, the name and the value of the entries in these lists, which ascend. A list
    /// is a key and the start of names.
    pub(super) fn scan_lists(
        &self,
        lists: &[[&[u8]; 2]],
        mut visit: impl FnMut(&[u8], &[u8], &[u8]),
    ) -> Result<(), StoreError> {
        let end = |[key, list]: &[&[u8]; 2]| concat(&[&self.prefix, key, list, &[0xff]]);
        let ends = Vec::from_iter(lists.iter().map(end));
        let ranges = Vec::from_iter(ends.iter().map(|end| [&end[..end.len() - 1], end]));
        self.store.scan_many(&ranges, &mut |index, full, value| {
            let [key, _] = lists[index];
            visit(key, &full[self.prefix.len() + key.len()..], value);
        })
    }

    /// The size of all keys and values.
    pub(crate) fn measure(&self) -> Result<i64, StoreError> {
        let mut bytes = 0;
        self.scan(&[], &[], |key, value| {
            bytes += (key.len() + value.len()) as i64;
            true
        })
        .map_err(StoreError)?;
        Ok(bytes)
    }

    /// Visits the keys from `from` on that start with `within`.
    pub(super) fn scan(
        &self,
        from: &[u8],
        within: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), String> {
        let (from, to) = (
            concat(&[&self.prefix, from]),
            concat(&[&self.prefix, within, &[0xff]]),
        );
        self.store
            .scan(&from, &to, &mut |key, value| {
                visit(&key[self.prefix.len()..], value)
            })
            .map_err(|error| error.0)
    }

    /// Visits the keys below `to` that start with `within`, in descending order.
    pub(super) fn scan_back(
        &self,
        to: &[u8],
        within: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), String> {
        let (from, to) = (concat(&[&self.prefix, within]), concat(&[&self.prefix, to]));
        self.store
            .scan_back(&from, &to, &mut |key, value| {
                visit(&key[self.prefix.len()..], value)
            })
            .map_err(|error| error.0)
    }
}

/// Raises `highest` to `key`.
pub(super) fn raise(highest: &mut Option<Bytes>, key: &[u8]) {
    if highest.as_deref() < Some(key) {
        *highest = Some(Bytes::from_slice(key));
    }
}

#[cfg(test)]
mod tests {
    use flow_model::Value;

    use super::*;

    #[test]
    fn the_prefix_of_a_key_ends_with_its_first_column() {
        let columns = [
            i64::MIN.into(),
            Value::Int(0),
            i64::MAX.into(),
            Value::string("a\0b"),
            Value::millis(1),
        ];
        for column in columns {
            let prefix = [&[9, 9, 9, 9, ENTRY_TABLE][..], &codec::to_bytes(&[column])].concat();
            let key = [&prefix[..], b"name"].concat();
            assert_eq!(key_prefix(&key), Some(&prefix[..]));
        }
    }

    #[test]
    fn all_bytes_that_start_with_a_prefix_have_that_prefix() {
        let rng = &mut fastrand::Rng::with_seed(1);
        let mut extended = |start: &[u8]| {
            let tail = (0..rng.usize(..14)).map(|_| rng.u8(..) >> rng.u8(..8));
            Vec::from_iter(start.iter().copied().chain(tail))
        };
        let mut found = 0;
        for _ in 0..100_000 {
            let key = extended(&[9, 9, 9, 9, INDEX_TABLE]);
            if let Some(prefix) = key_prefix(&key) {
                assert_eq!(key_prefix(&extended(prefix)), Some(prefix));
                found += 1;
            }
        }
        assert!(found > 1_000);
    }

    #[test]
    fn changes_of_any_size_come_back_in_order() {
        let (mut rng, mut changes, mut expected) =
            (fastrand::Rng::with_seed(1), Changes::default(), Vec::new());
        for byte in 0..=255 {
            let value =
                (byte % 5 > 0).then(|| vec![byte; rng.usize(..2 * BLOCK_BYTES) >> rng.u8(..22)]);
            changes.push(&[b"k", &[byte]], value.as_deref());
            expected.push(([b'k', byte], value));
        }
        assert!(
            changes.iter().eq(expected
                .iter()
                .map(|(key, value)| (&key[..], value.as_deref())))
        );
    }
}
