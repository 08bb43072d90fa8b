//! Converts record batches between Fluvio's format and Kafka's.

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
use thalweg_wire::fetch::AbortedFilter;
use thalweg_wire::fluvio::ErrorCode;
use thalweg_wire::fluvio::batch::{
    BatchWriter, ClientBatch, ClientBatchError, ClientRecords, ReadRecord,
};

/// The limit of a batch after decompression. Fluvio's producers usually send 16 KB, and at most 1
/// MB.
const UNCOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The result of a chain that has to run again, when the schema registry is available.
pub(super) const AWAITING_SCHEMA: ErrorCode = ErrorCode::RequestTimedOut { timeout_ms: 0 };

/// Why produced records are invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum SentRecordsError {
    #[error(transparent)]
    Batch(#[from] ClientBatchError),
    #[error("unknown compression codec {0}")]
    Codec(i16),
    #[error(transparent)]
    Compression(#[from] CompressionError),
    #[error("the compressed records cannot be read: {0}")]
    Snappy(#[from] io::Error),
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Whether the batches are compressed, which makes converting them slow.
pub(super) fn is_compressed(sent: &Bytes) -> bool {
    let first = ClientBatch::split_first(&mut sent.clone());
    first.is_ok_and(|batch| batch.codec != 0)
}

/// Converts the produced batches of a partition to one Kafka batch, with the codec of the first.
/// Returns `None` if they have no records.
pub(super) fn to_kafka(mut sent: Bytes) -> Result<Option<Bytes>, SentRecordsError> {
    let mut builder: Option<BatchBuilder> = None;
    while !sent.is_empty() {
        let batch = ClientBatch::split_first(&mut sent)?;
        let codec = Compression::from_id(batch.codec);
        let codec = codec.ok_or(SentRecordsError::Codec(batch.codec))?;
        let uncompressed = uncompressed(codec, &batch.records)?;
        let builder = builder.get_or_insert_with(|| {
            BatchBuilder::new(BatchOptions {
                compression: codec,
                ..BatchOptions::default()
            })
        });
        for record in ClientRecords::new(&uncompressed, batch.base_timestamp)? {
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

/// Decompresses records. Fluvio frames Snappy differently from Kafka, and the other codecs agree.
fn uncompressed(codec: Compression, records: &Bytes) -> Result<Bytes, SentRecordsError> {
    match codec {
        Compression::None => Ok(records.clone()),
        Compression::Snappy => {
            let most = u64::try_from(UNCOMPRESSED_BYTES_MAX).unwrap_or(u64::MAX);
            let mut uncompressed = Vec::new();
            let mut reader = FrameDecoder::new(&records[..]).take(most + 1);
            reader.read_to_end(&mut uncompressed)?;
            if uncompressed.len() > UNCOMPRESSED_BYTES_MAX {
                let limit = UNCOMPRESSED_BYTES_MAX;
                return Err(CompressionError::TooLarge { codec, limit }.into());
            }
            Ok(uncompressed.into())
        }
        Compression::Gzip | Compression::Lz4 | Compression::Zstd => {
            Ok(codec.decompress(records, UNCOMPRESSED_BYTES_MAX)?.into())
        }
    }
}

/// Why stored records cannot be converted.
#[derive(Debug, thiserror::Error)]
pub(super) enum StoredRecordsError {
    #[error(transparent)]
    Batch(#[from] StoredBatchError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Stored records as a Fluvio client reads them.
#[derive(Debug)]
pub(super) struct Converted {
    /// Batches in Fluvio's format.
    pub(super) records: Bytes,
    /// The offset at which the stream continues.
    pub(super) next: i64,
    /// The error that ends the stream, if any.
    pub(super) error: ErrorCode,
}

/// Converts the committed records from an offset on, and applies a chain. The batches also cover
/// the offsets of markers and of aborted, compacted and filtered records, because clients count
/// offsets.
pub(super) fn to_fluvio(
    mut stored: Bytes,
    mut aborted: AbortedFilter,
    from: i64,
    mut chain: Option<&mut Session>,
) -> Result<Converted, StoredRecordsError> {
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
                error = apply_chain(chain, &mut items);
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
    Ok(Converted {
        next: writer.next_offset(),
        records: writer.finish(),
        error,
    })
}

/// Replaces the records with the chain's output, up to the first record at which it fails.
fn apply_chain(chain: &mut Session, items: &mut Vec<Item<'_>>) -> ErrorCode {
    if items.is_empty() {
        return ErrorCode::None;
    }
    let before = items.clone();
    let done = match chain.run(std::mem::take(items), OnRefusal::LeaveOut) {
        Ok(done) => done,
        Err(fault) if fault.awaits_schema() => return AWAITING_SCHEMA,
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

/// Applies a chain to a produced batch. The flag says whether each record has kept its index.
/// Returns `None` if all records are filtered out.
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
    let error = apply_chain(chain, &mut items);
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

/// Encodes a batch as a Kafka producer would, unless it is empty.
fn finished(builder: BatchBuilder) -> Result<Option<Bytes>, BuildError> {
    if builder.count() == 0 {
        return Ok(None);
    }
    let batch = builder.finish()?.assign(Offset::ZERO, LeaderEpoch::ZERO);
    Ok(Some(batch.bytes().clone()))
}
