//! Fetches the compaction status of partitions from their leaders.

use std::collections::BTreeMap;

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::describe_compaction_response::CompactedPartition;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::{DescribeCompactionRequest, FetchRequest};

use crate::fetcher::FETCH_VERSION_WITH_NAMES;
use crate::{Client, ClientError, check};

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
    /// returns `None` if a leader does not tell that, as with Apache Kafka.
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
            let partitions = partitions.into_iter().map(|partition| FetchPartition {
                partition,
                // A broker that ignores the tagged field has no records there.
                fetch_offset: -1,
                ..FetchPartition::default()
            });
            let request = FetchRequest {
                only_removals: true,
                topics: vec![FetchTopic {
                    topic: topic.into(),
                    partitions: partitions.collect(),
                    ..FetchTopic::default()
                }],
                ..FetchRequest::default()
            };
            let response = broker.send_at_most(&request, FETCH_VERSION_WITH_NAMES);
            let response = response.await?;
            check(response.error_code, "Fetch")?;
            for data in response.responses.into_iter().flat_map(|it| it.partitions) {
                let (index, removals) = (data.partition_index, data.removals);
                if data.error_code != ErrorCode::OffsetOutOfRange.code() {
                    check(data.error_code, &format!("partition {index} of '{topic}'"))?;
                }
                if removals.leader_epoch < 0 {
                    return Ok(None);
                }
                let offsets = [
                    removals.rewritten_until,
                    removals.unknown_until,
                    removals.tombstones_until,
                    removals.keyless_until,
                ];
                found.insert(index, (removals.leader_epoch, offsets));
            }
        }
        Ok(Some(found))
    }
}
