//! Sends responses: memory with vectored writes, file extents with `sendfile`. Another thread first
//! loads data that is not in the page cache, so that no other connection waits for this one's disk
//! reads.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd};

use bytes::{Buf, Bytes, BytesMut};
use rustix::io::Errno;
use thalweg_log::disk::{DiskFile, RealFile};
use thalweg_log::partition::Extent;
use thalweg_platform::platform;
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::cold_read::ColdRange;
use super::piece::{FileExtent, Piece, memory};
use super::read_ahead::ReadAhead;
use super::stream::Stream;
use crate::limits::{COLD_RESPONSES, SENDFILE_BYTES_MIN, TLS_FILE_CHUNK_BYTES, WRITE_SLICES_MAX};

thread_local! {
    /// Records on their way from a file to a TLS session.
    static PLAINTEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; TLS_FILE_CHUNK_BYTES]);
}

/// The queue of unsent responses.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pieces: VecDeque<Piece>,
    /// Bytes of them that are in memory.
    memory: usize,
    /// If the next piece is an extent, how many of its bytes are known to be in the page cache.
    cached: usize,
    /// How many more responses get read-ahead, after one had to wait for the disk.
    cold_responses: u16,
    /// Whether extents have come since the last [`Self::read_ahead`].
    has_new_extents: bool,
}

impl Output {
    pub(crate) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    pub(super) fn starts_in_memory(&self) -> bool {
        matches!(self.pieces.front(), Some(Piece::Bytes(_)))
    }

    /// Bytes that wait in memory, including the queue itself.
    pub(crate) fn memory(&self) -> usize {
        self.memory + self.pieces.len() * size_of::<Piece>()
    }

    /// Queues a response. Short extents are copied into memory at once if they are in the page
    /// cache, up to `room` bytes.
    pub(crate) fn push(&mut self, pieces: Vec<Piece>, mut room: u64) {
        for piece in pieces {
            match piece {
                Piece::Bytes(bytes) if bytes.is_empty() => {}
                Piece::Extent(extent) if extent.0.length < SENDFILE_BYTES_MIN.min(room) => {
                    room -= extent.0.length;
                    self.add(load_cached(&extent).map_or(Piece::Extent(extent), Piece::Bytes));
                }
                piece @ (Piece::Bytes(_) | Piece::Extent(_)) => self.add(piece),
            }
        }
    }

    /// The range that must be read from disk before sending can continue.
    pub(crate) fn cold(&mut self) -> Option<ColdRange> {
        let Some(Piece::Extent(FileExtent(extent))) = self.pieces.front() else {
            return None;
        };
        if self.cached > 0 {
            return None;
        }
        let range = ColdRange::first_of(extent);
        if range.is_cached() {
            self.cached = range.length;
            return None;
        }
        self.cold_responses = COLD_RESPONSES;
        Some(range)
    }

    /// The extents to read ahead, returned once per response.
    pub(crate) fn read_ahead(&mut self) -> Option<ReadAhead> {
        if self.cold_responses == 0 || !std::mem::take(&mut self.has_new_extents) {
            return None;
        }
        let is_continued = self.cold_responses < COLD_RESPONSES;
        self.cold_responses -= 1;
        let extents = self.pieces.iter().filter_map(|piece| match piece {
            Piece::Extent(FileExtent(extent)) => Some(extent.clone()),
            Piece::Bytes(_) => None,
        });
        Some(ReadAhead {
            extents: extents.collect(),
            is_continued,
        })
    }

    /// Releases the capacity that a response of many pieces has left behind.
    pub(crate) fn shrink(&mut self) {
        self.pieces.shrink_to(4 * WRITE_SLICES_MAX);
    }

    /// Records that a cold range is now in the page cache.
    pub(crate) fn warmed(&mut self, range: &ColdRange) {
        self.cached = range.length;
    }

    fn add(&mut self, piece: Piece) {
        self.memory += memory(&piece);
        if let Piece::Extent(FileExtent(extent)) = &piece {
            self.has_new_extents = true;
            // Its verification has just read it, so it does not look cold.
            if extent.is_unverified() && self.cold_responses == 0 {
                self.cold_responses = COLD_RESPONSES;
            }
        }
        self.pieces.push_back(piece);
    }

