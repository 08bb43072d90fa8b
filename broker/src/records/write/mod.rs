//! The write path: validation, producer ordering, transaction checks, transforms and the append.
//!
//! Requests keep the order in which [`Writer::write`] is called, provided that the caller submits
//! nothing further for the same client while a [`Submitted::Deferred`] request has no order yet.
//! Nothing is awaited between a batch's sequence check and its append.

mod apply_chain;
mod dead_letters;
mod deferred_validation;
mod header_validation;
mod look_back;
mod plan;
mod rejection;
mod retry_order;
#[cfg_attr(not(feature = "http-api"), path = "no_schemas.rs")]
mod schemas;
mod sequences;
mod state;
mod submit;
mod summary;
mod transaction;
mod transform_queue;
mod validate;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_model::batch::ProducerStamp;
use thalweg_replica::Acks;
use thalweg_wire::produce::{Produce, TopicRef};
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::time::Instant;

use self::deferred_validation::Validated;
use self::plan::Plan;
pub(crate) use self::rejection::Rejection;
use self::retry_order::Refusals;
pub(crate) use self::submit::{InFlight, Ordered, PartitionResult, Results};
pub(crate) use self::summary::{InspectionRules, Summaries};
use self::transform_queue::TransformQueues;
use super::read::Reader;
use crate::clock::Clock;
use crate::cluster::{Cluster, TopicRoute};
use crate::coordinators::Coordinators;
use crate::environment::Environment;
use crate::limits::{INLINE_PRODUCE_PARTITIONS_MAX, VALIDATION_JOBS_MAX};
use crate::memory::MemoryLimit;
use crate::metrics::Metrics;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::task::spawn_local;
use crate::transform::Transforms;

/// Writes the records of all listeners.
#[derive(Debug)]
pub(crate) struct Writer {
    clock: Clock,
    memory: MemoryLimit,
    metrics: Rc<Metrics>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    coordinators: Rc<Coordinators>,
    transforms: Rc<Transforms>,
    reader: Rc<Reader>,
    /// Batches that wait for their topic's transforms.
    transform_queues: TransformQueues,
    /// Rejected batches that must be retried before later ones of their producer.
    refusals: RefCell<Refusals>,
    /// Held while a very large batch is validated.
    large_batch_lock: Mutex<()>,
    /// Limits the requests that other threads validate, so that the shard thread keeps a core.
    validation_jobs: Semaphore,
    /// Bytes that an edge node's budget has left for unsent records.
    pub(crate) edge_room: Cell<u64>,
    /// Set at the start; the registry is a client of the layers above.
    #[cfg(feature = "http-api")]
    pub(crate) schemas: std::cell::OnceCell<thalweg_api::Schemas>,
}

/// A client's batches, at most one for each partition.
#[derive(Debug)]
pub(crate) struct WriteRequest {
    pub(crate) produce: Produce,
    /// Indexes of the topics that the principal may not write to, in ascending order.
    pub(crate) forbidden: Vec<usize>,
    /// The batch summaries that a network thread has computed.
    pub(crate) summaries: Summaries,
    /// The Produce version, which selects the codec and transaction rules.
    pub(crate) version: i16,
    pub(crate) acks: Acks,
    /// Size of the buffer that the batches share.
    pub(crate) buffer_bytes: usize,
    pub(crate) arrived: Instant,
}

/// A request that the writer has taken.
pub(crate) enum Submitted {
    /// The order of its batches is fixed.
    Ordered(Ordered),
    /// It waits for validation, its turn, the transaction coordinator or room in a transform queue.
    /// The sender is dropped only at shutdown.
    Deferred(Order, oneshot::Receiver<Ordered>),
}

/// Whether the order of a deferred request is fixed. [`Partitions::capacity_available`] signals the
/// change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Order(Rc<OrderState>);

#[derive(Debug, Default)]
struct OrderState {
    is_fixed: Cell<bool>,
    validation_time: Cell<Duration>,
}

impl Order {
    pub(crate) fn is_fixed(&self) -> bool {
        self.0.is_fixed.get()
    }

    /// The time that the request's deferred validation took, which counts towards its quota.
    pub(crate) fn validation_time(&self) -> Duration {
        self.0.validation_time.get()
    }
}

