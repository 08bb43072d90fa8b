//! The rows that a stream of changes leaves, sorted by their identity in a local store.

use std::cmp::Ordering;
use std::sync::Arc;

use flow_model::{Row, Value, codec};
use flow_state::epoch::Epoch;
use flow_state::{LocalStore, Result};

use super::identity::Identity;
use super::variants::{Change, Group, Pending};
use crate::state::latest::Latest;
use crate::state::lineage::Pairing;
use crate::state::pages::{SMALL_PAGE_BYTES, entries, pages, value};

const ENCODED: &str = "the store has checksums, and this module has encoded the row";

/// A row with the number of its copies. A table that lacks the row has the default.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Entry<'a> {
    pub(crate) count: i64,
    row: &'a [u8],
}

impl<'a> Entry<'a> {
    fn decode(mut row: &'a [u8]) -> Self {
        let count = codec::take_int(&mut row).expect(ENCODED);
        Self { count, row }
    }

    /// A row without copies has no entry.
    fn encode(self, out: &mut Vec<u8>) -> Option<&[u8]> {
        out.clear();
        codec::put_int(out, self.count);
        out.extend_from_slice(self.row);
        (self.count != 0).then_some(out)
    }

    pub(crate) fn values(&self) -> Vec<Value> {
        codec::from_bytes(self.row).expect(ENCODED)
    }
}

/// The totals of a table.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) rows: i64,
    /// The retractions that have found no row.
    pub(crate) unmatched: i64,
}

impl Tally {
    /// Notes that the count of a row has changed.
    fn replace(&mut self, old: i64, new: i64) {
        self.rows += new.max(0) - old.max(0);
        self.unmatched += old.min(0) - new.min(0);
    }
}

fn unused_prefix() -> Vec<u8> {
    [b"\xfft", &fastrand::u64(..).to_be_bytes()[..]].concat()
}

/// A table under one prefix of a store, with a buffer that keeps one change for each row.
pub(crate) struct RowSet {
    store: Arc<LocalStore>,
    prefix: Vec<u8>,
    pub(crate) identity: Identity,
    /// By encoded identity, the values, and the count or its change.
    buffer: Latest,
    /// Among ordered changes, the retractions that precede all additions in the buffer.
    retractions: Latest,
    /// The buffer of a table whose identity has loose columns.
    variants: Pending,
    /// Whether the store has its [`Tally`].
    is_tallied: bool,
    /// The encoding of the last row, behind that of its identity.
    scratch: Vec<u8>,
    /// If changes are tracked, the prefix behind which the store has their identities.
    changed_prefix: Option<Vec<u8>>,
}

impl RowSet {
    pub(crate) fn new(store: &Arc<LocalStore>, prefix: Vec<u8>, identity: Identity) -> Self {
        Self {
            store: Arc::clone(store),
            prefix,
            identity,
            buffer: Latest::default(),
            retractions: Latest::default(),
            variants: Pending::default(),
            is_tallied: false,
            scratch: Vec::new(),
            changed_prefix: None,
        }
    }

    /// Makes a table of counted rows keep its [`Tally`].
    pub(crate) fn tallied(self) -> Self {
        Self {
            is_tallied: !self.identity.is_key && !self.identity.replaces,
            ..self
        }
    }

    /// Returns an empty table of the same kind, under another prefix of the same store.
    pub(crate) fn sibling(&self) -> Self {
        Self {
            is_tallied: self.is_tallied,
            ..Self::new(&self.store, unused_prefix(), self.identity.clone())
        }
    }

    /// Returns an empty table in the same store, which keeps its [`Tally`].
    pub(super) fn view(&self, identity: Identity) -> Self {
        Self {
            is_tallied: true,
            ..Self::new(&self.store, unused_prefix(), identity)
        }
    }

    fn tally_key(&self) -> Vec<u8> {
        [b"\xffu", &self.prefix[..]].concat()
    }

    /// Returns the totals of the stored rows, or zeros if it keeps none.
    pub(crate) fn tally(&self) -> Result<Tally> {
        let Some(stored) = value(&self.store, &self.tally_key())? else {
            return Ok(Tally::default());
        };
        let mut rest = &stored[..];
        let [rows, unmatched] = [(); 2].map(|()| codec::take_int(&mut rest).expect(ENCODED));
        Ok(Tally { rows, unmatched })
    }

    /// Behind this prefix, the store marks the rows of which it may have the wrong variants.
    fn guesses_prefix(&self) -> Vec<u8> {
        [b"\xffv", &self.prefix[..]].concat()
    }

