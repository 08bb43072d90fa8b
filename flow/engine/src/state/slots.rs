//! A hash map whose values have fixed places, in about the order of their arrival.
//!
//! Recent keys are then close in memory, an operator's accesses for one row take one lookup, and
//! the end of an epoch finds what has changed without any.

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;
use std::ops::{Index, IndexMut};

use hashbrown::{DefaultHashBuilder, HashTable};

use super::eviction::RANK_MAX;
use super::{Bytes, Census, Eviction};

/// Growing by pages moves no value.
const PAGE_SLOTS: usize = 512;
/// Fewer keys mostly stay in the processor's cache.
const LARGE_KEYS_MIN: usize = 1 << 16;
/// The newest of so many keys rank highest, since they have had no time to be used again.
const KEYS_PER_NEW_KEY: usize = 8;

/// Where a value is, until it is removed or any key is evicted.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Place(u32);

/// One place of the map, with its key and value.
struct Slot<T> {
    key: Bytes,
    /// The default unless the slot `is_used`.
    value: T,
    is_used: bool,
    /// Whether the place is listed as marked, which outlasts a removal so that no place is listed
    /// twice.
    is_marked: bool,
    /// How often it was used lately, up to [`RANK_MAX`].
    uses: u8,
}

/// A hash map from byte strings to values that never move.
#[derive(Default)]
pub(crate) struct Slots<T> {
    /// Each with the hash of its key, so that growing reads no key.
    places: HashTable<(u32, Place)>,
    pages: Vec<Vec<Slot<T>>>,
    free: Vec<Place>,
    marked: Vec<Place>,
    last_found: Option<Place>,
    hasher: DefaultHashBuilder,
}

/// The table uses the highest and the lowest bits.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Compares two keys, without a call if they have one of the usual sizes.
#[inline(always)]
fn are_equal(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len()
        && match a.len() {
            0 => true,
            length @ 1..4 => [0, length / 2, length - 1]
                .iter()
                .all(|at| a[*at] == b[*at]),
            4..8 => {
                a.first_chunk::<4>() == b.first_chunk() && a.last_chunk::<4>() == b.last_chunk()
            }
            8..=16 => {
                a.first_chunk::<8>() == b.first_chunk() && a.last_chunk::<8>() == b.last_chunk()
            }
            _ => a == b,
        }
}

impl<T> Slots<T> {
    #[inline]
    fn slot(&self, Place(at): Place) -> &Slot<T> {
        &self.pages[at as usize / PAGE_SLOTS][at as usize % PAGE_SLOTS]
    }

    #[inline]
    fn slot_mut(&mut self, Place(at): Place) -> &mut Slot<T> {
        &mut self.pages[at as usize / PAGE_SLOTS][at as usize % PAGE_SLOTS]
    }

    #[inline]
    fn hash(&self, key: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        let hash = hasher.finish();
        (hash ^ (hash >> 32)) as u32
    }

    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn key(&self, place: Place) -> &[u8] {
        &self.slot(place).key
    }

    pub(super) fn search(&self, key: &[u8]) -> Option<Place> {
        let hash = self.hash(key);
        let mut candidates = self.places.iter_hash(spread(hash));
        candidates.find_map(|(other, place)| {
            (*other == hash && are_equal(self.key(*place), key)).then_some(*place)
        })
    }

    pub(super) fn is_large(&self) -> bool {
        self.len() >= LARGE_KEYS_MIN
    }

    /// Takes each step of the search for all keys before the next, so that no read waits for
    /// another. `touch` reads what a value points to.
    pub(super) fn read_ahead(&self, keys: &[&[u8]], touch: impl Fn(&T) -> bool) {
        let candidates = Vec::from_iter(
            keys.iter()
                .map(|key| self.places.iter_hash(spread(self.hash(key)))),
        );
        let places = Vec::from_iter(
            candidates
                .into_iter()
                .filter_map(|mut it| Some(it.next()?.1)),
        );
        let slots = places.iter().map(|place| self.slot(*place));
        slots
            .clone()
            .for_each(|slot| _ = black_box((slot.key.spilled(), slot.is_used)));
        slots.for_each(|slot| _ = black_box(touch(&slot.value)));
    }

