//! Validates the header and checksum of a produced batch.

use std::ops::ControlFlow;

use bytes::BytesMut;

use super::header::{ATTRIBUTES_AT, CRC_AT, HEADER_BYTES, MAX_TIMESTAMP_AT, checksum};
use super::walk::walk_payload;
use super::{Attributes, BatchHeader, BatchSummary, RecordShape, StoredBatch, WalkError};
use crate::compression::Compression;
use crate::limits::UNDECLARED_UNCOMPRESSED_BYTES_MAX;
use crate::{LeaderEpoch, Offset, Timestamp};

/// An unvalidated batch from a client. It is uniquely owned, so that offsets can be patched in
/// place.
#[derive(Debug)]
pub struct RawBatch(pub BytesMut);

/// Why the bytes are not exactly one valid record batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// No batch at all.
    #[error("the records field holds no batch")]
    Empty,
    /// Fewer bytes than a header, or a length field below a header's size or above what was sent.
    #[error("a batch of {declared} bytes was declared and {actual} bytes were sent")]
    Truncated {
        /// The declared length, including its prefix; 0 if there is no header.
        declared: usize,
        /// The number of bytes received.
        actual: usize,
    },
    /// Bytes after the first batch: a Produce request carries exactly one for each partition.
    #[error("{0} bytes follow the one batch that is allowed")]
    MoreThanOne(usize),
    /// A format other than 2.
    #[error("record format {0} is not supported, only 2 is")]
    Magic(i8),
    /// The checksum differs.
    #[error("the batch's CRC-32C is {stored:#010x}, its bytes have {computed:#010x}")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// The record count is below one or does not match the offset range.
    #[error("the batch declares {count} records and a last offset delta of {last_delta}")]
    Count {
        /// Declared records.
        count: i32,
        /// Declared last offset delta.
        last_delta: i32,
    },
    /// The attributes name no codec.
    #[error("compression codec {0} does not exist")]
    Codec(i16),
    /// A client sent a control batch.
    #[error("clients may not write control batches")]
    Control,
    /// A producer id without an epoch or sequence, or a transactional batch without a producer id.
    #[error("producer id {id}, epoch {epoch} and sequence {sequence} do not belong together")]
    Producer {
        /// Producer id.
        id: i64,
        /// Producer epoch.
        epoch: i16,
        /// Base sequence.
        sequence: i32,
    },
}

/// A batch with a valid length, checksum, format and count. Its records have not been validated.
#[derive(Debug)]
pub struct CheckedBatch {
    header: BatchHeader,
    compression: Compression,
    bytes: BytesMut,
}

impl RawBatch {
    /// Estimates the uncompressed size of a compressed batch from the codec's framing. This is
    /// cheap, but the client may have falsified it.
    #[must_use]
    pub fn uncompressed_size_hint(bytes: &[u8]) -> u64 {
        let Some((head, payload)) = bytes.split_at_checked(HEADER_BYTES) else {
            return 0;
        };
        let codec = Compression::from_id(i16::from(head[ATTRIBUTES_AT + 1] & 0x07));
        codec.map_or(0, |codec| codec.uncompressed_size_hint(payload))
    }

    /// Validates the header and the checksum.
    ///
    /// # Errors
    /// The first failed check, in Kafka's order.
    pub fn check(self) -> Result<CheckedBatch, BatchError> {
        self.check_with(None)
    }

    /// As [`Self::check`], with the checksum from a summary of these same bytes.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_with(self, summary: Option<&BatchSummary>) -> Result<CheckedBatch, BatchError> {
        let bytes = self.0;
        let computed = |bytes: &[u8]| summary.map_or_else(|| checksum(bytes), |it| it.checksum);
        let (header, compression) = validate_header(&bytes, computed)?;
        Ok(CheckedBatch {
            header,
            compression,
            bytes,
        })
    }
}

pub(super) fn validate_header(
    bytes: &[u8],
    checksum: impl FnOnce(&[u8]) -> u32,
) -> Result<(BatchHeader, Compression), BatchError> {
    let Some(header) = BatchHeader::decode(bytes) else {
        let actual = bytes.len();
        return Err(if actual == 0 {
            BatchError::Empty
        } else {
            BatchError::Truncated {
                declared: 0,
                actual,
            }
        });
    };
    if header.magic != 2 {
        return Err(BatchError::Magic(header.magic));
    }

    let (declared, actual) = (header.batch_bytes, bytes.len());
    if declared > actual {
        return Err(BatchError::Truncated { declared, actual });
    }
    if declared < actual {
        return Err(BatchError::MoreThanOne(actual - declared));
    }

    let computed = checksum(bytes);
    if computed != header.crc {
        return Err(BatchError::Crc {
            stored: header.crc,
            computed,
        });
    }

    let (count, last_delta) = (header.record_count, header.last_offset_delta);
    if count < 1 || last_delta < 0 || last_delta != count - 1 {
        return Err(BatchError::Count { count, last_delta });
    }
    let Some(compression) = header.attributes.compression() else {
        return Err(BatchError::Codec(header.attributes.0 & 0x07));
    };
    if header.attributes.is_control() {
        return Err(BatchError::Control);
    }

    check_producer(&header)?;
    Ok((header, compression))
}

