//! The leaders and in-sync replicas of partitions as they are now. The metadata image does not
//! follow elections.

use std::time::Duration;

use serde::Deserialize;
use thalweg_client::Client;
use thalweg_metadata::image::{MetadataImage, PartitionImage};
use thalweg_model::{PartitionIndex, Uuid};
use thalweg_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use crate::error::{ApiError, ApiResult};

/// Topics in one request. The node serves producers between two requests.
const TOPICS_PER_REQUEST: usize = 1_000;

/// How long a request waits for an election, and how often it looks for its end.
const ELECTION_WAIT: Duration = Duration::from_secs(3);
const ELECTION_POLL: Duration = Duration::from_millis(100);

/// The partitions of a request, by whether they have a leader.
pub(crate) struct Reachable {
    pub(crate) led: Vec<i32>,
    pub(crate) leaderless: Vec<i32>,
}

impl Reachable {
    /// Looks at `only` one partition, or at all. It waits for an election, but not for an outage.
    pub(crate) async fn find(client: &Client, topic: &str, only: Option<i32>) -> ApiResult<Self> {
        let deadline = Instant::now() + ELECTION_WAIT;
        loop {
            let described = client.refreshed(topic, false).await?;
            let all = described.partitions.iter().map(|it| it.index);
            let chosen = all.filter(|&index| only.is_none_or(|only| only == index));
            let (led, leaderless): (Vec<_>, Vec<_>) =
                chosen.partition(|&index| described.leader(index).is_ok());
            if let Some(only) = only.filter(|_| led.is_empty() && leaderless.is_empty()) {
                return Err(no_partition(topic, only));
            } else if leaderless.is_empty() || Instant::now() >= deadline {
                return Ok(Self { led, leaderless });
            }
            sleep(ELECTION_POLL).await;
        }
    }

    /// Returns the partitions, unless one of them has no leader.
    pub(super) fn all(self, topic: &str) -> ApiResult<Vec<i32>> {
        let Some(partition) = self.leaderless.first() else {
            return Ok(self.led);
        };
        let message = format!(
            "partition {partition} of topic '{topic}' has no leader: start its brokers, or choose another partition"
        );
        Err(ApiError::new(503, message))
    }
}

pub(crate) fn no_partition(topic: &str, partition: i32) -> ApiError {
    ApiError::not_found(format!("topic '{topic}' has no partition {partition}"))
}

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
