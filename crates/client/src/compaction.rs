//! Fetches the compaction status of partitions from their leaders.

use std::collections::BTreeMap;

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::describe_compaction_response::CompactedPartition;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::{DescribeCompactionRequest, ListOffsetsRequest};

use crate::{Client, ClientError, check};

/// The timestamps with which ListOffsets asks our brokers what compaction has removed.
const REMOVALS: [i64; 4] = [-1001, -1002, -1003, -1004];

impl Client {
    /// The compaction status of partitions, with one request per leader. It omits partitions that
    /// are not compacted, and those on brokers without this API, such as Apache Kafka.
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
            let response = match self.broker(leader).await?.send(&request).await {
                Ok(response) => response,
                Err(ClientError::Unsupported { .. }) => continue,
                Err(error) => return Err(error),
            };
            let partitions = response.partitions.into_iter();
            found.extend(partitions.map(|partition| (partition.partition_index, partition)));
        }
        Ok(found)
    }

    /// For each partition, its leader epoch, and the offsets after its last rewritten segment, record
    /// with an unknown history, expired tombstone, and record that was dropped for lack of a key. It
    /// omits the partitions of release 0.4.0, and returns `None` for another product's brokers.
    pub async fn removals(
        &self,
        topic: &str,
        partitions: &[i32],
    ) -> Result<Option<BTreeMap<i32, (i32, [i64; 4])>>, ClientError> {
        let mut found = BTreeMap::new();
        for (leader, partitions) in self.by_leader(topic, partitions).await? {
            let broker = self.broker(leader).await?;
            if broker.version_of(ApiKey::DescribeCompaction).is_err() {
                return Ok(None);
            }
            let lookup = |timestamp| ListOffsetsTopic {
                name: topic.into(),
                partitions: Vec::from_iter(partitions.iter().map(|index| ListOffsetsPartition {
                    partition_index: *index,
                    timestamp,
                    ..ListOffsetsPartition::default()
                })),
            };
            let request = ListOffsetsRequest {
                replica_id: -1,
                topics: REMOVALS.map(lookup).into(),
                timeout_ms: self.timeout_ms(),
                ..ListOffsetsRequest::default()
            };
            let response = broker.send(&request).await?;
            for (at, answer) in (0..REMOVALS.len()).zip(&response.topics) {
                let entries = answer.partitions.iter();
                for entry in
                    entries.filter(|it| it.error_code != ErrorCode::UnsupportedVersion.code())
                {
                    let index = entry.partition_index;
                    check(entry.error_code, &format!("partition {index} of '{topic}'"))?;
                    let (epoch, offsets) = found.entry(index).or_insert((0, [i64::MAX; 4]));
                    (*epoch, offsets[at]) = (entry.leader_epoch, entry.offset);
                }
            }
        }
        Ok(Some(found))
    }
}
