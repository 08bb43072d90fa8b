//! Logs which partitions have no leader, and which nodes they are waiting for.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::missing_voters::MissingVoters;
use thalweg_model::{BrokerId, TopicPartition};
use tokio::time::sleep;

use super::Cluster;
use crate::limits::{OFFLINE_CHECK_INTERVAL, OFFLINE_PARTITIONS_LOGGED_MAX};

/// Leaderless partitions, grouped by the voters that they are missing.
type OfflinePartitions = BTreeMap<MissingVoters, Vec<TopicPartition>>;

/// Logs the offline partitions whenever they change.
pub(super) async fn log_offline_loop(cluster: Rc<Cluster>) {
    let (mut previous, mut logged) = (OfflinePartitions::new(), OfflinePartitions::new());
    loop {
        sleep(OFFLINE_CHECK_INTERVAL).await;
        let offline = cluster.offline_partitions();
        // Log only what two checks in a row have found: an ordinary election is over by the second.
        if offline == previous && offline != logged {
            for (missing, partitions) in &offline {
                if logged.get(missing) != Some(partitions) {
                    tracing::warn!("{}", cluster.describe_offline(missing, partitions));
                }
            }
            if offline.is_empty() {
                tracing::info!("all partitions have a quorum again");
            }
            logged.clone_from(&offline);
        }
        previous = offline;
    }
}

impl Cluster {
    /// The leaderless partitions whose majority is unreachable.
    fn offline_partitions(&self) -> OfflinePartitions {
        let mut offline = OfflinePartitions::new();
        let all_live = {
            let others = self.peer_ids.borrow();
            others.iter().all(|&other| self.is_live(other))
        };
        if all_live {
            return offline;
        }

        let image = self.image();
        // A view has no replicas of its own.
        let topics = image.topics().filter(|topic| topic.view_of.is_none());
        let partitions = topics.flat_map(|topic| {
            let indexed = topic.indexed();
            indexed.map(|(partition, _)| TopicPartition {
                topic: topic.id,
                partition,
            })
        });

        for partition in std::iter::once(METADATA_PARTITION).chain(partitions) {
            if let Some(missing) = self.missing_voters(partition) {
                offline.entry(missing).or_default().push(partition);
            }
        }

        offline
    }

    fn missing_voters(&self, partition: TopicPartition) -> Option<MissingVoters> {
        if self.has_live_leader(partition) {
            return None;
        }
        let voters: BTreeSet<_> = if partition == METADATA_PARTITION {
            self.metadata_voters()
        } else {
            let replicas = self.replica_brokers(partition).into_iter();
            replicas.map(|(_, broker)| broker).collect()
        };
        MissingVoters::of(&voters, |voter| self.is_live(voter))
    }

    /// The metadata voters, or the configured seeds until this node has read the voter set.
    pub(super) fn metadata_voters(&self) -> BTreeSet<BrokerId> {
        let image = self.image();
        let known = image.quorum().voters();
        if !known.is_empty() {
            return known.iter().copied().collect();
        }
        let seeds = self.config.quorum().seeds.iter();
        seeds.filter_map(|seed| seed.node).collect()
    }

    fn describe_offline(&self, missing: &MissingVoters, partitions: &[TopicPartition]) -> String {
        let missing_nodes = missing.text(|node| self.describe_unreachable(node));
        let data = partitions.iter().filter(|&&id| id != METADATA_PARTITION);
        let data: Vec<_> = data.collect();
        let mut text = String::new();
        if data.len() < partitions.len() {
            text.push_str(
                "the cluster has no controller, so topics, settings and nodes cannot change",
            );
        }

        if !data.is_empty() {
            let image = self.image();
            let names = data.iter().take(OFFLINE_PARTITIONS_LOGGED_MAX).map(|id| {
                let topic = image.topic_by_id(id.topic);
                let topic = topic.map_or("?", |topic| &*topic.name);
                format!("{topic}-{}", id.partition.0)
            });
            let names = names.collect::<Vec<_>>().join(", ");
            let and = if text.is_empty() { "" } else { "; " };
            let s = if data.len() == 1 { " has" } else { "s have" };
            let more = match data.len().saturating_sub(OFFLINE_PARTITIONS_LOGGED_MAX) {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            text.push_str(&format!(
                "{and}{} partition{s} no leader: {names}{more}",
                data.len()
            ));
        }

        format!("{text}. A majority of their replicas is unreachable; waiting for {missing_nodes}")
    }
}
