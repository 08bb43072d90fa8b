//! Partition reassignment.
//!
//! A command sets a partition's target replicas. The partition's leader changes its Raft group to
//! match and reports completion. Only then may the old replicas be deleted.

use std::collections::BTreeSet;

use thalweg_model::{BrokerId, ErrorCode, PartitionIndex, ReplicaId, TopicPartition};

use super::{Controller, Outcome, Refusal};
use crate::image::PartitionImage;
use crate::record::{MetadataRecord, Replica, ReplicasSettled, ReplicasWanted};

/// The requested reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReassignment {
    /// Its topic.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The target brokers, preferred leader first. `None` cancels a reassignment in progress.
    pub brokers: Option<Vec<BrokerId>>,
}

/// A request to reassign partitions, each independently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignPartitions {
    /// The reassignments.
    pub moves: Vec<PartitionReassignment>,
    /// Whether the replication factor may change.
    pub may_change_factor: bool,
}

/// A leader's report that a partition has exactly its target replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReassignmentCompleted {
    /// The partition.
    pub partition: TopicPartition,
    /// The sequence number of the completed reassignment.
    pub number: u32,
}

impl Controller<'_> {
    /// Starts or cancels reassignments, and returns a result for each. It pins the partitions that
    /// it places, so that the balancer does not reverse that.
    #[must_use]
    pub fn reassign_partitions(
        &self,
        command: &ReassignPartitions,
    ) -> Outcome<Vec<Result<(), Refusal>>> {
        let mut records = Vec::new();
        let mut seen = BTreeSet::new();
        let moves = command.moves.iter();
        let reply = moves.map(|request| {
            if !seen.insert((&request.topic, request.partition)) {
                let message = format!(
                    "{}-{} is named more than once.",
                    request.topic, request.partition
                );
                return Err(Refusal::invalid_request(message));
            }
            let record = self.reassign(request, command.may_change_factor)?;
            records.extend(record);
            Ok(())
        });
        let reply: Vec<_> = reply.collect();
        let results = command.moves.iter().zip(&reply);
        let placed = results
            .filter(|(request, result)| request.brokers.is_some() && result.is_ok())
            .filter_map(|(request, _)| {
                self.image
                    .topic_partition(&request.topic, PartitionIndex(request.partition))
            });
        records.extend(self.image.pin(placed));
        Outcome { records, reply }
    }

    /// Records leaders' completion reports. Duplicate and stale reports are ignored.
    #[must_use]
    pub fn complete_reassignments(&self, reports: &[ReassignmentCompleted]) -> Outcome<()> {
        let records = reports.iter().filter_map(|report| {
            let current = self.image.partition(report.partition)?;
            (current.active_reassignment() == Some(report.number)).then(|| {
                MetadataRecord::ReplicasSettled(ReplicasSettled {
                    topic: report.partition.topic,
                    partition: report.partition.partition,
                    number: report.number,
                    next: current.next_replica(),
                    replicas: current.target_replicas().to_vec(),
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
        request: &PartitionReassignment,
        may_change_factor: bool,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        let unknown = |message| Refusal::new(ErrorCode::UnknownTopicOrPartition, message);
        let topic = self.image.topic(&request.topic);
        let topic = topic
            .ok_or_else(|| unknown(format!("Unable to find a topic named {}.", request.topic)))?;
        if topic.view_of.is_some() {
            return Err(Refusal::invalid_request(format!(
                "{} is a view: reassign its source topic instead.",
                topic.name
            )));
        }

        let index = PartitionIndex(request.partition);
        let partition = topic
            .partition(index)
            .ok_or_else(|| unknown(format!("Unable to find partition {}:{index}.", topic.name)))?;
        let partition_id = TopicPartition {
            topic: topic.id,
            partition: index,
        };

        let Some(brokers) = &request.brokers else {
            if partition.reassignment().is_none() {
                return Err(Refusal::from_code(ErrorCode::NoReassignmentInProgress));
            }
            let before = partition
                .settled_replicas()
                .iter()
                .map(|replica| replica.broker);
            return Ok(self.reassignment_record(
                partition_id,
                partition,
                &before.collect::<Vec<_>>(),
            ));
        };

        self.check_assignment(brokers, None)?;
        let factor = partition.settled_replicas().len();
        if !may_change_factor && factor != brokers.len() {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                format!(
                    "The replication factor is changed from {factor} to {}",
                    brokers.len()
                ),
            ));
        }

        Ok(self.reassignment_record(partition_id, partition, brokers))
    }

    /// The record that makes `brokers` the partition's target, or `None` if they already are. A
    /// broker keeps its replica, unless its disk was lost. It then gets a new id, because under the
    /// old one it could vote twice in one term.
    pub(super) fn reassignment_record(
        &self,
        partition_id: TopicPartition,
        partition: &PartitionImage,
        brokers: &[BrokerId],
    ) -> Option<MetadataRecord> {
        let record = self.target_replicas_on(partition_id, partition, brokers);
        (record.wanted != partition.target_replicas())
            .then_some(MetadataRecord::ReplicasWanted(record))
    }

    pub(super) fn target_replicas_on(
        &self,
        partition_id: TopicPartition,
        partition: &PartitionImage,
        brokers: &[BrokerId],
    ) -> ReplicasWanted {
        let mut next = partition.next_replica();
        let wanted: Vec<Replica> = brokers
            .iter()
            .map(|&broker| {
                let mut existing = partition.replicas.iter();
                let kept = existing
                    .find(|replica| replica.broker == broker && !self.image.is_lost(replica));
                kept.copied().unwrap_or_else(|| {
                    let id = next;
                    next = ReplicaId(next.0 + 1);
                    self.replica_on(broker, id)
                })
            })
            .collect();

        let leaving = partition.replicas.iter().copied();
        let leaving = leaving
            .filter(|replica| !wanted.contains(replica))
            .collect();
        ReplicasWanted {
            topic: partition_id.topic,
            partition: partition_id.partition,
            number: partition.reassignment_number() + 1,
            next,
            wanted,
            leaving,
        }
    }
}
