//! Receives frames. The buffer grows with the bytes that arrive, not with the length that a frame
//! announces.

use std::io;

use bytes::BytesMut;
use thalweg_wire::frame::{FrameError, FrameStatus, LENGTH_BYTES, frame_status, split_frame};

use super::buffers::{Buffer, SharedPool};
use super::stream::Stream;
use crate::limits::{
    IDLE_BUFFER_BYTES, POOLED_BUFFER_BYTES_MAX, READ_BUFFER_BYTES, READ_BUFFER_BYTES_MIN,
    READ_CHUNK_BYTES,
};

/// The number of frames over which a large frame's effect on the typical size decays.
const DECAY_FRAMES: usize = 16;

/// The bytes that a connection has received but not yet split into frames.
#[derive(Debug)]
pub(crate) struct Input {
    pool: SharedPool,
    buffer: Buffer,
    /// Bytes received over the connection's life: a peer that has sent much may be trusted with a
    /// buffer that large at once.
    received: usize,
    /// Bytes missing from the partly received frame.
    missing: usize,
    /// Size of that frame, or 0.
    expected: usize,
    /// A decaying maximum of recent frame sizes, which predicts the next one.
    typical: usize,
    /// The size of the last read, unless it filled the buffer, so that more may have been waiting.
    last_read: Option<usize>,
}

impl Input {
    pub(crate) fn new(pool: &SharedPool) -> Self {
        Self {
            pool: pool.clone(),
            buffer: Buffer::default(),
            received: 0,
            missing: 0,
            expected: 0,
            typical: 0,
            last_read: None,
        }
    }

    /// Takes the next whole frame, if there is one.
    pub(crate) fn next_frame(&mut self, limit: usize) -> Result<Option<BytesMut>, FrameError> {
        match frame_status(&self.buffer.bytes, limit)? {
            FrameStatus::Need(missing) => {
                self.missing = missing;
                self.expected = if self.is_inside_frame() {
                    self.held() + missing
                } else {
                    0
                };
                Ok(None)
            }
            FrameStatus::Frame(length) => {
                (self.missing, self.expected) = (0, 0);
                let size = (LENGTH_BYTES + length).min(POOLED_BUFFER_BYTES_MAX);
                self.typical = size.max(self.typical - self.typical / DECAY_FRAMES);
                Ok(Some(split_frame(&mut self.buffer.bytes, length)))
            }
        }
    }

    /// Whether a frame has begun and is not complete.
    pub(crate) fn is_inside_frame(&self) -> bool {
        !self.buffer.bytes.is_empty()
    }

    pub(crate) fn has_buffer(&self) -> bool {
        self.buffer.bytes.capacity() > IDLE_BUFFER_BYTES
    }

    pub(crate) fn held(&self) -> usize {
        self.buffer.bytes.len()
    }

    /// Bytes held, and those that are allocated for the rest of a frame that has begun.
    pub(super) fn committed(&self) -> usize {
        let bytes = &self.buffer.bytes;
        bytes.capacity().min(self.expected.max(bytes.len()))
    }

    /// The new value of [`Self::committed`] if the next read needs a new buffer.
    pub(super) fn next_committed(&self, bytes_max: Option<usize>) -> Option<usize> {
        Some(self.next_buffer_bytes(bytes_max)?.min(self.expected))
    }

    /// Whether the next read needs no further memory.
    pub(super) fn has_room_for_frame(&self) -> bool {
        self.committed() > self.held()
    }

    /// Returns the buffer to the pool if it is empty.
    pub(crate) fn shrink(&mut self) {
        if self.buffer.bytes.is_empty() && self.has_buffer() {
            self.replace(Buffer::default());
        }
    }

    /// Reads the available bytes. Returns 0 at the end of the stream, and `WouldBlock` if there are
    /// none.
    pub(crate) fn try_read(&mut self, stream: &mut Stream) -> io::Result<usize> {
        self.try_read_within(stream, Some(usize::MAX))
    }

    /// As [`Self::try_read`]. A new buffer exceeds `bytes_max` by at most `READ_BUFFER_BYTES`.
    /// Without a limit it is sized for the whole frame, which avoids intermediate buffers that the
    /// allocator would retain.
    pub(super) fn try_read_within(
        &mut self,
        stream: &mut Stream,
        bytes_max: Option<usize>,
    ) -> io::Result<usize> {
        self.reserve(bytes_max)?;
        let read = stream.try_read(&mut self.buffer.bytes)?;
        self.received += read;
        self.last_read = (self.held() < self.buffer.bytes.capacity()).then_some(read);
        Ok(read)
    }