    /// Whether a retraction may have taken another row than the one that it meant.
    pub(crate) fn has_guesses(&self) -> Result<bool> {
        let first = pages(&self.store, &self.guesses_prefix(), 0).next();
        Ok(first.transpose()?.is_some())
    }

    /// Tracks the changes from now on. Returns the prefix of those since the previous call.
    pub(super) fn track(&mut self) -> Option<Vec<u8>> {
        self.changed_prefix.replace(unused_prefix())
    }

    /// Passes on the encoded identities behind a prefix from [`Self::track`].
    pub(super) fn for_each_changed(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        for page in pages(&self.store, prefix, SMALL_PAGE_BYTES) {
            for (key, _) in page? {
                visit(&key[prefix.len()..])?;
            }
        }
        Ok(())
    }

    /// Returns an empty table in the same store, for [`Self::put`].
    pub(super) fn for_copies(&self) -> Self {
        Self::new(
            &self.store,
            unused_prefix(),
            Identity::new(Vec::new(), true),
        )
    }

    /// Sets the entry of an encoded identity.
    pub(super) fn put(&mut self, key: &[u8], entry: Entry<'_>) {
        self.buffer.set(key, entry.row, entry.count);
    }

    /// Sets it to the one that `other` has.
    pub(super) fn put_from(&mut self, key: &[u8], other: &Self) -> Result<()> {
        let stored = value(&other.store, &[&other.prefix, key].concat())?;
        self.put(
            key,
            stored.as_deref().map(Entry::decode).unwrap_or_default(),
        );
        Ok(())
    }

    pub(crate) fn apply(&mut self, row: &Row) {
        self.add(&row.values, row.kind.weight());
    }

    /// Adds copies of a row, or removes them if `count` is negative.
    pub(crate) fn add(&mut self, values: &[Value], count: i64) {
        self.scratch.clear();
        let mut shared_bytes = 0;
        if self.identity.replaces {
            self.identity.encode_unique(values, &mut self.scratch);
        } else {
            shared_bytes = self.identity.encode(values, &mut self.scratch);
        }
        let key_bytes = self.scratch.len();
        codec::put_all(&mut self.scratch, values);
        let (key, row) = self.scratch.split_at(key_bytes);
        if self.identity.is_key || self.identity.replaces {
            self.buffer.set(key, row, count.clamp(0, 1));
        } else if self.identity.loose_columns > 0 {
            let (key, row) = (key.to_vec(), row.to_vec());
            self.variants.push(shared_bytes, Change { key, row, count });
        } else if self.identity.is_ordered && count < 0 {
            let undone = self.buffer.count(key).min(-count);
            if undone > 0 {
                self.buffer.add(key, row, -undone);
            }
            if undone < -count {
                self.retractions.add(key, row, -count - undone);
            }
        } else {
            self.buffer.add(key, row, count);
        }
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.bytes() + self.retractions.bytes() + self.variants.bytes
    }

    /// Applies the buffered changes of variants. Returns their new counts, and adds the marks of
    /// guesses to `epoch`.
    fn pair_variants(&mut self, tally: &mut Tally, epoch: &mut Epoch) -> Result<Vec<Change>> {
        let (pairing, is_ordered) = (self.identity.pairing, self.identity.is_ordered);
        let decode = |stored: &[u8]| {
            let entry = Entry::decode(stored);
            (entry.row.to_vec(), entry.count)
        };
        let mut counts = Vec::new();
        for (shared, changes) in std::mem::take(&mut self.variants).groups {
            let mut group = Group::new(&self.store, &self.prefix, &shared, decode);
            let mark = [self.guesses_prefix(), shared].concat();
            let was_guessed = pairing != Pairing::Always && value(&self.store, &mark)?.is_some();
            let mut is_guessed = was_guessed;
            for change in changes {
                let outcome = group.apply(change, is_ordered)?;
                tally.unmatched += outcome.left_out;
                is_guessed |= outcome.is_inexact && pairing != Pairing::Always;
                if is_guessed && is_ordered && pairing == Pairing::IfLast {
                    is_guessed = !group.is_empty()?;
                }
            }
            if is_guessed != was_guessed {
                epoch.checkpoints.push((mark, is_guessed.then(Vec::new)));
            }
            for (change, stored) in group.into_changes() {
                tally.replace(stored, change.count);
                counts.push(change);
            }
        }
        Ok(counts)
    }

