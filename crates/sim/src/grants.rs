//! Decides which replicas may report a divergence although no disk was restored.
//!
//! ADR 0047 has one such case. The metadata loses a sole voter's grant under a condition for a loss,
//! and a controller then lets the partner take over.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata::MetadataImage;
use thalweg_metadata::image::SoleVoter;
use thalweg_metadata::record::SoleVoterChosen;
use thalweg_model::{BrokerId, TopicPartition};

use crate::world::World;

/// A controller's decision that one of two replicas may continue alone.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    partition: TopicPartition,
    node: BrokerId,
    chosen: SoleVoter,
    /// The grant that the controller knew of before.
    previous: Option<SoleVoter>,
}

impl Grant {
    /// The grant in a record that is to follow this image. `None` if the record closes one.
    pub(crate) fn of(record: &SoleVoterChosen, image: &MetadataImage) -> Option<Self> {
        let partition = TopicPartition {
            topic: record.topic,
            partition: record.partition,
        };
        let (before, replica, term) = (image.partition(partition)?, record.replica, record.term);
        Some(Self {
            partition,
            node: before.replicas.iter().find(|it| it.id == replica)?.broker,
            chosen: SoleVoter { replica, term },
            previous: before.sole_voter,
        })
    }
}

/// The grants of a run.
#[derive(Debug, Default)]
pub(crate) struct Grants {
    /// The latest grant for each partition and node.
    latest: BTreeMap<(TopicPartition, BrokerId), SoleVoter>,
    /// The sole voters whose partners got a grant from a controller that lacked theirs.
    lost: BTreeSet<(TopicPartition, BrokerId)>,
    /// The partitions whose grants have met a condition for a loss.
    pub(crate) at_risk: BTreeSet<TopicPartition>,
}

impl Grants {
    /// Notes a grant. Returns the node whose own grant it ignores, among those that commit alone.
    fn note(&mut self, grant: Grant, mut sole_voters: Vec<BrokerId>) -> Option<BrokerId> {
        let partition = grant.partition;
        self.latest.insert((partition, grant.node), grant.chosen);
        sole_voters.retain(|&node| node != grant.node);
        let ignored = sole_voters.into_iter().find(|&node| {
            let own = self.latest.get(&(partition, node));
            own.is_some_and(|&own| grant.previous != Some(own))
        })?;
        self.lost.insert((partition, ignored)).then_some(ignored)
    }

    /// Whether a lost grant explains that this node's replica has diverged.
    pub(crate) fn explain_divergence(&self, partition: TopicPartition, node: BrokerId) -> bool {
        self.at_risk.contains(&partition) && self.lost.contains(&(partition, node))
    }
}

impl World {
    pub(crate) fn note_grant(&mut self, grant: Grant) {
        let partition = grant.partition;
        let nodes = self.nodes.iter();
        let alone = nodes.filter(|node| node.replica_states().sole_voter_of.contains(&partition));
        if let Some(node) = self.grants.note(grant, alone.map(|it| it.id).collect()) {
            let line = || format!("the grant of {node} for {partition} is lost");
            self.trace.note(self.schedule.now(), line);
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::{PartitionIndex, ReplicaId, Term, Uuid};

    use super::*;

    const FIRST: BrokerId = BrokerId(1);
    const SECOND: BrokerId = BrokerId(2);

    fn partition(index: i32) -> TopicPartition {
        TopicPartition {
            topic: Uuid::default(),
            partition: PartitionIndex(index),
        }
    }

    fn grant(node: BrokerId, term: u64, previous: Option<Grant>) -> Grant {
        Grant {
            partition: partition(0),
            node,
            chosen: SoleVoter {
                replica: ReplicaId(node.0.unsigned_abs().into()),
                term: Term(term),
            },
            previous: previous.map(|it| it.chosen),
        }
    }

    #[test]
    fn only_the_sole_voter_whose_grant_is_lost_may_diverge() {
        let (older, own) = (grant(FIRST, 2, None), grant(FIRST, 5, None));
        for (known, is_at_risk, expected) in [
            (None, true, true),
            (Some(older), true, true),
            (Some(own), true, false),
            (None, false, false),
        ] {
            let mut grants = Grants::default();
            grants.note(own, Vec::new());
            grants.at_risk.insert(partition(1));
            grants.at_risk.extend(is_at_risk.then_some(partition(0)));
            assert!(!grants.explain_divergence(partition(0), FIRST));

            grants.note(grant(SECOND, 6, known), vec![FIRST]);
            assert_eq!(grants.explain_divergence(partition(0), FIRST), expected);
            assert!(!grants.explain_divergence(partition(0), SECOND));
            assert!(!grants.explain_divergence(partition(1), FIRST));
        }
    }
}
