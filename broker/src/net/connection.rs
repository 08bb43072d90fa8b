//! One client socket: frames in and bytes out, within the memory budgets and timeouts.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::Network;
use super::budget::RequestShare;
use super::charge::Charge;
use super::close_reason::CloseReason;
use super::input::Input;
use super::output::Output;
use super::pace::Pace;
use super::piece::Piece;
use super::read_ahead::ReadAheadJobs;
use super::stream::Stream;
use super::watchdog::Watchdog;
use crate::limits::{SMALL_RESPONSE_BYTES, TRANSFER_STALL_MAX, UNREAD_RESPONSE_CHECK};
use crate::memory::MemoryLimit;
use crate::metrics::Transfers;
use crate::task::pause;

/// What decides which deadline applies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub(super) may_read: bool,
    /// No request is in progress.
    pub(super) is_idle: bool,
}

/// The transport of a connection, on the shard thread or on a network thread.
pub(crate) struct Connection {
    /// `connections.max.idle.ms`.
    idle_max: Duration,
    /// The counters of the thread that it is on.
    transfers: Arc<Transfers>,
    stream: Stream,
    watchdog: Arc<Watchdog>,
    input: Input,
    output: Output,
    read_ahead: ReadAheadJobs,
    /// When bytes last moved in either direction.
    last_activity: Instant,
    /// Progress of a partly received frame, while the broker is reading.
    pace: Option<Pace>,
    /// This connection's share of the memory for large requests.
    requests: RequestShare,
    /// This connection's share of the memory for responses.
    responses: Charge,
    memory: MemoryLimit,
}

impl Connection {
    pub(crate) fn new(network: &Network, stream: Stream) -> Self {
        network.watchdog.watch(stream.shared_socket());
        Self {
            watchdog: Arc::clone(&network.watchdog),
            idle_max: network.idle_max,
            transfers: Arc::clone(&network.metrics.connections.transfers),
            stream,
            input: network.input(),
            output: Output::default(),
            read_ahead: ReadAheadJobs::default(),
            last_activity: Instant::now(),
            pace: None,
            requests: network.request_share(),
            responses: network.response_charge(),
            memory: network.memory,
        }
    }

    /// Registers the socket with the calling thread's runtime.
    pub(super) fn adopt(self, transfers: Arc<Transfers>) -> io::Result<Self> {
        let stream = self.stream.adopt()?;
        self.watchdog.watch(stream.shared_socket());
        Ok(Self {
            stream,
            transfers,
            ..self
        })
    }

    /// When bytes last moved in either direction.
    pub(crate) fn last_activity(&self) -> Instant {
        self.last_activity
    }

