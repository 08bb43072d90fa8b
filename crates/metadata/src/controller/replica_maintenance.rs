//! Automatic replica maintenance: replaces replicas on lost disks, and raises topics to their
//! wanted replication factor once there are enough brokers.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{BrokerId, ReplicaId, Term, TopicPartition, Uuid};

use super::create_topics::ReplicationFactor;
use super::internal_topics::internal_topic;
use super::placement::Placement;
use super::{Controller, Outcome};
use crate::config::ConfigResource;
use crate::image::{Intent, PartitionImage, TopicImage};
use crate::record::{ConfigSet, MetadataRecord, Replica, ReplicasWanted, Text};

/// The directory that the image gives a damaged replica. No broker has it, so the replica counts as
/// lost.
const LOST_DIRECTORY: Uuid = Uuid::from_bytes(1_u128.to_be_bytes());

impl Replica {
    /// Whether its node has reported it as damaged, and it is being replaced.
    #[must_use]
    pub fn is_marked_lost(&self) -> bool {
        self.directory == LOST_DIRECTORY
    }
}

/// The number of partitions affected by one maintenance pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MaintenanceCounts {
    /// Partitions that get a replacement for a replica on a lost disk.
    pub replaced: usize,
    /// Partitions whose only replicas were on disks that are lost: nothing can be done for them.
    pub lost: usize,
    /// Partitions that get more replicas.
    pub raised: usize,
}

