//! The interface of request handlers: the [`Call`] they receive and the [`Reply`] they return.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use futures_util::future::Either;
use thalweg_wire::frame::response_frame;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::{Request, Response};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::KafkaApi;
use super::api::permission::{self, Authorization, Authorize};
use super::api::records::produce::Appending;
use super::audit::denials::{DenialSink, Denials};
pub(super) use super::client::Client;
use super::decode::Decoded;
use super::rights::Rights;
use crate::limits::{INLINE_REQUEST_BYTES_MAX, INLINE_RESPONSE_ENTRIES_MAX};
use crate::net::messages::Payload;
use crate::net::piece::Piece;
use crate::records::write::Order;
use crate::task::pause;
use crate::telemetry::audit::Actor;

/// The action that the connection takes for a completed request.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Send these bytes.
    Frame(Payload),
    /// Send nothing: a Produce request with `acks=0`.
    NoResponse,
    /// Close the connection: the client broke the protocol, or an unacknowledged produce failed.
    Close(String),
    /// Close the connection to make the client reconnect, or switch to another node when it would
    /// otherwise keep using this one.
    Redirect(&'static str),
}

/// An immediate or deferred outcome. A deferred one is polled only after all earlier responses have
/// been sent.
pub(crate) enum Reply {
    Now(Outcome),
    Later(Pin<Box<dyn Future<Output = Outcome>>>),
    /// A Produce request that waits only for its appends. It needs no future.
    Appending(Box<Appending>),
    /// A Produce request whose records have not yet been sequenced in their partitions.
    Ordering(Order, Pin<Box<dyn Future<Output = Outcome>>>),
}

/// A request, as passed to its handler.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) kafka: Rc<KafkaApi>,
    pub(crate) peer: Rc<Client>,
    pub(crate) header: RequestHeader,
    /// When its last byte was received.
    pub(crate) received_at: Instant,
    /// The rest of the frame after the header, unless that is decoded.
    pub(crate) body: BytesMut,
    /// Set if the socket's thread has decoded the request.
    pub(crate) decoded: Option<Decoded>,
}

/// The context of a request: the broker, the client connection and the header fields.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) kafka: Rc<KafkaApi>,
    pub(crate) peer: Rc<Client>,
    pub(crate) version: i16,
    pub(crate) client_id: Option<thalweg_wire::Str>,
    /// The failed ACL checks of the request, if there is an audit.
    denials: Option<Rc<Denials>>,
}

impl Caller {
    /// The client's permissions, or `None` if it is unrestricted.
    pub(crate) fn rights(&self) -> Option<Rights> {
        let rights = Rights::new(&self.kafka, &self.peer, self.version)?;
        Some(rights.with_sink(self.denials.clone().map(DenialSink::Deferred)))
    }

    /// The client in audit events.
    pub(crate) fn actor(&self) -> Actor {
        self.peer.actor().with_client_id(self.client_id.as_deref())
    }

    /// `is_denied` means that authorization denied the whole request.
    fn respond<R: Response>(
        &self,
        response: &R,
        header: &RequestHeader,
        is_denied: bool,
    ) -> Outcome {
        self.settle_denials(response, is_denied);
        Outcome::response(&self.kafka, response, header)
    }

    /// Audits the failed ACL checks that the response shows.
    pub(super) fn settle_denials<R: Response>(&self, response: &R, is_denied: bool) {
        if let Some(denials) = &self.denials {
            denials.settle(response, is_denied);
        }
    }
}

/// Encodes a response as a frame. The error is the reason for closing the connection.
pub(super) fn encode<R: Response>(
    response: &R,
    version: i16,
    correlation_id: i32,
) -> Result<Bytes, String> {
    let frame = response_frame(response, version, correlation_id);
    frame.map(BytesMut::freeze).map_err(cannot_encode)
}

pub(super) fn cannot_encode(error: impl std::fmt::Display) -> String {
    format!("cannot encode the response: {error}")
}

impl Outcome {
    /// Encodes a response as a frame.
    pub(crate) fn response<R: Response>(
        kafka: &KafkaApi,
        response: &R,
        header: &RequestHeader,
    ) -> Self {
        Self::response_with_version(kafka, response, header.version, header.correlation_id)
    }

