//! Error responses, in the format of Confluent's Schema Registry and REST Proxy.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use thalweg_client::{ClientError, FetchError};
use thalweg_model::ErrorCode;
use utoipa::ToSchema;

/// Why a request failed.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct ApiError {
    /// The HTTP status, which two digits may follow.
    pub(crate) error_code: u32,
    /// The cause.
    pub(crate) message: String,
}

pub(crate) type ApiResult<T> = Result<T, ApiError>;

impl ApiError {
    pub(crate) fn new(error_code: u32, message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            error_code,
            message,
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(400, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(404, message)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let code = self.error_code;
        let status = u16::try_from(if code < 1_000 { code } else { code / 100 }).ok();
        let status = status.and_then(|status| StatusCode::from_u16(status).ok());
        (
            status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            Json(self),
        )
            .into_response()
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        use ErrorCode as E;
        let is_any = |codes: &[E]| error.code().is_some_and(|code| codes.contains(&code));
        let status = if error
            .code()
            .is_some_and(|code| code.name().ends_with("AUTHORIZATION_FAILED"))
        {
            403
        } else if is_any(&[
            E::UnknownTopicOrPartition,
            E::GroupIdNotFound,
            E::ResourceNotFound,
        ]) {
            404
        } else if is_any(&[
            E::TopicAlreadyExists,
            E::NonEmptyGroup,
            E::UnknownMemberId,
            E::GroupSubscribedToTopic,
        ]) {
            409
        } else if is_any(&[E::MessageTooLarge, E::RecordListTooLarge]) {
            413
        } else if is_any(&[E::ThrottlingQuotaExceeded]) {
            429
        } else if error.is_transient() {
            503
        } else if error
            .code()
            .is_some_and(|code| code != E::UnknownServerError)
        {
            422
        } else {
            500
        };
        Self::new(status, explained(error).to_string())
    }
}

/// Puts the cause and the remedy into words where the broker has sent only a code.
fn explained(mut error: ClientError) -> ClientError {
    use ErrorCode as E;
    if let ClientError::Kafka { code, message, .. } = &mut error
        && message.as_ref().is_none_or(String::is_empty)
    {
        #[expect(clippy::wildcard_enum_match_arm, reason = "the others are rare here")]
        let text = match code {
            E::NonEmptyGroup | E::UnknownMemberId | E::GroupSubscribedToTopic => {
                "the group has active members: stop its consumers first"
            }
            E::GroupIdNotFound => "the group does not exist",
            E::UnknownTopicOrPartition | E::UnknownTopicId => "it does not exist",
            E::TopicAuthorizationFailed => "you are not authorized: this needs an ACL on the topic",
            E::GroupAuthorizationFailed => "you are not authorized: this needs an ACL on the group",
            E::ClusterAuthorizationFailed => {
                "you are not authorized: this needs an ACL on the cluster"
            }
            E::TopicDeletionDisabled => "the brokers have delete.topic.enable=false",
            E::MessageTooLarge | E::RecordListTooLarge => {
                "the records exceed the topic's max.message.bytes"
            }
            E::NotEnoughReplicas | E::NotEnoughReplicasAfterAppend => {
                "fewer replicas than min.insync.replicas are in sync: start the missing brokers"
            }
            E::LeaderNotAvailable | E::NotLeaderOrFollower => {
                "the partition has no leader: start its brokers, or try again"
            }
            E::CoordinatorNotAvailable | E::NotCoordinator | E::CoordinatorLoadInProgress => {
                "the group has no coordinator: start the missing brokers, or try again"
            }
            _ => return error,
        };
        *message = Some(text.to_owned());
    }
    error
}

impl From<FetchError> for ApiError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Client(error) => error.into(),
            FetchError::OutOfRange(..)
            | FetchError::Truncated { .. }
            | FetchError::Recreated(_) => Self::new(410, error.to_string()),
            FetchError::Corrupt(..) => Self::new(500, error.to_string()),
        }
    }
}
