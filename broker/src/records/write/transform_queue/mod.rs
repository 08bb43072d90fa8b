//! Transform queues keep a partition's batches in order while a chain processes them.
//!
//! A batch is enqueued as it arrives, before any await, just as it would be appended on a topic
//! without a chain. A thread transforms the batches at the front, and their output is appended in
//! the same order. Sequence numbers are checked here, as the clients sent them
//! ([`super::sequences`]).

mod stateful;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::producers::{ProducerState, RecentBatch};
use thalweg_model::batch::{BatchHeader, CheckedBatch};
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use thalweg_replica::{Acks, Appended, Origin};
use thalweg_smartmodule_host::{OnRefusal, Session, Tally};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};

use self::stateful::Stateful;
use super::apply_chain::{self, DeadLetter, Output, OutputOptions, Transformed};
use super::rejection::{Rejection, appended};
use super::sequences::{SequenceCheck, Sequences};
use super::state::topic::Caches;
use super::{Writer, dead_letters};
use crate::cluster::TopicRoute;
use crate::errors;
use crate::limits::{TRANSFORM_JOB_BYTES, TRANSFORM_QUEUE_BYTES_MAX};
use crate::task::spawn_local;
use crate::transform::topic::{OnRefused, ProduceChain, TopicTransforms};

/// A node's transform queues: one for each partition with a chain, created by its first batch.
#[derive(Debug, Default)]
pub(crate) struct TransformQueues {
    by_group: RefCell<BTreeMap<GroupId, Rc<TransformQueue>>>,
    bytes: Rc<Cell<usize>>,
    /// Notified when batches leave a queue.
    drained: Notify,
    pub(super) state_caches: Caches,
}

/// A batch to enqueue.
#[derive(Debug)]
pub(crate) struct IncomingBatch {
    pub(crate) chain: Option<ProduceChain>,
    pub(crate) route: Rc<TopicRoute>,
    pub(crate) partition: i32,
    pub(crate) group: GroupId,
    pub(crate) batch: CheckedBatch,
    /// The time that the broker stamped on the records, if it did.
    pub(crate) log_append_time: Option<Timestamp>,
}

/// Where a transformed batch was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Acknowledgement {
    /// The offset of the first record; `None` if the stored records do not correspond to the
    /// produced ones.
    pub(crate) base: Option<Offset>,
    /// The partition's log start offset.
    pub(crate) log_start: Offset,
}

/// A batch's timeout until [`TransformWait::outcome`] sets that of its request.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) type BatchResult = Result<Acknowledgement, Rejection>;

#[derive(Debug)]
struct TransformQueue {
    group: GroupId,
    waiting: RefCell<VecDeque<Entry>>,
    bytes: Rc<Cell<usize>>,
    /// Whether a task is draining the queue.
    is_running: Cell<bool>,
    /// Whether the topic had a chain when the last batch came.
    has_chain: Cell<bool>,
    /// The leader epoch that `sequences` and `session` belong to.
    epoch: Cell<Option<LeaderEpoch>>,
    sequences: RefCell<Sequences>,
    /// The state of a stateful chain.
    session: RefCell<Option<Stateful>>,
}

#[derive(Debug)]
struct Entry {
    /// The topic's chain when the batch was validated.
    chain: Option<ProduceChain>,
    route: Rc<TopicRoute>,
    partition: i32,
    header: BatchHeader,
    batch: Option<CheckedBatch>,
    log_append_time: Option<Timestamp>,
    acks: Acks,
    /// The producer's last transaction marker when the batch came, if it is part of a transaction.
    last_marker: Option<Offset>,
    /// Whether its last sequence check gave [`SequenceCheck::Late`].
    is_late: bool,
    /// `None` with `acks=0`, and after the result is sent.
    reply: Option<oneshot::Sender<BatchResult>>,
    wait_state: Rc<WaitState>,
    reservation: Option<Reservation>,
}

/// Counts a batch's bytes against the queue limits until it is dropped.
#[derive(Debug)]
struct Reservation {
    bytes: usize,
    counts: [Rc<Cell<usize>>; 2],
}

