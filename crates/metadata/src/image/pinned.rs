//! The partitions whose replicas an operator has placed, and that the balancer leaves there.

use std::collections::BTreeSet;

use thalweg_model::TopicPartition;

use super::MetadataImage;
use crate::limits::PARTITIONS_PER_REQUEST_MAX;
use crate::record::{MetadataRecord, PinsSet};

/// The records that pin or unpin partitions, each far below the maximum size.
pub(super) fn pin_records(ids: &BTreeSet<TopicPartition>, is_pinned: bool) -> Vec<MetadataRecord> {
    let ids = Vec::from_iter(ids);
    let of_topics = ids.chunk_by(|a, b| a.topic == b.topic);
    let chunks = of_topics.flat_map(|it| it.chunks(PARTITIONS_PER_REQUEST_MAX));
    let records = chunks.map(|ids| PinsSet {
        topic: ids[0].topic,
        partitions: ids.iter().map(|id| id.partition).collect(),
        is_pinned,
    });
    records.map(MetadataRecord::PinsSet).collect()
}

impl MetadataImage {
    /// Whether an operator has chosen the brokers of this partition.
    #[must_use]
    pub fn is_pinned(&self, id: TopicPartition) -> bool {
        self.pinned.contains(&id)
    }

    /// The records that pin these partitions.
    pub(crate) fn pin(&self, ids: impl Iterator<Item = TopicPartition>) -> Vec<MetadataRecord> {
        pin_records(&ids.filter(|&id| !self.is_pinned(id)).collect(), true)
    }

    /// The records that pin the partitions which `records` create.
    pub(crate) fn pin_created(&self, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
        self.pin(records.iter().filter_map(|record| {
            let MetadataRecord::PartitionPlaced(placed) = record else {
                return None;
            };
            Some(TopicPartition {
                topic: placed.topic,
                partition: placed.partition,
            })
        }))
    }

    /// The records that hand all partitions back to the balancer.
    pub(crate) fn unpin_all(&self) -> Vec<MetadataRecord> {
        pin_records(&self.pinned, false)
    }
}
