//! Decides for each batch of a request whether it is appended, transformed first or rejected.

use std::rc::Rc;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_metadata::record::MirrorState;
use thalweg_metadata::start::WhenFull;
use thalweg_model::batch::{BatchHeader, CheckedBatch, ProducerStamp};
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_replica::{Acks, Origin};
use thalweg_wire::produce::{ProducePartition, TopicRef};

use super::deferred_validation::Validated;
use super::transaction::{self, PendingTxnPartitions, TxnProducer};
use super::{Rejection, WriteRequest, Writer, validate};
use crate::cluster::TopicRoute;
use crate::transform::topic::ProduceChain;

/// A request up to this size may stay in memory for the sake of its topics' names.
const PINNED_BYTES_MAX: usize = 4 << 10;

/// The partition that a batch is produced to.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) route: &'a Rc<TopicRoute>,
    /// The topic as the request names it.
    topic: &'a TopicRef,
    pub(super) index: i32,
    pub(super) group: GroupId,
}

/// Where a partition's result comes from.
pub(super) enum Part {
    /// It is known already.
    Refused(Rejection),
    /// It is the next outcome of the appends.
    Appended {
        /// The timestamp that the broker set, if it did.
        log_append_time: Option<Timestamp>,
        /// Set for an idempotent producer.
        producer: Option<ProducerStamp>,
        /// The topic and its chain, if the batch goes through a transform queue.
        queue: Option<(Rc<TopicRoute>, Option<ProduceChain>)>,
    },
    /// It is the next outcome of the transform queues.
    Queued { log_append_time: Option<Timestamp> },
}

/// A validated request.
pub(super) struct Plan {
    pub(super) topics: Vec<(TopicRef, Vec<(i32, Part)>)>,
    /// One for each [`Part::Appended`], in order.
    pub(super) batches: Vec<(GroupId, CheckedBatch)>,
    /// Partitions that the transaction coordinator must confirm first.
    pub(super) pending_txn: Option<PendingTxnPartitions>,
    pub(super) has_queued: bool,
    pub(super) origin: Origin,
    pub(super) acks: Acks,
    pub(super) timeout: Duration,
}

impl Plan {
    /// Resolves the partitions and validates the batches, in request order.
    pub(super) fn new(writer: &Writer, request: WriteRequest, mut validated: Validated) -> Self {
        let (produce, version) = (request.produce, request.version);
        let mut plan = Self {
            topics: Vec::with_capacity(produce.topics.len()),
            batches: Vec::new(),
            pending_txn: None,
            has_queued: false,
            origin: transaction::origin(version),
            acks: request.acks,
            timeout: Duration::from_millis(u64::try_from(produce.timeout_ms).unwrap_or(0)),
        };

        let txn_producer = produce
            .transactional_id
            .as_deref()
            .map(|id| TxnProducer::new(id, version));
        let rules = validate::Request {
            version,
            transactional: txn_producer.is_some(),
            now: writer.clock.now().wall,
        };

        for (topic_at, topic) in produce.topics.into_iter().enumerate() {
            let route = writer.route(&topic.topic);
            let is_forbidden = request.forbidden.binary_search(&topic_at).is_ok();
            let mut check = |at, partition: ProducePartition| {
                if is_forbidden {
                    return Err(Rejection::code(ErrorCode::TopicAuthorizationFailed));
                }
                let (route, group) =
                    resolve_partition(route.as_ref(), &topic.topic, partition.index)
                        .inspect_err(|_| note_unresolved(writer, &partition, &topic.topic))?;
                let accepted = match validated.remove(&(topic_at, at)) {
                    Some(validated) => validated?.appended_at(rules.now),
                    None => {
                        let summary = request.summaries.get(&(topic_at, at));
                        validate::batch(partition.records, summary, &route.rules, rules)?
                    }
                };
                let destination = Destination {
                    route,
                    topic: &topic.topic,
                    index: partition.index,
                    group,
                };
                plan.add(writer, txn_producer.as_ref(), destination, accepted)
            };
            let parts = topic
                .partitions
                .into_iter()
                .enumerate()
                .map(|(at, partition)| {
                    (
                        partition.index,
                        check(at, partition).unwrap_or_else(Part::Refused),
                    )
                })
                .collect();
            plan.topics.push((topic.topic, parts));
        }

        plan.detach_from(request.buffer_bytes);
        if plan.acks == Acks::None
            && let Some(pending_txn) = plan.pending_txn.take()
        {
            plan.refuse_unacknowledged(&pending_txn);
        }
        plan
    }

    /// Adds a valid batch, if it is its producer's next one and belongs to the open transaction.
    fn add(
        &mut self,
        writer: &Writer,
        txn_producer: Option<&TxnProducer>,
        destination: Destination<'_>,
        accepted: validate::Accepted,
    ) -> Result<Part, Rejection> {
        let Destination {
            route,
            topic,
            index,
            group,
        } = destination;
        let batch = accepted.batch;
        let producer = batch.header().producer();
        check_retry_order(writer, producer, topic, index, group)?;
        if route.forwarded == Some(WhenFull::Refuse) {
            take_edge_room(writer, &batch, topic, index)?;
        }

        if let Some(txn_producer) = txn_producer
            && batch.header().attributes.is_transactional()
        {
            let admitted = txn_producer.admit(
                writer,
                &batch,
                destination,
                &mut self.pending_txn,
                self.batches.len(),
            );
            if admitted.as_ref().is_err_and(transaction::is_retriable) {
                writer.note_refusal(producer, topic, index);
            }
            admitted?;
        }

        writer.metrics.produce.record_batch(&batch);
        route.traffic.record_batch(&batch);
        let chain = writer.transforms.produce_chain(route.id);
        let is_queued = chain.is_some() || writer.transform_queues.contains(group);
        self.has_queued |= is_queued;
        self.batches.push((group, batch));
        Ok(Part::Appended {
            log_append_time: accepted.log_append_time,
            producer,
            queue: is_queued.then(|| (Rc::clone(route), chain)),
        })
    }

