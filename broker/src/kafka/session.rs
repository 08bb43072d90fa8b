//! The requests of one connection: decides which may run concurrently, and sends their responses in
//! request order.
//!
//! Two tasks drive a session. The [`super::stage`] of all connections starts Produce requests and
//! finishes them. The connection's own task, in [`super::lifetime`], starts all others, and polls
//! what has to wait for more than its appends.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use thalweg_wire::ApiKey;
use tokio::time::Instant;

use super::KafkaApi;
use super::call::{Call, Client, Outcome, Reply};
use super::connection_limits::Slot;
use super::decode::Incoming;
use super::dispatch::{perform, receive};
use super::inspect::Inspector;
use super::pipeline::Pipeline;
use super::revocation::validity;
use super::stalled_producer::SILENCE_MAX;
use crate::limits::REQUESTS_IN_FLIGHT_MAX;
use crate::metrics::RequestStamp;
use crate::net::close_reason::CloseReason;
use crate::net::messages::{Closing, Payload, Terms};
use crate::net::port::Port;
use crate::net::stream::Stream;

pub(super) struct Session {
    id: usize,
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    /// None on the controller listener.
    slot: Option<Rc<Slot>>,
    pub(super) port: Port<Incoming>,
    inspector: Arc<Inspector>,
    /// A request that must see the effects of those before it, or waits for the disk to catch up.
    waiting: Option<(RequestStamp, Box<Call>)>,
    disk_turn: DiskTurn,
    /// The requests in progress, each with its API and arrival time.
    replies: VecDeque<(RequestStamp, Reply)>,
    /// Whether the first reply is a future that has the task's waker.
    is_head_awaited: bool,
    /// Whether the client pipelines Produce requests.
    pipeline: Pipeline,
    /// The end of the throttling that the last step has found. Everything in a step goes by this
    /// one reading, so a throttle that ends meanwhile still wakes the task.
    pub(super) muted_until: Option<Instant>,
    /// Why the session must end, until its task takes that.
    failure: Option<CloseReason>,
    /// No further request starts or is answered.
    is_over: bool,
    /// Schedules a visit of the stage.
    stage: Waker,
    task: Waker,
}

/// A session's place among those whose next Produce request waits for the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DiskTurn {
    None,
    Queued,
    /// It may start one request during this visit.
    Granted,
}

/// What a client may send, apart from flow control.
fn terms_of(kafka: &KafkaApi, peer: &Client) -> Terms {
    let is_authenticated = peer.login.is_complete();
    Terms {
        frame_bytes_max: match is_authenticated {
            true => kafka.request_bytes_max,
            false => kafka.request_bytes_max.min(kafka.config.sasl_bytes_max()),
        },
        is_authenticated,
        is_held: false,
        silence_max: peer.stall.is_active().then_some(SILENCE_MAX),
    }
}

impl Session {
    pub(super) fn new(
        kafka: &Rc<KafkaApi>,
        peer: &Rc<Client>,
        slot: Option<Rc<Slot>>,
        stream: Stream,
        (id, stage): (usize, Waker),
    ) -> Self {
        let inspector = Arc::<Inspector>::default();
        let shared = Arc::clone(&inspector);
        let decode = Box::new(move |frame, is_authenticated| {
            let request = match is_authenticated {
                true => Incoming::decode(frame, &shared),
                false => Incoming::Undecoded(frame),
            };
            let decoded_bytes = request.decoded_bytes();
            (request, decoded_bytes)
        });
        let terms = terms_of(kafka, peer);
        Self {
            id,
            kafka: Rc::clone(kafka),
            peer: Rc::clone(peer),
            slot,
            port: Port::open(&kafka.stage.loops, id, stream, terms, decode),
            inspector,
            waiting: None,
            disk_turn: DiskTurn::None,
            replies: VecDeque::new(),
            is_head_awaited: false,
            pipeline: Pipeline::new(kafka.partitions.pipelining_producers()),
            muted_until: None,
            failure: None,
            is_over: false,
            stage,
            task: Waker::noop().clone(),
        }
    }

    /// Does the stage's part of the work, and wakes the task for the rest. Returns true if it
    /// stopped because the time is over.
    pub(super) fn visit(&mut self, stop_at: Instant) -> bool {
        let has_more = self.advance(None, || Instant::now() >= stop_at);
        if self.disk_turn == DiskTurn::Granted {
            self.disk_turn = DiskTurn::None;
        }
        if self.port.take_silence() && self.peer.stall.end(&self.kafka.awaited_commits) {
            let reason = "librdkafka is waiting for a stale group coordinator";
            self.fail(CloseReason::Redirected(reason));
        }
        if self.needs_task() {
            self.task.wake_by_ref();
        }
        has_more
    }

