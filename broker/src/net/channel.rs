//! A session's view of its connection, whichever thread has the socket.

use std::io;
use std::sync::Arc;

use tokio::time::Instant;

use super::Network;
use super::charge::Charge;
use super::close_reason::CloseReason;
use super::connection::Connection;
use super::exchange::{Closing, Exchange};
pub(crate) use super::exchange::{Demand, Frame};
use super::piece::Piece;
use super::pump::{self, Socket};
use super::remote::Remote;
use super::stream::Stream;
use crate::limits::RESPONSE_BYTES_HIGH;

/// Receives frames and sends responses. `T` is the result of inspecting a frame on a network
/// thread.
pub(crate) struct Channel<T> {
    location: Location<T>,
    /// Finished responses that wait for earlier ones.
    queued: Charge,
}

#[expect(clippy::large_enum_variant, reason = "every connection begins inline")]
enum Location<T> {
    Inline(Connection),
    Remote(Remote<T>),
}

impl<T: Send + 'static> Channel<T> {
    pub(crate) fn new(network: &Network, stream: Stream) -> Self {
        Self {
            location: Location::Inline(Connection::new(network, stream)),
            queued: network.response_charge(),
        }
    }

    /// Whether the socket is on the shard thread.
    pub(crate) fn is_inline(&self) -> bool {
        matches!(self.location, Location::Inline(_))
    }

    /// Moves the socket to a network thread, if there is one and it is not there yet. Nothing may
    /// be unsent.
    pub(crate) fn offload(
        &mut self,
        network: &Network,
        frame_bytes_max: usize,
        inspect: impl FnMut(&[u8]) -> Option<T> + Send + 'static,
    ) {
        if !self.is_inline() {
            return;
        }
        let Some(thread) = network
            .threads
            .choose_for_client(network.open_connections())
        else {
            return;
        };
        let exchange = Arc::new(Exchange::new(network, self.last_activity()));
        let remote = Location::Remote(Remote::new(network, Arc::clone(&exchange)));
        if let Location::Inline(connection) = std::mem::replace(&mut self.location, remote) {
            thread.spawn(pump::run(
                connection,
                Arc::clone(&thread.transfers),
                Socket(exchange),
                frame_bytes_max,
                inspect,
            ));
        }
    }

    /// When bytes last moved in either direction.
    pub(crate) fn last_activity(&self) -> Instant {
        match &self.location {
            Location::Inline(connection) => connection.last_activity(),
            Location::Remote(remote) => remote.last_activity(),
        }
    }

    /// Waits until [`Self::receive`] has something to do.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        match &self.location {
            Location::Inline(connection) => connection.readable().await?,
            Location::Remote(remote) => remote.readable().await,
        }
        Ok(())
    }

    pub(crate) fn receive(&mut self) -> Result<(), CloseReason> {
        match &mut self.location {
            Location::Inline(connection) => connection.receive().map(|_bytes| ()),
            Location::Remote(remote) => remote.receive(),
        }
    }

    /// The next complete frame that was received.
    pub(crate) fn next_frame(&mut self, bytes_max: usize) -> Result<Option<Frame<T>>, CloseReason> {
        match &mut self.location {
            Location::Inline(connection) => {
                Ok(connection.next_frame(bytes_max)?.map(|bytes| Frame {
                    bytes,
                    received_at: connection.last_activity(),
                    inspection: None,
                }))
            }
            Location::Remote(remote) => remote.next_frame(bytes_max),
        }
    }

    /// Releases the connection's request memory. No request may be in progress.
    pub(crate) fn release_buffer(&mut self) {
        match &mut self.location {
            Location::Inline(connection) => connection.release_buffer(),
            Location::Remote(remote) => remote.release_buffer(),
        }
    }

    pub(crate) fn has_room_for_requests(&mut self) -> bool {
        match &mut self.location {
            Location::Inline(connection) => connection.has_room_for_requests(),
            // The network thread keeps to the budget, and taking its frames costs no memory.
            Location::Remote(_) => true,
        }
    }

    pub(crate) fn has_room_for_responses(&self) -> bool {
        let unsent = match &self.location {
            Location::Inline(connection) => connection.unsent_memory(),
            Location::Remote(remote) => remote.unsent_memory(),
        };
        self.queued.held() + unsent < RESPONSE_BYTES_HIGH
    }

    /// Counts a finished response that cannot be sent yet.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.queued.set(self.queued.held() + bytes);
    }

    /// Undoes [`Self::reserve`].
    pub(crate) fn release(&mut self, bytes: usize) {
        self.queued.set(self.queued.held() - bytes);
    }

    /// Queues a frame for the next [`Self::send`].
    pub(crate) fn push(&mut self, pieces: Vec<Piece>) {
        match &mut self.location {
            Location::Inline(connection) => connection.push(pieces),
            Location::Remote(remote) => remote.push(pieces),
        }
    }

    /// Sends what is queued; waits for a client that does not read. `is_idle` says that no other
    /// response is due.
    pub(crate) async fn send(&mut self, is_idle: bool) -> Result<(), CloseReason> {
        match &mut self.location {
            Location::Inline(connection) => connection.send().await,
            Location::Remote(remote) => remote.send(is_idle).await,
        }
    }

    /// To be called before each wait. Returns when to call [`Self::check_deadline`].
    pub(crate) fn next_check(&mut self, demand: Demand) -> Option<Instant> {
        match &mut self.location {
            Location::Inline(connection) => connection.next_check(demand),
            Location::Remote(remote) => remote.next_check(demand),
        }
    }

    pub(crate) fn check_deadline(&mut self, demand: Demand) -> Result<(), CloseReason> {
        match &mut self.location {
            Location::Inline(connection) => connection.check_deadline(demand),
            Location::Remote(remote) => remote.check_deadline(),
        }
    }

    /// Ends the output and discards input until the client closes.
    pub(crate) async fn drain(&mut self, until: Instant) -> CloseReason {
        match &mut self.location {
            Location::Inline(connection) => connection.drain(until).await,
            Location::Remote(remote) => remote.close(Closing::Drain(until)).await,
        }
    }

    /// Returns when the socket is closed.
    pub(crate) async fn close(self) {
        match self.location {
            Location::Inline(connection) => connection.close(),
            Location::Remote(remote) => drop(remote.close(Closing::Now).await),
        }
    }
}
