//! Filters the records of one batch for compaction, keeping their offsets.
//!
//! Records are streamed. Only a window of uncompressed data and one record's head are in memory,
//! however far the batch expands.

use std::io::{self, BufRead, Read};
use std::ops::Range;

use bytes::BytesMut;

use super::header::{
    COUNT_AT, CRC_AT, HEADER_BYTES, LENGTH_AT, LENGTH_PREFIX_BYTES, MAX_TIMESTAMP_AT,
    TimestampType, checksum,
};
use super::{BatchHeader, StoredBatch, WalkError};
use crate::compression::{Compression, Level};
use crate::limits::COMPACTED_KEY_BYTES_MAX;
use crate::{Offset, Timestamp, varint};

/// The fields of a record that compaction needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHead<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its key.
    pub key: RecordKey<'a>,
    /// Whether there is a value: without one it is a tombstone.
    pub has_value: bool,
}

/// The key of a streamed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKey<'a> {
    /// The key is null.
    Absent,
    /// Its bytes.
    Known(&'a [u8]),
    /// The key is too long to compare, and is treated as unique.
    TooLong,
}

/// The result of filtering a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kept {
    /// Every record is kept.
    All,
    /// No record is kept.
    Nothing,
    /// Some records. First and last offset, producer and sequence are still those of the whole
    /// batch.
    Some(StoredBatch),
}

/// A peekable source of uncompressed record bytes.
enum RecordSource<'a> {
    /// The remaining bytes of an uncompressed batch.
    Uncompressed(&'a [u8]),
    Compressed(Window<'a>),
}

/// Bytes that are decompressed at a time.
const WINDOW_BYTES: usize = 64 << 10;

/// Decompressed data.
struct Window<'a> {
    reader: Box<dyn BufRead + 'a>,
    buffer: Vec<u8>,
    /// The part of the buffer that is not yet consumed.
    filled: Range<usize>,
}

impl RecordSource<'_> {
    /// Returns at least `bytes` bytes, unless the data ends first.
    fn peek(&mut self, bytes: usize) -> io::Result<&[u8]> {
        match self {
            Self::Uncompressed(rest) => Ok(rest),
            Self::Compressed(window) => {
                if window.filled.len() < bytes {
                    window.fill(bytes)?;
                }
                Ok(&window.buffer[window.filled.clone()])
            }
        }
    }

    /// Consumes bytes that were peeked.
    fn consume(&mut self, bytes: usize) {
        match self {
            Self::Uncompressed(rest) => *rest = &rest[bytes..],
            Self::Compressed(window) => window.filled.start += bytes,
        }
    }
}

