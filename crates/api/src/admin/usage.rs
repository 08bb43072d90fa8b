//! Offsets and sizes of the partitions of many topics, with three requests to each leader.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use thalweg_client::{Client, ClientError, TopicPartition};
use thalweg_wire::Str;
use thalweg_wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::metadata_response::MetadataResponseTopic;
use thalweg_wire::messages::{DescribeLogDirsRequest, ListOffsetsRequest};
use tokio::time::timeout;

use super::listing::DETAILS_TIMEOUT;

const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;

/// What a leader has reported about a partition.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) start: Option<i64>,
    pub(super) end: Option<i64>,
    pub(super) bytes: Option<i64>,
}

type Usages = BTreeMap<TopicPartition, Usage>;
type Led = BTreeMap<Str, Vec<i32>>;

/// Leaves out the partitions of leaders that do not respond.
pub(super) async fn of_topics(client: &Client, topics: &[MetadataResponseTopic]) -> Usages {
    let mut leaders: BTreeMap<i32, Led> = BTreeMap::new();
    for topic in topics {
        for partition in topic.partitions.iter().filter(|of| of.leader_id >= 0) {
            let led = leaders.entry(partition.leader_id).or_default();
            led.entry(topic.name.clone().unwrap_or_default())
                .or_default()
                .push(partition.partition_index);
        }
    }
    let asked = leaders
        .iter()
        .map(|(&id, led)| timeout(DETAILS_TIMEOUT, of_leader(client, id, led)));
    let responses = join_all(asked).await.into_iter();
    responses
        .filter_map(|response| response.ok()?.ok())
        .flatten()
        .collect()
}

async fn of_leader(client: &Client, leader: i32, led: &Led) -> Result<Usages, ClientError> {
    let connection = client.broker(leader).await?;
    let mut usages = Usages::new();
    for timestamp in [EARLIEST, LATEST] {
        let partition = |&partition_index| ListOffsetsPartition {
            partition_index,
            timestamp,
            ..Default::default()
        };
        let topics = led.iter().map(|(name, partitions)| ListOffsetsTopic {
            name: name.clone(),
            partitions: partitions.iter().map(partition).collect(),
        });
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: topics.collect(),
            timeout_ms: client.timeout_ms(),
            isolation_level: 0,
        };
        for topic in connection.send(&request).await?.topics {
            for found in topic.partitions.iter().filter(|of| of.error_code == 0) {
                let key = TopicPartition::new(topic.name.as_str(), found.partition_index);
                let usage = usages.entry(key).or_default();
                let bound = if timestamp == EARLIEST {
                    &mut usage.start
                } else {
                    &mut usage.end
                };
                *bound = Some(found.offset);
            }
        }
    }
    let topics = led
        .iter()
        .map(|(topic, partitions)| DescribableLogDirTopic {
            topic: topic.clone(),
            partitions: partitions.clone(),
        });
    let request = DescribeLogDirsRequest {
        topics: Some(topics.collect()),
    };
    // Without DESCRIBE on the cluster there are no results.
    let directories = connection.send(&request).await?.results;
    for topic in directories.iter().flat_map(|of| &of.topics) {
        for found in &topic.partitions {
            let key = TopicPartition::new(topic.name.as_str(), found.partition_index);
            usages.entry(key).or_default().bytes = Some(found.partition_size);
        }
    }
    Ok(usages)
}
