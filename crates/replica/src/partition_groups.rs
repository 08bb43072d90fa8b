//! Finds the Raft group of the partition that a message names.
//!
//! A search compares the topic's id once, as a number, and then only partition indexes.

use std::collections::BTreeMap;

use thalweg_log::GroupId;
use thalweg_model::{PartitionIndex, TopicPartition};

#[derive(Debug, Default)]
pub(crate) struct PartitionGroups {
    /// The partitions of each topic that has any here, in the order of their indexes.
    topics: BTreeMap<u128, Vec<(PartitionIndex, GroupId)>>,
}

fn topic_key(partition: &TopicPartition) -> u128 {
    u128::from_be_bytes(*partition.topic.as_bytes())
}

fn search(groups: &[(PartitionIndex, GroupId)], of: &TopicPartition) -> Result<usize, usize> {
    groups.binary_search_by_key(&of.partition, |&(index, _)| index)
}

impl PartitionGroups {
    pub(crate) fn get(&self, partition: &TopicPartition) -> Option<&GroupId> {
        let groups = self.topics.get(&topic_key(partition))?;
        search(groups, partition).ok().map(|at| &groups[at].1)
    }

    /// Adds a partition, or replaces its group.
    pub(crate) fn insert(&mut self, partition: TopicPartition, group: GroupId) {
        let groups = self.topics.entry(topic_key(&partition)).or_default();
        match search(groups, &partition) {
            Ok(at) => groups[at].1 = group,
            Err(at) => groups.insert(at, (partition.partition, group)),
        }
    }

    pub(crate) fn remove(&mut self, partition: &TopicPartition) {
        let key = topic_key(partition);
        if let Some(groups) = self.topics.get_mut(&key)
            && let Ok(at) = search(groups, partition)
        {
            groups.remove(at);
            if groups.is_empty() {
                self.topics.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;
    use thalweg_model::random::SplitMix64;

    use super::*;

    #[test]
    fn it_behaves_like_a_map() {
        let mut random = SplitMix64(1);
        let (mut groups, mut expected) = (PartitionGroups::default(), BTreeMap::new());
        for group in (0..2_000).map(GroupId) {
            let [topic, index, action, ..] = random.next_u64().to_le_bytes();
            let partition = TopicPartition {
                topic: Uuid::from_bytes([topic % 3; 16]),
                partition: PartitionIndex((index % 5).into()),
            };
            assert_eq!(groups.get(&partition), expected.get(&partition));
            if action.is_multiple_of(2) {
                groups.insert(partition, group);
                expected.insert(partition, group);
            } else {
                groups.remove(&partition);
                expected.remove(&partition);
            }
            assert!(groups.topics.values().all(|groups| !groups.is_empty()));
        }
    }
}
