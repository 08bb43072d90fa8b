//! A pool of receive buffers for large requests. A buffer is reused once nothing references its
//! records.
//!
//! Records stay in their receive buffer while the tail cache and the write-behind hold them, about
//! 200 ms on a busy node. A buffer freed to the allocator may be returned to the operating system,
//! and fresh memory costs a page fault at the first touch of each page
//! (`docs/internals/produce-path.md`).

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};

use crate::limits::{POOLED_BUFFER_BYTES_MAX, POOLED_BUFFER_BYTES_MIN};

/// One pool serves all threads: a single busy producer needs all of it.
#[derive(Clone, Debug)]
pub(crate) struct SharedPool(Arc<Mutex<BufferPool>>);

impl SharedPool {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(BufferPool::new(bytes_max))))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, BufferPool> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returned buffers, oldest first. The oldest become free first, because the caches release records
/// in arrival order.
#[derive(Debug)]
pub(crate) struct BufferPool {
    returned: VecDeque<Returned>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Returned {
    /// An empty handle through which the whole allocation is reclaimed.
    handle: BytesMut,
    capacity: usize,
}

/// A receive buffer and its original capacity.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    pub(crate) bytes: BytesMut,
    /// 0 if buffers of this size are not pooled.
    capacity: usize,
}

impl BufferPool {
    fn new(bytes_max: usize) -> Self {
        Self {
            returned: VecDeque::new(),
            bytes: 0,
            bytes_max,
        }
    }

    /// An empty buffer with room for `bytes`.
    pub(crate) fn take(&mut self, bytes: usize) -> Buffer {
        if !(POOLED_BUFFER_BYTES_MIN..=POOLED_BUFFER_BYTES_MAX).contains(&bytes) {
            return Buffer {
                bytes: BytesMut::with_capacity(bytes),
                capacity: 0,
            };
        }
        let oldest = self.take_free(bytes);
        oldest.unwrap_or_else(|| {
            let capacity = bytes.next_multiple_of(POOLED_BUFFER_BYTES_MIN);
            Buffer {
                bytes: BytesMut::with_capacity(capacity),
                capacity,
            }
        })
    }

    /// As [`Self::take`], but fails if the system refuses a large one.
    pub(super) fn try_take(&mut self, bytes: usize) -> io::Result<Buffer> {
        if bytes <= POOLED_BUFFER_BYTES_MAX {
            return Ok(self.take(bytes));
        }

        let mut memory = Vec::<u8>::new();
        memory.try_reserve_exact(bytes)?;
        // The conversions keep the capacity.
        Ok(Buffer {
            bytes: Bytes::from(memory).into(),
            capacity: 0,
        })
    }

    /// The oldest buffer, if nothing else references it. It is dropped if it is too small.
    fn take_free(&mut self, bytes: usize) -> Option<Buffer> {
        let oldest = self.returned.front_mut()?;
        let is_free = oldest.handle.try_reclaim(oldest.capacity);
        if !is_free {
            return None;
        }
        let Returned { handle, capacity } = self.returned.pop_front()?;
        self.bytes -= capacity;
        (capacity >= bytes).then_some(Buffer {
            bytes: handle,
            capacity,
        })
    }

    /// Returns a buffer whose frames may still be referenced. A full pool evicts the oldest buffer:
    /// a slow consumer may hold it for a long time, while newer ones are free.
    pub(crate) fn put_back(&mut self, buffer: Buffer) {
        let Buffer {
            bytes: mut handle,
            capacity,
        } = buffer;
        if capacity == 0 {
            return;
        }
        while self.bytes + capacity > self.bytes_max
            && let Some(oldest) = self.returned.pop_front()
        {
            self.bytes -= oldest.capacity;
        }
        handle.clear();
        self.bytes += capacity;
        self.returned.push_back(Returned { handle, capacity });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::POOLED_BYTES_MAX;

    const BYTES: usize = POOLED_BUFFER_BYTES_MIN;

    fn fill(buffer: &mut Buffer) -> BytesMut {
        buffer.bytes.extend_from_slice(&[1; BYTES]);
        buffer.bytes.split()
    }

    #[test]
    fn buffer_is_reused_after_its_frames_are_dropped() {
        let mut pool = BufferPool::new(POOLED_BYTES_MAX);
        let mut buffer = pool.take(BYTES);
        let frame = fill(&mut buffer);
        let address = frame.as_ptr();
        pool.put_back(buffer);
        let other = pool.take(BYTES);
        assert_ne!(other.bytes.as_ptr(), address, "its frame is in use");
        drop(frame);
        let reused = pool.take(BYTES);
        assert_eq!(reused.bytes.as_ptr(), address);
        assert!(reused.bytes.is_empty() && reused.bytes.capacity() >= BYTES);
    }

    #[test]
    fn long_held_buffer_does_not_block_the_pool() {
        let mut pool = BufferPool::new(POOLED_BYTES_MAX);
        let mut buffer = pool.take(BYTES);
        let _held = fill(&mut buffer);
        pool.put_back(buffer);
        for _ in 0..POOLED_BYTES_MAX / BYTES {
            let buffer = Buffer {
                bytes: BytesMut::with_capacity(BYTES),
                capacity: BYTES,
            };
            pool.put_back(buffer);
        }
        assert_eq!(pool.bytes, POOLED_BYTES_MAX);
        drop(pool.take(BYTES));
        assert_eq!(pool.bytes, POOLED_BYTES_MAX - BYTES, "the next one is free");
    }

    #[test]
    fn undersized_buffers_are_dropped_and_small_ones_are_not_pooled() {
        let mut pool = BufferPool::new(POOLED_BYTES_MAX);
        for _ in 0..3 {
            let mut buffer = pool.take(BYTES);
            drop(fill(&mut buffer));
            pool.put_back(buffer);
        }
        assert_eq!(
            pool.bytes, BYTES,
            "each iteration reuses the previous buffer"
        );
        let larger = pool.take(2 * BYTES);
        assert!(larger.bytes.capacity() >= 2 * BYTES);
        assert_eq!(pool.bytes, 0);
        let small = pool.take(BYTES - 1);
        pool.put_back(small);
        assert_eq!(pool.bytes, 0, "small buffers are not pooled");
    }
}
