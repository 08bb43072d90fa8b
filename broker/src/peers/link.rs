//! The two outbound connections to a peer, which are dialled again whenever they close.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_cluster::peer::{ConnectionClass, Hello, Outgoing, Purpose, ReplicaFrame, Subject};
use thalweg_model::backoff::Backoff;
use thalweg_model::{BrokerId, Uuid};
use tokio::sync::{Notify, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::duplex::Duplex;
use super::hello::{self, HelloError};
use super::location::Location;
use super::outbox::{Outbox, bytes_max, class_for};
use super::request::{RequestError, read_response};
use super::stream::{ByteStream, Side};
use super::{Claim, LinkEvent, Peers};
use crate::limits::{PEER_REDIAL_MAX, PEER_REDIAL_MIN};
use crate::net::threads::Threads;
use crate::task::spawn_urgent;

/// Receives a response, which has no payload if the peer did not handle the request.
type ResponseSender = oneshot::Sender<Option<Bytes>>;

/// The outbound connections to one peer, and the requests in flight on them.
#[derive(Debug)]
pub(super) struct Link {
    node: BrokerId,
    location: RefCell<Location>,
    urgent: Connection,
    bulk: Connection,
    bulk_bytes_max: usize,
    is_up: Cell<bool>,
    pending: RefCell<BTreeMap<u64, ResponseSender>>,
    next_request_id: Cell<u64>,
    last_error: RefCell<Option<String>>,
    /// Since when the peer has accepted connections whose handshakes fail.
    pub(super) failing_handshake: Cell<Option<Instant>>,
    /// Ends both connections.
    disconnect: Notify,
    /// Ends the backoff, because the peer is probably reachable now.
    redial: Notify,
    tasks: RefCell<Vec<AbortHandle>>,
}

#[derive(Debug, Default)]
struct Connection {
    /// A new one for each connection: the writer of the last one may not have stopped yet.
    outbox: RefCell<Arc<Outbox>>,
    /// The incarnation at the other end, while the connection is open.
    incarnation: Cell<Option<Uuid>>,
}

impl Link {
    pub(super) fn start(peers: &Rc<Peers>, node: BrokerId) -> Rc<Self> {
        let link = Rc::new(Self {
            node,
            location: RefCell::default(),
            urgent: Connection::default(),
            bulk: Connection::default(),
            bulk_bytes_max: peers.bulk_bytes_max,
            is_up: Cell::new(false),
            pending: RefCell::default(),
            next_request_id: Cell::new(0),
            last_error: RefCell::default(),
            failing_handshake: Cell::default(),
            disconnect: Notify::new(),
            redial: Notify::new(),
            tasks: RefCell::default(),
        });

        for class in ConnectionClass::ALL {
            let maintained =
                Rc::clone(&link).maintain(Rc::downgrade(peers), Rc::clone(&peers.threads), class);
            let task = spawn_urgent(maintained).abort_handle();
            link.tasks.borrow_mut().push(task);
        }
        link
    }

    fn connection(&self, class: ConnectionClass) -> &Connection {
        match class {
            ConnectionClass::Urgent => &self.urgent,
            ConnectionClass::Bulk => &self.bulk,
        }
    }

    pub(super) fn location(&self) -> Location {
        self.location.borrow().clone()
    }

    pub(super) fn set_location(&self, location: Location) {
        if self.location.replace(location) != *self.location.borrow() {
            self.redial.notify_waiters();
        }
    }

    /// The incarnation that runs at the peer's address, if this node is connected to it.
    pub(super) fn incarnation(&self) -> Option<Uuid> {
        self.urgent
            .incarnation
            .get()
            .or_else(|| self.bulk.incarnation.get())
    }

    /// Reconnects after this node's identity has changed.
    pub(super) fn reconnect(&self) {
        self.disconnect.notify_waiters();
        self.redial.notify_waiters();
    }

    pub(super) fn redial(&self) {
        if !self.is_up() {
            self.redial.notify_waiters();
        }
    }

    pub(super) fn close(&self) {
        for task in self.tasks.borrow_mut().drain(..) {
            task.abort();
        }
        self.is_up.set(false);
        self.pending.borrow_mut().clear();
    }

    pub(super) fn is_up(&self) -> bool {
        self.is_up.get()
    }

    pub(super) fn last_error(&self) -> Option<String> {
        self.last_error.borrow().clone()
    }

    pub(super) fn urgent_outbox(&self) -> Arc<Outbox> {
        Arc::clone(&self.urgent.outbox.borrow())
    }

    pub(super) fn can_send(&self, class: ConnectionClass) -> bool {
        self.is_up()
            && self
                .connection(class)
                .outbox
                .borrow()
                .has_room(bytes_max(class, self.bulk_bytes_max))
    }

    pub(super) fn push(&self, class: ConnectionClass, message: Outgoing) -> bool {
        let can_send = self.can_send(class);
        if can_send {
            self.connection(class).outbox.borrow().push(message);
        }
        can_send
    }

    /// Queues a frame and empties its body. The caller has checked [`Self::can_send`].
    pub(super) fn push_replica_frame(&self, class: ConnectionClass, frame: &mut ReplicaFrame) {
        let outbox = self.connection(class).outbox.borrow();
        outbox.push_pieces(&frame.head, frame.body.drain(..));
    }

    pub(super) async fn request(
        &self,
        subject: Subject,
        payload: Bytes,
        time_limit: Duration,
    ) -> Result<Bytes, RequestError> {
        let id = self.next_request_id.get();
        self.next_request_id.set(id + 1);
        let (response, receiver) = oneshot::channel();
        if !self.push(class_for(&payload), Outgoing::request(subject, id, payload)) {
            return Err(RequestError::NotSent);
        }
        self.pending.borrow_mut().insert(id, response);
        let _in_flight = InFlight { link: self, id };
        match timeout(time_limit, receiver).await {
            Ok(Ok(Some(response))) => Ok(response),
            Ok(Ok(None)) => Err(RequestError::NotHandled),
            Ok(Err(_)) | Err(_) => Err(RequestError::Lost),
        }
    }

    /// Keeps one connection open, and reconnects with an exponential backoff.
    async fn maintain(
        self: Rc<Self>,
        peers: Weak<Peers>,
        threads: Rc<Threads>,
        class: ConnectionClass,
    ) {
        let mut pause = PEER_REDIAL_MIN;
        loop {
            let dialled = self.dial(&peers, class).await;
            let cause = match dialled {
                Ok((stream, incarnation)) => {
                    pause = PEER_REDIAL_MIN;
                    self.opened(&peers, class, incarnation);
                    self.exchange_frames(stream, &threads, class).await
                }
                Err(error) => error,
            };
            self.closed(&peers, class, &cause);
            tokio::select! {
                () = sleep(pause) => {}
                () = self.redial.notified() => {}
            }
            pause = Backoff::new(PEER_REDIAL_MIN, PEER_REDIAL_MAX).after(pause);
        }
    }

    /// Tries each address in turn. If all fail, it returns the last error of an address that
    /// has accepted the connection, or else the last error.
    async fn dial(
        &self,
        peers: &Weak<Peers>,
        class: ConnectionClass,
    ) -> Result<(Box<dyn ByteStream>, Uuid), HelloError> {
        let mut last = HelloError::refused("its address is unknown");
        let announced = peers
            .upgrade()
            .and_then(|peers| peers.announced_by(self.node));
        let addresses = self.location.borrow().candidates(announced.as_ref());
        let mut has_responded = false;
        for address in addresses {
            let is_accepted = Cell::new(false);
            match self.dial_one(peers, class, &address, &is_accepted).await {
                Ok(stream) => {
                    self.failing_handshake.set(None);
                    return Ok(stream);
                }
                Err(_) if has_responded && !is_accepted.get() => {}
                Err(error) => last = HelloError::refused(format!("{address}: {error}")),
            }
            has_responded |= is_accepted.get();
        }
        let since = self.failing_handshake.get().unwrap_or_else(Instant::now);
        self.failing_handshake.set(has_responded.then_some(since));
        Err(last)
    }

    async fn dial_one(
        &self,
        peers: &Weak<Peers>,
        class: ConnectionClass,
        address: &str,
        is_accepted: &Cell<bool>,
    ) -> Result<(Box<dyn ByteStream>, Uuid), HelloError> {
        let running = || {
            let peers = peers.upgrade();
            peers.ok_or_else(|| HelloError::refused("this node is stopping"))
        };

        let transport = running()?.transport.clone();
        let (mut stream, remote) = transport.dial_noting(address, is_accepted).await?;
        let authorize = |claim| {
            running()?
                .authorize(self.node, remote.as_ref(), claim)
                .map_err(HelloError::refused)
        };

        authorize(Claim::Listens)?;
        let own = Hello {
            addresses: running()?.announced(),
            starts_tls: transport.offers_tls(),
            ..Hello::new(running()?.identity(), Purpose::Lane(class))
        };
        hello::send(&mut stream, &own, "").await?;
        let hello = hello::receive(&mut stream).await?;
        let remote_identity = &hello.identity;
        if let Err(mismatch) = own.identity.is_peer_of(remote_identity) {
            return Err(HelloError::refused(mismatch));
        }
        if remote_identity.node != self.node {
            // Another member has taken over the address, which says nothing about the peer.
            is_accepted.set(false);
            return Err(HelloError::refused(format!(
                "this is node {}",
                remote_identity.node
            )));
        }

        let mut stream = transport
            .start_tls(Side::Dials, address, stream, hello.starts_tls)
            .await?;
        authorize(Claim::Confirmed)?;
        running()?.check_responder(&hello, &mut stream).await?;
        Ok((stream, remote_identity.incarnation))
    }

    async fn exchange_frames(
        &self,
        stream: Box<dyn ByteStream>,
        threads: &Threads,
        class: ConnectionClass,
    ) -> HelloError {
        let duplex = Duplex {
            stream,
            outbox: Arc::clone(&self.connection(class).outbox.borrow()),
            // Responses are as large as their requests make them.
            frame_bytes_max: usize::MAX,
        };
        let handler = |frame| {
            let (id, response) = read_response(frame)?;
            if let Some(sender) = self.pending.borrow_mut().remove(&id) {
                // The receiver is gone after a timeout.
                let _elapsed = sender.send(response);
            }
            Ok(())
        };

        let error = tokio::select! {
            error = duplex.run(threads, Purpose::Lane(class), handler) => error,
            () = self.disconnect.notified() => std::io::ErrorKind::ConnectionAborted.into(),
        };
        error.into()
    }

    fn opened(&self, peers: &Weak<Peers>, class: ConnectionClass, incarnation: Uuid) {
        let connection = self.connection(class);
        connection.outbox.take();
        connection.incarnation.set(Some(incarnation));
        let are_open =
            self.urgent.incarnation.get().is_some() && self.bulk.incarnation.get().is_some();
        if are_open && !self.is_up.replace(true) {
            self.last_error.borrow_mut().take();
            tracing::info!("node {} is connected", self.node);
            if let Some(peers) = peers.upgrade() {
                peers.link_changed(self.node, LinkEvent::Up);
            }
        }
    }

    fn closed(&self, peers: &Weak<Peers>, class: ConnectionClass, cause: &HelloError) {
        self.connection(class).incarnation.set(None);
        let last_error = cause.to_string();
        if self.is_up.replace(false) {
            tracing::warn!("node {} disconnected: {last_error}", self.node);
            // This fails all requests in flight.
            self.pending.borrow_mut().clear();
            self.disconnect.notify_waiters();
            if let Some(peers) = peers.upgrade() {
                peers.link_changed(self.node, LinkEvent::Down);
            }
        } else if self.last_error.borrow().as_ref() != Some(&last_error) {
            tracing::info!("node {} cannot be reached: {last_error}", self.node);
        }
        *self.last_error.borrow_mut() = Some(last_error);
    }
}

/// Removes a request from the link when its caller stops waiting.
struct InFlight<'a> {
    link: &'a Link,
    id: u64,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.link.pending.borrow_mut().remove(&self.id);
    }
}
