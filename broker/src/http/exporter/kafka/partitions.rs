//! Partitions as dashboards see them.

use std::sync::Arc;

use thalweg_cluster::holdings::Place;
use thalweg_log::GroupId;
use thalweg_metadata::image::{PartitionImage, TopicImage};
use thalweg_model::{PartitionIndex, TopicPartition};
use thalweg_replica::ReplicaGauges;
use tokio::task::yield_now;

use crate::http::exporter::Exporter;
use crate::limits::{METRICS_PARTITIONS_MAX, METRICS_STEP};

/// A partition with a replica here, or a view of one.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) topic: Arc<str>,
    pub(super) index: String,
    pub(super) here: ReplicaGauges,
    /// It has no records of its own.
    pub(super) is_view: bool,
    /// What its leader knows, if that is this node.
    pub(super) led: Option<Led>,
}

impl Partition {
    /// A number of the replica itself, which a view does not have.
    pub(super) fn replica(&self, number: u64) -> Option<u64> {
        (!self.is_view).then_some(number)
    }
}

/// What the leader of a partition knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Led {
    pub(super) broker: u64,
    pub(super) replicas: usize,
    pub(super) in_sync: usize,
    /// It is the broker that would lead if all were well.
    pub(super) is_preferred: bool,
    /// Least replicas in sync for a batch with `acks=all`; never more than there are.
    min_in_sync: usize,
}

impl Led {
    pub(super) fn is_under_replicated(&self) -> bool {
        self.in_sync < self.replicas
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
    pub(super) shown: Vec<Partition>,
    pub(super) left_out: usize,
    /// Those of the whole cluster, without views.
    pub(super) all: usize,
    pub(super) without_leader: usize,
    /// Replicas on this node.
    pub(super) here: usize,
    pub(super) led: usize,
    pub(super) under_replicated: usize,
    pub(super) under_min_in_sync: usize,
    pub(super) at_min_in_sync: usize,
}

impl PartitionSamples {
    /// Looks at them by steps.
    pub(super) async fn look(exporter: &Exporter) -> Self {
        let mut found = Self::default();
        let image = exporter.cluster.image();
        let mut until_pause = METRICS_STEP;
        for topic in image.topics() {
            let Some(route) = exporter.cluster.route_by_id(topic.id) else {
                continue;
            };
            for ((index, partition), place) in topic.indexed().zip(&route.places) {
                found.take(exporter, (topic, index, partition), *place);
                until_pause -= 1;
                if until_pause == 0 {
                    until_pause = METRICS_STEP;
                    yield_now().await;
                }
            }
        }
        found
    }

    fn take(
        &mut self,
        exporter: &Exporter,
        (topic, index, partition): (&TopicImage, PartitionIndex, &PartitionImage),
        place: Place,
    ) {
        let is_view = topic.view_of.is_some();
        let group = place.here();
        let here = group.and_then(|group| exporter.partitions.replica_gauges(group));
        let led = group
            .zip(here)
            .and_then(|(group, here)| led(exporter, partition, group, here));
        if !is_view {
            let of = TopicPartition {
                topic: topic.id,
                partition: index,
            };
            self.count(here.is_some(), led);
            self.without_leader += usize::from(led.is_none() && !exporter.cluster.is_led(of));
        }
        let Some(here) = here else {
            return;
        };
        if self.shown.len() == METRICS_PARTITIONS_MAX {
            self.left_out += 1;
            return;
        }
        self.shown.push(Partition {
            topic: Arc::clone(&topic.name),
            index: index.0.to_string(),
            here,
            is_view,
            led,
        });
    }

    fn count(&mut self, is_here: bool, led: Option<Led>) {
        self.all += 1;
        self.here += usize::from(is_here);
        if let Some(led) = led {
            self.led += 1;
            self.under_replicated += usize::from(led.is_under_replicated());
            self.under_min_in_sync += usize::from(led.is_under_min());
            self.at_min_in_sync += usize::from(led.is_at_min());
        }
    }
}

fn led(
    exporter: &Exporter,
    partition: &PartitionImage,
    group: GroupId,
    here: ReplicaGauges,
) -> Option<Led> {
    let own = exporter.cluster.node_id();
    let in_sync = exporter.partitions.in_sync(group)?;
    let in_sync = partition
        .replicas
        .iter()
        .filter(|of| in_sync.contains(&of.id))
        .count();
    let replicas = partition.replicas.len();
    Some(Led {
        broker: u64::try_from(own.0).unwrap_or_default(),
        replicas,
        in_sync,
        is_preferred: partition.brokers().next() == Some(own),
        min_in_sync: here.min_in_sync.min(replicas),
    })
}
