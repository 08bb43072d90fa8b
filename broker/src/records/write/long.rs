//! Batches that take long to look at: some kilobytes may hold hundreds of megabytes of records, and schemas may have to be looked up.
//!
//! Everybody is served by the thread that looks at batches, so large ones are looked at by another one first. Their request is
//! then handled as any other; later ones of its connection wait until its records have their place.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::BytesMut;
use thalweg_metadata::config::RecordValidation;
use thalweg_model::ErrorCode;
use thalweg_model::batch::{BatchSummary, RawBatch};
use thalweg_wire::produce::TopicRef;
use tokio::task::spawn_blocking;

use super::rejection::Rejection;
use super::validate::{self, Accepted};
use super::{WriteRequest, Writer, schemas, transaction};
use crate::cluster::TopicRoute;
use crate::limits::LONG_BATCH_BYTES;

/// What was found of some batches, by the places of topic and partition in the request.
pub(super) type Examined = BTreeMap<(usize, usize), Result<Accepted, Rejection>>;

/// A batch with what is asked of it.
#[derive(Debug)]
pub(super) struct Long {
    place: (usize, usize),
    partition: (TopicRef, i32),
    records: BytesMut,
    summary: Option<BatchSummary>,
    is_large: bool,
    route: Rc<TopicRoute>,
    request: validate::Request,
}

/// Takes the batches out of a request whose validation may have to wait.
pub(super) fn take(writer: &Writer, request: &mut WriteRequest) -> Vec<Long> {
    let mut long = Vec::new();
    let transactional = request.produce.transactional_id.is_some();
    for (at, topic) in request.produce.topics.iter_mut().enumerate() {
        let route = writer.route(&topic.topic);
        let Some(route) = route.filter(|_| !request.forbidden.contains(&at)) else {
            continue;
        };
        let rules = &route.rules;
        for (partition_at, partition) in topic.partitions.iter_mut().enumerate() {
            let records = partition.records.as_deref().unwrap_or_default();
            let is_large = RawBatch::plain_bytes_about(records) >= LONG_BATCH_BYTES
                && rules.validation == RecordValidation::Full
                && records.len() <= rules.max_message_bytes;
            // A batch for a partition that is not here stays in the request, and is refused for that.
            if is_large || (rules.has_schemas() && route.group(partition.index).is_some()) {
                long.push(Long {
                    place: (at, partition_at),
                    partition: (topic.topic.clone(), partition.index),
                    records: partition.records.take().unwrap_or_default(),
                    summary: request.summaries.remove(&(at, partition_at)),
                    is_large,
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
    long
}

/// Validates the batches.
pub(super) async fn examine(writer: &Writer, long: Vec<Long>) -> Examined {
    let mut examined = Examined::new();
    // Once the registry is found unavailable, the request's other batches do not wait for it again.
    let mut outage: Option<Option<String>> = None;
    for batch in long {
        let (rules, (topic, index)) = (batch.route.rules.clone(), batch.partition);
        let look = move || {
            validate::batch(
                Some(batch.records),
                batch.summary.as_ref(),
                &rules,
                batch.request,
            )
        };
        let mut found = if batch.is_large {
            // One at a time over all connections: each may take the memory of a large window.
            let _turn = writer.long_batches.lock().await;
            spawn_blocking(look).await.unwrap_or_else(|error| {
                tracing::error!(%error, "the validation of a batch failed unexpectedly");
                Err(Rejection::code(ErrorCode::InvalidRecord))
            })
        } else {
            look()
        };
        if batch.route.rules.has_schemas()
            && let Ok(accepted) = found
        {
            let producer = accepted.batch.header().producer();
            found = match outage.clone() {
                Some(text) => Err(Rejection {
                    text,
                    ..Rejection::code(ErrorCode::NotEnoughReplicas)
                }),
                None => Box::pin(schemas::check(writer, &batch.route, accepted)).await,
            };
            if let Some(rejection) = found.as_ref().err().filter(|it| transaction::passes(it)) {
                outage = Some(rejection.text.clone());
                writer.note_refusal(producer, &topic, index);
            }
        }
        examined.insert(batch.place, found);
    }
    examined
}
