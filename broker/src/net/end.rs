//! How a connection ends, and what is said of it.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use thalweg_wire::frame::FrameError;

use crate::metrics::Ended;

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum End {
    #[error("the client closed the connection")]
    Closed,
    #[error("the client closed the connection inside a request")]
    Truncated,
    #[error(transparent)]
    Frame(FrameError),
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    SentAway(&'static str),
    #[error(
        "the client started a TLS handshake on a plaintext listener; check its security.protocol"
    )]
    SpeaksTls,
    #[error("this node is stopping")]
    Departure,
    #[error("idle for {} s (connections.max.idle.ms)", .0.as_secs())]
    Idle(Duration),
    #[error("timed out receiving a request after {0} bytes")]
    SlowRequest(usize),
    #[error("timed out sending a response: the client reads too slowly, {0} bytes are unsent")]
    SlowReader(usize),
    #[error("stored records cannot be sent: {0}")]
    Storage(io::Error),
    #[error(transparent)]
    Io(io::Error),
}

impl End {
    pub(crate) fn reason(&self) -> Ended {
        match self {
            Self::Closed | Self::Truncated | Self::Io(_) => Ended::Client,
            Self::Frame(_)
            | Self::Refused(_)
            | Self::SentAway(_)
            | Self::SpeaksTls
            | Self::Departure => Ended::Refused,
            Self::Idle(_) => Ended::Idle,
            Self::SlowRequest(_) | Self::SlowReader(_) => Ended::Stalled,
            Self::Storage(_) => Ended::Storage,
        }
    }

    /// Says it, as loudly as it deserves.
    pub(crate) fn log(&self, peer: SocketAddr) {
        match self {
            Self::Closed => tracing::debug!(%peer, "connection closed"),
            // All clients go at once, and it is not their fault.
            Self::Truncated | Self::Idle(_) | Self::Io(_) | Self::SentAway(_) | Self::Departure => {
                tracing::debug!(%peer, end = %self, "connection ended");
            }
            Self::Frame(_)
            | Self::Refused(_)
            | Self::SpeaksTls
            | Self::SlowRequest(_)
            | Self::SlowReader(_) => {
                tracing::warn!(%peer, end = %self, "connection closed");
            }
            Self::Storage(_) => tracing::error!(%peer, end = %self, "connection closed"),
        }
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::InvalidData {
            Self::Storage(error)
        } else {
            Self::Io(error)
        }
    }
}

impl From<FrameError> for End {
    fn from(error: FrameError) -> Self {
        /// What a client says first that speaks TLS, where the length of a request should be.
        const TLS_HELLO: usize = 0x16_03;
        match error {
            FrameError::TooLarge { length, .. } if length >> 16 == TLS_HELLO => Self::SpeaksTls,
            error @ (FrameError::Negative(_) | FrameError::TooLarge { .. }) => Self::Frame(error),
        }
    }
}
