//! The offset of each share state's newest snapshot, indexed so that pruning needs no scan.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::Offset;

use super::record::ShareRecord;
use super::state::ShareKey;

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    by_key: BTreeMap<ShareKey, Offset>,
    by_offset: BTreeSet<(Offset, ShareKey)>,
}

impl Snapshots {
    /// Applies a committed record of the batch at an offset.
    pub(super) fn apply(&mut self, record: &ShareRecord, at: Offset) {
        if let ShareRecord::Snapshot(key, state) = record {
            self.set(key, state.is_some().then_some(at));
        }
    }

    fn set(&mut self, key: &ShareKey, at: Option<Offset>) {
        if let Some((key, previous)) = self.by_key.remove_entry(key) {
            self.by_offset.remove(&(previous, key));
        }
        if let Some(at) = at {
            self.by_key.insert(key.clone(), at);
            self.by_offset.insert((at, key.clone()));
        }
    }

    pub(super) fn oldest(&self) -> Option<&(Offset, ShareKey)> {
        self.by_offset.first()
    }

    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;

    use super::*;

    #[test]
    fn the_oldest_snapshot_follows_rewrites_and_deletions() {
        let key = |partition| ShareKey {
            group: "g".into(),
            topic: Uuid::from_bytes([1; 16]),
            partition,
        };
        let mut snapshots = Snapshots::default();
        for (partition, at, oldest) in [
            (0, Some(5), Some((5, 0))),
            (1, Some(5), Some((5, 0))),
            (0, Some(9), Some((5, 1))),
            (1, None, Some((9, 0))),
            (0, None, None),
        ] {
            snapshots.set(&key(partition), at.map(Offset::new));
            let oldest = oldest.map(|(at, partition)| (Offset::new(at), key(partition)));
            assert_eq!(snapshots.oldest(), oldest.as_ref());
        }
    }
}