    pub(super) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.poll_readable(context)
    }

    /// The next complete frame that was received.
    pub(crate) fn next_frame(&mut self, bytes_max: usize) -> Result<Option<BytesMut>, CloseReason> {
        let frame = self.input.next_frame(bytes_max)?;
        if frame.is_some() {
            self.pace = None;
        }
        Ok(frame)
    }

    pub(super) fn is_inside_frame(&self) -> bool {
        self.input.is_inside_frame()
    }

    /// No request is in progress: returns the receive buffer to the pool, unless a frame has begun.
    pub(crate) fn release_buffer(&mut self) {
        self.count_requests(0);
        self.input.shrink();
    }

    /// Stops counting the frames that were taken, except for the `queued` bytes of them.
    fn count_requests(&mut self, queued: usize) {
        self.requests.hold(self.input.committed() + queued);
    }

    pub(crate) fn has_room_for_requests(&mut self) -> bool {
        if self.input.has_room_for_frame() {
            self.requests.cancel_retry();
            return true;
        }
        self.requests.may_grow(self.input.is_inside_frame())
    }

    /// Queues a frame for the next [`Self::send`].
    pub(crate) fn push(&mut self, pieces: Vec<Piece>) {
        let room = (self.memory.responses()).saturating_sub(self.responses.total());
        self.output.push(pieces, room as u64);
        self.count_responses();
    }

    fn count_responses(&mut self) {
        self.responses.set(self.output.memory());
    }

    /// How long a transfer may make no progress.
    fn stall_timeout(&self) -> Duration {
        TRANSFER_STALL_MAX.min(self.idle_max)
    }

    /// When to call [`Self::check_deadline`].
    pub(crate) fn next_check(&mut self, demand: Demand) -> Option<Instant> {
        let deadline = self.deadline(demand);
        deadline.into_iter().chain(self.requests.retry()).min()
    }

    /// The stall deadline while a request is being received, or the idle deadline, if either
    /// applies.
    fn deadline(&mut self, demand: Demand) -> Option<Instant> {
        if demand.may_read && self.input.is_inside_frame() {
            let stall_timeout = self.stall_timeout();
            self.pace
                .get_or_insert_with(|| Pace::begin(stall_timeout))
                .deadline()
        } else {
            self.pace = None;

            self.last_activity
                .checked_add(self.idle_max)
                .filter(|_| demand.is_idle)
        }
    }

    pub(crate) fn check_deadline(&mut self, demand: Demand) -> Result<(), CloseReason> {
        let is_expired = self
            .deadline(demand)
            .is_some_and(|deadline| Instant::now() >= deadline);
        match self.pace {
            _ if !is_expired => Ok(()),
            Some(_) => Err(CloseReason::SlowRequest(self.input.held())),
            None => Err(CloseReason::Idle(self.idle_max)),
        }
    }

    /// Reads the available bytes. `queued` counts those of earlier frames that wait in a queue.
    pub(crate) fn receive(&mut self, queued: usize) -> Result<(), CloseReason> {
        let bytes_max = (self.requests).claim_buffer(|limit| self.input.next_committed(limit));
        match self.input.try_read_within(&mut self.stream, bytes_max) {
            Ok(0) if self.input.is_inside_frame() => Err(CloseReason::Truncated),
            Ok(0) => Err(CloseReason::Closed),
            Ok(read) => {
                self.last_activity = Instant::now();
                self.transfers.received(read);
                if let Some(pace) = &mut self.pace {
                    pace.on_progress(read);
                }
                self.count_requests(queued);
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.count_requests(queued);
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::OutOfMemory => Err(CloseReason::Refused(
                "the node has no memory for this request now".to_owned(),
            )),
            Err(error) => Err(error.into()),
        }
    }

    fn is_all_sent(&self) -> bool {
        self.output.is_empty() && !self.stream.holds_output()
    }

    fn try_send(&mut self) -> io::Result<usize> {
        let sent = self.output.try_send(&mut self.stream)?;
        self.transfers.sent(sent);
        self.count_responses();
        if self.is_all_sent() {
            self.output.shrink();
            self.last_activity = Instant::now();
        }
        Ok(sent)
    }

    /// Sends small responses with one system call. Returns whether nothing is left for
    /// [`Self::send`].
    pub(super) fn send_at_once(&mut self) -> Result<bool, CloseReason> {
        if self.output.starts_in_memory()
            && self.output.memory() <= SMALL_RESPONSE_BYTES
            && let Err(error) = self.try_send()
            && error.kind() != io::ErrorKind::WouldBlock
        {
            return Err(error.into());
        }
        Ok(self.is_all_sent())
    }

    pub(crate) async fn send(&mut self) -> Result<(), CloseReason> {
        let mut pace = None;
        while !self.is_all_sent() {
            let cold = self.output.cold();
            if let Some(ahead) = self.output.read_ahead() {
                self.read_ahead.start(ahead).await;
            }
            if let Some(cold) = cold {
                let read = spawn_blocking(|| cold.read()).await;
                self.output.warmed(&read.map_err(io::Error::other)??);
            }
            match self.try_send() {
                Ok(sent) => {
                    pace.iter_mut()
                        .for_each(|pace: &mut Pace| pace.on_progress(sent));
                    if !self.output.is_empty() {
                        pause().await;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.transfers.stalled();
                    let stall_timeout = self.stall_timeout();
                    let pace = pace.get_or_insert_with(|| Pace::begin(stall_timeout));
                    self.await_writable(pace.deadline()).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    async fn await_writable(&mut self, deadline: Option<Instant>) -> Result<(), CloseReason> {
        // Nothing is read during this wait, so a partly received request must not count as stalled.
        self.pace = None;
        // Some responses cannot be sent from files, such as metadata and the records of views.
        let mut others_max = 2 * self.memory.unread_responses();
        loop {
            let (held, now) = (self.responses.held(), Instant::now());
            let others = self.responses.total().saturating_sub(held);
            let takes_too_much = held > SMALL_RESPONSE_BYTES && others > others_max;
            if takes_too_much || deadline.is_some_and(|deadline| now >= deadline) {
                return Err(CloseReason::SlowReader(held));
            }
            let check = now + UNREAD_RESPONSE_CHECK;
            let check = deadline.map_or(check, |deadline| deadline.min(check));
            if let Ok(writable) = timeout_at(check, self.stream.writable()).await {
                return Ok(writable?);
            }
            others_max = self.memory.unread_responses();
        }
    }

    /// Ends the output and discards input until the client closes: with unread input, the kernel
    /// would drop what was sent last.
    pub(crate) async fn drain(&mut self, until: Instant) -> CloseReason {
        if let Err(error) = self.stream.end_output() {
            return error.into();
        }

        // A timeout does not fire while the socket is readable.
        while Instant::now() < until
            && let Ok(Ok(())) = timeout_at(until, self.stream.readable()).await
        {
            match self.input.try_discard(&mut self.stream) {
                Ok(0) => return CloseReason::Shutdown,
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                    return CloseReason::Shutdown;
                }
                Ok(_) | Err(_) => {}
            }
        }

        // Some clients do not poll an idle socket. They would notice the close only after sending
        // their next request, meant for the restarted node, and would back off as after a failure.
        // A reset makes that send fail at once.
        match self.stream.reset_when_closed() {
            Ok(()) => CloseReason::Shutdown,
            Err(error) => error.into(),
        }
    }

    /// Closes the socket.
    pub(crate) fn close(mut self) {
        self.stream.send_close_notify();
    }
}
