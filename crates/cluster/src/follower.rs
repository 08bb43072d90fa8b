//! Replays the metadata log into the node's metadata image.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_metadata::image::ReplayError;
use thalweg_metadata::record::BatchError;
use thalweg_metadata::{MetadataChanges, MetadataImage, MetadataRecord};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, Offset, Uuid};
use thalweg_replica::Shard;

use crate::committed::{self, ReadError};
use crate::snapshot;

/// Why the log cannot be replayed: it is damaged, or a later release wrote it. The node must stop.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// The log cannot be read.
    #[error("the metadata log cannot be read: {0}")]
    Read(#[from] ReadError),
    /// A batch cannot be decoded.
    #[error("the metadata log cannot be decoded: {0}")]
    Batch(#[from] BatchError),
    /// Its records contradict each other.
    #[error("the metadata log cannot be replayed: {0}")]
    Replay(#[from] ReplayError),
    /// Records are missing that no snapshot replaces.
    #[error(
        "the metadata log has lost its beginning: an earlier release deleted it by retention. This release deletes nothing more. Stop all nodes and run `thalweg repair` (docs/reference/upgrade-notes.md)"
    )]
    BeginningLost,
    /// Records were replaced by a snapshot before this node had acted on them.
    #[error(
        "the metadata log was trimmed past what this node has applied: restart it to load the snapshot"
    )]
    Overtaken,
}

/// A metadata event that the node must act on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataEvent {
    /// The image has everything committed before this node's registration, so the node may now act
    /// on it. Deleted topics are listed because the node may still have their replicas.
    Current {
        /// Ids of topics that are gone.
        removed: BTreeSet<Uuid>,
    },
    /// The changes made by one batch of the log.
    Changed(MetadataChanges),
}

/// Maintains a node's image from its replica of the metadata log.
///
/// After a start, the stored commit index may be old. A node that acted on so old an image would
/// recreate replicas that it has since deleted, empty but with their old right to vote. So it does
/// nothing until it has read its own registration of this start, which follows everything committed
/// earlier.
#[derive(Debug)]
pub struct Follower {
    node: BrokerId,
    /// The random id of this run of the node.
    incarnation: Uuid,
    previous_incarnation: Option<Uuid>,
    image: Arc<MetadataImage>,
    /// Everything before is in the image.
    applied: Offset,
    is_current: bool,
    /// Records are missing, and no snapshot has followed yet.
    has_gap: bool,
    /// The last read has failed for lack of a descriptor or memory.
    is_interrupted: bool,
    /// The offsets of the newest snapshot.
    snapshot: std::ops::Range<Offset>,
    /// Topics that were removed before the image was current.
    removed: BTreeSet<Uuid>,
}

fn is_acl(record: &MetadataRecord) -> bool {
    matches!(
        record,
        MetadataRecord::AclSet(_) | MetadataRecord::AclRemoved(_)
    )
}

impl Follower {
    /// The follower of a node that has read nothing yet.
    #[must_use]
    pub fn new(node: BrokerId, incarnation: Uuid) -> Self {
        Self {
            node,
            incarnation,
            previous_incarnation: None,
            image: Arc::default(),
            applied: Offset::ZERO,
            is_current: false,
            has_gap: false,
            is_interrupted: false,
            snapshot: Offset::ZERO..Offset::ZERO,
            removed: BTreeSet::new(),
        }
    }

    pub(crate) fn node(&self) -> BrokerId {
        self.node
    }

