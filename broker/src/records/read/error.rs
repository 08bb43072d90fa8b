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
    #[error("the thread that reads the records failed")]
    Thread,
}

impl ReadError {
    /// The error code for a consumer, which retries.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Access(error) => errors::access(error),
            Self::Tier(error) => error.code(),
            Self::Source(ScanError::Refused(error)) => *error,
            // Clients of both protocols retry this code.
            Self::Fault(fault) if fault.awaits_schema() => ErrorCode::NotLeaderOrFollower,
            Self::Chain(_) | Self::Source(_) | Self::Fault(_) | Self::Thread => {
                ErrorCode::KafkaStorageError
            }
        }
    }
}
