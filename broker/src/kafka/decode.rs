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

    /// The memory of its lists. With many small partitions, that is several times its frame.
    pub(super) fn decoded_bytes(&self) -> usize {
        let Self::Decoded(_, decoded) = self else {
            return 0;
        };
        match &decoded.body {
            Body::Produce(Ok(request), summaries) => {
                let summaries = summaries
                    .iter()
                    .map(|(key, summary)| size_of_val(key) + size_of_val(summary));
                memory(&request.topics, |it| &it.partitions) + summaries.sum::<usize>()
            }
            Body::Fetch(Ok(request)) => {
                memory(&request.topics, |it| &it.partitions)
                    + memory(&request.forgotten_topics_data, |it| &it.partitions)
            }
            Body::Produce(Err(_), _) | Body::Fetch(Err(_)) => 0,
        }
    }

    pub(super) fn is_produce(&self) -> bool {
        matches!(self, Self::Decoded(header, _) if header.key == ApiKey::Produce)
    }
}

fn memory<T, P>(topics: &[T], partitions: impl Fn(&T) -> &[P]) -> usize {
    let lists = topics.iter().map(|topic| size_of_val(partitions(topic)));
    size_of_val(topics) + lists.sum::<usize>()
}

impl From<BytesMut> for Frame<Incoming> {
    fn from(frame: BytesMut) -> Self {
        Self {
            bytes: frame.len(),
            decoded_bytes: 0,
            request: Incoming::Undecoded(frame),
            received_at: Instant::now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_wire::produce::{ProducePartition, ProduceTopic};

    use super::*;

    #[test]
    fn the_lists_of_a_decoded_request_count_as_its_memory() {
        // Produce 3 with one topic, and 1,000 partitions that take eight bytes each.
        let mut frame = BytesMut::from(&b"\0\0\0\x03\0\0\0\x01\xff\xff"[..]);
        frame.extend(b"\xff\xff\0\x01\0\0\0\x05\0\0\0\x01\0\x01t\0\0\x03\xe8");
        frame.extend([0; 8_000]);
        let request = Incoming::decode(frame, &Inspector::default());
        let expected = size_of::<ProduceTopic>() + 1_000 * size_of::<ProducePartition>();
        assert_eq!(request.decoded_bytes(), expected);
    }
}
