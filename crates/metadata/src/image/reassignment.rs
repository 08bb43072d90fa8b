//! A partition's reassignment state: previous replicas, target replicas and used replica ids.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_model::{BrokerId, ReplicaId, TopicPartition};

use super::MetadataImage;
use super::topology::{PartitionImage, TopicImage};
use crate::record::{
    MetadataRecord, Replica, ReplicasSettled, ReplicasWanted, UncleanLeaderElected,
};

/// The state of a partition that has been reassigned at least once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignmentState {
    /// The Raft group's initial voters. A new replica replays the log from this configuration.
    pub founders: Vec<Replica>,
    /// The replicas when the last reassignment completed.
    pub settled: Vec<Replica>,
    /// The number of target replicas, which come first in the replica list.
    pub wanted: usize,
    /// The sequence number of the latest reassignment.
    pub number: u32,
    /// The next unused replica id.
    pub next: ReplicaId,
    /// Whether the latest reassignment is still in progress.
    pub is_under_way: bool,
}

impl PartitionImage {
    /// The voters that the partition's Raft group was created with.
    #[must_use]
    pub fn initial_voters(&self) -> &[Replica] {
        let state = self.moves.as_ref();
        state.map_or(&self.replicas, |state| &state.founders)
    }

    /// The target replicas, preferred leader first.
    #[must_use]
    pub fn target_replicas(&self) -> &[Replica] {
        let state = self.moves.as_ref();
        let wanted = state.map_or(self.replicas.len(), |state| state.wanted);
        self.replicas.get(..wanted).unwrap_or(&self.replicas)
    }

    /// The replicas as they were before any reassignment in progress.
    #[must_use]
    pub fn settled_replicas(&self) -> &[Replica] {
        let state = self.moves.as_ref();
        state.map_or(&self.replicas, |state| &state.settled)
    }

    /// How many replicas are in sync when nothing is wrong. Those that a reassignment adds do not
    /// count until it has ended (KIP-352).
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        self.target_replicas()
            .len()
            .min(self.settled_replicas().len())
    }

    /// The next unused replica id.
    #[must_use]
    pub fn next_replica(&self) -> ReplicaId {
        if let Some(state) = &self.moves {
            return state.next;
        }
        let highest = self.replicas.iter().map(|replica| replica.id.0).max();
        ReplicaId(highest.unwrap_or(0).saturating_add(1))
    }

    /// The sequence number of the latest reassignment, or 0 if there was none.
    #[must_use]
    pub fn reassignment_number(&self) -> u32 {
        self.moves.as_ref().map_or(0, |state| state.number)
    }

    /// The sequence number of the reassignment in progress.
    #[must_use]
    pub fn active_reassignment(&self) -> Option<u32> {
        let state = self.moves.as_ref().filter(|state| state.is_under_way)?;
        Some(state.number)
    }

    /// The brokers being added and removed by the reassignment in progress. `None` if the set of
    /// brokers does not change.
    #[must_use]
    pub fn reassignment(&self) -> Option<(Vec<BrokerId>, Vec<BrokerId>)> {
        self.active_reassignment()?;
        let brokers = |entry: &[Replica]| {
            entry
                .iter()
                .map(|entry| entry.broker)
                .collect::<BTreeSet<_>>()
        };
        let (wanted, settled) = (
            brokers(self.target_replicas()),
            brokers(self.settled_replicas()),
        );
        let adding: Vec<_> = wanted.difference(&settled).copied().collect();
        let removing: Vec<_> = settled.difference(&wanted).copied().collect();
        let has_changes = !adding.is_empty() || !removing.is_empty();
        has_changes.then_some((adding, removing))
    }

    pub(super) fn start_reassignment(&mut self, record: &ReplicasWanted) {
        let (founders, settled) = (
            self.initial_voters().to_vec(),
            self.settled_replicas().to_vec(),
        );
        self.replicas = [&record.wanted[..], &record.leaving].concat();
        self.moves = Some(Arc::new(ReassignmentState {
            founders,
            settled,
            wanted: record.wanted.len(),
            number: record.number,
            next: record.next,
            is_under_way: true,
        }));
    }

    pub(super) fn complete_reassignment(&mut self, record: &ReplicasSettled) {
        let founders = self.initial_voters().to_vec();
        self.replicas.clone_from(&record.replicas);
        if let Some(unclean) = &mut self.unclean {
            unclean.is_pending = false;
        }
        self.moves = Some(Arc::new(ReassignmentState {
            founders,
            settled: record.replicas.clone(),
            wanted: record.replicas.len(),
            number: record.number,
            next: record.next,
            is_under_way: false,
        }));
    }

    /// Appends the snapshot records that lead from the initial voters to the current state.
    pub(super) fn push_reassignment(&self, id: TopicPartition, records: &mut Vec<MetadataRecord>) {
        let Some(state) = &self.moves else {
            return;
        };

        let TopicPartition { topic, partition } = id;
        let unclean = |is_pending| {
            let elected = self
                .unclean
                .filter(|entry| entry.is_pending == is_pending)?;
            Some(MetadataRecord::UncleanLeaderElected(UncleanLeaderElected {
                topic,
                partition,
                replica: elected.replica,
                term: elected.term,
                first_new: elected.first_new,
            }))
        };

        records.extend(unclean(false));
        records.push(MetadataRecord::ReplicasSettled(ReplicasSettled {
            topic,
            partition,
            number: state.number,
            next: state.next,
            replicas: state.settled.clone(),
        }));

        if state.is_under_way {
            let (wanted, leaving) = self.replicas.split_at(state.wanted);
            records.push(MetadataRecord::ReplicasWanted(ReplicasWanted {
                topic,
                partition,
                number: state.number,
                next: state.next,
                wanted: wanted.to_vec(),
                leaving: leaving.to_vec(),
            }));
        }

        records.extend(unclean(true));
    }
}

