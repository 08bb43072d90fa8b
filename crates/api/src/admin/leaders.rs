//! The leaders and in-sync replicas of partitions as they are now. The metadata image does not
//! follow elections.

use serde::Deserialize;
use thalweg_client::Client;
use thalweg_metadata::image::{MetadataImage, PartitionImage};
use thalweg_model::{PartitionIndex, Uuid};
use thalweg_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use utoipa::ToSchema;

use crate::error::ApiResult;

/// Topics in one request. The node serves producers between two requests.
const TOPICS_PER_REQUEST: usize = 1_000;

/// What can be wrong with a partition.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Fault {
    Leaderless,
    UnderReplicated,
    UnderMinInSync,
}

impl Fault {
    /// `min_in_sync` is called only for a partition that lacks replicas.
    pub(super) fn affects(
        self,
        partition: &MetadataResponsePartition,
        assignment: Option<&PartitionImage>,
        min_in_sync: impl FnOnce() -> usize,
    ) -> bool {
        let in_sync = partition.isr_nodes.iter();
        let in_sync = in_sync.filter(|id| !partition.offline_replicas.contains(id));
        let in_sync = in_sync.count();
        let factor = assignment.map_or(usize::MAX, PartitionImage::replication_factor);
        let lacks_replicas = in_sync < factor.min(partition.replica_nodes.len());
        match self {
            Self::Leaderless => partition.leader_id < 0,
            Self::UnderReplicated => lacks_replicas,
            // As in Kafka, the minimum is at most the number of replicas.
            Self::UnderMinInSync => lacks_replicas && in_sync < min_in_sync(),
        }
    }
}

/// A partition's assignment, which also shows whether it is being reassigned.
pub(super) fn assignment<'a>(
    image: &'a MetadataImage,
    topic: Uuid,
    partition: &MetadataResponsePartition,
) -> Option<&'a PartitionImage> {
    image
        .topic_by_id(topic)?
        .partition(PartitionIndex(partition.partition_index))
}

/// Returns metadata in the order of `names`, without the topics that no longer exist.
pub(super) async fn topic_metadata(
    client: &Client,
    names: &[&str],
) -> ApiResult<Vec<MetadataResponseTopic>> {
    let mut topics = Vec::new();
    for chunk in names.chunks(TOPICS_PER_REQUEST) {
        topics.extend(client.metadata(Some(chunk), false).await?.topics);
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    Ok(topics)
}

pub(super) fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}
