//! An ordered map for each key. Only the ranges that an operator reads are loaded.
//!
//! The filter gets each evicted entry, its key, and its list: the key and the first byte of the
//! name.

use flow_model::codec;

use super::cold::{Cached, Cold};
use super::coverage::{Coverage, END};
use super::entries::Entries;
use super::filter::Additions;
use super::name::Named as _;
use super::packed::{RECORD_BYTES_MAX, put_part, take_part};
use super::present::Present;
use super::store::raise;
use super::{
    Backing, Bytes, Census, Changes, ENTRY_BYTES, Eviction, Garbage, Place, Slots, concat,
};

/// Memory of an entry of a key beyond its bytes, with the slack of its container.
const MEMBER_BYTES: usize = 88;
/// Memory of a covered range, or of the name of a deleted entry.
const NAME_BYTES: usize = 64;
/// How many entries are loaded beyond a range. A key with no more than these is loaded whole.
const READ_AHEAD: usize = 8;

/// The name and the value of an entry.
type Named<'a> = (&'a [u8], &'a [u8]);

/// The cached entries of one key, and the ranges in which they are complete.
#[derive(Default)]
struct Group {
    entries: Entries,
    covered: Coverage,
    /// The memory of its entries.
    bytes: usize,
}

impl Group {
    /// Adds an entry as the store has it, and returns its memory.
    fn adopt(&mut self, name: &[u8], value: &[u8]) -> usize {
        self.entries.put(name, value, true);
        let bytes = MEMBER_BYTES + name.len() + value.len();
        self.bytes += bytes;
        bytes
    }

    /// A preloaded key `is_whole` without saying so.
    fn pack(&self, is_whole: bool, out: &mut Vec<u8>) {
        match is_whole {
            true => Coverage::new(true).pack(out),
            false => self.covered.pack(out),
        }
        for (name, value) in self.entries.range(&[], END) {
            put_part(out, name);
            put_part(out, value);
        }
    }
}

impl Cached for Group {
    fn memory(&self, key: &[u8]) -> usize {
        ENTRY_BYTES + key.len() + self.bytes + self.covered.len() * NAME_BYTES
    }

    fn is_small(&self, key: &[u8]) -> bool {
        self.memory(key) + self.covered.name_bytes() <= RECORD_BYTES_MAX
    }

    fn unpack(mut bytes: &[u8]) -> Self {
        let mut group = Self {
            covered: Coverage::unpack(&mut bytes),
            ..Self::default()
        };
        while !bytes.is_empty() {
            group.adopt(take_part(&mut bytes), take_part(&mut bytes));
        }
        group
    }
}

/// A state table with an ordered map for each key, cached over the store.
pub(crate) struct Sorted {
    backing: Backing,
    /// Groups with dirty entries are marked.
    cache: Slots<Group>,
    cold: Cold,
    deleted: Vec<Bytes>,
    /// The entry that the store was last found to lack. It is usually written next.
    absent: Option<Bytes>,
    present: Present,
    /// About the unused capacity of the values that were extended in this epoch.
    slack: usize,
    pub(crate) bytes: usize,
    /// The change in the size of all keys and values, cached or not.
    pub(crate) growth: i64,
    pub(crate) writes: u64,
    /// The number of lookups, and of entries that were visited or taken.
    pub(crate) reads: u64,
}

impl Sorted {
    pub(crate) fn new(backing: Backing) -> Self {
        Self {
            backing,
            cache: Slots::default(),
            cold: Cold::default(),
            deleted: Vec::new(),
            absent: None,
            slack: 0,
            present: Present::default(),
            bytes: 0,
            growth: 0,
            writes: 0,
            reads: 0,
        }
    }

    /// Whether no key has an entry, if that is known without the store.
    pub(crate) fn is_unused(&self) -> bool {
        self.backing.all_cached && self.cache.len() == 0 && self.cold.records.is_empty()
    }

    #[inline]
    fn find(&mut self, key: &[u8]) -> Option<Place> {
        self.cold.find(&mut self.cache, &mut self.bytes, key)
    }

    #[inline]
    fn cached(&mut self, key: &[u8]) -> Option<&Group> {
        self.find(key).map(|place| &self.cache[place])
    }

    /// Whether the cache has all entries of a key.
    #[inline]
    fn is_whole(&mut self, key: &[u8]) -> bool {
        self.backing.all_cached
            || match self.cached(key) {
                Some(group) => group.covered.is_complete(),
                None => self.backing.is_cached(key),
            }
    }

