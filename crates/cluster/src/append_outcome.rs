//! Classifies the result of an append as committed, rejected or unknown.

use thalweg_replica::{AppendError, Appended};

/// The outcome of appending records to a replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// They are committed.
    Committed,
    /// They are not in the log and never will be.
    Refused(AppendError),
    /// The leader lost its leadership or its disk first. The next leader may still commit the
    /// records.
    Unknown,
}

impl AppendOutcome {
    /// The outcome of an append that the leader had accepted.
    #[must_use]
    pub fn from_completion(result: Result<Appended, AppendError>) -> Self {
        match result {
            // A coordinator's appends do not wait for `min.insync.replicas`.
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
