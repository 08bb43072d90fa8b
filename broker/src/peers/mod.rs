//! Connections between the nodes of a cluster.
//!
//! Each node dials each peer twice. The urgent connection carries votes, heartbeats and small
//! requests, so that they never wait behind the records and segment files on the bulk connection. A
//! node sends on the connections that it has opened, and receives only responses on them. The
//! handshake rejects nodes of other clusters, duplicate node ids and releases that are too old, and
//! both sides learn why.
//!
//! Messages on one connection arrive in order, whole and at most once. Those in flight when it
//! closes may be lost, and are not resent. The queue for a slow peer is bounded. When it is full, a
//! message is dropped and the call that sent it fails.
//!
//! [`Peers`] is the interface of this module. Replicas use [`Peers::send`]. Any other message has a
//! [`Subject`] and an opaque payload, and is sent with [`Peers::notify`] or [`Peers::request`].
//! Handlers run on the shard thread and must not block.
//!
//! A single node has no peers, so it opens no port and runs no task for them.

mod admission;
mod duplex;
mod frame;
mod hello;
mod inbound;
mod link;
mod location;
mod old_releases;
mod outbox;
mod request;
mod resolver;
mod sasl;
mod sniff;
mod socket;
mod stand_in;
mod stream;
pub(crate) mod subjects;
#[cfg(test)]
mod tests;
mod tls;
mod traffic;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
pub(crate) use thalweg_cluster::peer::{ClusterName, Identity, Subject};
use thalweg_cluster::peer::{ConnectionClass, Outgoing, ReplicaFrame};
use thalweg_model::{BrokerId, TopicPartition, Uuid};
use thalweg_replica::PeerMessage;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

pub(crate) use self::admission::Claim;
use self::admission::{Authorizer, ConnectedProcess};
use self::link::Link;
use self::location::Location;
use self::outbox::class_for;
pub(crate) use self::request::RequestError;
pub(crate) use self::sniff::is_peer;
use self::stand_in::StandIn;
pub(crate) use self::stream::{Remote, Transport};
pub(crate) use self::tls::tls_transport;
use self::traffic::Traffic;
use crate::net::threads::Threads;

/// The sender of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) identity: Identity,
    /// Whether it belongs to this node's cluster. Other nodes may only send requests.
    pub(crate) is_member: bool,
}

/// A change in the connections to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkEvent {
    /// The peer is reachable.
    Up,
    /// The peer is unreachable, and its process may have exited.
    Down,
}

type ResponseFuture = Pin<Box<dyn Future<Output = Bytes>>>;

type OnNotification = Rc<dyn Fn(&Caller, Bytes)>;
type OnRequest = Rc<dyn Fn(Caller, Bytes) -> ResponseFuture>;
type OnReplica = Rc<dyn Fn(BrokerId, TopicPartition, PeerMessage)>;
type OnLink = Rc<dyn Fn(BrokerId, LinkEvent)>;
type OnClient = Rc<dyn Fn(TcpStream, SocketAddr)>;

/// The other nodes of the cluster.
pub(crate) struct Peers {
    identity: RefCell<Identity>,
    transport: Transport,
    threads: Rc<Threads>,
    stand_in: StandIn,
    /// The largest frame that this node accepts.
    frame_bytes_max: usize,
    /// The limit of the bulk queue of each peer.
    bulk_bytes_max: usize,
    links: RefCell<BTreeMap<BrokerId, Rc<Link>>>,
    /// The buffers in which each message for a replica is encoded.
    replica_frame: RefCell<ReplicaFrame>,
    connected: RefCell<BTreeMap<BrokerId, ConnectedProcess>>,
    /// This node's controller address, then those in its quorum settings.
    addresses: RefCell<Vec<String>>,
    authorizer: RefCell<Option<Authorizer>>,
    /// The number of inbound connections that have not identified themselves as members.
    unidentified: Cell<usize>,
    /// The refusals that have been logged. A refused node retries, and would flood the log.
    refusals: RefCell<BTreeSet<String>>,
    /// The last node of another cluster that took this one for a member, and when.
    foreign_caller: Cell<Option<(BrokerId, Instant)>>,
    /// The last process of each node that was found to run a release before 0.6.0.
    too_old: RefCell<BTreeMap<BrokerId, Uuid>>,
    on_notification: RefCell<BTreeMap<Subject, OnNotification>>,
    on_request: RefCell<BTreeMap<Subject, OnRequest>>,
    on_replica: RefCell<Option<OnReplica>>,
    on_link: RefCell<Vec<OnLink>>,
    on_client: RefCell<Option<OnClient>>,
    /// The replication traffic of the metadata log.
    pub(crate) metadata_log: Traffic,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers")
            .field("identity", &self.identity)
            .field("links", &self.links)
            .finish_non_exhaustive()
    }
}

