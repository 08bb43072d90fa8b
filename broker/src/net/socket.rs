//! The half of a connection that has the socket: it receives and decodes requests, and encodes and
//! sends responses. A [`super::loops`] loop visits it, and no visit waits.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::alarm::Alarm;
use super::charge::Charge;
use super::close_reason::CloseReason;
use super::connection::{Connection, Demand};
use super::messages::{Closing, Decoder, Event, Frame, Payload, Terms};
use crate::limits::{READ_AHEAD_BYTES, RESPONSE_BYTES_HIGH};
use crate::metrics::Transfers;
use crate::task::spawn_local;

pub(super) struct Socket<T> {
    /// `None` while `transfer` has it.
    connection: Option<Box<Connection>>,
    transfer: Option<Transfer>,
    /// Schedules a visit in the present loop.
    pub(super) waker: Waker,
    /// Set after a move, until the socket is registered with its new thread.
    new_thread: Option<Arc<Transfers>>,
    /// Counts it among the connections of a network thread.
    counted: Option<Charge>,
    decode: Decoder<T>,
    pub(super) terms: Terms,
    pub(super) closing: Option<Closing>,
    responses: Vec<(Payload, Option<Charge>)>,
    /// Frames that have no response yet.
    unanswered: usize,
    /// The weight of the frames that may still be in the session's queue.
    queued: usize,
    /// The length of the responses that the session still counts as unsent.
    unreported: usize,
    has_input_ended: bool,
    has_reported_silence: bool,
    alarm: Alarm,
}

/// A task that sends what one system call cannot: a large response, records in files, or anything
/// to a client that does not read. Nothing is received meanwhile.
struct Transfer(JoinHandle<(Box<Connection>, Result<(), CloseReason>)>);

impl Drop for Transfer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Transfer {
    /// Sends the output, and then drains the connection if there is a time for that.
    fn start(mut connection: Box<Connection>, drain_until: Option<Instant>) -> Self {
        Self(spawn_local(async move {
            let mut result = connection.send().await;
            if let Some(until) = drain_until.filter(|_| result.is_ok()) {
                result = Err(connection.drain(until).await);
            }
            (connection, result)
        }))
    }
}

impl<T> Socket<T> {
    pub(super) fn new(connection: Connection, terms: Terms, decode: Decoder<T>) -> Box<Self> {
        Box::new(Self {
            connection: Some(Box::new(connection)),
            transfer: None,
            waker: Waker::noop().clone(),
            new_thread: None,
            counted: None,
            decode,
            terms,
            closing: None,
            responses: Vec::new(),
            unanswered: 0,
            queued: 0,
            unreported: 0,
            has_input_ended: false,
            has_reported_silence: false,
            alarm: Alarm::default(),
        })
    }

    /// Prepares the move to a network thread, which has these counters.
    pub(super) fn move_to(&mut self, transfers: Arc<Transfers>, counted: Charge) {
        (self.new_thread, self.counted) = (Some(transfers), Some(counted));
        // A timer belongs to the runtime that created it.
        self.alarm = Alarm::default();
    }

    pub(super) fn on_response(&mut self, payload: Payload, charge: Option<Charge>) {
        self.unanswered -= 1;
        self.responses.push((payload, charge));
    }

    pub(super) fn on_taken(&mut self, weight: usize) {
        self.queued -= weight;
    }

    /// Sends and receives what it can, and stops decoding at `stop_at`. Returns whether it has more
    /// to do. If not, its waker or a command leads to the next visit.
    ///
    /// # Errors
    /// The socket has to be closed.
    pub(super) fn visit(
        &mut self,
        stop_at: Instant,
        report: &mut impl FnMut(Event<T>),
    ) -> Result<bool, CloseReason> {
        if matches!(self.closing, Some(Closing::Now)) {
            return Err(CloseReason::Closed);
        }
        if !self.send()? {
            return Ok(false);
        }
        if self.closing.is_some() {
            return Err(CloseReason::Closed);
        }

        let has_more = self.receive(stop_at, report).unwrap_or_else(|end| {
            self.has_input_ended = true;
            report(Event::InputEnded(end));
            false
        });
        // The session needs to know this only when it has a request that might wait for it.
        if self.unanswered > 0 && self.unreported >= RESPONSE_BYTES_HIGH / 2 {
            report(Event::Sent(std::mem::take(&mut self.unreported)));
        }
        Ok(has_more)
    }

