//! Whether a producer's batch may be appended.

use thalweg_model::batch::BatchHeader;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::ProducerState;

/// Who appends a batch. A producer's sequence and epoch are its own affair; a coordinator and a transaction's end are held to other rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client. Its batches follow each other by sequence.
    Client {
        /// It raises its epoch with every transaction (KIP-890, version 2 of the protocol).
        raises_epoch: bool,
    },
    /// A coordinator of this node. Kafka's begin every batch of a transaction with sequence 0, so that only the epoch
    /// says anything.
    Coordinator,
    /// The coordinator of transactions, which ends one with a marker.
    Marker {
        /// The marker's epoch must be above that of the records it ends (KIP-890, version 2 of the protocol).
        raises_epoch: bool,
    },
}

impl Origin {
    /// A client outside transactions, or in one of version 1.
    pub const CLIENT: Self = Self::Client {
        raises_epoch: false,
    };
}

/// What the check has to know besides the batch and the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckContext {
    /// The client bumps its epoch with every transaction (KIP-890): a producer without state then
    /// begins at sequence 0.
    pub starts_at_zero: bool,
}

/// What to do with a batch that is not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Append it.
    Append,
    /// It was appended before: answer as then.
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
        /// Who.
        producer: ProducerId,
        /// First sequence number of the batch.
        sequence: i32,
        /// Last sequence number that was appended.
        last: Option<i32>,
    },
    /// A producer with the same id and a higher epoch was here.
    #[error("producer {producer}: epoch {epoch} is below {current}")]
    InvalidEpoch {
        /// Who.
        producer: ProducerId,
        /// Epoch of the batch.
        epoch: ProducerEpoch,
        /// The highest epoch seen.
        current: ProducerEpoch,
    },
    /// A batch outside transactions while one is open.
    #[error("producer {producer}: a transaction is open and the batch is not part of it")]
    InvalidTxnState {
        /// Who.
        producer: ProducerId,
    },
    /// What should end a transaction is no marker, or names no producer.
    #[error("the batch is not a transaction marker")]
    NotAMarker,
    /// A marker of a coordinator that was replaced.
    #[error("producer {producer}: coordinator epoch {epoch} is below {current}")]
    CoordinatorFenced {
        /// Whose transaction.
        producer: ProducerId,
        /// Epoch of the marker.
        epoch: i32,
        /// The highest epoch seen.
        current: i32,
    },
}

/// Checks a batch of records against the producer's state.
///
/// With no state, any first sequence is taken: the state may have gone with deleted records (KIP-360), or the producer
/// wrote to a topic of the same name that was deleted. Clients that bump their epoch with every transaction begin at 0
/// (KAFKA-18202, Apache Kafka 4.1). That no batch overtakes a refused one is seen to before it comes here.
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
    let same = state.recent().iter().find(|batch| {
        batch.first_sequence() == header.base_sequence
            && batch.last_sequence == header.last_sequence()
    })?;
    Some(Verdict::Duplicate {
        first: same.first_offset(),
        last: same.last_offset,
        timestamp: same.timestamp,
    })
}

/// Checks a marker. `above` says that it must have a higher epoch than the transaction's batches
/// (KIP-890), except when it repeats a marker whose transaction has ended, and where there is no higher one.
pub(super) fn check_marker(
    state: Option<&ProducerState>,
    producer: ProducerId,
    (epoch, coordinator_epoch): (ProducerEpoch, i32),
    above: bool,
) -> Result<(), ProducerError> {
    let Some(state) = state else {
        return Ok(());
    };
    let may_be_the_same =
        state.txn_first.is_none() || epoch.0 == i16::MAX || defect::is_on(Defect::LateMarkerTaken);
    if epoch < state.epoch || (above && epoch == state.epoch && !may_be_the_same) {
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
