//! The cold keys of a cache, which stay in memory in about their stored size.
//!
//! A cold key counts as cached, so the store may lag behind it. Its next use makes it hot again.

use super::packed::{Packed, RECORD_BYTES_MAX};
use super::{Census, Eviction, Place, Purpose, Slots};

/// Cold keys leave the cache before any key that is in use.
const RANK: u8 = 0;

/// What a cache has for one key.
pub(super) trait Cached: Send + 'static {
    /// Returns its memory while it is hot.
    fn memory(&self, key: &[u8]) -> usize;
    /// Whether it is sure to fit in a packed record.
    fn is_small(&self, key: &[u8]) -> bool {
        self.memory(key) <= RECORD_BYTES_MAX
    }
    /// Restores what its table has [packed](Cold::pack).
    fn unpack(bytes: &[u8]) -> Self;
}

/// Returns the memory that a hot key offers to a pass. Unpacking a large one for each use would
/// cost more than reading a part of it from the store.
fn offer<T: Cached>(purpose: Purpose) -> impl Fn(&[u8], &T) -> usize {
    move |key, value| match purpose {
        Purpose::Pack if !value.is_small(key) => 0,
        Purpose::Pack | Purpose::Drop => value.memory(key),
    }
}

/// The cold keys of one table. Its methods keep the `bytes` of that table's cache up to date.
#[derive(Default)]
pub(super) struct Cold {
    pub(super) records: Packed,
    /// Its share of those bytes. It falls only between epochs, so that an epoch ends before it has
    /// changed more keys than memory has room for.
    counted: usize,
}

impl Cold {
    /// Finds a cached key, and makes it hot.
    #[inline]
    pub(super) fn find<T: Cached>(
        &mut self,
        hot: &mut Slots<T>,
        bytes: &mut usize,
        key: &[u8],
    ) -> Option<Place> {
        match hot.find(key) {
            None if !self.records.is_empty() => self.unpack(hot, bytes, key),
            found => found,
        }
    }

    #[inline(never)]
    fn unpack<T: Cached>(
        &mut self,
        hot: &mut Slots<T>,
        bytes: &mut usize,
        key: &[u8],
    ) -> Option<Place> {
        let value = self.records.take(key, T::unpack)?;
        *bytes += value.memory(key);
        Some(hot.insert(key, value))
    }

    /// Counts the memory that it has now.
    pub(super) fn recount(&mut self, bytes: &mut usize) {
        self.records.shrink_index();
        *bytes -= std::mem::replace(&mut self.counted, self.records.bytes());
        *bytes += self.counted;
    }

    pub(super) fn count<T: Cached>(&self, hot: &Slots<T>, census: &mut Census) {
        hot.count(census, offer(census.purpose));
        if census.purpose == Purpose::Drop {
            census.add(RANK, self.counted);
        }
    }

    /// Takes the hot keys that `eviction` chooses.
    pub(super) fn pack<T: Cached>(
        &mut self,
        hot: &mut Slots<T>,
        bytes: &mut usize,
        eviction: &mut Eviction,
        encode: impl Fn(&T, &mut Vec<u8>),
    ) {
        let mut buffer = Vec::new();
        hot.evict(eviction, offer(Purpose::Pack), |key, value| {
            buffer.clear();
            encode(value, &mut buffer);
            self.records.insert(key, &buffer);
            *bytes -= value.memory(key);
        });
        self.recount(bytes);
    }

    /// Drops and visits the keys of either kind that `eviction` chooses.
    pub(super) fn evict<T: Cached>(
        &mut self,
        hot: &mut Slots<T>,
        bytes: &mut usize,
        eviction: &mut Eviction,
        mut visit: impl FnMut(&[u8], &T),
    ) {
        let mut census = Census::default();
        census.add(RANK, self.counted);
        eviction.enter(&census);
        while self.counted > 0 && eviction.drops(RANK, || 0) {
            let before = self.counted;
            self.records
                .remove_oldest(|key, value| visit(key, &T::unpack(value)));
            self.recount(bytes);
            eviction.drops(RANK, || before - self.counted);
        }
        hot.evict(eviction, offer(Purpose::Drop), |key, value| {
            visit(key, value);
            *bytes -= value.memory(key);
        });
    }
}
