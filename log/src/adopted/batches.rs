//! Scans a segment file written by another broker and detects torn batches and old formats.

use std::io;

use bytes::Bytes;
use thalweg_model::batch::{BatchHeader, HEADER_BYTES, StoredBatch};

use crate::disk::DiskFile;
use crate::limits::VERIFY_WINDOW_BYTES;

/// Position of the magic byte, which is the same in every Kafka message format.
const MAGIC_POSITION: usize = 16;

/// Bytes needed to detect the message format.
pub(super) const HEAD_BYTES: usize = MAGIC_POSITION + 1;

/// Smallest size field of a v0 or v1 message: CRC, magic, attributes and two lengths.
const OLD_MESSAGE_BYTES_MIN: i32 = 14;

/// The item found at the scan position.
pub(super) enum ScanItem {
    /// A complete batch.
    Batch(StoredBatch),
    /// Messages in format v0 or v1.
    OldFormat(u8),
    /// An incomplete or invalid batch, with the reason.
    Torn(String),
    /// The file ends.
    End,
}

/// The batches of a file, in order.
pub(super) struct BatchScanner<F> {
    file: F,
    bytes: u64,
    read_to: u64,
    window: Bytes,
}

impl<F: DiskFile> BatchScanner<F> {
    pub(super) fn new(file: F) -> io::Result<Self> {
        Ok(Self {
            bytes: file.len()?,
            file,
            read_to: 0,
            window: Bytes::new(),
        })
    }

    /// Length of the file.
    pub(super) fn file_bytes(&self) -> u64 {
        self.bytes
    }

    /// Where the next batch begins.
    pub(super) fn position(&self) -> u64 {
        self.read_to - u64::try_from(self.window.len()).expect("a length fits 64 bits")
    }

    /// Continues the scan at a position within the file.
    pub(super) fn seek(&mut self, position: u64) {
        self.read_to = position;
        self.window.clear();
    }

    /// Reads the next item. The position advances only past a complete batch.
    pub(super) fn next(&mut self, throttle: &mut dyn FnMut(u64)) -> io::Result<ScanItem> {
        loop {
            if let Some(format) = old_format(&self.window) {
                return Ok(ScanItem::OldFormat(format));
            }
            let header = BatchHeader::decode(&self.window);
            let needed = header.map_or(HEADER_BYTES, |header| header.batch_bytes);
            let missing = needed.saturating_sub(self.window.len());
            let remaining = self.bytes - self.read_to;
            let is_truncated = u64::try_from(missing).expect("a length fits 64 bits") > remaining;
            if missing > 0 && remaining > 0 && (header.is_none() || !is_truncated) {
                self.fill(missing, throttle)?;
                continue;
            }
            if self.window.is_empty() && remaining == 0 {
                return Ok(ScanItem::End);
            }
            if missing > 0 {
                return Ok(ScanItem::Torn("the file ends within a batch".to_owned()));
            }
            return Ok(match StoredBatch::split_first(&mut self.window) {
                Ok(batch) => ScanItem::Batch(batch),
                Err(error) => ScanItem::Torn(error.to_string()),
            });
        }
    }

    fn fill(&mut self, missing: usize, throttle: &mut dyn FnMut(u64)) -> io::Result<()> {
        let remaining = usize::try_from(self.bytes - self.read_to).unwrap_or(usize::MAX);
        let more = missing.max(VERIFY_WINDOW_BYTES).min(remaining);
        let mut bytes = vec![0; self.window.len() + more];
        let (kept, fresh) = bytes.split_at_mut(self.window.len());
        kept.copy_from_slice(&self.window);
        self.file.read_exact_at(fresh, self.read_to)?;
        let read = u64::try_from(more).expect("a length fits 64 bits");
        self.read_to += read;
        throttle(read);
        self.window = bytes.into();
        Ok(())
    }
}

/// Returns the magic byte if `bytes` starts with a v0 or v1 message. Zeros do not count as one.
pub(super) fn old_format(bytes: &[u8]) -> Option<u8> {
    let format = *bytes.get(MAGIC_POSITION)?;
    let size = i32::from_be_bytes(*bytes.get(8..)?.first_chunk()?);
    (format < 2 && size >= OLD_MESSAGE_BYTES_MIN).then_some(format)
}
