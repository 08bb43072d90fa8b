//! Decides when the controller reviews the replicas of all partitions: when it becomes the
//! controller, and when brokers come or go.

use std::collections::BTreeSet;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, LeaderEpoch, Uuid};
use thalweg_replica::Shard;

/// The controller's view of the brokers. A review is due when it changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Brokers {
    /// The epoch in which this node is the controller.
    epoch: LeaderEpoch,
    /// The registered brokers and their incarnations.
    known: Vec<(BrokerId, Uuid)>,
    /// The reachable brokers.
    live: BTreeSet<BrokerId>,
    /// How many may get new replicas.
    uncordoned: usize,
}

impl Brokers {
    /// The brokers as this node sees them, with those that it can reach; none if it does not lead
    /// the metadata log.
    pub fn seen<D: Disk>(
        shard: &Shard<D>,
        metadata: GroupId,
        image: &MetadataImage,
        live: BTreeSet<BrokerId>,
    ) -> Option<Self> {
        let epoch = shard.leader_epoch(metadata)?;
        Some(Self {
            epoch,
            live,
            uncordoned: image.uncordoned_brokers().count(),
            known: image
                .brokers()
                .map(|broker| (broker.id, broker.incarnation))
                .collect(),
        })
    }

    /// The reachable brokers.
    #[must_use]
    pub fn live(&self) -> &BTreeSet<BrokerId> {
        &self.live
    }
}
