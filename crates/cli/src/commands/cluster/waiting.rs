//! Partitions without a leader, and the nodes that have to come back for them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use thalweg_wire::messages::MetadataResponse;

/// Partitions that a person sees named; the rest are counted.
const NAMED_MAX: usize = 10;

/// What keeps some partitions from having a leader.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Waiting {
    pub(super) partitions: Vec<String>,
    /// How many of `nodes` have to come back.
    pub(super) count: usize,
    pub(super) nodes: BTreeSet<i32>,
}

/// The nodes that hold replicas and cannot be reached.
pub(super) fn unreachable(metadata: &MetadataResponse) -> BTreeSet<i32> {
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .flat_map(|partition| partition.offline_replicas.iter().copied())
        .collect()
}

/// The partitions that lack most of their replicas, by what they wait for.
pub(super) fn waiting(metadata: &MetadataResponse) -> Vec<Waiting> {
    let mut found: BTreeMap<(usize, BTreeSet<i32>), Vec<String>> = BTreeMap::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or("?");
        for partition in topic.partitions.iter().filter(|of| of.leader_id < 0) {
            let gone: BTreeSet<_> = partition.offline_replicas.iter().copied().collect();
            let all = partition.replica_nodes.len();
            let count = (all / 2 + 1).saturating_sub(all - gone.len());
            // With most of them there, an election is under way.
            if count > 0 {
                let name = format!("{name}-{}", partition.partition_index);
                found.entry((count, gone)).or_default().push(name);
            }
        }
    }
    let found = found.into_iter();
    found
        .map(|((count, nodes), partitions)| Waiting {
            partitions,
            count,
            nodes,
        })
        .collect()
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = self.partitions.iter().take(NAMED_MAX).cloned();
        write!(f, "no leader: {}", named.collect::<Vec<_>>().join(", "))?;
        if let more @ 1.. = self.partitions.len().saturating_sub(NAMED_MAX) {
            write!(f, " and {more} more")?;
        }
        let nodes = self.nodes.iter().map(|node| format!("node {node}"));
        let nodes = nodes.collect::<Vec<_>>().join(", ");
        match self.nodes.len() {
            1 => write!(f, "; waiting for {nodes}"),
            all if all == self.count => write!(f, "; waiting for all of {nodes}"),
            _ => write!(f, "; waiting for {} of {nodes}", self.count),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_wire::Str;
    use thalweg_wire::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };

    #[test]
    fn partitions_are_told_with_the_nodes_that_they_lack() {
        let partition = |partition_index, leader_id, replicas: &[i32], gone: &[i32]| {
            MetadataResponsePartition {
                partition_index,
                leader_id,
                replica_nodes: replicas.to_vec(),
                offline_replicas: gone.to_vec(),
                ..MetadataResponsePartition::default()
            }
        };
        let metadata = MetadataResponse {
            topics: vec![MetadataResponseTopic {
                name: Some(Str::from("t")),
                partitions: vec![
                    partition(0, -1, &[1, 2, 3], &[2, 3]),
                    partition(1, -1, &[3], &[3]),
                    partition(2, 1, &[1, 2, 3], &[3]),
                    partition(3, -1, &[1, 2, 3], &[3]),
                    partition(4, -1, &[3, 2, 1], &[3, 2]),
                    partition(5, -1, &[2, 3], &[3, 2]),
                ],
                ..MetadataResponseTopic::default()
            }],
            ..MetadataResponse::default()
        };
        let said: Vec<_> = waiting(&metadata).iter().map(Waiting::to_string).collect();
        let expected = [
            "no leader: t-0, t-4; waiting for 1 of node 2, node 3",
            "no leader: t-1; waiting for node 3",
            "no leader: t-5; waiting for all of node 2, node 3",
        ];
        assert_eq!(said, expected);
        assert_eq!(unreachable(&metadata), BTreeSet::from([2, 3]));
    }
}
