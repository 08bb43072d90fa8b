//! Converts group records to and from the batches of `__consumer_offsets`.

use thalweg_model::Timestamp;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_wire::codec::EncodeError;

use super::Record;
use crate::runtime::{self, BatchError};
use crate::transaction::ProducerIdAndEpoch;

impl Record {
    /// The batch of records that are committed together.
    ///
    /// # Errors
    /// As [`Self::encode`].
    pub fn to_batch(records: &[Self], at: Timestamp) -> Result<CheckedBatch, EncodeError> {
        runtime::build(records.iter().map(Self::encode), None, at)
    }

    /// The batch of records that belong to a producer's transaction.
    ///
    /// # Errors
    /// As [`Self::encode`].
    pub fn to_transactional_batch(
        records: &[Self],
        producer: ProducerIdAndEpoch,
        at: Timestamp,
    ) -> Result<CheckedBatch, EncodeError> {
        runtime::build(records.iter().map(Self::encode), Some(producer), at)
    }

    /// Calls `visit` with each record of a batch, and with an error for corrupt data. Markers and
    /// unknown record types are skipped.
    pub fn for_each_in_batch(batch: &StoredBatch, visit: impl FnMut(Result<&Self, BatchError>)) {
        runtime::for_each_record(batch, Self::decode, visit);
    }
}
