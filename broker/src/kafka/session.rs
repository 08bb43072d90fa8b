//! The requests of one connection: which may run concurrently, and responses in request order.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use thalweg_wire::ApiKey;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::KafkaApi;
use super::answer::{Answer, Call, Client, Reply};
use super::dispatch::{perform, receive};
use super::inspect::Inspection;
use super::pipeline::Pipeline;
use super::stalled_producer::SILENCE_MAX;
use crate::limits::{APPENDS_WAITING_BYTES_HIGH, REQUESTS_IN_FLIGHT_MAX};
use crate::metrics::Stamp;
use crate::net::channel::Channel;
use crate::net::end::End;
use crate::net::stream::Stream;

struct Session {
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    connection: Channel<Inspection>,
    replies: VecDeque<Reply>,
    /// A request that must see the effects of those before it, or waits for the disk to catch up.
    waiting: Option<(Stamp, Call)>,
    /// The API and arrival time of each reply's request.
    stamps: VecDeque<Stamp>,
    /// Whether the client pipelines Produce requests.
    pipeline: Pipeline,
}

/// Serves a connection until it ends.
pub(super) async fn serve(kafka: Rc<KafkaApi>, stream: Stream, client: Client) {
    let mut session = Session {
        kafka: Rc::clone(&kafka),
        peer: Rc::new(client),
        connection: Channel::new(&kafka.network, stream),
        replies: VecDeque::new(),
        waiting: None,
        stamps: VecDeque::new(),
        pipeline: Pipeline::new(kafka.partitions.pipelining_producers()),
    };
    let _present = kafka.network.departure().enter();
    let end = session.run().await;
    session.peer.stall.end(&kafka.awaited_commits);
    kafka.shares.connection_closed(session.peer.id);
    session.connection.close().await;
    kafka.metrics.connections.end(end.reason());
    end.log(session.peer.address);
}

impl Session {
    async fn run(&mut self) -> End {
        loop {
            if let Some(until) = self
                .kafka
                .network
                .departure()
                .until(self.peer.sent_on.get())
            {
                return self.depart(until).await.unwrap_or_else(|end| end);
            }
            if let Err(end) = self.turn().await {
                return end;
            }
        }
    }

    /// Sends the outstanding responses at shutdown. A producer that misses the one naming the new leader may stall for seconds.
    async fn depart(&mut self, until: Instant) -> Result<End, End> {
        loop {
            self.collect_answers()?;
            self.connection.send(false).await?;
            if self.replies.is_empty() {
                break;
            }
            let Ok(answer) = timeout_at(until, head(&mut self.replies)).await else {
                break;
            };
            self.replies.pop_front();
            self.take_answer(answer)?;
        }
        Ok(self.connection.drain(until).await)
    }

    async fn turn(&mut self) -> Result<(), End> {
        let is_more = self.take_frames()?;
        self.collect_answers()?;
        self.connection.send(self.is_idle()).await?;
        self.offload();
        // Read first: a throttle that ends between the checks below must still wake this connection.
        let muted = self.peer.is_muted_until();
        if is_more && self.may_dispatch() {
            // Requests that are answered at once never wait, and would keep the shard thread from other connections.
            yield_now().await;
            return Ok(());
        }
        let is_idle = self.is_idle();
        if is_idle {
            self.connection.release_buffer();
        }
        let may_read = self.may_read();
        let deadline = self.connection.next_check(may_read, is_idle);
        let heard = self.connection.last_activity();
        let may_stall = is_idle && may_read && self.peer.stall.is_active();
        tokio::select! {
            biased;
            answer = head(&mut self.replies), if !self.replies.is_empty() => {
                self.replies.pop_front();
                self.take_answer(answer)?;
                self.take_answers_behind().await?;
            }
            readable = self.connection.readable(), if may_read => {
                readable?;
                self.connection.receive()?;
            }
            () = self.kafka.partitions.room(), if !may_read => {}
            () = sleep_until(muted.unwrap_or(heard)), if muted.is_some() => {}
            () = self.kafka.network.departure().begun(self.peer.sent_on.get()) => {}
            () = sleep_until(heard + SILENCE_MAX), if may_stall => {
                // A network thread may have received a part of a request meanwhile.
                let is_silent = self.connection.last_activity() == heard;
                if is_silent && self.peer.stall.end(&self.kafka.awaited_commits) {
                    return Err(End::SentAway("librdkafka is waiting for a stale group coordinator"));
                }
            }
            () = sleep_until(deadline.unwrap_or(heard)), if deadline.is_some() => {
                self.connection.check_deadline(may_read, is_idle)?;
            }
        }
        Ok(())
    }

    /// Only authenticated connections that move records go to a network thread. For the small requests of the others the
    /// handoff would cost as much as it saves, and they would distort the balance between the threads.
    fn note_request(&self, api: Option<ApiKey>) {
        let moves_records = matches!(
            api,
            Some(ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)
        );
        let has_threads = !self.kafka.network.threads().all().is_empty();
        if moves_records && has_threads && self.peer.login.is_over() {
            self.peer.inspector.get_or_init(Arc::default);
        }
    }