impl Writer {
    pub(crate) fn new(
        env: &Environment,
        peers: &Rc<Peers>,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
        coordinators: &Rc<Coordinators>,
        transforms: &Rc<Transforms>,
        reader: &Rc<Reader>,
    ) -> Rc<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Rc::new(Self {
            clock: env.clock,
            memory: env.config.memory(),
            metrics: Rc::clone(&env.metrics),
            peers: Rc::clone(peers),
            partitions: Rc::clone(partitions),
            cluster: Rc::clone(cluster),
            coordinators: Rc::clone(coordinators),
            transforms: Rc::clone(transforms),
            reader: Rc::clone(reader),
            transform_queues: TransformQueues::default(),
            refusals: RefCell::default(),
            large_batch_lock: Mutex::new(()),
            validation_jobs: Semaphore::new((cores - 1).clamp(1, VALIDATION_JOBS_MAX)),
            edge_room: Cell::new(u64::MAX),
            #[cfg(feature = "http-api")]
            schemas: std::cell::OnceCell::new(),
        })
    }

    /// Starts serving the state of transforms to other nodes.
    pub(crate) fn start(self: &Rc<Self>) {
        state::topic::listen(self);
    }

    pub(crate) fn partition_removed(&self, group: GroupId) {
        self.transform_queues.forget(group);
    }

    /// Validates and appends the batches of a request.
    pub(crate) fn write(self: &Rc<Self>, mut request: WriteRequest) -> Submitted {
        let deferred = deferred_validation::extract(self, &mut request);
        let topics = request.produce.topics.iter();
        let partitions: usize = topics.map(|topic| topic.partitions.len()).sum();
        if !deferred.is_empty() || partitions > INLINE_PRODUCE_PARTITIONS_MAX {
            let (writer, order) = (Rc::clone(self), Order::default());
            return self.defer(order.clone(), async move {
                let (validated, spent) = deferred_validation::validate_all(&writer, deferred).await;
                let start = Instant::now();
                let plan = Plan::new(&writer, request, validated);
                order.0.validation_time.set(spent + start.elapsed());
                plan
            });
        }

        let arrived = request.arrived;
        let plan = Plan::new(self, request, Validated::new());
        if plan.pending_txn.is_some() || !plan.has_room(self) {
            return self.defer(Order::default(), async { plan });
        }

        let has_batches = !plan.batches.is_empty();
        let ordered = plan.submit(self);
        if has_batches && let Ordered::InFlight(in_flight) = &ordered {
            self.metrics
                .produce
                .check
                .record_time(in_flight.since - arrived);
        }
        Submitted::Ordered(ordered)
    }

    /// Continues in a task of its own, because a connection polls only its oldest response.
    fn defer(
        self: &Rc<Self>,
        order: Order,
        plan: impl Future<Output = Plan> + 'static,
    ) -> Submitted {
        let (sender, ordered) = oneshot::channel();
        let (writer, fixed) = (Rc::clone(self), order.clone());
        spawn_local(async move {
            let mut plan = plan.await;
            if let Some(pending_txn) = plan.pending_txn.take() {
                pending_txn.resolve(&writer, &mut plan).await;
            }
            while !plan.has_room(&writer) {
                writer.transform_queues.await_drain().await;
            }
            let _disconnected = sender.send(plan.submit(&writer));
            fixed.0.is_fixed.set(true);
            writer.partitions.notify_capacity();
        });
        Submitted::Deferred(order, ordered)
    }

    pub(crate) fn route(&self, topic: &TopicRef) -> Option<Rc<TopicRoute>> {
        match topic {
            TopicRef::Name(name) => self.cluster.route(name),
            TopicRef::Id(id) => self.cluster.route_by_id(*id),
        }
    }

    /// Remembers a retriable refusal of an idempotent producer's batch, so that no later batch
    /// overtakes it.
    fn note_refusal(&self, producer: Option<ProducerStamp>, topic: &TopicRef, index: i32) {
        if let Some(producer) = producer {
            let mut refusals = self.refusals.borrow_mut();
            refusals.record(producer, topic, index, self.clock.tick());
        }
    }
}
