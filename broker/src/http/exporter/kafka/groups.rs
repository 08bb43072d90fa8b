//! Metrics of consumer groups: committed offsets and lag.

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
use crate::limits::{COORDINATOR_LOAD_TIMEOUT, METRICS_COMMITTED_OFFSETS_MAX};
use crate::task::pause;

/// A group's committed offset for a partition.
#[derive(Debug)]
pub(super) struct OffsetSample {
    pub(super) group: GroupId,
    pub(super) topic: TopicName,
    pub(super) partition: String,
    pub(super) offset: u64,
    /// The consumer lag; `None` if this node has no replica of the partition.
    pub(super) lag: Option<u64>,
}

/// All groups that this node coordinates.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// Ordered by group and topic.
    pub(super) samples: Vec<OffsetSample>,
    pub(super) omitted: usize,
    members: Vec<(GroupId, usize)>,
}

impl Groups {
    /// Collects the samples, and yields after each partition of the offsets topic.
    pub(super) async fn collect(exporter: &Rc<Exporter>) -> Self {
        let mut groups = Self::default();
        for partition in loaded_partitions(exporter).await {
            let shard = |shard: &mut GroupShard| groups.add_shard(exporter, shard);
            exporter.coordinators.groups().call(partition, shard);
            yield_now().await;
        }
        groups
    }

    fn add_shard(&mut self, exporter: &Exporter, shard: &GroupShard) {
        for group in shard.list(&GroupFilter::default()) {
            let members = shard.describe(&group.group).members.len();
            self.members.push((group.group, members));
        }

        for (group, offsets) in shard.durable().offset_groups() {
            for ((topic, partition), committed) in offsets {
                if self.samples.len() == METRICS_COMMITTED_OFFSETS_MAX {
                    self.omitted += 1;
                    continue;
                }
                let Ok(offset) = u64::try_from(committed.offset) else {
                    continue;
                };
                let end = high_watermark(exporter, topic, *partition);
                self.samples.push(OffsetSample {
                    group: group.clone(),
                    topic: topic.clone(),
                    partition: partition.0.to_string(),
                    offset,
                    lag: end.map(|end| end.saturating_sub(offset)),
                });
            }
        }
    }

    /// Writes each group's member count, and its sums of offsets and lag for each topic.
    pub(super) async fn write_sums(&self, page: &mut Exposition) {
        page.family(names::GROUP_MEMBERS);
        for (group, members) in &self.members {
            page.sample(&[group.as_str()], members);
            pause().await;
        }
        let same_topic =
            |a: &OffsetSample, b: &OffsetSample| a.group == b.group && a.topic == b.topic;
        page.family(names::GROUP_OFFSET_SUM);
        for topic in self.samples.chunk_by(same_topic) {
            let sum: u64 = topic.iter().map(|sample| sample.offset).sum();
            page.sample(&[topic[0].group.as_str(), topic[0].topic.as_str()], sum);
            pause().await;
        }
        page.family(names::GROUP_LAG_SUM);
        for topic in self.samples.chunk_by(same_topic) {
            // A sum without some of its partitions would understate the lag.
            let sum: Option<u64> = topic.iter().map(|sample| sample.lag).sum();
            if let Some(sum) = sum {
                page.sample(&[topic[0].group.as_str(), topic[0].topic.as_str()], sum);
            }
            pause().await;
        }
    }
}

/// A partition's high watermark according to the local replica.
fn high_watermark(
    exporter: &Exporter,
    topic: &TopicName,
    partition: PartitionIndex,
) -> Option<u64> {
    let group = exporter.cluster.route(topic.as_str())?.group(partition.0)?;
    let gauges = exporter.partitions.replica_gauges(group)?;
    Some(gauges.high_watermark)
}

/// The partitions whose coordinators are loaded. A coordinator loads at its first request, which
/// may be this one.
async fn loaded_partitions(exporter: &Rc<Exporter>) -> Vec<i32> {
    let Some(route) = exporter.cluster.route(OFFSETS_TOPIC) else {
        return Vec::new();
    };
    let deadline = Instant::now() + COORDINATOR_LOAD_TIMEOUT;
    for partition in exporter.cluster.without_remote_leader(&route) {
        let loading = exporter
            .coordinators
            .call(partition, |_: &mut GroupShard, _| ());
        // A coordinator that loads later appears in the next scrape.
        let _timed_out = timeout_at(deadline, loading).await;
    }
    exporter.coordinators.groups().ready()
}
