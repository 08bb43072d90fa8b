//! Where the records of partitions begin, end, or reach a time.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, Timestamp};
use thalweg_wire::messages::ListOffsetsRequest;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use crate::{Client, ClientError, Retry, check};

/// What is looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    /// The first record.
    Earliest,
    /// After the last record.
    Latest,
    /// Before the first record of a transaction that is still open, else after the last record.
    LastStable,
    /// The first record of this time or later.
    Time(Timestamp),
}

impl OffsetAt {
    fn wire(self) -> i64 {
        match self {
            Self::Earliest => -2,
            Self::Latest | Self::LastStable => -1,
            Self::Time(time) => time.0,
        }
    }
}

/// First and last offset of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The first record that is kept.
    pub start: i64,
    /// Behind the last record.
    pub end: i64,
}

impl Client {
    /// Where the partitions begin and end now.
    pub async fn bounds(
        &self,
        topic: &str,
        partitions: &[i32],
    ) -> Result<BTreeMap<i32, Bounds>, ClientError> {
        let starts = self
            .list_offsets(topic, partitions, OffsetAt::Earliest)
            .await?;
        let ends = self
            .list_offsets(topic, partitions, OffsetAt::Latest)
            .await?;
        let bound = |&partition: &i32| {
            let of = |found: &BTreeMap<i32, Option<i64>>| found.get(&partition).copied().flatten();
            let start = of(&starts).unwrap_or(0);
            let end = of(&ends).unwrap_or(start);
            (partition, Bounds { start, end })
        };
        Ok(partitions.iter().map(bound).collect())
    }

    /// Asks each leader once for all its partitions; none where no record is of that time or later.
    pub async fn list_offsets(
        &self,
        topic: &str,
        partitions: &[i32],
        at: OffsetAt,
    ) -> Result<BTreeMap<i32, Option<i64>>, ClientError> {
        let mut retry = Retry::within(self.timeout());
        loop {
            match self.list_offsets_once(topic, partitions, at).await {
                Ok(found) => return Ok(found),
                Err(error) => {
                    self.forget(topic);
                    // A leader learns of a new topic a moment after the metadata shows it.
                    let is_new = error.code() == Some(ErrorCode::UnknownTopicOrPartition)
                        && self.topic(topic).await.is_ok();
                    retry.after_if(error, is_new).await?;
                }
            }
        }
    }

    async fn list_offsets_once(
        &self,
        topic: &str,
        partitions: &[i32],
        at: OffsetAt,
    ) -> Result<BTreeMap<i32, Option<i64>>, ClientError> {
        let mut found = BTreeMap::new();
        for (leader, partitions) in self.by_leader(topic, partitions).await? {
            let partition = |index: &i32| ListOffsetsPartition {
                partition_index: *index,
                timestamp: at.wire(),
                ..ListOffsetsPartition::default()
            };
            let request = ListOffsetsRequest {
                replica_id: -1,
                topics: vec![ListOffsetsTopic {
                    name: topic.into(),
                    partitions: partitions.iter().map(partition).collect(),
                }],
                timeout_ms: self.timeout_ms(),
                isolation_level: i8::from(at == OffsetAt::LastStable),
            };
            let answer = self.broker(leader).await?.send(&request).await?;
            for answered in answer.topics.iter().flat_map(|topic| &topic.partitions) {
                let index = answered.partition_index;
                check(
                    answered.error_code,
                    &format!("partition {index} of '{topic}'"),
                )?;
                let offset = (answered.offset >= 0).then_some(answered.offset);
                found.insert(index, offset);
            }
        }
        Ok(found)
    }

    /// Partitions grouped by the broker that leads them.
    pub async fn by_leader(
        &self,
        topic: &str,
        partitions: &[i32],
    ) -> Result<BTreeMap<i32, Vec<i32>>, ClientError> {
        let known = self.topic(topic).await?;
        let mut leaders: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for &index in partitions {
            let (leader, _) = known.leader(index)?;
            leaders.entry(leader).or_default().push(index);
        }
        Ok(leaders)
    }
}
