//! Reads the requests of one Fluvio connection, and sends their responses in any order.
//!
//! Each request has its own task, which ends with the connection. Idle connections are never
//! closed, because a watching client would not reconnect and would miss new topics.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use bytes::Bytes;
use thalweg_wire::codec::DecodeError;
use thalweg_wire::fluvio::api::RequestHeader;
use thalweg_wire::frame::FrameError;
use tokio::net::TcpStream;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::directory::Directory;
use super::session::Session;
use super::{FluvioApi, ListenerKind, admin, data};
use crate::kafka::listener::establish;
use crate::kafka::local::LocalClient;
use crate::limits::{RESPONSE_BYTES_HIGH, TRANSFER_STALL_MAX};
use crate::metrics::CloseCategory;
use crate::net::budget::RequestShare;
use crate::net::charge::Charge;
use crate::net::input::Input;
use crate::net::output::Output;
use crate::net::pace::Pace;
use crate::net::piece::Piece;
use crate::net::stream::Stream;
use crate::security::Authentication;
use crate::task::{in_turns, pause};

/// The largest request, as in Fluvio.
const FRAME_BYTES_MAX: usize = 32 << 20;

/// Requests and streams in flight on one connection. Each partition that is read takes a stream.
const IN_FLIGHT_MAX: usize = 1_280;