    /// Moves the buffer to an epoch. The store must have all earlier ones.
    pub(crate) fn drain(&mut self, epoch: &mut Epoch) -> Result<()> {
        let earlier = self.is_tallied.then(|| self.tally()).transpose()?;
        let mut tally = earlier.unwrap_or_default();
        let retractions = std::mem::take(&mut self.retractions);
        for (key, row, _) in retractions.iter() {
            self.buffer.add(key, row, 0);
        }

        let variants = self.pair_variants(&mut tally, epoch)?;

        let changes = epoch.changes.get_or_insert_default();
        let mut push = |key: &[u8], entry: Option<&[u8]>| {
            changes.push(&[&self.prefix[..], key], entry);
            if let Some(prefix) = &self.changed_prefix {
                changes.push(&[&prefix[..], key], Some(&[][..]));
            }
        };
        for Change { key, row, count } in variants {
            let entry = Entry { count, row: &row };
            push(&key, entry.encode(&mut self.scratch));
        }
        for (key, row, mut count) in std::mem::take(&mut self.buffer).iter() {
            let (mut identity, mut key) = (Vec::new(), key);
            if self.identity.replaces {
                for (replaced, _) in entries(&self.store, &[&self.prefix, key].concat())? {
                    push(&replaced[self.prefix.len()..], None);
                }
                self.identity
                    .encode(&Entry { count, row }.values(), &mut identity);
                key = &identity;
            } else if !self.identity.is_key || self.is_tallied {
                let stored = value(&self.store, &[&self.prefix, key].concat())?;
                let stored = stored.map_or(0, |it| Entry::decode(&it).count);
                let retracted = retractions.count(key);
                let matched = retracted.min(stored.max(0));
                if !self.identity.is_key {
                    count += stored - matched;
                }
                tally.replace(stored, count);
                tally.unmatched += retracted - matched;
            }
            push(key, Entry { count, row }.encode(&mut self.scratch));
        }
        if earlier.is_some_and(|it| it != tally) {
            let totals = codec::to_bytes(&[tally.rows.into(), tally.unmatched.into()]);
            changes.push(&[&self.tally_key()[..]], Some(&totals[..]));
        }
        Ok(())
    }

    /// Writes the buffer to the store if it is larger than `bytes_max`.
    pub(crate) fn store_beyond(&mut self, bytes_max: usize) -> Result<()> {
        if self.buffered_bytes() <= bytes_max {
            return Ok(());
        }
        let mut epoch = Epoch::default();
        self.drain(&mut epoch)?;
        self.store.write(epoch.state(), None)
    }

    /// Returns a function that gives the next stored key and value.
    fn cursor(&self) -> impl FnMut() -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        assert!(
            self.buffered_bytes() == 0,
            "rows are stored before they are read"
        );
        let (mut pages, mut page) = (
            pages(&self.store, &self.prefix, SMALL_PAGE_BYTES),
            Vec::new().into_iter(),
        );
        move || {
            if page.len() == 0 {
                page = pages.next().transpose()?.unwrap_or_default().into_iter();
            }
            Ok(page.next())
        }
    }

    pub(crate) fn for_each(&self, visit: &mut dyn FnMut(Entry<'_>) -> Result<()>) -> Result<()> {
        let mut next = self.cursor();
        while let Some((_, entry)) = next()? {
            visit(Entry::decode(&entry))?;
        }
        Ok(())
    }

    /// Visits each row that either table has, with its entry in this one and in the `other`.
    pub(crate) fn join(
        &self,
        other: &Self,
        visit: &mut dyn FnMut(Entry<'_>, Entry<'_>) -> Result<()>,
    ) -> Result<()> {
        self.join_by_identity(other, |_, own, other| visit(own, other))
    }

    /// As [`Self::join`], and `visit` also gets the encoded identity.
    pub(super) fn join_by_identity(
        &self,
        other: &Self,
        mut visit: impl FnMut(&[u8], Entry<'_>, Entry<'_>) -> Result<()>,
    ) -> Result<()> {
        let (mut next_left, mut next_right) = (self.cursor(), other.cursor());
        let (mut left, mut right) = (next_left()?, next_right()?);
        loop {
            let left_key = left.as_ref().map(|it| &it.0[self.prefix.len()..]);
            let right_key = right.as_ref().map(|it| &it.0[other.prefix.len()..]);
            let (key, order) = match (left_key, right_key) {
                (None, None) => return Ok(()),
                (Some(a), None) => (a, Ordering::Less),
                (None, Some(b)) => (b, Ordering::Greater),
                (Some(a), Some(b)) => (a.min(b), a.cmp(b)),
            };
            let [a, b] = [(&left, order.is_le()), (&right, order.is_ge())].map(|(side, is_due)| {
                side.as_ref()
                    .filter(|_| is_due)
                    .map(|(_, entry)| Entry::decode(entry))
                    .unwrap_or_default()
            });
            visit(key, a, b)?;
            if order.is_le() {
                left = next_left()?;
            }
            if order.is_ge() {
                right = next_right()?;
            }
        }
    }
}