impl Reservation {
    fn new(bytes: usize, counts: [Rc<Cell<usize>>; 2]) -> Self {
        counts
            .iter()
            .for_each(|count| count.set(count.get() + bytes));
        Self { bytes, counts }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let counts = self.counts.iter();
        counts.for_each(|count| count.set(count.get() - self.bytes));
    }
}

/// State shared between the queue and the request that awaits a batch.
#[derive(Debug)]
struct WaitState {
    enqueued_at: Instant,
    /// The request's timeout.
    time_limit: Cell<Duration>,
    /// Whether the batch was submitted to the log.
    is_appended: Cell<bool>,
}

impl WaitState {
    /// The time until the request times out.
    fn remaining(&self) -> Duration {
        self.time_limit
            .get()
            .saturating_sub(self.enqueued_at.elapsed())
    }
}

/// A handle for awaiting a queued batch.
#[derive(Debug)]
pub(crate) struct TransformWait {
    reply: oneshot::Receiver<BatchResult>,
    wait_state: Rc<WaitState>,
}

impl TransformWait {
    /// Waits for the result. `time_limit` counts from the batch's arrival. A batch that is not
    /// appended by then never will be, unless a stateful chain has started on it.
    pub(crate) async fn outcome(mut self, time_limit: Duration) -> BatchResult {
        self.wait_state.time_limit.set(time_limit);
        let received = match timeout(self.wait_state.remaining(), &mut self.reply).await {
            Ok(received) => received,
            Err(_elapsed) if self.wait_state.is_appended.get() => self.reply.await,
            Err(_elapsed) => {
                let text = "the batch timed out in the queue of the topic's produce.transforms";
                return Err(Rejection::text(ErrorCode::RequestTimedOut, text.to_owned()));
            }
        };
        received.unwrap_or_else(|_stopping| Err(Rejection::code(ErrorCode::RequestTimedOut)))
    }
}

impl TransformQueues {
    /// Whether a partition has a queue. It keeps one after its chain is removed, until the earlier
    /// batches are in the log.
    pub(super) fn contains(&self, group: GroupId) -> bool {
        self.by_group.borrow().contains_key(&group)
    }

    /// Whether there is room for another batch. An empty queue always accepts one.
    pub(crate) fn has_room(&self, group: GroupId, bytes_max: usize) -> bool {
        let queues = self.by_group.borrow();
        let used = queues.get(&group).map_or(0, |queue| queue.bytes.get());
        used == 0 || (used < TRANSFORM_QUEUE_BYTES_MAX && self.bytes.get() < bytes_max)
    }

    /// Waits until batches leave any queue.
    pub(crate) async fn await_drain(&self) {
        self.drained.notified().await;
    }

    /// Drops the queue of a removed partition.
    pub(crate) fn forget(&self, group: GroupId) {
        self.by_group.borrow_mut().remove(&group);
    }
}

impl Writer {
    /// Adds a batch to the end of its partition's transform queue.
    pub(crate) fn enqueue_transform(
        self: &Rc<Self>,
        incoming: IncomingBatch,
        acks: Acks,
    ) -> TransformWait {
        let IncomingBatch {
            chain,
            route,
            partition,
            group,
            batch,
            log_append_time,
        } = incoming;

        let queue = {
            let mut queues = self.transform_queues.by_group.borrow_mut();
            Rc::clone(
                queues
                    .entry(group)
                    .or_insert_with(|| Rc::new(TransformQueue::new(group))),
            )
        };
        queue.has_chain.set(chain.is_some());
        let (sender, reply) = oneshot::channel();
        let wait_state = Rc::new(WaitState {
            enqueued_at: Instant::now(),
            time_limit: Cell::new(DEFAULT_TIMEOUT),
            is_appended: Cell::new(false),
        });

        let header = *batch.header();
        queue.waiting.borrow_mut().push_back(Entry {
            chain,
            route,
            partition,
            header,
            log_append_time,
            acks,
            last_marker: marker_before(self, group, &header),
            is_late: false,
            reply: (acks != Acks::None).then_some(sender),
            wait_state: Rc::clone(&wait_state),
            reservation: Some(Reservation::new(
                batch.len(),
                [
                    Rc::clone(&queue.bytes),
                    Rc::clone(&self.transform_queues.bytes),
                ],
            )),
            batch: Some(batch),
        });

        if !queue.is_running.replace(true) {
            spawn_local(drain(Rc::clone(self), queue));
        }
        TransformWait { reply, wait_state }
    }
}

