//! The framing of messages between nodes.
//!
//! ```text
//! checksum u32 | kind u8 | 0 u8 * 3 | head's bytes u32 | body's bytes u32 | head | body
//! ```
//!
//! The checksum (CRC-32C) covers all but itself and the body, which holds only what has checksums
//! of its own.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use thalweg_log::crc32c;
use thalweg_model::TopicPartition;
use thalweg_replica::{PeerMessage, PeerMessageError};

/// A frame up to this size is copied out of the read buffer. In a quiet partition, records wait
/// minutes for their segment write, and each would pin a whole buffer.
const COPIED_BYTES_MAX: usize = 32 << 10;

/// Identifies a message type, whose handler knows its encoding.
/// A number is never reused, because nodes of different releases communicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject(pub u16);

/// Why a frame is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// Its kind is unknown, or it is too long.
    #[error("its kind or its length is impossible")]
    Impossible,
    /// Its checksum does not match.
    #[error("its checksum is wrong")]
    Checksum,
    /// It lacks the fixed fields of its kind.
    #[error("it is too short")]
    Short,
    /// It holds a malformed replica message.
    #[error(transparent)]
    Replica(#[from] PeerMessageError),
}

const FIXED_BYTES: usize = 16;

/// The type of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A message for a replica.
    Replica,
    /// A notification: `subject u16 | payload`
    Tell,
    /// A request: `subject u16 | id u64 | payload`
    Ask,
    /// A response: `id u64 | whether it was handled u8 | payload`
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

    fn from_code(code: u8) -> Option<Self> {
        let all = [Self::Replica, Self::Tell, Self::Ask, Self::Answer];
        all.into_iter().find(|kind| kind.code() == code)
    }
}

/// An encoded frame, ready to send.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The frame in pieces, so that records are not copied.
    pub pieces: Vec<Bytes>,
    /// Their total length.
    pub bytes: usize,
}

impl Outgoing {
    /// A message that gets no response.
    #[must_use]
    pub fn notification(subject: Subject, payload: Bytes) -> Self {
        let mut head = vec![0; FIXED_BYTES];
        head.put_u16(subject.0);
        Self::seal(Kind::Tell, head, payload)
    }

    /// A request, with a correlation id that its response repeats.
    #[must_use]
    pub fn request(subject: Subject, id: u64, payload: Bytes) -> Self {
        let mut head = vec![0; FIXED_BYTES];
        head.put_u16(subject.0);
        head.put_u64(id);
        Self::seal(Kind::Ask, head, payload)
    }

    /// A response. It has no payload if the subject has no handler.
    #[must_use]
    pub fn response(id: u64, payload: Option<Bytes>) -> Self {
        let mut head = vec![0; FIXED_BYTES];
        head.put_u64(id);
        head.put_u8(u8::from(payload.is_some()));
        Self::seal(Kind::Answer, head, payload.unwrap_or_default())
    }

    fn seal(kind: Kind, mut head: Vec<u8>, payload: Bytes) -> Self {
        let bytes = fill_fixed_part(kind, &mut head, &payload, 0);
        let mut pieces = vec![Bytes::from(head)];
        pieces.extend((!payload.is_empty()).then_some(payload));
        Self { pieces, bytes }
    }
}

/// The frame of a message for a replica, in buffers that the next message reuses.
#[derive(Debug, Default)]
pub struct ReplicaFrame {
    /// The fixed part and the head.
    pub head: Vec<u8>,
    /// The pieces of the body.
    pub body: Vec<Bytes>,
}

impl ReplicaFrame {
    /// Replaces the content with a message, and returns the length of its frame.
    pub fn encode(&mut self, partition: TopicPartition, message: &PeerMessage) -> usize {
        self.head.clear();
        self.body.clear();
        self.head.resize(FIXED_BYTES, 0);
        message.encode(partition, &mut self.head, &mut self.body);
        let body_bytes = self.body.iter().map(Bytes::len).sum();
        fill_fixed_part(Kind::Replica, &mut self.head, &[], body_bytes)
    }
}

/// Fills in the start of `head`, which `payload` continues. Returns the length of the frame.
fn fill_fixed_part(kind: Kind, head: &mut [u8], payload: &[u8], body_bytes: usize) -> usize {
    let length = |bytes: usize| u32::try_from(bytes).expect("a message is below 4 GiB");
    let head_bytes = head.len() - FIXED_BYTES + payload.len();
    head[4] = kind.code();
    head[8..12].copy_from_slice(&length(head_bytes).to_be_bytes());
    head[12..16].copy_from_slice(&length(body_bytes).to_be_bytes());
    let sum = checksum(&head[4..], payload);
    head[..4].copy_from_slice(&sum.to_be_bytes());
    FIXED_BYTES + head_bytes + body_bytes
}

fn checksum(head: &[u8], payload: &[u8]) -> u32 {
    // Setting up a digest takes longer than summing the head of a Raft message.
    if payload.is_empty() {
        return crc32c(head);
    }
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    digest.update(head);
    digest.update(payload);
    u32::try_from(digest.finalize()).expect("a 32-bit checksum")
}