/// Walks `count` records and returns their uncompressed size.
pub(super) fn walk_batch(
    codec: Compression,
    payload: &[u8],
    count: u32,
    record_bytes_max: u64,
    visit: impl FnMut(RecordShape) -> ControlFlow<()>,
) -> Result<u64, WalkError> {
    // The declared size decided which thread reads the data, so it must not be exceeded.
    let uncompressed_bytes_max = codec
        .uncompressed_size_hint(payload)
        .max(UNDECLARED_UNCOMPRESSED_BYTES_MAX);
    walk_payload(
        codec,
        payload,
        count,
        record_bytes_max,
        uncompressed_bytes_max,
        visit,
    )
}

fn check_producer(header: &BatchHeader) -> Result<(), BatchError> {
    let (id, epoch, sequence) = (
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
    );
    let consistent = if id >= 0 {
        epoch >= 0 && sequence >= 0
    } else {
        !header.attributes.is_transactional()
    };

    if consistent {
        Ok(())
    } else {
        Err(BatchError::Producer {
            id,
            epoch,
            sequence,
        })
    }
}

impl CheckedBatch {
    /// A batch that this process built itself.
    pub(super) fn trusted(bytes: BytesMut) -> Self {
        let header = BatchHeader::decode(&bytes).expect("a built batch has a header");
        let compression = header
            .attributes
            .compression()
            .expect("a built batch names a codec");
        Self {
            header,
            compression,
            bytes,
        }
    }

    /// The header as the client sent it.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The codec of the records.
    #[must_use]
    pub fn compression(&self) -> Compression {
        self.compression
    }

    /// Size of the whole batch.
    #[must_use]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Always false: a checked batch has at least one record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        false
    }

    /// The bytes after the header: records, compressed if a codec is set.
    #[must_use]
    pub fn payload(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..]
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The number of records, which equals the number of offsets used.
    ///
    /// # Panics
    /// Never: the count was checked.
    #[must_use]
    pub fn record_count(&self) -> u32 {
        u32::try_from(self.header.record_count).expect("a checked count is positive")
    }

    /// Calls `visit` for each record without keeping any, and returns their total uncompressed
    /// size. In a compressed batch, each record is limited to `record_bytes_max`.
    ///
    /// # Errors
    /// The compressed data is corrupt or expands beyond its limit, or a record is malformed or too
    /// large.
    pub fn walk(
        &self,
        record_bytes_max: u64,
        mut visit: impl FnMut(RecordShape),
    ) -> Result<u64, WalkError> {
        walk_batch(
            self.compression,
            self.payload(),
            self.record_count(),
            record_bytes_max,
            |shape| {
                visit(shape);
                ControlFlow::Continue(())
            },
        )
    }

    /// Copies the bytes, so that they do not pin the whole receive buffer.
    pub fn detach(&mut self) {
        self.bytes = BytesMut::from(&self.bytes[..]);
    }

    /// Stamps all records with the broker's time, for topics with `LogAppendTime`. The checksum
    /// covers the timestamp, so it is recomputed.
    pub fn stamp_log_append_time(&mut self, now: Timestamp) {
        let attributes = self.header.attributes.with_log_append_time();
        self.stamp(attributes, now);
    }

    /// Sets the timestamp type to `CreateTime` with the given maximum timestamp, unless the header
    /// already matches.
    pub fn stamp_create_time(&mut self, max_timestamp: Timestamp) {
        let attributes = self.header.attributes.with_create_time();
        if (attributes, max_timestamp) != (self.header.attributes, self.header.max_timestamp) {
            self.stamp(attributes, max_timestamp);
        }
    }

    fn stamp(&mut self, attributes: Attributes, max_timestamp: Timestamp) {
        self.header.attributes = attributes;
        self.header.max_timestamp = max_timestamp;
        self.put(ATTRIBUTES_AT, &self.header.attributes.0.to_be_bytes());
        self.put(MAX_TIMESTAMP_AT, &max_timestamp.0.to_be_bytes());
        self.header.crc = checksum(&self.bytes);
        self.put(CRC_AT, &self.header.crc.to_be_bytes());
    }

    /// Sets the base offset and leader epoch. The checksum covers neither.
    #[must_use]
    pub fn assign(mut self, base: Offset, epoch: LeaderEpoch) -> StoredBatch {
        self.header.base_offset = base.value();
        self.header.leader_epoch = epoch.value();
        self.put(0, &base.value().to_be_bytes());
        self.put(super::header::EPOCH_AT, &epoch.value().to_be_bytes());
        StoredBatch::new(self.header, self.bytes.freeze())
    }

    fn put(&mut self, at: usize, field: &[u8]) {
        self.bytes[at..at + field.len()].copy_from_slice(field);
    }
}