/// The last marker of a transactional batch's producer. If it has changed when the batch is
/// appended, the transaction has ended.
fn marker_before(writer: &Writer, group: GroupId, header: &BatchHeader) -> Option<Offset> {
    let producer = header.producer();
    let producer = producer.filter(|_| header.attributes.is_transactional())?;
    writer.partitions.last_marker(group, producer.id).ok()?
}

/// Processes a queue until it is empty.
async fn drain(writer: Rc<Writer>, queue: Rc<TransformQueue>) {
    loop {
        let first = queue.waiting.borrow_mut().pop_front();
        let Some(first) = first else {
            break;
        };
        queue.process_next(&writer, first).await;
        writer.transform_queues.drained.notify_waiters();
    }

    queue.is_running.set(false);
    if !queue.has_chain.get() && !queue.sequences.borrow().is_ahead() {
        // The log has all sequence state, so further batches can be appended directly.
        let mut queues = writer.transform_queues.by_group.borrow_mut();
        if queues
            .get(&queue.group)
            .is_some_and(|known| Rc::ptr_eq(known, &queue))
        {
            queues.remove(&queue.group);
        }
    }
}

impl Entry {
    /// Sends the result to the request, if it still waits.
    fn complete(&mut self, result: BatchResult) {
        if let Some(sender) = self.reply.take() {
            // The receiver is dropped when its connection closes.
            let _closed = sender.send(result);
        }
    }

    /// Whether the request has timed out or its client has disconnected.
    fn is_cancelled(&self) -> bool {
        self.reply.as_ref().is_some_and(oneshot::Sender::is_closed)
    }

    fn transforms(&self) -> Option<&Rc<TopicTransforms>> {
        self.chain.as_ref().map(|produce| &produce.transforms)
    }

    /// Counts the batch's records, unless their producer will send them again.
    fn count(&self, writer: &Writer, outcome: Result<&Tally, &Rejection>) {
        let Some(transforms) = self.transforms() else {
            return;
        };
        let tally = outcome.cloned().unwrap_or_else(|rejection| {
            let retriable = [ErrorCode::NotEnoughReplicas, ErrorCode::KafkaStorageError];
            let is_retried = self.acks != Acks::None && retriable.contains(&rejection.error);
            let records = if is_retried {
                0
            } else {
                self.header.record_count
            };
            Tally::rejected(
                usize::try_from(records).unwrap_or(0),
                rejection.text.clone().unwrap_or_default(),
            )
        });
        transforms.counters.add(&tally, writer.clock.now().wall);
    }

    async fn store_dead_letters(
        &self,
        writer: &Rc<Writer>,
        letters: Vec<DeadLetter>,
    ) -> Result<(), Rejection> {
        if let Some(OnRefused::DeadLetters(to)) = self.chain.as_ref().map(|chain| &chain.refused)
            && !letters.is_empty()
        {
            dead_letters::store(writer, to, &self.route.name, self.partition, letters).await?;
        }
        Ok(())
    }

    fn output_options(&self) -> OutputOptions {
        let refused = self.chain.as_ref().map(|produce| &produce.refused);
        OutputOptions {
            rules: self.route.rules.clone(),
            log_append_time: self.log_append_time,
            on_refusal: match refused {
                None | Some(OnRefused::Fail) => OnRefusal::Stop,
                Some(OnRefused::Skip | OnRefused::DeadLetters(_)) => OnRefusal::LeaveOut,
            },
        }
    }
}

impl TransformQueue {
    fn new(group: GroupId) -> Self {
        Self {
            group,
            waiting: RefCell::default(),
            bytes: Rc::default(),
            is_running: Cell::new(false),
            has_chain: Cell::new(false),
            epoch: Cell::new(None),
            sequences: RefCell::default(),
            session: RefCell::default(),
        }
    }

