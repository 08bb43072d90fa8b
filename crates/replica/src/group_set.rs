//! A set of Raft groups that every message may change.
//!
//! Group ids are assigned in sequence, so a word of flags stands for 64 of them. A thousand groups
//! then fit into a few cache lines, and a change seldom restructures the tree.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use thalweg_log::GroupId;

const WORD_BITS: u64 = u64::BITS as u64;

/// It iterates in the order of the ids.
#[derive(Debug, Default)]
pub(crate) struct GroupSet {
    /// The words that have a flag set. For example, group 130 is bit 2 of word 2.
    words: BTreeMap<u64, u64>,
    len: usize,
}

fn word_and_flag(group: GroupId) -> (u64, u64) {
    (group.0 / WORD_BITS, 1 << (group.0 % WORD_BITS))
}

impl GroupSet {
    pub(crate) fn insert(&mut self, group: GroupId) {
        let (word, flag) = word_and_flag(group);
        let flags = self.words.entry(word).or_default();
        self.len += usize::from(*flags & flag == 0);
        *flags |= flag;
    }

    pub(crate) fn remove(&mut self, group: GroupId) {
        let (word, flag) = word_and_flag(group);
        if let Entry::Occupied(mut flags) = self.words.entry(word) {
            self.len -= usize::from(flags.get() & flag != 0);
            *flags.get_mut() &= !flag;
            if *flags.get() == 0 {
                flags.remove();
            }
        }
    }

    pub(crate) fn contains(&self, group: GroupId) -> bool {
        let (word, flag) = word_and_flag(group);
        self.words.get(&word).is_some_and(|flags| flags & flag != 0)
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = GroupId> {
        self.words.iter().flat_map(|(&word, &flags)| {
            // Each step clears the lowest flag.
            let rest = |flags: &u64| Some(flags & (flags - 1)).filter(|rest| *rest != 0);
            std::iter::successors(Some(flags), rest)
                .map(move |flags| GroupId(word * WORD_BITS + u64::from(flags.trailing_zeros())))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use thalweg_model::random::SplitMix64;

    use super::*;

    #[test]
    fn it_behaves_like_an_ordered_set() {
        let mut random = SplitMix64(1);
        let (mut set, mut expected) = (GroupSet::default(), BTreeSet::new());
        for _ in 0..2_000 {
            let base =
                [0, 62, 1 << 40, u64::MAX - 3][usize::try_from(random.next_u64() % 4).unwrap()];
            let group = GroupId(base + random.next_u64() % 4);
            assert_eq!(set.contains(group), expected.contains(&group));
            if random.next_u64().is_multiple_of(3) {
                set.insert(group);
                expected.insert(group);
            } else {
                set.remove(group);
                expected.remove(&group);
            }
            assert!(set.iter().eq(expected.iter().copied()));
            assert_eq!(set.len(), expected.len());
        }
    }
}
