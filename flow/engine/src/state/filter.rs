//! A Bloom filter of the keys that have left the caches. Most keys that the store lacks then cost
//! no read.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use foldhash::fast::FixedState;

/// All bits of a key are in one word, so that a test costs one cache miss.
const BITS_SET: usize = 4;
/// With more keys in a word, a fifth of the absent keys pass.
const KEYS_PER_WORD_MAX: usize = 18;
/// Keys are added in batches, so that their cache misses overlap.
const BATCH_KEYS: usize = 256;

/// All tables of a job share one. Only [`crate::Engine::evict`] adds to it, when the store has
/// every change: a table that no longer finds a key absent then finds in the store what it has in
/// its cache.
pub(crate) struct KeyFilter {
    words: Box<[AtomicU64]>,
    keys: AtomicUsize,
}

/// Keys of one table. They are in the filter once this is dropped.
pub(super) struct Additions<'a> {
    filter: &'a KeyFilter,
    table: &'a [u8],
    hashes: Vec<u64>,
}

/// With a fixed seed, a test reads the same keys in each run. Colliding keys only cost reads.
#[inline]
fn hash(table: &[u8], key: &[u8]) -> u64 {
    let hash = FixedState::default().hash_one((table, key));
    (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl KeyFilter {
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            words: (0..(bytes / 8).max(1)).map(|_| AtomicU64::new(0)).collect(),
            keys: AtomicUsize::new(0),
        }
    }

    #[inline]
    fn place(&self, hash: u64) -> (&AtomicU64, u64) {
        let index = (u128::from(hash) * self.words.len() as u128) >> 64;
        let bits = (0..BITS_SET).fold(0, |bits, at| bits | 1 << ((hash >> (8 + 6 * at)) & 63));
        (&self.words[index as usize], bits)
    }

    pub(super) fn additions<'a>(&'a self, table: &'a [u8]) -> Additions<'a> {
        Additions {
            filter: self,
            table,
            hashes: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn lacks(&self, table: &[u8], key: &[u8]) -> bool {
        let (word, bits) = self.place(hash(table, key));
        word.load(Relaxed) & bits != bits
    }

    /// Whether more keys would take most of its use away.
    pub(super) fn is_crowded(&self) -> bool {
        self.keys.load(Relaxed) > self.words.len() * KEYS_PER_WORD_MAX
    }
}

impl Additions<'_> {
    #[inline]
    pub(super) fn add(&mut self, key: &[u8]) {
        self.hashes.push(hash(self.table, key));
        if self.hashes.len() == BATCH_KEYS {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let mut new = 0;
        for hash in self.hashes.drain(..) {
            let (word, bits) = self.filter.place(hash);
            // Tables are evicted one after another, so no other thread writes the word.
            let before = word.load(Relaxed);
            word.store(before | bits, Relaxed);
            new += usize::from(before & bits != bits);
        }
        self.filter.keys.fetch_add(new, Relaxed);
    }
}

impl Drop for Additions<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
