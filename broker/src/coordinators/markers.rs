//! Writes the markers that end a transaction in each of its partitions.
//!
//! Markers are written once the decision is committed. If the coordinator changes before it has
//! recorded their completion, its successor writes them again. A marker for `__consumer_offsets`
//! goes through the group coordinator, which then applies the pending offsets.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_coordinator::GroupShard;
use thalweg_coordinator::messages::Reply;
use thalweg_coordinator::transaction::{
    ClientVersion, Markers, NamedPartition, TransactionEnd, TransactionResult, TransactionShard,
};
use thalweg_log::producers::{Marker, Origin, Outcome};
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{BrokerId, ErrorCode, Offset, ProducerId, Timestamp};
use thalweg_replica::Acks;
use tokio::time::sleep;

use super::Coordinators;
use super::groups::OFFSETS_TOPIC;
use super::instances::InstanceId;
use crate::errors;
use crate::limits::MARKER_RETRY;
use crate::task::spawn_local;

/// Retries until every partition has its marker, and reports that to the coordinator. It stops
/// early if the coordinator is unloaded.
pub(super) async fn write(coordinators: Rc<Coordinators>, instance: InstanceId, markers: Markers) {
    let Markers {
        id,
        end,
        partitions,
    } = markers;
    let mut missing: Vec<_> = partitions.into_iter().collect();
    while coordinators.is_current::<TransactionShard>(instance) {
        let written = coordinators.write_markers(end, missing).await;
        missing = Vec::new();
        let mut unknown = Vec::new();
        for (partition, error) in written {
            if error == ErrorCode::InvalidProducerEpoch {
                tracing::warn!(%id, %partition, "skipping an obsolete transaction marker");
            } else if error == ErrorCode::UnknownTopicOrPartition
                || (error != ErrorCode::None && coordinators.is_mirror(&partition))
            {
                unknown.push(partition);
            } else if error != ErrorCode::None {
                missing.push(partition);
            }
        }

        // The error may come from stale metadata or from a reassignment. Skipping the marker would
        // then block `read_committed` consumers for good.
        if !unknown.is_empty() {
            let has_current_metadata = coordinators.cluster.catch_up().await.is_ok();
            unknown.retain(|partition| {
                !has_current_metadata
                    || (coordinators.has_partition(partition) && !coordinators.is_mirror(partition))
            });
            missing.append(&mut unknown);
        }

        if missing.is_empty() {
            return coordinators.report(instance, |shard: &mut TransactionShard, now| {
                shard.markers_written(now, &id, end.identity)
            });
        }
        sleep(MARKER_RETRY).await;
    }
}

/// The control batch that commits or aborts a transaction.
pub(super) fn batch(end: &TransactionEnd, at: Timestamp) -> CheckedBatch {
    let marker = Marker {
        outcome: match end.ending {
            TransactionResult::Commit => Outcome::Committed,
            TransactionResult::Abort => Outcome::Aborted,
        },
        coordinator_epoch: end.coordinator_epoch,
    };
    marker.to_batch(end.identity.producer, end.identity.epoch, at)
}

/// Selects the epoch check that the partition applies to the marker.
pub(super) fn origin(end: &TransactionEnd) -> Origin {
    Origin::Marker {
        raises_epoch: end.version == ClientVersion::Second,
    }
}

impl Coordinators {
    /// Whether this node's metadata has the partition.
    pub(crate) fn has_partition(&self, named: &NamedPartition) -> bool {
        let route = self.cluster.route(named.topic.as_str());
        route.is_some_and(|route| route.location(named.partition.0).is_some())
    }

    /// Whether a partition belongs to a link or an edge, so that it takes no marker and has no
    /// records of this cluster's transactions.
    fn is_mirror(&self, named: &NamedPartition) -> bool {
        let route = self.cluster.route(named.topic.as_str());
        route.is_some_and(|route| route.mirror.is_some() || route.edge.is_some())
    }

