//! Messages between nodes, one behind the other.
//!
//! ```text
//! checksum u32 | kind u8 | 0 u8 * 3 | head's bytes u32 | body's bytes u32 | head | body
//! ```
//!
//! The checksum (CRC-32C) covers all but itself and the body, which holds only what has checksums of its own.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use thalweg_model::TopicPartition;
use thalweg_replica::{PeerMessage, PeerMessageError};

/// A frame up to this size is copied out of the buffer: records wait for their segment for minutes where little is written, and each
/// would hold a whole buffer.
const COPIED_BYTES_MAX: usize = 32 << 10;

/// What a message is about; whoever takes it knows its bytes. Each is declared where it is used, and a number is never used again for
/// something else: nodes of different releases talk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject(pub u16);

/// The bytes are no message of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// Nothing of that kind, or of that length, is sent.
    #[error("its kind or its length is impossible")]
    Impossible,
    /// It is not as it was sent.
    #[error("its checksum is wrong")]
    Checksum,
    /// It ends before what every message of its kind has.
    #[error("it is too short")]
    Short,
    /// It is for a replica, which would not understand it.
    #[error(transparent)]
    Replica(#[from] PeerMessageError),
}

const FIXED_BYTES: usize = 16;

/// What a frame is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A message for a replica.
    Replica,
    /// `subject u16 | payload`
    Tell,
    /// `subject u16 | id u64 | payload`
    Ask,
    /// `id u64 | whether it was answered u8 | payload`
    Answer,
}

impl Kind {
    fn code(self) -> u8 {
        match self {
            Self::Replica => 1,
            Self::Tell => 2,
            Self::Ask => 3,
            Self::Answer => 4,
        }
    }

    fn of(code: u8) -> Option<Self> {
        let all = [Self::Replica, Self::Tell, Self::Ask, Self::Answer];
        all.into_iter().find(|kind| kind.code() == code)
    }
}

/// A frame on its way out.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// It in pieces: records are not copied.
    pub pieces: Vec<Bytes>,
    /// Length of all of them.
    pub bytes: usize,
}

impl Outgoing {
    /// A message for a replica of a partition.
    #[must_use]
    pub fn for_replica(partition: TopicPartition, message: &PeerMessage) -> Self {
        let (mut head, mut body) = (vec![0; FIXED_BYTES], Vec::new());
        message.encode(partition, &mut head, &mut body);
        Self::seal(Kind::Replica, head, Bytes::new(), body)
    }

    /// Something that wants no answer.
    #[must_use]
    pub fn telling(subject: Subject, payload: Bytes) -> Self {
        let mut head = vec![0; FIXED_BYTES];
        head.put_u16(subject.0);
        Self::seal(Kind::Tell, head, payload, Vec::new())
    }

    /// A question, with a number that its answer has as well.
    #[must_use]
    pub fn asking(subject: Subject, id: u64, payload: Bytes) -> Self {
        let mut head = vec![0; FIXED_BYTES];
        head.put_u16(subject.0);
        head.put_u64(id);
        Self::seal(Kind::Ask, head, payload, Vec::new())
    }

    /// An answer, or none where nobody knows the subject.
    #[must_use]
    pub fn answering(id: u64, answer: Option<Bytes>) -> Self {
        let mut head = vec![0; FIXED_BYTES];
        head.put_u64(id);
        head.put_u8(u8::from(answer.is_some()));
        Self::seal(Kind::Answer, head, answer.unwrap_or_default(), Vec::new())
    }

    fn seal(kind: Kind, mut head: Vec<u8>, payload: Bytes, body: Vec<Bytes>) -> Self {
        let length = |bytes: usize| u32::try_from(bytes).expect("a message is below 4 GiB");
        let body_bytes: usize = body.iter().map(Bytes::len).sum();
        let head_bytes = head.len() - FIXED_BYTES + payload.len();
        head[4] = kind.code();
        head[8..12].copy_from_slice(&length(head_bytes).to_be_bytes());
        head[12..16].copy_from_slice(&length(body_bytes).to_be_bytes());
        let sum = checksum(&head[4..], &payload);
        head[..4].copy_from_slice(&sum.to_be_bytes());
        let bytes = head.len() + payload.len() + body_bytes;
        let mut pieces = vec![Bytes::from(head)];
        pieces.extend((!payload.is_empty()).then_some(payload));
        pieces.extend(body);
        Self { pieces, bytes }
    }
}

