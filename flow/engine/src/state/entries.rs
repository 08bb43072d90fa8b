//! The cached entries of one key, in the order of their names.
//!
//! They form a B+ tree, which for most keys is one short vector. Unlike the standard library's, it
//! is searched without an owned name, and knows which of its subtrees have changed.

use super::entry::Entry;
use super::name::{Name, Named, Probe};

/// The most entries of a leaf, and children of a branch.
const WIDTH_MAX: usize = if cfg!(test) { 4 } else { 32 };

/// A node. Only the root may be empty, and nodes are not merged.
pub(super) enum Entries {
    Leaf(Vec<Entry>),
    Branch(Vec<Child>),
}

/// A subtree, with the lower bound of its names.
pub(super) struct Child {
    /// Lower names belong to earlier children. That of the first child has no meaning.
    lowest: Name,
    may_be_dirty: bool,
    node: Entries,
}

impl Named for Child {
    #[inline]
    fn head(&self) -> u128 {
        self.lowest.head()
    }

    fn name(&self) -> &[u8] {
        &self.lowest
    }
}

impl Default for Entries {
    fn default() -> Self {
        Self::Leaf(Vec::new())
    }
}

/// The index of the child that a name belongs to.
#[inline]
fn child_for(children: &[Child], name: Probe<'_>) -> usize {
    name.search(&children[1..])
        .map_or_else(|at| at, |at| at + 1)
}

/// The number of entries below a name.
#[inline]
fn below(leaf: &[Entry], name: Probe<'_>) -> usize {
    name.search(leaf).unwrap_or_else(|at| at)
}

/// Unlike `shrink_to_fit`, this does not leave it to the allocator whether memory is freed.
fn compact<T>(items: &mut Vec<T>) {
    *items = Vec::from_iter(items.drain(..));
}