    /// Where the group of a key is. It is added if necessary.
    #[inline]
    fn place(&mut self, key: &[u8]) -> Place {
        self.find(key).unwrap_or_else(|| {
            self.bytes += ENTRY_BYTES + key.len();
            let group = Group {
                covered: Coverage::new(self.backing.is_cached(key)),
                ..Group::default()
            };
            self.cache.insert(key, group)
        })
    }

    fn group(&mut self, key: &[u8]) -> &mut Group {
        let place = self.place(key);
        &mut self.cache[place]
    }

    /// Caches an entry of the store, unless a newer one is cached.
    fn adopt(&mut self, key: &[u8], name: &[u8], value: &[u8]) {
        let group = self.group(key);
        if group.entries.get(name).is_none() {
            self.bytes += group.adopt(name, value);
        }
    }

    /// Fills an empty cache with the keys that it `owns`, up to `bytes_max`.
    pub(crate) fn preload(
        &mut self,
        bytes_max: usize,
        key_columns: usize,
        owns: impl Fn(&[u8]) -> bool,
    ) -> Result<(), String> {
        self.backing.clone().scan(&[], &[], |full, value| {
            let (key, name) = full.split_at(key_length(full, key_columns));
            if owns(key) {
                self.adopt(key, name, value);
            }
            self.bytes <= bytes_max
        })?;
        self.backing.all_cached = self.bytes <= bytes_max;
        Ok(())
    }

    /// Whether a range is within a list of which no entry was evicted. That is enough for reading.
    /// A removal needs coverage, since reading another list can load this one too.
    #[inline]
    fn has_list(&self, key: &[u8], first: &[u8], last: &[u8]) -> bool {
        matches!((first, last), ([a, ..], [b, ..]) if a == b && self.backing.is_cached(&concat(&[key, &[*a]])))
    }

    /// Makes the cache authoritative for the names from `from` to below `to`.
    #[inline]
    fn load_range(&mut self, key: &[u8], from: &[u8], to: &[u8]) -> Result<(), String> {
        while !self.is_whole(key) {
            let covered = &self.group(key).covered;
            let gap = covered.first_gap(from);
            if gap >= to {
                break;
            } else if covered.is_empty() {
                self.read(key, &[], &[], READ_AHEAD)?;
            } else {
                let gap = Bytes::from_slice(gap);
                self.read(key, &gap, to, READ_AHEAD)?;
            }
        }
        Ok(())
    }

    /// Loads the stored entries from `from` to below `to`, and `further` ones.
    fn read(&mut self, key: &[u8], from: &[u8], to: &[u8], further: usize) -> Result<(), String> {
        let covered = std::mem::take(&mut self.group(key).covered);
        let (mut ahead, mut end) = (0, Bytes::from_slice(END));
        self.backing
            .clone()
            .scan(&concat(&[key, from]), key, |full, value| {
                let name = &full[key.len()..];
                ahead += usize::from(name >= to);
                if ahead > further {
                    end = Bytes::from_slice(name);
                } else if !covered.contains(name) {
                    // In a covered range, the store may still have entries that were deleted since.
                    self.adopt(key, name, value);
                }
                ahead <= further
            })?;
        self.cover(key, covered, from, &end);
        Ok(())
    }

    /// Loads the highest few of the stored entries below `to`.
    fn read_back(&mut self, key: &[u8], to: &[u8]) -> Result<(), String> {
        let covered = std::mem::take(&mut self.group(key).covered);
        let (mut count, mut from) = (0, Bytes::new());
        self.backing
            .clone()
            .scan_back(&concat(&[key, to]), key, |full, value| {
                let name = &full[key.len()..];
                if !covered.contains(name) {
                    self.adopt(key, name, value);
                }
                count += 1;
                if count > READ_AHEAD {
                    from = Bytes::from_slice(name);
                }
                count <= READ_AHEAD
            })?;
        self.cover(key, covered, &from, to);
        Ok(())
    }

    /// Gives a key its coverage back, with one more range.
    fn cover(&mut self, key: &[u8], mut covered: Coverage, from: &[u8], to: &[u8]) {
        self.bytes -= covered.len() * NAME_BYTES;
        covered.add(from, to);
        self.bytes += covered.len() * NAME_BYTES;
        self.group(key).covered = covered;
    }