fn checksum(head: &[u8], payload: &[u8]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    digest.update(head);
    digest.update(payload);
    u32::try_from(digest.finalize()).expect("a 32-bit checksum")
}

/// A frame that came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// What it is.
    pub kind: Kind,
    /// What the checksum covers.
    pub head: Bytes,
    /// Records and parts of files.
    pub body: Bytes,
}

/// What a frame says.
#[derive(Clone, Debug, PartialEq)]
pub enum Said {
    /// A message for a replica.
    Replica(TopicPartition, Box<PeerMessage>),
    /// Something about a subject.
    Tell(Subject, Bytes),
    /// A question about a subject, and its number.
    Ask(Subject, u64, Bytes),
    /// The answer to the question of that number; none if the node does not answer such questions.
    Answer(u64, Option<Bytes>),
}

impl Frame {
    /// Takes the first frame out of what has come, or says how many bytes are missing.
    ///
    /// # Errors
    /// It is damaged, or longer than `bytes_max`: what follows cannot be found.
    ///
    /// # Panics
    /// Never: 32 bits fit an address.
    pub fn take(
        buffer: &mut BytesMut,
        bytes_max: usize,
    ) -> Result<Result<Self, usize>, FrameError> {
        let have = buffer.len();
        let Some((fixed, _)) = buffer.split_first_chunk::<FIXED_BYTES>() else {
            return Ok(Err(FIXED_BYTES - have));
        };
        let mut fields = &fixed[..];
        let sum = fields.get_u32();
        let kind = fields.get_u32();
        let length = |bytes: u32| usize::try_from(bytes).expect("32 bits fit an address");
        let (head, body) = (length(fields.get_u32()), length(fields.get_u32()));
        let whole = FIXED_BYTES.saturating_add(head).saturating_add(body);
        let kind = u8::try_from(kind >> 24)
            .ok()
            .filter(|_| kind & 0xff_ffff == 0);
        let kind = kind.and_then(Kind::of).filter(|_| whole <= bytes_max);
        let kind = kind.ok_or(FrameError::Impossible)?;
        if have < whole {
            return Ok(Err(whole - have));
        }
        let end = FIXED_BYTES + head;
        if checksum(&buffer[4..end], &[]) != sum {
            return Err(FrameError::Checksum);
        }
        let frame = if whole <= COPIED_BYTES_MAX {
            let copied = Bytes::copy_from_slice(&buffer[FIXED_BYTES..whole]);
            buffer.advance(whole);
            copied
        } else {
            buffer.split_to(whole).freeze().slice(FIXED_BYTES..)
        };
        Ok(Ok(Self {
            kind,
            head: frame.slice(..head),
            body: frame.slice(head..),
        }))
    }

    /// What it says.
    ///
    /// # Errors
    /// It makes no sense.
    pub fn read(self) -> Result<Said, FrameError> {
        let Self {
            kind,
            mut head,
            body,
        } = self;
        let short = |_short| FrameError::Short;
        Ok(match kind {
            Kind::Replica => {
                let (partition, message) = PeerMessage::decode(&head, body)?;
                Said::Replica(partition, Box::new(message))
            }
            Kind::Tell => Said::Tell(Subject(head.try_get_u16().map_err(short)?), head),
            Kind::Ask => {
                let subject = Subject(head.try_get_u16().map_err(short)?);
                Said::Ask(subject, head.try_get_u64().map_err(short)?, head)
            }
            Kind::Answer => {
                let id = head.try_get_u64().map_err(short)?;
                let is_answered = head.try_get_u8().map_err(short)? != 0;
                Said::Answer(id, is_answered.then_some(head))
            }
        })
    }
}
