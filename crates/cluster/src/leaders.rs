//! Partition leaders, as the leaders themselves announce them. This is not kept in the metadata
//! log, which would first need an election of its own when a node dies that led both.

use std::collections::BTreeMap;

use thalweg_model::{BrokerId, LeaderEpoch, PartitionIndex, TopicPartition, Uuid};

/// A leader's announcement for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAndIsr {
    /// The leader.
    pub broker: BrokerId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// Orders the announcements within an epoch, since the ISR changes without a new epoch.
    pub version: u32,
    /// The in-sync replicas.
    pub in_sync: Vec<BrokerId>,
}

/// Most partitions that are remembered: many times what a cluster has, and some 100 MB.
const PARTITIONS_MAX: usize = 1 << 20;

/// The latest announcements from other nodes.
#[derive(Debug, Default)]
pub struct Leaders {
    by_partition: BTreeMap<TopicPartition, LeaderAndIsr>,
}

impl Leaders {
    /// Records an announcement. Returns false if a newer one is known or the table is full.
    pub fn update(&mut self, partition: TopicPartition, announced: LeaderAndIsr) -> bool {
        let version = |state: &LeaderAndIsr| (state.epoch, state.version);
        let known = self.by_partition.get(&partition);
        let is_full = known.is_none() && self.by_partition.len() >= PARTITIONS_MAX;
        if is_full || known.is_some_and(|known| version(known) > version(&announced)) {
            return false;
        }
        self.by_partition.insert(partition, announced);
        true
    }

    /// The last announced leader of a partition.
    #[must_use]
    pub fn get(&self, partition: TopicPartition) -> Option<&LeaderAndIsr> {
        self.by_partition.get(&partition)
    }

    /// Forgets the announcements of a node that is down. It repeats them all when it returns.
    pub fn forget_broker(&mut self, broker: BrokerId) {
        self.by_partition
            .retain(|_, leading| leading.broker != broker);
    }

    /// Forgets that a node leads a partition, unless a later epoch is known.
    pub fn resign(&mut self, partition: TopicPartition, ended: &LeaderAndIsr) {
        let is_ended =
            |state: &LeaderAndIsr| state.broker == ended.broker && state.epoch <= ended.epoch;
        if self.get(partition).is_some_and(is_ended) {
            self.by_partition.remove(&partition);
        }
    }

    /// Forgets a topic that is gone.
    pub fn forget(&mut self, topic: Uuid) {
        let first = TopicPartition {
            topic,
            partition: PartitionIndex(i32::MIN),
        };
        while let Some((&partition, _)) = self.by_partition.range(first..).next()
            && partition.topic == topic
        {
            self.by_partition.remove(&partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_announcement_is_ignored() {
        let partition = TopicPartition::default();
        let announcement = |broker, epoch, version| LeaderAndIsr {
            broker: BrokerId(broker),
            epoch: LeaderEpoch::from_wire(epoch).expect("it is not negative"),
            version,
            in_sync: Vec::new(),
        };
        let mut leaders = Leaders::default();
        assert!(leaders.update(partition, announcement(1, 5, 2)));
        assert!(
            !leaders.update(partition, announcement(1, 5, 1)),
            "it came late"
        );
        assert!(
            !leaders.update(partition, announcement(2, 4, 9)),
            "it was deposed"
        );
        assert!(leaders.update(partition, announcement(2, 6, 0)));
        assert_eq!(leaders.get(partition), Some(&announcement(2, 6, 0)));
        leaders.resign(partition, &announcement(2, 5, 0));
        leaders.resign(partition, &announcement(1, 6, 0));
        assert!(leaders.get(partition).is_some(), "others resigned");
        leaders.resign(partition, &announcement(2, 6, 0));
        assert!(
            leaders.update(partition, announcement(1, 5, 0)),
            "nothing is known"
        );
        leaders.forget(partition.topic);
        assert_eq!(leaders.get(partition), None);
    }
}