impl Window<'_> {
    fn fill(&mut self, bytes: usize) -> io::Result<()> {
        self.buffer.copy_within(self.filled.clone(), 0);
        self.filled = 0..self.filled.len();
        let wanted = bytes.max(WINDOW_BYTES);
        if self.buffer.len() < wanted {
            self.buffer.resize(wanted, 0);
        }
        while self.filled.len() < bytes {
            match self.reader.read(&mut self.buffer[self.filled.end..]) {
                Ok(0) => break,
                Ok(read) => self.filled.end += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// A parsed record head. Positions are relative to the record's first byte.
struct RecordLayout {
    /// Bytes of the whole record, its length field included.
    record_bytes: u64,
    timestamp_delta: i64,
    offset_delta: i32,
    key: KeyLayout,
    has_value: bool,
}

enum KeyLayout {
    Absent,
    Known(Range<usize>),
    TooLong,
}

/// Why a record head could not be parsed.
enum HeadError {
    /// The head is incomplete; at least this many bytes are needed.
    Short(usize),
    Malformed(&'static str),
}

/// Reads numbers off the front of a record.
struct FieldReader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl FieldReader<'_> {
    fn varlong(&mut self) -> Result<i64, HeadError> {
        let next_byte = || {
            let short = HeadError::Short(self.at + 1);
            let byte = *self.bytes.get(self.at).ok_or(short)?;
            self.at += 1;
            Ok(byte)
        };
        varint::read(next_byte, || HeadError::Malformed("a number is too long"))
    }

    /// Reads a length; `None` for null (-1).
    fn length(&mut self) -> Result<Option<usize>, HeadError> {
        match self.varlong()? {
            -1 => Ok(None),
            length => usize::try_from(length)
                .map(Some)
                .map_err(|_negative| HeadError::Malformed("a length is negative")),
        }
    }
}

impl RecordLayout {
    fn parse(bytes: &[u8]) -> Result<Self, HeadError> {
        let mut fields = FieldReader { bytes, at: 0 };
        let length = u64::try_from(fields.varlong()?)
            .map_err(|_negative| HeadError::Malformed("its length is negative"))?;
        let prefix = u64::try_from(fields.at).expect("a length fits 64 bits");
        let record_bytes = prefix.saturating_add(length);
        fields.at += 1; // Attributes: no bit is in use.
        let timestamp_delta = fields.varlong()?;
        let offset_delta = i32::try_from(fields.varlong()?)
            .map_err(|_wide| HeadError::Malformed("a number is too large"))?;

        let (key, has_value) = match fields.length()? {
            Some(length) if length > COMPACTED_KEY_BYTES_MAX => (KeyLayout::TooLong, true),
            length => {
                let start = fields.at;
                fields.at += length.unwrap_or(0);
                let key = match length {
                    Some(_) => KeyLayout::Known(start..fields.at),
                    None => KeyLayout::Absent,
                };
                (key, fields.length()?.is_some())
            }
        };

        if u64::try_from(fields.at).map_or(true, |end| end > record_bytes) {
            return Err(HeadError::Malformed("a field runs past its end"));
        }
        Ok(Self {
            record_bytes,
            timestamp_delta,
            offset_delta,
            key,
            has_value,
        })
    }
}

/// The records of one batch, one after the other.
struct RecordStream<'a> {
    source: RecordSource<'a>,
    header: &'a BatchHeader,
    /// The index of the next record.
    index: u32,
}

impl RecordStream<'_> {
    /// Returns the next record's layout and the result of `inspect` on its head, or `None` at the
    /// end. The caller must consume the record's bytes.
    fn next<T>(
        &mut self,
        inspect: impl FnOnce(&RecordHead<'_>) -> T,
    ) -> Result<Option<(RecordLayout, T)>, WalkError> {
        if u32::try_from(self.header.record_count).is_ok_and(|count| self.index >= count) {
            return Ok(None);
        }

        let index = self.index;
        let malformed = |what| WalkError::Malformed { index, what };
        let mut wanted = HEAD_BYTES_GUESS;
        let layout = loop {
            let bytes = self.source.peek(wanted).map_err(WalkError::Codec)?;
            match RecordLayout::parse(bytes) {
                Ok(layout) => break layout,
                Err(HeadError::Malformed(what)) => return Err(malformed(what)),
                Err(HeadError::Short(needed)) if needed <= bytes.len() || bytes.len() < wanted => {
                    return Err(malformed("the batch ends inside it"));
                }
                Err(HeadError::Short(needed)) => wanted = needed.saturating_add(HEAD_BYTES_GUESS),
            }
        };

        let delta = u32::try_from(layout.offset_delta)
            .map_err(|_negative| malformed("its offset is below the batch's"))?;
        let bytes = self.source.peek(wanted).map_err(WalkError::Codec)?;
        let head = RecordHead {
            offset: self.header.first_offset() + delta,
            key: match &layout.key {
                KeyLayout::Absent => RecordKey::Absent,
                KeyLayout::Known(range) => RecordKey::Known(&bytes[range.clone()]),
                KeyLayout::TooLong => RecordKey::TooLong,
            },
            has_value: layout.has_value,
        };

        let result = inspect(&head);
        self.index += 1;
        Ok(Some((layout, result)))
    }

    fn skip(&mut self, mut bytes: u64) -> Result<(), WalkError> {
        while bytes > 0 {
            let available = self.source.peek(1).map_err(WalkError::Codec)?.len();
            if available == 0 {
                return Err(WalkError::Malformed {
                    index: self.index - 1,
                    what: "the batch ends inside it",
                });
            }
            let step = usize::try_from(bytes).map_or(available, |bytes| bytes.min(available));
            self.source.consume(step);
            bytes -= u64::try_from(step).expect("a length fits 64 bits");
        }
        Ok(())
    }
}

/// Bytes that a record's head rarely exceeds.
const HEAD_BYTES_GUESS: usize = 128;

/// Reads the uncompressed bytes of the records that are kept.
struct RetainedRecords<'a, K> {
    stream: RecordStream<'a>,
    keep: K,
    /// The unread bytes of the current record.
    remaining: u64,
}

impl<K: Fn(&RecordHead<'_>) -> bool> Read for RetainedRecords<'_, K> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.remaining == 0 {
            let next = self.stream.next(&self.keep).map_err(io::Error::other)?;
            match next {
                None => return Ok(0),
                Some((layout, true)) => self.remaining = layout.record_bytes,
                Some((layout, false)) => self
                    .stream
                    .skip(layout.record_bytes)
                    .map_err(io::Error::other)?,
            }
        }
        let bytes = self.stream.source.peek(1)?;
        let limit = usize::try_from(self.remaining).unwrap_or(usize::MAX);
        let length = bytes.len().min(out.len()).min(limit);
        out[..length].copy_from_slice(&bytes[..length]);
        self.stream.source.consume(length);
        self.remaining -= u64::try_from(length).expect("a length fits 64 bits");
        Ok(length)
    }
}