    /// The newest image.
    #[must_use]
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// The newest image, for less than the cost of a clone.
    #[must_use]
    pub fn shared_image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image)
    }

    /// The offset after the last record in the image.
    #[must_use]
    pub fn applied(&self) -> Offset {
        self.applied
    }

    /// Whether this node has read its own registration of this start.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.is_current
    }

    /// The incarnation of this node's previous registration in the log.
    #[must_use]
    pub fn previous_incarnation(&self) -> Option<Uuid> {
        self.previous_incarnation
    }

    /// Whether the image lacks committed records that [`Self::follow`] could not read for now.
    #[must_use]
    pub fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }

    /// The offset of the newest snapshot; 0 without one.
    #[must_use]
    pub fn snapshot_offset(&self) -> Offset {
        self.snapshot.start
    }

    /// Whether the number of records after the newest snapshot exceeds both `records_min` and the
    /// snapshot's size.
    #[must_use]
    pub fn is_snapshot_due(&self, records_min: i64) -> bool {
        self.applied - self.snapshot.end > records_min.max(self.snapshot.end - self.snapshot.start)
    }

    /// Applies the local replica's committed records to the image, batch by batch. A topic that is
    /// created and then deleted thus yields both events.
    ///
    /// # Errors
    /// The log is damaged, or a later release wrote it.
    pub fn follow<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        group: GroupId,
    ) -> Result<Vec<MetadataEvent>, FollowError> {
        let mut events = self.read(shard, group)?;
        self.refresh_topics(&mut events);
        Ok(events)
    }

    /// Puts the newest state of each topic into every event. A node also places topics by the
    /// image, and an older state after that would make it delete a replica that it has just been
    /// given.
    fn refresh_topics(&self, events: &mut [MetadataEvent]) {
        for event in events {
            if let MetadataEvent::Changed(changes) = event {
                let created = changes.topics_created.iter_mut();
                for topic in created.chain(&mut changes.topics_changed) {
                    if let Some(newest) = self.image.topic_by_id(topic.id) {
                        topic.clone_from(newest);
                    }
                }
            }
        }
    }

    fn read<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        group: GroupId,
    ) -> Result<Vec<MetadataEvent>, FollowError> {
        let mut events = Vec::new();
        loop {
            let batches = committed::next(shard, group, self.applied);
            self.is_interrupted = batches.as_ref().is_err_and(ReadError::is_shortage);
            if self.is_interrupted {
                return Ok(events);
            }

            let batches = batches?;
            let Some(last) = batches.last() else {
                return Ok(events);
            };
            let end = last.header().next_offset();

            // Until the image is current, apply all batches in one step: a start reads thousands.
            let mut pending = Vec::new();
            let mut next = self.applied;
            for batch in &batches {
                let base = Offset::from_wire(batch.header().base_offset).unwrap_or_default();
                self.has_gap |= base > next;
                next = batch.header().next_offset();
                // Without a gap, the image already has everything that a snapshot holds.
                if !self.has_gap && snapshot::has_marker(batch) {
                    self.snapshot = base..next;
                    continue;
                }
                let records = MetadataRecord::from_batch(batch)?;
                match snapshot::content(&records) {
                    _ if self.has_gap && self.is_current => return Err(FollowError::Overtaken),
                    Some(content) => {
                        self.snapshot = base..next;
                        self.has_gap = false;
                        self.image = Arc::default();
                        pending = content.to_vec();
                    }
                    // A copied log may start before the snapshot. This node's registration is after
                    // it.
                    None if self.has_gap && self.is_registered_in(&records) => {
                        return Err(FollowError::BeginningLost);
                    }
                    None if self.has_gap => {}
                    // Each new image copies all ACLs, so successive changes to them share one.
                    None if self.is_current && !records.iter().all(is_acl) => {
                        pending.extend(records);
                        self.apply(&std::mem::take(&mut pending), &mut events)?;
                    }
                    None => pending.extend(records),
                }
            }
            if !pending.is_empty() {
                self.apply(&pending, &mut events)?;
            }
            self.applied = end;
        }
    }

    fn is_registered_in(&self, records: &[MetadataRecord]) -> bool {
        records.iter().any(|record| {
            matches!(record, MetadataRecord::BrokerRegistered(registration)
                if registration.incarnation == self.incarnation)
        })
    }

    fn apply(
        &mut self,
        records: &[MetadataRecord],
        events: &mut Vec<MetadataEvent>,
    ) -> Result<(), ReplayError> {
        let (image, changes) = self.image.apply(records)?;
        self.image = Arc::new(image);

        if self.is_current {
            // The caller handles both events with the same image, which already lacks these topics.
            if let Some(MetadataEvent::Current { removed }) = events.first_mut() {
                removed.extend(changes.topics_removed.iter().map(|topic| topic.id));
            }
            events.push(MetadataEvent::Changed(changes));
            return Ok(());
        }

        for record in records {
            if let MetadataRecord::TopicRemoved(topic) = record {
                self.removed.insert(topic.id);
            } else if let MetadataRecord::BrokerRegistered(registration) = record
                && registration.id == self.node
                && registration.incarnation != self.incarnation
            {
                self.previous_incarnation = Some(registration.incarnation);
            }
        }

        let registered = self.image.node(self.node);
        self.is_current = registered.is_some_and(|broker| broker.incarnation == self.incarnation);
        if self.is_current || defect::is_on(Defect::UnknownReplicaRemoved) {
            let removed = std::mem::take(&mut self.removed);
            events.push(MetadataEvent::Current { removed });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use thalweg_metadata::record::{BrokerRegistered, TopicCreated, TopicRemoved};

    use super::*;

    impl Follower {
        /// A follower that has read these records, for the tests of other modules.
        pub(crate) fn after(node: BrokerId, incarnation: Uuid, records: &[MetadataRecord]) -> Self {
            let mut follower = Self::new(node, incarnation);
            follower.apply(records, &mut Vec::new()).unwrap();
            follower
        }
    }

    #[test]
    fn topic_deleted_right_after_registration_is_listed_as_removed() {
        let (node, incarnation) = (BrokerId(1), Uuid::from_random([1; 16]));
        let topic = Uuid::from_random([2; 16]);
        let mut follower = Follower::new(node, incarnation);
        let created = MetadataRecord::TopicCreated(TopicCreated {
            name: "a".into(),
            id: topic,
        });
        let registered = MetadataRecord::BrokerRegistered(BrokerRegistered {
            id: node,
            incarnation,
            endpoints: Vec::new(),
            rack: None,
            directories: Vec::new(),
        });
        let removed = MetadataRecord::TopicRemoved(TopicRemoved { id: topic });

        let mut events = Vec::new();
        follower.apply(&[created, registered], &mut events).unwrap();
        follower.apply(&[removed], &mut events).unwrap();
        let gone = BTreeSet::from([topic]);
        assert_eq!(
            events.first(),
            Some(&MetadataEvent::Current { removed: gone })
        );
    }
}
