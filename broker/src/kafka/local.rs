//! Kafka's requests without a socket: to this node's handlers, or to those of the node that has to answer.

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

use super::answer::{Answer, Call, Reply};
use super::client::Client;
use super::dispatch::{perform, receive};
use super::rights::Rights;
use super::{KafkaApi, throttle_field};
use crate::net::piece::Piece;
use crate::peers::Subject;
use crate::security::Login;

/// Another node answers a request of a Fluvio client, for a partition or a group that it leads.
const ANSWER: Subject = Subject(30);

/// What an answer may take beyond the time that the request itself may wait.
const PATIENCE: Duration = Duration::from_secs(10);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    /// A handler that answers by closing its connection says why.
    #[error("{0}")]
    Closed(String),
    #[error("stored records cannot be read: {0}")]
    Storage(#[from] io::Error),
    #[error("node {0} did not respond")]
    Lost(BrokerId),
}

/// A client of Kafka's handlers.
#[derive(Clone, Debug)]
pub(crate) struct LocalClient {
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    client_id: Option<Str>,
}

/// A request that was taken by a handler, and its answer to come.
pub(crate) struct Taken<R: Request> {
    reply: Reply,
    version: i16,
    of: std::marker::PhantomData<R>,
}

impl LocalClient {
    /// A client of another listener, with the rights and quotas of the principal in `login`.
    pub(crate) fn new(
        kafka: &Rc<KafkaApi>,
        address: SocketAddr,
        listener: &str,
        client_id: &'static str,
        login: Login,
    ) -> Self {
        Self {
            kafka: Rc::clone(kafka),
            peer: Rc::new(Client::new(kafka, address, listener.into(), login)),
            client_id: Some(Str::from_static(client_id)),
        }
    }

    /// The client's rights, for responses that no Kafka handler builds; `None` if it has all.
    pub(crate) fn rights(&self) -> Option<Rights> {
        Rights::of(&self.kafka, &self.peer, 0)
    }

    /// As [`Self::rights`], for checks that refuse a request of this name. The audit topic records them.
    pub(crate) fn rights_for(&self, api: &'static str) -> Option<Rights> {
        Rights::enforced(
            (&self.kafka, &self.peer),
            (api, 0),
            self.client_id.as_deref(),
        )
    }

    /// Until when its listener must read no request, because it exceeded a quota.
    pub(crate) fn is_muted_until(&self) -> Option<Instant> {
        self.peer.is_muted_until()
    }

    fn header<R: Request>(&self, version: i16) -> RequestHeader {
        RequestHeader {
            key: R::KEY,
            version,
            correlation_id: 0,
            client_id: self.client_id.clone(),
        }
    }

    /// Gives a request to the handler here.
    pub(crate) fn put<R: Request>(&self, request: &R, version: i16) -> Taken<R> {
        let reply = match request.to_bytes(version) {
            Ok(body) => perform(Call {
                kafka: Rc::clone(&self.kafka),
                peer: Rc::clone(&self.peer),
                header: self.header::<R>(version),
                arrived: Instant::now(),
                body,
                inspection: None,
            }),
            Err(error) => Reply::Now(Answer::Close(error.to_string())),
        };
        Taken {
            reply,
            version,
            of: std::marker::PhantomData,
        }
    }

    /// Has a request answered here.
    pub(crate) async fn request<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, RequestError> {
        self.put(request, version).reply().await
    }

