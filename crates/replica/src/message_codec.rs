//! The wire format of messages between replicas: a small head, and a body with record batches and
//! file parts, which are never copied.
//!
//! ```text
//! topic 16 bytes | partition i32 | kind u8
//! Raft:    see `consensus::Message::encode`
//! Request: from u64 | to u64 | segment, file and position
//! Part:    from u64 | to u64 | segment, file and position | bytes of the file u64, the part in the body
//! Rest:    from u64 | to u64 | term u64 | last entry u64
//! ```

use bytes::{Buf, BufMut, Bytes};
use thalweg_consensus::{Message, MessageError};
use thalweg_log::incoming::FilePosition;
use thalweg_model::{LogIndex, PartitionIndex, ReplicaId, Term, TopicPartition, Uuid};

use crate::{FilePart, FileRequest, PeerMessage, Rest};

/// The bytes are not a valid replica message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerMessageError {
    /// The Raft message is invalid.
    #[error(transparent)]
    Raft(#[from] MessageError),
    /// Any other part is invalid.
    #[error("a message for a replica is malformed")]
    Malformed,
}

use PeerMessageError::Malformed;

const RAFT: u8 = 1;
const FILE_REQUEST: u8 = 2;
const FILE_PART: u8 = 3;
const QUIESCE: u8 = 4;

impl PeerMessage {
    /// Encodes the message for a replica of `partition`. The transport must checksum `head`; data
    /// with its own checksums goes into `body`.
    pub fn encode(&self, partition: TopicPartition, head: &mut Vec<u8>, body: &mut Vec<Bytes>) {
        head.put_slice(partition.topic.as_bytes());
        head.put_i32(partition.partition.0);

        match self {
            Self::Raft(message) => {
                head.put_u8(RAFT);
                message.encode(head, body);
            }
            Self::FileRequest(request) => {
                head.put_u8(FILE_REQUEST);
                put_route(head, request.from, request.to);
                request.place.encode(head);
            }
            Self::FilePart(part) => {
                head.put_u8(FILE_PART);
                put_route(head, part.from, part.to);
                part.place.encode(head);
                head.put_u64(part.total);
                body.push(part.bytes.clone());
            }
            Self::Rest(quiesce) => {
                head.put_u8(QUIESCE);
                put_route(head, quiesce.from, quiesce.to);
                head.put_u64(quiesce.term.0);
                head.put_u64(quiesce.last.0);
            }
        }
    }

    /// Decodes a message and its partition.
    ///
    /// # Errors
    /// The bytes are malformed, or the message is inconsistent.
    pub fn decode(
        mut rest: &[u8],
        mut body: Bytes,
    ) -> Result<(TopicPartition, Self), PeerMessageError> {
        let mut topic = [0; 16];
        rest.try_copy_to_slice(&mut topic)
            .map_err(|_short| Malformed)?;
        let partition = TopicPartition {
            topic: Uuid::from_bytes(topic),
            partition: PartitionIndex(rest.try_get_i32().map_err(|_short| Malformed)?),
        };

        let kind = rest.try_get_u8().map_err(|_short| Malformed)?;
        let message = if kind == RAFT {
            Self::Raft(Message::decode(&mut rest, &mut body)?)
        } else {
            decode_non_raft(kind, &mut rest, &mut body).ok_or(Malformed)?
        };

        if rest.is_empty() && body.is_empty() {
            Ok((partition, message))
        } else {
            Err(Malformed)
        }
    }
}

fn put_route(head: &mut Vec<u8>, from: ReplicaId, to: ReplicaId) {
    head.put_u64(from.0);
    head.put_u64(to.0);
}

fn decode_non_raft(kind: u8, rest: &mut &[u8], body: &mut Bytes) -> Option<PeerMessage> {
    let from = ReplicaId(rest.try_get_u64().ok()?);
    let to = ReplicaId(rest.try_get_u64().ok()?);
    if kind == QUIESCE {
        return Some(PeerMessage::Rest(Rest {
            from,
            to,
            term: Term(rest.try_get_u64().ok()?),
            last: LogIndex(rest.try_get_u64().ok()?),
        }));
    }

    let mut copy = Bytes::copy_from_slice(rest);
    let place = FilePosition::decode(&mut copy)?;
    *rest = &rest[rest.len() - copy.len()..];
    match kind {
        FILE_REQUEST => Some(PeerMessage::FileRequest(FileRequest { from, to, place })),
        FILE_PART => Some(PeerMessage::FilePart(FilePart {
            from,
            to,
            place,
            total: rest.try_get_u64().ok()?,
            bytes: std::mem::take(body),
        })),
        _ => None,
    }
}
