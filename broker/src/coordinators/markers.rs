//! Markers: how the partitions of a transaction learn of its end.
//!
//! They are written when the decision is committed, and again by the next coordinator if this one ends before
//! it could note that all are there. Partitions of groups get theirs through the group's coordinator, which
//! moves the positions that waited for it.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_coordinator::GroupShard;
use thalweg_coordinator::messages::Reply;
use thalweg_coordinator::transaction::{
    ClientVersion, Ending, Markers, NamedPartition, TransactionEnd, TransactionShard,
};
use thalweg_log::producers::{Marker, Origin, Outcome};
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{BrokerId, ErrorCode, Offset, ProducerId, Timestamp};
use thalweg_replica::Acks;
use tokio::time::sleep;

use super::Coordinators;
use super::groups::OFFSETS_TOPIC;
use super::seats::SeatId;
use crate::errors;
use crate::limits::MARKER_RETRY;
use crate::task::spawn_local;

/// Writes markers until every partition has its own, and tells the coordinator, as long as it is the one.
pub(super) async fn write(coordinators: Rc<Coordinators>, seat: SeatId, markers: Markers) {
    let Markers {
        id,
        end,
        partitions,
    } = markers;
    let mut missing: Vec<_> = partitions.into_iter().collect();
    while coordinators.is_seated::<TransactionShard>(seat) {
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
        // Whoever says so may not have heard of it yet, or gave it up just now. Without their marker readers would wait for ever.
        if !unknown.is_empty() {
            let knows_all = coordinators.cluster.catch_up().await.is_ok();
            unknown.retain(|partition| {
                !knows_all
                    || (coordinators.has_partition(partition) && !coordinators.is_mirror(partition))
            });
            missing.append(&mut unknown);
        }
        if missing.is_empty() {
            return coordinators.report(seat, |shard: &mut TransactionShard, now| {
                shard.marked(now, &id, end.identity)
            });
        }
        sleep(MARKER_RETRY).await;
    }
}

/// The control batch that says how a transaction ended.
pub(super) fn batch(end: &TransactionEnd, at: Timestamp) -> CheckedBatch {
    let marker = Marker {
        outcome: match end.ending {
            Ending::Commit => Outcome::Committed,
            Ending::Abort => Outcome::Aborted,
        },
        coordinator_epoch: end.coordinator_epoch,
    };
    marker.to_batch(end.identity.producer, end.identity.epoch, at)
}

/// By which rules a partition takes it.
pub(super) fn origin(end: &TransactionEnd) -> Origin {
    Origin::Marker {
        raises_epoch: end.version == ClientVersion::Second,
    }
}

impl Coordinators {
    /// Whether a partition exists, as far as is known here.
    pub(crate) fn has_partition(&self, named: &NamedPartition) -> bool {
        let route = self.cluster.route(named.topic.as_str());
        route.is_some_and(|route| route.place(named.partition.0).is_some())
    }

    /// Whether a partition belongs to a link or an edge, so that it takes no marker and has no records of this cluster's transactions.
    fn is_mirror(&self, named: &NamedPartition) -> bool {
        let route = self.cluster.route(named.topic.as_str());
        route.is_some_and(|route| route.mirror.is_some() || route.edge.is_some())
    }

    /// Where the marker is that ended a producer's last transaction in a partition that is led here, as far as this process
    /// saw one.
    pub(crate) fn last_marker(
        &self,
        partition: &NamedPartition,
        producer: ProducerId,
    ) -> Option<Offset> {
        let route = self.cluster.route(partition.topic.as_str())?;
        let group = route.group(partition.partition.0)?;
        self.partitions.last_marker(group, producer).ok()?
    }

    /// Has the leaders of some partitions write markers, wherever they are; what became of each.
    pub(crate) async fn write_markers(
        self: &Rc<Self>,
        end: TransactionEnd,
        partitions: Vec<NamedPartition>,
    ) -> Vec<(NamedPartition, ErrorCode)> {
        let mut elsewhere: BTreeMap<BrokerId, Vec<_>> = BTreeMap::new();
        let mut here = Vec::new();
        for partition in partitions {
            let leader = self
                .cluster
                .leader_of(partition.topic.as_str(), partition.partition.0);
            match leader.filter(|leader| *leader != self.cluster.node_id()) {
                Some(leader) => elsewhere.entry(leader).or_default().push(partition),
                None => here.push(partition),
            }
        }
        // All are under way before the first is awaited.
        let asked: Vec<_> = elsewhere
            .into_iter()
            .map(|(leader, partitions)| {
                let coordinators = Rc::clone(self);
                spawn_local(
                    async move { coordinators.mark_elsewhere(leader, &end, partitions).await },
                )
            })
            .collect();
        let mut written = self.write_markers_here(end, here).await;
        for asked in asked {
            // A task that ended without an answer belongs to a node that stops.
            written.extend(asked.await.unwrap_or_default());
        }
        written
    }

    /// Writes the markers of partitions that are led here; what became of each.
    pub(crate) async fn write_markers_here(
        self: &Rc<Self>,
        end: TransactionEnd,
        partitions: Vec<NamedPartition>,
    ) -> Vec<(NamedPartition, ErrorCode)> {
        let (of_groups, others): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .partition(|partition| partition.topic.as_str() == OFFSETS_TOPIC);
        let mut written = Vec::new();
        let (mut places, mut batches) = (Vec::new(), Vec::new());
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
            let place = route.and_then(|route| route.place(partition.partition.0));
            match place.map(|place| place.here()) {
                Some(Some(group)) => {
                    places.push(partition);
                    batches.push((group, batch(&end, self.clock.now().wall)));
                }
                Some(None) => written.push((partition, ErrorCode::NotLeaderOrFollower)),
                None => written.push((partition, ErrorCode::UnknownTopicOrPartition)),
            }
        }
        let appended =
            (!batches.is_empty()).then(|| self.partitions.append(batches, origin(&end), Acks::All));
        for partition in of_groups {
            let ask = |shard: &mut GroupShard, now, token| shard.end_transaction(now, token, end);
            let answer = match self.ask(partition.partition.0, ask).await {
                Ok(asked) => asked.answer().await,
                Err(error) => Err(error),
            };
            let error = match answer {
                Ok(Reply::TransactionEnded(error)) | Err(error) => error,
                Ok(_) => ErrorCode::UnknownServerError,
            };
            written.push((partition, error));
        }
        if let Some(appended) = appended {
            let outcomes = appended.outcomes(&self.partitions).await;
            let codes = outcomes.into_iter().map(|outcome| match outcome {
                Some(Ok(_)) => ErrorCode::None,
                Some(Err(error)) => errors::append(&error),
                None => ErrorCode::RequestTimedOut,
            });
            written.extend(places.into_iter().zip(codes));
        }
        written
    }
}
