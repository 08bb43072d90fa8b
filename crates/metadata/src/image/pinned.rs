//! The partitions whose replicas an operator has placed, and that the balancer leaves there.
//!
//! The marks are feature levels, which earlier releases keep and ignore (ADR 0058). Each level is a
//! bit set of consecutive partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::TopicPartition;

use super::MetadataImage;
use crate::record::{FeatureLevelSet, MetadataRecord, Text};

const PREFIX: &str = "thalweg.pinned.";

/// The bits of a positive level.
const PARTITIONS_PER_LEVEL: u32 = 15;

/// The name of the level that has a partition's mark, and the mark's bit.
fn mark_of(id: TopicPartition) -> (String, i16) {
    let index = id.partition.0.unsigned_abs();
    let name = format!("{PREFIX}{}.{}", id.topic, index / PARTITIONS_PER_LEVEL);
    (name, 1 << (index % PARTITIONS_PER_LEVEL))
}

fn record(name: Text, level: i16) -> MetadataRecord {
    MetadataRecord::FeatureLevelSet(FeatureLevelSet { name, level })
}

impl MetadataImage {
    /// Whether an operator has chosen the brokers of this partition.
    #[must_use]
    pub fn is_pinned(&self, id: TopicPartition) -> bool {
        let (name, bit) = mark_of(id);
        self.feature_level(&name) & bit != 0
    }

    /// The records that pin these partitions.
    pub(crate) fn pin(&self, ids: impl Iterator<Item = TopicPartition>) -> Vec<MetadataRecord> {
        let mut levels = BTreeMap::<String, i16>::new();
        for (name, bit) in ids.filter(|&id| !self.is_pinned(id)).map(mark_of) {
            let stored = self.feature_level(&name);
            *levels.entry(name).or_insert(stored) |= bit;
        }
        let levels = levels.into_iter();
        levels
            .map(|(name, level)| record(name.into(), level))
            .collect()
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
    pub(crate) fn unpin_all(&self) -> impl Iterator<Item = MetadataRecord> {
        self.pin_names().map(|name| record(Text::clone(name), 0))
    }

    /// Drops the marks of deleted topics.
    pub(super) fn drop_orphaned_pins(&mut self) {
        let topic_of = |name: &Text| {
            let (id, _) = name.strip_prefix(PREFIX)?.split_once('.')?;
            self.topic_by_id(id.parse().ok()?)
        };
        let orphaned = self.pin_names().filter(|name| topic_of(name).is_none());
        for name in orphaned.cloned().collect::<Vec<_>>() {
            Arc::make_mut(&mut self.features).remove(&name);
        }
    }

    fn pin_names(&self) -> impl Iterator<Item = &Text> {
        let names = self
            .features
            .range(Text::from(PREFIX)..)
            .map(|(name, _)| name);
        names.take_while(|name| name.starts_with(PREFIX))
    }
}
