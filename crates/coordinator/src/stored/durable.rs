//! A group shard's committed state, built by replaying its log.

use std::collections::BTreeMap;

use thalweg_model::batch::StoredBatch;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{PartitionIndex, ProducerId};

use super::pending_txn_offsets::PendingTxnOffsets;
use super::{CommittedOffset, Record, StoredGroup};
use crate::modern::ModernGroup;
use crate::runtime::{BatchError, marker_result};
use crate::transaction::TransactionResult;
use crate::{GroupId, TopicName};

/// A group's committed offsets.
pub type GroupOffsets = BTreeMap<(TopicName, PartitionIndex), CommittedOffset>;

/// The committed groups and offsets. The state depends only on the records replayed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurableState {
    groups: BTreeMap<GroupId, StoredGroup>,
    modern: BTreeMap<GroupId, ModernGroup>,
    offsets: BTreeMap<GroupId, GroupOffsets>,
    pending_txn_offsets: PendingTxnOffsets,
}

impl DurableState {
    /// Applies one committed record: the only way this state changes.
    pub fn replay(&mut self, record: &Record) {
        match record {
            Record::Group { group, value } => match value {
                Some(value) => {
                    self.groups.insert(group.clone(), value.clone());
                }
                None => {
                    self.groups.remove(group);
                }
            },
            Record::Modern { group, change } => {
                let existing = self.modern.get_mut(group);
                let is_applied = existing.is_some_and(|existing| existing.apply(change));
                if is_applied && change.deletes_group() {
                    self.modern.remove(group);
                } else if !is_applied && !change.is_tombstone() {
                    // A tombstone does not create a group.
                    let mut created = change.new_group();
                    created.apply(change);
                    self.modern.insert(group.clone(), created);
                }
            }
            Record::Offset {
                group,
                topic,
                partition,
                value,
            } => {
                let key = (topic.clone(), *partition);
                if !defect::is_on(Defect::EarlierPositionWins) {
                    self.pending_txn_offsets.discard(group, &key);
                }
                match value {
                    Some(value) => {
                        let offsets = self.offsets.entry(group.clone()).or_default();
                        offsets.insert(key, value.clone());
                    }
                    None => self.remove_offset(group, &key),
                }
            }
        }
    }

    /// Applies one transactional record. An offset stays pending until the transaction ends.
    pub fn replay_in_transaction(&mut self, producer: ProducerId, record: &Record) {
        match record {
            Record::Offset {
                group,
                topic,
                partition,
                value: Some(value),
            } if !defect::is_on(Defect::PositionCountsTooEarly) => {
                let key = (topic.clone(), *partition);
                self.pending_txn_offsets
                    .insert(producer, group, key, value.clone());
            }
            Record::Offset { .. } | Record::Group { .. } | Record::Modern { .. } => {
                self.replay(record);
            }
        }
    }

    /// Applies the marker that ends a producer's transaction.
    pub fn end_transaction(&mut self, producer: ProducerId, txn_result: TransactionResult) {
        for (group, key, value) in self
            .pending_txn_offsets
            .end_transaction(producer, txn_result)
        {
            self.offsets.entry(group).or_default().insert(key, value);
        }
    }

    /// Applies a committed batch from the log.
    ///
    /// # Errors
    /// Corrupt data was skipped.
    pub fn replay_batch(&mut self, batch: &StoredBatch) -> Result<(), BatchError> {
        let header = batch.header();
        let producer = header.producer().map(|producer| producer.id);
        let producer = producer.filter(|_| header.attributes.is_transactional());
        if header.attributes.is_control() {
            if let (Some(producer), Some(txn_result)) = (producer, marker_result(batch)?) {
                self.end_transaction(producer, txn_result);
            }
            return Ok(());
        }
        let mut result = Ok(());
        Record::for_each_in_batch(batch, |record| match (record, producer) {
            (Ok(record), Some(producer)) => self.replay_in_transaction(producer, record),
            (Ok(record), None) => self.replay(record),
            (Err(error), _) => result = Err(error),
        });
        result
    }

    /// Whether an open transaction may still change this committed offset.
    #[must_use]
    pub fn has_pending_txn_offset(
        &self,
        group: &GroupId,
        key: &(TopicName, PartitionIndex),
    ) -> bool {
        self.pending_txn_offsets.contains(group, key)
    }

    /// The partitions whose committed offset an open transaction may still change.
    pub(crate) fn pending_txn_partitions(
        &self,
        group: &GroupId,
    ) -> impl Iterator<Item = &(TopicName, PartitionIndex)> {
        self.pending_txn_offsets.partitions_of(group)
    }

    pub(crate) fn pending_txn_groups(&self) -> impl Iterator<Item = &GroupId> {
        self.pending_txn_offsets.groups()
    }

    fn remove_offset(&mut self, group: &GroupId, key: &(TopicName, PartitionIndex)) {
        if let Some(offsets) = self.offsets.get_mut(group) {
            offsets.remove(key);
            if offsets.is_empty() {
                self.offsets.remove(group);
            }
        }
    }

    /// The stored membership of a group.
    #[must_use]
    pub fn group(&self, group: &GroupId) -> Option<&StoredGroup> {
        self.groups.get(group)
    }

    /// Looks up a consumer, share or streams group.
    #[must_use]
    pub fn modern(&self, group: &GroupId) -> Option<&ModernGroup> {
        self.modern.get(group)
    }

    /// All consumer, share and streams groups.
    pub fn modern_groups(&self) -> impl Iterator<Item = (&GroupId, &ModernGroup)> {
        self.modern.iter()
    }

    /// A group's committed offset for a partition.
    #[must_use]
    pub fn offset(
        &self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Option<&CommittedOffset> {
        self.offsets.get(group)?.get(&(topic.clone(), partition))
    }

    pub(crate) fn offsets_of(&self, group: &GroupId) -> Option<&GroupOffsets> {
        self.offsets.get(group)
    }

    /// The committed offsets of each group.
    pub fn offset_groups(&self) -> impl Iterator<Item = (&GroupId, &GroupOffsets)> {
        self.offsets.iter()
    }

    /// The stored membership of each group.
    pub fn stored_groups(&self) -> impl Iterator<Item = (&GroupId, &StoredGroup)> {
        self.groups.iter()
    }
}
