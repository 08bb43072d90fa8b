//! Positions of groups, and how far they are behind.

use std::rc::Rc;

use thalweg_coordinator::messages::GroupFilter;
use thalweg_coordinator::{GroupId, GroupShard, TopicName};
use thalweg_model::PartitionIndex;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::names;
use crate::coordinators::groups::OFFSETS_TOPIC;
use crate::http::exporter::Exporter;
use crate::http::exporter::exposition::Exposition;
use crate::limits::{COORDINATOR_LOAD_TIMEOUT, METRICS_POSITIONS_MAX};

/// What a group has committed for a partition.
#[derive(Debug)]
pub(super) struct Position {
    pub(super) group: GroupId,
    pub(super) topic: TopicName,
    pub(super) partition: String,
    pub(super) offset: u64,
    /// Records that it has not read; none if this node has no replica of the partition.
    pub(super) lag: Option<u64>,
}

/// All groups that this node coordinates.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// By group and topic.
    pub(super) shown: Vec<Position>,
    pub(super) left_out: usize,
    members: Vec<(GroupId, usize)>,
}

impl Groups {
    /// Looks at one partition of the coordinators' log after another.
    pub(super) async fn look(exporter: &Rc<Exporter>) -> Self {
        let mut found = Self::default();
        for partition in ready(exporter).await {
            let shard = |shard: &mut GroupShard| found.take(exporter, shard);
            exporter.coordinators.groups().call(partition, shard);
            yield_now().await;
        }
        found
    }

    fn take(&mut self, exporter: &Exporter, shard: &GroupShard) {
        for group in shard.list(&GroupFilter::default()) {
            let members = shard.describe(&group.group).members.len();
            self.members.push((group.group, members));
        }
        for (group, offsets) in shard.durable().offset_groups() {
            for ((topic, partition), committed) in offsets {
                if self.shown.len() == METRICS_POSITIONS_MAX {
                    self.left_out += 1;
                    continue;
                }
                let Ok(offset) = u64::try_from(committed.offset) else {
                    continue;
                };
                let end = end(exporter, topic, *partition);
                self.shown.push(Position {
                    group: group.clone(),
                    topic: topic.clone(),
                    partition: partition.0.to_string(),
                    offset,
                    lag: end.map(|end| end.saturating_sub(offset)),
                });
            }
        }
    }

    /// What is told of a whole group, or of all its positions in a topic.
    pub(super) fn write_sums(&self, page: &mut Exposition) {
        page.family(names::GROUP_MEMBERS);
        for (group, members) in &self.members {
            page.sample(&[group.as_str()], members);
        }
        let same_topic = |a: &Position, b: &Position| a.group == b.group && a.topic == b.topic;
        page.family(names::GROUP_OFFSET_SUM);
        for topic in self.shown.chunk_by(same_topic) {
            let sum: u64 = topic.iter().map(|position| position.offset).sum();
            page.sample(&[topic[0].group.as_str(), topic[0].topic.as_str()], sum);
        }
        page.family(names::GROUP_LAG_SUM);
        for topic in self.shown.chunk_by(same_topic) {
            // A sum without some of its partitions would look like good news.
            let sum: Option<u64> = topic.iter().map(|position| position.lag).sum();
            if let Some(sum) = sum {
                page.sample(&[topic[0].group.as_str(), topic[0].topic.as_str()], sum);
            }
        }
    }
}

/// Where readers of a partition are at its end, as far as this node's replica knows.
fn end(exporter: &Exporter, topic: &TopicName, partition: PartitionIndex) -> Option<u64> {
    let group = exporter.cluster.route(topic.as_str())?.group(partition.0)?;
    let gauges = exporter.partitions.replica_gauges(group)?;
    Some(gauges.high_watermark)
}

/// The partitions whose coordinators can be asked. One begins with the first question, which may be this one.
async fn ready(exporter: &Rc<Exporter>) -> Vec<i32> {
    let Some(route) = exporter.cluster.route(OFFSETS_TOPIC) else {
        return Vec::new();
    };
    let deadline = Instant::now() + COORDINATOR_LOAD_TIMEOUT;
    for partition in exporter.cluster.without_remote_leader(&route) {
        let asked = exporter
            .coordinators
            .call(partition, |_: &mut GroupShard, _| ());
        // What is not there by then is in the next page.
        let _late = timeout_at(deadline, asked).await;
    }
    exporter.coordinators.groups().ready()
}