    /// Has a request answered by whoever is named, which may be this node; `wait` is how long it may wait by itself.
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
        let response = self.forward(broker, frame.freeze(), (R::KEY, version), wait);
        read::<R>(&response.await.ok_or(RequestError::Lost(broker))?, version)
    }

    /// Has a request frame answered by a broker, or by this one. None if its connection would be closed.
    pub(crate) async fn exchange(
        &self,
        broker: Option<BrokerId>,
        frame: BytesMut,
        wait: Duration,
    ) -> Option<Bytes> {
        let Some(broker) = broker.filter(|&broker| broker != self.kafka.cluster.node_id()) else {
            return respond(&self.kafka, &self.peer, frame).await;
        };
        let (key, version) = (frame.first_chunk()?, frame.get(2..)?.first_chunk()?);
        let api = (
            ApiKey::from_code(i16::from_be_bytes(*key))?,
            i16::from_be_bytes(*version),
        );
        self.forward(broker, frame.freeze(), api, wait).await
    }

    async fn forward(
        &self,
        broker: BrokerId,
        frame: Bytes,
        api: (ApiKey, i16),
        wait: Duration,
    ) -> Option<Bytes> {
        let forward = Forward {
            listener: self.peer.listener.to_string(),
            client: self.peer.address.to_string(),
            principal: self.peer.login.principal().to_string(),
            has_authorizer: self.kafka.config.access().is_some(),
            frame,
        };
        let payload = Bytes::from(forward.encode_to_vec());
        let asked = self
            .kafka
            .peers
            .request(broker, ANSWER, payload, wait + PATIENCE);
        let response = asked.await.ok().filter(|response| !response.is_empty())?;
        if self.kafka.cluster.has_quotas() {
            self.peer.mute(throttle_field::read(&response, api));
        }
        Some(response)
    }
}

impl<R: Request> Taken<R> {
    /// Waits until what the request changes has its place before all that comes later.
    pub(crate) async fn ordered(&self, kafka: &KafkaApi) {
        let Reply::Ordering(order, _) = &self.reply else {
            return;
        };
        loop {
            let moved = kafka.partitions.room();
            if order.is_fixed() {
                return;
            }
            moved.await;
        }
    }

    pub(crate) async fn reply(self) -> Result<R::Response, RequestError> {
        let answer = match self.reply {
            Reply::Now(answer) => answer,
            Reply::Later(answer) | Reply::Ordering(_, answer) => answer.await,
        };
        match answer {
            Answer::Frame(pieces) => read::<R>(&joined(pieces).await?, self.version),
            Answer::Silent => Err(RequestError::Closed("no response".to_owned())),
            Answer::Close(why) => Err(RequestError::Closed(why)),
            Answer::SendAway(why) => Err(RequestError::Closed(why.to_owned())),
        }
    }
}

fn read<R: Request>(frame: &Bytes, version: i16) -> Result<R::Response, RequestError> {
    let frame = frame.slice(LENGTH_BYTES.min(frame.len())..);
    let decoded = decode_response::<R::Response>(&frame, version);
    let (_, response) = decoded.map_err(|error| RequestError::Closed(error.to_string()))?;
    Ok(response)
}

/// An answer as one buffer; another thread waits for the disk.
async fn joined(mut pieces: Vec<Piece>) -> io::Result<Bytes> {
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
                let stretch = &extent.0;
                stretch
                    .file
                    .read_exact_at(&mut whole[at..], stretch.position)?;
            }
        }
    }
    Ok(whole.freeze())
}

/// Answers what Fluvio's clients ask other nodes.
pub(crate) fn listen(kafka: &Rc<KafkaApi>) {
    let here = Rc::downgrade(kafka);
    kafka.peers.on_request(ANSWER, move |caller, question| {
        let kafka = here.upgrade().filter(|_| caller.is_member);
        async move {
            let forward = Forward::decode(question);
            match (kafka, forward) {
                (Some(kafka), Ok(forward)) => serve(&kafka, forward).await.unwrap_or_default(),
                _ => Bytes::new(),
            }
        }
    });
}

/// Answers a request that came to another node; nothing if its connection would be closed.
async fn serve(kafka: &Rc<KafkaApi>, forward: Forward) -> Option<Bytes> {
    if super::forward::would_bypass_acls(kafka, &forward) {
        return None;
    }
    let peer = Rc::new(Client::new(
        kafka,
        forward.client.parse().ok()?,
        Rc::from(forward.listener),
        Login::known(&forward.principal),
    ));
    respond(kafka, &peer, BytesMut::from(forward.frame)).await
}

async fn respond(kafka: &Rc<KafkaApi>, peer: &Rc<Client>, frame: BytesMut) -> Option<Bytes> {
    let (_, call) = receive(kafka, peer, frame.into());
    let answer = match call.map(perform) {
        Ok(Reply::Now(answer)) | Err(answer) => answer,
        Ok(Reply::Later(answer) | Reply::Ordering(_, answer)) => answer.await,
    };
    match answer {
        Answer::Frame(pieces) => joined(pieces).await.ok(),
        Answer::Silent | Answer::Close(_) | Answer::SendAway(_) => None,
    }
}
