//! Kafka's error codes for the errors of the lower crates. Each service maps its own errors.

use thalweg_log::producers::ProducerError;
use thalweg_metadata::controller::Refusal;
use thalweg_model::ErrorCode;
use thalweg_model::batch::BatchError;
use thalweg_replica::{AccessError, AppendError};
use thalweg_wire::Str;

/// The error code for a malformed batch.
pub(crate) fn batch(error: &BatchError) -> ErrorCode {
    match error {
        BatchError::Truncated { .. } | BatchError::Crc { .. } => ErrorCode::CorruptMessage,
        BatchError::Codec(_) => ErrorCode::UnsupportedCompressionType,
        BatchError::Empty
        | BatchError::MoreThanOne(_)
        | BatchError::Magic(_)
        | BatchError::Count { .. }
        | BatchError::Control
        | BatchError::Producer { .. } => ErrorCode::InvalidRecord,
    }
}

/// The error code for an append that failed or has an unknown outcome.
pub(crate) fn append(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        AppendError::NotLeader => ErrorCode::NotLeaderOrFollower,
        // Clients know that the batch was not written, so they may retry it or give up at their
        // deadline. After `REQUEST_TIMED_OUT`, an idempotent producer of franz-go retries forever.
        AppendError::NotEnoughReplicas | AppendError::Overloaded => ErrorCode::NotEnoughReplicas,
        AppendError::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
        AppendError::Producer(error) => producer(error),
        AppendError::Write(_) | AppendError::StorageFailed => ErrorCode::KafkaStorageError,
    }
}

/// The error code for a failed check of a producer's sequence, epoch or transaction.
pub(crate) fn producer(error: &ProducerError) -> ErrorCode {
    match error {
        ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
        ProducerError::NotAMarker => ErrorCode::InvalidRecord,
        ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
    }
}

/// Replaces `PRODUCER_FENCED` for request versions that predate it.
pub(crate) fn downgrade_producer_fenced(error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::ProducerFenced {
        ErrorCode::InvalidProducerEpoch
    } else {
        error
    }
}

/// The error code for a failed read of a partition.
pub(crate) fn access(error: &AccessError) -> ErrorCode {
    match error {
        AccessError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        AccessError::NotLeader => ErrorCode::NotLeaderOrFollower,
        AccessError::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
        AccessError::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
        AccessError::OutOfRange(_) => ErrorCode::OffsetOutOfRange,
        AccessError::Elsewhere(_) => ErrorCode::OffsetMovedToTieredStorage,
        AccessError::Log(_) => ErrorCode::KafkaStorageError,
    }
}

/// The error code and message for an admin command that the controller rejected.
pub(crate) fn refusal(refusal: &Refusal) -> (i16, Option<Str>) {
    (
        refusal.code.code(),
        refusal.message.as_deref().map(Str::from),
    )
}

/// The code for an edge node whose records were not appended.
pub(crate) fn mirror(error: &thalweg_replica::MirrorError) -> ErrorCode {
    use thalweg_replica::MirrorError;
    match error {
        MirrorError::NotLeader => ErrorCode::NotLeaderOrFollower,
        MirrorError::Busy => ErrorCode::RequestTimedOut,
        MirrorError::OtherEnd(_) => ErrorCode::OffsetOutOfRange,
        MirrorError::NotEmpty | MirrorError::NotOpen | MirrorError::Invalid(..) => {
            ErrorCode::InvalidRecord
        }
        MirrorError::Refused(error) => append(error),
        MirrorError::Read(_) => ErrorCode::KafkaStorageError,
    }
}
