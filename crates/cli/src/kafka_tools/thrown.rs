//! Errors as Kafka's tools show them: the name of a Java class and a message.

use std::fmt;

use thalweg_model::ErrorCode;

use crate::client::{ClientError, check_text};
use crate::clock;
use crate::failure::Failure;
use crate::time_text::show_time;

/// Where most classes of errors are.
const ERRORS: &str = "org.apache.kafka.common.errors.";

/// What a tool of Kafka's would have thrown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Thrown {
    class: String,
    pub(super) message: String,
    pub(super) code: Option<ErrorCode>,
}

impl Thrown {
    /// A wrong argument.
    pub(super) fn argument(message: impl Into<String>) -> Self {
        Self {
            class: "java.lang.IllegalArgumentException".to_owned(),
            message: message.into(),
            code: None,
        }
    }

    /// Nobody answered.
    pub(super) fn timeout(message: impl Into<String>) -> Self {
        Self {
            class: format!("{ERRORS}TimeoutException"),
            message: message.into(),
            code: Some(ErrorCode::RequestTimedOut),
        }
    }

    /// The same as Java's futures hand it on.
    pub(super) fn wrapped(self) -> Self {
        Self {
            class: "java.util.concurrent.ExecutionException".to_owned(),
            message: self.to_string(),
            code: self.code,
        }
    }

    /// What an error code of an answer stands for; none if it stands for none.
    pub(super) fn of(code: i16, message: Option<&thalweg_wire::Str>) -> Result<(), Self> {
        check_text(code, message, "").map_err(Self::from)
    }

    fn coded(code: ErrorCode, message: Option<String>) -> Self {
        Self {
            class: format!("{ERRORS}{}", class(code)),
            message: message.unwrap_or_else(|| words(code).to_owned()),
            code: Some(code),
        }
    }
}

impl fmt::Display for Thrown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.class, self.message)
    }
}

impl From<ClientError> for Thrown {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Kafka { code, message, .. } => Self::coded(code, message),
            other @ (ClientError::Connect { .. }
            | ClientError::Disconnected { .. }
            | ClientError::Refused { .. }
            | ClientError::Token(_)
            | ClientError::Timeout { .. }
            | ClientError::Unsupported { .. }
            | ClientError::Decode { .. }
            | ClientError::Encode(_)
            | ClientError::NoLeader { .. }) => Self::timeout(other.to_string()),
        }
    }
}

impl From<Failure> for Thrown {
    fn from(failure: Failure) -> Self {
        Self {
            class: "org.apache.kafka.common.KafkaException".to_owned(),
            message: failure.to_string().trim_end().to_owned(),
            code: None,
        }
    }
}

impl From<std::io::Error> for Thrown {
    fn from(error: std::io::Error) -> Self {
        Failure::from(error).into()
    }
}

/// Classes whose names do not follow from the codes'.
const CLASSES: &[(ErrorCode, &str)] = &[
    (ErrorCode::TopicAlreadyExists, "TopicExistsException"),
    (ErrorCode::InvalidConfig, "InvalidConfigurationException"),
    (ErrorCode::InvalidTopicException, "InvalidTopicException"),
    (ErrorCode::NonEmptyGroup, "GroupNotEmptyException"),
    (ErrorCode::RequestTimedOut, "TimeoutException"),
    (ErrorCode::MessageTooLarge, "RecordTooLargeException"),
    (ErrorCode::NetworkException, "NetworkException"),
    (
        ErrorCode::TopicAuthorizationFailed,
        "TopicAuthorizationException",
    ),
    (
        ErrorCode::GroupAuthorizationFailed,
        "GroupAuthorizationException",
    ),
    (
        ErrorCode::ClusterAuthorizationFailed,
        "ClusterAuthorizationException",
    ),
    (ErrorCode::KafkaStorageError, "KafkaStorageException"),
];

/// Kafka's words for codes that come without any.
const WORDS: &[(ErrorCode, &str)] = &[
    (
        ErrorCode::UnknownTopicOrPartition,
        "This server does not host this topic-partition.",
    ),
    (
        ErrorCode::OffsetOutOfRange,
        "The requested offset is not within the range of offsets maintained by the server.",
    ),
    (ErrorCode::GroupIdNotFound, "The group id does not exist."),
    (ErrorCode::NonEmptyGroup, "The group is not empty."),
    (
        ErrorCode::GroupSubscribedToTopic,
        "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it.",
    ),
    (
        ErrorCode::PolicyViolation,
        "Request parameters do not satisfy the configured policy.",
    ),
    (
        ErrorCode::TopicAlreadyExists,
        "Topic with this name already exists.",
    ),
    (
        ErrorCode::InvalidTopicException,
        "The request attempted to perform an operation on an invalid topic.",
    ),
    (
        ErrorCode::TopicDeletionDisabled,
        "Topic deletion is disabled.",
    ),
];

fn class(code: ErrorCode) -> String {
    let named = CLASSES.iter().find(|(own, _)| *own == code);
    named.map_or_else(
        || format!("{code:?}Exception"),
        |(_, class)| (*class).to_owned(),
    )
}

fn words(code: ErrorCode) -> &'static str {
    let known = WORDS.iter().find(|(own, _)| *own == code);
    known.map_or_else(|| code.name(), |(_, words)| words)
}

/// A line of the log that Kafka's tools write to standard error.
pub(super) fn logged(level: &str, text: &str, class: &str) -> String {
    let now = show_time(clock::now()).replace('T', " ").replace('.', ",");
    let now = now.trim_end_matches('Z');
    format!("[{now}] {level} {text} ({class})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_have_kafkas_classes_and_words() {
        let shown = |code: ErrorCode| Thrown::of(code.code(), None).unwrap_err().to_string();
        assert_eq!(
            shown(ErrorCode::NonEmptyGroup),
            "org.apache.kafka.common.errors.GroupNotEmptyException: The group is not empty."
        );
        assert_eq!(
            shown(ErrorCode::InvalidPartitions),
            "org.apache.kafka.common.errors.InvalidPartitionsException: INVALID_PARTITIONS"
        );
        assert_eq!(Thrown::of(0, None), Ok(()));
    }

    #[test]
    fn the_log_has_kafkas_time() {
        let line = logged("ERROR", "x", "c");
        let bytes = line.as_bytes();
        assert!(line.ends_with("] ERROR x (c)"), "{line}");
        assert_eq!(
            (bytes[0], bytes[11], bytes[20], bytes[24]),
            (b'[', b' ', b',', b']'),
            "{line}"
        );
    }
}