    /// Processes the first batch, and as many following ones as fit into one job.
    async fn process_next(&self, writer: &Rc<Writer>, mut first: Entry) {
        let epoch = writer.partitions.leader_epoch(self.group);
        if self.epoch.replace(epoch) != epoch {
            self.sequences.borrow_mut().clear();
            self.session.take();
        }

        if first.is_cancelled() {
            return;
        }
        if let Err(error) = writer.partitions.marks(self.group, None) {
            let text = error.to_string();
            first.complete(Err(Rejection::text(errors::access(&error), text)));
            return;
        }

        let Some(transforms) = first.transforms().cloned() else {
            self.session.take();
            let batch = first
                .batch
                .take()
                .expect("the batch is not transformed yet");
            let untouched = Transformed::new(Ok(Output::Aligned(batch)));
            self.finish_batch(writer, first, Some(untouched)).await;
            return;
        };

        let chain = match transforms.chain(&writer.transforms).await {
            Ok(chain) => chain,
            Err(error) => {
                let text = format!("produce.transforms of {}: {error}", first.route.name);
                let rejection = Rejection::text(error.code(), text);
                first.count(writer, Err(&rejection));
                first.complete(Err(rejection));
                return;
            }
        };

        let mut job = vec![first];
        self.take_more(&transforms, &mut job);
        if chain.is_stateful() {
            self.run_stateful(writer, &transforms, &chain, job).await;
        } else {
            self.session.take();
            self.run_stateless(writer, Session::new(&chain), job).await;
        }
    }

    /// Adds batches that the same chain works on.
    fn take_more(&self, transforms: &Rc<TopicTransforms>, job: &mut Vec<Entry>) {
        let mut bytes = job[0].header.batch_bytes;
        let mut waiting = self.waiting.borrow_mut();
        while let Some(next) = waiting.front()
            && next
                .transforms()
                .is_some_and(|other| Rc::ptr_eq(other, transforms))
            && bytes + next.header.batch_bytes <= TRANSFORM_JOB_BYTES
        {
            bytes += next.header.batch_bytes;
            job.extend(waiting.pop_front());
        }
    }
}

impl TransformQueue {
    /// Runs a stateless chain. It does not wait for the appends to become durable.
    async fn run_stateless(&self, writer: &Rc<Writer>, mut session: Session, mut job: Vec<Entry>) {
        let share = job[0].transforms().expect("the topic has a chain").share;
        session.set_schemas(writer.transforms.schemas(&job[0].route.name));
        let batches: Vec<_> = job
            .iter_mut()
            .filter_map(|entry| Some((entry.batch.take()?, entry.output_options())))
            .collect();

        let done = writer
            .transforms
            .threads()
            .run(share, session.penalty_points(), move || {
                let done = batches
                    .into_iter()
                    .map(|(batch, options)| apply_chain::run(&mut session, batch, &options));
                done.collect::<Vec<_>>()
            });
        let Some(done) = done.await else {
            job.iter_mut()
                .for_each(|entry| entry.complete(Err(thread_failed())));
            return;
        };

        for (entry, transformed) in job.into_iter().zip(done) {
            self.finish_batch(writer, entry, Some(transformed)).await;
        }
    }

    fn producer_state(&self, writer: &Writer, batch: &BatchHeader) -> Option<ProducerState> {
        let producer = batch.producer()?.id;
        writer.partitions.producer(self.group, producer).ok()?
    }

    fn check_sequence(
        &self,
        writer: &Writer,
        sequences: &mut Sequences,
        batch: &BatchHeader,
    ) -> SequenceCheck {
        let state = self.producer_state(writer, batch);
        sequences.check(batch, state.as_ref(), writer.clock.tick())
    }

    /// Refuses a producer's next batch if the log would, and keeps its later ones from overtaking it.
    fn check_room(&self, writer: &Writer, entry: &Entry) -> Result<(), Rejection> {
        let producer = entry.header.producer().map(|stamp| stamp.id);
        let room = writer.partitions.admit(self.group, entry.acks, producer);
        room.map_err(|error| {
            self.record_refusal(writer, entry);
            Rejection::text(errors::append(&error), error.to_string())
        })
    }