impl Entries {
    #[inline]
    fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.len(),
        }
    }

    /// Whether it has more than two levels, and so some hundred entries.
    #[inline]
    pub(super) fn is_large(&self) -> bool {
        matches!(self, Self::Branch(children) if matches!(children[0].node, Self::Branch(_)))
    }

    /// Reads the end of the root, so that the processor caches it.
    #[inline]
    pub(super) fn touch(&self) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.last().is_some_and(|last| last.dirty),
            Self::Branch(_) => false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.width() == 0
    }

    #[inline]
    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        let (mut node, name) = (self, Probe::new(name));
        loop {
            match node {
                Self::Leaf(leaf) => return Some(leaf[name.search(leaf).ok()?].value()),
                Self::Branch(children) => node = &children[child_for(children, name)].node,
            }
        }
    }

    /// The first entries from a name on, or above it, as far as they share a leaf.
    fn run_from(&self, name: Probe<'_>, is_included: bool) -> &[Entry] {
        match self {
            Self::Leaf(leaf) => match name.search(leaf) {
                Ok(at) if !is_included => &leaf[at + 1..],
                Ok(at) | Err(at) => &leaf[at..],
            },
            Self::Branch(children) => {
                let later = children[child_for(children, name)..].iter();
                let mut runs = later.map(|child| child.node.run_from(name, is_included));
                runs.find(|run| !run.is_empty()).unwrap_or_default()
            }
        }
    }

    /// The last entries below a name, as far as they share a leaf.
    fn run_below(&self, name: Probe<'_>) -> &[Entry] {
        match self {
            Self::Leaf(leaf) => &leaf[..below(leaf, name)],
            Self::Branch(children) => {
                let earlier = children[..=child_for(children, name)].iter().rev();
                let mut runs = earlier.map(|child| child.node.run_below(name));
                runs.find(|run| !run.is_empty()).unwrap_or_default()
            }
        }
    }

    /// Names and values with `from <= name < to`.
    #[inline]
    pub(super) fn range(&self, from: &[u8], to: &[u8]) -> Range<'_> {
        let (run, to) = (self.run_from(Probe::new(from), true), Probe::new(to));
        let front = &run[..below(run, to)];
        let mut range = Range {
            root: self,
            front,
            back: &[],
            gap: None,
        };
        if matches!(self, Self::Branch(_))
            && front.len() == run.len()
            && let Some(last) = front.last()
        {
            let back = self.run_below(to);
            if back.as_ptr_range().end != front.as_ptr_range().end {
                (range.back, range.gap) = (back, Some([last, &back[0]]));
            }
        }
        range
    }

    /// Moves the upper half to a new sibling.
    fn split(&mut self) -> Child {
        let (lowest, node) = match self {
            Self::Leaf(leaf) => {
                let upper = leaf.split_off(leaf.len() / 2);
                compact(leaf);
                (Name::new(upper[0].name()), Self::Leaf(upper))
            }
            Self::Branch(children) => {
                let upper = children.split_off(children.len() / 2);
                (upper[0].lowest.clone(), Self::Branch(upper))
            }
        };
        Child {
            lowest,
            may_be_dirty: true,
            node,
        }
    }

    /// The leaf that a name belongs to, with room for it. Full nodes on the way are split.
    #[inline]
    fn leaf_mut(&mut self, name: Probe<'_>) -> &mut Vec<Entry> {
        if self.width() >= WIDTH_MAX {
            let only = Child {
                lowest: Name::new(&[]),
                may_be_dirty: true,
                node: std::mem::take(self),
            };
            *self = Self::Branch(vec![only]);
        }
        let mut node = self;
        loop {
            let children = match node {
                Self::Leaf(leaf) => return leaf,
                Self::Branch(children) => children,
            };
            let mut at = child_for(children, name);
            if children[at].node.width() >= WIDTH_MAX {
                let upper = children[at].node.split();
                children.insert(at + 1, upper);
                at = child_for(children, name);
            }
            children[at].may_be_dirty = true;
            node = &mut children[at].node;
        }
    }

    /// Returns the length of the old value. `stored` adds an uncached entry as the store has it.
    pub(super) fn put(&mut self, name: &[u8], value: &[u8], stored: bool) -> Option<usize> {
        let name = Probe::new(name);
        let leaf = self.leaf_mut(name);
        match name.search(leaf) {
            Ok(at) => Some(leaf[at].overwrite(value)),
            Err(at) => {
                if leaf.len() == leaf.capacity() {
                    leaf.reserve_exact((leaf.len() / 2 + 1).min(WIDTH_MAX - leaf.len()));
                }
                leaf.insert(at, Entry::new(name, value, stored));
                None
            }
        }
    }

    /// The last entry below a name, unless the two belong to different leaves.
    pub(super) fn before_mut(&mut self, name: &[u8]) -> Option<&mut Entry> {
        let name = Probe::new(name);
        let leaf = self.leaf_mut(name);
        let at = below(leaf, name).checked_sub(1)?;
        Some(&mut leaf[at])
    }

    /// Removes what [`Self::range`] gives, where `from <= to`.
    pub(super) fn take(&mut self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&Entry)) {
        let bounds = [Probe::new(from), Probe::new(to)];
        match self {
            Self::Leaf(leaf) => {
                let [start, end] = bounds.map(|bound| below(leaf, bound));
                leaf.drain(start..end).for_each(|entry| visit(&entry));
                if leaf.len() < leaf.capacity() / 4 {
                    compact(leaf);
                }
            }
            Self::Branch(children) => {
                let [first, last] = bounds.map(|bound| child_for(children, bound));
                let emptied = children.extract_if(first..=last, |child| {
                    child.node.take(from, to, visit);
                    child.node.is_empty()
                });
                emptied.for_each(drop);
                if children.len() < 2 {
                    *self = children.pop().map(|only| only.node).unwrap_or_default();
                }
            }
        }
    }

    /// Visits the entries that were written since the last call.
    pub(super) fn drain(&mut self, visit: &mut impl FnMut(&[u8], &[u8])) {
        match self {
            Self::Leaf(leaf) => {
                for entry in leaf.iter_mut().filter(|entry| entry.dirty) {
                    entry.settle();
                    visit(entry.name(), entry.value());
                }
            }
            Self::Branch(children) => {
                for child in children {
                    if std::mem::take(&mut child.may_be_dirty) {
                        child.node.drain(visit);
                    }
                }
            }
        }
    }
}

