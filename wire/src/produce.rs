//! Decodes Produce requests without copying records.
//!
//! The generated [`crate::messages::ProduceRequest`] returns records as shared slices. The broker
//! must patch the base offset and leader epoch of every batch, so this decoder splits each
//! partition's records off the frame as a mutable buffer.

use std::ops::Range;

use bytes::{Buf, BytesMut};
use thalweg_model::Uuid;

use crate::codec::{DecodeError, Element, RawText, Reader};
use crate::messages::ProduceRequest;
use crate::messages::produce_request::{PartitionProduceData, TopicProduceData};
use crate::{Message, Str};

/// First version that names topics by id (KIP-516).
const TOPIC_ID_FROM: i16 = 13;

/// A Produce request that owns its records.
#[derive(Debug, PartialEq, Eq)]
pub struct Produce {
    /// The transaction the records belong to.
    pub transactional_id: Option<Str>,
    /// The required acks. Only 0, 1 and -1 are valid, but the decoder does not check that.
    pub acks: i16,
    /// How long to wait for the acknowledgement.
    pub timeout_ms: i32,
    /// The records, by topic.
    pub topics: Vec<ProduceTopic>,
}

/// A topic of a Produce request.
#[derive(Debug, PartialEq, Eq)]
pub struct ProduceTopic {
    /// The topic's name or id.
    pub topic: TopicRef,
    /// Its partitions, in the order of the request.
    pub partitions: Vec<ProducePartition>,
}

/// How a request names a topic: by name up to version 12, by id from version 13.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRef {
    /// By name.
    Name(Str),
    /// By id.
    Id(Uuid),
}

/// A partition of a Produce request.
#[derive(Debug, PartialEq, Eq)]
pub struct ProducePartition {
    /// The partition index.
    pub index: i32,
    /// The record batches, unchecked.
    pub records: Option<BytesMut>,
}

impl Produce {
    /// Decodes a request; `body` is the frame without its header.
    ///
    /// # Errors
    /// As for [`ProduceRequest`], but the memory budget runs out somewhat earlier: thousands of
    /// topics without a name or a partition cost more here.
    pub fn decode(body: BytesMut, version: i16) -> Result<Self, DecodeError> {
        let ((transactional_id, acks, timeout_ms), topics) = scan(&body, version)?;
        let mut frame = Frame {
            rest: body,
            consumed: 0,
        };
        Ok(Self {
            transactional_id: transactional_id.map(|text| frame.text(text)),
            acks,
            timeout_ms,
            topics: topics.into_iter().map(|topic| frame.topic(topic)).collect(),
        })
    }
}

/// The transactional id, `acks` and the timeout.
type RequestFields = (Option<TextSpan>, i16, i32);

fn scan(body: &[u8], version: i16) -> Result<(RequestFields, Vec<TopicSpans>), DecodeError> {
    if !(ProduceRequest::MIN_VERSION..=ProduceRequest::MAX_VERSION).contains(&version) {
        return Err(DecodeError::UnsupportedVersion {
            message: ProduceRequest::NAME,
            version,
        });
    }
    let mut reader = Reader::new(body);
    reader.set_flexible(version >= ProduceRequest::FLEXIBLE_FROM);
    let transactional_id = reader.nullable_text()?;
    let transactional_id = transactional_id.map(|text| text_span(&reader, text));
    let acks = reader.i16()?;
    let timeout_ms = reader.i32()?;
    let topics = read_topics(&mut reader, version)?;
    reader.skip_tagged_fields()?;
    Ok(((transactional_id, acks, timeout_ms), topics))
}

/// The byte range of a value in the frame.
type Span = Range<usize>;

/// The span of the `length` bytes that were just read.
fn span(reader: &Reader<'_>, length: usize) -> Span {
    reader.position() - length..reader.position()
}

/// A string's span, and whether it is UTF-8.
pub(crate) type TextSpan = (Span, bool);

pub(crate) fn text_span(reader: &Reader<'_>, text: RawText<'_>) -> TextSpan {
    (span(reader, text.bytes.len()), text.is_utf8)
}

enum TopicSpan {
    Name(TextSpan),
    Id(Uuid),
}

struct PartitionSpan {
    index: i32,
    records: Option<Span>,
}

type TopicSpans = (TopicSpan, Vec<PartitionSpan>);

fn read_topics(reader: &mut Reader<'_>, version: i16) -> Result<Vec<TopicSpans>, DecodeError> {
    // Spans are kept until the whole request is validated, so both they and the decoded topics are
    // charged to the budget.
    const WIRE_SIZE_MIN: usize = TopicProduceData::MIN_WIRE_SIZE;
    let count = reader.nullable_count::<(TopicSpans, ProduceTopic)>(WIRE_SIZE_MIN)?;
    let count = reader.required(count)?;
    let mut topics = Vec::with_capacity(count);
    for _ in 0..count {
        let topic = if version >= TOPIC_ID_FROM {
            TopicSpan::Id(reader.uuid()?)
        } else {
            let name = reader.text()?;
            TopicSpan::Name(text_span(reader, name))
        };
        topics.push((topic, read_partitions(reader)?));
        reader.skip_tagged_fields()?;
    }
    Ok(topics)
}

