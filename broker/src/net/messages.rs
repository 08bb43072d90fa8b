//! What the two halves of a connection tell each other: the [`super::port::Port`] on the shard
//! thread, and the [`Socket`] in a loop of any thread.
//!
//! Each direction keeps its order. The end of the input comes after the last frame, and every frame
//! gets exactly one response, which may be empty.

use std::time::Duration;

use bytes::BytesMut;
use tokio::time::Instant;

use super::charge::Charge;
use super::close_reason::CloseReason;
use super::piece::{Piece, length, memory};
use super::socket::Socket;

/// Turns a frame into a request, on the socket's thread. The flag says whether the client is
/// authenticated. Also returns the memory that the request takes in addition to its frame.
pub(crate) type Decoder<T> = Box<dyn Fn(BytesMut, bool) -> (T, usize) + Send>;

/// A received frame.
#[derive(Debug)]
pub(crate) struct Frame<T> {
    pub(crate) request: T,
    /// Its size on the wire, without its length.
    pub(crate) bytes: usize,
    /// The further memory of its decoded form.
    pub(crate) decoded_bytes: usize,
    /// When its last byte was received.
    pub(crate) received_at: Instant,
}

impl<T> Frame<T> {
    /// Its memory including overhead, so that empty frames fill a queue too.
    pub(super) fn weight(&self) -> usize {
        self.bytes + self.decoded_bytes + size_of::<Self>()
    }
}

/// Encodes a response, or says why that is impossible.
pub(crate) type Encoder = Box<dyn FnOnce() -> Result<Vec<Piece>, String> + Send>;

/// The bytes of a response.
pub(crate) enum Payload {
    Encoded(Vec<Piece>),
    /// The thread that sends it encodes it. The sizes are estimates.
    Unencoded {
        encode: Encoder,
        memory: usize,
        length: usize,
    },
}

impl Payload {
    pub(crate) fn into_pieces(self) -> Result<Vec<Piece>, String> {
        match self {
            Self::Encoded(pieces) => Ok(pieces),
            Self::Unencoded { encode, .. } => encode(),
        }
    }

    /// Its bytes in memory.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Encoded(pieces) => pieces.iter().map(memory).sum(),
            Self::Unencoded { memory, .. } => *memory,
        }
    }

    /// Its bytes in memory and in files.
    pub(super) fn length(&self) -> usize {
        match self {
            Self::Encoded(pieces) => pieces.iter().map(length).sum(),
            Self::Unencoded { length, .. } => *length,
        }
    }
}

impl std::fmt::Debug for Payload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Payload({} bytes)", self.length())
    }
}

/// What a socket may receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) frame_bytes_max: usize,
    /// Until then, a frame is taken only after the previous one is answered, because that can
    /// change the terms.
    pub(crate) is_authenticated: bool,
    /// The session can start no further request now, so none is read.
    pub(crate) is_held: bool,
    /// An idle connection that is silent for this long is reported.
    pub(crate) silence_max: Option<Duration>,
}

/// How a socket is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Closing {
    /// Unsent responses are dropped.
    Now,
    AfterResponses,
    /// After the responses; see [`super::connection::Connection::drain`].
    Drain(Instant),
}

/// A message to a socket's loop.
pub(super) enum Command<T> {
    /// The loop takes over the socket.
    Open(Box<Socket<T>>),
    /// The loop returns the socket with [`Event::Left`].
    Leave,
    Respond {
        payload: Payload,
        /// Counts a large payload until the socket does.
        charge: Option<Charge>,
        /// As [`Command::Taken`].
        taken: usize,
    },
    /// Frames of this weight have left the session's queue.
    Taken(usize),
    Terms(Terms),
    Close(Closing),
}

/// A message from a socket's loop.
pub(super) enum Event<T> {
    Frame(Frame<T>),
    /// Responses of this length are sent.
    Sent(usize),
    /// See [`Terms::silence_max`].
    Silent,
    /// No further frame will come. Responses can still be sent.
    InputEnded(CloseReason),
    Left(Box<Socket<T>>),
    /// This is the last event.
    Closed(CloseReason),
}
