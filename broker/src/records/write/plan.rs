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

use super::long::Examined;
use super::transaction::{self, Joining, Sender};
use super::{Rejection, WriteRequest, Writer, validate};
use crate::cluster::TopicRoute;
use crate::transform::topic::ProduceChain;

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
        /// The topic and its chain, if the batch goes through a lane.
        lane: Option<(Rc<TopicRoute>, Option<ProduceChain>)>,
    },
    /// It is the next outcome of the lanes.
    InLane { log_append_time: Option<Timestamp> },
}

/// A validated request.
pub(super) struct Plan {
    pub(super) topics: Vec<(TopicRef, Vec<(i32, Part)>)>,
    /// One for each [`Part::Appended`], in order.
    pub(super) batches: Vec<(GroupId, CheckedBatch)>,
    /// Partitions that the transaction coordinator must confirm first.
    pub(super) joining: Option<Joining>,
    pub(super) has_lanes: bool,
    pub(super) origin: Origin,
    pub(super) acks: Acks,
    pub(super) timeout: Duration,
}

impl Plan {
    /// Resolves the partitions and validates the batches, in request order.
    pub(super) fn new(writer: &Writer, request: WriteRequest, mut examined: Examined) -> Self {
        let (produce, version) = (request.produce, request.version);
        let mut plan = Self {
            topics: Vec::with_capacity(produce.topics.len()),
            batches: Vec::new(),
            joining: None,
            has_lanes: false,
            origin: transaction::origin(version),
            acks: request.acks,
            timeout: Duration::from_millis(u64::try_from(produce.timeout_ms).unwrap_or(0)),
        };
        let sender = produce
            .transactional_id
            .as_deref()
            .map(|id| Sender::new(id, version));
        let rules = validate::Request {
            version,
            transactional: sender.is_some(),
            now: writer.clock.now().wall,
        };
        for (topic_at, topic) in produce.topics.into_iter().enumerate() {
            let route = writer.route(&topic.topic);
            let is_forbidden = request.forbidden.contains(&topic_at);
            let mut check = |at, partition: ProducePartition| {
                if is_forbidden {
                    return Err(Rejection::code(ErrorCode::TopicAuthorizationFailed));
                }
                let (route, group) = place(route.as_ref(), &topic.topic, partition.index)
                    .inspect_err(|_| note_unplaced(writer, &partition, &topic.topic))?;
                let accepted = match examined.remove(&(topic_at, at)) {
                    Some(examined) => examined?,
                    None => {
                        let summary = request.summaries.get(&(topic_at, at));
                        validate::batch(partition.records, summary, &route.rules, rules)?
                    }
                };
                plan.add(
                    writer,
                    sender.as_ref(),
                    route,
                    (&topic.topic, partition.index, group),
                    accepted,
                )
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
            && let Some(joining) = plan.joining.take()
        {
            plan.refuse_unheard(&joining);
        }
        plan
    }

    /// Adds a valid batch, if it is its producer's next one and belongs to the open transaction.
    fn add(
        &mut self,
        writer: &Writer,
        sender: Option<&Sender>,
        route: &Rc<TopicRoute>,
        (topic, index, group): (&TopicRef, i32, GroupId),
        accepted: validate::Accepted,
    ) -> Result<Part, Rejection> {
        let batch = accepted.batch;
        let producer = batch.header().producer();
        in_turn(writer, producer, (topic, index, group))?;
        if route.forwarded == Some(WhenFull::Refuse) {
            take_edge_room(writer, &batch, (topic, index))?;
        }
        if let Some(sender) = sender
            && batch.header().attributes.is_transactional()
        {
            let to_ask = (&mut self.joining, self.batches.len());
            let admitted = sender.admit(writer, &batch, (&route.name, index, group), to_ask);
            if admitted.as_ref().is_err_and(transaction::passes) {
                writer.note_refusal(producer, topic, index);
            }
            admitted?;
        }
        writer.metrics.produce.take(&batch);
        route.traffic.take(&batch);
        let chain = writer.transforms.produce_chain(route.id);
        let has_lane = chain.is_some() || writer.lanes.contains(group);
        self.has_lanes |= has_lane;
        self.batches.push((group, batch));
        Ok(Part::Appended {
            log_append_time: accepted.log_append_time,
            producer,
            lane: has_lane.then(|| (Rc::clone(route), chain)),
        })
    }

    /// Remembers what was refused at once, so that no later batch of the same producer takes its place.
    pub(super) fn note_refused(&self, writer: &Writer, refused: &[u32]) {
        if refused.is_empty() {
            return;
        }
        let parts = self.topics.iter().flat_map(|(topic, parts)| {
            parts.iter().filter_map(move |(index, part)| match part {
                Part::Refused(_) | Part::InLane { .. } => None,
                Part::Appended { producer, .. } => Some((topic, *index, *producer)),
            })
        });
        for (at, (topic, index, producer)) in (0..).zip(parts) {
            if refused.contains(&at) {
                writer.note_refusal(producer, topic, index);
            }
        }
    }

    /// Batches stay in memory for a while, and with them the request's buffer. One that is mostly
    /// something else is let go: else a few batches would hold many times their size.
    fn detach_from(&mut self, request_bytes: usize) {
        let kept: usize = self.batches.iter().map(|(_, batch)| batch.len()).sum();
        if kept < request_bytes / 2 {
            self.batches
                .iter_mut()
                .for_each(|(_, batch)| batch.detach());
        }
    }
}

/// The local replica that takes a client's records.
fn place<'r>(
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
    let why = if route.is_internal {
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
        return Ok((route, route.asked(index).map_err(Rejection::code)?));
    };
    Err(Rejection::text(ErrorCode::InvalidTopicException, why))
}

/// Counts a batch towards an edge node's budget. Producers retry the refusal.
fn take_edge_room(
    writer: &Writer,
    batch: &CheckedBatch,
    (topic, index): (&TopicRef, i32),
) -> Result<(), Rejection> {
    let room = writer.edge_room.get();
    if room > 0 {
        let left = room.saturating_sub(batch.len() as u64);
        writer.edge_room.set(left);
        return Ok(());
    }
    writer.note_refusal(batch.header().producer(), topic, index);
    let why = "records that are not forwarded yet fill thalweg.edge.budget.bytes; see `thalweg edge status`";
    Err(Rejection::text(ErrorCode::KafkaStorageError, why.into()))
}

/// Remembers a batch whose partition is not known here, or not yet.
fn note_unplaced(writer: &Writer, partition: &ProducePartition, topic: &TopicRef) {
    let header = partition.records.as_deref().and_then(BatchHeader::decode);
    let producer = header.and_then(|header| header.producer());
    writer.note_refusal(producer, topic, partition.index);
}

/// Refuses a batch that comes before one which was refused a moment ago.
fn in_turn(
    writer: &Writer,
    producer: Option<ProducerStamp>,
    (topic, index, group): (&TopicRef, i32, GroupId),
) -> Result<(), Rejection> {
    let Some(producer) = producer else {
        return Ok(());
    };
    let mut refusals = writer.refusals.borrow_mut();
    if refusals.is_empty() || knows_sequence(writer, group, producer) {
        return Ok(());
    }
    let awaited = refusals.awaited_before(producer, topic, index, writer.clock.tick());
    match awaited {
        None => Ok(()),
        // It may have gone to whoever leads: only a leader can say that it is missing.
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

/// Whether the partition can check the sequence itself. The rejected batch may have gone to another leader in between.
fn knows_sequence(writer: &Writer, group: GroupId, producer: ProducerStamp) -> bool {
    match writer.partitions.producer(group, producer.id) {
        Ok(state) => state
            .is_some_and(|state| state.epoch == producer.epoch && state.last_sequence().is_some()),
        // It is not led here, and takes no batch at all.
        Err(_) => true,
    }
}
