//! Decodes Produce and Fetch requests on the thread that has the socket. Other requests are rare
//! enough to be decoded by their handlers.

use std::time::Duration;

use bytes::BytesMut;
use thalweg_wire::codec::DecodeError;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::produce::Produce;
use thalweg_wire::{ApiKey, Message};
use tokio::time::Instant;

use super::api;
use super::inspect::Inspector;
use crate::net::messages::Frame;
use crate::records::write::Summaries;

/// A request as the shard thread gets it.
#[derive(Debug)]
pub(crate) enum Incoming {
    /// A whole frame without its length.
    Undecoded(BytesMut),
    Decoded(RequestHeader, Decoded),
}

/// The body of a request after its header.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub(super) body: Body,
    /// Its size on the wire.
    pub(super) bytes: usize,
    /// The time taken, which counts towards the `request_percentage` quota.
    pub(super) spent: Duration,
}

#[derive(Debug)]
pub(super) enum Body {
    Produce(Result<Produce, DecodeError>, Summaries),
    Fetch(Result<Box<FetchRequest>, DecodeError>),
}

impl Incoming {
    /// Decodes a frame if it is a Produce or a Fetch of a supported version.
    pub(super) fn decode(mut frame: BytesMut, inspector: &Inspector) -> Self {
        let is_wanted = RequestHeader::skip(&frame).is_ok_and(|(key, version, _)| {
            matches!(key, ApiKey::Produce | ApiKey::Fetch)
                && api::find(key).is_some_and(|api| api.accepts(version))
        });
        let Some(Ok(header)) = is_wanted.then(|| RequestHeader::split_from(&mut frame)) else {
            return Self::Undecoded(frame);
        };

        let (start, bytes, version) = (Instant::now(), frame.len(), header.version);
        let body = if header.key == ApiKey::Produce {
            let request = Produce::decode(frame, version);
            let summaries = request.as_ref().map(|it| inspector.inspect(it));
            let summaries = summaries.unwrap_or_default();
            Body::Produce(request, summaries)
        } else {
            Body::Fetch(FetchRequest::from_bytes(&frame.freeze(), version).map(Box::new))
        };
        let spent = start.elapsed();
        Self::Decoded(header, Decoded { body, bytes, spent })
    }

    pub(super) fn is_produce(&self) -> bool {
        matches!(self, Self::Decoded(header, _) if header.key == ApiKey::Produce)
    }
}

impl From<BytesMut> for Frame<Incoming> {
    fn from(frame: BytesMut) -> Self {
        Self {
            bytes: frame.len(),
            request: Incoming::Undecoded(frame),
            received_at: Instant::now(),
        }
    }
}