impl MetadataImage {
    /// The partitions that span fewer racks than they could, so that a rack failure loses more
    /// replicas than necessary. Empty unless every broker has a rack.
    #[must_use]
    pub fn rack_violations(&self) -> Vec<TopicPartition> {
        if self.brokers().any(|broker| broker.rack.is_none()) {
            return Vec::new();
        }

        let eligible = self.brokers().filter(|broker| !self.is_cordoned(broker.id));
        let racks = eligible
            .map(|broker| &broker.rack)
            .collect::<BTreeSet<_>>()
            .len();
        let is_violated = |partition: &PartitionImage| {
            let brokers = partition.brokers().filter_map(|broker| self.broker(broker));
            let used: BTreeSet<_> = brokers.map(|broker| &broker.rack).collect();
            partition.active_reassignment().is_none()
                && used.len() < racks.min(partition.replicas.len())
        };

        let topics = self.topics().filter(|topic| topic.view_of.is_none());
        let violations = topics.flat_map(|topic| {
            let violated = topic.indexed().filter(|(_, entry)| is_violated(entry));
            violated.map(|(partition, _)| TopicPartition {
                topic: topic.id,
                partition,
            })
        });
        violations.collect()
    }
    /// Whether a replica was in a directory that its broker does not have any more.
    #[must_use]
    pub fn is_lost(&self, replica: &Replica) -> bool {
        let broker = self.broker(replica.broker);
        broker.is_some_and(|broker| {
            !replica.directory.is_nil()
                && !broker.directories.is_empty()
                && !broker.directories.contains(&replica.directory)
        })
    }
}

/// The topic's partitions with a reassignment in progress. A view has none of its own.
pub(super) fn reassigning_partitions(
    topic: &TopicImage,
) -> impl Iterator<Item = TopicPartition> + '_ {
    let own = topic.indexed().filter(|_| topic.view_of.is_none());
    let reassigning = own.filter(|(_, partition)| partition.active_reassignment().is_some());
    reassigning.map(|(partition, _)| TopicPartition {
        topic: topic.id,
        partition,
    })
}
