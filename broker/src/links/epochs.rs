//! Asks the source where leader epochs ended, which reveals a truncation that compaction has covered since.

use std::collections::BTreeMap;

use thalweg_client::{ClientError, Connection};
use thalweg_model::Offset;
use thalweg_wire::messages::OffsetForLeaderEpochRequest;
use thalweg_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::slot::{Asked, Key};

/// For each partition with an epoch to check: its end if the source knows it, or an error code.
pub(super) async fn ends(
    source: &Connection,
    asked: &BTreeMap<Key, Asked>,
) -> Result<BTreeMap<Key, Result<Option<Offset>, i16>>, ClientError> {
    let (mut topics, mut keys) = (BTreeMap::<&str, Vec<_>>::new(), BTreeMap::new());
    for (key, of) in asked {
        if let Some(leader_epoch) = of.unchecked_epoch {
            keys.insert((&*of.mirror.name, key.1), *key);
            let partitions = topics.entry(&of.mirror.name).or_default();
            partitions.push(OffsetForLeaderPartition {
                partition: key.1,
                current_leader_epoch: of.leader.1,
                leader_epoch,
            });
        }
    }
    let mut ends = BTreeMap::new();
    if topics.is_empty() {
        return Ok(ends);
    }
    let topic = |(name, partitions): (&str, _)| OffsetForLeaderTopic {
        topic: name.into(),
        partitions,
    };
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics.into_iter().map(topic).collect(),
    };
    for topic in &source.send(&request).await?.topics {
        for of in &topic.partitions {
            let end = match of.error_code {
                0 => Ok(Offset::from_wire(of.end_offset)),
                code => Err(code),
            };
            let key = keys.get(&(topic.topic.as_str(), of.partition));
            ends.extend(key.map(|key| (*key, end)));
        }
    }
    Ok(ends)
}
