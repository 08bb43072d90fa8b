//! Positions of transactions that have not ended.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{PartitionIndex, ProducerId};

use super::CommittedOffset;
use crate::transaction::Ending;
use crate::{GroupId, TopicName};

/// A partition as groups name it.
type Key = (TopicName, PartitionIndex);

/// Positions that a marker moves to the committed ones, or drops.
///
/// If several want one place, the one whose record is later in the log gets it, whichever transaction ends first:
/// that is the record which compaction keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Undecided {
    /// The newest one of each producer, in the order of the log.
    positions: BTreeMap<GroupId, BTreeMap<Key, Vec<(ProducerId, CommittedOffset)>>>,
    producers: BTreeMap<ProducerId, BTreeSet<(GroupId, Key)>>,
}

impl Undecided {
    pub(super) fn put(
        &mut self,
        producer: ProducerId,
        group: &GroupId,
        key: Key,
        value: CommittedOffset,
    ) {
        let places = self.producers.entry(producer).or_default();
        places.insert((group.clone(), key.clone()));
        let wanted = self.positions.entry(group.clone()).or_default();
        let wanted = wanted.entry(key).or_default();
        wanted.retain(|(of, _)| *of != producer);
        wanted.push((producer, value));
    }

    /// Ends a producer's transaction: what is committed by that.
    pub(super) fn end(
        &mut self,
        producer: ProducerId,
        ending: Ending,
    ) -> Vec<(GroupId, Key, CommittedOffset)> {
        let places = self.producers.remove(&producer).unwrap_or_default();
        let mut committed = Vec::new();
        for (group, key) in places {
            if ending == Ending::Commit {
                self.forget_before(producer, &group, &key);
            }
            let wanted = self.positions.get_mut(&group);
            let wanted = wanted.and_then(|keys| keys.get_mut(&key));
            if let Some(wanted) = wanted
                && let Some(at) = wanted.iter().position(|(of, _)| *of == producer)
            {
                let (_, value) = wanted.remove(at);
                if ending == Ending::Commit {
                    committed.push((group.clone(), key.clone(), value));
                }
            }
            self.tidy(&group, &key);
        }
        committed
    }

    /// Forgets all that was written for a place before a record without a transaction.
    pub(super) fn forget(&mut self, group: &GroupId, key: &Key) {
        let keys = self.positions.get_mut(group);
        for (producer, _) in keys.and_then(|keys| keys.remove(key)).unwrap_or_default() {
            self.forget_place(producer, group, key);
        }
        self.tidy(group, key);
    }

    /// Forgets what comes before a producer's own in the log.
    fn forget_before(&mut self, producer: ProducerId, group: &GroupId, key: &Key) {
        let keys = self.positions.get_mut(group);
        let Some(wanted) = keys.and_then(|keys| keys.get_mut(key)) else {
            return;
        };
        let own = wanted.iter().position(|(of, _)| *of == producer);
        let before: Vec<_> = wanted.drain(..own.unwrap_or(0)).collect();
        for (producer, _) in before {
            self.forget_place(producer, group, key);
        }
    }

    fn forget_place(&mut self, producer: ProducerId, group: &GroupId, key: &Key) {
        if let Some(places) = self.producers.get_mut(&producer) {
            places.remove(&(group.clone(), key.clone()));
            if places.is_empty() {
                self.producers.remove(&producer);
            }
        }
    }

    fn tidy(&mut self, group: &GroupId, key: &Key) {
        if let Some(keys) = self.positions.get_mut(group) {
            if keys.get(key).is_some_and(Vec::is_empty) {
                keys.remove(key);
            }
            if keys.is_empty() {
                self.positions.remove(group);
            }
        }
    }

    /// Partitions in which a group has such positions.
    pub(super) fn of(&self, group: &GroupId) -> impl Iterator<Item = &Key> {
        self.positions
            .get(group)
            .into_iter()
            .flat_map(BTreeMap::keys)
    }

    pub(super) fn has(&self, group: &GroupId, key: &Key) -> bool {
        let keys = self.positions.get(group);
        keys.is_some_and(|keys| keys.contains_key(key))
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &GroupId> {
        self.positions.keys()
    }
}
