//! Kafka's error codes for the errors of the lower crates. Each service maps its own errors.

use thalweg_log::producers::ProducerError;
use thalweg_metadata::controller::Refusal;
use thalweg_model::ErrorCode;
use thalweg_model::batch::BatchError;
use thalweg_replica::{AccessError, AppendError};
use thalweg_wire::Str;

/// What a producer is told about bytes that are not a good batch.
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

/// What a producer is told about a batch that was not appended, or whose fate is not known.
pub(crate) fn append(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        AppendError::NotLeader => ErrorCode::NotLeaderOrFollower,
        AppendError::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
        AppendError::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
        AppendError::Producer(error) => producer(error),
        // Retriable, and never taken for a failure of the disk by a client: it tries again.
        AppendError::Overloaded => ErrorCode::RequestTimedOut,
        AppendError::Write(_) | AppendError::StorageFailed => ErrorCode::KafkaStorageError,
    }
}

/// What an idempotent producer is told about its sequence.
pub(crate) fn producer(error: &ProducerError) -> ErrorCode {
    match error {
        ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
        ProducerError::NotAMarker => ErrorCode::InvalidRecord,
        ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
    }
}

/// What a transactional producer is told by versions that have no word for a newer instance of it.
pub(crate) fn before_fencing(error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::ProducerFenced {
        ErrorCode::InvalidProducerEpoch
    } else {
        error
    }
}

/// What a reader of a partition is told.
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

/// What an administrator is told whose command the controller refused: the refusal carries Kafka's code and text.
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
        MirrorError::Read(_) => ErrorCode::KafkaStorageError,
    }
}

/// A hash as people compare it.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
