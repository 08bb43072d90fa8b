//! The cached entries of one key, in the order of their names.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::{Bytes, has_outgrown};

/// Most keys have few entries, and a tree's first node would cost them ten times the memory.
const FEW_MAX: usize = 64;

pub(super) struct Entry {
    pub(super) value: Bytes,
    dirty: bool,
    /// Whether the store has it, or will once earlier epochs are applied.
    pub(super) stored: bool,
}

impl Entry {
    fn new(value: &[u8], stored: bool) -> Self {
        Self {
            value: Bytes::from_slice(value),
            dirty: !stored,
            stored,
        }
    }

    /// Returns the length of the old value.
    fn overwrite(&mut self, value: &[u8]) -> usize {
        self.dirty = true;
        std::mem::replace(&mut self.value, Bytes::from_slice(value)).len()
    }
}

pub(super) struct Tree {
    entries: BTreeMap<Bytes, Entry>,
    /// Includes the name of each dirty entry.
    dirty: Vec<Bytes>,
}

impl Tree {
    fn list_dirty(&mut self) {
        let dirty = self.entries.iter().filter(|(_, entry)| entry.dirty);
        self.dirty = dirty.map(|(name, _)| Bytes::from_slice(name)).collect();
    }
}

pub(super) enum Entries {
    Few(Vec<(Bytes, Entry)>),
    Many(Box<Tree>),
}

fn search(entries: &[(Bytes, Entry)], name: &[u8]) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| other[..].cmp(name))
}

impl Entries {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Few(entries) => entries.is_empty(),
            Self::Many(tree) => tree.entries.is_empty(),
        }
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        Some(match self {
            Self::Few(entries) => &entries[search(entries, name).ok()?].1.value,
            Self::Many(tree) => &tree.entries.get(name)?.value,
        })
    }

    /// Names and values with `from <= name < to`, where `from <= to`.
    pub(super) fn range<'a>(
        &'a self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let (few, many) = match self {
            Self::Few(entries) => {
                let rest = &entries[entries.partition_point(|(name, _)| &name[..] < from)..];
                (
                    &rest[..rest.partition_point(|(name, _)| &name[..] < to)],
                    Default::default(),
                )
            }
            Self::Many(tree) => (
                &[][..],
                tree.entries
                    .range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))),
            ),
        };
        few.iter()
            .map(|(name, entry)| (name, entry))
            .chain(many)
            .map(|(name, entry)| (&name[..], &entry.value[..]))
    }

    /// Returns the length of the old value. `stored` adds an uncached entry as the store has it.
    pub(super) fn put(&mut self, name: &[u8], value: &[u8], stored: bool) -> Option<usize> {
        match self {
            Self::Few(entries) => match search(entries, name) {
                Ok(at) => Some(entries[at].1.overwrite(value)),
                Err(at) => {
                    if entries.len() == entries.capacity() {
                        entries.reserve_exact(entries.len() / 2 + 1);
                    }
                    entries.insert(at, (Bytes::from_slice(name), Entry::new(value, stored)));
                    if entries.len() > FEW_MAX {
                        let mut tree = Tree {
                            entries: entries.drain(..).collect(),
                            dirty: Vec::new(),
                        };
                        tree.list_dirty();
                        *self = Self::Many(Box::new(tree));
                    }
                    None
                }
            },
            Self::Many(tree) => {
                let (mut old, mut was_dirty) = (None, false);
                tree.entries
                    .entry(Bytes::from_slice(name))
                    .and_modify(|entry| {
                        (was_dirty, old) = (entry.dirty, Some(entry.overwrite(value)))
                    })
                    .or_insert_with(|| Entry::new(value, stored));
                if !stored && !was_dirty {
                    tree.dirty.push(Bytes::from_slice(name));
                }
                if has_outgrown(&tree.dirty, tree.entries.len()) {
                    tree.list_dirty();
                }
                old
            }
        }
    }

    pub(super) fn remove(&mut self, name: &[u8]) -> Option<Entry> {
        match self {
            Self::Few(entries) => Some(entries.remove(search(entries, name).ok()?).1),
            Self::Many(tree) => tree.entries.remove(name),
        }
    }

    /// Removes what [`Self::range`] gives.
    pub(super) fn take(&mut self, from: &[u8], to: &[u8], visit: impl FnMut((Bytes, Entry))) {
        match self {
            Self::Few(entries) => {
                let [start, end] =
                    [from, to].map(|bound| entries.partition_point(|(name, _)| &name[..] < bound));
                entries.drain(start..end).for_each(visit);
            }
            Self::Many(tree) => tree
                .entries
                .extract_if(Bytes::from_slice(from)..Bytes::from_slice(to), |_, _| true)
                .for_each(visit),
        }
    }

    /// Visits the entries that were written since the last call.
    pub(super) fn drain(&mut self, mut visit: impl FnMut(&[u8], &[u8])) {
        let mut clean = |name: &[u8], entry: &mut Entry| {
            if std::mem::take(&mut entry.dirty) {
                entry.stored = true;
                visit(name, &entry.value);
            }
        };
        match self {
            Self::Few(entries) => entries
                .iter_mut()
                .for_each(|(name, entry)| clean(name, entry)),
            Self::Many(tree) => {
                for name in std::mem::take(&mut tree.dirty) {
                    if let Some(entry) = tree.entries.get_mut(&name) {
                        clean(&name, entry);
                    }
                }
            }
        }
    }
}
