//! Why a command, or one part of it, is refused.

use std::fmt;

use thalweg_model::{ErrorCode, TopicNameError};

use crate::config::ConfigError;

/// A definite rejection: nothing was changed. The code and message are created together, and the
/// broker forwards both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Kafka's code.
    pub code: ErrorCode,
    /// Kafka's text; a few codes come without one.
    pub message: Option<String>,
}

impl Refusal {
    /// A refusal with a message.
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: Some(message.into()),
        }
    }

    /// A refusal without a message.
    #[must_use]
    pub fn from_code(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
        }
    }

    pub(super) fn invalid_assignment(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidReplicaAssignment, message)
    }

    pub(super) fn invalid_request(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    pub(super) fn too_many_partitions() -> Self {
        Self::new(
            ErrorCode::PolicyViolation,
            "Excessively large number of partitions per request.",
        )
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{}: {message}", self.code),
            None => self.code.fmt(f),
        }
    }
}

impl std::error::Error for Refusal {}

impl From<ConfigError> for Refusal {
    fn from(error: ConfigError) -> Self {
        let code = match &error {
            ConfigError::Request(_) => ErrorCode::InvalidRequest,
            ConfigError::Value { .. }
            | ConfigError::List { .. }
            | ConfigError::UnknownKey { .. }
            | ConfigError::Dynamic(_)
            | ConfigError::Rule(_) => ErrorCode::InvalidConfig,
        };
        Self::new(code, error.to_string())
    }
}

impl From<TopicNameError> for Refusal {
    fn from(error: TopicNameError) -> Self {
        let message = format!("Topic name is invalid: {error}");
        Self::new(ErrorCode::InvalidTopicException, message)
    }
}
