//! Errors of the read path.

use thalweg_model::ErrorCode;
use thalweg_replica::AccessError;
use thalweg_smartmodule_host::Fault;

use crate::errors;
use crate::partition::scan::ScanError;
use crate::tiered::TierError;
use crate::transform::topic::ChainError;

/// Why a partition or a view cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Chain(#[from] ChainError),
    #[error(transparent)]
    Source(#[from] ScanError),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error(
        "the view stops at offset {offset}: {reason}. Correct view.transforms, or set view.errors.tolerance=all to skip such records"
    )]
    Rejected { offset: i64, reason: String },
    #[error(
        "{owner} has set the view, and may not read its source '{topic}'. Remove each DENY that covers it and allow READ, or have a principal who may read it set view.transforms again"
    )]
    Revoked { owner: String, topic: String },
    #[error("the thread that reads the records failed")]
    Thread,
}

impl ReadError {
    /// The error code for a consumer. It retries, unless only a person can help.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Access(error) => errors::access(error),
            Self::Tier(error) => error.code(),
            Self::Revoked { .. } => ErrorCode::TopicAuthorizationFailed,
            Self::Rejected { .. } => ErrorCode::InvalidRecord,
            Self::Source(ScanError::Refused(error)) => *error,
            // Clients of both protocols retry this code.
            Self::Fault(fault) if fault.awaits_schema() => ErrorCode::NotLeaderOrFollower,
            Self::Chain(_) | Self::Source(_) | Self::Fault(_) | Self::Thread => {
                ErrorCode::KafkaStorageError
            }
        }
    }
}
