//! A session's view of its connection, whichever thread has the socket.

use std::io;
use std::sync::Arc;

use tokio::time::Instant;

use super::Network;
use super::charge::Charge;
use super::connection::Connection;
use super::end::End;
pub(crate) use super::exchange::Frame;
use super::exchange::{Closing, Exchange};
use super::piece::Piece;
use super::pump::{self, Socket};
use super::remote::Remote;
use super::stream::Stream;
use crate::limits::RESPONSE_BYTES_HIGH;

/// Frames in and responses out. `T` is what a network thread finds out about a frame.
pub(crate) struct Channel<T> {
    place: Place<T>,
    /// Finished responses that wait for earlier ones.
    queued: Charge,
}

enum Place<T> {
    Inline(Connection),
    Remote(Remote<T>),
}

impl<T: Send + 'static> Channel<T> {
    pub(crate) fn new(network: &Network, stream: Stream) -> Self {
        Self {
            place: Place::Inline(Connection::new(network, stream)),
            queued: network.response_charge(),
        }
    }

    /// Whether the socket is on the shard thread.
    pub(crate) fn is_inline(&self) -> bool {
        matches!(self.place, Place::Inline(_))
    }

    /// Moves the socket to a network thread, if there is one and it is not there yet. Nothing may be unsent.
    pub(crate) fn offload(
        &mut self,
        network: &Network,
        frame_bytes_max: usize,
        inspect: impl FnMut(&[u8]) -> Option<T> + Send + 'static,
    ) {
        if !self.is_inline() {
            return;
        }
        let Some(thread) = network.threads.choose() else {
            return;
        };
        let exchange = Arc::new(Exchange::new(network, self.last_activity()));
        let remote = Place::Remote(Remote::new(network, Arc::clone(&exchange)));
        if let Place::Inline(connection) = std::mem::replace(&mut self.place, remote) {
            let moved = (connection, Arc::clone(&thread.transfers));
            thread.spawn(pump::run(moved, Socket(exchange), frame_bytes_max, inspect));
        }
    }

    /// When bytes last moved in either direction.
    pub(crate) fn last_activity(&self) -> Instant {
        match &self.place {
            Place::Inline(connection) => connection.last_activity(),
            Place::Remote(remote) => remote.last_activity(),
        }
    }

    /// Waits until [`Self::receive`] has something to do.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        match &self.place {
            Place::Inline(connection) => connection.readable().await?,
            Place::Remote(remote) => remote.readable().await,
        }
        Ok(())
    }

    pub(crate) fn receive(&mut self) -> Result<(), End> {
        match &mut self.place {
            Place::Inline(connection) => connection.receive().map(|_bytes| ()),
            Place::Remote(remote) => remote.receive(),
        }
    }

    /// The next complete frame that was received.
    pub(crate) fn next_frame(&mut self, bytes_max: usize) -> Result<Option<Frame<T>>, End> {
        match &mut self.place {
            Place::Inline(connection) => Ok(connection.next_frame(bytes_max)?.map(|bytes| Frame {
                bytes,
                arrived: connection.last_activity(),
                inspection: None,
            })),
            Place::Remote(remote) => remote.next_frame(bytes_max),
        }
    }

    /// Gives back what the connection holds for requests; none may be in progress.
    pub(crate) fn release_buffer(&mut self) {
        match &mut self.place {
            Place::Inline(connection) => connection.release_buffer(),
            Place::Remote(remote) => remote.release_buffer(),
        }
    }

    pub(crate) fn has_room_for_requests(&mut self) -> bool {
        match &mut self.place {
            Place::Inline(connection) => connection.has_room_for_requests(),
            // The network thread keeps to the budget, and taking its frames costs no memory.
            Place::Remote(_) => true,
        }
    }

    pub(crate) fn has_room_for_responses(&self) -> bool {
        let unsent = match &self.place {
            Place::Inline(connection) => connection.unsent_memory(),
            Place::Remote(remote) => remote.unsent_memory(),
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
        match &mut self.place {
            Place::Inline(connection) => connection.push(pieces),
            Place::Remote(remote) => remote.push(pieces),
        }
    }

    /// Sends what is queued; waits for a client that does not read. `is_idle` says that no other response is due.
    pub(crate) async fn send(&mut self, is_idle: bool) -> Result<(), End> {
        match &mut self.place {
            Place::Inline(connection) => connection.send().await,
            Place::Remote(remote) => remote.send(is_idle).await,
        }
    }

    /// To be called before each wait. Returns when to call [`Self::check_deadline`].
    pub(crate) fn next_check(&mut self, may_read: bool, is_idle: bool) -> Option<Instant> {
        match &mut self.place {
            Place::Inline(connection) => connection.next_check(may_read, is_idle),
            Place::Remote(remote) => remote.next_check(may_read, is_idle),
        }
    }

    pub(crate) fn check_deadline(&mut self, may_read: bool, is_idle: bool) -> Result<(), End> {
        match &mut self.place {
            Place::Inline(connection) => connection.check_deadline(may_read, is_idle),
            Place::Remote(remote) => remote.check_deadline(),
        }
    }

    /// Ends the output and discards input until the client closes.
    pub(crate) async fn drain(&mut self, until: Instant) -> End {
        match &mut self.place {
            Place::Inline(connection) => connection.drain(until).await,
            Place::Remote(remote) => remote.close(Closing::Drain(until)).await,
        }
    }

    /// Returns when the socket is closed.
    pub(crate) async fn close(self) {
        match self.place {
            Place::Inline(connection) => connection.close(),
            Place::Remote(remote) => drop(remote.close(Closing::Now).await),
        }
    }
}