    /// Appends a batch's output if its sequence number is next, and arranges the response.
    /// `transformed` is `None` for a batch that skipped the chain as a presumed duplicate.
    async fn finish_batch(
        &self,
        writer: &Rc<Writer>,
        mut entry: Entry,
        transformed: Option<Transformed>,
    ) {
        let check = self.check_sequence(writer, &mut self.sequences.borrow_mut(), &entry.header);
        entry.is_late = check == SequenceCheck::Late;
        let retry_later = || {
            let text = "an earlier batch of the producer may still be in flight; retry";
            Rejection::text(ErrorCode::NotEnoughReplicas, text.to_owned())
        };
        let transformed = match (check, transformed) {
            (SequenceCheck::Next, Some(transformed)) => transformed,
            (SequenceCheck::Late, Some(transformed)) => refuse_if_effective(transformed, &[]),
            (SequenceCheck::Duplicate(stored), _) => {
                spawn_local(acknowledge_duplicate(
                    Rc::clone(writer),
                    self.group,
                    entry,
                    stored,
                ));
                return;
            }
            (SequenceCheck::Refused(error), _) => {
                let text = error.to_string();
                entry.complete(Err(Rejection::text(errors::producer(&error), text)));
                return;
            }
            (SequenceCheck::RetryLater, _) | (SequenceCheck::Next | SequenceCheck::Late, None) => {
                entry.complete(Err(retry_later()));
                return;
            }
        };

        // A batch without room is sent again, so it must not be counted or leave dead letters.
        if transformed.batch.is_ok()
            && !entry.is_late
            && let Err(rejection) = self.check_room(writer, &entry)
        {
            entry.complete(Err(rejection));
            return;
        }

        self.report(writer, &entry, &transformed);
        let output = match transformed.batch {
            Ok(output) => output,
            Err(rejection) => {
                entry.complete(Err(rejection));
                return;
            }
        };

        if let Err(rejection) = entry
            .store_dead_letters(writer, transformed.dead_letters)
            .await
        {
            self.record_refusal(writer, &entry);
            entry.complete(Err(rejection));
            return;
        }
        if entry.is_cancelled() {
            return;
        }
        if entry.last_marker != marker_before(writer, self.group, &entry.header) {
            let text = "the transaction ended before the records arrived".to_owned();
            entry.complete(Err(Rejection::text(ErrorCode::InvalidTxnState, text)));
            return;
        }

        self.append(writer, entry, output);
    }

    /// Counts the records, logs those that were rejected, and holds module failures against the chain.
    fn report(&self, writer: &Writer, entry: &Entry, transformed: &Transformed) {
        let Some(produce) = &entry.chain else {
            return;
        };
        entry.count(
            writer,
            transformed.batch.as_ref().map(|_| &transformed.tally),
        );
        let (topic, partition) = (&*entry.route.name, entry.partition);
        if let Some(first) = transformed.dead_letters.first() {
            let records = transformed.dead_letters.len();
            let (step, reason) = (&first.step, &first.reason);
            tracing::warn!(
                topic,
                partition,
                records,
                "produce.transforms skipped rejected records; {step}: {reason}"
            );
        }

        if transformed.faults == 0 {
            return;
        }
        let reason = match (&transformed.batch, transformed.dead_letters.first()) {
            (Err(rejection), _) => rejection.text.clone().unwrap_or_default(),
            (Ok(_), first) => first.map(|first| first.reason.clone()).unwrap_or_default(),
        };
        tracing::warn!(
            topic,
            partition,
            "a module of produce.transforms failed: {reason}"
        );

        for _ in 0..transformed.faults {
            if produce.transforms.note_fault(writer.clock.tick(), &reason) {
                tracing::error!(
                    topic,
                    "produce.transforms stopped: a module failed too often"
                );
            }
        }
    }

