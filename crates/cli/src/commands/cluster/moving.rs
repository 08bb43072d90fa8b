//! The partitions that are being reassigned. Metadata lists the replicas that are being added like
//! any others, although they are not expected to be in sync (KIP-352).

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_wire::messages::{ListPartitionReassignmentsRequest, MetadataResponse};

use crate::client::{Client, ClientError};

/// Without a controller, a broker holds the request until it times out.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);

/// The replication factor of each moving partition, by topic and index.
#[derive(Default)]
pub(crate) struct MovingPartitions(BTreeMap<String, BTreeMap<i32, usize>>);

impl MovingPartitions {
    /// Lists the reassignments. There seem to be none if the cluster cannot list them, or the
    /// principal may not.
    pub(crate) async fn list(client: &Client) -> Self {
        let mut moving = Self::default();
        moving.add_current(client).await;
        moving
    }

    /// The metadata of all topics, with the reassignments that it shows.
    pub(super) async fn with_metadata(
        client: &Client,
    ) -> Result<(MetadataResponse, Self), ClientError> {
        let mut metadata = client.metadata(None, false).await?;
        let mut moving = Self::default();
        if metadata.controller_id >= 0
            && moving.add_current(client).await
            && moving.under_replicated(&metadata) > 0
        {
            // A reassignment may have ended between the two requests.
            metadata = client.metadata(None, false).await?;
            moving.add_current(client).await;
        }
        Ok((metadata, moving))
    }

    /// Returns whether the cluster has listed its reassignments.
    async fn add_current(&mut self, client: &Client) -> bool {
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: client.timeout_ms(),
            topics: None,
        };
        let listed = async {
            client
                .any()
                .await?
                .send_within(&request, LIST_TIMEOUT)
                .await
        };
        let Ok(response) = listed.await else {
            return false;
        };
        for topic in response.topics {
            let factors = self.0.entry(topic.name.into()).or_default();
            for partition in topic.partitions {
                let changing = partition
                    .adding_replicas
                    .len()
                    .max(partition.removing_replicas.len());
                let factor = partition.replicas.len().saturating_sub(changing);
                factors.insert(partition.partition_index, factor);
            }
        }
        response.error_code == 0
    }

    /// How many of a partition's listed replicas are in sync when nothing is wrong.
    pub(crate) fn replication_factor(&self, topic: &str, index: i32, replicas: &[i32]) -> usize {
        let factor = self.0.get(topic).and_then(|factors| factors.get(&index));
        factor.map_or(replicas.len(), |&factor| factor.min(replicas.len()))
    }

    /// Counts the partitions with fewer replicas in sync than their replication factor.
    pub(super) fn under_replicated(&self, metadata: &MetadataResponse) -> usize {
        let lacking = metadata.topics.iter().flat_map(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.partitions.iter().filter(|partition| {
                partition.isr_nodes.len()
                    < self.replication_factor(
                        name,
                        partition.partition_index,
                        &partition.replica_nodes,
                    )
            })
        });
        lacking.count()
    }

    pub(super) fn names(&self) -> Vec<String> {
        let topics = self.0.iter();
        topics
            .flat_map(|(topic, factors)| {
                factors.keys().map(move |index| format!("{topic}-{index}"))
            })
            .collect()
    }
}
