//! Collects the per-partition metrics.

use std::sync::Arc;

use thalweg_cluster::local_replicas::PartitionLocation;
use thalweg_log::GroupId;
use thalweg_metadata::image::{PartitionImage, TopicImage};
use thalweg_model::{PartitionIndex, TopicPartition};
use thalweg_replica::ReplicaGauges;
use tokio::task::yield_now;

use crate::http::exporter::Exporter;
use crate::limits::{METRICS_PARTITIONS_MAX, METRICS_STEP};

/// A partition with a replica here, or a view of one.
#[derive(Debug)]
pub(super) struct PartitionSample {
    pub(super) topic: Arc<str>,
    pub(super) index: String,
    pub(super) gauges: ReplicaGauges,
    /// A view has no records of its own.
    pub(super) is_view: bool,
    /// Set if this node leads the partition.
    pub(super) led: Option<LeaderSample>,
}

impl PartitionSample {
    /// Returns a replica's metric value, or `None` for a view.
    pub(super) fn unless_view(&self, value: u64) -> Option<u64> {
        (!self.is_view).then_some(value)
    }
}

/// The metrics that only a partition's leader has.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderSample {
    pub(super) broker: u64,
    pub(super) replicas: usize,
    pub(super) in_sync: usize,
    /// Whether the leader is the preferred replica.
    pub(super) is_preferred: bool,
    /// `min.insync.replicas`, capped at the number of replicas.
    min_in_sync: usize,
    /// The number of replicas without those that a reassignment is adding.
    replication_factor: usize,
    is_reassigning: bool,
}

impl LeaderSample {
    pub(super) fn is_under_replicated(&self) -> bool {
        self.in_sync < self.replication_factor
    }

    pub(super) fn is_under_min(&self) -> bool {
        self.in_sync < self.min_in_sync
    }

    pub(super) fn is_at_min(&self) -> bool {
        self.in_sync == self.min_in_sync
    }
}

/// All partitions of the cluster at about one moment.
#[derive(Debug, Default)]
pub(super) struct PartitionSamples {
    pub(super) samples: Vec<PartitionSample>,
    pub(super) omitted: usize,
    /// The partitions of the whole cluster, without views.
    pub(super) total: usize,
    pub(super) without_leader: usize,
    /// Replicas on this node.
    pub(super) local_replicas: usize,
    pub(super) led: usize,
    pub(super) under_replicated: usize,
    pub(super) reassigning: usize,
    pub(super) under_min_in_sync: usize,
    pub(super) at_min_in_sync: usize,
}

impl PartitionSamples {
    /// Collects the samples, yielding at regular intervals.
    pub(super) async fn collect(exporter: &Exporter) -> Self {
        let mut samples = Self::default();
        let image = exporter.cluster.image();
        let mut until_pause = METRICS_STEP;
        for topic in image.topics() {
            let Some(route) = exporter.cluster.route_by_id(topic.id) else {
                continue;
            };
            for ((index, partition), location) in topic.indexed().zip(&route.locations) {
                samples.add(exporter, topic, index, partition, *location);
                until_pause -= 1;
                if until_pause == 0 {
                    until_pause = METRICS_STEP;
                    yield_now().await;
                }
            }
        }
        samples
    }

    fn add(
        &mut self,
        exporter: &Exporter,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
        location: PartitionLocation,
    ) {
        let is_view = topic.view_of.is_some();
        let group = location.local_group();
        let gauges = group.and_then(|group| exporter.partitions.replica_gauges(group));
        let led = group
            .zip(gauges)
            .and_then(|(group, gauges)| leader_sample(exporter, partition, group, gauges));

        if !is_view {
            let id = TopicPartition {
                topic: topic.id,
                partition: index,
            };
            self.count(gauges.is_some(), led);
            self.without_leader +=
                usize::from(led.is_none() && !exporter.cluster.has_live_leader(id));
        }

        let Some(gauges) = gauges else {
            return;
        };
        if self.samples.len() == METRICS_PARTITIONS_MAX {
            self.omitted += 1;
            return;
        }

        self.samples.push(PartitionSample {
            topic: Arc::clone(&topic.name),
            index: index.0.to_string(),
            gauges,
            is_view,
            led,
        });
    }

    fn count(&mut self, is_local: bool, led: Option<LeaderSample>) {
        self.total += 1;
        self.local_replicas += usize::from(is_local);
        if let Some(led) = led {
            self.led += 1;
            self.under_replicated += usize::from(led.is_under_replicated());
            self.reassigning += usize::from(led.is_reassigning);
            self.under_min_in_sync += usize::from(led.is_under_min());
            self.at_min_in_sync += usize::from(led.is_at_min());
        }
    }
}

fn leader_sample(
    exporter: &Exporter,
    partition: &PartitionImage,
    group: GroupId,
    gauges: ReplicaGauges,
) -> Option<LeaderSample> {
    let own = exporter.cluster.node_id();
    let in_sync = exporter.partitions.in_sync(group)?;
    let in_sync = partition
        .replicas
        .iter()
        .filter(|replica| in_sync.contains(&replica.id))
        .count();
    let replicas = partition.replicas.len();
    Some(LeaderSample {
        broker: u64::try_from(own.0).unwrap_or_default(),
        replicas,
        in_sync,
        is_preferred: partition.brokers().next() == Some(own),
        min_in_sync: gauges.min_in_sync.min(replicas),
        replication_factor: partition.replication_factor(),
        is_reassigning: partition.reassignment().is_some(),
    })
}