impl Peers {
    /// Starts without any peers.
    pub(crate) fn new(identity: Identity, frame_bytes_max: usize, transport: Transport) -> Self {
        Self {
            identity: RefCell::new(identity),
            transport,
            threads: Rc::default(),
            stand_in: StandIn::default(),
            frame_bytes_max,
            bulk_bytes_max: crate::limits::PEER_BULK_BYTES_MAX,
            links: RefCell::default(),
            replica_frame: RefCell::default(),
            connected: RefCell::default(),
            addresses: RefCell::default(),
            authorizer: RefCell::default(),
            unidentified: Cell::new(0),
            refusals: RefCell::default(),
            foreign_caller: Cell::default(),
            too_old: RefCell::default(),
            on_notification: RefCell::default(),
            on_request: RefCell::default(),
            on_replica: RefCell::default(),
            on_link: RefCell::default(),
            on_client: RefCell::default(),
            metadata_log: Traffic::default(),
        }
    }

    /// Runs the connections that carry records on network threads.
    pub(crate) fn with_threads(self, threads: Rc<Threads>) -> Self {
        Self { threads, ..self }
    }

    /// Lowers the limit of each peer's bulk queue.
    pub(crate) fn with_bulk_bytes_max(self, bulk_bytes_max: usize) -> Self {
        Self {
            bulk_bytes_max,
            ..self
        }
    }

    /// The identity in this node's hello.
    pub(crate) fn identity(&self) -> Identity {
        self.identity.borrow().clone()
    }

    /// Records the cluster that this node has founded or joined. Only its nodes are accepted
    /// afterwards.
    pub(crate) fn set_cluster(&self, cluster: ClusterName) {
        self.identity.borrow_mut().cluster = Some(cluster);
        self.foreign_caller.set(None);
        for link in self.links.borrow().values() {
            link.reconnect();
        }
    }

    /// Records the bootstrap servers, as `host:port`, at which a node has responded, and connects
    /// to it. A changed address takes effect at the next reconnection.
    pub(crate) fn discover(self: &Rc<Self>, node: BrokerId, addresses: &[String]) {
        if let Some(link) = self.link_or_new(node) {
            link.set_location(Location {
                discovered: addresses.to_vec(),
                ..link.location()
            });
        }
    }

    /// As [`Self::discover`], with the node's addresses in `controller.quorum.voters` and in the
    /// metadata log.
    pub(crate) fn locate(
        self: &Rc<Self>,
        node: BrokerId,
        configured: Vec<String>,
        stored: Vec<String>,
    ) {
        if let Some(link) = self.link_or_new(node) {
            link.set_location(Location {
                configured,
                stored,
                ..link.location()
            });
        }
    }

    /// The nodes that this one dials, with their addresses from the metadata log.
    pub(crate) fn stored_addresses(&self) -> BTreeMap<BrokerId, Vec<String>> {
        let links = self.links.borrow();
        links
            .iter()
            .map(|(&node, link)| (node, link.location().stored))
            .collect()
    }

    /// There is no link to this node itself.
    fn link_or_new(self: &Rc<Self>, node: BrokerId) -> Option<Rc<Link>> {
        (node != self.identity.borrow().node).then(|| {
            let mut links = self.links.borrow_mut();
            Rc::clone(links.entry(node).or_insert_with(|| Link::start(self, node)))
        })
    }

    /// Ends the links to a node that left the cluster.
    pub(crate) fn remove(&self, node: BrokerId) {
        let link = self.links.borrow_mut().remove(&node);
        if let Some(link) = link {
            link.close();
        }
    }

    /// Closes all links and stops delivering replica messages, when this node shuts down.
    pub(crate) fn shut_down(&self) {
        self.on_replica.borrow_mut().take();
        for link in std::mem::take(&mut *self.links.borrow_mut()).into_values() {
            link.close();
        }
    }

    /// Whether a node can be reached, as far as is known.
    pub(crate) fn is_up(&self, node: BrokerId) -> bool {
        self.link(node).is_some_and(|link| link.is_up())
    }

    /// The incarnation that runs at a node's address, if this node is connected to it.
    pub(crate) fn incarnation(&self, node: BrokerId) -> Option<Uuid> {
        self.link(node)?.incarnation()
    }

    /// Why the last connection to a node failed. None if it is connected or was never dialled.
    pub(crate) fn last_error(&self, node: BrokerId) -> Option<String> {
        self.link(node)?.last_error()
    }

    /// Since when a node has accepted connections whose handshakes fail.
    pub(crate) fn failing_handshake(&self, node: BrokerId) -> Option<Instant> {
        self.link(node)?.failing_handshake.get()
    }

    /// Whether a node has a connection open to this one.
    pub(crate) fn has_connected(&self, node: BrokerId) -> bool {
        self.announced_by(node).is_some()
    }

