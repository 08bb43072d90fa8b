//! Connector errors, classified by how the runtime reacts to them.

use thalweg_client::{ClientError, FetchError, ProduceError};

/// The result of everything in this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Errors, by what the runtime does next. Messages name hosts but no URLs, which can hold
/// credentials.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The runtime opens the connector again after a pause.
    #[error("{0}")]
    Unavailable(String),
    /// The runtime opens the connector again, after at least the pause that the other system has
    /// requested.
    #[error("{0}")]
    Throttled(String, std::time::Duration),
    /// The destination refuses a record of the batch. The runtime finds out which.
    #[error("{0}")]
    Rejected(String),
    /// Trying again would fail in the same way.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Returns a function for `map_err` on an operation that may succeed later.
    pub fn unavailable<E: std::error::Error + 'static>(
        what: impl std::fmt::Display,
    ) -> impl FnOnce(E) -> Self {
        move |cause| {
            let cause = thalweg_client::http::root_cause(&cause);
            Self::Unavailable(format!("{what}: {cause}"))
        }
    }
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self::Failed(message)
    }
}

impl From<&str> for Error {
    fn from(message: &str) -> Self {
        Self::Failed(message.to_owned())
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Connect { .. } | ClientError::Token(_) => {
                Self::Unavailable(error.to_string())
            }
            _ if error.is_transient() => Self::Unavailable(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl From<FetchError> for Error {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Client(error) => error.into(),
            FetchError::Corrupt(..) => Self::Failed(error.to_string()),
            FetchError::OutOfRange(..)
            | FetchError::Truncated { .. }
            | FetchError::Recreated(_) => Self::Failed(format!("{error}; --reset starts over")),
        }
    }
}

impl From<ProduceError> for Error {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Rejected(error) => error.into(),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl From<Error> for flow_state::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Unavailable(cause) | Error::Throttled(cause, _) => Self::Interrupted(cause),
            Error::Rejected(cause) => Self::Failed(flow_state::quoting::mark(&cause)),
            Error::Failed(cause) => Self::Failed(cause),
        }
    }
}
