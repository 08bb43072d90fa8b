//! What a Fluvio client is told where a client of Kafka is told a code.

use thalweg_model::ErrorCode as Kafka;
use thalweg_wire::Str;
use thalweg_wire::fluvio::ErrorCode;

use crate::kafka::local::AskError;

/// The error for a code of Kafka's, with what else was said. What Fluvio has no word for is told in Kafka's.
pub(super) fn told(code: i16, text: Option<&Str>) -> ErrorCode {
    let Some(known) = Kafka::from_code(code) else {
        return ErrorCode::other(format_args!("error {code}"));
    };
    let words = [
        (&[Kafka::None][..], ErrorCode::None),
        (&[Kafka::OffsetOutOfRange], ErrorCode::OffsetOutOfRange),
        (
            &[Kafka::UnknownTopicOrPartition, Kafka::UnknownTopicId],
            ErrorCode::TopicNotFound,
        ),
        (&[Kafka::TopicAlreadyExists], ErrorCode::TopicAlreadyExists),
        (
            &[Kafka::NotLeaderOrFollower],
            ErrorCode::NotLeaderForPartition,
        ),
        (
            &[Kafka::MessageTooLarge, Kafka::RecordListTooLarge],
            ErrorCode::MessageTooLarge,
        ),
        (
            &[
                Kafka::TopicAuthorizationFailed,
                Kafka::GroupAuthorizationFailed,
                Kafka::ClusterAuthorizationFailed,
            ],
            ErrorCode::PermissionDenied,
        ),
    ];
    let mut words = words.into_iter();
    let word = words.find(|(codes, _)| codes.contains(&known));
    word.map_or_else(
        || {
            let name = known.name();
            match text {
                Some(text) => ErrorCode::other(format_args!("{text} ({name})")),
                None => ErrorCode::other(name),
            }
        },
        |(_, word)| word,
    )
}

/// Whether a code of Kafka's is none, or what a client is told of it.
pub(super) fn check(code: i16) -> Result<(), ErrorCode> {
    if code == 0 {
        Ok(())
    } else {
        Err(told(code, None))
    }
}

/// The error where there is no answer at all.
pub(super) fn unanswered(error: &AskError) -> ErrorCode {
    match error {
        AskError::Storage(_) => {
            tracing::error!(%error, "a Fluvio request failed");
            ErrorCode::StorageError
        }
        AskError::Closed(_) | AskError::Lost(_) => ErrorCode::other(error),
    }
}
