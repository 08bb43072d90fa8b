//! A stopped node whose disk has survived.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, LeaderEpoch, Offset, ReplicaId, Timestamp, TopicPartition, Uuid};
use thalweg_replica::{LogEnd, Shard};

use super::RecoverError;
use crate::recovery::{self, Survivor};
use crate::rollback::StoredHistory;
use crate::{Follower, committed, metadata_log};

/// The opened data directory of a stopped node.
#[derive(Debug)]
pub struct StoppedNode<D: Disk> {
    /// Its ids.
    pub survivor: Survivor,
    /// Its replicas.
    pub shard: Shard<D>,
    group: GroupId,
    history: Option<StoredHistory>,
    /// The image of the whole metadata log, including uncommitted records.
    pub(super) image: MetadataImage,
}

impl<D: Disk> StoppedNode<D> {
    /// Reads the metadata of a shard that was just opened. No process has had the id `incarnation`.
    ///
    /// # Errors
    /// The metadata log is missing, incomplete or unreadable.
    pub fn read(
        mut shard: Shard<D>,
        (node, directory, incarnation): (BrokerId, Uuid, Uuid),
        history: Option<StoredHistory>,
    ) -> Result<Self, RecoverError> {
        let (group, spec) = metadata_log::find(&shard).ok_or(RecoverError::NoMetadata)?;
        let mut follower = Follower::new(node, incarnation);
        shard.with_whole_log(group, |shard| follower.follow(shard, group))?;
        let image = follower.image().clone();
        if image.cluster_id().is_none() {
            return Err(RecoverError::IncompleteMetadata);
        }

        let survivor = Survivor {
            node,
            directory,
            replica: spec.replica,
        };
        Ok(Self {
            survivor,
            shard,
            group,
            history,
            image,
        })
    }

    /// This node's metadata, with the survivors as the only members and the lost nodes given up.
    ///
    /// # Errors
    /// The metadata contradicts those changes.
    pub fn recovered_image(
        &self,
        survivors: &[Survivor],
        is_lost: impl Fn(BrokerId) -> bool,
        now: Timestamp,
    ) -> Result<MetadataImage, RecoverError> {
        let mut records = recovery::quorum_records(&self.image, survivors, now);
        records.extend(recovery::given_up_records(&self.image, is_lost));
        Ok(self.image.apply(&records)?.0)
    }

    /// The voters of the log with the recovered metadata.
    #[must_use]
    pub fn voters_in(&self, recovered: &MetadataImage) -> Vec<ReplicaId> {
        let mut voters: Vec<_> = recovered.quorum().voting_replicas().collect();
        if voters.is_empty() {
            voters.push(self.survivor.replica);
        }
        voters
    }

    pub(super) fn founding_id(&self) -> Uuid {
        self.image.quorum().founding_id().unwrap_or_default()
    }

    pub(super) fn log_end(&self, partition: TopicPartition) -> Option<LogEnd> {
        self.shard.log_end(self.shard.local_replica(partition)?.0)
    }

    /// The leader epoch of the metadata record at this offset, which must be in the log.
    fn epoch_at(&mut self, offset: u64) -> Result<Option<LeaderEpoch>, RecoverError> {
        let (group, from) = (self.group, Offset::new(offset.cast_signed()));
        let batches =
            (self.shard).with_whole_log(group, |shard| committed::next(shard, group, from))?;
        Ok(batches.first().and_then(|batch| batch.header().epoch()))
    }

    /// Whether this node has metadata records that were committed, and that `newest` lacks. If
    /// `newest` was rolled back, any record may have been committed.
    pub(super) fn has_diverged_from(&mut self, newest: &mut Self) -> Result<bool, RecoverError> {
        let [own, other] = [&*self, &*newest].map(|node| node.shard.replica_gauges(node.group));
        let (own, other) = own.zip(other).ok_or(RecoverError::NoMetadata)?;
        let histories = newest.history.as_ref().zip(self.history.as_ref());
        let is_rolled_back = histories
            .is_some_and(|(stored, witness)| stored.shows_rollback(newest.survivor.node, witness));
        let end = if is_rolled_back {
            own.log_end
        } else {
            own.high_watermark
        };

        let is_comparable =
            end > own.log_start.max(other.log_start) && self.founding_id() == newest.founding_id();
        Ok(is_comparable
            && (end > other.log_end || self.epoch_at(end - 1)? != newest.epoch_at(end - 1)?))
    }
}