    /// As [`Self::search`], but it counts as a use. Successive calls for one key count once, and are
    /// faster.
    #[inline]
    pub(crate) fn find(&mut self, key: &[u8]) -> Option<Place> {
        if (self.last_found).is_some_and(|last| !are_equal(self.key(last), key)) {
            self.last_found = None;
        }
        if self.last_found.is_none() && !self.places.is_empty() {
            self.last_found = self.search(key);
            if let Some(place) = self.last_found {
                let uses = &mut self.slot_mut(place).uses;
                *uses = (*uses + 1).min(RANK_MAX);
            }
        }
        self.last_found
    }

    /// Takes back the last use, which only loaded the key for a later one.
    pub(super) fn discount_use(&mut self) {
        if let Some(place) = self.last_found.take() {
            let uses = &mut self.slot_mut(place).uses;
            *uses = uses.saturating_sub(1);
        }
    }

    /// Makes the next use count, whatever its key.
    pub(super) fn start_batch(&mut self) {
        self.last_found = None;
    }

    /// Adds a key that it lacks.
    pub(crate) fn insert(&mut self, key: &[u8], value: T) -> Place {
        let mut slot = Slot {
            key: Bytes::from_slice(key),
            value,
            is_used: true,
            is_marked: false,
            uses: 1,
        };
        let place = if let Some(place) = self.free.pop() {
            slot.is_marked = self.slot(place).is_marked;
            *self.slot_mut(place) = slot;
            place
        } else {
            let at = self.places.len();
            if at.is_multiple_of(PAGE_SLOTS) {
                let capacity = at.min(PAGE_SLOTS);
                self.pages.push(Vec::with_capacity(capacity));
            }
            self.pages[at / PAGE_SLOTS].push(slot);
            Place(u32::try_from(at).expect("a cache is evicted long before it has so many keys"))
        };
        let hash = self.hash(key);
        (self.places).insert_unique(spread(hash), (hash, place), |it| spread(it.0));
        self.last_found = Some(place);
        place
    }

    pub(super) fn remove(&mut self, place: Place)
    where
        T: Default,
    {
        let hash = spread(self.hash(self.key(place)));
        if let Ok(entry) = self.places.find_entry(hash, |it| it.1 == place) {
            entry.remove();
            let slot = self.slot_mut(place);
            (slot.key, slot.value, slot.is_used) = (Bytes::new(), T::default(), false);
            self.free.push(place);
            self.last_found = None;
        }
    }

    /// Lists a place for [`Self::take_marked`].
    #[inline]
    pub(super) fn mark(&mut self, place: Place) {
        if !std::mem::replace(&mut self.slot_mut(place).is_marked, true) {
            self.marked.push(place);
        }
    }

    fn has_marks(&self) -> bool {
        !self.marked.is_empty()
    }

    /// Visits the marked values, and perhaps some that have taken the places of removed ones.
    pub(super) fn take_marked(&mut self, mut visit: impl FnMut(Place, &[u8], &mut T)) {
        self.start_batch();
        for place in std::mem::take(&mut self.marked) {
            let slot = self.slot_mut(place);
            slot.is_marked = false;
            if slot.is_used {
                visit(place, &slot.key, &mut slot.value);
            }
        }
    }

    /// Gives the rank of a key from its position and its uses.
    fn ranking(&self) -> impl Fn(usize, u8) -> u8 + use<T> {
        let slots = self.len() + self.free.len();
        let first_new = slots - slots / KEYS_PER_NEW_KEY;
        move |at, uses| if at < first_new { uses } else { RANK_MAX }
    }

    /// Adds the memory of each key, which `size` gives.
    pub(super) fn count(&self, census: &mut Census, size: impl Fn(&[u8], &T) -> usize) {
        let rank = self.ranking();
        for (at, slot) in self.pages.iter().flatten().enumerate() {
            if slot.is_used {
                census.add(rank(at, slot.uses), size(&slot.key, &slot.value));
            }
        }
    }

