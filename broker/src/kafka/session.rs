//! Serves one client connection: decides which requests may run concurrently, and sends responses
//! in request order.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use thalweg_wire::ApiKey;
use tokio::sync::futures::Notified;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::KafkaApi;
use super::call::{Call, Client, Outcome, Reply};
use super::connection_limits::Slot;
use super::dispatch::{perform, receive};
use super::inspect::Inspection;
use super::pipeline::Pipeline;
use super::revocation::revoked;
use super::stalled_producer::SILENCE_MAX;
use crate::limits::{APPENDS_WAITING_BYTES_HIGH, REQUESTS_IN_FLIGHT_MAX};
use crate::metrics::RequestStamp;
use crate::net::alarm::Alarm;
use crate::net::channel::{Channel, Demand};
use crate::net::close_reason::CloseReason;
use crate::net::drain::Drain;
use crate::net::stream::Stream;
use crate::scheduler::turns::is_turn_over;
use crate::task::pause;

struct Session<'a> {
    /// None on the controller listener.
    slot: Option<&'a Slot>,
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    connection: Channel<Inspection>,
    replies: VecDeque<Reply>,
    /// A request that must see the effects of those before it, or waits for the disk to catch up.
    waiting: Option<(RequestStamp, Call)>,
    /// The API and arrival time of each reply's request.
    stamps: VecDeque<RequestStamp>,
    /// Whether the client pipelines Produce requests.
    pipeline: Pipeline,
    alarm: Alarm,
}

/// Serves a connection until it ends.
pub(super) async fn serve(
    kafka: Rc<KafkaApi>,
    stream: Stream,
    mut client: Client,
    slot: Option<&Slot>,
) {
    client.has_sendfile = stream.sendfile_socket().is_some();
    let peer = Rc::new(client);
    let mut session = Session {
        slot,
        kafka: Rc::clone(&kafka),
        peer: Rc::clone(&peer),
        connection: Channel::new(&kafka.network, stream),
        replies: VecDeque::new(),
        waiting: None,
        stamps: VecDeque::new(),
        pipeline: Pipeline::new(kafka.partitions.pipelining_producers()),
        alarm: Alarm::default(),
    };
    let _registration = kafka.network.drain().register();
    let end = tokio::select! {
        biased;
        () = revoked(&kafka, &peer) => CloseReason::Refused(format!("the credentials of {} were removed", peer.login.principal())),
        end = session.run() => end,
        () = Slot::evicted(slot) => CloseReason::Refused("max.connections exceeded".to_owned()),
    };
    session.peer.stall.end(&kafka.awaited_commits);
    kafka.shares.connection_closed(session.peer.id);
    session.connection.close().await;
    kafka.metrics.connections.record_close(end.category());
    end.log(session.peer.address);
}

