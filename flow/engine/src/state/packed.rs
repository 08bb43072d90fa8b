//! A hash map of short byte strings that needs about 15 bytes for each key beyond its contents.
//!
//! Records of about one size form a queue of pages. The oldest record fills the place of a removed
//! one, so a queue has no holes, and needs no compaction.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};

const PAGE_BYTES: usize = 8 << 10;
/// The limit for a key, its value and their lengths.
pub(super) const RECORD_BYTES_MAX: usize = PAGE_BYTES / 2;

/// Appends a part of a record behind its length, which takes one byte or two.
pub(super) fn put_part(out: &mut Vec<u8>, part: &[u8]) {
    match part.len() {
        short @ ..0x80 => out.push(short as u8),
        long => out.extend((long as u16 | 0x8000).to_be_bytes()),
    }
    out.extend_from_slice(part);
}

/// Splits off what [`put_part`] has appended.
pub(super) fn take_part<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let (part, rest) = match bytes[0] {
        short @ ..0x80 => bytes[1..].split_at(short.into()),
        high => bytes[2..].split_at(u16::from_be_bytes([high & 0x7f, bytes[1]]).into()),
    };
    *bytes = rest;
    part
}

fn key_and_value(mut record: &[u8]) -> (&[u8], &[u8]) {
    (take_part(&mut record), take_part(&mut record))
}

/// The index of a queue, and the number of a record in it. It has no padding.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Address(u8, [u8; 4]);

/// The records of one size, the oldest first.
#[derive(Default)]
struct Queue {
    record_bytes: usize,
    pages: VecDeque<Box<[u8]>>,
    /// The number of the oldest record. Numbers wrap around.
    first: u32,
    /// The unused places before that record in its page.
    skipped: usize,
    count: u32,
}

impl Queue {
    fn place(&self, number: u32) -> (usize, std::ops::Range<usize>) {
        let at = self.skipped + number.wrapping_sub(self.first) as usize;
        let per_page = PAGE_BYTES / self.record_bytes;
        let start = at % per_page * self.record_bytes;
        (at / per_page, start..start + self.record_bytes)
    }

    fn get(&self, number: u32) -> &[u8] {
        let (page, bytes) = self.place(number);
        &self.pages[page][bytes]
    }

    fn set(&mut self, number: u32, record: &[u8]) {
        let (page, bytes) = self.place(number);
        if page == self.pages.len() {
            self.pages.push_back(vec![0; PAGE_BYTES].into());
        }
        self.pages[page][bytes][..record.len()].copy_from_slice(record);
    }

    fn push(&mut self, record: &[u8]) -> u32 {
        let number = self.first.wrapping_add(self.count);
        self.count = self
            .count
            .checked_add(1)
            .expect("a cache is evicted long before it has so many keys");
        self.set(number, record);
        number
    }

    fn pop(&mut self) {
        (self.first, self.skipped) = (self.first.wrapping_add(1), self.skipped + 1);
        self.count -= 1;
        if self.count == 0 || (self.skipped + 1) * self.record_bytes > PAGE_BYTES {
            self.pages.pop_front();
            self.skipped = 0;
        }
    }
}

fn record_at(queues: &[Queue], Address(queue, number): Address) -> (&[u8], &[u8]) {
    key_and_value(queues[usize::from(queue)].get(u32::from_ne_bytes(number)))
}

/// The map.
#[derive(Default)]
pub(super) struct Packed {
    index: HashTable<Address>,
    queues: Vec<Queue>,
    hasher: DefaultHashBuilder,
    buffer: Vec<u8>,
}

impl Packed {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// Returns the memory of its pages and its index.
    pub(super) fn bytes(&self) -> usize {
        let pages: usize = self.queues.iter().map(|it| it.pages.len()).sum();
        pages * PAGE_BYTES + self.index.allocation_size()
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let has_key = |it: &Address| record_at(&self.queues, *it).0 == key;
        !self.is_empty()
            && self
                .index
                .find(self.hasher.hash_one(key), has_key)
                .is_some()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.index.iter().map(|it| record_at(&self.queues, *it))
    }