    /// Records the batches that the shard rejected immediately, so that no later batch of their
    /// producer overtakes them.
    pub(super) fn note_refused(&self, writer: &Writer, refused: &[u32]) {
        if refused.is_empty() {
            return;
        }
        let parts = self.topics.iter().flat_map(|(topic, parts)| {
            parts.iter().filter_map(move |(index, part)| match part {
                Part::Refused(_) | Part::Queued { .. } => None,
                Part::Appended { producer, .. } => Some((topic, *index, *producer)),
            })
        });
        for (at, (topic, index, producer)) in (0..).zip(parts) {
            if refused.binary_search(&at).is_ok() {
                writer.note_refusal(producer, topic, index);
            }
        }
    }

    /// Cached batches keep the request's buffer alive. If they fill less than half of it, they are
    /// copied out, so that they do not pin many times their size. The topics' names would keep it until
    /// the response is sent, which may wait behind a long poll.
    fn detach_from(&mut self, request_bytes: usize) {
        if request_bytes > PINNED_BYTES_MAX {
            for (topic, _) in &mut self.topics {
                if let TopicRef::Name(name) = topic {
                    *name = name.detached();
                }
            }
        }
        let kept: usize = self.batches.iter().map(|(_, batch)| batch.len()).sum();
        if kept < request_bytes / 2 {
            self.batches
                .iter_mut()
                .for_each(|(_, batch)| batch.detach());
        }
    }
}

/// The local replica that takes a client's records.
fn resolve_partition<'r>(
    route: Option<&'r Rc<TopicRoute>>,
    topic: &TopicRef,
    index: i32,
) -> Result<(&'r Rc<TopicRoute>, GroupId), Rejection> {
    let Some(route) = route else {
        return Err(Rejection::code(match topic {
            TopicRef::Name(_) => ErrorCode::UnknownTopicOrPartition,
            TopicRef::Id(_) => ErrorCode::UnknownTopicId,
        }));
    };

    let reason = if route.is_internal {
        format!("Cannot append to internal topic {}", route.name)
    } else if route.is_view() {
        format!(
            "Cannot append to {}: it is a view; produce to its source topic",
            route.name
        )
    } else if let Some(bound) = &route.edge {
        format!(
            "Cannot append to {}: it is bound to edge '{}'; produce at the edge",
            route.name, bound.edge
        )
    } else if let Some(mirror) = &route.mirror {
        if mirror.state == MirrorState::Promoting {
            // Producers retry this.
            return Err(Rejection::code(ErrorCode::LeaderNotAvailable));
        }
        format!(
            "Cannot append to {}: it is a mirror of link '{}' until it is promoted",
            route.name, mirror.link
        )
    } else {
        return Ok((route, route.local_group(index).map_err(Rejection::code)?));
    };
    Err(Rejection::text(ErrorCode::InvalidTopicException, reason))
}

/// Counts a batch towards an edge node's budget. Producers retry the refusal.
fn take_edge_room(
    writer: &Writer,
    batch: &CheckedBatch,
    topic: &TopicRef,
    index: i32,
) -> Result<(), Rejection> {
    let room = writer.edge_room.get();
    if room > 0 {
        let left = room.saturating_sub(batch.len() as u64);
        writer.edge_room.set(left);
        return Ok(());
    }
    writer.note_refusal(batch.header().producer(), topic, index);
    let reason = "records that are not forwarded yet fill thalweg.edge.budget.bytes; see `thalweg edge status`";
    Err(Rejection::text(ErrorCode::KafkaStorageError, reason.into()))
}

/// Remembers a batch whose partition is not known here, or not yet.
fn note_unresolved(writer: &Writer, partition: &ProducePartition, topic: &TopicRef) {
    let header = partition.records.as_deref().and_then(BatchHeader::decode);
    let producer = header.and_then(|header| header.producer());
    writer.note_refusal(producer, topic, partition.index);
}

/// Rejects a batch that would overtake a recently rejected one.
fn check_retry_order(
    writer: &Writer,
    producer: Option<ProducerStamp>,
    topic: &TopicRef,
    index: i32,
    group: GroupId,
) -> Result<(), Rejection> {
    let Some(producer) = producer else {
        return Ok(());
    };

    let mut refusals = writer.refusals.borrow_mut();
    if refusals.is_empty() || knows_sequence(writer, group, producer) {
        return Ok(());
    }
    let blocking = refusals.blocking_sequence(producer, topic, index, writer.clock.tick());
    match blocking {
        None => Ok(()),
        // The retry may have gone to the leader, and only the leader can know that it is missing.
        Some(_) if !writer.partitions.is_serving(group) => {
            Err(Rejection::code(ErrorCode::NotLeaderOrFollower))
        }
        Some(first) => Err(Rejection::text(
            ErrorCode::OutOfOrderSequenceNumber,
            format!(
                "producer {}: the rejected batch with sequence {first} must be retried before sequence {}",
                producer.id, producer.base_sequence
            ),
        )),
    }
}

/// Whether the partition can check the sequence itself. The rejected batch may have gone to another
/// leader in between.
fn knows_sequence(writer: &Writer, group: GroupId, producer: ProducerStamp) -> bool {
    match writer.partitions.producer(group, producer.id) {
        Ok(state) => state
            .is_some_and(|state| state.epoch == producer.epoch && state.last_sequence().is_some()),
        // This node is not the leader, and rejects the batch anyway.
        Err(_) => true,
    }
}
