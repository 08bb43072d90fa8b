//! Prepares a segment for upload: scans its batches once to build the index and checksum, and then
//! streams them unchanged.

use std::io::{self, Read};

use bytes::{Bytes, BytesMut};
use ring::digest::{Context, SHA256};
use thalweg_log::disk::{DiskFile, RealFile};
use thalweg_log::partition::{Extent, TierCopy};
use thalweg_model::batch::{BatchHeader, HEADER_BYTES, StoredBatch};
use thalweg_model::{Offset, Timestamp};

use super::TierError;
use super::index::{Chunk, Index};
use crate::limits::{TIER_CHUNK_BYTES, TIER_SCAN_BYTES};

/// An object that is ready to be sent.
pub(super) struct Packed {
    extents: Vec<Extent<RealFile>>,
    /// The encoded index, which follows the batches.
    pub(super) tail: Bytes,
    /// Bytes of the batches.
    pub(super) bytes: u64,
    pub(super) index_bytes: u32,
    /// The SHA-256 of the whole object, in hexadecimal.
    pub(super) checksum: String,
    pub(super) first: Offset,
    pub(super) next: Offset,
    pub(super) max_timestamp: Timestamp,
}

/// Reads the object's bytes: the extents, and then the index.
pub(super) struct PackedReader<'p> {
    packed: &'p Packed,
    at: usize,
    position: u64,
}

struct Builder {
    index: Index,
    position: u64,
    chunk_start: u64,
    next: Offset,
    max_timestamp: Timestamp,
}

impl Builder {
    fn add(&mut self, batch: &StoredBatch) -> Result<(), TierError> {
        let header = batch.header();
        if header.first_offset() < self.next {
            return Err(TierError::Local(format!(
                "expected a batch at offset {}, found one at {}",
                self.next,
                header.first_offset()
            )));
        }

        let is_full = self.position - self.chunk_start >= TIER_CHUNK_BYTES;
        if is_full || self.index.chunks.is_empty() {
            self.chunk_start = self.position;
            self.index.chunks.push(Chunk {
                first: self.next,
                position: self.position,
                max_timestamp: Timestamp::NONE,
            });
        }

        if let Some(chunk) = self.index.chunks.last_mut() {
            chunk.max_timestamp = chunk.max_timestamp.max(header.max_timestamp);
        }
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        self.next = header.next_offset();
        self.position += u64::try_from(batch.bytes().len()).unwrap_or(u64::MAX);
        Ok(())
    }
}

fn local_error(error: &dyn std::fmt::Display) -> TierError {
    TierError::Local(error.to_string())
}

/// Verifies and indexes all batches of an upload. Blocks on the disk.
pub(super) fn pack(copy: TierCopy<RealFile>) -> Result<Packed, TierError> {
    let mut builder = Builder {
        index: Index {
            chunks: Vec::new(),
            aborted: copy.aborted,
        },
        position: 0,
        chunk_start: 0,
        next: copy.read.first,
        max_timestamp: Timestamp::NONE,
    };

    let mut digest = Context::new(&SHA256);
    for extent in &copy.read.extents {
        extent.verify().map_err(|error| local_error(&error))?;
        let (mut position, end) = (extent.position, extent.position + extent.length);
        let mut buffer = BytesMut::new();
        while position < end || !buffer.is_empty() {
            let header = BatchHeader::decode(&buffer);
            if header.is_none() && buffer.len() >= HEADER_BYTES {
                return Err(local_error(&"a batch's length is wrong"));
            }
            let needed = header
                .as_ref()
                .map_or(HEADER_BYTES, |header| header.batch_bytes);
            if buffer.len() < needed {
                let more = needed.max(TIER_SCAN_BYTES) - buffer.len();
                let remaining = usize::try_from(end - position).unwrap_or(usize::MAX);
                let more = more.min(remaining);
                if more == 0 {
                    return Err(local_error(&"a batch is cut off"));
                }
                let from = buffer.len();
                buffer.resize(from + more, 0);
                let read = extent.file.read_exact_at(&mut buffer[from..], position);
                read.map_err(|error| local_error(&error))?;
                position += u64::try_from(more).unwrap_or(u64::MAX);
                continue;
            }
            let mut bytes = buffer.split_to(needed).freeze();
            digest.update(&bytes);
            let batch =
                StoredBatch::split_first(&mut bytes).map_err(|error| local_error(&error))?;
            builder.add(&batch)?;
        }
    }

    if builder.next > copy.read.next || builder.position == 0 {
        return Err(local_error(&"the segment ends before its last batch"));
    }

    let tail = Bytes::from(builder.index.encode());
    digest.update(&tail);
    Ok(Packed {
        extents: copy.read.extents,
        index_bytes: u32::try_from(tail.len()).map_err(|error| local_error(&error))?,
        tail,
        bytes: builder.position,
        checksum: hex::encode(digest.finish()),
        first: copy.read.first,
        next: builder.next,
        max_timestamp: builder.max_timestamp,
    })
}

impl Packed {
    /// The object's size in bytes.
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
            let remaining = extent.length - self.position;
            if remaining == 0 {
                (self.at, self.position) = (self.at + 1, 0);
                continue;
            }
            let bytes = buffer
                .len()
                .min(usize::try_from(remaining).unwrap_or(usize::MAX));
            let at = extent.position + self.position;
            extent.file.read_exact_at(&mut buffer[..bytes], at)?;
            self.position += u64::try_from(bytes).unwrap_or(u64::MAX);
            return Ok(bytes);
        }
    }
}
