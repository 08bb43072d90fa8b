//! The error of all operations.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

/// The result of all operations.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a port, a process or a node is not available.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error("cannot {action}: {cause}")]
    Io {
        /// The operation and its object.
        action: String,
        /// The system's error.
        cause: io::Error,
    },
    /// A node exited before it was ready.
    #[error("the broker exited before it was ready ({status}):\n{log}")]
    Exited {
        /// How it exited.
        status: ExitStatus,
        /// Its log output.
        log: String,
    },
    /// A node runs, but is not ready.
    #[error("the broker was not ready within {timeout:?}:\n{log}")]
    NotReady {
        /// How long it was given.
        timeout: Duration,
        /// The end of its log output.
        log: String,
    },
    /// Any other failure.
    #[error("{0}")]
    Other(String),
}

/// Names the operation that an I/O error belongs to.
pub(crate) trait Context<T> {
    fn context(self, action: impl FnOnce() -> String) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, action: impl FnOnce() -> String) -> Result<T> {
        self.map_err(|cause| Error::Io {
            action: action(),
            cause: cause.into(),
        })
    }
}
