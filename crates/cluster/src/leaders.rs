//! Who leads which partition, as the leaders themselves say: no record of the metadata log, which would have to find a leader
//! of its own first when a node dies that led both.

use std::collections::BTreeMap;

use thalweg_model::{BrokerId, LeaderEpoch, TopicPartition, Uuid};

/// What a leader said of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leading {
    /// The leader.
    pub broker: BrokerId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// Counts what it said in that epoch: the replicas in sync change without a new one.
    pub version: u32,
    /// Replicas that have what it has.
    pub in_sync: Vec<BrokerId>,
}

/// Most partitions that are remembered: many times what a cluster has, and some 100 MB.
const PARTITIONS_MAX: usize = 1 << 20;

/// What other nodes say that they lead.
#[derive(Debug, Default)]
pub struct Leaders {
    of: BTreeMap<TopicPartition, Leading>,
}

impl Leaders {
    /// Takes what a leader says; false if something newer is known, or more than a cluster can have.
    pub fn take(&mut self, partition: TopicPartition, news: Leading) -> bool {
        let age = |of: &Leading| (of.epoch, of.version);
        let known = self.of.get(&partition);
        let is_full = known.is_none() && self.of.len() >= PARTITIONS_MAX;
        if is_full || known.is_some_and(|known| age(known) > age(&news)) {
            return false;
        }
        self.of.insert(partition, news);
        true
    }

    /// Who leads a partition, as far as it was heard.
    #[must_use]
    pub fn get(&self, partition: TopicPartition) -> Option<&Leading> {
        self.of.get(&partition)
    }

    /// Forgets what a node said that is gone: when it comes back it says all of it anew.
    pub fn lose(&mut self, broker: BrokerId) {
        self.of.retain(|_, leading| leading.broker != broker);
    }

    /// Forgets that a node leads a partition, unless a later epoch is known.
    pub fn resign(&mut self, partition: TopicPartition, ended: &Leading) {
        let is_ended = |of: &Leading| of.broker == ended.broker && of.epoch <= ended.epoch;
        if self.get(partition).is_some_and(is_ended) {
            self.of.remove(&partition);
        }
    }

    /// Forgets a topic that is gone.
    pub fn forget(&mut self, topic: Uuid) {
        self.of.retain(|partition, _| partition.topic != topic);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_word_changes_nothing() {
        let partition = TopicPartition::default();
        let said = |broker, epoch, version| Leading {
            broker: BrokerId(broker),
            epoch: LeaderEpoch::from_wire(epoch).expect("it is not negative"),
            version,
            in_sync: Vec::new(),
        };
        let mut leaders = Leaders::default();
        assert!(leaders.take(partition, said(1, 5, 2)));
        assert!(!leaders.take(partition, said(1, 5, 1)), "it came late");
        assert!(!leaders.take(partition, said(2, 4, 9)), "it was deposed");
        assert!(leaders.take(partition, said(2, 6, 0)));
        assert_eq!(leaders.get(partition), Some(&said(2, 6, 0)));
        leaders.resign(partition, &said(2, 5, 0));
        leaders.resign(partition, &said(1, 6, 0));
        assert!(leaders.get(partition).is_some(), "others resigned");
        leaders.resign(partition, &said(2, 6, 0));
        assert!(leaders.take(partition, said(1, 5, 0)), "nothing is known");
        leaders.forget(partition.topic);
        assert_eq!(leaders.get(partition), None);
    }
}
