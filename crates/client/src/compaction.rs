//! What compaction did to partitions, as the nodes that lead them know it.

use std::collections::BTreeMap;

use thalweg_wire::messages::DescribeCompactionRequest;
use thalweg_wire::messages::describe_compaction_response::CompactedPartition;

use crate::{Client, ClientError};

impl Client {
    /// Asks each leader once. Partitions that are not compacted are left out, and so are those of brokers that cannot tell:
    /// Apache Kafka is one.
    pub async fn compaction(
        &self,
        topic: &str,
        partitions: &[i32],
    ) -> Result<BTreeMap<i32, CompactedPartition>, ClientError> {
        let mut found = BTreeMap::new();
        for (leader, partitions) in self.by_leader(topic, partitions).await? {
            let request = DescribeCompactionRequest {
                topic: topic.into(),
                partitions,
            };
            let answer = match self.broker(leader).await?.send(&request).await {
                Ok(answer) => answer,
                Err(ClientError::Unsupported { .. }) => continue,
                Err(error) => return Err(error),
            };
            let partitions = answer.partitions.into_iter();
            found.extend(partitions.map(|partition| (partition.partition_index, partition)));
        }
        Ok(found)
    }
}
