//! Replicas whose files are missing or corrupt when the shard opens.
//!
//! Such a replica takes no part in its group: it has lost entries that it acknowledged. It stays in
//! the manifest, so that every start finds it again, until the controller has replaced it with one
//! of a new id. Its files are never deleted.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::journal::ReplayedEntry;
use thalweg_log::manifest::GroupManifest;
use thalweg_model::{ReplicaId, TopicPartition};

use crate::directories::RemovedLog;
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
    /// Why it could not be opened.
    pub cause: OpenError,
    /// Its journal entries could not be saved to a file, so the journal cannot be released until it
    /// is replaced.
    pub holds_journal: bool,
    pub(crate) group: GroupId,
    /// Its state at the last checkpoint.
    pub(crate) stored: Option<Box<GroupManifest>>,
    /// Its entries, if it holds the journal.
    pub(crate) unsaved: Vec<ReplayedEntry>,
}

impl DamagedReplica {
    /// The group that it has again if its files return.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }
}

/// Why one partition's log does not open.
pub(crate) enum OpenFailure {
    /// Its files are missing or corrupt.
    Damage(OpenError),
    Other(OpenError),
}

impl<E: Into<OpenError>> From<E> for OpenFailure {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}

impl OpenFailure {
    pub(crate) fn new(is_damage: bool, error: OpenError) -> Self {
        if is_damage {
            Self::Damage(error)
        } else {
            Self::Other(error)
        }
    }
}

/// The facts about a replica that are stored outside its directory.
pub(crate) struct ReplicaIdentity {
    pub(crate) partition: TopicPartition,
    pub(crate) replica: ReplicaId,
    pub(crate) directory: String,
    pub(crate) has_other_voters: bool,
}

/// Whether a shard opens without a damaged replica of this partition, given whether its group has
/// other voters.
pub(crate) type IsDispensable = fn(TopicPartition, bool) -> bool;

impl ReplicaIdentity {
    pub(crate) fn can_be_left_out(&self, is_dispensable: IsDispensable) -> bool {
        is_dispensable(self.partition, self.has_other_voters)
    }
}

/// Returns the replica as damaged if the shard can open without it, and the error otherwise.
pub(crate) fn leave_out(
    group: GroupId,
    stored: Option<ReplicaIdentity>,
    failure: OpenFailure,
    is_dispensable: IsDispensable,
) -> Result<DamagedReplica, OpenError> {
    let stored = stored.filter(|identity| identity.can_be_left_out(is_dispensable));
    match (failure, stored) {
        (OpenFailure::Damage(cause), Some(stored)) => Ok(DamagedReplica {
            partition: stored.partition,
            replica: stored.replica,
            directory: stored.directory,
            cause,
            holds_journal: false,
            stored: None,
            unsaved: Vec::new(),
            group,
        }),
        (OpenFailure::Damage(cause), None) | (OpenFailure::Other(cause), _) => Err(cause),
    }
}

/// Whether an error is about the content of files. A full disk or a missing permission is not:
/// another copy would fail as well.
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

    /// For each replica from `from` on: the path that its latest appends depend on, if it has any
    /// since the last checkpoint and no other voter has them.
    pub fn sole_copies(&self, from: GroupId) -> impl Iterator<Item = (GroupId, Option<PathBuf>)> {
        self.replicas.values_from(from).map(|replica| {
            let is_at_risk = replica.log.is_changed() && replica.group.is_alone();
            (
                replica.id,
                is_at_risk.then(|| replica.log.active_path()).flatten(),
            )
        })
    }

    /// Whether this replica was left out as damaged.
    #[must_use]
    pub fn is_damaged(&self, partition: TopicPartition, replica: ReplicaId) -> bool {
        self.damaged.contains_key(&(partition, replica))
    }

    /// Removes a damaged replica from the manifest with the next checkpoint. Its partition must not
    /// count on it any more.
    pub fn forget_damaged(&mut self, partition: TopicPartition, replica: ReplicaId) {
        if let Some(damaged) = self.damaged.remove(&(partition, replica)) {
            self.directories.queue_removal(RemovedLog {
                group: Some(damaged.group),
                dir: damaged.directory,
                removal: None,
            });
        }
    }

    pub(crate) fn note_damaged(&mut self, damaged: DamagedReplica) {
        self.directories.reserve(damaged.directory.clone());
        self.next_group = self.next_group.max(GroupId(damaged.group.0 + 1));
        self.damaged
            .insert((damaged.partition, damaged.replica), damaged);
    }
}