impl Controller<'_> {
    /// Runs one maintenance pass over all partitions. `live` are the reachable brokers.
    #[must_use]
    pub fn maintain_replicas(&self, live: &BTreeSet<BrokerId>) -> Outcome<MaintenanceCounts> {
        let mut records = Vec::new();
        let mut counts = MaintenanceCounts::default();

        for topic in self.image.topics().filter(|topic| topic.view_of.is_none()) {
            let increase = self.replication_increase(topic, live);
            for (index, partition) in topic.indexed() {
                let partition_id = TopicPartition {
                    topic: topic.id,
                    partition: index,
                };
                let is_lost = |replica| self.image.is_lost(replica);
                if partition.settled_replicas().iter().all(is_lost) {
                    counts.lost += 1;
                } else if partition.target_replicas().iter().any(is_lost) {
                    let same_brokers: Vec<_> = partition
                        .target_replicas()
                        .iter()
                        .map(|other| other.broker)
                        .collect();
                    let record = self.target_replicas_on(partition_id, partition, &same_brokers);
                    records.extend(self.automatic_reassignment(record));
                    counts.replaced += 1;
                } else if let Some((placement, factor)) = &increase
                    && self.awaits_replicas(partition_id, partition, *factor)
                {
                    let position = usize::try_from(index.0).unwrap_or(0);
                    let held = partition.target_replicas().iter().map(|it| it.broker);
                    let brokers = placement.fill_replicas(held.collect(), position, *factor);
                    records.extend(self.reassignment_record(partition_id, partition, &brokers));
                    counts.raised += 1;
                }
            }
            if let Some((_, factor)) = increase {
                records.extend(self.restore_min_isr(topic, factor));
            }
        }

        Outcome {
            records,
            reply: counts,
        }
    }

    /// Marks replicas as lost that their nodes cannot open, and gives their partitions new ones on
    /// the same brokers. The last replica that may have the records is never marked.
    #[must_use]
    pub fn replace_damaged(&self, damaged: &BTreeMap<TopicPartition, ReplicaId>) -> Outcome<()> {
        let records = damaged.iter().filter_map(|(&partition_id, &id)| {
            let mut partition = self.image.partition(partition_id)?.clone();
            let mut replicas = partition.replicas.iter_mut();
            let replica = replicas.find(|other| other.id == id && !self.image.is_lost(other))?;
            replica.directory = LOST_DIRECTORY;
            let mut settled = partition
                .replicas
                .iter()
                .filter(|other| partition.settled_replicas().contains(other));
            settled.find(|other| !self.image.is_lost(other))?;
            let same_brokers: Vec<_> = partition
                .target_replicas()
                .iter()
                .map(|other| other.broker)
                .collect();
            let record = self.target_replicas_on(partition_id, &partition, &same_brokers);
            Some(self.automatic_reassignment(record))
        });
        Outcome {
            records: records.flatten().collect(),
            reply: (),
        }
    }

    /// As [`Self::replace_damaged`], for a replica that still votes while another one leads in
    /// `term`. Only one replica of a partition is given up at a time, and none that may have become
    /// its sole voter since.
    #[must_use]
    pub fn replace_corrupt(
        &self,
        (partition_id, replica): (TopicPartition, ReplicaId),
        term: Term,
    ) -> Outcome<()> {
        let is_replaceable = self.image.partition(partition_id).is_some_and(|partition| {
            partition.active_reassignment().is_none()
                && !partition
                    .replicas
                    .iter()
                    .any(|other| self.image.is_lost(other))
                && partition
                    .sole_voter
                    .is_none_or(|grant| grant.replica != replica || grant.term < term)
        });
        self.replace_damaged(
            &is_replaceable
                .then_some((partition_id, replica))
                .into_iter()
                .collect(),
        )
    }

    /// The records of a reassignment that no user has requested. Unlike a user's, it does not keep
    /// a partition from getting the replicas that it lacks.
    pub(super) fn automatic_reassignment(&self, record: ReplicasWanted) -> Vec<MetadataRecord> {
        let id = TopicPartition {
            topic: record.topic,
            partition: record.partition,
        };
        let topic = self.image.topic_by_id(id.topic);
        let factor = topic.and_then(|topic| self.configured_factor(topic));
        let lacks_replicas =
            factor
                .zip(self.image.partition(id))
                .is_some_and(|(factor, current)| {
                    record.wanted.len() < factor
                        && (current.target_replicas().len() >= factor
                            || self.awaits_replicas(id, current, factor))
                });

        let mark = lacks_replicas.then(|| Intent::of_lacking_replicas(id, record.number).record());
        let wanted = MetadataRecord::ReplicasWanted(record);
        mark.into_iter().chain([wanted]).collect()
    }

    /// The replication factor that a topic gets once there are enough brokers.
    fn configured_factor(&self, topic: &TopicImage) -> Option<usize> {
        if let Some(factor) = self.image.wanted_factor(topic.id) {
            return usize::try_from(factor).ok();
        }
        let definition = internal_topic(&topic.name, &self.layers)?;
        let ReplicationFactor::AtMost(factor) = definition.replication else {
            return None;
        };
        usize::try_from(factor).ok()
    }

    /// Whether a partition has fewer than `factor` replicas, and no user has chosen them.
    fn awaits_replicas(
        &self,
        id: TopicPartition,
        partition: &PartitionImage,
        factor: usize,
    ) -> bool {
        let mark = Intent::of_lacking_replicas(id, partition.reassignment_number());
        partition.target_replicas().len() < factor
            && (partition.moves.is_none() || self.image.has_intent(mark))
    }

    /// The placement and target factor for a topic with too few replicas.
    fn replication_increase(
        &self,
        topic: &TopicImage,
        live: &BTreeSet<BrokerId>,
    ) -> Option<(Placement, usize)> {
        let factor = self.configured_factor(topic)?;
        let is_under_replicated = |(partition, current)| {
            let id = TopicPartition {
                topic: topic.id,
                partition,
            };
            self.awaits_replicas(id, current, factor)
        };
        if !topic.indexed().any(is_under_replicated) {
            return None;
        }
        let placement = Placement::among(self.image, topic.id, |broker| live.contains(&broker));
        (placement.broker_count() >= factor).then_some((placement, factor))
    }

    /// Raises a `min.insync.replicas` that was capped at the broker count when the topic was
    /// created.
    fn restore_min_isr(&self, topic: &TopicImage, factor: usize) -> Option<MetadataRecord> {
        const KEY: &str = "min.insync.replicas";
        let definition = internal_topic(&topic.name, &self.layers)?;
        let mut configs = definition.configs.into_iter();
        let (_, target) = configs.find(|(key, _)| key == KEY)?;
        let target: usize = target?.parse().ok()?;
        let resource = ConfigResource::Topic(Text::clone(&topic.name));
        let current = self.image.configs(&resource).get(KEY)?.parse().ok()?;
        (target > current && target <= factor).then(|| {
            MetadataRecord::ConfigSet(ConfigSet {
                resource,
                key: KEY.into(),
                value: target.to_string().into(),
            })
        })
    }
}
