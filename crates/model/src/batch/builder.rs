//! Building batches: coordinators' records, recompression, the command line.

use bytes::BytesMut;

use super::header::{Attributes, HEADER_BYTES, ProducerStamp};
use super::{BatchError, CheckedBatch, NewHeader, RawBatch};
use crate::Timestamp;
use crate::compression::{Compression, CompressionError, Level};

/// The header fields and compression of a new batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchOptions {
    /// Codec of the records.
    pub compression: Compression,
    /// The compression level.
    pub level: Level,
    /// The idempotent producer, if any.
    pub producer: Option<ProducerStamp>,
    /// Part of a transaction.
    pub transactional: bool,
    /// Holds transaction markers.
    pub control: bool,
}

/// One record to add.
#[derive(Clone, Copy, Debug)]
pub struct NewRecord<'a> {
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// Headers in order; names may repeat.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// Why a batch cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The codec failed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// The options are inconsistent, such as a transaction without a producer.
    #[error(transparent)]
    Options(#[from] BatchError),
}

/// Collects records into one batch.
#[derive(Debug)]
pub struct BatchBuilder {
    options: BatchOptions,
    records: BytesMut,
    base_timestamp: Timestamp,
    max_timestamp: Timestamp,
    count: i32,
}

impl BatchBuilder {
    /// An empty batch.
    #[must_use]
    pub fn new(options: BatchOptions) -> Self {
        Self {
            options,
            records: BytesMut::new(),
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
            count: 0,
        }
    }

    /// Appends a record.
    pub fn push(&mut self, record: &NewRecord<'_>) {
        if self.count == 0 {
            self.base_timestamp = record.timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        record.encode(&mut self.records, self.base_timestamp, self.count.into());
        self.count += 1;
    }

    /// Records so far.
    #[must_use]
    pub fn count(&self) -> i32 {
        self.count
    }

    /// Bytes of records so far, before compression.
    #[must_use]
    pub fn uncompressed_bytes(&self) -> usize {
        self.records.len()
    }

    /// Finishes the batch, with base offset 0 and no leader epoch.
    ///
    /// # Errors
    /// The codec failed, or the batch fails the validation that brokers apply to produced batches.
    ///
    /// # Panics
    /// If no record was added.
    pub fn finish(self) -> Result<CheckedBatch, BuildError> {
        assert!(self.count > 0, "a batch has at least one record");
        let last_delta = self.count - 1;
        let bytes = self.encode(last_delta)?;
        // Validation rejects control batches, which clients may not send, so they skip it.
        Ok(if self.options.control {
            CheckedBatch::trusted(bytes)
        } else {
            RawBatch(bytes).check()?
        })
    }

    fn encode(&self, last_delta: i32) -> Result<BytesMut, CompressionError> {
        let options = &self.options;
        let payload = options.compression.compress(&self.records, options.level)?;

        let mut attributes = Attributes::default().with_compression(options.compression);
        if options.transactional {
            attributes = attributes.with_transactional();
        }
        if options.control {
            attributes = attributes.with_control();
        }

        let mut out = BytesMut::with_capacity(HEADER_BYTES + payload.len());
        out.resize(HEADER_BYTES, 0);
        out.extend_from_slice(&payload);
        let header = NewHeader {
            base_offset: 0,
            attributes,
            last_offset_delta: last_delta,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer: options.producer,
            record_count: self.count,
        };
        header.write_to(&mut out);
        Ok(out)
    }
}
