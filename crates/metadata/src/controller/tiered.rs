//! Tiered storage: one bucket for all nodes, and a record for each topic until its
//! objects are deleted (ADR 0021).

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::{BrokerId, Uuid};

use super::{Controller, Outcome};
use crate::config::{tiered_topic, tiered_topic_names};
use crate::record::{BucketChosen, MetadataRecord, Text, TieredTopicAdded, TieredTopicRemoved};

fn outcome(records: impl IntoIterator<Item = MetadataRecord>) -> Outcome<()> {
    Outcome {
        records: records.into_iter().collect(),
        reply: (),
    }
}

impl Controller<'_> {
    /// Chooses the bucket if all nodes report the same location (empty for none). If they differ,
    /// the previous choice is kept while topics depend on it.
    #[must_use]
    pub fn choose_bucket(&self, reported: &BTreeMap<BrokerId, String>) -> Outcome<()> {
        let image = self.image;
        let mut members = image.quorum().members();
        if !image.shares_bucket() || members.any(|(node, _)| !reported.contains_key(&node)) {
            return outcome(None);
        }
        let first = reported.values().next().map_or("", String::as_str);
        let is_agreed = reported.values().all(|location| location == first);
        let location = if is_agreed { first } else { "" };
        let is_used = !image.tiered_topics().is_empty() || tiered_topic(image).is_some();
        if location == image.bucket().unwrap_or_default() || (location.is_empty() && is_used) {
            return outcome(None);
        }
        let location = location.into();
        outcome([MetadataRecord::BucketChosen(BucketChosen { location })])
    }

    /// Records the tiered topics, and those in `stored`, which may have objects under these names.
    /// The objects of a topic in `stored` that the image lacks are deleted.
    #[must_use]
    pub fn add_tiered_topics(&self, mut stored: BTreeMap<Uuid, Text>) -> Outcome<()> {
        let image = self.image;
        if image.shares_bucket() && image.bucket().is_none() {
            return outcome(None);
        }
        for topic in tiered_topic_names(image).filter_map(|name| image.topic(name)) {
            let name = || Arc::clone(&topic.name);
            stored.entry(topic.id).or_insert_with(name);
        }
        stored.retain(|id, _| !image.tiered_topics().contains_key(id));
        let added = stored.into_iter();
        outcome(
            added.map(|(id, name)| MetadataRecord::TieredTopicAdded(TieredTopicAdded { id, name })),
        )
    }

    /// Drops the record of a deleted topic whose objects are gone.
    #[must_use]
    pub fn remove_tiered_topic(&self, id: Uuid) -> Outcome<()> {
        let is_due =
            self.image.tiered_topics().contains_key(&id) && self.image.topic_by_id(id).is_none();
        outcome(
            is_due.then_some(MetadataRecord::TieredTopicRemoved(TieredTopicRemoved {
                id,
            })),
        )
    }
}