    /// Queues a message for a replica on another node. Returns false if the message was dropped.
    pub(crate) fn send(
        &self,
        to: BrokerId,
        partition: TopicPartition,
        message: &PeerMessage,
    ) -> bool {
        let Some(link) = self.link(to) else {
            return false;
        };
        let class = if message.is_bulk() {
            ConnectionClass::Bulk
        } else {
            ConnectionClass::Urgent
        };
        if !link.can_send(class) {
            return false;
        }
        let mut frame = self.replica_frame.borrow_mut();
        let bytes = frame.encode(partition, message);
        self.metadata_log.count_sent(partition, bytes);
        link.push_replica_frame(class, &mut frame);
        true
    }

    /// Queues a message that has no response. Returns false if it was dropped, but a queued one can
    /// be lost too.
    pub(crate) fn notify(&self, to: BrokerId, subject: Subject, payload: Bytes) -> bool {
        let Some(link) = self.link(to) else {
            return false;
        };
        link.push(
            class_for(&payload),
            Outgoing::notification(subject, payload),
        )
    }

    /// Sends a heartbeat, and has it repeated if the calling thread is too busy to send the next.
    pub(crate) fn send_heartbeat(&self, to: BrokerId, payload: Bytes) {
        // A failed send needs no handling: the peer notices the missing heartbeat.
        if self.notify(to, subjects::HEARTBEAT, payload.clone())
            && let Some(link) = self.link(to)
        {
            self.stand_in
                .on_heartbeat(to, &link.urgent_outbox(), payload);
        }
    }

    /// Sends a request to a node, and waits for the response.
    ///
    /// # Errors
    /// The error says whether the request may have been applied.
    pub(crate) async fn request(
        &self,
        to: BrokerId,
        subject: Subject,
        payload: Bytes,
        time_limit: Duration,
    ) -> Result<Bytes, RequestError> {
        let link = self.link(to).ok_or(RequestError::NotSent)?;
        link.request(subject, payload, time_limit).await
    }

    /// Sends a request to `host:port`, and returns the responder's identity with its response. A
    /// node uses this to find its cluster.
    ///
    /// # Errors
    /// As [`Self::request`].
    pub(crate) async fn request_at(
        &self,
        address: &str,
        subject: Subject,
        payload: Bytes,
        time_limit: Duration,
    ) -> Result<(Identity, Bytes), RequestError> {
        request::request_at(self, address, subject, payload, time_limit).await
    }

    /// Registers the handler for the notifications of a subject.
    pub(crate) fn on_notification(
        &self,
        subject: Subject,
        handler: impl Fn(&Caller, Bytes) + 'static,
    ) {
        self.on_notification
            .borrow_mut()
            .insert(subject, Rc::new(handler));
    }

    /// Registers the handler for the requests of a subject. It also gets those of nodes that have
    /// not joined, so it must check [`Caller::is_member`].
    pub(crate) fn on_request<F: Future<Output = Bytes> + 'static>(
        &self,
        subject: Subject,
        handler: impl Fn(Caller, Bytes) -> F + 'static,
    ) {
        let handler: OnRequest = Rc::new(move |caller, payload| Box::pin(handler(caller, payload)));
        self.on_request.borrow_mut().insert(subject, handler);
    }

    /// Registers the handler for messages to this node's replicas.
    pub(crate) fn on_replica(
        &self,
        handler: impl Fn(BrokerId, TopicPartition, PeerMessage) + 'static,
    ) {
        *self.on_replica.borrow_mut() = Some(Rc::new(handler));
    }

    /// Adds a handler that is called when a peer connects or disconnects.
    pub(crate) fn on_link(&self, handler: impl Fn(BrokerId, LinkEvent) + 'static) {
        self.on_link.borrow_mut().push(Rc::new(handler));
    }

    /// Accepts the connections of other nodes until its task is cancelled.
    pub(crate) async fn accept(self: Rc<Self>, listener: TcpListener) {
        inbound::accept(self, listener).await;
    }

    /// Registers the handler for Kafka clients that connect to the controller listener.
    pub(crate) fn on_client(&self, handler: impl Fn(TcpStream, SocketAddr) + 'static) {
        self.on_client.replace(Some(Rc::new(handler)));
    }

    /// Serves a node that has connected to a client listener. Only members are accepted there.
    pub(crate) fn accept_member(self: &Rc<Self>, stream: TcpStream, address: SocketAddr) {
        inbound::accept_one(self, stream, address, inbound::Port::Client);
    }

    fn link(&self, node: BrokerId) -> Option<Rc<Link>> {
        self.links.borrow().get(&node).cloned()
    }

    fn link_changed(&self, node: BrokerId, event: LinkEvent) {
        let handlers = self.on_link.borrow().clone();
        for handler in handlers {
            handler(node, event);
        }
    }
}
