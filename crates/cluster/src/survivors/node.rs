//! A stopped node whose disk has survived.

use std::cmp::Ordering;

use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, Offset, ReplicaId, Term, Timestamp, TopicPartition, Uuid};
use thalweg_replica::{LogEnd, ReplicaGauges, Shard};

use super::RecoverError;
use crate::recovery::{self, Survivor};
use crate::rollback::StoredHistory;
use crate::{Follower, metadata_log};

/// Whether a log has had a record of another replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Present,
    Missing,
    /// The log has deleted that offset, and may have had another record there.
    Unknown,
}

/// The opened data directory of a stopped node.
#[derive(Debug)]
pub struct StoppedNode<D: Disk> {
    /// Its ids.
    pub survivor: Survivor,
    /// Its replicas.
    pub shard: Shard<D>,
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

    fn last_term(&self, partition: TopicPartition) -> Option<Term> {
        self.log_end(partition).map(|end| end.last.0)
    }

    /// Whether this node has committed records of a partition that `other` lacks. A crash loses the
    /// commit index, so after a rollback every record counts that `other` cannot show to have had.
    /// The restored node may also be another of the `nodes`, whose history `other` has followed.
    pub(super) fn has_diverged_from(
        &self,
        other: &Self,
        partition: TopicPartition,
        nodes: &[&Self],
    ) -> bool {
        let has_later_term = |node: &&Self| node.last_term(partition) > self.last_term(partition);
        let later = nodes.iter().copied().filter(has_later_term);
        let mut suspects = later.chain([other]);
        self.presence_in(other, partition, |own| own.high_watermark) == Presence::Missing
            || self.may_exceed(other, partition) && suspects.any(|it| self.proves_rollback_of(it))
    }

    fn proves_rollback_of(&self, other: &Self) -> bool {
        let histories = other.history.as_ref().zip(self.history.as_ref());
        histories
            .is_some_and(|(stored, witness)| stored.shows_rollback(other.survivor.node, witness))
    }

    /// Whether this node may have a record of a partition that `other` has never had.
    pub(super) fn may_exceed(&self, other: &Self, partition: TopicPartition) -> bool {
        self.presence_in(other, partition, |own| own.log_end) != Presence::Present
    }

    /// Whether `other` has had this node's records below `end`. Logs that have one epoch at an
    /// offset are equal up to it, so the last record decides.
    fn presence_in(
        &self,
        other: &Self,
        partition: TopicPartition,
        end: fn(&ReplicaGauges) -> u64,
    ) -> Presence {
        let replicas = [self, other].map(|node| {
            let (group, _) = node.shard.local_replica(partition)?;
            Some((group, node.shard.replica_gauges(group)?))
        });
        let [Some((group, own)), Some((other_group, theirs))] = replicas else {
            return Presence::Present;
        };
        let end = end(&own);
        if end <= own.log_start {
            return Presence::Present;
        }

        let last = Offset::new(end.cast_signed() - 1);
        let epoch = self.shard.epoch_of_record(group, last);
        let their_epoch = |offset| other.shard.epoch_of_record(other_group, offset);
        if end > theirs.log_start {
            let is_equal = end <= theirs.log_end && epoch == their_epoch(last);
            return if is_equal {
                Presence::Present
            } else {
                Presence::Missing
            };
        }

        // Epochs only rise, so `other` cannot have deleted a record with a later epoch than its
        // first one. Two logs that end in one term are both prefixes of that leader's log.
        let first = their_epoch(Offset::new(theirs.log_start.cast_signed()));
        match first.map(|first| epoch.cmp(&Some(first))) {
            Some(Ordering::Greater) => Presence::Missing,
            Some(Ordering::Equal) => Presence::Present,
            _ if self.last_term(partition) == other.last_term(partition) => Presence::Present,
            Some(Ordering::Less) | None => Presence::Unknown,
        }
    }
}
