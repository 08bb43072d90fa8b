//! How much was said about the metadata log: Kafka's dashboards look at that alone.

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_model::TopicPartition;

use crate::metrics::Counter;

/// Messages and their bytes, in both directions.
#[derive(Debug, Default)]
pub(crate) struct Talk {
    pub(crate) sent: Counter,
    pub(crate) sent_bytes: Counter,
    pub(crate) heard: Counter,
    pub(crate) heard_bytes: Counter,
}

impl Talk {
    /// A message for a replica leaves.
    pub(super) fn say(&self, partition: TopicPartition, bytes: usize) {
        if partition == METADATA_PARTITION {
            self.sent.count();
            self.sent_bytes.add_len(bytes);
        }
    }

    /// One came.
    pub(super) fn hear(&self, partition: TopicPartition, bytes: usize) {
        if partition == METADATA_PARTITION {
            self.heard.count();
            self.heard_bytes.add_len(bytes);
        }
    }
}