/// Iterates from either end, and finds each further leaf from the root.
pub(super) struct Range<'a> {
    root: &'a Entries,
    front: &'a [Entry],
    back: &'a [Entry],
    /// The end of one leaf and the start of another, if unvisited leaves may be between them.
    gap: Option<[&'a Entry; 2]>,
}

impl<'a> Iterator for Range<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.front.is_empty()
            && let Some([low, high]) = self.gap.take()
        {
            let leaf = self.root.run_from(Probe::new(low.name()), false);
            if !std::ptr::eq(leaf.first()?, high) {
                (self.front, self.gap) = (leaf, Some([leaf.last()?, high]));
            }
        }
        let entry = self
            .front
            .split_off_first()
            .or_else(|| self.back.split_off_first())?;
        Some((entry.name(), entry.value()))
    }
}

impl DoubleEndedIterator for Range<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.is_empty()
            && let Some([low, high]) = self.gap.take()
        {
            let leaf = self.root.run_below(Probe::new(high.name()));
            if !std::ptr::eq(leaf.last()?, low) {
                (self.back, self.gap) = (leaf, Some([low, leaf.first()?]));
            }
        }
        let entry = self
            .back
            .split_off_last()
            .or_else(|| self.front.split_off_last())?;
        Some((entry.name(), entry.value()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fastrand::Rng;

    use super::*;

    /// Half of them have equal heads.
    fn name(rng: &mut Rng) -> Vec<u8> {
        let mut name = vec![1; if rng.bool() { 14 } else { 0 }];
        name.extend((0..rng.usize(..7)).map(|_| rng.u8(..3)));
        name
    }

    #[test]
    fn it_holds_what_a_map_holds_and_drains_what_has_changed() {
        let rng = &mut Rng::with_seed(1);
        let (mut tree, mut map, mut dirty) = (Entries::default(), BTreeMap::new(), BTreeMap::new());
        for _ in 0..40_000 {
            let (from, other) = (name(rng), name(rng));
            assert_eq!(tree.get(&from), map.get(&from).map(Vec::as_slice));
            let (near, far) = ([&from[..], &[0]].concat(), other.max(from.clone()));
            match rng.u16(..1_000) {
                choice @ ..200 => {
                    let (to, mut taken) = (if choice < 3 { far } else { near }, Vec::new());
                    tree.take(&from, &to, &mut |it| {
                        taken.push((it.name().to_vec(), it.value().to_vec()))
                    });
                    assert_eq!(taken, Vec::from_iter(map.extract_if(from..to, |_, _| true)));
                    taken.iter().for_each(|(name, _)| _ = dirty.remove(name));
                }
                200..300 => {
                    let mut found = tree.range(&from, &far);
                    let mut expected = map
                        .range(from..far)
                        .map(|(name, value)| (&name[..], &value[..]));
                    let forwards = rng.u8(..3);
                    for _ in 0..expected.clone().count() + 2 {
                        if rng.u8(..2) < forwards {
                            assert_eq!(found.next(), expected.next());
                        } else {
                            assert_eq!(found.next_back(), expected.next_back());
                        }
                    }
                }
                300..350 => {
                    let mut drained = Vec::new();
                    tree.drain(&mut |name, value| drained.push((name.to_vec(), value.to_vec())));
                    assert_eq!(drained, Vec::from_iter(std::mem::take(&mut dirty)));
                }
                _ => {
                    let (value, stored) = (name(rng), rng.bool() && !map.contains_key(&from));
                    let old = map.insert(from.clone(), value.clone());
                    assert_eq!(tree.put(&from, &value, stored), old.map(|old| old.len()));
                    dirty.extend((!stored).then_some((from, value)));
                }
            }
            assert_eq!(tree.is_empty(), map.is_empty());
        }
    }
}
