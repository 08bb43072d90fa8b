//! Validates the sequence and epoch of a producer's batch.

use thalweg_model::batch::BatchHeader;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::ProducerState;

/// The source of a batch, which determines how its sequence and epoch are validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client, whose sequence numbers must be contiguous.
    Client {
        /// It raises its epoch with every transaction (KIP-890, version 2 of the protocol).
        raises_epoch: bool,
    },
    /// The broker, with records that come from a client's: a transform's output, or dead letters.
    /// They need what a client's need, but the caller has checked their sequence.
    Derived,
    /// A local coordinator. Kafka's coordinators start every transactional batch at sequence 0, so
    /// only the epoch is checked.
    Coordinator,
    /// The transaction coordinator, writing a marker.
    Marker {
        /// The marker's epoch must be above that of the records it ends (KIP-890, version 2 of the
        /// protocol).
        raises_epoch: bool,
    },
}

impl Origin {
    /// A client outside transactions, or in one of version 1.
    pub const CLIENT: Self = Self::Client {
        raises_epoch: false,
    };
}

/// Options for the sequence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckContext {
    /// The client bumps its epoch with every transaction (KIP-890): a producer without state then
    /// begins at sequence 0.
    pub starts_at_zero: bool,
}

/// The outcome for a valid batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Append it.
    Append,
    /// A duplicate: respond with the original offsets.
    Duplicate {
        /// Offset of its first record.
        first: Offset,
        /// Offset of its last record.
        last: Offset,
        /// Its highest timestamp, which is the append time where the broker stamps records.
        timestamp: Timestamp,
    },
}

/// Why a producer's batch or marker is refused; nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// A record before it is missing, or it was appended too long ago to be recognised.
    #[error("producer {producer}: sequence {sequence} does not follow {last:?}")]
    OutOfOrderSequence {
        /// The producer ID.
        producer: ProducerId,
        /// First sequence number of the batch.
        sequence: i32,
        /// Last sequence number that was appended.
        last: Option<i32>,
    },
    /// The producer was fenced by a higher epoch.
    #[error("producer {producer}: epoch {epoch} is below {current}")]
    InvalidEpoch {
        /// The producer ID.
        producer: ProducerId,
        /// Epoch of the batch.
        epoch: ProducerEpoch,
        /// The highest epoch seen.
        current: ProducerEpoch,
    },
    /// A batch outside transactions while one is open.
    #[error("producer {producer}: a transaction is open and the batch is not part of it")]
    InvalidTxnState {
        /// The producer ID.
        producer: ProducerId,
    },
    /// The batch is not a transaction marker, or has no producer ID.
    #[error("the batch is not a transaction marker")]
    NotAMarker,
    /// A marker of a coordinator that was replaced.
    #[error("producer {producer}: coordinator epoch {epoch} is below {current}")]
    CoordinatorFenced {
        /// The producer ID.
        producer: ProducerId,
        /// Epoch of the marker.
        epoch: i32,
        /// The highest epoch seen.
        current: i32,
    },
}

/// Checks a batch of records against the producer's state.
///
/// Without state, any first sequence is accepted: the state may have been removed with deleted
/// records (KIP-360), or the producer wrote to a deleted topic of the same name. Clients that bump
/// their epoch with every transaction must start at 0 (KAFKA-18202, Apache Kafka 4.1). The caller
/// ensures that no batch overtakes a rejected one.
pub(super) fn check_batch(
    state: Option<&ProducerState>,
    header: &BatchHeader,
    context: &CheckContext,
) -> Result<Verdict, ProducerError> {
    let producer = ProducerId(header.producer_id);
    let epoch = ProducerEpoch(header.producer_epoch);
    let sequence = header.base_sequence;
    let out_of_order = |last| ProducerError::OutOfOrderSequence {
        producer,
        sequence,
        last,
    };

    let Some(state) = state else {
        return if context.starts_at_zero && sequence != 0 {
            Err(out_of_order(None))
        } else {
            Ok(Verdict::Append)
        };
    };

    if let Some(duplicate) = find_duplicate(state, header) {
        if defect::is_on(Defect::DuplicateSequenceAccepted) {
            return Ok(Verdict::Append);
        }
        return Ok(duplicate);
    }

    check_epoch(state, producer, epoch)?;
    let last = state.last_sequence().filter(|_| epoch == state.epoch);
    let expected = match last {
        None | Some(i32::MAX) => 0,
        Some(last) => last + 1,
    };
    if sequence != expected && !defect::is_on(Defect::SequenceGapAccepted) {
        return Err(out_of_order(last));
    }

    if state.txn_first.is_some() && !header.attributes.is_transactional() {
        return Err(ProducerError::InvalidTxnState { producer });
    }
    Ok(Verdict::Append)
}

/// Checks a batch that a coordinator wrote for a producer.
pub(super) fn check_coordinated(
    state: Option<&ProducerState>,
    producer: ProducerId,
    epoch: ProducerEpoch,
) -> Result<(), ProducerError> {
    state.map_or(Ok(()), |state| check_epoch(state, producer, epoch))
}

fn check_epoch(
    state: &ProducerState,
    producer: ProducerId,
    epoch: ProducerEpoch,
) -> Result<(), ProducerError> {
    if epoch < state.epoch {
        return Err(ProducerError::InvalidEpoch {
            producer,
            epoch,
            current: state.epoch,
        });
    }
    Ok(())
}

fn find_duplicate(state: &ProducerState, header: &BatchHeader) -> Option<Verdict> {
    if state.epoch.0 != header.producer_epoch {
        return None;
    }
    let duplicate = state.recent().iter().find(|batch| {
        batch.first_sequence() == header.base_sequence
            && batch.last_sequence == header.last_sequence()
    })?;
    Some(Verdict::Duplicate {
        first: duplicate.first_offset(),
        last: duplicate.last_offset,
        timestamp: duplicate.timestamp,
    })
}

/// Checks a marker. With `requires_epoch_bump` its epoch must be above that of the transaction's
/// batches (KIP-890), unless it repeats the marker of an ended transaction or the epoch is at its
/// maximum.
pub(super) fn check_marker(
    state: Option<&ProducerState>,
    producer: ProducerId,
    epoch: ProducerEpoch,
    coordinator_epoch: i32,
    requires_epoch_bump: bool,
) -> Result<(), ProducerError> {
    let Some(state) = state else {
        return Ok(());
    };

    let allows_same_epoch =
        state.txn_first.is_none() || epoch.0 == i16::MAX || defect::is_on(Defect::LateMarkerTaken);
    if epoch < state.epoch || (requires_epoch_bump && epoch == state.epoch && !allows_same_epoch) {
        return Err(ProducerError::InvalidEpoch {
            producer,
            epoch,
            current: state.epoch,
        });
    }

    if coordinator_epoch < state.coordinator_epoch {
        return Err(ProducerError::CoordinatorFenced {
            producer,
            epoch: coordinator_epoch,
            current: state.coordinator_epoch,
        });
    }
    Ok(())
}
