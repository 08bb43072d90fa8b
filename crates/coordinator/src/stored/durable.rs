//! The state that the log folds to.

use std::collections::BTreeMap;

use thalweg_model::batch::StoredBatch;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{PartitionIndex, ProducerId};

use super::undecided::Undecided;
use super::{CommittedOffset, Record, StoredGroup};
use crate::consumer::ConsumerGroup;
use crate::modern::ModernGroup;
use crate::runtime::{BatchError, ending_of};
use crate::transaction::Ending;
use crate::{GroupId, TopicName};

/// A group's positions.
pub type GroupOffsets = BTreeMap<(TopicName, PartitionIndex), CommittedOffset>;

/// Groups and positions as committed; equal after the same records, whatever else happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurableState {
    groups: BTreeMap<GroupId, StoredGroup>,
    modern: BTreeMap<GroupId, ModernGroup>,
    offsets: BTreeMap<GroupId, GroupOffsets>,
    undecided: Undecided,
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
                let known = self.modern.get_mut(group);
                let is_taken = known.is_some_and(|known| known.apply(change));
                if is_taken && change.ends_group() {
                    self.modern.remove(group);
                } else if !is_taken && !change.forgets() {
                    // A change that only forgets makes no group.
                    let mut made = change.new_group();
                    made.apply(change);
                    self.modern.insert(group.clone(), made);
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
                    self.undecided.forget(group, &key);
                }
                match value {
                    Some(value) => {
                        let offsets = self.offsets.entry(group.clone()).or_default();
                        offsets.insert(key, value.clone());
                    }
                    None => self.forget_offset(group, &key),
                }
            }
        }
    }

    /// Applies one committed record of a producer's transaction: a position waits for the transaction's end.
    pub fn replay_in_transaction(&mut self, producer: ProducerId, record: &Record) {
        match record {
            Record::Offset {
                group,
                topic,
                partition,
                value: Some(value),
            } if !defect::is_on(Defect::PositionCountsTooEarly) => {
                let key = (topic.clone(), *partition);
                self.undecided.put(producer, group, key, value.clone());
            }
            Record::Offset { .. } | Record::Group { .. } | Record::Modern { .. } => {
                self.replay(record);
            }
        }
    }

    /// Applies the marker that ends a producer's transaction.
    pub fn end_transaction(&mut self, producer: ProducerId, ending: Ending) {
        for (group, key, value) in self.undecided.end(producer, ending) {
            self.offsets.entry(group).or_default().insert(key, value);
        }
    }

    /// Applies a committed batch as the log holds it.
    ///
    /// # Errors
    /// What was passed over because it is damaged.
    pub fn replay_batch(&mut self, batch: &StoredBatch) -> Result<(), BatchError> {
        let header = batch.header();
        let producer = header.producer().map(|producer| producer.id);
        let producer = producer.filter(|_| header.attributes.is_transactional());
        if header.attributes.is_control() {
            if let (Some(producer), Some(ending)) = (producer, ending_of(batch)?) {
                self.end_transaction(producer, ending);
            }
            return Ok(());
        }
        let mut damaged = Ok(());
        Record::each_in_batch(batch, |record| match (record, producer) {
            (Ok(record), Some(producer)) => self.replay_in_transaction(producer, record),
            (Ok(record), None) => self.replay(record),
            (Err(error), _) => damaged = Err(error),
        });
        damaged
    }

    /// Whether a transaction may still move a group's position.
    #[must_use]
    pub fn is_undecided(&self, group: &GroupId, key: &(TopicName, PartitionIndex)) -> bool {
        self.undecided.has(group, key)
    }

    /// Partitions in which transactions may still move a group's position.
    pub(crate) fn undecided_of(
        &self,
        group: &GroupId,
    ) -> impl Iterator<Item = &(TopicName, PartitionIndex)> {
        self.undecided.of(group)
    }

    pub(crate) fn undecided_groups(&self) -> impl Iterator<Item = &GroupId> {
        self.undecided.groups()
    }

    fn forget_offset(&mut self, group: &GroupId, key: &(TopicName, PartitionIndex)) {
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

    /// A group of the consumer protocol that has members.
    #[must_use]
    pub fn consumers(&self, group: &GroupId) -> Option<&ConsumerGroup> {
        self.modern.get(group)?.consumers()
    }

    /// A group whose coordinator assigns.
    #[must_use]
    pub fn modern(&self, group: &GroupId) -> Option<&ModernGroup> {
        self.modern.get(group)
    }

    /// All groups whose coordinator assigns.
    pub fn modern_groups(&self) -> impl Iterator<Item = (&GroupId, &ModernGroup)> {
        self.modern.iter()
    }

    /// The position of a group in a partition.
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

    /// The positions of each group.
    pub fn offset_groups(&self) -> impl Iterator<Item = (&GroupId, &GroupOffsets)> {
        self.offsets.iter()
    }

    /// The stored membership of each group.
    pub fn stored_groups(&self) -> impl Iterator<Item = (&GroupId, &StoredGroup)> {
        self.groups.iter()
    }
}