    /// Reads and discards the available bytes. Returns 0 at the end of the stream.
    pub(crate) fn try_discard(&mut self, stream: &mut Stream) -> io::Result<usize> {
        self.buffer.bytes.clear();
        (self.missing, self.expected) = (0, 0);
        self.try_read(stream)
    }

    fn reserve(&mut self, bytes_max: Option<usize>) -> io::Result<()> {
        if let Some(bytes) = self.next_buffer_bytes(bytes_max) {
            let larger = self.pool.lock().try_take(bytes)?;
            self.replace(larger);
        }
        Ok(())
    }

    /// The size of the new buffer that the next read needs, if any. It has room for the rest of the
    /// frame, but grows by no more than the peer has sent in total, or `READ_BUFFER_BYTES`. So
    /// memory stays below twice the bytes received plus that initial buffer.
    fn next_buffer_bytes(&self, bytes_max: Option<usize>) -> Option<usize> {
        let (held, capacity) = (self.buffer.bytes.len(), self.buffer.bytes.capacity());
        let trusted = bytes_max.map_or(self.missing, |limit| {
            self.received.min(limit.saturating_sub(held))
        });
        let allowed = READ_BUFFER_BYTES.max(trusted);
        // A large buffer is filled before it grows, because each step copies it. The same holds for
        // any buffer if memory is short.
        let is_kept = capacity > POOLED_BUFFER_BYTES_MAX
            || bytes_max.is_some_and(|limit| limit < held + self.missing);
        if capacity > held && (is_kept || capacity - held >= self.missing.min(allowed)) {
            return None;
        }

        let whole = self.preferred_buffer_bytes();
        let more = self.missing.max(whole.saturating_sub(held)).min(allowed);
        Some(held + more)
    }

    /// A request holds its buffer until the response. With a large buffer for each small request,
    /// a few hundred connections would exhaust the pool, and each read would touch cold memory.
    fn preferred_buffer_bytes(&self) -> usize {
        let recent = self
            .last_read
            .map(|read| read.max(self.typical).max(self.held() + self.missing));
        match recent {
            Some(bytes) if bytes <= READ_BUFFER_BYTES / 2 => (2 * bytes).max(READ_BUFFER_BYTES_MIN),
            Some(_) | None => READ_CHUNK_BYTES.max(self.typical),
        }
    }

    /// Moves the pending bytes to `buffer`, and returns the old buffer to the pool.
    fn replace(&mut self, mut buffer: Buffer) {
        buffer.bytes.extend_from_slice(&self.buffer.bytes);
        let before = std::mem::replace(&mut self.buffer, buffer);
        self.pool.lock().put_back(before);
    }
}

impl Drop for Input {
    fn drop(&mut self) {
        let last = std::mem::take(&mut self.buffer);
        self.pool.lock().put_back(last);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::limits::POOLED_BYTES_MAX;

    #[tokio::test]
    async fn small_requests_get_small_buffers_until_they_arrive_in_bursts() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let mut stream = Stream::Plain(Arc::new(listener.accept().await.unwrap().0));
        let mut input = Input::new(&SharedPool::new(POOLED_BYTES_MAX));
        let frame = [&996_u32.to_be_bytes()[..], &[7; 996]].concat();

        // Returns the buffer's capacity at each read.
        let mut exchange = async |mut frames: usize| {
            client.write_all(&frame.repeat(frames)).await.unwrap();
            let mut capacities = Vec::new();
            while frames > 0 {
                stream.readable().await.unwrap();
                if input.try_read(&mut stream).is_ok() {
                    capacities.push(input.buffer.bytes.capacity());
                }
                while let Some(found) = input.next_frame(1_000).unwrap() {
                    assert_eq!(found, frame[LENGTH_BYTES..]);
                    frames -= 1;
                }
            }
            input.shrink();
            capacities
        };

        assert_eq!(exchange(1).await, [READ_BUFFER_BYTES]);
        for _ in 0..200 {
            assert_eq!(exchange(1).await, [2_000]);
        }
        assert_eq!(exchange(12).await, [2_000, READ_CHUNK_BYTES]);
        assert_eq!(exchange(12).await, [READ_CHUNK_BYTES]);
    }
}
