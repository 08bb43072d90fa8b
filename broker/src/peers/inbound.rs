//! Accepts the connections of other nodes, and dispatches their messages.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_cluster::peer::{FrameContent, Hello, Incoming, Outgoing, Purpose};
use thalweg_model::Uuid;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::admission::{ConnectionGuard, Connections};
use super::duplex::Duplex;
use super::frame::damaged;
use super::hello::{self, HelloError};
use super::outbox::Outbox;
use super::stream::{ByteStream, Side};
use super::{Caller, Peers, is_peer};
use crate::limits::{ACCEPT_PAUSE, PEER_REQUESTS_MAX, PEER_UNIDENTIFIED_MAX};
use crate::task::{spawn_local, spawn_urgent};

/// How many distinct refusals are remembered, so that each is logged once.
const REFUSALS_MAX: usize = 100;

/// Accepts connections until its task is cancelled.
pub(super) async fn accept(peers: Rc<Peers>, listener: TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => accept_one(&peers, stream, address, Port::Controller),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a peer connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// The kind of listener that a connection came to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    Controller,
    /// A client listener, which may be reachable from networks that the controller listener is not.
    Client,
}

pub(super) fn accept_one(peers: &Rc<Peers>, stream: TcpStream, address: SocketAddr, port: Port) {
    if peers.unidentified.get() < PEER_UNIDENTIFIED_MAX {
        spawn_urgent(serve(Unidentified::new(peers), stream, address, port));
    } else {
        tracing::warn!(%address, "too many peer connections without a completed handshake");
    }
}

async fn serve(unidentified: Unidentified, stream: TcpStream, address: SocketAddr, port: Port) {
    let peers = Rc::clone(&unidentified.0);
    let on_client = peers.on_client.borrow().clone();
    if let Some(handler) = on_client.filter(|_| port == Port::Controller)
        && !is_peer(&stream).await
    {
        return handler(stream, address);
    }

    let accepted = handshake(&peers, stream, &address.to_string(), port).await;
    let (stream, hello, guard) = match accepted {
        Ok(accepted) => accepted,
        Err(error) => {
            let mut refusals = peers.refusals.borrow_mut();
            if refusals.len() >= REFUSALS_MAX {
                refusals.clear();
            }
            if refusals.insert(error.to_string()) {
                tracing::warn!(%address, "a connection to the peer port was refused: {error}");
            }
            return;
        }
    };

    // A connection for single requests keeps counting, because nothing else limits their number.
    let _unidentified = (hello.purpose == Purpose::Question).then_some(unidentified);
    let node = hello.identity.node;
    let purpose = hello.purpose;
    let caller = Caller {
        is_member: hello.purpose != Purpose::Question,
        identity: hello.identity,
    };

    let error = exchange_frames(&peers, stream, &caller, purpose, &guard.0).await;
    if error.kind() == io::ErrorKind::InvalidData {
        tracing::warn!(%address, "the connection from node {node} closed: {error}");
    } else {
        tracing::debug!(%address, "the connection from node {node} closed: {error}");
    }
}

/// Counts a connection against the limit of unidentified ones until it is dropped.
struct Unidentified(Rc<Peers>);

impl Unidentified {
    fn new(peers: &Rc<Peers>) -> Self {
        peers.unidentified.set(peers.unidentified.get() + 1);
        Self(Rc::clone(peers))
    }
}

impl Drop for Unidentified {
    fn drop(&mut self) {
        self.0.unidentified.set(self.0.unidentified.get() - 1);
    }
}

