//! The ring of chunks: the active one, full ones that are still needed, and free ones.

use std::collections::VecDeque;

use super::BlockSequence;
use super::chunk::{Chunk, ChunkId, OldPayloads};
use super::format::Header;
use crate::disk::Disk;

/// The chunks of a journal, grouped by state.
#[derive(Debug)]
pub(super) struct Ring<D: Disk> {
    /// Full chunks with blocks that may still be needed, oldest first.
    full: VecDeque<UsedChunk<D>>,
    /// Where the next block goes, if it fits.
    active: Option<UsedChunk<D>>,
    /// Written next in this order.
    free: VecDeque<Chunk<D>>,
    /// Whether a free chunk may have become due. This spares each group commit a search.
    may_erase: bool,
}

/// A chunk with blocks in it.
#[derive(Debug)]
pub(super) struct UsedChunk<D: Disk> {
    pub(super) chunk: Chunk<D>,
    /// Where its blocks end.
    pub(super) end: u64,
    /// Its last block.
    pub(super) last: BlockSequence,
}

impl<D: Disk> UsedChunk<D> {
    fn remaining(&self) -> u64 {
        self.chunk.bytes - self.end
    }
}

/// The file and position allocated to a block.
#[derive(Debug)]
pub(super) struct BlockSlot<D: Disk> {
    pub(super) file: D::File,
    pub(super) position: u64,
}

impl<D: Disk> Ring<D> {
    /// # Panics
    /// If the full chunks are not in the order of their blocks.
    pub(super) fn new(
        full: VecDeque<UsedChunk<D>>,
        active: Option<UsedChunk<D>>,
        free: VecDeque<Chunk<D>>,
    ) -> Self {
        let ordered = full.iter().chain(&active).map(|used| used.last);
        assert!(
            ordered.is_sorted(),
            "chunks are in the order of their blocks"
        );
        Self {
            full,
            active,
            free,
            may_erase: false,
        }
    }

    pub(super) fn chunks(&self) -> usize {
        self.full.len() + usize::from(self.active.is_some()) + self.free.len()
    }

    pub(super) fn capacity(&self) -> u64 {
        let used = self.full.iter().chain(&self.active).map(|used| &used.chunk);
        used.chain(&self.free).map(|chunk| chunk.bytes).sum()
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.active_remaining() + self.free.iter().map(|chunk| chunk.bytes).sum::<u64>()
    }

    /// Bytes of chunks with blocks after `released`.
    pub(super) fn held_bytes(&self, released: BlockSequence) -> u64 {
        let held = self.full.iter().chain(&self.active);
        held.filter(|used| used.last > released)
            .map(|used| used.chunk.bytes)
            .sum()
    }

    pub(super) fn has_room(&self, block_bytes: u64) -> bool {
        let fits_active = self
            .active
            .as_ref()
            .is_some_and(|active| active.remaining() >= block_bytes);
        fits_active
            || self
                .next_payloads()
                .is_some_and(|it| it != OldPayloads::Erasing)
    }

    fn next_payloads(&self) -> Option<OldPayloads> {
        self.free.front().map(|chunk| chunk.payloads)
    }

    /// Whether the next block leaves the active chunk early, so that it can be erased.
    pub(super) fn wants_roll(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|it| it.chunk.payloads == OldPayloads::Due)
            && self.next_payloads().is_some_and(|it| it < OldPayloads::Due)
    }

    pub(super) fn schedule_erasure(&mut self) {
        let used = self.full.iter_mut().chain(&mut self.active);
        let chunks = used.map(|used| &mut used.chunk).chain(&mut self.free);
        chunks.for_each(Chunk::schedule_erasure);
        self.may_erase = true;
    }

    /// Chooses the free chunk to erase. It starts with the one that the writer will need last.
    pub(super) fn begin_erasure(&mut self) -> Option<ChunkId> {
        if !std::mem::take(&mut self.may_erase) {
            return None;
        }
        let chunk = self.free.iter_mut().max_by_key(|chunk| chunk.payloads)?;
        (chunk.payloads == OldPayloads::Due).then(|| {
            chunk.payloads = OldPayloads::Erasing;
            chunk.id
        })
    }

    /// After a failure, the chunk waits until erasure is scheduled again.
    pub(super) fn end_erasure(&mut self, is_erased: bool) {
        let chunk = self
            .free
            .iter_mut()
            .find(|it| it.payloads == OldPayloads::Erasing);
        chunk.expect("the chunk has stayed free").payloads = if is_erased {
            OldPayloads::Absent
        } else {
            OldPayloads::Present
        };
        self.may_erase = is_erased;
    }

    /// Free bytes in the active chunk.
    pub(super) fn active_remaining(&self) -> u64 {
        self.active.as_ref().map_or(0, UsedChunk::remaining)
    }

    /// Allocates space for the next block.
    ///
    /// # Panics
    /// If there is no room. The caller checks first.
    pub(super) fn allocate(&mut self, header: &Header) -> BlockSlot<D> {
        let (sequence, block_bytes) = (header.sequence, u64::from(header.block_bytes));
        let fits = |active: &UsedChunk<D>| active.remaining() >= block_bytes;
        if !self.active.as_ref().is_some_and(fits) || self.wants_roll() {
            let chunk = self.free.pop_front().expect("the caller checked for room");
            assert_ne!(
                chunk.payloads,
                OldPayloads::Erasing,
                "the caller checked for room"
            );
            let next = UsedChunk {
                chunk,
                end: 0,
                last: sequence,
            };
            self.full.extend(self.active.replace(next));
        }

        let active = self.active.as_mut().expect("it was just filled");
        let position = active.end;
        active.end += block_bytes;
        active.last = sequence;
        if header.payload_bytes > 0 {
            active.chunk.payloads = active.chunk.payloads.max(OldPayloads::Present);
        }
        assert!(
            active.end <= active.chunk.bytes,
            "blocks never straddle chunks"
        );

        BlockSlot {
            file: active.chunk.file.clone(),
            position,
        }
    }

    pub(super) fn add(&mut self, chunk: Chunk<D>) {
        self.may_erase |= chunk.payloads == OldPayloads::Due;
        self.free.push_back(chunk);
    }

    /// Frees the full chunks that have no blocks after `released`, provided that a later block is
    /// durable. If everything else is released, recovery starts from the newest durable block.
    pub(super) fn free_up_to(&mut self, released: BlockSequence, durable: BlockSequence) -> bool {
        let before = self.free.len();
        while let Some(oldest) = self
            .full
            .pop_front_if(|oldest| oldest.last <= released && oldest.last < durable)
        {
            self.add(oldest.chunk);
        }
        self.free.len() > before
    }
}
