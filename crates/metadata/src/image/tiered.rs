//! The cluster's bucket, and the topics that may have objects in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::Uuid;

use super::MetadataImage;
use crate::record::{BucketChosen, MetadataRecord, Text, TieredTopicAdded};

impl MetadataImage {
    /// The location of the bucket that all nodes last agreed on. A single node has none.
    #[must_use]
    pub fn bucket(&self) -> Option<&str> {
        Some(&*self.bucket).filter(|location| !location.is_empty())
    }

    /// The topics that may have objects in the bucket, deleted ones included, with their names in
    /// object keys.
    #[must_use]
    pub fn tiered_topics(&self) -> &BTreeMap<Uuid, Text> {
        &self.tiered_topics
    }

    /// Whether nodes may write only to [`Self::bucket`].
    #[must_use]
    pub fn shares_bucket(&self) -> bool {
        self.bucket().is_some() || self.quorum().members().nth(1).is_some()
    }

    pub(super) fn push_tiered(&self, records: &mut Vec<MetadataRecord>) {
        if self.bucket().is_some() {
            let location = Arc::clone(&self.bucket);
            records.push(MetadataRecord::BucketChosen(BucketChosen { location }));
        }
        records.extend(self.tiered_topics.iter().map(|(&id, name)| {
            let name = Arc::clone(name);
            MetadataRecord::TieredTopicAdded(TieredTopicAdded { id, name })
        }));
    }
}
