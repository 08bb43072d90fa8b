//! Why a job or a command stops.

use std::path::Path;

use flow_format::Fault;
use thalweg_client::{ClientError, FetchError, ProduceError};

use crate::quoting::mark;

/// The result of everything in this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Errors, by what happens next.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Trying again would fail in the same way.
    #[error("{0}")]
    Failed(String),
    /// As `Failed`, because a right is missing.
    #[error("{0}")]
    Denied(String),
    /// The engine rejected the row at this index of a chunk. Its source adds where the row came
    /// from.
    #[error("{1}")]
    Row(usize, String),
    /// The brokers are unavailable or the transaction was lost. The job restarts from its last
    /// commit.
    #[error("{0}")]
    Interrupted(String),
    /// Another process owns the job now.
    #[error("fenced: another process has taken over or deleted this job")]
    Fenced,
    /// A stop was requested before the job ran, or standard output was closed.
    #[error("stopped")]
    Stopped,
}

impl Error {
    /// Names the origin of a rejected row.
    pub fn locate(self, origin: impl FnOnce(usize) -> String) -> Self {
        match self {
            Self::Row(row, message) => Self::Failed(format!("{}: {}", origin(row), mark(&message))),
            other => other,
        }
    }

    /// Names the table that a failure concerns.
    pub fn in_table(self, table: &str) -> Self {
        match self {
            Self::Failed(message) => Self::Failed(format!("table `{table}`: {message}")),
            Self::Denied(message) => Self::Denied(format!("table `{table}`: {message}")),
            other => other,
        }
    }

    /// Returns a function for `map_err` that names a failed file operation.
    pub fn file<E: std::fmt::Display>(operation: &str, path: &Path) -> impl FnOnce(E) -> Self {
        move |cause| Self::Failed(format!("cannot {operation} {}: {cause}", path.display()))
    }
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self::Failed(message)
    }
}

fn is_denial(error: &ClientError) -> bool {
    use thalweg_model::ErrorCode as Code;
    matches!(
        error.code(),
        Some(
            Code::TopicAuthorizationFailed
                | Code::GroupAuthorizationFailed
                | Code::ClusterAuthorizationFailed
                | Code::TransactionalIdAuthorizationFailed
        )
    )
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        if error.is_transient()
            || matches!(error, ClientError::Connect { .. } | ClientError::Token(_))
        {
            Self::Interrupted(error.to_string())
        } else if is_denial(&error) {
            Self::Denied(error.to_string())
        } else {
            Self::Failed(error.to_string())
        }
    }
}

impl From<FetchError> for Error {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Client(error) => error.into(),
            other => Self::Failed(other.to_string()),
        }
    }
}

impl From<ProduceError> for Error {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Rejected(error) => error.into(),
            // Brokers also fence a producer whose transaction timed out. The restart finds out who
            // owns the job.
            other => Self::Interrupted(other.to_string()),
        }
    }
}

impl From<flow_engine::EngineError> for Error {
    fn from(error: flow_engine::EngineError) -> Self {
        match error.row {
            Some(row) => Self::Row(row, error.message),
            None => Self::Failed(mark(&error.message)),
        }
    }
}

impl From<flow_format::RecordError> for Error {
    fn from(error: flow_format::RecordError) -> Self {
        match error.fault {
            Fault::Outage => Self::Interrupted(error.to_string()),
            Fault::Record => Self::Failed(mark(&error.to_string())),
            Fault::Tombstone | Fault::Setup | Fault::Truncation => Self::Failed(error.to_string()),
        }
    }
}

impl From<rocksdb::Error> for Error {
    fn from(error: rocksdb::Error) -> Self {
        Self::Failed(format!("local state: {error}"))
    }
}
