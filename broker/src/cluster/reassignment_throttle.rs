//! The reassignment throttle that `kafka-reassign-partitions --throttle` sets: a rate for each
//! node, and the partitions that it applies to.
//!
//! Only the leader throttles. Kafka's follower-side rate and replica list would repeat the same
//! limit.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_cluster::local_replicas::PartitionLocation;
use thalweg_metadata::config::{ConfigLayers, ConfigResource};
use thalweg_metadata::image::TopicImage;
use thalweg_model::BrokerId;

use super::Cluster;

const RATE: &str = "leader.replication.throttled.rate";
const REPLICAS: &str = "leader.replication.throttled.replicas";

impl Cluster {
    /// Applies this node's leader throttle rate from the image.
    pub(super) fn reconcile_throttle_rate(&self) {
        let image = self.image();
        let layers = ConfigLayers::new(&image, self.broker, &self.static_configs);
        let rate = layers.broker_integer(RATE);
        // In Kafka, `i64::MAX` means unlimited.
        let rate = u64::try_from(rate).ok().filter(|_| rate != i64::MAX);
        self.partitions
            .with_shard(|shard| shard.set_throttle_rate(rate));
    }

    /// Marks which partitions of a topic are throttled. `locations` begins at the index `first`.
    pub(super) fn reconcile_throttled_replicas(
        &self,
        topic: &TopicImage,
        first: usize,
        locations: &[PartitionLocation],
    ) {
        let image = self.image();
        let configs = image.configs(&ConfigResource::Topic(Arc::clone(&topic.name)));
        let listed = configs.get(REPLICAS).map_or("", |listed| &**listed);
        let throttled = Throttled::parse(listed, self.broker);
        self.partitions.with_shard(|shard| {
            for (partition, location) in (0..).skip(first).zip(locations) {
                if let Some(group) = location.local_group() {
                    shard.set_throttled(group, throttled.contains(partition));
                }
            }
        });
    }
}

/// One broker's throttled partitions, parsed from `PARTITION:BROKER,…` or `*`.
#[derive(Debug, PartialEq, Eq)]
enum Throttled {
    All,
    Some(BTreeSet<i32>),
}

impl Throttled {
    fn parse(listed: &str, broker: BrokerId) -> Self {
        if listed.trim() == "*" {
            return Self::All;
        }
        let replicas = listed
            .split(',')
            .filter_map(|entry| entry.trim().split_once(':'));
        let local = replicas.filter(|(_, broker_id)| broker_id.parse() == Ok(broker.0));
        Self::Some(
            local
                .filter_map(|(partition, _)| partition.parse().ok())
                .collect(),
        )
    }

    fn contains(&self, partition: i32) -> bool {
        match self {
            Self::All => true,
            Self::Some(partitions) => partitions.contains(&partition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttled_replica_list_selects_partitions_by_broker() {
        let throttled = Throttled::parse("0:1,0:2, 3:1,4:12", BrokerId(1));
        assert_eq!(throttled, Throttled::Some([0, 3].into()));
        assert!(Throttled::parse("*", BrokerId(1)).contains(7));
        assert!(!Throttled::parse("", BrokerId(1)).contains(0));
    }
}