fn read_partitions(reader: &mut Reader<'_>) -> Result<Vec<PartitionSpan>, DecodeError> {
    const WIRE_SIZE_MIN: usize = PartitionProduceData::MIN_WIRE_SIZE;
    let count = reader.nullable_count::<(PartitionSpan, ProducePartition)>(WIRE_SIZE_MIN)?;
    let count = reader.required(count)?;
    let mut partitions = Vec::with_capacity(count);
    for _ in 0..count {
        let index = reader.i32()?;
        let length = reader.nullable_slice()?.map(<[u8]>::len);
        let records = length.map(|length| span(reader, length));
        reader.skip_tagged_fields()?;
        partitions.push(PartitionSpan { index, records });
    }
    Ok(partitions)
}

/// A frame whose values are cut out front to back.
struct Frame {
    rest: BytesMut,
    /// Bytes of the frame before `rest`.
    consumed: usize,
}

impl Frame {
    fn cut(&mut self, span: Span) -> BytesMut {
        self.rest.advance(span.start - self.consumed);
        self.consumed = span.end;
        self.rest.split_to(span.len())
    }

    fn text(&mut self, (span, is_utf8): TextSpan) -> Str {
        Str::from_frame(self.cut(span).freeze(), is_utf8)
    }

    fn topic(&mut self, (topic, partitions): TopicSpans) -> ProduceTopic {
        let topic = match topic {
            TopicSpan::Name(name) => TopicRef::Name(self.text(name)),
            TopicSpan::Id(id) => TopicRef::Id(id),
        };
        let partitions = partitions
            .into_iter()
            .map(|partition| ProducePartition {
                index: partition.index,
                records: partition.records.map(|span| self.cut(span)),
            })
            .collect();
        ProduceTopic { topic, partitions }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 9: transaction "tx", acks -1, timeout 5, topic "t" with partitions 1 ("abc"), 2
    /// (null), 3 ("de").
    const VERSION_9: &[u8] =
        b"\x03tx\xff\xff\0\0\0\x05\x02\x02t\x04\0\0\0\x01\x04abc\0\0\0\0\x02\0\0\0\0\0\x03\x03de\0\0\0";

    #[test]
    fn records_are_mutable_slices_of_the_frame() {
        let body = BytesMut::from(VERSION_9);
        let base_address = body.as_ptr() as usize;
        let mut produce = Produce::decode(body, 9).unwrap();
        assert_eq!(produce.transactional_id.as_deref(), Some("tx"));
        assert_eq!((produce.acks, produce.timeout_ms), (-1, 5));
        let topic = produce.topics.pop().unwrap();
        assert_eq!(topic.topic, TopicRef::Name("t".into()));
        let [first, second, third] = topic.partitions.try_into().unwrap();
        assert_eq!((first.index, second.index, third.index), (1, 2, 3));
        assert_eq!(second.records, None);
        let (mut first, third) = (first.records.unwrap(), third.records.unwrap());
        assert_eq!(
            first.as_ptr() as usize - base_address,
            18,
            "nothing was copied"
        );
        first[0] = b'X';
        assert_eq!(first, b"Xbc"[..]);
        assert_eq!(third, b"de"[..]);
    }

    #[test]
    fn old_versions_have_wide_lengths_and_new_ones_topic_ids() {
        let old = b"\xff\xff\0\x01\0\0\0\x05\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x07\0\0\0\x02ab";
        let produce = Produce::decode(BytesMut::from(&old[..]), 3).unwrap();
        assert_eq!(produce.transactional_id, None);
        assert_eq!(produce.topics[0].partitions[0].index, 7);
        assert_eq!(
            produce.topics[0].partitions[0].records.as_deref(),
            Some(&b"ab"[..])
        );

        let new = b"\0\0\x01\0\0\0\x05\x02IIIIIIIIIIIIIIII\x01\0\0";
        let produce = Produce::decode(BytesMut::from(&new[..]), 13).unwrap();
        let id = Uuid::from_bytes([b'I'; 16]);
        assert_eq!(produce.topics[0].topic, TopicRef::Id(id));
        assert!(produce.topics[0].partitions.is_empty());
    }

    #[test]
    fn versions_a_broker_only_advertises_are_not_decoded() {
        for version in [-1, 0, 2, 14] {
            assert_eq!(
                Produce::decode(BytesMut::from(VERSION_9), version),
                Err(DecodeError::UnsupportedVersion {
                    message: "ProduceRequest",
                    version
                })
            );
        }
    }
}
