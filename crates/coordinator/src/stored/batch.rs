//! Records as the batches that `__consumer_offsets` holds.

use thalweg_model::Timestamp;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_wire::codec::EncodeError;

use super::Record;
use crate::runtime::{self, BatchError};
use crate::transaction::Identity;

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
        producer: Identity,
        at: Timestamp,
    ) -> Result<CheckedBatch, EncodeError> {
        runtime::build(records.iter().map(Self::encode), Some(producer), at)
    }

    /// Hands on the records of a batch, but for markers, those of groups of other kinds, and what is passed over because it
    /// is damaged.
    pub fn each_in_batch(batch: &StoredBatch, take: impl FnMut(Result<&Self, BatchError>)) {
        runtime::each_record(batch, Self::decode, take);
    }
}
