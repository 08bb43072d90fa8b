//! Partitions that have no leader wait for nodes: a person is told for which.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use thalweg_cluster::metadata_log::METADATA_PARTITION;
use thalweg_cluster::missed::Missed;
use thalweg_model::{BrokerId, TopicPartition};
use tokio::time::sleep;

use super::Cluster;
use crate::limits::{MISSED_LOOKED_FOR, MISSED_NAMED_MAX};

/// The partitions that wait, by what they wait for.
type Waiting = BTreeMap<Missed, Vec<TopicPartition>>;

/// Tells it as long as the node runs, when it changes.
pub(super) async fn keep_telling(cluster: Rc<Cluster>) {
    let (mut before, mut told) = (Waiting::new(), Waiting::new());
    loop {
        sleep(MISSED_LOOKED_FOR).await;
        let waiting = cluster.waiting();
        // An election that is under way is over at the next look.
        if waiting == before && waiting != told {
            for (missed, partitions) in &waiting {
                if told.get(missed) != Some(partitions) {
                    tracing::warn!("{}", cluster.name_missed(missed, partitions));
                }
            }
            if waiting.is_empty() {
                tracing::info!("all partitions have a quorum again");
            }
            told.clone_from(&waiting);
        }
        before = waiting;
    }
}

impl Cluster {
    /// The partitions without a leader that lack most of their nodes.
    fn waiting(&self) -> Waiting {
        let mut waiting = Waiting::new();
        let all_live = {
            let others = self.others.borrow();
            others.iter().all(|&other| self.is_live(other))
        };
        if all_live {
            return waiting;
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
            if let Some(missed) = self.missed_by(partition) {
                waiting.entry(missed).or_default().push(partition);
            }
        }
        waiting
    }

    fn missed_by(&self, partition: TopicPartition) -> Option<Missed> {
        if self.is_led(partition) {
            return None;
        }
        let voters: BTreeSet<_> = if partition == METADATA_PARTITION {
            self.metadata_voters()
        } else {
            let homes = self.homes(partition).into_iter();
            homes.map(|(_, home)| home).collect()
        };
        Missed::of(&voters, |voter| self.is_live(voter))
    }

    /// Who votes on the metadata log; before this node has read that, whoever its settings name.
    fn metadata_voters(&self) -> BTreeSet<BrokerId> {
        let image = self.image();
        let known = image.quorum().voters();
        if !known.is_empty() {
            return known.iter().copied().collect();
        }
        let seeds = self.config.quorum().seeds.iter();
        seeds.filter_map(|seed| seed.node).collect()
    }

    fn name_missed(&self, missed: &Missed, partitions: &[TopicPartition]) -> String {
        let whom = missed.text(|node| self.name_gone(node));
        let data = partitions.iter().filter(|&&of| of != METADATA_PARTITION);
        let data: Vec<_> = data.collect();
        let mut text = String::new();
        if data.len() < partitions.len() {
            text.push_str(
                "the cluster has no controller, so topics, settings and nodes cannot change",
            );
        }
        if !data.is_empty() {
            let image = self.image();
            let names = data.iter().take(MISSED_NAMED_MAX).map(|of| {
                let topic = image.topic_by_id(of.topic);
                let topic = topic.map_or("?", |topic| &*topic.name);
                format!("{topic}-{}", of.partition.0)
            });
            let names = names.collect::<Vec<_>>().join(", ");
            let and = if text.is_empty() { "" } else { "; " };
            let s = if data.len() == 1 { " has" } else { "s have" };
            let more = match data.len().saturating_sub(MISSED_NAMED_MAX) {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            text.push_str(&format!(
                "{and}{} partition{s} no leader: {names}{more}",
                data.len()
            ));
        }
        format!("{text}. A majority of their replicas is unreachable; waiting for {whom}")
    }
}
