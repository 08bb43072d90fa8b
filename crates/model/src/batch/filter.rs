//! Compaction of one batch: some of its records stay, at their offsets.
//!
//! Records pass by as a stream. What is held of them is a window of the plain data and the record's head, whatever a
//! batch grows to.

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
use crate::{Offset, Timestamp};

/// What compaction looks at of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHead<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its key.
    pub key: RecordKey<'a>,
    /// Whether there is a value: without one it is a tombstone.
    pub has_value: bool,
}

/// The key of a record that passes by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKey<'a> {
    /// It has none.
    Absent,
    /// Its bytes.
    Known(&'a [u8]),
    /// It is longer than anybody compares. No two records have the same key then.
    TooLong,
}

/// What is left of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kept {
    /// All of it.
    All,
    /// Nothing.
    Nothing,
    /// Some records. First and last offset, producer and sequence are still those of the whole batch.
    Some(StoredBatch),
}

/// Plain data of which a part can be looked at before it is taken.
enum Plain<'a> {
    /// All that is left of records that are not compressed.
    Stored(&'a [u8]),
    Compressed(Window<'a>),
}

/// Bytes that are decompressed at a time.
const WINDOW_BYTES: usize = 64 << 10;

/// Decompressed data.
struct Window<'a> {
    reader: Box<dyn BufRead + 'a>,
    buffer: Vec<u8>,
    /// What was read and not taken.
    filled: Range<usize>,
}

impl Plain<'_> {
    /// At least so many bytes, unless the data ends before.
    fn peek(&mut self, bytes: usize) -> io::Result<&[u8]> {
        match self {
            Self::Stored(rest) => Ok(rest),
            Self::Compressed(window) => {
                if window.filled.len() < bytes {
                    window.fill(bytes)?;
                }
                Ok(&window.buffer[window.filled.clone()])
            }
        }
    }

    /// Takes bytes that were seen.
    fn take(&mut self, bytes: usize) {
        match self {
            Self::Stored(rest) => *rest = &rest[bytes..],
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

/// Where the parts of a record's head are, from the record's first byte on.
struct Place {
    /// Bytes of the whole record, its length field included.
    record_bytes: u64,
    timestamp_delta: i64,
    offset_delta: i32,
    key: KeyPlace,
    has_value: bool,
}

enum KeyPlace {
    Absent,
    Known(Range<usize>),
    TooLong,
}

/// Why no head was read.
enum NoHead {
    /// It goes on behind the bytes that are here; so many are known to be needed.
    Short(usize),
    Malformed(&'static str),
}

/// Reads numbers off the front of a record.
struct Fields<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Fields<'_> {
    fn varlong(&mut self) -> Result<i64, NoHead> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let short = NoHead::Short(self.at + 1);
            let byte = *self.bytes.get(self.at).ok_or(short)?;
            self.at += 1;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
        }
        Err(NoHead::Malformed("a number is too long"))
    }

    /// A length; none if it says that there is nothing.
    fn length(&mut self) -> Result<Option<usize>, NoHead> {
        match self.varlong()? {
            -1 => Ok(None),
            length => usize::try_from(length)
                .map(Some)
                .map_err(|_negative| NoHead::Malformed("a length is negative")),
        }
    }
}

