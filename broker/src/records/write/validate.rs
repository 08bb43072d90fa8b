//! Validates a batch against its topic's rules, beyond the checksum. Readers cannot rely on these
//! checks, because `record.validation` may skip them.

use bytes::BytesMut;
use thalweg_model::batch::{
    BatchSummary, CheckedBatch, RawBatch, RecompressError, RecordShape, TimestampType,
};
use thalweg_model::compression::Compression;
use thalweg_model::{ErrorCode, Timestamp};

use super::header_validation::{is_header_sufficient, max_timestamp_from_header};
use super::rejection::Rejection;
use super::summary::passes;
use crate::cluster::TopicRules;
use crate::errors;

/// The request's properties that apply to all its batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) version: i16,
    pub(crate) transactional: bool,
    pub(crate) now: Timestamp,
}

/// A batch that may be appended.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) batch: CheckedBatch,
    pub(crate) log_append_time: Option<Timestamp>,
}

impl Accepted {
    /// Renews the log append time after a wait, in which later batches may have been appended.
    pub(super) fn appended_at(mut self, now: Timestamp) -> Self {
        if self.log_append_time.is_some_and(|stamped| stamped != now) {
            self.batch.stamp_log_append_time(now);
            self.log_append_time = Some(now);
        }
        self
    }
}

/// Checks a batch by its topic's rules and brings it into the form that the topic stores. A summary
/// saves work, and never changes the result.
pub(crate) fn batch(
    records: Option<BytesMut>,
    summary: Option<&BatchSummary>,
    rules: &TopicRules,
    request: Request,
) -> Result<Accepted, Rejection> {
    let raw = RawBatch(records.unwrap_or_default());
    let mut batch = raw
        .check_with(summary)
        .map_err(|error| Rejection::text(errors::batch(&error), error.to_string()))?;

    // The limit applies to the batch as sent, even if recompression would shrink it.
    if batch.len() > rules.max_message_bytes {
        return Err(too_large(batch.len(), rules));
    }

    let attributes = batch.header().attributes;
    if attributes.is_transactional() && !request.transactional {
        let error = ErrorCode::TransactionalIdAuthorizationFailed;
        return Err(Rejection::code(error));
    }
    if batch.header().base_offset != 0 {
        let text = format!(
            "the base offset of a produced batch must be 0, not {}",
            batch.header().base_offset
        );
        return Err(Rejection::text(ErrorCode::InvalidRecord, text));
    }
    if rules.log_append_time && attributes.timestamp_type() == TimestampType::LogAppendTime {
        let text = "a producer must not set the timestamp type LogAppendTime".to_owned();
        return Err(Rejection {
            records: vec![(0, Some(text.clone()))],
            ..Rejection::text(ErrorCode::InvalidTimestamp, text)
        });
    }
    if batch.compression() == Compression::Zstd && request.version < 7 {
        let text = "Produce requests with version below 7 are not allowed to use zstd".to_owned();
        return Err(Rejection::text(ErrorCode::UnsupportedCompressionType, text));
    }
    if let Some(reason) = batch.compression().client_incompatibility(batch.payload()) {
        return Err(Rejection::text(ErrorCode::InvalidRecord, reason.to_owned()));
    }

    if is_header_sufficient(&batch, rules) {
        batch.stamp_create_time(max_timestamp_from_header(&batch, rules, request.now)?);
    } else {
        let summary = summary.and_then(BatchSummary::records);
        let (newest, uncompressed_bytes) = match summary.filter(|it| passes(it, rules, request.now))
        {
            Some(records) => (records.max_timestamp(), records.plain_bytes),
            None => check_records(&batch, rules, request.now)?,
        };
        batch.stamp_create_time(newest);
        if let Some(target) = rules.compression
            && target != batch.compression()
        {
            batch = recompress(&batch, rules, target, uncompressed_bytes)?;
        }
    }

    if batch.len() > rules.segment_bytes {
        let text = format!(
            "The record batch has {} bytes, which does not fit into a segment: segment.bytes is {}.",
            batch.len(),
            rules.segment_bytes
        );
        return Err(Rejection::text(ErrorCode::RecordListTooLarge, text));
    }

    let log_append_time = rules.log_append_time.then_some(request.now);
    if let Some(now) = log_append_time {
        batch.stamp_log_append_time(now);
    }
    Ok(Accepted {
        batch,
        log_append_time,
    })
}

fn too_large(bytes: usize, rules: &TopicRules) -> Rejection {
    let text = format!(
        "The record batch size in the append is {bytes} bytes, which exceeds the maximum configured value of {}.",
        rules.max_message_bytes
    );
    Rejection::text(ErrorCode::MessageTooLarge, text)
}

/// The validation errors of individual records.
#[derive(Default)]
struct Faults {
    error: Option<ErrorCode>,
    records: Vec<(i32, Option<String>)>,
}

impl Faults {
    fn add(&mut self, error: ErrorCode, shape: &RecordShape, text: String) {
        self.error.get_or_insert(error);
        // A batch of a million bad records is as bad as one of a thousand.
        if self.records.len() < 1_000 {
            self.records
                .push((i32::try_from(shape.index).unwrap_or(i32::MAX), Some(text)));
        }
    }
}

/// Validates every record, and returns the maximum timestamp and the uncompressed size.
fn check_records(
    batch: &CheckedBatch,
    rules: &TopicRules,
    now: Timestamp,
) -> Result<(Timestamp, u64), Rejection> {
    let base = batch.header().base_timestamp.0;
    let mut faults = Faults::default();
    let mut newest = Timestamp::NONE;
    let visit = |shape: RecordShape| {
        if i64::from(shape.offset_delta) != i64::from(shape.index) {
            let text = format!("offset delta {} is out of order", shape.offset_delta);
            faults.add(ErrorCode::InvalidRecord, &shape, text);
        }
        if rules.compacted && !shape.has_key {
            let text = "Compacted topic cannot accept message without key".to_owned();
            faults.add(ErrorCode::InvalidRecord, &shape, text);
        }
        let timestamp = base.saturating_add(shape.timestamp_delta);
        newest = newest.max(Timestamp(timestamp));
        if !rules.log_append_time && !rules.is_valid_timestamp(timestamp, now) {
            let text = format!("Timestamp {timestamp} of message is out of range");
            faults.add(ErrorCode::InvalidTimestamp, &shape, text);
        }
    };

    let uncompressed_bytes = batch
        .walk(rules.max_uncompressed_record_bytes, visit)
        .map_err(|error| Rejection::text(ErrorCode::InvalidRecord, error.to_string()))?;
    match faults.error {
        None => Ok((newest, uncompressed_bytes)),
        Some(error) => {
            let text = "One or more records have been rejected".to_owned();
            Err(Rejection {
                error,
                text: Some(text),
                records: faults.records,
            })
        }
    }
}

/// Writes the records anew with the topic's codec.
fn recompress(
    batch: &CheckedBatch,
    rules: &TopicRules,
    target: Compression,
    uncompressed_bytes: u64,
) -> Result<CheckedBatch, Rejection> {
    let codec = (target, rules.compression_level);
    batch
        .recompressed(codec, uncompressed_bytes, rules.max_message_bytes)
        .map_err(|error| match error {
            RecompressError::TooLarge { .. } => Rejection::text(
                ErrorCode::MessageTooLarge,
                format!(
                    "In the topic's compression.type, {}: {error}",
                    target.name()
                ),
            ),
            RecompressError::Codec(_) => {
                Rejection::text(ErrorCode::InvalidRecord, error.to_string())
            }
        })
}