    /// Lets the request that waits for the disk start in the next visit.
    pub(super) fn grant_disk_turn(&mut self) {
        if self.disk_turn == DiskTurn::Queued {
            self.disk_turn = DiskTurn::Granted;
        }
    }

    fn needs_task(&self) -> bool {
        let is_future =
            |(_, reply): &(_, Reply)| matches!(reply, Reply::Later(_) | Reply::Ordering(..));
        self.is_over
            || self.port.has_input_ended()
            || self.port.is_closed()
            || self.waits_for_earlier_requests()
            || self.port.peek().is_some_and(|next| !next.is_produce())
            || !self.is_head_awaited && self.replies.front().is_some_and(is_future)
            || self.muted_until.is_some()
            || self.drain_deadline().is_some()
    }

    /// Makes the stage wake this task from now on.
    pub(super) fn set_task(&mut self, context: &Context<'_>) {
        self.task.clone_from(context.waker());
    }

    /// Finishes and starts requests until none can, or until `is_time_over`, which the result says.
    /// Without the context of the connection's task, it starts only Produce and polls no future.
    pub(super) fn advance(
        &mut self,
        mut task: Option<&mut Context<'_>>,
        is_time_over: impl Fn() -> bool,
    ) -> bool {
        let mut has_more = false;
        while !self.is_over {
            // This follows every start: a fetch that found too little has to begin its wait before
            // other tasks append.
            self.finish_ready(task.as_deref_mut());
            self.muted_until = self.peer.throttled_until();
            if has_more || !self.start_next(task.is_some()) {
                break;
            }
            has_more = self.port.peek().is_some() && is_time_over();
        }
        // A request counts towards the memory budget until the next read, and the disk may not have
        // taken its records yet.
        let is_unwritten = matches!(self.replies.front(), Some((_, Reply::Appending(_))))
            && self.kafka.partitions.is_disk_behind();
        let is_held = self.waiting.is_some() || is_unwritten || self.is_full_or_muted();
        self.port.set_terms(Terms {
            is_held,
            ..terms_of(&self.kafka, &self.peer)
        });
        has_more
    }

    /// Ends the session. The first reason counts.
    pub(super) fn fail(&mut self, reason: CloseReason) {
        if !std::mem::replace(&mut self.is_over, true) {
            self.failure = Some(reason);
            self.task.wake_by_ref();
        }
    }

    /// Why the session has ended, if it has. Requests that came before the end of the input are
    /// started first.
    pub(super) fn take_end(&mut self) -> Option<CloseReason> {
        let is_done = self.port.has_input_ended() && self.waiting.is_none();
        let end = self.take_failure();
        end.or_else(|| (is_done || self.port.is_closed()).then(|| self.port.take_end()))
    }

    pub(super) fn take_failure(&mut self) -> Option<CloseReason> {
        self.failure.take()
    }

    /// Drops the requests in progress, and begins to close the socket.
    pub(super) fn close(&mut self, closing: Closing) {
        (self.is_over, self.waiting) = (true, None);
        self.replies.clear();
        self.port.close(closing);
    }

    /// The time by which the connection must close, if the node is draining it.
    pub(super) fn drain_deadline(&self) -> Option<Instant> {
        let drain = self.kafka.network.drain();
        drain.deadline(self.peer.redirected_at.get())
    }

    pub(super) fn has_replies(&self) -> bool {
        !self.replies.is_empty()
    }

    pub(super) fn waits_for_earlier_requests(&self) -> bool {
        self.waiting.is_some() && self.disk_turn != DiskTurn::Queued
    }

    fn is_full_or_muted(&self) -> bool {
        self.replies.len() >= REQUESTS_IN_FLIGHT_MAX || self.muted_until.is_some()
    }

    /// Whether a request must wait for earlier ones. Kafka processes a connection's requests one at
    /// a time, so each sees the effects of the earlier ones, and pipelining clients rely on that.
    /// Only Produce starts before earlier requests finish: its order is fixed at dispatch, and
    /// neither another Produce nor a Fetch, which changes nothing, can observe the overlap. A
    /// Produce that waits for a transaction coordinator has no fixed order yet. One with `acks=0` is
    /// finished before its records are committed.
    ///
    /// Produce also waits for the disk, in the stage's queue.
    fn must_wait(&mut self, api: Option<ApiKey>) -> bool {
        let mut replies = self.replies.iter();
        if api != Some(ApiKey::Produce) {
            return replies.any(|(_, reply)| !matches!(reply, Reply::Now(_)));
        }
        let is_blocked = replies.any(|(ahead, reply)| match reply {
            Reply::Now(_) | Reply::Appending(_) => false,
            Reply::Ordering(order, _) => !order.is_fixed(),
            Reply::Later(_) => !matches!(ahead.api, Some(ApiKey::Produce | ApiKey::Fetch)),
        });
        if is_blocked {
            return true;
        }
        self.disk_turn = match self.disk_turn {
            DiskTurn::None if self.kafka.stage.joins_disk_queue(self.id) => DiskTurn::Queued,
            DiskTurn::Queued => DiskTurn::Queued,
            DiskTurn::None | DiskTurn::Granted => DiskTurn::None,
        };
        self.disk_turn == DiskTurn::Queued
    }

