//! The metadata log records each topic that may have objects, from before its first upload until
//! the last object is deleted.

use thalweg_log::GroupId;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::record::Text;
use thalweg_model::Uuid;

use super::{Tiered, old_data};

/// A topic that may have uploaded objects before it was recorded, under an earlier release.
#[derive(Debug)]
pub(super) struct UnrecordedTopic {
    pub(super) id: Uuid,
    /// Its name in the keys of the objects.
    pub(super) name: Text,
    /// Whether its deletion is known to be committed.
    pub(super) is_deleted: bool,
}

impl UnrecordedTopic {
    /// Recording a topic that the image lacks deletes its objects, so it must not be merely unknown.
    fn is_due(&self, image: &MetadataImage) -> bool {
        (self.is_deleted || image.topic_by_id(self.id).is_some())
            && !image.tiered_topics().contains_key(&self.id)
    }
}

impl Tiered {
    /// The topics of those of these replicas that use the bucket.
    fn topics_of(
        &self,
        groups: impl IntoIterator<Item = GroupId>,
        is_deleted: bool,
    ) -> impl Iterator<Item = UnrecordedTopic> {
        let all = groups.into_iter().filter_map(|it| self.partitions.tier(it));
        let tiered = all.filter(|status| status.is_copied || status.tier.is_some());
        tiered.map(move |status| UnrecordedTopic {
            id: status.partition.topic,
            name: status.topic_name.into(),
            is_deleted,
        })
    }

    /// Replicas of deleted topics are about to be removed.
    pub(crate) fn schedule_removal(&self, groups: impl Iterator<Item = GroupId>) {
        let image = self.cluster.image();
        let topics = self.topics_of(groups, true).filter(|it| it.is_due(&image));
        self.unrecorded.borrow_mut().extend(topics);
        self.removals.notify_one();
    }

    /// Finds the topics that may have objects from before this start. That includes the replicas
    /// that are not configured yet, because only they know the name that a topic had before a repair.
    pub(super) fn find_unrecorded(&self) {
        let mut topics = Vec::from_iter(self.topics_of(self.partitions.groups(), false));
        topics.dedup_by_key(|topic| topic.id);
        topics.extend(old_data::read(self.config.data()));
        self.unrecorded.borrow_mut().extend(topics);
    }

    /// As the controller, records the topics that are tiered or may have objects.
    pub(super) async fn record_topics(&self) {
        let has_bucket = self.bucket.is_some() || self.cluster.image().bucket().is_some();
        if !has_bucket && self.unrecorded.borrow().is_empty() {
            return;
        }
        let recorded = self.cluster.command(|controller| {
            let local = Vec::from_iter(self.topics_of(self.partitions.tiered(), false));
            let unrecorded = self.unrecorded.borrow();
            let due = local.iter().chain(unrecorded.iter());
            let due = due.filter(|topic| topic.is_due(controller.image()));
            controller.add_tiered_topics(due.map(|it| (it.id, Text::clone(&it.name))).collect())
        });
        if recorded.await.is_err() || self.unrecorded.borrow().is_empty() {
            return;
        }

        let (image, mut unrecorded) = (self.cluster.image(), self.unrecorded.borrow_mut());
        unrecorded.retain(|topic| topic.is_due(&image));
        if unrecorded.is_empty() {
            old_data::delete(self.config.data());
        }
    }
}