    /// Moves the socket, once that is decided.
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

    /// Whether another request may be worked on: not while too many are under way, or too much of
    /// their answers is waiting to leave, or one waits for those before it.
    fn may_dispatch(&self) -> bool {
        let waits = |(stamp, _): &(Stamp, Call)| self.must_wait(stamp);
        self.replies.len() < REQUESTS_IN_FLIGHT_MAX
            && self.peer.is_muted_until().is_none()
            && self.connection.has_room_for_responses()
            && !self.waiting.as_ref().is_some_and(waits)
    }

    /// Whether a request must wait for those before it. Kafka works on one request of a connection
    /// after the other, so each sees what the earlier ones did, and clients that pipeline rely on it.
    /// Only Produce goes ahead of unfinished ones: its order is fixed when it is taken, and neither
    /// another Produce nor a Fetch, which changes nothing, can tell. One whose records wait for a
    /// transaction's coordinator has no order yet.
    ///
    /// Produce also waits for the disk. Pausing the reads is not enough: many connections can complete a request at once.
    fn must_wait(&self, stamp: &Stamp) -> bool {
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

    /// Whether more may come in: not while no request may be worked on, or too much is waiting for
    /// the disk, or too much of large requests is in memory.
    fn may_read(&mut self) -> bool {
        self.may_dispatch() && !self.is_disk_behind() && self.connection.has_room_for_requests()
    }

    /// Who has not logged in has little to say.
    fn frame_bytes_max(&self) -> usize {
        let all = self.kafka.request_bytes_max;
        if self.peer.login.is_over() {
            all
        } else {
            all.min(self.kafka.config.sasl_bytes_max())
        }
    }

    /// Hands whole frames to their handlers; true if one is left because no more may be worked on.
    fn take_frames(&mut self) -> Result<bool, End> {
        while self.may_dispatch() {
            let (stamp, call) = match self.waiting.take() {
                Some((stamp, call)) => (stamp, Ok(call)),
                None => match self.connection.next_frame(self.frame_bytes_max())? {
                    Some(frame) => receive(&self.kafka, &self.peer, frame),
                    None => return Ok(false),
                },
            };
            self.note_request(stamp.api);
            let reply = match call {
                Ok(call) if self.must_wait(&stamp) => {
                    self.waiting = Some((stamp, call));
                    return Ok(true);
                }
                Ok(call) => perform(call),
                Err(answer) => Reply::Now(answer),
            };
            if stamp.api == Some(ApiKey::Produce) {
                self.pipeline.asked();
            }
            self.stamps.push_back(stamp);
            self.connection.reserve(reply.memory());
            self.replies.push_back(reply);
        }
        Ok(true)
    }

    /// Moves answers that are there already to the output, so that one write carries them all.
    fn collect_answers(&mut self) -> Result<(), End> {
        while let Some(Reply::Now(_)) = self.replies.front() {
            if let Some(Reply::Now(answer)) = self.replies.pop_front() {
                self.connection.release(answer.memory());
                self.take_answer(answer)?;
            }
        }
        Ok(())
    }

    /// Takes the answers that came with the last one: requests that shared a journal block are done
    /// together, and one write carries their answers.
    async fn take_answers_behind(&mut self) -> Result<(), End> {
        while let Some(answer) = head_if_there(&mut self.replies).await {
            self.replies.pop_front();
            self.take_answer(answer)?;
        }
        Ok(())
    }

    fn take_answer(&mut self, answer: Answer) -> Result<(), End> {
        if let Some(stamp) = self.stamps.pop_front() {
            if stamp.api == Some(ApiKey::Produce) {
                self.pipeline.answered();
            }
            self.kafka.metrics.requests.answer(stamp, Instant::now());
        }
        match answer {
            Answer::Frame(pieces) => self.connection.push(pieces),
            Answer::Silent => {}
            Answer::Close(why) => return Err(End::Refused(why)),
            Answer::SendAway(why) => return Err(End::SentAway(why)),
        }
        Ok(())
    }
}

/// Waits for the first reply; those behind it wait their turn.
async fn head(replies: &mut VecDeque<Reply>) -> Answer {
    poll_fn(|context| poll_head(replies, context)).await
}

/// The first reply, if it is there.
async fn head_if_there(replies: &mut VecDeque<Reply>) -> Option<Answer> {
    poll_fn(|context| match poll_head(replies, context) {
        Poll::Ready(answer) => Poll::Ready(Some(answer)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

fn poll_head(replies: &mut VecDeque<Reply>, context: &mut Context<'_>) -> Poll<Answer> {
    match replies.front_mut() {
        Some(Reply::Later(future) | Reply::Ordering(_, future)) => future.as_mut().poll(context),
        // Finished responses leave through `collect_answers`, which releases their memory.
        Some(Reply::Now(_)) | None => Poll::Pending,
    }
}