/// A received frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Its type.
    pub kind: Kind,
    /// The part that the checksum covers.
    pub head: Bytes,
    /// Records and parts of files.
    pub body: Bytes,
}

/// A decoded frame that is not for a replica.
#[derive(Clone, Debug, PartialEq)]
pub enum FrameContent {
    /// A notification.
    Tell(Subject, Bytes),
    /// A request and its correlation id.
    Ask(Subject, u64, Bytes),
    /// The response with this correlation id; `None` if the peer has no handler for the subject.
    Answer(u64, Option<Bytes>),
}

/// A received frame. One for a replica is decoded at once, so that its head is never copied.
#[derive(Debug, PartialEq)]
pub enum Incoming {
    /// A message for a replica, and the length of its frame without the fixed part.
    Replica(TopicPartition, PeerMessage, usize),
    /// A frame of any other kind.
    Other(Frame),
}

impl Incoming {
    /// Takes the first frame from the buffer, or returns how many bytes are missing.
    ///
    /// # Errors
    /// The frame is damaged or longer than `bytes_max`, so the next one cannot be located, or its
    /// message for a replica is malformed.
    pub fn take(
        buffer: &mut BytesMut,
        bytes_max: usize,
    ) -> Result<Result<Self, usize>, FrameError> {
        let extent = match Extent::of_first(buffer, bytes_max)? {
            Ok(extent) => extent,
            Err(missing) => return Ok(Err(missing)),
        };
        let (partition, message) = if extent.kind != Kind::Replica {
            return Ok(Ok(Self::Other(extent.take(buffer))));
        } else if extent.end <= COPIED_BYTES_MAX {
            let body = Bytes::copy_from_slice(&buffer[extent.head_end..extent.end]);
            let decoded = PeerMessage::decode(&buffer[FIXED_BYTES..extent.head_end], body);
            buffer.advance(extent.end);
            decoded?
        } else {
            let frame = extent.take(buffer);
            PeerMessage::decode(&frame.head, frame.body)?
        };
        let bytes = extent.end - FIXED_BYTES;
        Ok(Ok(Self::Replica(partition, message, bytes)))
    }

    /// The length of its frame without the fixed part.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Replica(_, _, bytes) => *bytes,
            Self::Other(frame) => frame.head.len() + frame.body.len(),
        }
    }
}

/// The kind of an intact frame at the start of a buffer, and where its parts end.
#[derive(Clone, Copy)]
struct Extent {
    kind: Kind,
    head_end: usize,
    end: usize,
}

impl Extent {
    /// Checks the first frame of a buffer, or returns how many of its bytes are missing.
    fn of_first(buffer: &[u8], bytes_max: usize) -> Result<Result<Self, usize>, FrameError> {
        let buffered = buffer.len();
        let Some((fixed, _)) = buffer.split_first_chunk::<FIXED_BYTES>() else {
            return Ok(Err(FIXED_BYTES - buffered));
        };

        let mut fields = &fixed[..];
        let sum = fields.get_u32();
        let kind = fields.get_u32();
        let length = |bytes: u32| usize::try_from(bytes).expect("32 bits fit an address");
        let head_end = FIXED_BYTES.saturating_add(length(fields.get_u32()));
        let end = head_end.saturating_add(length(fields.get_u32()));
        let kind = u8::try_from(kind >> 24)
            .ok()
            .filter(|_| kind & 0xff_ffff == 0);
        let kind = kind.and_then(Kind::from_code).filter(|_| end <= bytes_max);
        let kind = kind.ok_or(FrameError::Impossible)?;
        if buffered < end {
            return Ok(Err(end - buffered));
        }
        if checksum(&buffer[4..head_end], &[]) != sum {
            return Err(FrameError::Checksum);
        }
        Ok(Ok(Self {
            kind,
            head_end,
            end,
        }))
    }

    fn take(self, buffer: &mut BytesMut) -> Frame {
        let mut head = if self.end <= COPIED_BYTES_MAX {
            let copied = Bytes::copy_from_slice(&buffer[FIXED_BYTES..self.end]);
            buffer.advance(self.end);
            copied
        } else {
            buffer.split_to(self.end).freeze().slice(FIXED_BYTES..)
        };
        let body = head.split_off(self.head_end - FIXED_BYTES);
        let kind = self.kind;
        Frame { kind, head, body }
    }
}

impl Frame {
    /// Decodes the frame.
    ///
    /// # Errors
    /// It is malformed, or for a replica.
    pub fn read(self) -> Result<FrameContent, FrameError> {
        let Self { kind, mut head, .. } = self;
        let short = |_short| FrameError::Short;
        Ok(match kind {
            Kind::Replica => return Err(FrameError::Impossible),
            Kind::Tell => FrameContent::Tell(Subject(head.try_get_u16().map_err(short)?), head),
            Kind::Ask => {
                let subject = Subject(head.try_get_u16().map_err(short)?);
                FrameContent::Ask(subject, head.try_get_u64().map_err(short)?, head)
            }
            Kind::Answer => {
                let id = head.try_get_u64().map_err(short)?;
                let is_handled = head.try_get_u8().map_err(short)? != 0;
                FrameContent::Answer(id, is_handled.then_some(head))
            }
        })
    }
}
