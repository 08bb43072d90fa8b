//! How fast partitions may move, as `kafka-reassign-partitions --throttle` sets it: a rate for each node, and the partitions that keep to it.
//!
//! Whoever leads a partition limits what it gives; the rate and the list that Kafka has for those who get it say the same once more.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_cluster::holdings::Place;
use thalweg_metadata::config::{ConfigLayers, ConfigResource};
use thalweg_metadata::image::TopicImage;
use thalweg_model::BrokerId;

use super::Cluster;

const RATE: &str = "leader.replication.throttled.rate";
const REPLICAS: &str = "leader.replication.throttled.replicas";

impl Cluster {
    /// Brings the rate of moves away from this node up to the image.
    pub(super) fn match_pace(&self) {
        let image = self.image();
        let layers = ConfigLayers::new(&image, self.broker, &self.start);
        let rate = layers.broker_integer(RATE);
        // Kafka's word for none.
        let rate = u64::try_from(rate).ok().filter(|_| rate != i64::MAX);
        self.partitions.with_shard(|shard| shard.set_pace(rate));
    }

    /// Says which partitions of a topic keep to it.
    pub(super) fn match_paced(&self, topic: &TopicImage, places: &[Place]) {
        let image = self.image();
        let configs = image.configs(&ConfigResource::Topic(Arc::clone(&topic.name)));
        let listed = configs.get(REPLICAS).map_or("", |listed| &**listed);
        let paced = Paced::of(listed, self.broker);
        self.partitions.with_shard(|shard| {
            for (partition, place) in (0..).zip(places) {
                if let Some(group) = place.here() {
                    shard.keep_pace(group, paced.has(partition));
                }
            }
        });
    }
}

/// What `PARTITION:BROKER,…` or `*` comes to for one broker.
#[derive(Debug, PartialEq, Eq)]
enum Paced {
    All,
    Some(BTreeSet<i32>),
}

impl Paced {
    fn of(listed: &str, broker: BrokerId) -> Self {
        if listed.trim() == "*" {
            return Self::All;
        }
        let replicas = listed.split(',').filter_map(|of| of.trim().split_once(':'));
        let here = replicas.filter(|(_, on)| on.parse() == Ok(broker.0));
        Self::Some(here.filter_map(|(of, _)| of.parse().ok()).collect())
    }

    fn has(&self, partition: i32) -> bool {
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
    fn a_list_names_partitions_with_their_brokers() {
        let paced = Paced::of("0:1,0:2, 3:1,4:12", BrokerId(1));
        assert_eq!(paced, Paced::Some([0, 3].into()));
        assert!(Paced::of("*", BrokerId(1)).has(7));
        assert!(!Paced::of("", BrokerId(1)).has(0));
    }
}
