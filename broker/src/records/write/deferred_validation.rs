//! Validates the batches that can take long: the topic may have another codec, a few kilobytes may
//! decompress to hundreds of megabytes, and schemas may have to be looked up.
//!
//! The shard thread serves all clients, so such batches are first validated on another thread.
//! Their request is then handled like any other. Later requests of the same connection wait until
//! its order is fixed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use thalweg_metadata::config::RecordValidation;
use thalweg_model::ErrorCode;
use thalweg_model::batch::{BatchHeader, BatchSummary, RawBatch};
use thalweg_wire::produce::TopicRef;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::rejection::Rejection;
use super::validate::{self, Accepted};
use super::{WriteRequest, Writer, schemas, transaction};
use crate::cluster::{TopicRoute, TopicRules};
use crate::limits::{INLINE_VALIDATION_BYTES_MAX, LARGE_BATCH_BYTES};
use crate::task::pause;

/// The usual block size of zstd, which is larger than that of the other codecs.
const CODEC_BLOCK_BYTES: u64 = 128 << 10;

/// A compression ratio that few small batches exceed.
const USUAL_RATIO_MAX: u64 = 16;

/// Checking uncompressed records is at least this much faster than decompressing them.
const PARSING_SPEEDUP: u64 = 4;

/// Validation results, by the indexes of topic and partition in the request.
pub(super) type Validated = BTreeMap<(usize, usize), Result<Accepted, Rejection>>;

/// Where a batch is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effort {
    /// On the shard thread.
    Small,
    /// On another thread.
    Large,
    /// On another thread and alone, because it may need a large decompression window.
    Huge,
}

/// A batch that was taken out of its request.
#[derive(Debug)]
pub(super) struct DeferredBatch {
    indexes: (usize, usize),
    partition: (TopicRef, i32),
    records: Option<BytesMut>,
    summary: Option<BatchSummary>,
    effort: Effort,
    route: Rc<TopicRoute>,
    request: validate::Request,
}

/// Rates a batch. `inline_bytes` counts the work on the request's batches so far.
fn effort(
    records: &[u8],
    is_summarized: bool,
    rules: &TopicRules,
    inline_bytes: &mut u64,
) -> Effort {
    let is_recompressed = rules.compression.is_some_and(|target| {
        BatchHeader::decode(records)
            .is_some_and(|header| header.attributes.compression() != Some(target))
    });
    if records.len() > rules.max_message_bytes || is_summarized && !is_recompressed {
        return Effort::Small;
    }

    let decompresses =
        is_recompressed || rules.compacted || rules.validation == RecordValidation::Full;
    let uncompressed = if decompresses {
        RawBatch::uncompressed_size_hint(records)
    } else {
        0
    };
    // The hint counts whole blocks, which is far too much for a small batch.
    let bytes = records.len() as u64;
    let likely = if uncompressed <= CODEC_BLOCK_BYTES {
        uncompressed.min(bytes * USUAL_RATIO_MAX)
    } else {
        uncompressed
    };
    *inline_bytes += likely.max(bytes / PARSING_SPEEDUP);
    if uncompressed >= LARGE_BATCH_BYTES {
        Effort::Huge
    } else if is_recompressed || *inline_bytes > INLINE_VALIDATION_BYTES_MAX {
        Effort::Large
    } else {
        Effort::Small
    }
}

/// Removes from a request the batches whose validation may have to wait.
pub(super) fn extract(writer: &Writer, request: &mut WriteRequest) -> Vec<DeferredBatch> {
    let (mut deferred, mut inline_bytes) = (Vec::new(), 0);
    let transactional = request.produce.transactional_id.is_some();
    for (at, topic) in request.produce.topics.iter_mut().enumerate() {
        let route = writer.route(&topic.topic);
        let Some(route) = route.filter(|_| request.forbidden.binary_search(&at).is_err()) else {
            continue;
        };
        let rules = &route.rules;
        for (partition_at, partition) in topic.partitions.iter_mut().enumerate() {
            let records = partition.records.as_deref().unwrap_or_default();
            let is_summarized = request.summaries.contains_key(&(at, partition_at));
            let effort = effort(records, is_summarized, rules, &mut inline_bytes);
            // A batch for a partition that is not here stays in the request, and is refused for
            // that.
            if (effort > Effort::Small || rules.has_schemas())
                && route.group(partition.index).is_some()
            {
                deferred.push(DeferredBatch {
                    indexes: (at, partition_at),
                    partition: (topic.topic.clone(), partition.index),
                    records: partition.records.take(),
                    summary: request.summaries.remove(&(at, partition_at)),
                    effort,
                    route: Rc::clone(&route),
                    request: validate::Request {
                        version: request.version,
                        transactional,
                        now: writer.clock.now().wall,
                    },
                });
            }
        }
    }

    deferred
}

/// Applies the topics' rules to the batches of a request, in one job.
async fn apply_rules(
    writer: &Writer,
    deferred: &mut [DeferredBatch],
) -> (Vec<Result<Accepted, Rejection>>, Duration) {
    let checks = deferred.iter_mut().map(|batch| {
        let (records, summary) = (batch.records.take(), batch.summary.take());
        let (rules, request) = (batch.route.rules.clone(), batch.request);
        move || validate::batch(records, summary.as_ref(), &rules, request)
    });
    let checks: Vec<_> = checks.collect();
    let job = move || {
        let start = Instant::now();
        let results = checks.into_iter().map(|check| check()).collect();
        (results, start.elapsed())
    };

    let _limit = match deferred.iter().map(|batch| batch.effort).max() {
        None | Some(Effort::Small) => return job(),
        Some(Effort::Large) => (Some(writer.validation_jobs.acquire().await), None),
        Some(Effort::Huge) => (None, Some(writer.large_batch_lock.lock().await)),
    };
    spawn_blocking(job).await.unwrap_or_else(|error| {
        tracing::error!(%error, "the validation of a batch failed unexpectedly");
        let failed = |_| Err(Rejection::code(ErrorCode::InvalidRecord));
        (deferred.iter().map(failed).collect(), Duration::ZERO)
    })
}

/// Validates the batches. Also returns the time that the work took, without any waiting.
pub(super) async fn validate_all(
    writer: &Writer,
    mut deferred: Vec<DeferredBatch>,
) -> (Validated, Duration) {
    let mut validated = Validated::new();
    // Once the registry is found unavailable, the request's other batches do not wait for it again.
    let mut outage: Option<Option<String>> = None;
    let (results, spent) = apply_rules(writer, &mut deferred).await;
    for (batch, mut result) in deferred.into_iter().zip(results) {
        let (topic, index) = batch.partition;
        if batch.route.rules.has_schemas()
            && let Ok(accepted) = result
        {
            pause().await;
            let producer = accepted.batch.header().producer();
            result = match outage.clone() {
                Some(text) => Err(Rejection {
                    text,
                    ..Rejection::code(ErrorCode::NotEnoughReplicas)
                }),
                None => Box::pin(schemas::check(writer, &batch.route, accepted)).await,
            };
            if let Some(rejection) = result
                .as_ref()
                .err()
                .filter(|it| transaction::is_retriable(it))
            {
                outage = Some(rejection.text.clone());
                writer.note_refusal(producer, &topic, index);
            }
        }
        validated.insert(batch.indexes, result);
    }
    (validated, spent)
}