impl Session<'_> {
    async fn run(&mut self) -> CloseReason {
        let kafka = Rc::clone(&self.kafka);
        let drain = kafka.network.drain();
        // It outlives the turns, because joining and leaving a list of all connections touches the
        // memory of others.
        let mut drain_changed = pin!(drain.changed());
        loop {
            if let Some(until) = drain.deadline(self.peer.redirected_at.get()) {
                return self.drain(until).await.unwrap_or_else(|end| end);
            }
            if let Err(end) = self.turn(drain, drain_changed.as_mut()).await {
                return end;
            }
        }
    }

    /// Sends the outstanding responses at shutdown. A producer that misses the one naming the new
    /// leader may stall for seconds.
    async fn drain(&mut self, until: Instant) -> Result<CloseReason, CloseReason> {
        loop {
            self.collect_ready()?;
            self.connection.send(false).await?;
            if self.replies.is_empty() {
                break;
            }
            let Ok(outcome) = timeout_at(until, head(&mut self.replies)).await else {
                break;
            };
            self.replies.pop_front();
            self.apply_outcome(outcome)?;
        }
        Ok(self.connection.drain(until).await)
    }

    async fn turn<'a>(
        &mut self,
        drain: &'a Drain,
        mut drain_changed: Pin<&mut Notified<'a>>,
    ) -> Result<(), CloseReason> {
        let has_more = self.dispatch_frames()?;
        self.collect_ready()?;
        self.connection.send(self.is_idle()).await?;
        self.offload();

        // Read first: a throttle that ends between the checks below must still wake this
        // connection.
        let muted_until = self.peer.throttled_until();
        if has_more && self.may_dispatch() {
            // A fetch that found too little has to begin its wait before other tasks append.
            self.collect_completed().await?;
            self.connection.send(self.is_idle()).await?;
            // Requests that complete immediately never yield, and would starve the shard thread's
            // other connections.
            yield_now().await;
            return Ok(());
        }

        // A response of this turn may have redirected the client.
        if drain.deadline(self.peer.redirected_at.get()).is_some() {
            return Ok(());
        }

        let is_idle = self.is_idle();
        if is_idle {
            self.connection.release_buffer();
        }
        let may_read = self.may_read();
        let demand = Demand { may_read, is_idle };
        let deadline = self.connection.next_check(demand);
        let last_activity = self.connection.last_activity();
        let may_stall = is_idle && may_read && self.peer.stall.is_active();
        let stalled_at = may_stall.then(|| last_activity + SILENCE_MAX);
        let wake_at = [muted_until, stalled_at, deadline]
            .into_iter()
            .flatten()
            .min();

        tokio::select! {
            biased;
            outcome = head(&mut self.replies), if !self.replies.is_empty() => {
                self.replies.pop_front();
                self.apply_outcome(outcome)?;
                self.collect_completed().await?;
            }
            readable = self.connection.readable(), if may_read => {
                readable?;
                self.connection.receive()?;
                pause().await;
            }
            () = self.kafka.partitions.capacity_available(), if !may_read => {}
            () = drain_changed.as_mut() => drain_changed.set(drain.changed()),
            () = self.alarm.wait(wake_at) => {
                // A network thread may have received a part of a request meanwhile.
                let is_silent = wake_at == stalled_at && self.connection.last_activity() == last_activity;
                if is_silent && self.peer.stall.end(&self.kafka.awaited_commits) {
                    return Err(CloseReason::Redirected("librdkafka is waiting for a stale group coordinator"));
                }
                if wake_at == deadline {
                    self.connection.check_deadline(demand)?;
                }
            }
        }

        Ok(())
    }

    /// Only authenticated connections that move records go to a network thread. For the small
    /// requests of the others the handoff would cost as much as it saves, and they would distort
    /// the balance between the threads.
    fn note_request(&self, api: Option<ApiKey>) {
        let moves_records = matches!(
            api,
            Some(ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)
        );
        let has_threads = !self.kafka.network.threads().all().is_empty();
        if moves_records && has_threads && self.peer.login.is_complete() {
            self.peer.inspector.get_or_init(Arc::default);
        }
    }

    /// Moves the socket to a network thread once `note_request` has selected the connection.
    fn offload(&mut self) {
        if let Some(inspector) = self.peer.inspector.get()
            && self.connection.is_inline()
        {
            let inspector = Arc::clone(inspector);
            let inspect = move |frame: &[u8]| inspector.inspect(frame);
            let (network, bytes_max) = (&self.kafka.network, self.kafka.request_bytes_max);
            self.connection.offload(network, bytes_max, inspect);
        }
    }

    fn is_idle(&self) -> bool {
        self.replies.is_empty() && self.waiting.is_none()
    }

    fn is_disk_behind(&self) -> bool {
        self.kafka.partitions.appends_waiting_bytes() >= APPENDS_WAITING_BYTES_HIGH
    }

    /// Whether another request may start. It may not while too many are in flight, the client is
    /// muted, too many response bytes are unsent, or a request is waiting for earlier ones.
    fn may_dispatch(&self) -> bool {
        let waits = |(stamp, _): &(RequestStamp, Call)| self.must_wait(stamp);
        self.replies.len() < REQUESTS_IN_FLIGHT_MAX
            && self.peer.throttled_until().is_none()
            && self.connection.has_room_for_responses()
            && !self.waiting.as_ref().is_some_and(waits)
    }

    /// Whether a request must wait for earlier ones. Kafka processes a connection's requests one at
    /// a time, so each sees the effects of the earlier ones, and pipelining clients rely on that.
    /// Only Produce starts before earlier requests finish: its order is fixed at dispatch, and
    /// neither another Produce nor a Fetch, which changes nothing, can observe the overlap. A
    /// Produce that waits for a transaction coordinator has no fixed order yet.
    ///
    /// Produce also waits for the disk. Pausing the reads is not enough: many connections can
    /// complete a request at once.
    fn must_wait(&self, stamp: &RequestStamp) -> bool {
        let mut unfinished = (self.replies.iter().zip(&self.stamps))
            .filter(|(reply, _)| !matches!(reply, Reply::Now(_)));
        if stamp.api == Some(ApiKey::Produce) {
            self.is_disk_behind()
                || unfinished.any(|(reply, ahead)| match reply {
                    Reply::Ordering(order, _) => !order.is_fixed(),
                    Reply::Now(_) | Reply::Later(_) => {
                        !matches!(ahead.api, Some(ApiKey::Produce | ApiKey::Fetch))
                    }
                })
        } else {
            unfinished.next().is_some()
        }
    }

    /// Whether to read from the socket. Reading pauses while no request may start, the disk is
    /// behind, or the budget for large requests is used up.
    fn may_read(&mut self) -> bool {
        self.may_dispatch() && !self.is_disk_behind() && self.connection.has_room_for_requests()
    }

    /// Unauthenticated clients have a lower frame size limit.
    fn frame_bytes_max(&self) -> usize {
        let bytes_max = self.kafka.request_bytes_max;
        if self.peer.login.is_complete() {
            bytes_max
        } else {
            bytes_max.min(self.kafka.config.sasl_bytes_max())
        }
    }

    /// Dispatches complete frames. Returns true if it stopped because no more requests may start, or
    /// because the turn is over.
    fn dispatch_frames(&mut self) -> Result<bool, CloseReason> {
        while self.may_dispatch() {
            let (stamp, call) = match self.waiting.take() {
                Some((stamp, call)) => (stamp, Ok(call)),
                None => match self.connection.next_frame(self.frame_bytes_max())? {
                    Some(frame) => receive(&self.kafka, &self.peer, frame),
                    None => return Ok(false),
                },
            };
            if let Some(slot) = self.slot {
                slot.note_use();
            }
            self.note_request(stamp.api);

            let reply = match call {
                Ok(call) if self.must_wait(&stamp) => {
                    self.waiting = Some((stamp, call));
                    return Ok(true);
                }
                Ok(call) => perform(call),
                Err(outcome) => Reply::Now(outcome),
            };
            if stamp.api == Some(ApiKey::Produce) {
                self.pipeline.on_request();
            }
            self.stamps.push_back(stamp);
            self.connection.reserve(reply.memory());
            self.replies.push_back(reply);
            if is_turn_over() {
                break;
            }
        }

        Ok(true)
    }

    /// Moves immediate responses to the output, so that one write sends them all.
    fn collect_ready(&mut self) -> Result<(), CloseReason> {
        while let Some(Reply::Now(_)) = self.replies.front() {
            if let Some(Reply::Now(outcome)) = self.replies.pop_front() {
                self.connection.release(outcome.memory());
                self.apply_outcome(outcome)?;
            }
        }
        Ok(())
    }

    /// Collects the deferred responses that are also ready. Requests that shared a journal block
    /// complete together, so one write can send their responses.
    async fn collect_completed(&mut self) -> Result<(), CloseReason> {
        while let Some(outcome) = head_if_ready(&mut self.replies).await {
            self.replies.pop_front();
            self.apply_outcome(outcome)?;
        }
        Ok(())
    }

    fn apply_outcome(&mut self, outcome: Outcome) -> Result<(), CloseReason> {
        if let Some(stamp) = self.stamps.pop_front() {
            if stamp.api == Some(ApiKey::Produce) {
                self.pipeline.on_response();
            }
            self.kafka
                .metrics
                .requests
                .record_response(stamp, Instant::now());
        }
        match outcome {
            Outcome::Frame(pieces) => self.connection.push(pieces),
            Outcome::NoResponse => {}
            Outcome::Close(reason) => return Err(CloseReason::Refused(reason)),
            Outcome::Redirect(reason) => return Err(CloseReason::Redirected(reason)),
        }
        Ok(())
    }
}

/// Waits for the first reply; later ones are not polled.
async fn head(replies: &mut VecDeque<Reply>) -> Outcome {
    poll_fn(|context| poll_head(replies, context)).await
}

/// The first reply, if it is ready.
async fn head_if_ready(replies: &mut VecDeque<Reply>) -> Option<Outcome> {
    poll_fn(|context| match poll_head(replies, context) {
        Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

fn poll_head(replies: &mut VecDeque<Reply>, context: &mut Context<'_>) -> Poll<Outcome> {
    match replies.front_mut() {
        Some(Reply::Later(future) | Reply::Ordering(_, future)) => future.as_mut().poll(context),
        // Immediate responses go through `collect_ready`, which releases their memory.
        Some(Reply::Now(_)) | None => Poll::Pending,
    }
}
