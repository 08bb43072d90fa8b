//! Batches of segment files on their way to an object: looked at once for their index and checksum, then sent as they are.

use std::io::{self, Read};

use bytes::{Bytes, BytesMut};
use ring::digest::{Context, SHA256};
use thalweg_log::disk::{DiskFile, RealFile};
use thalweg_log::partition::{Extent, TierCopy};
use thalweg_model::batch::{BatchHeader, HEADER_BYTES, StoredBatch};
use thalweg_model::{Offset, Timestamp};

use super::TierError;
use super::digest::hex;
use super::index::{Index, Piece};
use crate::limits::{TIER_COPY_BYTES, TIER_PIECE_BYTES};

/// An object that is ready to be sent.
pub(super) struct Packed {
    extents: Vec<Extent<RealFile>>,
    /// What comes behind the batches: their index.
    pub(super) tail: Bytes,
    /// Bytes of the batches.
    pub(super) bytes: u64,
    pub(super) index_bytes: u32,
    /// SHA-256 of all of it, in hexadecimal digits.
    pub(super) checksum: String,
    pub(super) first: Offset,
    pub(super) next: Offset,
    pub(super) max_timestamp: Timestamp,
}

/// Bytes of extents and what comes behind them, in order.
pub(super) struct PackedReader<'p> {
    packed: &'p Packed,
    at: usize,
    position: u64,
}

struct Builder {
    index: Index,
    position: u64,
    piece_from: u64,
    next: Offset,
    max_timestamp: Timestamp,
}

impl Builder {
    fn take(&mut self, batch: &StoredBatch) -> Result<(), TierError> {
        let header = batch.header();
        if header.first_offset() != self.next {
            return Err(TierError::Local(format!(
                "expected a batch at offset {}, found one at {}",
                self.next,
                header.first_offset()
            )));
        }
        let is_full = self.position - self.piece_from >= TIER_PIECE_BYTES;
        if is_full || self.index.pieces.is_empty() {
            self.piece_from = self.position;
            self.index.pieces.push(Piece {
                first: header.first_offset(),
                position: self.position,
                max_timestamp: Timestamp::NONE,
            });
        }
        if let Some(piece) = self.index.pieces.last_mut() {
            piece.max_timestamp = piece.max_timestamp.max(header.max_timestamp);
        }
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        self.next = header.next_offset();
        self.position += u64::try_from(batch.bytes().len()).unwrap_or(u64::MAX);
        Ok(())
    }
}

fn local(error: &dyn std::fmt::Display) -> TierError {
    TierError::Local(error.to_string())
}

/// Looks at every batch of what is to be copied. Waits for the disk.
pub(super) fn pack(copy: TierCopy<RealFile>) -> Result<Packed, TierError> {
    let mut builder = Builder {
        index: Index {
            pieces: Vec::new(),
            aborted: copy.aborted,
        },
        position: 0,
        piece_from: 0,
        next: copy.read.first,
        max_timestamp: Timestamp::NONE,
    };
    let mut sum = Context::new(&SHA256);
    for extent in &copy.read.extents {
        extent.verify().map_err(|error| local(&error))?;
        let (mut position, end) = (extent.position, extent.position + extent.length);
        let mut buffer = BytesMut::new();
        while position < end || !buffer.is_empty() {
            let header = BatchHeader::decode(&buffer);
            if header.is_none() && buffer.len() >= HEADER_BYTES {
                return Err(local(&"a batch's length is wrong"));
            }
            let needed = header
                .as_ref()
                .map_or(HEADER_BYTES, |header| header.batch_bytes);
            if buffer.len() < needed {
                let more = needed.max(TIER_COPY_BYTES) - buffer.len();
                let left = usize::try_from(end - position).unwrap_or(usize::MAX);
                let more = more.min(left);
                if more == 0 {
                    return Err(local(&"a batch is cut off"));
                }
                let from = buffer.len();
                buffer.resize(from + more, 0);
                let read = extent.file.read_exact_at(&mut buffer[from..], position);
                read.map_err(|error| local(&error))?;
                position += u64::try_from(more).unwrap_or(u64::MAX);
                continue;
            }
            let mut bytes = buffer.split_to(needed).freeze();
            sum.update(&bytes);
            let batch = StoredBatch::split_first(&mut bytes).map_err(|error| local(&error))?;
            builder.take(&batch)?;
        }
    }
    if builder.next != copy.read.next || builder.position == 0 {
        return Err(local(&"the segment ends before its last batch"));
    }
    let tail = Bytes::from(builder.index.encode());
    sum.update(&tail);
    Ok(Packed {
        extents: copy.read.extents,
        index_bytes: u32::try_from(tail.len()).map_err(|error| local(&error))?,
        tail,
        bytes: builder.position,
        checksum: hex(sum.finish().as_ref()),
        first: copy.read.first,
        next: builder.next,
        max_timestamp: builder.max_timestamp,
    })
}

impl Packed {
    /// Bytes of all of it.
    pub(super) fn len(&self) -> u64 {
        self.bytes + u64::from(self.index_bytes)
    }

    pub(super) fn reader(&self) -> PackedReader<'_> {
        PackedReader {
            packed: self,
            at: 0,
            position: 0,
        }
    }
}

impl Read for PackedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let Some(extent) = self.packed.extents.get(self.at) else {
                let from = usize::try_from(self.position).unwrap_or(usize::MAX);
                let mut rest = self.packed.tail.get(from..).unwrap_or_default();
                let read = rest.read(buffer)?;
                self.position += u64::try_from(read).unwrap_or(u64::MAX);
                return Ok(read);
            };
            let left = extent.length - self.position;
            if left == 0 {
                (self.at, self.position) = (self.at + 1, 0);
                continue;
            }
            let bytes = buffer
                .len()
                .min(usize::try_from(left).unwrap_or(usize::MAX));
            let at = extent.position + self.position;
            extent.file.read_exact_at(&mut buffer[..bytes], at)?;
            self.position += u64::try_from(bytes).unwrap_or(u64::MAX);
            return Ok(bytes);
        }
    }
}
