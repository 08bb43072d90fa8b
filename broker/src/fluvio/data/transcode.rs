//! Batches from one protocol's form to the other's.

use std::io::{self, Read};

use bytes::Bytes;
use snap::read::FrameDecoder;
use thalweg_model::batch::{
    BatchBuilder, BatchOptions, BuildError, NewRecord, RecordError, StoredBatch, StoredBatchError,
};
use thalweg_model::compression::{Compression, CompressionError};
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_smartmodule_host::{Item, OnRefusal, Session};
use thalweg_wire::Str;
use thalweg_wire::fetch::Aborted;
use thalweg_wire::fluvio::ErrorCode;
use thalweg_wire::fluvio::batch::{BatchWriter, ReadRecord, SentBatch, SentError, SentRecords};

/// Most bytes that a compressed batch of a client may have in plain form: Fluvio's producers send some 16 KB, and 1 MB at most
/// before compression.
const PLAIN_BYTES_MAX: usize = 64 << 20;

/// Why a client's records cannot be taken.
#[derive(Debug, thiserror::Error)]
pub(super) enum SentRecordsError {
    #[error(transparent)]
    Batch(#[from] SentError),
    #[error("unknown compression codec {0}")]
    Codec(i16),
    #[error(transparent)]
    Compression(#[from] CompressionError),
    #[error("the compressed records cannot be read: {0}")]
    Snappy(#[from] io::Error),
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Whether a client's batches are compressed: then it takes a while to read them.
pub(super) fn is_compressed(sent: &Bytes) -> bool {
    let first = SentBatch::split_first(&mut sent.clone());
    first.is_ok_and(|batch| batch.codec != 0)
}

/// All records that a client sent for a partition as one batch of Kafka's, in the codec of the first; none if there is no record.
pub(super) fn to_kafka(mut sent: Bytes) -> Result<Option<Bytes>, SentRecordsError> {
    let mut builder: Option<BatchBuilder> = None;
    while !sent.is_empty() {
        let batch = SentBatch::split_first(&mut sent)?;
        let codec = Compression::from_id(batch.codec);
        let codec = codec.ok_or(SentRecordsError::Codec(batch.codec))?;
        let plain = plain(codec, &batch.records)?;
        let builder = builder.get_or_insert_with(|| {
            BatchBuilder::new(BatchOptions {
                compression: codec,
                ..BatchOptions::default()
            })
        });
        for record in SentRecords::new(&plain, batch.base_timestamp)? {
            let record = record?;
            builder.push(&NewRecord {
                timestamp: record.timestamp,
                key: record.key,
                value: Some(record.value),
                headers: &[],
            });
        }
    }
    Ok(builder.map(finished).transpose()?.flatten())
}

/// Snappy's own frames are not those that Kafka puts around its blocks; the other codecs agree.
fn plain(codec: Compression, records: &Bytes) -> Result<Bytes, SentRecordsError> {
    match codec {
        Compression::None => Ok(records.clone()),
        Compression::Snappy => {
            let most = u64::try_from(PLAIN_BYTES_MAX).unwrap_or(u64::MAX);
            let mut plain = Vec::new();
            let mut reader = FrameDecoder::new(&records[..]).take(most + 1);
            reader.read_to_end(&mut plain)?;
            if plain.len() > PLAIN_BYTES_MAX {
                let limit = PLAIN_BYTES_MAX;
                return Err(CompressionError::TooLarge { codec, limit }.into());
            }
            Ok(plain.into())
        }
        Compression::Gzip | Compression::Lz4 | Compression::Zstd => {
            Ok(codec.decompress(records, PLAIN_BYTES_MAX)?.into())
        }
    }
}

/// Why stored records cannot be shown.
#[derive(Debug, thiserror::Error)]
pub(super) enum StoredRecordsError {
    #[error(transparent)]
    Batch(#[from] StoredBatchError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Stored records as a Fluvio client reads them.
#[derive(Debug)]
pub(super) struct Shown {
    /// Its batches.
    pub(super) records: Bytes,
    /// Where it goes on.
    pub(super) next: i64,
    /// Why it cannot go on.
    pub(super) error: ErrorCode,
}

/// Committed records from an offset on, as a chain leaves them. Markers and records of aborted transactions are left out, as is what
/// compaction took or the chain did not let pass; the batches cover their offsets all the same.
pub(super) fn to_fluvio(
    mut stored: Bytes,
    mut aborted: Aborted,
    from: i64,
    mut chain: Option<&mut Session>,
) -> Result<Shown, StoredRecordsError> {
    let mut writer = BatchWriter::new(from);
    let mut error = ErrorCode::None;
    while !stored.is_empty() && !error.is_error() {
        let batch = match StoredBatch::split_first(&mut stored) {
            Ok(batch) => batch,
            // A fetch may end in the middle of a batch.
            Err(StoredBatchError::Incomplete { .. }) if !writer.is_empty() => break,
            Err(error) => return Err(error.into()),
        };
        let header = *batch.header();
        if !aborted.includes(&batch) && !header.attributes.is_control() {
            let unpacked = batch.unpack()?;
            let mut items = Vec::new();
            for (index, record) in (0..).zip(unpacked.records()) {
                let record = record?;
                if record.offset.value() >= from {
                    items.push(Item::new(index, &record));
                }
            }
            if let Some(chain) = &mut chain {
                error = pass(chain, &mut items);
            }
            for item in &items {
                writer.push(&ReadRecord {
                    offset: item.offset,
                    timestamp: item.timestamp,
                    key: item.key.as_deref(),
                    value: item.value.as_deref().unwrap_or_default(),
                });
            }
        }
        if !error.is_error() {
            writer.cover(header.next_offset().value());
        }
    }
    Ok(Shown {
        next: writer.next_offset(),
        records: writer.finish(),
        error,
    })
}

/// Leaves of the records what a chain makes of them, up to the first at which it fails.
fn pass(chain: &mut Session, items: &mut Vec<Item<'_>>) -> ErrorCode {
    if items.is_empty() {
        return ErrorCode::None;
    }
    let before = items.clone();
    let done = match chain.run(std::mem::take(items), OnRefusal::LeaveOut) {
        Ok(done) => done,
        Err(fault) => return ErrorCode::SmartModuleChainInit(Str::from(fault.to_string())),
    };
    *items = done.items;
    let Some(refused) = done.refused.first() else {
        return ErrorCode::None;
    };
    items.retain(|item| item.offset < refused.offset);
    let record = before.iter().find(|item| item.offset == refused.offset);
    let copy = |field: &[u8]| Bytes::copy_from_slice(field);
    ErrorCode::SmartModuleRuntime {
        hint: Str::from(refused.to_string()),
        offset: refused.offset,
        key: record.and_then(|record| record.key.as_deref().map(copy)),
        value: record
            .and_then(|record| record.value.as_deref().map(copy))
            .unwrap_or_default(),
    }
}

/// What a chain makes of a batch that a client sent, and whether each record kept its place; none if nothing passes.
pub(super) fn through(
    batch: &Bytes,
    chain: &mut Session,
) -> Result<Option<(Bytes, bool)>, ErrorCode> {
    let stored = StoredBatch::split_first(&mut batch.clone()).map_err(ErrorCode::other)?;
    let unpacked = stored.unpack().map_err(ErrorCode::other)?;
    let records: Result<Vec<_>, _> = unpacked.records().collect();
    let records = records.map_err(ErrorCode::other)?;
    let mut items: Vec<_> = (0..)
        .zip(&records)
        .map(|(index, record)| Item::new(index, record))
        .collect();
    let error = pass(chain, &mut items);
    if error.is_error() {
        return Err(error);
    }
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: stored.header().attributes.compression().unwrap_or_default(),
        ..BatchOptions::default()
    });
    for item in &items {
        builder.push(&NewRecord {
            timestamp: item.timestamp,
            key: item.key.as_deref(),
            value: item.value.as_deref(),
            headers: &[],
        });
    }
    let is_whole =
        items.len() == records.len() && (0..).zip(&items).all(|(place, item)| item.index == place);
    let batch = finished(builder).map_err(ErrorCode::other)?;
    Ok(batch.map(|batch| (batch, is_whole)))
}

/// A batch as Kafka's producers send it; none without a record.
fn finished(builder: BatchBuilder) -> Result<Option<Bytes>, BuildError> {
    if builder.count() == 0 {
        return Ok(None);
    }
    let batch = builder.finish()?.assign(Offset::ZERO, LeaderEpoch::ZERO);
    Ok(Some(batch.bytes().clone()))
}
