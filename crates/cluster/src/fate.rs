//! What became of records that were handed to a log.

use thalweg_replica::{AppendError, Appended};

/// What became of records that were handed to a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// They are committed.
    Committed,
    /// They are not in the log and never will be.
    Refused(AppendError),
    /// Their leader lost its place, or its disk, before it knew: whoever leads next may commit them.
    Unknown,
}

impl Fate {
    /// The fate of records that the log had taken.
    #[must_use]
    pub fn of_taken(result: Result<Appended, AppendError>) -> Self {
        match result {
            // What a coordinator appends does not wait for that.
            Ok(_) | Err(AppendError::NotEnoughReplicasAfterAppend) => Self::Committed,
            Err(AppendError::NotLeader | AppendError::StorageFailed) => Self::Unknown,
            Err(
                error @ (AppendError::UnknownPartition
                | AppendError::NotEnoughReplicas
                | AppendError::Producer(_)
                | AppendError::Overloaded
                | AppendError::Write(_)),
            ) => Self::Refused(error),
        }
    }
}