    /// Returns whether all responses are sent.
    fn send(&mut self) -> Result<bool, CloseReason> {
        loop {
            if let Some(Transfer(task)) = &mut self.transfer {
                let context = &mut Context::from_waker(&self.waker);
                let Poll::Ready(finished) = Pin::new(task).poll(context) else {
                    return Ok(false);
                };
                self.transfer = None;
                let (connection, result) = finished.map_err(io::Error::other)?;
                self.connection = Some(connection);
                result?;
            }
            if let Some(transfers) = self.new_thread.take()
                && let Some(connection) = self.connection.take()
            {
                self.connection = Some(Box::new(connection.adopt(transfers)?));
            }

            let connection = self.connection.as_mut().expect("no transfer has it");
            for (payload, _charge) in self.responses.drain(..) {
                self.unreported += payload.length();
                connection.push(payload.into_pieces().map_err(CloseReason::Refused)?);
            }
            let drain_until = match self.closing {
                Some(Closing::Drain(until)) => Some(until),
                Some(Closing::Now | Closing::AfterResponses) | None => None,
            };
            if connection.send_at_once()? && drain_until.is_none() {
                return Ok(true);
            }
            let connection = self.connection.take();
            self.transfer = connection.map(|it| Transfer::start(it, drain_until));
        }
    }

    fn may_take_frames(&self) -> bool {
        let terms = self.terms;
        !terms.is_held
            && self.queued < READ_AHEAD_BYTES
            && (terms.is_authenticated || self.unanswered == 0)
    }

    fn connection(&mut self) -> &mut Connection {
        self.connection.as_mut().expect("all responses are sent")
    }

    /// Reads at most once, and reports the complete frames. Returns whether it has more to do.
    ///
    /// # Errors
    /// The input has ended.
    fn receive(
        &mut self,
        stop_at: Instant,
        report: &mut impl FnMut(Event<T>),
    ) -> Result<bool, CloseReason> {
        if self.has_input_ended {
            return Ok(false);
        }
        let mut has_read = false;
        loop {
            if self.take_frames(stop_at, report)? {
                return Ok(true);
            }
            let (is_idle, may_take) = (self.unanswered == 0, self.may_take_frames());
            let connection = self.connection.as_mut().expect("all responses are sent");
            if is_idle {
                connection.release_buffer();
            }
            let may_read = may_take && connection.has_room_for_requests();
            let context = &mut Context::from_waker(&self.waker);
            if !may_read || connection.poll_readable(context)?.is_pending() {
                return self.check_timers(Demand { may_read, is_idle }, report);
            }
            if std::mem::replace(&mut has_read, true) {
                return Ok(true);
            }
            connection.receive(self.queued)?;
        }
    }

    /// Returns true if the time is over. A small request can decompress to a large size.
    fn take_frames(
        &mut self,
        stop_at: Instant,
        report: &mut impl FnMut(Event<T>),
    ) -> Result<bool, CloseReason> {
        let (terms, mut has_taken) = (self.terms, false);
        while self.may_take_frames() {
            if has_taken && self.connection().is_inside_frame() && Instant::now() >= stop_at {
                return Ok(true);
            }
            let Some(bytes) = self.connection().next_frame(terms.frame_bytes_max)? else {
                break;
            };
            let length = bytes.len();
            let (request, decoded_bytes) = (self.decode)(bytes, terms.is_authenticated);
            let frame = Frame {
                request,
                bytes: length,
                decoded_bytes,
                received_at: self.connection().last_activity(),
            };
            self.unanswered += 1;
            self.queued += frame.weight();
            (has_taken, self.has_reported_silence) = (true, false);
            report(Event::Frame(frame));
        }
        Ok(false)
    }

    /// Sets the alarm. Returns true if it has expired without ending the input.
    fn check_timers(
        &mut self,
        demand: Demand,
        report: &mut impl FnMut(Event<T>),
    ) -> Result<bool, CloseReason> {
        let is_watched = demand.is_idle && demand.may_read && !self.has_reported_silence;
        let silence = self.terms.silence_max.filter(|_| is_watched);
        let silent_at = silence.map(|time| self.connection().last_activity() + time);
        let check_at = self.connection().next_check(demand);
        let wake_at = silent_at.into_iter().chain(check_at).min();
        let context = &mut Context::from_waker(&self.waker);
        if self.alarm.poll(wake_at, context).is_pending() {
            return Ok(false);
        }
        if wake_at == silent_at {
            self.has_reported_silence = true;
            report(Event::Silent);
        }
        self.connection().check_deadline(demand)?;
        Ok(true)
    }

    pub(super) fn close(self) {
        if let Some(connection) = self.connection {
            connection.close();
        }
    }
}