    /// Starts the next request if it may start, and returns whether it has.
    fn start_next(&mut self, is_task: bool) -> bool {
        let is_mine = match &self.waiting {
            Some((stamp, _)) => is_task || stamp.api == Some(ApiKey::Produce),
            None => (self.port.peek()).is_some_and(|next| is_task || next.is_produce()),
        };
        if !is_mine
            || self.is_over
            || self.is_full_or_muted()
            || !self.port.has_room_for_responses()
            || self.drain_deadline().is_some()
        {
            return false;
        }
        // The task learns of a revocation too, but the stage can run before it.
        if !is_task && let Err(reason) = validity(&self.kafka, &self.peer) {
            self.fail(reason);
            return false;
        }
        let Some((stamp, call)) = self.next_call() else {
            return false;
        };

        let reply = call.map_or_else(Reply::Now, perform);
        if stamp.api == Some(ApiKey::Produce) {
            self.pipeline.on_request();
        }
        self.port.reserve(reply.memory());
        self.replies.push_back((stamp, reply));
        self.offload_after(stamp.api);
        true
    }

    /// The next request, or its immediate outcome. `None` if it has to wait.
    fn next_call(&mut self) -> Option<(RequestStamp, Result<Call, Outcome>)> {
        if let Some((stamp, _)) = self.waiting {
            let may_start = !self.must_wait(stamp.api);
            let (stamp, call) = self.waiting.take_if(|_| may_start)?;
            return Some((stamp, Ok(*call)));
        }
        let limit = terms_of(&self.kafka, &self.peer).frame_bytes_max;
        let frame = self.port.next_frame(limit);
        let frame = frame.map_err(|reason| self.fail(reason)).ok()??;
        if let Some(slot) = &self.slot {
            slot.note_use();
        }
        match receive(&self.kafka, &self.peer, frame) {
            (stamp, Ok(call)) if self.must_wait(stamp.api) => {
                self.waiting = Some((stamp, Box::new(call)));
                None
            }
            received => Some(received),
        }
    }

    /// Only authenticated connections that move records go to a network thread. For the small
    /// requests of the others the handoff would cost as much as it saves, and they would distort
    /// the balance between the threads.
    fn offload_after(&mut self, api: Option<ApiKey>) {
        let moves_records = matches!(
            api,
            Some(ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)
        );
        if moves_records && self.peer.login.is_complete() && self.port.offload() {
            let inspector = || Arc::clone(&self.inspector);
            self.peer.inspector.get_or_init(inspector);
        }
    }

    /// Responds to the oldest requests, as far as they are complete. Later ones are not polled.
    fn finish_ready(&mut self, mut task: Option<&mut Context<'_>>) {
        while !self.is_over
            && let Some((_, reply)) = self.replies.front_mut()
        {
            match (&mut *reply, task.as_deref_mut()) {
                (Reply::Now(outcome), _) => self.port.release(outcome.memory()),
                (Reply::Appending(appending), _) => {
                    let Poll::Ready(next) = appending.poll(&Context::from_waker(&self.stage))
                    else {
                        return;
                    };
                    *reply = next;
                }
                (Reply::Later(future) | Reply::Ordering(_, future), Some(task)) => {
                    let polled = future.as_mut().poll(task);
                    self.is_head_awaited = polled.is_pending();
                    let Poll::Ready(outcome) = polled else {
                        return;
                    };
                    *reply = Reply::Now(outcome);
                }
                (Reply::Later(_) | Reply::Ordering(..), None) => return,
            }
            let is_complete = |(_, reply): &mut (_, Reply)| matches!(reply, Reply::Now(_));
            if let Some((stamp, Reply::Now(outcome))) = self.replies.pop_front_if(is_complete) {
                self.respond(stamp, outcome);
            }
        }
    }

    fn respond(&mut self, stamp: RequestStamp, outcome: Outcome) {
        if stamp.api == Some(ApiKey::Produce) {
            self.pipeline.on_response();
        }
        let now = Instant::now();
        self.kafka.metrics.requests.record_response(stamp, now);
        self.peer.answered_at.set(Some(now));
        match outcome {
            Outcome::Frame(payload) => self.port.respond(payload),
            Outcome::NoResponse => self.port.respond(Payload::Encoded(Vec::new())),
            Outcome::Close(reason) => self.fail(CloseReason::Refused(reason)),
            Outcome::Redirect(reason) => self.fail(CloseReason::Redirected(reason)),
        }
    }
}
