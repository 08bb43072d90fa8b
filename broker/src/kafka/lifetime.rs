//! The task of one connection: it runs the requests that the [`super::stage`] does not, and ends the
//! connection. A client that only produces leaves it asleep.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use tokio::time::{Instant, timeout_at};

use super::KafkaApi;
use super::call::Client;
use super::connection_limits::Slot;
use super::revocation::revoked;
use super::session::Session;
use super::stage::SharedSession;
use crate::net::alarm::Alarm;
use crate::net::close_reason::CloseReason;
use crate::net::messages::Closing;
use crate::net::stream::Stream;
use crate::scheduler::turns::is_turn_over;

/// The socket is closed when this is dropped, however the task ends.
struct Connection<'a> {
    kafka: &'a KafkaApi,
    peer: &'a Client,
    session: SharedSession,
}

/// Serves a connection until its socket is closed.
pub(super) async fn serve(
    kafka: Rc<KafkaApi>,
    stream: Stream,
    mut client: Client,
    slot: Option<Rc<Slot>>,
) {
    client.has_sendfile = stream.sendfile_socket().is_some();
    let peer = Rc::new(client);
    let create = |place| Session::new(&kafka, &peer, slot.clone(), stream, place);
    let connection = Connection {
        kafka: &kafka,
        peer: &peer,
        session: kafka.stage.add(create),
    };
    let _registration = kafka.network.drain().register();
    let end = tokio::select! {
        biased;
        end = revoked(&kafka, &peer) => end,
        end = connection.run() => end,
        () = Slot::evicted(slot.as_deref()) => CloseReason::Refused("max.connections exceeded".to_owned()),
    };
    connection.close(Closing::Now).await;
    kafka.metrics.connections.record_close(end.category());
    end.log(peer.address);
}

impl Connection<'_> {
    /// Serves requests, and then closes the socket after their responses.
    async fn run(&self) -> CloseReason {
        match self.serve_requests().await {
            Ok(until) => self.drain(until).await,
            Err(end) => {
                self.close(Closing::AfterResponses).await;
                end
            }
        }
    }

    /// Polls `step` until it is ready, and passes its commands on to the socket.
    async fn drive<T>(&self, mut step: impl FnMut(&mut Session, &mut Context<'_>) -> Poll<T>) -> T {
        poll_fn(|context| {
            let mut session = self.session.borrow_mut();
            session.set_task(context);
            let polled = step(&mut session, context);
            self.kafka.stage.loops.flush();
            polled
        })
        .await
    }

    /// Returns the deadline of the node's drain, or why the session has ended before that.
    async fn serve_requests(&self) -> Result<Instant, CloseReason> {
        let (drain, partitions) = (self.kafka.network.drain(), &self.kafka.partitions);
        // These outlive the steps, because joining and leaving a list of all connections touches the
        // memory of others.
        let mut drain_changed = pin!(drain.changed());
        let mut capacity = pin!(partitions.capacity_available());
        let mut unmuted = Alarm::default();
        let step = |session: &mut Session, context: &mut Context<'_>| loop {
            if session.advance(Some(context), is_turn_over) {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            if let Some(end) = session.take_end() {
                return Poll::Ready(Err(end));
            }
            if let Some(until) = session.drain_deadline() {
                return Poll::Ready(Ok(until));
            }
            if session.waits_for_earlier_requests() && capacity.as_mut().poll(context).is_ready() {
                capacity.set(partitions.capacity_available());
            } else if drain_changed.as_mut().poll(context).is_ready() {
                drain_changed.set(drain.changed());
            } else if unmuted.poll(session.muted_until, context).is_pending() {
                return Poll::Pending;
            }
        };
        self.drive(step).await
    }

    /// Sends the outstanding responses at shutdown. A producer that misses the one naming the new
    /// leader may stall for seconds.
    async fn drain(&self, until: Instant) -> CloseReason {
        let answered = self.drive(|session, context| {
            session.advance(Some(context), || false);
            match session.take_failure() {
                None if session.has_replies() => Poll::Pending,
                failure => Poll::Ready(failure),
            }
        });
        if let Ok(Some(failure)) = timeout_at(until, answered).await {
            self.close(Closing::AfterResponses).await;
            return failure;
        }
        self.close(Closing::Drain(until)).await;
        self.session.borrow_mut().port.take_end()
    }

    /// Returns when the socket is closed.
    async fn close(&self, closing: Closing) {
        self.peer.stall.end(&self.kafka.awaited_commits);
        self.kafka.shares.connection_closed(self.peer.id);
        self.session.borrow_mut().close(closing);
        self.drive(|session, _| match session.port.is_closed() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.session.borrow_mut().close(Closing::Now);
        self.kafka.stage.loops.flush();
    }
}
