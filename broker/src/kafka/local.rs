//! An in-process Kafka client. It calls the handlers of this node, or forwards a request to the
//! node that must serve it.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use thalweg_cluster::message::Forward;
use thalweg_log::disk::DiskFile;
use thalweg_model::BrokerId;
use thalweg_wire::codec::Encoder;
use thalweg_wire::frame::{LENGTH_BYTES, decode_response};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::{ApiKey, Request, Str};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::call::{Call, Outcome, Reply};
use super::client::Client;
use super::dispatch::{perform, receive};
use super::rights::Rights;
use super::{KafkaApi, throttle_field};
use crate::net::piece::Piece;
use crate::peers::subjects;
use crate::security::Authentication;
use crate::task::pause;

/// The time allowed for a response, on top of the request's own wait time.
const RESPONSE_GRACE: Duration = Duration::from_secs(10);

/// The reason that a request got no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    /// The handler closed the connection, for this reason.
    #[error("{0}")]
    Closed(String),
    #[error("stored records cannot be read: {0}")]
    Storage(#[from] io::Error),
    #[error("node {0} did not respond")]
    NoResponse(BrokerId),
}

/// A client of Kafka's handlers.
#[derive(Clone, Debug)]
pub(crate) struct LocalClient {
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    client_id: Option<Str>,
}

/// The pending response to a submitted request.
pub(crate) struct PendingResponse<R: Request> {
    reply: Reply,
    version: i16,
    request_type: std::marker::PhantomData<R>,
}

impl LocalClient {
    /// A client of another listener, with the rights and quotas of the principal in `login`.
    pub(crate) fn new(
        kafka: &Rc<KafkaApi>,
        address: SocketAddr,
        listener: &str,
        client_id: &'static str,
        login: Authentication,
    ) -> Self {
        Self {
            kafka: Rc::clone(kafka),
            peer: Rc::new(Client::new(kafka, address, listener.into(), login)),
            client_id: Some(Str::from_static(client_id)),
        }
    }

    /// The client's rights, for responses that no Kafka handler builds; `None` if it has all.
    pub(crate) fn rights(&self) -> Option<Rights> {
        Rights::new(&self.kafka, &self.peer, 0)
    }

    /// As [`Self::rights`], for checks that refuse a request of this name. The audit topic records
    /// them.
    pub(crate) fn rights_for(&self, api: &'static str) -> Option<Rights> {
        Rights::enforced(&self.kafka, &self.peer, api, 0, self.client_id.as_deref())
    }

    /// If the client exceeded a quota, the time until which its listener must not read requests.
    pub(crate) fn throttled_until(&self) -> Option<Instant> {
        self.peer.throttled_until()
    }

    fn header<R: Request>(&self, version: i16) -> RequestHeader {
        RequestHeader {
            key: R::KEY,
            version,
            correlation_id: 0,
            client_id: self.client_id.clone(),
        }
    }

    /// Submits a request to this node's handler.
    pub(crate) fn submit<R: Request>(&self, request: &R, version: i16) -> PendingResponse<R> {
        let reply = match request.to_bytes(version) {
            Ok(body) => perform(Call {
                kafka: Rc::clone(&self.kafka),
                peer: Rc::clone(&self.peer),
                header: self.header::<R>(version),
                received_at: Instant::now(),
                body,
                decoded: None,
            }),
            Err(error) => Reply::Now(Outcome::Close(error.to_string())),
        };
        PendingResponse {
            reply,
            version,
            request_type: std::marker::PhantomData,
        }
    }

    /// Executes a request on this node.
    pub(crate) async fn request<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, RequestError> {
        let response = self.submit(request, version).reply().await;
        pause().await;
        response
    }

    /// Executes a request on `broker`, or on this node if `None`. `wait` is the request's own
    /// maximum wait time.
    pub(crate) async fn request_at<R: Request>(
        &self,
        broker: Option<BrokerId>,
        request: &R,
        version: i16,
        wait: Duration,
    ) -> Result<R::Response, RequestError> {
        let Some(broker) = broker.filter(|&broker| broker != self.kafka.cluster.node_id()) else {
            return self.request(request, version).await;
        };
        let closed =
            |error: thalweg_wire::codec::EncodeError| RequestError::Closed(error.to_string());
        let mut head = Encoder::new();
        self.header::<R>(version).encode(&mut head);
        let mut frame = head.finish().map_err(closed)?;
        frame.unsplit(request.to_bytes(version).map_err(closed)?);
        let response = self.forward(broker, frame.freeze(), R::KEY, version, wait);
        decode::<R>(
            &response.await.ok_or(RequestError::NoResponse(broker))?,
            version,
        )
    }

    /// Executes a request frame on `broker` or on this node. `None` if the connection would be
    /// closed.
    pub(crate) async fn exchange(
        &self,
        broker: Option<BrokerId>,
        frame: BytesMut,
        wait: Duration,
    ) -> Option<Bytes> {
        pause().await;
        let Some(broker) = broker.filter(|&broker| broker != self.kafka.cluster.node_id()) else {
            return respond(&self.kafka, &self.peer, frame).await;
        };
        let (key, version) = (frame.first_chunk()?, frame.get(2..)?.first_chunk()?);
        let key = ApiKey::from_code(i16::from_be_bytes(*key))?;
        let version = i16::from_be_bytes(*version);
        self.forward(broker, frame.freeze(), key, version, wait)
            .await
    }