    /// Sends as much as the socket takes; the number of bytes, or `WouldBlock`.
    pub(crate) fn try_send(&mut self, stream: &mut Stream) -> io::Result<usize> {
        match self.pieces.front_mut() {
            None => stream.try_flush().map(|()| 0),
            Some(Piece::Extent(extent)) => {
                let sent = match stream.sendfile_socket() {
                    Some(socket) => send_extent(socket, extent, self.cached)?,
                    None => send_encrypted(stream, extent, self.cached)?,
                };
                self.cached -= sent;
                if extent.0.length == 0 {
                    self.pieces.pop_front();
                    self.cached = 0;
                }
                Ok(sent)
            }
            Some(Piece::Bytes(_)) => self.send_memory(stream),
        }
    }

    fn send_memory(&mut self, stream: &mut Stream) -> io::Result<usize> {
        let memory = self.pieces.iter().map_while(|piece| match piece {
            Piece::Bytes(bytes) => Some(IoSlice::new(bytes)),
            Piece::Extent(_) => None,
        });
        let (mut slices, mut count) = ([IoSlice::new(&[]); WRITE_SLICES_MAX], 0);
        for (slot, slice) in slices.iter_mut().zip(memory) {
            *slot = slice;
            count += 1;
        }

        let sent = stream.try_write(&slices[..count])?;
        self.memory -= sent;

        let mut remaining = sent;
        while remaining > 0 {
            let Some(Piece::Bytes(front)) = self.pieces.front_mut() else {
                break;
            };
            if remaining < front.len() {
                front.advance(remaining);
                break;
            }
            remaining -= front.len();
            self.pieces.pop_front();
        }

        Ok(sent)
    }
}

/// A short extent, if it is in the page cache.
fn load_cached(FileExtent(extent): &FileExtent) -> Option<Bytes> {
    let mut buffer = BytesMut::zeroed(usize::try_from(extent.length).ok()?);
    let read = extent.file.read_cached_at(&mut buffer, extent.position);
    (read.ok()? == buffer.len()).then(|| buffer.freeze())
}

/// Builds the error for an unreadable segment file. Its kind distinguishes it from socket errors.
pub(super) fn unreadable(extent: &Extent<RealFile>, reason: &str) -> io::Error {
    // An extent does not store its path, because only this message needs it.
    let descriptor = extent.file.as_fd().as_raw_fd();
    let path = std::fs::read_link(format!("/proc/self/fd/{descriptor}"));
    let path = path.map_or_else(
        |_| "a segment".to_owned(),
        |path| path.display().to_string(),
    );
    let (position, length) = (extent.position, extent.length);
    let message = format!("{path} cannot be read at {position}, {length} bytes: {reason}");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn send_extent(
    stream: &TcpStream,
    FileExtent(extent): &mut FileExtent,
    cached: usize,
) -> io::Result<usize> {
    stream.try_io(Interest::WRITABLE, || {
        let remaining = usize::try_from(extent.length).map_err(io::Error::other)?;
        let remaining = remaining.min(cached);
        let sent = platform().send_file(
            stream.as_fd(),
            extent.file.as_fd(),
            extent.position,
            remaining,
        );
        let sent = sent.map_err(|error| match error {
            Errno::IO => unreadable(extent, &error.to_string()),
            _ => error.into(),
        })?;
        if sent == 0 {
            return Err(unreadable(extent, "the file is shorter than its log"));
        }
        let moved = u64::try_from(sent).expect("a length fits 64 bits");
        extent.position += moved;
        extent.length -= moved;
        Ok(sent)
    })
}

/// TLS cannot use `sendfile`, so the extent is copied through a small buffer.
fn send_encrypted(
    stream: &mut Stream,
    FileExtent(extent): &mut FileExtent,
    cached: usize,
) -> io::Result<usize> {
    // Do not read from the file while the client is not accepting data.
    stream.try_flush()?;
    let remaining = usize::try_from(extent.length).map_err(io::Error::other)?;
    let sent = PLAINTEXT.with_borrow_mut(|buffer| {
        let buffer = &mut buffer[..remaining.min(cached).min(TLS_FILE_CHUNK_BYTES)];
        let read = extent.file.read_exact_at(buffer, extent.position);
        read.map_err(|error| unreadable(extent, &error.to_string()))?;
        stream.try_write(&[IoSlice::new(buffer)])
    })?;
    let moved = u64::try_from(sent).expect("a length fits 64 bits");
    extent.position += moved;
    extent.length -= moved;
    Ok(sent)
}