impl Place {
    fn find(bytes: &[u8]) -> Result<Self, NoHead> {
        let mut fields = Fields { bytes, at: 0 };
        let length = u64::try_from(fields.varlong()?)
            .map_err(|_negative| NoHead::Malformed("its length is negative"))?;
        let prefix = u64::try_from(fields.at).expect("a length fits 64 bits");
        let record_bytes = prefix.saturating_add(length);
        fields.at += 1; // Attributes: no bit is in use.
        let timestamp_delta = fields.varlong()?;
        let offset_delta = i32::try_from(fields.varlong()?)
            .map_err(|_wide| NoHead::Malformed("a number is too large"))?;
        let (key, has_value) = match fields.length()? {
            Some(length) if length > COMPACTED_KEY_BYTES_MAX => (KeyPlace::TooLong, true),
            length => {
                let start = fields.at;
                fields.at += length.unwrap_or(0);
                let key = match length {
                    Some(_) => KeyPlace::Known(start..fields.at),
                    None => KeyPlace::Absent,
                };
                (key, fields.length()?.is_some())
            }
        };
        if u64::try_from(fields.at).map_or(true, |end| end > record_bytes) {
            return Err(NoHead::Malformed("a field runs past its end"));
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
struct Stream<'a> {
    source: Plain<'a>,
    header: &'a BatchHeader,
    /// Number of the next record.
    index: u32,
}

impl Stream<'_> {
    /// The next record's place and what `look` says of its head; none after the last one. Its bytes are still to be taken.
    fn next<T>(
        &mut self,
        look: impl FnOnce(&RecordHead<'_>) -> T,
    ) -> Result<Option<(Place, T)>, WalkError> {
        if u32::try_from(self.header.record_count).is_ok_and(|count| self.index >= count) {
            return Ok(None);
        }
        let index = self.index;
        let malformed = |what| WalkError::Malformed { index, what };
        let mut wanted = HEAD_BYTES_GUESS;
        let place = loop {
            let bytes = self.source.peek(wanted).map_err(WalkError::Codec)?;
            match Place::find(bytes) {
                Ok(place) => break place,
                Err(NoHead::Malformed(what)) => return Err(malformed(what)),
                Err(NoHead::Short(needed)) if needed <= bytes.len() || bytes.len() < wanted => {
                    return Err(malformed("the batch ends inside it"));
                }
                Err(NoHead::Short(needed)) => wanted = needed.saturating_add(HEAD_BYTES_GUESS),
            }
        };
        let delta = u32::try_from(place.offset_delta)
            .map_err(|_negative| malformed("its offset is below the batch's"))?;
        let bytes = self.source.peek(wanted).map_err(WalkError::Codec)?;
        let head = RecordHead {
            offset: self.header.first_offset() + delta,
            key: match &place.key {
                KeyPlace::Absent => RecordKey::Absent,
                KeyPlace::Known(range) => RecordKey::Known(&bytes[range.clone()]),
                KeyPlace::TooLong => RecordKey::TooLong,
            },
            has_value: place.has_value,
        };
        let said = look(&head);
        self.index += 1;
        Ok(Some((place, said)))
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
            self.source.take(step);
            bytes -= u64::try_from(step).expect("a length fits 64 bits");
        }
        Ok(())
    }
}

/// Bytes that a record's head rarely exceeds.
const HEAD_BYTES_GUESS: usize = 128;

/// The plain data of the records that stay.
struct Staying<'a, K> {
    stream: Stream<'a>,
    keep: K,
    /// Bytes of the present record that are still to come.
    left: u64,
}

impl<K: Fn(&RecordHead<'_>) -> bool> Read for Staying<'_, K> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.left == 0 {
            let next = self.stream.next(&self.keep).map_err(io::Error::other)?;
            match next {
                None => return Ok(0),
                Some((place, true)) => self.left = place.record_bytes,
                Some((place, false)) => self
                    .stream
                    .skip(place.record_bytes)
                    .map_err(io::Error::other)?,
            }
        }
        let bytes = self.stream.source.peek(1)?;
        let most = usize::try_from(self.left).unwrap_or(usize::MAX);
        let length = bytes.len().min(out.len()).min(most);
        out[..length].copy_from_slice(&bytes[..length]);
        self.stream.source.take(length);
        self.left -= u64::try_from(length).expect("a length fits 64 bits");
        Ok(length)
    }
}

/// What stays of a batch, as far as a first look tells.
#[derive(Default)]
struct Count {
    all: u32,
    kept: i32,
    bytes: u64,
    newest: Option<Timestamp>,
}

