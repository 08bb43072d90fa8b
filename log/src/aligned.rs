//! A byte buffer at the alignment that direct writes need.

use std::fmt;
use std::ops::{Deref, DerefMut};

use memmap2::MmapMut;
use thalweg_platform::platform;

use crate::disk::DIRECT_ALIGNMENT;
use crate::limits::{HUGE_FROM_BYTES, HUGE_PAGE_BYTES};

/// A reusable buffer whose address is a multiple of [`DIRECT_ALIGNMENT`].
///
/// The backing memory is over-allocated and never grows, so the aligned start stays valid when the
/// buffer is moved.
pub struct AlignedBuf {
    memory: Memory,
    start: usize,
    capacity: usize,
    len: usize,
}

/// The backing memory of a buffer.
enum Memory {
    Heap(Vec<u8>),
    /// 2 MiB pages, if available: a direct write of 1 MiB then pins one page instead of 256.
    Huge(MmapMut),
}

impl Memory {
    fn allocate(bytes: usize) -> Self {
        if bytes >= HUGE_FROM_BYTES
            && let Ok(map) = MmapMut::map_anon(bytes.next_multiple_of(HUGE_PAGE_BYTES))
        {
            platform().prefer_huge_pages(&map);
            return Self::Huge(map);
        }
        Self::Heap(vec![0; bytes + DIRECT_ALIGNMENT - 1])
    }
}

impl Deref for Memory {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Heap(bytes) => bytes,
            Self::Huge(map) => map,
        }
    }
}

impl DerefMut for Memory {
    fn deref_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Heap(bytes) => bytes,
            Self::Huge(map) => map,
        }
    }
}

impl AlignedBuf {
    /// An empty buffer that takes up to `capacity` bytes.
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        let memory = Memory::allocate(capacity);
        let start = memory.as_ptr().align_offset(DIRECT_ALIGNMENT);
        Self {
            memory,
            start,
            capacity,
            len: 0,
        }
    }

    /// The capacity in bytes.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Empties the buffer.
    pub fn clear(&mut self) {
        self.len = 0;
    }

    /// Appends bytes.
    ///
    /// # Panics
    /// If they do not fit.
    pub fn extend(&mut self, bytes: &[u8]) {
        let end = self.len + bytes.len();
        assert!(end <= self.capacity, "an aligned buffer never grows");
        let from = self.start + self.len;
        self.memory[from..from + bytes.len()].copy_from_slice(bytes);
        self.len = end;
    }

    /// Pads with zeros or truncates to `len`.
    ///
    /// # Panics
    /// If `len` exceeds the capacity.
    pub fn resize(&mut self, len: usize) {
        assert!(len <= self.capacity, "an aligned buffer never grows");
        if len > self.len {
            self.memory[self.start + self.len..self.start + len].fill(0);
        }
        self.len = len;
    }
}

impl Deref for AlignedBuf {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[self.start..self.start + self.len]
    }
}

impl DerefMut for AlignedBuf {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..self.start + self.len]
    }
}

impl fmt::Debug for AlignedBuf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AlignedBuf({} of {} bytes)", self.len, self.capacity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_aligned_when_moved_and_reused() {
        let mut buffers: Vec<AlignedBuf> = (0..5)
            .map(|i| AlignedBuf::with_capacity(8192 + i))
            .collect();
        for buffer in &mut buffers {
            buffer.extend(b"first");
            buffer.resize(4096);
            assert_eq!(&buffer[..6], b"first\0");
            buffer.clear();
            buffer.extend(b"2");
            buffer.resize(4096);
            assert_eq!(&buffer[..6], b"2\0\0\0\0\0", "old contents are zeroed");
        }
        for buffer in buffers {
            assert_eq!(buffer.as_ptr().align_offset(DIRECT_ALIGNMENT), 0);
        }
    }
}