/// The totals from a first pass over the batch.
#[derive(Default)]
struct RetainedStats {
    total: u32,
    kept: i32,
    bytes: u64,
    max_timestamp: Option<Timestamp>,
}

impl RetainedStats {
    fn collect(
        mut stream: RecordStream<'_>,
        keep: impl Fn(&RecordHead<'_>) -> bool,
    ) -> Result<Self, WalkError> {
        let mut count = Self::default();
        let base = stream.header.base_timestamp.0;
        while let Some((layout, is_kept)) = stream.next(&keep)? {
            count.total += 1;
            if is_kept {
                count.kept += 1;
                count.bytes += layout.record_bytes;
                let timestamp = Timestamp(base.wrapping_add(layout.timestamp_delta));
                count.max_timestamp = count.max_timestamp.max(Some(timestamp));
            }
            stream.skip(layout.record_bytes)?;
        }
        Ok(count)
    }
}

impl StoredBatch {
    /// Calls `visit` with each record's head, in order.
    ///
    /// # Errors
    /// The codec is unknown, its data is corrupt, or a record is malformed. Earlier records have
    /// already been visited.
    pub fn for_each_head(&self, mut visit: impl FnMut(&RecordHead<'_>)) -> Result<(), WalkError> {
        let mut stream = self.stream()?;
        while let Some((layout, ())) = stream.next(&mut visit)? {
            stream.skip(layout.record_bytes)?;
        }
        Ok(())
    }

    /// Keeps the records for which `keep` returns true. It may be called twice per record.
    ///
    /// # Errors
    /// As [`Self::for_each_head`], or the codec failed to compress.
    pub fn retain(&self, keep: impl Fn(&RecordHead<'_>) -> bool) -> Result<Kept, WalkError> {
        let count = RetainedStats::collect(self.stream()?, &keep)?;
        if count.kept == 0 {
            return Ok(Kept::Nothing);
        }
        if u32::try_from(count.kept) == Ok(count.total) {
            return Ok(Kept::All);
        }
        let mut retained = RetainedRecords {
            stream: self.stream()?,
            keep,
            remaining: 0,
        };
        let mut payload = Vec::new();
        self.codec()?
            .compress_stream((&mut retained, count.bytes), Level::Default, &mut payload)
            .map_err(WalkError::Codec)?;
        Ok(Kept::Some(self.with_payload(&payload, &count)))
    }

    fn codec(&self) -> Result<Compression, WalkError> {
        let codec = self.header().attributes.compression();
        codec.ok_or_else(|| {
            WalkError::Codec(io::Error::new(io::ErrorKind::InvalidData, "no such codec"))
        })
    }

    fn stream(&self) -> Result<RecordStream<'_>, WalkError> {
        let payload = &self.bytes()[HEADER_BYTES..];
        let source = match self.codec()? {
            Compression::None => RecordSource::Uncompressed(payload),
            codec @ (Compression::Gzip
            | Compression::Snappy
            | Compression::Lz4
            | Compression::Zstd) => RecordSource::Compressed(Window {
                reader: codec.reader(payload).map_err(WalkError::Codec)?,
                buffer: Vec::new(),
                filled: 0..0,
            }),
        };
        Ok(RecordStream {
            source,
            header: self.header(),
            index: 0,
        })
    }

    /// Rebuilds the batch around a payload that holds a subset of its records.
    fn with_payload(&self, payload: &[u8], count: &RetainedStats) -> Self {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + payload.len());
        bytes.extend_from_slice(&self.bytes()[..HEADER_BYTES]);
        bytes.extend_from_slice(payload);
        let length = i32::try_from(bytes.len() - LENGTH_PREFIX_BYTES);
        let length = length.expect("a part of a batch is below 2 GiB");
        let header = self.header();
        let max_timestamp = match header.attributes.timestamp_type() {
            TimestampType::CreateTime => count.max_timestamp.unwrap_or(Timestamp::NONE),
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        let mut put = |at: usize, field: &[u8]| bytes[at..at + field.len()].copy_from_slice(field);
        put(LENGTH_AT, &length.to_be_bytes());
        put(MAX_TIMESTAMP_AT, &max_timestamp.0.to_be_bytes());
        put(COUNT_AT, &count.kept.to_be_bytes());
        let crc = checksum(&bytes);
        bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        let header = BatchHeader::decode(&bytes).expect("a header was just written");
        Self::new(header, bytes.freeze())
    }
}
