//! What a request leads to.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use thalweg_wire::frame::response_frame;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::{Request, Response};
use tokio::time::Instant;

use super::KafkaApi;
use super::api::permission::{self, Authorization, Authorize};
use super::audit::denials::{Denials, Witness};
pub(super) use super::client::Client;
use super::inspect::Inspection;
use super::rights::Rights;
use crate::net::piece::Piece;
use crate::records::write::Order;
use crate::telemetry::audit::Actor;

/// A finished answer.
#[derive(Debug)]
pub(crate) enum Answer {
    /// Send these bytes.
    Frame(Vec<Piece>),
    /// Send nothing: produce without acknowledgement.
    Silent,
    /// Close the connection: the client broke the protocol, or an unacknowledged produce failed.
    Close(String),
    /// Close the connection: another node has to be asked, and the client would go on asking this one; or it has to come again.
    SendAway(&'static str),
}

/// An answer, now or later. Later ones are only worked on when all earlier ones have left.
pub(crate) enum Reply {
    Now(Answer),
    Later(Pin<Box<dyn Future<Output = Answer>>>),
    /// One whose records have no place in their partitions yet.
    Ordering(Order, Pin<Box<dyn Future<Output = Answer>>>),
}

/// One request on its way to its handler.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) kafka: Rc<KafkaApi>,
    pub(crate) peer: Rc<Client>,
    pub(crate) header: RequestHeader,
    /// When its last byte was received.
    pub(crate) arrived: Instant,
    /// The frame behind the header.
    pub(crate) body: BytesMut,
    /// What a network thread has found in a Produce request.
    pub(crate) inspection: Option<Inspection>,
}

/// What a handler may know about its request beside the request.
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
    /// What the client may do; nothing if that is everything.
    pub(crate) fn rights(&self) -> Option<Rights> {
        let rights = Rights::of(&self.kafka, &self.peer, self.version)?;
        Some(rights.witnessed(self.denials.clone().map(Witness::Deferred)))
    }

    /// The client in audit events.
    pub(crate) fn actor(&self) -> Actor {
        self.peer.actor().with_client_id(self.client_id.as_deref())
    }

    /// `is_refused` says that authorization has refused the whole request.
    fn respond<R: Response>(
        &self,
        response: &R,
        header: &RequestHeader,
        is_refused: bool,
    ) -> Answer {
        if let Some(denials) = &self.denials {
            denials.settle(response, is_refused);
        }
        Answer::response(&self.kafka, response, header)
    }
}

impl Answer {
    /// A response as a frame.
    pub(crate) fn response<R: Response>(
        kafka: &KafkaApi,
        response: &R,
        header: &RequestHeader,
    ) -> Self {
        Self::response_at(kafka, response, (header.version, header.correlation_id))
    }

    /// A response in another version than the request's.
    pub(crate) fn response_at<R: Response>(
        kafka: &KafkaApi,
        response: &R,
        (version, correlation): (i16, i32),
    ) -> Self {
        kafka.metrics.requests.note_errors(response);
        match response_frame(response, version, correlation) {
            Ok(frame) => Self::bytes(frame.freeze()),
            Err(error) => Self::Close(format!("cannot encode the response: {error}")),
        }
    }

    pub(crate) fn bytes(frame: Bytes) -> Self {
        Self::Frame(vec![Piece::Bytes(frame)])
    }

    /// Bytes that it holds in memory.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Frame(pieces) => pieces.iter().map(crate::net::piece::memory).sum(),
            Self::Silent | Self::Close(_) | Self::SendAway(_) => 0,
        }
    }
}

impl Reply {
    pub(crate) fn later(future: impl Future<Output = Answer> + 'static) -> Self {
        Self::Later(Box::pin(future))
    }

    /// Shows the answer to `inspect` when it is there.
    pub(super) fn inspect(self, inspect: impl FnOnce(&Answer) + 'static) -> Self {
        let inspected = |answer| {
            inspect(&answer);
            answer
        };
        match self {
            Self::Now(answer) => Self::Now(inspected(answer)),
            Self::Later(answer) => Self::later(async { inspected(answer.await) }),
            Self::Ordering(order, answer) => {
                Self::Ordering(order, Box::pin(async { inspected(answer.await) }))
            }
        }
    }

    /// Bytes of a finished answer that are in memory.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Now(answer) => answer.memory(),
            Self::Later(_) | Self::Ordering(..) => 0,
        }
    }
}

impl Call {
    /// Splits the call into the decoded request and what else the handler needs.
    fn decode<R: Request>(self) -> Result<(R, Caller, RequestHeader), Answer> {
        let Self {
            kafka,
            peer,
            header,
            body,
            ..
        } = self;
        let version = header.version;
        let request = R::from_bytes(&body.freeze(), version)
            .map_err(|error| Answer::Close(format!("malformed {} request: {error}", R::NAME)))?;
        let client_id = header.client_id.clone();
        let mut caller = Caller {
            kafka,
            peer,
            version,
            client_id,
            denials: None,
        };
        caller.denials = Denials::of(&caller);
        Ok((request, caller, header))
    }

    /// Answers at once.
    pub(crate) fn answer<R: Authorize>(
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
            Err(answer) => answer,
        })
    }

    /// Answers when the future is done.
    pub(crate) fn answer_later<R, F>(self, handle: impl FnOnce(R, Caller) -> F) -> Reply
    where
        R: Authorize<Response: 'static>,
        F: Future<Output = R::Response> + 'static,
    {
        match self.decode::<R>() {
            Ok((mut request, caller, header)) => {
                let complete = match permission::authorize(&mut request, &caller) {
                    Authorization::Granted => None,
                    Authorization::Partial(complete) => Some(complete),
                    Authorization::Denied(response) => {
                        return Reply::Now(caller.respond(&response, &header, true));
                    }
                };
                let future = handle(request, caller.clone());
                Reply::later(async move {
                    let mut response = future.await;
                    if let Some(complete) = complete {
                        complete(&mut response);
                    }
                    caller.respond(&response, &header, false)
                })
            }
            Err(answer) => Reply::Now(answer),
        }
    }
}

impl std::fmt::Debug for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Now(answer) => f.debug_tuple("Now").field(answer).finish(),
            Self::Later(_) => f.write_str("Later"),
            Self::Ordering(order, _) => f.debug_tuple("Ordering").field(order).finish(),
        }
    }
}