    /// Encodes a response in a version that may differ from the request's.
    pub(crate) fn response_with_version<R: Response>(
        kafka: &KafkaApi,
        response: &R,
        version: i16,
        correlation_id: i32,
    ) -> Self {
        kafka.metrics.requests.record_errors(response);
        Self::encoded(response, version, correlation_id)
    }

    fn encoded<R: Response>(response: &R, version: i16, correlation_id: i32) -> Self {
        match encode(response, version, correlation_id) {
            Ok(frame) => Self::bytes(frame),
            Err(reason) => Self::Close(reason),
        }
    }

    pub(crate) fn bytes(frame: Bytes) -> Self {
        Self::Frame(Payload::Encoded(vec![Piece::Bytes(frame)]))
    }

    /// The bytes to send, or why there are none. This is for callers without a socket.
    pub(super) fn into_pieces(self) -> Result<Vec<Piece>, String> {
        match self {
            Self::Frame(payload) => payload.into_pieces(),
            Self::NoResponse => Err("no response".to_owned()),
            Self::Close(reason) => Err(reason),
            Self::Redirect(reason) => Err(reason.to_owned()),
        }
    }

    /// Bytes that it holds in memory.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Frame(payload) => payload.memory(),
            Self::NoResponse | Self::Close(_) | Self::Redirect(_) => 0,
        }
    }
}

impl Reply {
    pub(crate) fn later(future: impl Future<Output = Outcome> + 'static) -> Self {
        Self::Later(Box::pin(future))
    }

    pub(super) async fn outcome(mut self) -> Outcome {
        loop {
            self = match self {
                Self::Now(outcome) => return outcome,
                Self::Later(outcome) | Self::Ordering(_, outcome) => return outcome.await,
                Self::Appending(mut appending) => poll_fn(|it| appending.poll(it)).await,
            }
        }
    }

    /// Calls `inspect` with the outcome once it is ready.
    pub(super) fn inspect(self, inspect: impl FnOnce(&Outcome) + 'static) -> Self {
        let inspected = |outcome| {
            inspect(&outcome);
            outcome
        };
        match self {
            Self::Now(outcome) => Self::Now(inspected(outcome)),
            later @ (Self::Later(_) | Self::Appending(_)) => {
                Self::later(async { inspected(later.outcome().await) })
            }
            Self::Ordering(order, outcome) => {
                Self::Ordering(order, Box::pin(async { inspected(outcome.await) }))
            }
        }
    }

    /// Bytes that a completed outcome holds in memory.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Now(outcome) => outcome.memory(),
            Self::Later(_) | Self::Appending(_) | Self::Ordering(..) => 0,
        }
    }
}

impl Call {
    /// The size of the request after its header.
    pub(super) fn body_bytes(&self) -> usize {
        self.decoded
            .as_ref()
            .map_or_else(|| self.body.len(), |it| it.bytes)
    }

    /// Decodes the request and builds its context.
    fn decode<R: Request>(self) -> Result<(R, Caller, RequestHeader), Outcome> {
        let Self {
            kafka,
            peer,
            header,
            body,
            ..
        } = self;
        let version = header.version;
        let request = R::from_bytes(&body.freeze(), version)
            .map_err(|error| Outcome::Close(format!("malformed {} request: {error}", R::NAME)))?;

        let client_id = header.client_id.clone();
        let mut caller = Caller {
            kafka,
            peer,
            version,
            client_id,
            denials: None,
        };
        caller.denials = Denials::new(&caller);
        Ok((request, caller, header))
    }

    /// Decodes and authorizes the request, then runs a synchronous handler.
    pub(crate) fn respond<R: Authorize>(
        self,
        handle: impl FnOnce(R, &Caller) -> R::Response,
    ) -> Reply {
        Reply::Now(match self.decode::<R>() {
            Ok((mut request, caller, header)) => {
                let response = match permission::authorize(&mut request, &caller) {
                    Authorization::Granted => handle(request, &caller),
                    Authorization::Partial(complete) => {
                        let mut response = handle(request, &caller);
                        complete(&mut response);
                        response
                    }
                    Authorization::Denied(response) => {
                        return Reply::Now(caller.respond(&response, &header, true));
                    }
                };
                caller.respond(&response, &header, false)
            }
            Err(outcome) => outcome,
        })
    }