/// The listener name that the Kafka handlers see.
const LISTENER: &str = "FLUVIO";

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    #[error("the client closed the connection")]
    Closed,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    #[error("request {0} is not supported on this listener")]
    Unknown(u16),
    #[error("version {1} of request {0} is not supported")]
    Version(u16, i16),
    #[error("timed out receiving a request")]
    SlowRequest,
    #[error("timed out sending a response: the client reads too slowly")]
    SlowReader,
    #[error("a request failed: {0}")]
    Failed(JoinError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl End {
    fn reason(&self) -> CloseCategory {
        match self {
            Self::Closed | Self::Io(_) => CloseCategory::Client,
            Self::Frame(_)
            | Self::Malformed(_)
            | Self::Unknown(_)
            | Self::Version(..)
            | Self::Failed(_) => CloseCategory::Refused,
            Self::SlowRequest | Self::SlowReader => CloseCategory::Stalled,
        }
    }
}

struct Connection {
    session: Rc<Session>,
    kind: ListenerKind,
    stream: Stream,
    input: Input,
    output: Output,
    in_flight: JoinSet<Result<(), End>>,
    /// This connection's share of the memory for large requests.
    requests: RequestShare,
    /// This connection's share of the memory for responses.
    responses: Charge,
    /// The disk's turn in which this connection has last read.
    disk_turn: u64,
    receiving: Option<Pace>,
    sending: Option<Pace>,
}

/// Serves a connection until it ends.
pub(super) async fn serve(
    fluvio: Rc<FluvioApi>,
    directory: Rc<Directory>,
    kind: ListenerKind,
    stream: TcpStream,
    address: SocketAddr,
) {
    let Ok(reached) = stream.local_addr() else {
        return;
    };
    let login = Authentication::default();
    let Some(stream) = establish(
        &fluvio.kafka,
        stream,
        address,
        LISTENER,
        fluvio.config.fluvio_certificates(),
        &login,
    )
    .await
    else {
        return;
    };
    let kafka = LocalClient::new(&fluvio.kafka, address, LISTENER, "fluvio", login);
    let mut connection = Connection {
        kind,
        stream,
        input: fluvio.network.input(),
        output: Output::default(),
        in_flight: JoinSet::new(),
        requests: fluvio.network.request_share(),
        responses: fluvio.network.response_charge(),
        disk_turn: fluvio.partitions.disk_turns(),
        receiving: None,
        sending: None,
        session: Rc::new(Session::new(Rc::clone(&fluvio), directory, kafka, reached)),
    };
    let end = loop {
        if let Err(end) = connection.turn().await {
            break end;
        }
    };
    connection.stream.send_close_notify();
    fluvio.metrics.connections.record_close(end.reason());
    match end.reason() {
        CloseCategory::Client => {
            tracing::debug!(%address, %end, "connection of a Fluvio client ended");
        }
        CloseCategory::Idle
        | CloseCategory::Refused
        | CloseCategory::Stalled
        | CloseCategory::Storage => {
            tracing::warn!(%address, %end, "connection of a Fluvio client closed");
        }
    }
}

impl Connection {
    async fn turn(&mut self) -> Result<(), End> {
        // Read once: a throttle that ended in mid-turn would leave requests without anything to
        // wake them.
        let throttled = self.session.kafka.throttled_until();
        if throttled.is_none() {
            self.take_frames()?;
        }
        self.send()?;
        if !self.input.is_inside_frame() {
            self.input.shrink();
        }
        if self.in_flight.is_empty() || !self.input.is_inside_frame() {
            self.requests.hold(self.input.held());
        }
        let may_read = throttled.is_none() && self.may_read();
        let alarms = [self.deadline(may_read), throttled, self.requests.retry()];
        let alarm = alarms.into_iter().flatten().min();
        tokio::select! {
            biased;
            () = self.session.outbox.arrived() => {}
            writable = self.stream.writable(), if self.is_sending() => writable?,
            readable = self.stream.readable(), if may_read => {
                readable?;
                self.receive()?;
                pause().await;
            }
            Some(ended) = self.in_flight.join_next() => ended.map_err(End::Failed)??,
            () = self.session.fluvio.partitions.capacity_available(), if !may_read => {}
            () = sleep_until(alarm.unwrap_or_else(Instant::now)), if alarm.is_some() => {
                return self.check_deadline();
            }
        }
        Ok(())
    }

    /// Whether the limits on requests in flight and on unsent responses allow another request.
    fn may_begin(&self) -> bool {
        self.in_flight.len() < IN_FLIGHT_MAX && self.responses.held() < RESPONSE_BYTES_HIGH
    }

    /// TLS may still hold bytes that it took from the output.
    fn is_sending(&self) -> bool {
        !self.output.is_empty() || self.stream.holds_output()
    }

    fn may_read(&mut self) -> bool {
        let partitions = &self.session.fluvio.partitions;
        self.may_begin()
            && (!partitions.is_disk_behind() || partitions.disk_turns() != self.disk_turn)
            && self.requests.may_grow(self.input.is_inside_frame())
    }

    /// When a partial request or response times out.
    fn deadline(&mut self, may_read: bool) -> Option<Instant> {
        let begin = || Pace::begin(TRANSFER_STALL_MAX);
        let is_receiving = may_read && self.input.is_inside_frame();
        self.receiving = is_receiving.then(|| self.receiving.unwrap_or_else(begin));
        let is_sending = self.is_sending();
        self.sending = is_sending.then(|| self.sending.unwrap_or_else(begin));
        let paces = [self.receiving, self.sending].into_iter().flatten();
        paces.filter_map(|pace| pace.deadline()).min()
    }

    fn check_deadline(&self) -> Result<(), End> {
        let is_over = |pace: Option<Pace>| {
            let deadline = pace.and_then(|pace| pace.deadline());
            deadline.is_some_and(|deadline| Instant::now() >= deadline)
        };
        if is_over(self.receiving) {
            Err(End::SlowRequest)
        } else if is_over(self.sending) {
            Err(End::SlowReader)
        } else {
            Ok(())
        }
    }

    fn receive(&mut self) -> Result<(), End> {
        match self.input.try_read(&mut self.stream) {
            Ok(0) => Err(End::Closed),
            Ok(read) => {
                self.disk_turn = self.session.fluvio.partitions.disk_turns();
                let metrics = &self.session.fluvio.metrics;
                metrics.connections.transfers.received(read);
                if let Some(pace) = &mut self.receiving {
                    pace.on_progress(read);
                }
                self.requests.hold(self.input.held());
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Starts a task for each complete request.
    fn take_frames(&mut self) -> Result<(), End> {
        while self.may_begin() {
            let Some(frame) = self.input.next_frame(FRAME_BYTES_MAX)? else {
                return Ok(());
            };
            self.receiving = None;
            let (header, body) = RequestHeader::split_from(frame)?;
            self.begin(header, body);
        }
        Ok(())
    }

    fn begin(&mut self, header: RequestHeader, body: Bytes) {
        let session = Rc::clone(&self.session);
        match self.kind {
            ListenerKind::Admin => {
                let response = admin::handle(session, header, body);
                self.in_flight.spawn_local(in_turns(response));
            }
            ListenerKind::Data => {
                // Produce requests are appended in the order of their arrival.
                let turn = session.turn_of(&header);
                let response = data::handle(session, header, body, turn);
                self.in_flight.spawn_local(in_turns(response));
            }
        }
    }

    fn send(&mut self) -> Result<(), End> {
        for frame in self.session.outbox.take() {
            self.output.push(vec![Piece::Bytes(frame)], 0);
        }
        while self.is_sending() {
            match self.output.try_send(&mut self.stream) {
                Ok(sent) => {
                    let metrics = &self.session.fluvio.metrics;
                    metrics.connections.transfers.sent(sent);
                    if let Some(pace) = &mut self.sending {
                        pace.on_progress(sent);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.into()),
            }
        }
        self.responses.set(self.output.memory());
        Ok(())
    }
}
