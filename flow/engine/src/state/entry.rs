//! A cached entry of a key: its name and value in at most one allocation.

use smallvec::SmallVec;

use super::name::{HEAD_BYTES, Named, Probe};

/// The name and the value of a cached entry, and whether the store has them.
pub(super) struct Entry {
    /// The first bytes of the name, and then zeros.
    head: [u8; HEAD_BYTES],
    /// The whole name if it is longer than the head, and then the value.
    tail: SmallVec<[u8; 16]>,
    name_length: u32,
    /// Whether it was written in this epoch.
    pub(super) dirty: bool,
    /// Whether the store has it, or will once earlier epochs are applied.
    pub(super) stored: bool,
}

impl Entry {
    #[inline]
    pub(super) fn new(name: Probe<'_>, value: &[u8], stored: bool) -> Self {
        Self {
            head: name.head.to_be_bytes(),
            tail: match name.bytes.len() {
                ..=HEAD_BYTES => SmallVec::from_slice(value),
                _ => SmallVec::from_vec([name.bytes, value].concat()),
            },
            name_length: name.bytes.len() as u32,
            dirty: !stored,
            stored,
        }
    }

    #[inline]
    fn value_start(&self) -> usize {
        match self.name_length as usize {
            ..=HEAD_BYTES => 0,
            length => length,
        }
    }

    #[inline]
    pub(super) fn value(&self) -> &[u8] {
        &self.tail[self.value_start()..]
    }

    /// Returns the length of the old value.
    #[inline]
    pub(super) fn overwrite(&mut self, value: &[u8]) -> usize {
        let (start, old_length) = (self.value_start(), self.value().len());
        if old_length == value.len() {
            self.tail[start..].copy_from_slice(value);
            self.dirty = true;
        } else {
            let new = Self::new(Probe::new(self.name()), value, false);
            *self = Self {
                stored: self.stored,
                ..new
            };
        }
        old_length
    }

    /// Appends to the value of a dirty entry.
    #[inline]
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// Ends the epoch for a dirty entry.
    pub(super) fn settle(&mut self) {
        (self.dirty, self.stored) = (false, true);
        // The allocator would keep the block if it were only shrunk.
        if self.tail.spilled() && self.tail.capacity() > self.tail.len() + self.tail.len() / 8 {
            self.tail = SmallVec::from_slice(&self.tail);
        }
    }
}

impl Named for Entry {
    #[inline]
    fn head(&self) -> u128 {
        u128::from_be_bytes(self.head)
    }

    #[inline]
    fn name(&self) -> &[u8] {
        let length = self.name_length as usize;
        self.head
            .get(..length)
            .unwrap_or_else(|| &self.tail[..length])
    }
}