    /// Decodes and authorizes the request, then runs an asynchronous handler.
    pub(crate) fn respond_later<R, F>(self, handle: impl FnOnce(R, Caller) -> F + 'static) -> Reply
    where
        R: Authorize<Response: Send + 'static> + 'static,
        F: Future<Output = R::Response> + 'static,
    {
        self.respond_large(handle, |_| 0)
    }

    /// The same for a response that may have so many `entries` that another thread has to encode it.
    pub(crate) fn respond_large<R, F>(
        self,
        handle: impl FnOnce(R, Caller) -> F + 'static,
        entries: fn(&R::Response) -> usize,
    ) -> Reply
    where
        R: Authorize<Response: Send + 'static> + 'static,
        F: Future<Output = R::Response> + 'static,
    {
        self.respond_with(handle, entries, |caller, response, header| {
            caller.respond(&response, header, false)
        })
    }

    /// The same with a `finish` of its own for the authorized response, if that has few entries.
    pub(super) fn respond_with<R, F>(
        self,
        handle: impl FnOnce(R, Caller) -> F + 'static,
        entries: fn(&R::Response) -> usize,
        finish: impl FnOnce(&Caller, R::Response, &RequestHeader) -> Outcome + 'static,
    ) -> Reply
    where
        R: Authorize<Response: Send + 'static> + 'static,
        F: Future<Output = R::Response> + 'static,
    {
        let is_large = self.body.len() > INLINE_REQUEST_BYTES_MAX && self.peer.login.is_complete();
        let (mut request, caller, header) = match self.decode::<R>() {
            Ok(decoded) => decoded,
            Err(outcome) => return Reply::Now(outcome),
        };
        let start = move |caller: &Caller| {
            let complete = match permission::authorize(&mut request, caller) {
                Authorization::Granted => None,
                Authorization::Partial(complete) => Some(complete),
                Authorization::Denied(response) => return Err(Box::new(response)),
            };
            Ok((handle(request, caller.clone()), complete))
        };
        // A step of a login must run before the connection reads its next request.
        let start = if is_large {
            Either::Left(start)
        } else {
            Either::Right(start(&caller))
        };
        Reply::later(async move {
            pause_if(is_large).await;
            let started = match start {
                Either::Left(start) => start(&caller),
                Either::Right(started) => started,
            };
            let (future, complete) = match started {
                Ok(started) => started,
                Err(denial) => return caller.respond(&*denial, &header, true),
            };
            pause_if(is_large).await;
            let mut response = future.await;
            let is_inline = entries(&response) <= INLINE_RESPONSE_ENTRIES_MAX;
            // Any other response is encoded at once. Otherwise all clients of a burst of Metadata
            // requests would have theirs in memory together.
            let takes_steps = is_large || !is_inline;
            if let Some(complete) = complete {
                pause_if(takes_steps).await;
                complete(&mut response);
            }
            pause_if(takes_steps).await;
            if is_inline {
                return finish(&caller, response, &header);
            }
            caller.settle_denials(&response, false);
            caller.kafka.metrics.requests.record_errors(&response);
            let (version, id) = (header.version, header.correlation_id);
            encode_elsewhere(Box::new(move || Outcome::encoded(&response, version, id))).await
        })
    }
}

async fn pause_if(is_large: bool) {
    if is_large {
        pause().await;
    }
}

async fn encode_elsewhere(encode: Box<dyn FnOnce() -> Outcome + Send>) -> Outcome {
    let encoded = spawn_blocking(encode).await;
    encoded.unwrap_or_else(|error| Outcome::Close(cannot_encode(error)))
}

impl std::fmt::Debug for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Now(outcome) => f.debug_tuple("Now").field(outcome).finish(),
            Self::Later(_) => f.write_str("Later"),
            Self::Appending(_) => f.write_str("Appending"),
            Self::Ordering(order, _) => f.debug_tuple("Ordering").field(order).finish(),
        }
    }
}
