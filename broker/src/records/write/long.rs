//! Batches that take long to look at: some kilobytes may hold hundreds of megabytes of records.
//!
//! Everybody is served by the thread that looks at batches, so these are looked at by another one first. Their request is
//! then handled as any other; later ones of its connection wait until its records have their place.

use std::collections::BTreeMap;

use bytes::BytesMut;
use thalweg_metadata::config::RecordValidation;
use thalweg_model::ErrorCode;
use thalweg_model::batch::RawBatch;
use thalweg_wire::produce::Produce;
use tokio::task::spawn_blocking;

use super::Writer;
use super::rejection::Rejection;
use super::validate::{self, Accepted};
use crate::cluster::TopicRules;
use crate::limits::LONG_BATCH_BYTES;

/// What was found of some batches, by the places of topic and partition in the request.
pub(super) type Examined = BTreeMap<(usize, usize), Result<Accepted, Rejection>>;

/// A batch with what is asked of it.
#[derive(Debug)]
pub(super) struct Long {
    place: (usize, usize),
    records: BytesMut,
    rules: TopicRules,
    request: validate::Request,
}

/// Takes the batches out of a request that another thread has to look at.
pub(super) fn take(writer: &Writer, request: &mut Produce, version: i16) -> Vec<Long> {
    let mut long = Vec::new();
    let transactional = request.transactional_id.is_some();
    for (at, topic) in request.topics.iter_mut().enumerate() {
        for (partition_at, partition) in topic.partitions.iter_mut().enumerate() {
            let records = partition.records.as_deref().unwrap_or_default();
            if RawBatch::plain_bytes_about(records) < LONG_BATCH_BYTES {
                continue;
            }
            let route = writer.route(&topic.topic);
            // Without a topic there is nothing to look for, and some topics ask for no look.
            let rules = route.map(|route| route.rules.clone());
            let rules = rules.filter(|rules| {
                rules.validation == RecordValidation::Full
                    && records.len() <= rules.max_message_bytes
            });
            if let Some(rules) = rules {
                long.push(Long {
                    place: (at, partition_at),
                    records: partition.records.take().unwrap_or_default(),
                    rules,
                    request: validate::Request {
                        version,
                        transactional,
                        now: writer.clock.now().wall,
                    },
                });
            }
        }
    }
    long
}

/// Validates the batches on another thread.
pub(super) async fn examine(writer: &Writer, long: Vec<Long>) -> Examined {
    let mut examined = Examined::new();
    for batch in long {
        let place = batch.place;
        // One at a time over all connections: each may take the memory of a large window.
        let turn = writer.long_batches.lock().await;
        let look = move || validate::batch(Some(batch.records), &batch.rules, batch.request);
        let found = spawn_blocking(look).await;
        drop(turn);
        let found = found.unwrap_or_else(|error| {
            tracing::error!(%error, "the validation of a batch failed unexpectedly");
            Err(Rejection::code(ErrorCode::InvalidRecord))
        });
        examined.insert(place, found);
    }
    examined
}
