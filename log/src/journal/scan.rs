//! Reading blocks back from a chunk.

use std::path::PathBuf;

use thalweg_model::defect::{self, Defect};

use super::chunk::ChunkId;
use super::erase::used_bytes;
use super::format::{Header, InvalidBlock, PAGE_BYTES, Row};
use super::{BlockSequence, JournalError, ShardId};
use crate::checksum::crc32c;
use crate::disk::DiskFile;

/// Read size for small blocks, and for searches in which any page may start a block.
const WINDOW_BYTES: usize = 256 << 10;

/// Read size for large blocks, of which only the table is needed.
const PEEK_BYTES: usize = 2 * PAGE_BYTES;

/// Blocks above this size count as large. A separate read takes about 100 us, but with several in
/// flight it costs as much as 25 us of transfer at 1 GB/s.
const LARGE_BLOCK_BYTES: u32 = 32 << 10;

/// Bytes to read for what comes after `block`.
fn read_ahead_bytes(block: &Block) -> usize {
    if block.header.block_bytes > LARGE_BLOCK_BYTES {
        PEEK_BYTES
    } else {
        WINDOW_BYTES
    }
}

/// A block with a valid header and table.
#[derive(Clone, Debug)]
pub(super) struct Block {
    pub(super) header: Header,
    pub(super) checksum: u64,
    pub(super) position: u64,
    pub(super) rows: Vec<Row>,
}

impl Block {
    /// Whether this block directly continues `previous` in the chain.
    pub(super) fn follows(&self, previous: &Self) -> bool {
        self.header.sequence == previous.header.sequence.next()
            && self.header.previous_checksum == previous.checksum
            && self.header.incarnation >= previous.header.incarnation
    }

    pub(super) fn end(&self) -> u64 {
        self.position + u64::from(self.header.block_bytes)
    }

    /// The rows, and where each one's inline payload begins.
    pub(super) fn payloads(&self) -> impl Iterator<Item = (&Row, u64)> {
        let table = u64::try_from(self.header.table_end()).expect("a table fits its block");
        let mut next = self.position + table;
        self.rows.iter().map(move |row| {
            let position = next;
            next += u64::from(row.inline_bytes());
            (row, position)
        })
    }
}

/// Reads one chunk.
#[derive(Debug)]
pub(super) struct ChunkReader<F> {
    pub(super) id: ChunkId,
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    pub(super) file: F,
    shard: ShardId,
    window: Vec<u8>,
    window_at: u64,
}

impl<F: DiskFile> ChunkReader<F> {
    pub(super) fn new(
        id: ChunkId,
        path: PathBuf,
        file: F,
        shard: ShardId,
    ) -> Result<Self, JournalError> {
        let bytes = file.len().map_err(|source| JournalError::Io {
            path: path.clone(),
            source,
        })?;
        Ok(Self {
            id,
            path,
            bytes,
            file,
            shard,
            window: Vec::new(),
            window_at: 0,
        })
    }

    fn io(&self, source: std::io::Error) -> JournalError {
        JournalError::Io {
            path: self.path.clone(),
            source,
        }
    }

    /// `wanted` bytes from `position`, fewer at the chunk's end; reads `ahead` if it must read.
    fn view(&mut self, position: u64, wanted: usize, ahead: usize) -> Result<&[u8], JournalError> {
        let remaining = self.bytes.saturating_sub(position);
        let remaining = usize::try_from(remaining).unwrap_or(usize::MAX);
        let wanted = wanted.min(remaining);
        let offset = if let Some(offset) = self.in_window(position, wanted) {
            offset
        } else {
            let len = ahead.max(wanted).min(remaining);
            if len != self.window.len() {
                self.window = vec![0; len];
            }
            self.window_at = position;
            let read = self.file.read_exact_at(&mut self.window, position);
            read.map_err(|source| self.io(source))?;
            0
        };
        Ok(&self.window[offset..offset + wanted])
    }

