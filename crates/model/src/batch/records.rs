//! Decodes the records of one batch.

use bytes::Bytes;

use super::header::TimestampType;
use super::{BatchHeader, CheckedBatch};
use crate::compression::{Compression, CompressionError};
use crate::limits::UNCOMPRESSED_BATCH_BYTES_MAX;
use crate::{Offset, Timestamp, varint};

/// Why records cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The attributes name no codec.
    #[error("compression codec {0} does not exist")]
    Codec(i16),
    /// The codec's data is damaged or too large.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// A record is cut off or a length in it is impossible.
    #[error("record {0} of the batch is malformed")]
    Malformed(i32),
}

/// A batch's uncompressed records.
#[derive(Clone, Debug)]
pub struct Unpacked {
    header: BatchHeader,
    uncompressed: Bytes,
}

impl Unpacked {
    pub(super) fn new(header: &BatchHeader, payload: Bytes) -> Result<Self, RecordError> {
        let limit = usize::try_from(UNCOMPRESSED_BATCH_BYTES_MAX).unwrap_or(usize::MAX);
        Self::with_limit(header, payload, limit)
    }

    /// The records in the bytes that follow a header.
    ///
    /// # Errors
    /// The codec does not exist, or its data is damaged or grows beyond `limit` bytes.
    pub fn with_limit(
        header: &BatchHeader,
        payload: Bytes,
        limit: usize,
    ) -> Result<Self, RecordError> {
        let compression = header
            .attributes
            .compression()
            .ok_or(RecordError::Codec(header.attributes.0 & 0x07))?;
        let uncompressed = match compression {
            Compression::None => payload,
            Compression::Gzip | Compression::Snappy | Compression::Lz4 | Compression::Zstd => {
                Bytes::from(compression.decompress(&payload, limit)?)
            }
        };
        Ok(Self {
            header: *header,
            uncompressed,
        })
    }

    /// The records of a batch that has no offsets yet: they count from 0.
    ///
    /// # Errors
    /// The codec's data is damaged.
    pub fn from_checked(batch: &CheckedBatch) -> Result<Self, RecordError> {
        let header = BatchHeader {
            base_offset: 0,
            ..*batch.header()
        };
        Self::new(&header, Bytes::copy_from_slice(batch.payload()))
    }

    /// The uncompressed records section.
    #[must_use]
    pub fn uncompressed(&self) -> &Bytes {
        &self.uncompressed
    }

    /// The records in order.
    #[must_use]
    pub fn records(&self) -> Records<'_> {
        Records {
            header: &self.header,
            rest: &self.uncompressed,
            next: 0,
        }
    }
}

/// Iterator over the records of an [`Unpacked`] batch; ends after the first error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    header: &'a BatchHeader,
    rest: &'a [u8],
    next: i32,
}

/// One record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp; the batch's with `LogAppendTime`.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; absent in a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers in order; names may repeat.
    pub headers: Headers<'a>,
}

/// The headers of one record: an iterator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers<'a> {
    remaining: i32,
    rest: &'a [u8],
}

/// One header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// Its name. Kafka specifies UTF-8 but does not validate it.
    pub key: &'a [u8],
    /// Its value.
    pub value: Option<&'a [u8]>,
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.next >= self.header.record_count {
            return None;
        }
        let index = self.next;
        let record = self.read_one();
        self.next = if record.is_some() {
            index + 1
        } else {
            self.header.record_count
        };
        Some(record.ok_or(RecordError::Malformed(index)))
    }
}

impl<'a> Records<'a> {
    fn read_one(&mut self) -> Option<Record<'a>> {
        let length = usize::try_from(take_i32(&mut self.rest)?).ok()?;
        let mut body = take(&mut self.rest, length)?;
        take(&mut body, 1)?;
        let timestamp_delta = varint::take(&mut body)?;
        let offset_delta = take_i32(&mut body)?;
        let key = nullable(&mut body)?;
        let value = nullable(&mut body)?;
        let remaining = take_i32(&mut body)?;
        let headers = Headers {
            remaining,
            rest: body,
        };
        if remaining < 0 || !headers.are_complete() {
            return None;
        }

        let timestamp = match self.header.attributes.timestamp_type() {
            TimestampType::CreateTime => {
                Timestamp(self.header.base_timestamp.0.wrapping_add(timestamp_delta))
            }
            TimestampType::LogAppendTime => self.header.max_timestamp,
        };
        let offset = Offset::from_wire(
            self.header
                .base_offset
                .checked_add(i64::from(offset_delta))?,
        )?;

        Some(Record {
            offset,
            timestamp,
            key,
            value,
            headers,
        })
    }
}

impl<'a> Headers<'a> {
    /// Encodes the headers of a record that is not in a batch, into `buffer`.
    pub fn encode<'h>(
        headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>,
        buffer: &'a mut Vec<u8>,
    ) -> Self {
        buffer.clear();
        let mut remaining = 0;
        for (key, value) in headers {
            remaining += 1;
            for field in [Some(key), value] {
                let length = field.and_then(|it| i64::try_from(it.len()).ok());
                varint::put(buffer, length.unwrap_or(-1));
                buffer.extend_from_slice(field.unwrap_or_default());
            }
        }
        Self {
            remaining,
            rest: buffer,
        }
    }

    /// The number of remaining headers.
    #[must_use]
    pub fn count(&self) -> i32 {
        self.remaining
    }

    fn are_complete(mut self) -> bool {
        while self.remaining > 0 {
            if self.next().is_none() {
                return false;
            }
        }
        self.rest.is_empty()
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        if self.remaining <= 0 {
            return None;
        }
        let key = nullable(&mut self.rest)??;
        let value = nullable(&mut self.rest)?;
        self.remaining -= 1;
        Some(Header { key, value })
    }
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(taken)
}

fn nullable<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match take_i32(rest)? {
        -1 => Some(None),
        length => take(rest, usize::try_from(length).ok()?).map(Some),
    }
}

fn take_i32(rest: &mut &[u8]) -> Option<i32> {
    i32::try_from(varint::take(rest)?).ok()
}
