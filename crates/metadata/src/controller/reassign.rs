//! Partitions that move to other brokers.
//!
//! A command says which replicas a partition is to have. Its leader brings its group there and says when that is so; then the
//! replicas that are not wanted any more may go.

use std::collections::BTreeSet;

use thalweg_model::{BrokerId, ErrorCode, PartitionIndex, ReplicaId, TopicPartition};

use super::{Controller, Outcome, Refusal};
use crate::image::PartitionImage;
use crate::record::{MetadataRecord, Replica, ReplicasSettled, ReplicasWanted};

/// Where a partition is to go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// The brokers that are to have it, the preferred leader first; none stops a move that is under way.
    pub brokers: Option<Vec<BrokerId>>,
}

/// Partitions that are to move, each by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignPartitions {
    /// The partitions.
    pub moves: Vec<Move>,
    /// Whether a partition may get more replicas than it has, or fewer.
    pub may_change_factor: bool,
}

/// A leader says that a partition has the replicas that it is to have, and no others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// The partition.
    pub partition: TopicPartition,
    /// The move that is over.
    pub number: u32,
}

impl Controller<'_> {
    /// Moves partitions, or stops that; one answer for each.
    #[must_use]
    pub fn reassign_partitions(
        &self,
        command: &ReassignPartitions,
    ) -> Outcome<Vec<Result<(), Refusal>>> {
        let mut records = Vec::new();
        let mut seen = BTreeSet::new();
        let moves = command.moves.iter();
        let reply = moves.map(|of| {
            if !seen.insert((&of.topic, of.partition)) {
                let words = format!("{}-{} is named more than once.", of.topic, of.partition);
                return Err(Refusal::request(words));
            }
            let record = self.reassign(of, command.may_change_factor)?;
            records.extend(record);
            Ok(())
        });
        let reply = reply.collect();
        Outcome { records, reply }
    }

    /// Takes over what leaders say; what is not news, or of an earlier move, makes no record.
    #[must_use]
    pub fn settle_partitions(&self, reports: &[Settled]) -> Outcome<()> {
        let records = reports.iter().filter_map(|report| {
            let known = self.image.partition(report.partition)?;
            (known.moving() == Some(report.number)).then(|| {
                MetadataRecord::ReplicasSettled(ReplicasSettled {
                    topic: report.partition.topic,
                    partition: report.partition.partition,
                    number: report.number,
                    next: known.next_replica(),
                    replicas: known.wanted().to_vec(),
                })
            })
        });
        Outcome {
            records: records.collect(),
            reply: (),
        }
    }

    fn reassign(
        &self,
        of: &Move,
        may_change_factor: bool,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        let unknown = |words| Refusal::new(ErrorCode::UnknownTopicOrPartition, words);
        let topic = self.image.topic(&of.topic);
        let topic =
            topic.ok_or_else(|| unknown(format!("Unable to find a topic named {}.", of.topic)))?;
        if topic.view_of.is_some() {
            return Err(Refusal::request(format!(
                "{} is a view: reassign its source topic instead.",
                topic.name
            )));
        }
        let index = PartitionIndex(of.partition);
        let partition = topic
            .partition(index)
            .ok_or_else(|| unknown(format!("Unable to find partition {}:{index}.", topic.name)))?;
        let partition_id = TopicPartition {
            topic: topic.id,
            partition: index,
        };
        let Some(brokers) = &of.brokers else {
            if partition.reassignment().is_none() {
                return Err(Refusal::bare(ErrorCode::NoReassignmentInProgress));
            }
            let before = partition.settled().iter().map(|replica| replica.broker);
            return Ok(self.want(partition_id, partition, &before.collect::<Vec<_>>()));
        };
        self.check_assignment(brokers, None)?;
        let factor = partition.settled().len();
        if !may_change_factor && factor != brokers.len() {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                format!(
                    "The replication factor is changed from {factor} to {}",
                    brokers.len()
                ),
            ));
        }
        Ok(self.want(partition_id, partition, brokers))
    }

    /// The record by which a partition is to be on these brokers; none if that is so, or under way. A broker that has a replica
    /// keeps it, and one whose disk was lost gets another: under its old id it would vote again where it had voted.
    pub(super) fn want(
        &self,
        of: TopicPartition,
        partition: &PartitionImage,
        brokers: &[BrokerId],
    ) -> Option<MetadataRecord> {
        let record = self.wanted_on(of, partition, brokers);
        (record.wanted != partition.wanted()).then_some(MetadataRecord::ReplicasWanted(record))
    }

    pub(super) fn wanted_on(
        &self,
        of: TopicPartition,
        partition: &PartitionImage,
        brokers: &[BrokerId],
    ) -> ReplicasWanted {
        let mut next = partition.next_replica();
        let wanted: Vec<Replica> = brokers
            .iter()
            .map(|&broker| {
                let mut living = partition.replicas.iter();
                let kept = living.find(|of| of.broker == broker && !self.image.is_lost(of));
                kept.copied().unwrap_or_else(|| {
                    let id = next;
                    next = ReplicaId(next.0 + 1);
                    self.replica_on(broker, id)
                })
            })
            .collect();
        let leaving = partition.replicas.iter().copied();
        let leaving = leaving.filter(|of| !wanted.contains(of)).collect();
        let moves = partition.moves.as_ref();
        ReplicasWanted {
            topic: of.topic,
            partition: of.partition,
            number: moves.map_or(0, |moves| moves.number) + 1,
            next,
            wanted,
            leaving,
        }
    }
}