    /// The buffer offset of `position`, if `wanted` bytes from there are buffered.
    fn in_window(&self, position: u64, wanted: usize) -> Option<usize> {
        let offset = usize::try_from(position.checked_sub(self.window_at)?).ok()?;
        (offset + wanted <= self.window.len()).then_some(offset)
    }

    /// The block at `position`, reading `ahead` bytes on a buffer miss. A block of another journal
    /// or version gives `None`, because the bytes after a chain may be anything.
    fn block(&mut self, position: u64, ahead: usize) -> Result<Option<Block>, JournalError> {
        let Some(header) = Header::peek(self.view(position, PAGE_BYTES, ahead)?) else {
            return Ok(None);
        };
        if position + u64::from(header.block_bytes) > self.bytes {
            return Ok(None);
        }

        let shard = self.shard;
        let bytes = self.view(position, header.table_end(), ahead)?;
        let verified = header
            .verify(bytes, shard)
            .and_then(|checksum| Ok((checksum, header.rows(bytes)?)));

        match verified {
            Ok((checksum, rows)) => Ok(Some(Block {
                header,
                checksum,
                position,
                rows,
            })),
            Err(InvalidBlock::Unreadable | InvalidBlock::Foreign) => Ok(None),
        }
    }

    /// The chunk's first block; a foreign one is an error.
    pub(super) fn head(&mut self) -> Result<Option<Block>, JournalError> {
        let head = self.block(0, PAGE_BYTES)?;
        let shard = self.shard;
        let foreign = head.is_none()
            && Header::peek(&self.window).is_some_and(|header| {
                header.verify(&self.window, shard) == Err(InvalidBlock::Foreign)
            });
        if foreign {
            return Err(JournalError::Foreign {
                file: self.path.clone(),
            });
        }
        Ok(head)
    }

    /// Prefetches the range that [`Self::after`] will read.
    pub(super) fn prefetch_after(&self, block: &Block) {
        if self.in_window(block.end(), PEEK_BYTES).is_none() {
            self.file.prefetch(block.end(), read_ahead_bytes(block));
        }
    }

    /// The block stored after `block`.
    pub(super) fn after(&mut self, block: &Block) -> Result<Option<Block>, JournalError> {
        self.block(block.end(), read_ahead_bytes(block))
    }

    /// Frees the read buffer, because a journal has many chunks.
    pub(super) fn free_buffer(&mut self) {
        self.window = Vec::new();
    }

    /// The highest durable sequence recorded in any block from `position` on. Blocks of earlier
    /// incarnations are ignored, because they prove nothing about later writes.
    pub(super) fn max_recorded_durable(
        &mut self,
        position: u64,
        incarnation: u64,
    ) -> Result<BlockSequence, JournalError> {
        let mut durable = BlockSequence::START;
        let page_bytes = u64::try_from(PAGE_BYTES).expect("a page is small");
        let mut position = position;
        while position < self.bytes {
            if let Some(block) = self.block(position, WINDOW_BYTES)?
                && block.header.incarnation >= incarnation
            {
                durable = durable.max(block.header.durable_up_to);
            }
            position += page_bytes;
        }
        Ok(durable)
    }

    /// Whether only zeros follow a block's table, up to the end of the chunk.
    pub(super) fn is_blank_after(&mut self, block: &Block) -> Result<bool, JournalError> {
        let rest = self.view(block.position, usize::MAX, 0)?;
        Ok(used_bytes(&rest[block.header.table_end()..]) == 0)
    }

    /// Whether a block's payloads match their checksums.
    pub(super) fn payloads_are_intact(&mut self, block: &Block) -> Result<bool, JournalError> {
        if defect::is_on(Defect::TornBlockAccepted) {
            return Ok(true);
        }
        for (row, position) in block.payloads().filter(|(row, _)| row.inline) {
            let wanted = usize::try_from(row.bytes).expect("at least 32 bits");
            let bytes = self.view(position, wanted, wanted)?;
            if bytes.len() < wanted || crc32c(bytes) != row.crc {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