    /// Adds a key that it lacks.
    pub(super) fn insert(&mut self, key: &[u8], value: &[u8]) {
        self.buffer.clear();
        put_part(&mut self.buffer, key);
        put_part(&mut self.buffer, value);
        let length = self.buffer.len();
        assert!(length <= RECORD_BYTES_MAX, "only short records are packed");
        // These are 112 sizes, each of which wastes at most three bytes or a sixteenth.
        let record_bytes = length.next_multiple_of((length.next_power_of_two() / 32).max(4));
        let known = self
            .queues
            .iter()
            .position(|it| it.record_bytes == record_bytes);
        let queue = known.unwrap_or_else(|| {
            self.queues.push(Queue {
                record_bytes,
                ..Queue::default()
            });
            self.queues.len() - 1
        });
        let address = Address(
            queue as u8,
            self.queues[queue].push(&self.buffer).to_ne_bytes(),
        );
        let rehash = |it: &Address| self.hasher.hash_one(record_at(&self.queues, *it).0);
        self.index
            .insert_unique(self.hasher.hash_one(key), address, rehash);
    }

    /// Removes a key, and returns what `read` makes of its value.
    pub(super) fn take<T>(&mut self, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let has_key = |it: &Address| record_at(&self.queues, *it).0 == key;
        let (hole, _) = self
            .index
            .find_entry(self.hasher.hash_one(key), has_key)
            .ok()?
            .remove();
        let value = read(record_at(&self.queues, hole).1);

        let queue = &mut self.queues[usize::from(hole.0)];
        let oldest = Address(hole.0, queue.first.to_ne_bytes());
        if oldest != hole {
            queue.get(queue.first).clone_into(&mut self.buffer);
            queue.set(u32::from_ne_bytes(hole.1), &self.buffer);
            let hash = self.hasher.hash_one(key_and_value(&self.buffer).0);
            *self
                .index
                .find_mut(hash, |it| *it == oldest)
                .expect("each record is indexed") = hole;
        }
        queue.pop();
        Some(value)
    }

    /// Removes and visits the oldest sixty-fourth of the records of each size.
    pub(super) fn remove_oldest(&mut self, mut visit: impl FnMut(&[u8], &[u8])) {
        let mut key = Vec::new();
        for at in 0..self.queues.len() {
            for _ in 0..self.queues[at].count.div_ceil(64) {
                let queue = &self.queues[at];
                key_and_value(queue.get(queue.first)).0.clone_into(&mut key);
                self.take(&key, |value| visit(&key, value));
            }
        }
        self.shrink_index();
    }

    /// Frees an index that is mostly unused.
    pub(super) fn shrink_index(&mut self) {
        let rehash = |it: &Address| self.hasher.hash_one(record_at(&self.queues, *it).0);
        self.index.shrink_to(2 * self.index.len(), rehash);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_holds_what_a_map_holds_and_frees_all_its_memory() {
        let (mut rng, mut packed, mut map) = (
            fastrand::Rng::with_seed(1),
            Packed::default(),
            BTreeMap::new(),
        );
        packed.queues.push(Queue {
            record_bytes: 8,
            first: u32::MAX - 100,
            ..Queue::default()
        });
        for step in 0..40_000 {
            let key = rng.u16(..6000).to_string().into_bytes();
            assert_eq!(packed.contains(&key), map.contains_key(&key));
            assert_eq!(packed.take(&key, <[u8]>::to_vec), map.remove(&key));
            let value = vec![rng.u8(..); rng.usize(..=RECORD_BYTES_MAX - 7) >> rng.u8(..14)];
            packed.insert(&key, &value);
            map.insert(key, value);
            if step % 1000 == 0 {
                packed.remove_oldest(|key, value| assert_eq!(map.remove(key).unwrap(), value));
            }
        }
        assert_eq!(
            BTreeMap::from_iter(packed.iter().map(|it| (it.0.to_vec(), it.1.to_vec()))),
            map
        );
        while !packed.is_empty() {
            packed.remove_oldest(|_, _| ());
        }
        assert_eq!(packed.bytes(), 0);
    }
}