async fn handshake(
    peers: &Peers,
    stream: TcpStream,
    address: &str,
    port: Port,
) -> Result<(Box<dyn ByteStream>, Hello, ConnectionGuard), HelloError> {
    let (mut stream, remote) = peers.transport.accept(stream, address).await?;
    let hello = hello::receive(&mut stream).await?;

    let mut own = peers.identity();
    // The usual refusals name the cluster's ids.
    let mut admitted = if port == Port::Client && own.is_peer_of(&hello.identity).is_err() {
        Err(format!(
            "node {} is broker-only, and accepts only members of its cluster",
            own.node
        ))
    } else {
        peers.admit(&hello, remote.as_ref())
    };
    if admitted.is_ok()
        && let Err(too_old) = peers.check_caller(&hello).await
    {
        admitted = Err(too_old.to_string());
    }

    // A refused caller does not learn the ids with which it could pass for a member.
    if admitted.is_err() {
        (own.cluster, own.incarnation) = (None, Uuid::NIL);
    }

    let refusal = admitted.as_ref().err().map_or("", String::as_str);
    let own = Hello {
        starts_tls: peers.transport.offers_tls(),
        ..Hello::new(own, hello.purpose)
    };
    hello::send(&mut stream, &own, refusal).await?;
    let guard = admitted.map_err(HelloError::refused)?;
    let stream = peers
        .transport
        .start_tls(Side::Accepts, address, stream, hello.starts_tls);
    Ok((stream.await?, hello, guard))
}

async fn exchange_frames(
    peers: &Rc<Peers>,
    stream: Box<dyn ByteStream>,
    caller: &Caller,
    purpose: Purpose,
    connections: &Connections,
) -> io::Error {
    let responses = Rc::new(Responses::default());
    let duplex = Duplex {
        stream,
        outbox: Arc::clone(&responses.outbox),
        frame_bytes_max: peers.frame_bytes_max,
    };
    let handler = |incoming| dispatch(peers, incoming, caller, &responses);
    tokio::select! {
        error = duplex.run(&peers.threads, purpose, handler) => error,
        () = connections.ended(purpose) => io::ErrorKind::ConnectionAborted.into(),
    }
}

/// The responses of one inbound connection.
#[derive(Debug, Default)]
struct Responses {
    outbox: Arc<Outbox>,
    /// The number of requests in progress.
    in_flight: Cell<usize>,
}

fn dispatch(
    peers: &Rc<Peers>,
    incoming: Incoming,
    caller: &Caller,
    responses: &Rc<Responses>,
) -> io::Result<()> {
    let not_joined = || damaged("a node that has not joined may only send requests");
    let frame = match incoming {
        Incoming::Replica(..) if !caller.is_member => return Err(not_joined()),
        Incoming::Replica(partition, message, bytes) => {
            peers.metadata_log.count_received(partition, bytes);
            let handler = peers.on_replica.borrow().clone();
            if let Some(handler) = handler {
                handler(caller.identity.node, partition, message);
            }
            return Ok(());
        }
        Incoming::Other(frame) => frame,
    };

    match frame.read().map_err(damaged)? {
        FrameContent::Tell(..) if !caller.is_member => Err(not_joined()),
        FrameContent::Tell(subject, payload) => {
            let handler = peers.on_notification.borrow().get(&subject).cloned();
            match handler {
                Some(handler) => handler(caller, payload),
                None => tracing::debug!(?subject, "ignoring a peer message of an unknown type"),
            }
            Ok(())
        }
        FrameContent::Ask(subject, id, payload) => {
            let handler = peers.on_request.borrow().get(&subject).cloned();
            // A peer that does not read its responses gets no further requests handled.
            let has_room = responses.in_flight.get() < PEER_REQUESTS_MAX
                && responses.outbox.has_room(peers.bulk_bytes_max);
            let Some(response) = handler.filter(|_| has_room) else {
                responses.outbox.push(Outgoing::response(id, None));
                return Ok(());
            };
            responses.in_flight.set(responses.in_flight.get() + 1);
            let (response, responses) = (response(caller.clone(), payload), Rc::clone(responses));
            spawn_local(async move {
                let response = response.await;
                responses.in_flight.set(responses.in_flight.get() - 1);
                responses
                    .outbox
                    .push(Outgoing::response(id, Some(response)));
            });
            Ok(())
        }
        FrameContent::Answer(..) => Err(damaged("expected a request or a notification")),
    }
}