impl Count {
    fn of(
        mut stream: Stream<'_>,
        keep: impl Fn(&RecordHead<'_>) -> bool,
    ) -> Result<Self, WalkError> {
        let mut count = Self::default();
        let base = stream.header.base_timestamp.0;
        while let Some((place, stays)) = stream.next(&keep)? {
            count.all += 1;
            if stays {
                count.kept += 1;
                count.bytes += place.record_bytes;
                let timestamp = Timestamp(base.wrapping_add(place.timestamp_delta));
                count.newest = count.newest.max(Some(timestamp));
            }
            stream.skip(place.record_bytes)?;
        }
        Ok(count)
    }
}

impl StoredBatch {
    /// Shows the heads of the records in order.
    ///
    /// # Errors
    /// The codec does not exist, its data is damaged, or a record is malformed. What was shown before that stands.
    pub fn heads(&self, mut visit: impl FnMut(&RecordHead<'_>)) -> Result<(), WalkError> {
        let mut stream = self.stream()?;
        while let Some((place, ())) = stream.next(&mut visit)? {
            stream.skip(place.record_bytes)?;
        }
        Ok(())
    }

    /// The batch with those records that are to be kept; `keep` may be asked twice for each.
    ///
    /// # Errors
    /// As [`Self::heads`], or the codec failed to compress.
    pub fn retain(&self, keep: impl Fn(&RecordHead<'_>) -> bool) -> Result<Kept, WalkError> {
        let count = Count::of(self.stream()?, &keep)?;
        if count.kept == 0 {
            return Ok(Kept::Nothing);
        }
        if u32::try_from(count.kept) == Ok(count.all) {
            return Ok(Kept::All);
        }
        let mut staying = Staying {
            stream: self.stream()?,
            keep,
            left: 0,
        };
        let mut payload = Vec::new();
        self.codec()?
            .compress_stream((&mut staying, count.bytes), Level::Default, &mut payload)
            .map_err(WalkError::Codec)?;
        Ok(Kept::Some(self.with_payload(&payload, &count)))
    }

    fn codec(&self) -> Result<Compression, WalkError> {
        let codec = self.header().attributes.compression();
        codec.ok_or_else(|| {
            WalkError::Codec(io::Error::new(io::ErrorKind::InvalidData, "no such codec"))
        })
    }

    fn stream(&self) -> Result<Stream<'_>, WalkError> {
        let payload = &self.bytes()[HEADER_BYTES..];
        let source = match self.codec()? {
            Compression::None => Plain::Stored(payload),
            codec @ (Compression::Gzip
            | Compression::Snappy
            | Compression::Lz4
            | Compression::Zstd) => Plain::Compressed(Window {
                reader: codec.reader(payload).map_err(WalkError::Codec)?,
                buffer: Vec::new(),
                filled: 0..0,
            }),
        };
        Ok(Stream {
            source,
            header: self.header(),
            index: 0,
        })
    }

    /// The batch with other records, which are some of its own.
    fn with_payload(&self, payload: &[u8], count: &Count) -> Self {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + payload.len());
        bytes.extend_from_slice(&self.bytes()[..HEADER_BYTES]);
        bytes.extend_from_slice(payload);
        let length = i32::try_from(bytes.len() - LENGTH_PREFIX_BYTES);
        let length = length.expect("a part of a batch is below 2 GiB");
        let header = self.header();
        let newest = match header.attributes.timestamp_type() {
            TimestampType::CreateTime => count.newest.unwrap_or(Timestamp::NONE),
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        let mut put = |at: usize, field: &[u8]| bytes[at..at + field.len()].copy_from_slice(field);
        put(LENGTH_AT, &length.to_be_bytes());
        put(MAX_TIMESTAMP_AT, &newest.0.to_be_bytes());
        put(COUNT_AT, &count.kept.to_be_bytes());
        let crc = checksum(&bytes);
        bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        let header = BatchHeader::decode(&bytes).expect("a header was just written");
        Self::new(header, bytes.freeze())
    }
}
