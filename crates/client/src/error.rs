//! Client errors, and which of them can be retried.

use std::io;
use std::time::Duration;

use thalweg_model::ErrorCode;
use thalweg_wire::Str;
use thalweg_wire::codec::{DecodeError, EncodeError};

use crate::Address;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection could not be established.
    #[error("cannot reach {address}: {cause}")]
    Connect {
        /// The broker's address.
        address: Address,
        /// The I/O error.
        cause: io::Error,
        /// Whether a broker of this cluster has responded before, so that this one may just be
        /// restarting.
        known: bool,
    },
    /// The connection closed before the response arrived.
    #[error("{address} closed the connection before responding to {api}: {cause}")]
    Disconnected {
        /// The broker's address.
        address: Address,
        /// The request's API.
        api: &'static str,
        /// Why the connection closed.
        cause: String,
    },
    /// The TLS or SASL handshake failed.
    #[error("TLS or SASL handshake with {address} failed: {cause}")]
    Refused {
        /// The broker's address.
        address: Address,
        /// The reason given by the client or the broker.
        cause: String,
    },
    /// No OAUTHBEARER token could be obtained.
    #[error("cannot obtain an OAUTHBEARER token: {0}")]
    Token(String),
    /// The request timed out.
    #[error("{api} request to {address} timed out after {within:?}")]
    Timeout {
        /// The broker's address.
        address: Address,
        /// The request's API.
        api: &'static str,
        /// The timeout.
        within: Duration,
    },
    /// The broker lacks the API, or shares no version of it with this client.
    #[error("{address} does not support a compatible version of {api}")]
    Unsupported {
        /// The broker's address.
        address: Address,
        /// The unsupported API.
        api: &'static str,
    },
    /// The response is malformed.
    #[error("cannot decode the {api} response from {address}: {cause}")]
    Decode {
        /// The broker's address.
        address: Address,
        /// The request's API.
        api: &'static str,
        /// The decoding error.
        cause: DecodeError,
    },
    /// The request exceeds the protocol's length limits.
    #[error("cannot encode the request: {0}")]
    Encode(#[from] EncodeError),
    /// A partition has no leader at the moment.
    #[error("partition {partition} of '{topic}' has no leader")]
    NoLeader {
        /// The topic.
        topic: String,
        /// Its partition.
        partition: i32,
    },
    /// The broker responded with an error code.
    #[error("{subject}: {}", describe_code(*code, message.as_deref()))]
    Kafka {
        /// The affected resource or operation, such as a topic.
        subject: String,
        /// The code.
        code: ErrorCode,
        /// The broker's error message.
        message: Option<String>,
    },
}

fn describe_code(code: ErrorCode, message: Option<&str>) -> String {
    match message {
        Some(message) if !message.is_empty() => format!("{message} ({code})"),
        _ => code.to_string(),
    }
}

/// Codes after which the same request may succeed: leadership or coordination moves, or something
/// is still starting.
const RETRIABLE: &[ErrorCode] = &[
    ErrorCode::CorruptMessage,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::RequestTimedOut,
    ErrorCode::ReplicaNotAvailable,
    ErrorCode::NetworkException,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::NotController,
    ErrorCode::KafkaStorageError,
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnstableOffsetCommit,
    ErrorCode::UnknownTopicId,
    ErrorCode::InconsistentTopicId,
    ErrorCode::ListenerNotFound,
    ErrorCode::ThrottlingQuotaExceeded,
];

impl ClientError {
    /// Whether trying again may help.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Disconnected { .. } | Self::NoLeader { .. } => true,
            Self::Kafka { code, .. } => RETRIABLE.contains(code),
            Self::Connect { known, .. } => *known,
            Self::Timeout { .. }
            | Self::Refused { .. }
            | Self::Token(_)
            | Self::Unsupported { .. }
            | Self::Decode { .. }
            | Self::Encode(_) => false,
        }
    }

    /// Whether a long-running client should wait and retry: also after a timeout, or while a broker
    /// is down.
    pub fn is_transient(&self) -> bool {
        self.is_retriable()
            || matches!(self, Self::Timeout { .. })
            || matches!(
                self.code(),
                Some(ErrorCode::BrokerNotAvailable | ErrorCode::ConcurrentTransactions)
            )
    }

    /// Whether the broker runs, but serves no clients because it waits for other nodes.
    pub fn is_waiting_node(&self) -> bool {
        matches!(self, Self::Connect { cause, .. } if cause.kind() == io::ErrorKind::ResourceBusy)
    }

    /// The broker's error code, if it is one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Kafka { code, .. } => Some(*code),
            Self::Connect { .. }
            | Self::Disconnected { .. }
            | Self::Refused { .. }
            | Self::Token(_)
            | Self::Timeout { .. }
            | Self::Unsupported { .. }
            | Self::Decode { .. }
            | Self::Encode(_)
            | Self::NoLeader { .. } => None,
        }
    }
}

/// Turns a response's error code into an error about `subject`.
pub fn check(code: i16, subject: &str) -> Result<(), ClientError> {
    check_text(code, None, subject)
}

/// As [`check`], with the broker's error message.
pub fn check_text(code: i16, message: Option<&Str>, subject: &str) -> Result<(), ClientError> {
    if code == ErrorCode::None.code() {
        return Ok(());
    }
    let known = ErrorCode::from_code(code);
    let message = match (message, known) {
        (Some(message), _) => Some(message.as_str().to_owned()),
        (None, Some(_)) => None,
        (None, None) => Some(format!("error code {code}")),
    };
    Err(ClientError::Kafka {
        subject: subject.to_owned(),
        code: known.unwrap_or(ErrorCode::UnknownServerError),
        message,
    })
}

/// The first code of a response that names a cause, or 0.
pub(crate) fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    let errors = codes.into_iter().filter(|code| *code != 0);
    errors
        .min_by_key(|code| *code == ErrorCode::OperationNotAttempted.code())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_become_errors_with_the_broker_message() {
        assert!(check(0, "t").is_ok());
        let error = check_text(36, Some(&"Topic 't' already exists.".into()), "t").unwrap_err();
        assert_eq!(
            error.to_string(),
            "t: Topic 't' already exists. (TOPIC_ALREADY_EXISTS)"
        );
        assert!(!error.is_retriable());
        for code in [6, 72, 89] {
            assert!(check(code, "t").unwrap_err().is_retriable());
        }
        let unknown = check(9999, "t").unwrap_err();
        assert_eq!(
            unknown.to_string(),
            "t: error code 9999 (UNKNOWN_SERVER_ERROR)"
        );
    }
}