    /// Removes the keys that `eviction` chooses, and visits them. The others move to the front in
    /// their order, so that whole pages are freed. A key whose `size` is zero stays.
    pub(super) fn evict(
        &mut self,
        eviction: &mut Eviction,
        size: impl Fn(&[u8], &T) -> usize,
        mut visit: impl FnMut(&[u8], &T),
    ) where
        T: Send + 'static,
    {
        assert!(!self.has_marks(), "caches are evicted between epochs");
        let (mut census, rank) = (Census::default(), self.ranking());
        self.count(&mut census, &size);
        eviction.enter(&census);

        let mut kept = 0;
        for at in 0..self.len() + self.free.len() {
            let slot = self.slot_mut(Place(at as u32));
            if !slot.is_used {
                continue;
            }
            let bytes = size(&slot.key, &slot.value);
            if bytes > 0 && eviction.drops(rank(at, slot.uses), || bytes) {
                visit(&slot.key, &slot.value);
                continue;
            }
            slot.uses /= 2;
            let (to, from) = (kept % PAGE_SLOTS, at % PAGE_SLOTS);
            match &mut self.pages[kept / PAGE_SLOTS..=at / PAGE_SLOTS] {
                [first, .., last] => std::mem::swap(&mut first[to], &mut last[from]),
                only => only[0].swap(to, from),
            }
            kept += 1;
        }

        let dropped = self.pages.split_off(kept.div_ceil(PAGE_SLOTS));
        eviction.garbage.push(Box::new(dropped));
        if let Some(page) = self.pages.get_mut(kept / PAGE_SLOTS) {
            page.truncate(kept % PAGE_SLOTS);
        }
        (self.free, self.last_found) = (Vec::new(), None);
        self.places.clear();
        // The table usually needs its size again.
        self.places.shrink_to(3 * kept, |it| spread(it.0));
        for place in (0..kept as u32).map(Place) {
            let hash = self.hash(self.key(place));
            (self.places).insert_unique(spread(hash), (hash, place), |it| spread(it.0));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &T)> {
        let used = self.pages.iter().flatten().filter(|slot| slot.is_used);
        used.map(|slot| (&slot.key[..], &slot.value))
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        let used = self.pages.iter_mut().flatten().filter(|slot| slot.is_used);
        used.map(|slot| &mut slot.value)
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = (Bytes, T)> {
        let used = self.pages.into_iter().flatten().filter(|slot| slot.is_used);
        used.map(|slot| (slot.key, slot.value))
    }
}

impl<T> Index<Place> for Slots<T> {
    type Output = T;

    #[inline]
    fn index(&self, place: Place) -> &T {
        &self.slot(place).value
    }
}

impl<T> IndexMut<Place> for Slots<T> {
    #[inline]
    fn index_mut(&mut self, place: Place) -> &mut T {
        &mut self.slot_mut(place).value
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn it_holds_what_a_map_holds_and_lists_each_marked_key_once() {
        let mut rng = fastrand::Rng::with_seed(1);
        let (mut slots, mut map, mut marked) = (Slots::default(), BTreeMap::new(), BTreeSet::new());
        let mut key = Vec::new();
        for step in 1..=55_000 {
            // Successive keys differ in at most one byte.
            key.resize(
                if rng.bool() {
                    key.len()
                } else {
                    rng.usize(..20)
                },
                0,
            );
            if let Some(byte) = key.get_mut(rng.usize(..20)) {
                *byte = rng.u8(..3);
            }
            let found = slots.find(&key);
            assert_eq!(found.map(|place| &slots[place]), map.get(&key));
            match found {
                Some(place) if rng.bool() => {
                    slots.remove(place);
                    map.remove(&key);
                    marked.remove(&key);
                }
                Some(place) => {
                    slots.mark(place);
                    marked.insert(key.clone());
                }
                None => {
                    slots.insert(&key, step);
                    map.insert(key.clone(), step);
                }
            }
            if step % 1_000 == 0 {
                let mut listed = BTreeSet::new();
                slots.take_marked(|_, key, _| assert!(listed.insert(key.to_vec())));
                assert!(listed.is_superset(&std::mem::take(&mut marked)));
            }
            if step % 7_000 == 0 {
                let (mut census, target) = (Census::default(), rng.usize(..=slots.len()));
                slots.count(&mut census, |_, _| 1);
                let eviction = &mut Eviction::new(&census, target, None);
                let remove = |key: &[u8], value: &_| assert_eq!(map.remove(key), Some(*value));
                slots.evict(eviction, |_, _| 1, remove);
                assert_eq!([slots.len(), map.len()], [target; 2]);
            }
        }
        assert!(slots.len() > 2 * PAGE_SLOTS);
        let all = slots
            .into_entries()
            .map(|(key, value)| (key.to_vec(), value));
        assert_eq!(BTreeMap::from_iter(all), map);
    }
}