    async fn forward(
        &self,
        broker: BrokerId,
        frame: Bytes,
        key: ApiKey,
        version: i16,
        wait: Duration,
    ) -> Option<Bytes> {
        let forward = Forward {
            listener: self.peer.listener.to_string(),
            client: self.peer.address.to_string(),
            principal: self.peer.login.principal().to_string(),
            has_authorizer: self.kafka.config.authorizer().is_some(),
            frame,
        };
        let payload = Bytes::from(forward.encode_to_vec());
        let pending = self.kafka.peers.request(
            broker,
            subjects::KAFKA_REQUEST,
            payload,
            wait + RESPONSE_GRACE,
        );
        let response = pending.await.ok().filter(|response| !response.is_empty())?;
        if self.kafka.cluster.has_quotas() {
            self.peer
                .mute(throttle_field::read(&response, key, version));
        }
        Some(response)
    }
}

impl<R: Request> PendingResponse<R> {
    /// Waits until the request's writes are sequenced ahead of all later requests.
    pub(crate) async fn ordered(&self, kafka: &KafkaApi) {
        let Reply::Ordering(order, _) = &self.reply else {
            return;
        };
        loop {
            let progress = kafka.partitions.capacity_available();
            if order.is_fixed() {
                return;
            }
            progress.await;
        }
    }

    pub(crate) async fn reply(self) -> Result<R::Response, RequestError> {
        let pieces = self.reply.outcome().await.into_pieces();
        let frame = concat_pieces(pieces.map_err(RequestError::Closed)?).await?;
        decode::<R>(&frame, self.version)
    }
}

fn decode<R: Request>(frame: &Bytes, version: i16) -> Result<R::Response, RequestError> {
    let frame = frame.slice(LENGTH_BYTES.min(frame.len())..);
    let decoded = decode_response::<R::Response>(&frame, version);
    let (_, response) = decoded.map_err(|error| RequestError::Closed(error.to_string()))?;
    Ok(response)
}

/// Joins a response into one buffer. File reads run on a blocking thread.
async fn concat_pieces(mut pieces: Vec<Piece>) -> io::Result<Bytes> {
    if let [Piece::Bytes(whole)] = &mut pieces[..] {
        return Ok(std::mem::take(whole));
    }
    let is_cold = pieces.iter().any(|piece| matches!(piece, Piece::Extent(_)));
    if is_cold {
        let read = spawn_blocking(move || copy(&pieces)).await;
        read.map_err(io::Error::other)?
    } else {
        copy(&pieces)
    }
}

fn copy(pieces: &[Piece]) -> io::Result<Bytes> {
    let length = pieces.iter().map(Piece::byte_len).sum();
    let mut whole = BytesMut::with_capacity(length);
    for piece in pieces {
        match piece {
            Piece::Bytes(bytes) => whole.extend_from_slice(bytes),
            Piece::Extent(extent) => {
                let at = whole.len();
                whole.resize(at + piece.byte_len(), 0);
                let range = &extent.0;
                range.file.read_exact_at(&mut whole[at..], range.position)?;
            }
        }
    }
    Ok(whole.freeze())
}

/// Serves the requests that the local clients of other nodes forward here.
pub(crate) fn listen(kafka: &Rc<KafkaApi>) {
    let weak = Rc::downgrade(kafka);
    kafka
        .peers
        .on_request(subjects::KAFKA_REQUEST, move |caller, payload| {
            let kafka = weak.upgrade().filter(|_| caller.is_member);
            async move {
                let forward = Forward::decode(payload);
                match (kafka, forward) {
                    (Some(kafka), Ok(forward)) => serve(&kafka, forward).await.unwrap_or_default(),
                    _ => Bytes::new(),
                }
            }
        });
}

/// Serves a request forwarded by another node. `None` if the connection would be closed.
async fn serve(kafka: &Rc<KafkaApi>, forward: Forward) -> Option<Bytes> {
    if super::forward::would_bypass_acls(kafka, &forward) {
        return None;
    }
    let peer = Rc::new(Client::new(
        kafka,
        forward.client.parse().ok()?,
        Rc::from(forward.listener),
        Authentication::preauthenticated(&forward.principal),
    ));
    respond(kafka, &peer, BytesMut::from(forward.frame)).await
}

async fn respond(kafka: &Rc<KafkaApi>, peer: &Rc<Client>, frame: BytesMut) -> Option<Bytes> {
    let (_, call) = receive(kafka, peer, frame.into());
    let outcome = match call.map(perform) {
        Ok(reply) => reply.outcome().await,
        Err(outcome) => outcome,
    };
    concat_pieces(outcome.into_pieces().ok()?).await.ok()
}