    /// The offset of a producer's last marker in a local partition, if this process has seen one.
    pub(crate) fn last_marker(
        &self,
        partition: &NamedPartition,
        producer: ProducerId,
    ) -> Option<Offset> {
        let route = self.cluster.route(partition.topic.as_str())?;
        let group = route.group(partition.partition.0)?;
        self.partitions.last_marker(group, producer).ok()?
    }

    /// Writes markers to local and remote partitions, and returns each partition's error code.
    pub(crate) async fn write_markers(
        self: &Rc<Self>,
        end: TransactionEnd,
        partitions: Vec<NamedPartition>,
    ) -> Vec<(NamedPartition, ErrorCode)> {
        let mut remote: BTreeMap<BrokerId, Vec<_>> = BTreeMap::new();
        let mut local = Vec::new();
        for partition in partitions {
            let leader = self
                .cluster
                .leader_of(partition.topic.as_str(), partition.partition.0);
            match leader.filter(|leader| *leader != self.cluster.node_id()) {
                Some(leader) => remote.entry(leader).or_default().push(partition),
                None => local.push(partition),
            }
        }

        // Send all requests before waiting for any of them.
        let tasks: Vec<_> = remote
            .into_iter()
            .map(|(leader, partitions)| {
                let coordinators = Rc::clone(self);
                spawn_local(async move {
                    coordinators
                        .write_remote_markers(leader, &end, partitions)
                        .await
                })
            })
            .collect();
        let mut written = self.write_local_markers(end, local).await;
        for task in tasks {
            // A task is cancelled only when the node shuts down.
            written.extend(task.await.unwrap_or_default());
        }
        written
    }

    /// Writes markers to partitions that this node leads, and returns their error codes.
    pub(crate) async fn write_local_markers(
        self: &Rc<Self>,
        end: TransactionEnd,
        partitions: Vec<NamedPartition>,
    ) -> Vec<(NamedPartition, ErrorCode)> {
        let (of_groups, others): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .partition(|partition| partition.topic.as_str() == OFFSETS_TOPIC);

        let mut written = Vec::new();
        let (mut appended_to, mut batches) = (Vec::new(), Vec::new());
        for partition in others {
            let route = self.cluster.route(partition.topic.as_str());
            // No transaction has records there, and a view's marker would land in its source.
            if route
                .as_ref()
                .is_some_and(|it| it.is_view() || it.is_internal)
            {
                written.push((partition, ErrorCode::None));
                continue;
            }
            let place = route.and_then(|route| route.location(partition.partition.0));
            match place.map(|place| place.local_group()) {
                Some(Some(group)) => {
                    appended_to.push(partition);
                    batches.push((group, batch(&end, self.clock.now().wall)));
                }
                Some(None) => written.push((partition, ErrorCode::NotLeaderOrFollower)),
                None => written.push((partition, ErrorCode::UnknownTopicOrPartition)),
            }
        }
        let appended =
            (!batches.is_empty()).then(|| self.partitions.append(batches, origin(&end), Acks::All));

        for partition in of_groups {
            let request =
                |shard: &mut GroupShard, now, token| shard.end_transaction(now, token, end);
            let reply = match self.submit(partition.partition.0, request).await {
                Ok(pending) => pending.reply().await,
                Err(error) => Err(error),
            };
            let error = match reply {
                Ok(Reply::TransactionEnded(error)) | Err(error) => error,
                Ok(_) => ErrorCode::UnknownServerError,
            };
            written.push((partition, error));
        }

        if let Some(appended) = appended {
            let outcomes = appended.outcomes().await;
            let codes = outcomes.into_iter().map(|outcome| match outcome {
                Some(Ok(_)) => ErrorCode::None,
                Some(Err(error)) => errors::append(&error),
                None => ErrorCode::RequestTimedOut,
            });
            written.extend(appended_to.into_iter().zip(codes));
        }
        written
    }
}