    #[inline(always)]
    fn load(&mut self, key: &[u8], name: &[u8]) -> Result<(), String> {
        if self.backing.all_cached {
            return Ok(());
        }
        self.load_if_evicted(key, name)
    }

    fn load_if_evicted(&mut self, key: &[u8], name: &[u8]) -> Result<(), String> {
        let is_known =
            |group: &Group| group.covered.contains(name) || group.entries.get(name).is_some();
        if self.is_whole(key) || self.cached(key).is_some_and(is_known) {
            return Ok(());
        }
        let full = concat(&[key, name]);
        if self.absent.as_ref() != Some(&full) {
            match self.backing.get(&full)? {
                Some(value) => self.adopt(key, name, &value),
                None => self.absent = Some(full),
            }
        }
        Ok(())
    }

    pub(crate) fn get(&mut self, key: &[u8], name: &[u8]) -> Result<Option<&[u8]>, String> {
        self.reads += 1;
        self.load(key, name)?;
        Ok(self.cached(key).and_then(|group| group.entries.get(name)))
    }

    /// Names and values from `first` to all that start with `last`.
    pub(crate) fn range<'a>(
        &'a mut self,
        key: &[u8],
        first: &[u8],
        last: &[u8],
    ) -> Result<impl DoubleEndedIterator<Item = (&'a [u8], &'a [u8])> + use<'a>, String> {
        let end = end(last);
        let end = first.max(&end);
        if !self.is_whole(key) && !self.has_list(key, first, last) {
            self.load_range(key, first, end)?;
        }
        Ok(self.cached_range(key, first, end))
    }

    fn cached_range<'a>(
        &'a mut self,
        key: &[u8],
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = Named<'a>> + use<'a> {
        static NONE: Entries = Entries::Leaf(Vec::new());
        let entries = self
            .find(key)
            .map_or(&NONE, |place| &self.cache[place].entries);
        let reads = &mut self.reads;
        entries.range(from, to).inspect(move |_| *reads += 1)
    }

    /// The first `count` of what [`Self::range`] gives, without loading the rest.
    pub(crate) fn leading<'a>(
        &'a mut self,
        key: &[u8],
        [first, last]: [&[u8]; 2],
        count: usize,
    ) -> Result<impl Iterator<Item = Named<'a>> + use<'a>, String> {
        let end = end(last);
        let end = first.max(&end);
        while !self.is_whole(key) && !self.has_list(key, first, last) {
            let group = self.group(key);
            let gap = Bytes::from_slice(group.covered.first_gap(first));
            if &gap[..] >= end {
                break;
            }
            let missing = count - group.entries.range(first, &gap).take(count).count();
            if missing == 0 {
                break;
            }
            self.read(key, &gap, &gap, missing.max(READ_AHEAD))?;
        }
        Ok(self.cached_range(key, first, end).take(count))
    }

    /// The first of what [`Self::range`] gives, without loading the rest.
    pub(crate) fn first(
        &mut self,
        key: &[u8],
        first: &[u8],
        last: &[u8],
    ) -> Result<Option<Named<'_>>, String> {
        Ok(self.leading(key, [first, last], 1)?.next())
    }

    /// The last of what [`Self::range`] gives, without loading the rest.
    pub(crate) fn last(
        &mut self,
        key: &[u8],
        first: &[u8],
        last: &[u8],
    ) -> Result<Option<Named<'_>>, String> {
        self.last_below(key, first, &end(last))
    }

    /// The last entry with `from <= name < to`, without loading the others.
    pub(crate) fn last_below(
        &mut self,
        key: &[u8],
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<Named<'_>>, String> {
        let to = from.max(to);
        while !self.is_whole(key) && !self.has_list(key, from, to) {
            let group = self.group(key);
            if group.covered.is_empty() {
                self.read(key, &[], &[], READ_AHEAD)?;
                continue;
            }
            let known = Bytes::from_slice(group.covered.covered_from(to));
            if &known[..] <= from || group.entries.range(&known, to).next().is_some() {
                break;
            }
            self.read_back(key, &known)?;
        }
        Ok(self.cached_range(key, from, to).next_back())
    }

    pub(crate) fn put(&mut self, key: &[u8], name: &[u8], value: &[u8]) -> Result<(), String> {
        self.load(key, name)?;
        self.put_loaded(key, name, value);
        Ok(())
    }

    /// Adds an entry unless it exists, and returns whether it has.
    pub(crate) fn put_new(
        &mut self,
        key: &[u8],
        name: &[u8],
        value: &[u8],
    ) -> Result<bool, String> {
        let place = self.place(key);
        if self.cache[place].entries.is_large() && self.present.note(place, name) {
            self.reads += 1;
            return Ok(false);
        }
        let is_new = self.get(key, name)?.is_none();
        if is_new {
            self.put_loaded(key, name, value);
        }
        Ok(is_new)
    }

    /// Tries to append to the value of the last entry that starts with `list`. That entry must be
    /// new in this epoch, so that no byte is stored twice, and must stay within `length_max`.
    pub(crate) fn extend_last(
        &mut self,
        key: &[u8],
        list: &[u8],
        bytes: &[u8],
        length_max: usize,
    ) -> bool {
        let place = self.place(key);
        let Some(last) = self.cache[place].entries.before_mut(&end(list)) else {
            return false;
        };
        if last.stored
            || last.value().len() + bytes.len() > length_max
            || !last.name().starts_with(list)
        {
            return false;
        }
        last.extend(bytes);
        self.cache[place].bytes += bytes.len();
        self.slack += bytes.len() / 2;
        self.bytes += bytes.len() + bytes.len() / 2;
        self.growth += bytes.len() as i64;
        self.writes += 1;
        true
    }

    fn put_loaded(&mut self, key: &[u8], name: &[u8], value: &[u8]) {
        let place = self.place(key);
        let old = self.cache[place].entries.put(name, value, false);
        self.cache.mark(place);
        let (mut added, old_length) = (value.len(), old.unwrap_or(0));
        if old.is_none() {
            added += MEMBER_BYTES + name.len();
            self.growth += (key.len() + name.len()) as i64;
        }
        for bytes in [&mut self.bytes, &mut self.cache[place].bytes] {
            *bytes = *bytes + added - old_length;
        }
        self.growth += value.len() as i64 - old_length as i64;
        self.writes += 1;
    }

    pub(crate) fn remove(&mut self, key: &[u8], name: &[u8]) -> Result<(), String> {
        self.take_between(key, name, &followed_by(name, 0), &mut |_, _| ())
    }

    /// Removes what [`Self::range`] gives.
    pub(crate) fn take(
        &mut self,
        key: &[u8],
        first: &[u8],
        last: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), String> {
        self.take_between(key, first, first.max(&end(last)), &mut visit)
    }

    fn take_between(
        &mut self,
        key: &[u8],
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), String> {
        self.load_range(key, from, to)?;
        let Some(place) = self.find(key) else {
            return Ok(());
        };
        self.present.forget();
        let group = &mut self.cache[place];
        group.entries.take(from, to, &mut |entry| {
            let (name, value) = (entry.name(), entry.value());
            visit(name, value);
            self.reads += 1;
            self.bytes -= MEMBER_BYTES + name.len() + value.len();
            group.bytes -= MEMBER_BYTES + name.len() + value.len();
            self.growth -= (key.len() + name.len() + value.len()) as i64;
            if entry.stored {
                self.bytes += NAME_BYTES;
                self.deleted.push(concat(&[key, name]));
            }
        });
        if group.entries.is_empty() {
            if self.backing.is_cached(key) {
                self.bytes -= group.memory(key);
                self.cache.remove(place);
            } else {
                // The empty group hides what the store may still have.
                group.entries = Entries::default();
            }
        }
        Ok(())
    }

    /// Starts a batch of rows, and returns whether reading ahead would help them.
    pub(crate) fn start_batch(&mut self) -> bool {
        self.cache.start_batch();
        self.cache.is_large() || !self.backing.all_cached
    }

    /// Loads those of these lists that are not cached, together. Each is a key and the start of the
    /// names that a [range](Self::range) will ask for.
    pub(crate) fn load_lists<'a>(&mut self, lists: impl Iterator<Item = [&'a [u8]; 2]>) {
        if self.backing.all_cached {
            return;
        }
        let mut missing = Vec::from_iter(lists.filter(|[key, list]| self.lacks_list(key, list)));
        if missing.is_empty() {
            return;
        }
        missing.sort_unstable();
        missing.dedup();

        let backing = self.backing.clone();
        let scanned = backing.scan_lists(&missing, |key, name, value| {
            // In a covered range, the store may still have entries that were deleted since.
            if !self.group(key).covered.contains(name) {
                self.adopt(key, name, value);
            }
            self.cache.discount_use();
        });
        // After an error, the first row that lacks its list meets that error itself.
        if scanned.is_ok() {
            for [key, list] in missing {
                let covered = std::mem::take(&mut self.group(key).covered);
                self.cover(key, covered, list, &end(list));
                self.cache.discount_use();
            }
        }
    }

    /// Whether the store may have entries of a list whose start is not loaded.
    fn lacks_list(&mut self, key: &[u8], list: &[u8]) -> bool {
        if self.cold.records.contains(key) {
            self.find(key);
            self.cache.discount_use();
        }
        let is_covered = match self.cache.search(key) {
            Some(place) => self.cache[place].covered.contains(list),
            None => self.backing.is_cached(key),
        };
        !is_covered && !self.has_list(key, list, list)
    }

    /// Reads the memory that lookups of these keys will need.
    pub(crate) fn read_ahead(&self, keys: &[&[u8]]) {
        if self.cache.is_large() {
            self.backing.read_ahead(keys);
            self.cache.read_ahead(keys, |group| group.entries.touch());
        }
    }

    pub(crate) fn into_cache(self) -> Garbage {
        Box::new((self.cache, self.cold))
    }

    pub(crate) fn drain(&mut self, changes: &mut Changes) {
        self.cold.recount(&mut self.bytes);
        self.bytes -= self.deleted.len() * NAME_BYTES + std::mem::take(&mut self.slack);
        for key in std::mem::take(&mut self.deleted) {
            changes.push(&[&self.backing.prefix, &key], None);
        }
        self.cache.take_marked(|_, key, group| {
            group.entries.drain(&mut |name, value| {
                changes.push(&[&self.backing.prefix, key, name], Some(value))
            });
        });
    }

    pub(crate) fn count(&self, census: &mut Census) {
        self.cold.count(&self.cache, census);
    }

    pub(crate) fn evict(&mut self, eviction: &mut Eviction, key_columns: usize) {
        assert!(self.deleted.is_empty(), "caches are evicted between epochs");
        self.present.forget();
        let (table, hot, bytes) = (self.backing.prefix, &mut self.cache, &mut self.bytes);
        let Some(filter) = eviction.filter.clone() else {
            let is_whole = self.backing.all_cached;
            return self
                .cold
                .pack(hot, bytes, eviction, |group, out| group.pack(is_whole, out));
        };
        let (mut full, mut evicted, mut highest) = (Vec::new(), 0, None);
        let mut additions = filter.additions(&table);
        let add = |additions: &mut Additions<'_>, full: &[u8], key_length: usize| {
            additions.add(&full[..key_length]);
            additions.add(&full[..full.len().min(key_length + 1)]);
            additions.add(full);
        };
        self.cold.evict(hot, bytes, eviction, |key, group| {
            let mut list = None;
            for (name, _) in group.entries.range(&[], END) {
                evicted += 1;
                full.clear();
                full.extend_from_slice(key);
                full.extend_from_slice(name);
                if list.replace(name.first()) == Some(name.first()) {
                    additions.add(&full);
                } else {
                    add(&mut additions, &full, key.len());
                }
            }
            evicted += 1;
            raise(&mut highest, key);
        });
        if self.backing.all_cached && highest.is_some() {
            // Preloaded keys are whole without saying so.
            for group in self.cache.values_mut() {
                self.bytes -= group.covered.len() * NAME_BYTES;
                group.covered = Coverage::new(true);
            }
        }
        let add_stored = |full: &[u8]| add(&mut additions, full, key_length(full, key_columns));
        self.backing.fill_filter(&filter, evicted, add_stored);
        self.backing.evict(highest);
        self.absent = None;
    }
}

/// Where the name starts in the key of a stored entry.
pub(crate) fn key_length(full: &[u8], key_columns: usize) -> usize {
    let mut name = full;
    (0..key_columns).for_each(|_| _ = codec::take_encoded(&mut name));
    full.len() - name.len()
}

/// Above all names that start with `last`.
#[inline]
fn end(last: &[u8]) -> Bytes {
    followed_by(last, 0xff)
}

#[inline]
fn followed_by(name: &[u8], byte: u8) -> Bytes {
    let mut bytes = Bytes::from_slice(name);
    bytes.push(byte);
    bytes
}