    fn append(&self, writer: &Rc<Writer>, mut entry: Entry, output: Output) {
        let (batch, is_aligned) = match output {
            Output::Aligned(batch) => (batch, true),
            Output::Renumbered(batch) => (batch, false),
            Output::Empty => {
                self.record_filtered(writer, &entry);
                let marks = writer.partitions.marks(self.group, None);
                entry.complete(match marks {
                    Ok(marks) => Ok(Acknowledgement {
                        base: None,
                        log_start: marks.log_start,
                    }),
                    Err(error) => Err(Rejection::text(errors::access(&error), error.to_string())),
                });
                return;
            }
        };

        // Other batches may have taken the room since the first check.
        if let Err(rejection) = self.check_room(writer, &entry) {
            entry.complete(Err(rejection));
            return;
        }

        entry.wait_state.is_appended.set(true);
        entry.reservation = None;
        // The original sequence was checked here. The log must not check the rewritten one.
        let (batches, origin) = (vec![(self.group, batch)], Origin::Derived);
        if entry.acks == Acks::None {
            let _unacknowledged = writer.partitions.append_unawaited(batches, origin);
            self.record_if_appended(writer, &entry.header);
            return;
        }

        let wait = writer.partitions.append(batches, origin, entry.acks);
        self.record_if_appended(writer, &entry.header);
        wait.expire_at(Instant::now() + entry.wait_state.remaining());
        spawn_local(async move {
            let result = appended(wait.outcome().await);
            entry.complete(result.map(|appended| Acknowledgement {
                base: is_aligned.then_some(appended.base),
                log_start: appended.log_start,
            }));
        });
    }

    /// Makes a producer's later batches wait for the retry of this one, unless it is past it.
    fn record_refusal(&self, writer: &Writer, entry: &Entry) {
        if !entry.is_late {
            let mut sequences = self.sequences.borrow_mut();
            sequences.record_refusal(&entry.header, writer.clock.tick());
        }
    }

    /// Records the sequence of a batch that left no record, unless the producer is past it.
    fn record_filtered(&self, writer: &Writer, entry: &Entry) {
        if !entry.is_late {
            let state = self.producer_state(writer, &entry.header);
            self.sequences
                .borrow_mut()
                .record(&entry.header, state.as_ref());
        }
    }

    /// Records the sequence of a submitted batch, unless the log rejected it.
    fn record_if_appended(&self, writer: &Writer, batch: &BatchHeader) {
        let state = self.producer_state(writer, batch);
        let last = state.as_ref().and_then(ProducerState::last_sequence);
        if last == Some(batch.last_sequence()) {
            self.sequences.borrow_mut().record(batch, state.as_ref());
        }
    }
}

/// Refuses a late batch that would store records or change state. For any other it does not matter
/// whether it was processed before, provided that its dead letters are stored.
fn refuse_if_effective(mut transformed: Transformed, state_changes: &[u8]) -> Transformed {
    if let Ok(output) = &transformed.batch
        && !(matches!(output, Output::Empty) && state_changes.is_empty())
    {
        let text = "a later batch of the producer was accepted, and this is no known duplicate";
        transformed.batch = Err(Rejection::text(
            ErrorCode::OutOfOrderSequenceNumber,
            text.to_owned(),
        ));
        transformed.dead_letters.clear();
    }
    transformed
}

fn thread_failed() -> Rejection {
    Rejection::text(
        ErrorCode::KafkaStorageError,
        "the transform thread failed".to_owned(),
    )
}

/// Waits until the records before `end` are committed, and with `acks=all` as safe as that demands.
async fn await_stored(
    writer: &Writer,
    (group, end): (GroupId, Offset),
    acks: Acks,
    time_limit: Duration,
) -> Result<Appended, Rejection> {
    let wait = writer.partitions.confirm(&[(group, end)], acks);
    let outcome = timeout(time_limit, wait.outcome()).await;
    appended(outcome.ok().flatten())
}

/// Acknowledges a duplicate batch once the original would be.
async fn acknowledge_duplicate(
    writer: Rc<Writer>,
    group: GroupId,
    mut entry: Entry,
    stored: Option<RecentBatch>,
) {
    let end = match stored {
        Some(stored) => stored.last_offset.next(),
        // The original may be uncommitted, although it is no longer among the recent batches.
        None => writer.partitions.next_offset(group).unwrap_or_default(),
    };

    let same = stored.filter(|stored| stored.offset_delta == entry.header.last_offset_delta);
    let result = await_stored(
        &writer,
        (group, end),
        entry.acks,
        entry.wait_state.remaining(),
    )
    .await;
    entry.complete(result.map(|appended| Acknowledgement {
        base: same.map(|stored| stored.first_offset()),
        log_start: appended.log_start,
    }));
}
