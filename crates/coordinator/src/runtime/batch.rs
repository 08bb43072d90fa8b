//! Records of coordinators as batches of their topics.

use bytes::Bytes;
use thalweg_model::Timestamp;
use thalweg_model::batch::{
    self, BatchBuilder, BatchOptions, CheckedBatch, NewRecord, ProducerStamp, StoredBatch,
};
use thalweg_wire::codec::EncodeError;
use thalweg_wire::record::RecordError;

use crate::transaction::{Ending, Identity};

/// Why something in a batch was passed over.
#[derive(Debug, thiserror::Error)]
pub enum BatchError {
    /// The batch itself.
    #[error("a batch of a coordinator is damaged: {0}")]
    Batch(#[from] batch::RecordError),
    /// A record is not what its key says.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// The batch of records that are committed together, as keys and values; as part of a producer's transaction, if one is
/// given. Kafka's coordinators begin each of those with sequence 0, too.
///
/// # Panics
/// Never: a batch that is not compressed can be built.
pub(crate) fn build(
    records: impl Iterator<Item = Result<(Bytes, Option<Bytes>), EncodeError>>,
    producer: Option<Identity>,
    at: Timestamp,
) -> Result<CheckedBatch, EncodeError> {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer: producer.map(|producer| ProducerStamp {
            id: producer.producer,
            epoch: producer.epoch,
            base_sequence: 0,
        }),
        transactional: producer.is_some(),
        ..BatchOptions::default()
    });
    for record in records {
        let (key, value) = record?;
        builder.push(&NewRecord {
            timestamp: at,
            key: Some(&key),
            value: value.as_deref(),
            headers: &[],
        });
    }
    Ok(builder
        .finish()
        .expect("a batch that is not compressed can be built"))
}

/// How the transaction ended whose marker a control batch holds; none if it holds something else, or nothing any more.
pub(crate) fn ending_of(batch: &StoredBatch) -> Result<Option<Ending>, BatchError> {
    let unpacked = batch.unpack()?;
    let Some(record) = unpacked.records().next() else {
        return Ok(None);
    };
    // Version and kind, 16 bits each.
    Ok(match record?.key {
        Some([_, _, 0, 0, ..]) => Some(Ending::Abort),
        Some([_, _, 0, 1, ..]) => Some(Ending::Commit),
        Some(_) | None => None,
    })
}

/// Hands on the records of a batch that `decode` knows, and what is passed over because it is damaged.
pub(crate) fn each_record<R>(
    batch: &StoredBatch,
    decode: impl Fn(Option<&[u8]>, Option<&[u8]>) -> Result<Option<R>, RecordError>,
    mut take: impl FnMut(Result<&R, BatchError>),
) {
    if batch.header().attributes.is_control() {
        return;
    }
    let unpacked = match batch.unpack() {
        Ok(unpacked) => unpacked,
        Err(error) => return take(Err(error.into())),
    };
    for record in unpacked.records() {
        let record = match record {
            Ok(record) => record,
            // Where the next one begins is not known then.
            Err(error) => return take(Err(error.into())),
        };
        match decode(record.key, record.value) {
            Ok(Some(record)) => take(Ok(&record)),
            Ok(None) => {}
            Err(error) => take(Err(error.into())),
        }
    }
}
