//! Replicas whose files are missing or corrupt when the shard opens.
//!
//! Such a replica takes no part in its group: it has lost entries that it acknowledged. It stays in the manifest, so that every start
//! finds it again, until the controller has replaced it with one of a new id. Its files are never deleted.

use std::error::Error;
use std::io;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{ReplicaId, TopicPartition};

use crate::shard::Gone;
use crate::{OpenError, Shard};

/// A replica that could not be opened.
#[derive(Debug)]
pub struct DamagedReplica {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its id.
    pub replica: ReplicaId,
    /// The name of its directory.
    pub directory: String,
    /// What is wrong.
    pub cause: OpenError,
    /// Its journal entries could not be saved elsewhere, so the journal cannot be released until it is replaced.
    pub holds_journal: bool,
    pub(crate) group: GroupId,
}

/// Why one partition's log does not open.
pub(crate) enum Failure {
    /// Its files are missing or corrupt.
    Damage(OpenError),
    Other(OpenError),
}

impl<E: Into<OpenError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}

impl Failure {
    pub(crate) fn new(is_damage: bool, error: OpenError) -> Self {
        if is_damage {
            Self::Damage(error)
        } else {
            Self::Other(error)
        }
    }
}

/// What is stored about a replica outside its directory.
pub(crate) struct Identity {
    pub(crate) partition: TopicPartition,
    pub(crate) replica: ReplicaId,
    pub(crate) directory: String,
    pub(crate) has_other_voters: bool,
}

/// Whether a shard opens without a damaged replica of this partition, given whether its group has other voters.
pub(crate) type IsDispensable = fn(TopicPartition, bool) -> bool;

impl Identity {
    pub(crate) fn can_be_left_out(&self, is_dispensable: IsDispensable) -> bool {
        is_dispensable(self.partition, self.has_other_voters)
    }
}

/// The replica as a damaged one, if the shard can open without it.
pub(crate) fn leave_out(
    group: GroupId,
    stored: Option<Identity>,
    failure: Failure,
    is_dispensable: IsDispensable,
) -> Result<DamagedReplica, OpenError> {
    let stored = stored.filter(|of| of.can_be_left_out(is_dispensable));
    match (failure, stored) {
        (Failure::Damage(cause), Some(stored)) => Ok(DamagedReplica {
            partition: stored.partition,
            replica: stored.replica,
            directory: stored.directory,
            cause,
            holds_journal: false,
            group,
        }),
        (Failure::Damage(cause), None) | (Failure::Other(cause), _) => Err(cause),
    }
}

/// Whether an error is about the content of files. A full disk or a missing permission is not: another copy would fail as well.
pub(crate) fn is_damage(error: &(dyn Error + 'static)) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, Other, UnexpectedEof};
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .all(|cause| [InvalidData, NotFound, Other, UnexpectedEof].contains(&cause.kind()))
}

impl<D: Disk> Shard<D> {
    /// The replicas that [`Self::open_around_damage`] left out, and that are not forgotten.
    pub fn damaged(&self) -> impl Iterator<Item = &DamagedReplica> {
        self.damaged.values()
    }

    /// Whether this replica is one of them.
    #[must_use]
    pub fn is_damaged(&self, partition: TopicPartition, replica: ReplicaId) -> bool {
        self.damaged.contains_key(&(partition, replica))
    }

    /// Removes a damaged replica from the manifest with the next checkpoint. Its partition must not count on it any more.
    pub fn forget_damaged(&mut self, partition: TopicPartition, replica: ReplicaId) {
        if let Some(damaged) = self.damaged.remove(&(partition, replica)) {
            self.removed.push(Gone {
                group: Some(damaged.group),
                dir: damaged.directory,
                removal: None,
            });
        }
    }

    pub(crate) fn note_damaged(&mut self, damaged: DamagedReplica) {
        self.dirs_in_use.insert(damaged.directory.clone());
        self.next_group = self.next_group.max(GroupId(damaged.group.0 + 1));
        self.damaged
            .insert((damaged.partition, damaged.replica), damaged);
    }
}
