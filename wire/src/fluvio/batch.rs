//! Reads and writes Fluvio's record batches. The header and checksum are those of Kafka's format
//! v2. But the record count is part of the compressed bytes, a key has a presence flag, and a value
//! is never null.
//!
//! Clients derive a record's offset from its index in the batch and ignore its offset delta. So
//! [`BatchWriter`] starts a new batch at each offset gap and each repeated offset.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_model::batch::checksum;
use thalweg_model::{Timestamp, varint};
use thiserror::Error;

/// The size of the base offset and the length field, which the batch length excludes.
const PREAMBLE_BYTES: usize = 12;
/// The size of the rest of the header.
const HEADER_BYTES: usize = 45;
/// The checksum's position in a batch.
const CHECKSUM_AT: usize = 17;
/// The position of the last offset delta.
const LAST_DELTA_AT: usize = 23;
/// The position of the maximum timestamp.
const MAX_TIMESTAMP_AT: usize = 35;
/// The position of the record count in an uncompressed batch.
const COUNT_AT: usize = PREAMBLE_BYTES + HEADER_BYTES;
/// The attribute bit that is set if a schema id follows the header.
const HAS_SCHEMA: i16 = 0x10;

/// Why a client's batch cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ClientBatchError {
    /// The batch is truncated, or its declared length is less than a header.
    #[error("a batch is cut off")]
    Short,
    /// The checksum does not match.
    #[error("the checksum of a batch is wrong")]
    Checksum,
    /// The record at this index is malformed.
    #[error("record {0} of a batch is malformed")]
    Record(usize),
}

/// A batch as a client sends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientBatch {
    /// The id of the compression codec.
    pub codec: i16,
    /// The base of the records' timestamp deltas.
    pub base_timestamp: Timestamp,
    /// The record count followed by the records, compressed if there is a codec.
    pub records: Bytes,
}

impl ClientBatch {
    /// Splits the first batch off `bytes`.
    ///
    /// # Errors
    /// The batch is truncated or its checksum does not match.
    pub fn split_first(bytes: &mut Bytes) -> Result<Self, ClientBatchError> {
        let length = bytes.get(8..).and_then(|rest| rest.first_chunk());
        let length = i32::from_be_bytes(*length.ok_or(ClientBatchError::Short)?);
        let length = usize::try_from(length).map_err(|_negative| ClientBatchError::Short)?;
        let total_bytes = length.checked_add(PREAMBLE_BYTES);
        let total_bytes =
            total_bytes.filter(|&total_bytes| length >= HEADER_BYTES && total_bytes <= bytes.len());

        let mut batch = bytes.split_to(total_bytes.ok_or(ClientBatchError::Short)?);
        let computed = checksum(&batch);
        batch.advance(CHECKSUM_AT);
        if batch.get_u32() != computed {
            return Err(ClientBatchError::Checksum);
        }

        let attributes = batch.get_i16();
        let _last_delta = batch.get_i32();
        let base_timestamp = Timestamp(batch.get_i64());
        batch.advance(8 + 8 + 2 + 4);
        if attributes & HAS_SCHEMA != 0 {
            batch
                .try_get_u32()
                .map_err(|_short| ClientBatchError::Short)?;
        }

        Ok(Self {
            codec: attributes & 0x07,
            base_timestamp,
            records: batch,
        })
    }
}

/// One record of a [`ClientBatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientRecord<'a> {
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value.
    pub value: &'a [u8],
}

/// Iterates over the uncompressed records of a batch, and stops after the first error.
#[derive(Clone, Debug)]
pub struct ClientRecords<'a> {
    base_timestamp: Timestamp,
    rest: &'a [u8],
    next: usize,
    count: usize,
}

impl<'a> ClientRecords<'a> {
    /// Reads the records in `uncompressed`, which starts with their count.
    ///
    /// # Errors
    /// The count is missing.
    pub fn new(
        uncompressed: &'a [u8],
        base_timestamp: Timestamp,
    ) -> Result<Self, ClientBatchError> {
        let (count, rest) = uncompressed
            .split_first_chunk::<4>()
            .ok_or(ClientBatchError::Short)?;
        Ok(Self {
            base_timestamp,
            rest,
            next: 0,
            // As in Fluvio, a negative count means no records.
            count: usize::try_from(i32::from_be_bytes(*count)).unwrap_or(0),
        })
    }

    fn read_one(&mut self) -> Option<ClientRecord<'a>> {
        let mut body = length_prefixed(&mut self.rest)?;
        take(&mut body, 1)?;
        let timestamp = self.base_timestamp.0.wrapping_add(varint::take(&mut body)?);
        let _offset_delta = varint::take(&mut body)?;
        let key = match take(&mut body, 1)? {
            [0] => None,
            _ => Some(length_prefixed(&mut body)?),
        };
        Some(ClientRecord {
            timestamp: Timestamp(timestamp),
            key,
            value: length_prefixed(&mut body)?,
        })
    }
}

impl<'a> Iterator for ClientRecords<'a> {
    type Item = Result<ClientRecord<'a>, ClientBatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.next >= self.count {
            return None;
        }
        let index = self.next;
        let record = self.read_one();
        self.next = if record.is_some() {
            index + 1
        } else {
            self.count
        };
        Some(record.ok_or(ClientBatchError::Record(index)))
    }
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(taken)
}

/// Reads bytes prefixed by their varint length.
fn length_prefixed<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint::take(rest)?).ok()?;
    take(rest, length)
}

fn put_length_prefixed(out: &mut BytesMut, bytes: &[u8]) {
    varint::put(
        out,
        i64::try_from(bytes.len()).expect("a length in memory fits"),
    );
    out.put_slice(bytes);
}

/// A record to send to a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRecord<'a> {
    /// Its offset.
    pub offset: i64,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value.
    pub value: &'a [u8],
}

/// Writes batches for consumers. The batches cover every scanned offset, even those without a
/// record, because clients count offsets to detect the end of the log.
#[derive(Debug)]
pub struct BatchWriter {
    out: BytesMut,
    body: BytesMut,
    open: Option<OpenBatch>,
    /// The first offset that no batch covers yet.
    next: i64,
}

/// The last batch, which may get more records.
#[derive(Clone, Copy, Debug)]
struct OpenBatch {
    at: usize,
    base: i64,
    base_timestamp: i64,
    max_timestamp: i64,
    count: i32,
    has_gap: bool,
}

impl BatchWriter {
    /// Creates an empty writer for a fetch that starts at offset `from`.
    #[must_use]
    pub fn new(from: i64) -> Self {
        Self {
            out: BytesMut::new(),
            body: BytesMut::new(),
            open: None,
            next: from,
        }
    }

    /// The first offset that no batch covers yet.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.next
    }

    /// Whether there is no batch at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// Adds a record. Offsets must not decrease, but may repeat where a transform turned one record
    /// into several.
    pub fn push(&mut self, record: &ReadRecord<'_>) {
        self.cover(record.offset);
        let is_repeated_offset = self.next > record.offset;
        if is_repeated_offset {
            // Only the last batch with this offset covers it.
            self.next = record.offset;
        }

        let mut open = match self.open {
            Some(open) if !open.has_gap && !is_repeated_offset => open,
            _ => self.open_batch(record.offset, record.timestamp.0),
        };

        self.body.clear();
        self.body.put_u8(0);
        let delta = record.timestamp.0.wrapping_sub(open.base_timestamp);
        varint::put(&mut self.body, delta);
        varint::put(&mut self.body, i64::from(open.count));
        self.body.put_u8(u8::from(record.key.is_some()));
        if let Some(key) = record.key {
            put_length_prefixed(&mut self.body, key);
        }
        put_length_prefixed(&mut self.body, record.value);
        varint::put(&mut self.body, 0);
        put_length_prefixed(&mut self.out, &self.body);

        open.count += 1;
        open.max_timestamp = open.max_timestamp.max(record.timestamp.0);
        self.open = Some(open);
        self.next = record.offset + 1;
    }

    /// Covers the offsets before `next` without adding records.
    pub fn cover(&mut self, next: i64) {
        if next <= self.next {
            return;
        }
        let mut open = match self.open {
            Some(open) => open,
            None => self.open_batch(self.next, Timestamp::NONE.0),
        };
        open.has_gap = true;
        self.open = Some(open);
        self.next = next;
    }

    /// Returns the concatenated batches.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        self.close_batch();
        self.out.freeze()
    }

    fn open_batch(&mut self, base: i64, timestamp: i64) -> OpenBatch {
        self.close_batch();
        let at = self.out.len();

        self.out.put_i64(base);
        self.out.put_i32(0);
        self.out.put_i32(-1);
        self.out.put_i8(2);
        self.out.put_u32(0);
        self.out.put_i16(0);
        self.out.put_i32(0);
        self.out.put_i64(timestamp);
        self.out.put_i64(timestamp);
        self.out.put_i64(-1);
        self.out.put_i16(-1);
        self.out.put_i32(-1);
        self.out.put_i32(0);
        OpenBatch {
            at,
            base,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            count: 0,
            has_gap: false,
        }
    }

    /// Fills in the header fields that are known only when the batch is complete.
    fn close_batch(&mut self) {
        let Some(open) = self.open.take() else {
            return;
        };
        let batch = &mut self.out[open.at..];
        let length = i32::try_from(batch.len() - PREAMBLE_BYTES)
            .expect("a response is far smaller than 2 GiB");
        let last_delta = i32::try_from(self.next - 1 - open.base).unwrap_or(i32::MAX);
        batch[8..PREAMBLE_BYTES].copy_from_slice(&length.to_be_bytes());
        batch[LAST_DELTA_AT..LAST_DELTA_AT + 4].copy_from_slice(&last_delta.to_be_bytes());
        batch[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8]
            .copy_from_slice(&open.max_timestamp.to_be_bytes());
        batch[COUNT_AT..COUNT_AT + 4].copy_from_slice(&open.count.to_be_bytes());
        let crc = checksum(batch);
        batch[CHECKSUM_AT..CHECKSUM_AT + 4].copy_from_slice(&crc.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(
        offset: i64,
        key: Option<&'static [u8]>,
        value: &'static [u8],
    ) -> ReadRecord<'static> {
        ReadRecord {
            offset,
            timestamp: Timestamp(1_000 + offset),
            key,
            value,
        }
    }

    /// Base offset, offsets covered and values of each batch, as clients see them.
    fn decode_batches(mut bytes: Bytes) -> Vec<(i64, i32, Vec<Vec<u8>>)> {
        let mut batches = Vec::new();
        while !bytes.is_empty() {
            let head = bytes.clone();
            let base = head.clone().get_i64();
            let covered = (&head[LAST_DELTA_AT..]).get_i32() + 1;
            let batch = ClientBatch::split_first(&mut bytes).unwrap();
            let records = ClientRecords::new(&batch.records, batch.base_timestamp).unwrap();
            let values = records.map(|record| record.unwrap().value.to_vec());
            batches.push((base, covered, values.collect()));
        }
        batches
    }

    #[test]
    fn a_batch_ends_where_offsets_have_a_gap() {
        let mut writer = BatchWriter::new(4);
        for offset in [6, 7, 10] {
            writer.push(&record(offset, None, b"v"));
        }
        writer.cover(13);
        let v = || b"v".to_vec();
        let expected = vec![(4, 2, vec![]), (6, 4, vec![v(), v()]), (10, 3, vec![v()])];
        assert_eq!(decode_batches(writer.finish()), expected);
    }

    #[test]
    fn records_expanded_from_one_record_share_its_offset() {
        let mut writer = BatchWriter::new(0);
        for offset in [0, 1, 1, 1, 2] {
            writer.push(&record(offset, None, b"v"));
        }
        let v = || b"v".to_vec();
        let expected = vec![
            (0, 1, vec![v(), v()]),
            (1, 0, vec![v()]),
            (1, 2, vec![v(), v()]),
        ];
        assert_eq!(decode_batches(writer.finish()), expected);
    }

    #[test]
    fn fully_filtered_range_is_one_empty_batch() {
        let mut writer = BatchWriter::new(0);
        writer.cover(5);
        writer.cover(9);
        assert_eq!(decode_batches(writer.finish()), vec![(0, 9, vec![])]);
        assert!(BatchWriter::new(3).finish().is_empty());
    }

    #[test]
    fn keys_values_and_timestamps_round_trip() {
        let mut writer = BatchWriter::new(0);
        let far = ReadRecord {
            timestamp: Timestamp(4_000_000_000_000),
            ..record(1, Some(b""), b"")
        };
        writer.push(&record(0, Some(b"key"), b"value"));
        writer.push(&far);
        writer.push(&record(2, None, &[7; 300]));

        let mut bytes = writer.finish();
        let batch = ClientBatch::split_first(&mut bytes).unwrap();
        let records = ClientRecords::new(&batch.records, batch.base_timestamp).unwrap();
        let records: Vec<_> = records.map(Result::unwrap).collect();
        assert_eq!(records[0].key, Some(&b"key"[..]));
        assert_eq!(records[0].value, b"value");
        assert_eq!(records[0].timestamp, Timestamp(1_000));
        assert_eq!(
            (records[1].key, records[1].value),
            (Some(&b""[..]), &b""[..])
        );
        assert_eq!(records[1].timestamp, far.timestamp);
        assert_eq!((records[2].key, records[2].value), (None, &[7; 300][..]));
    }

    #[test]
    fn corrupt_batch_is_an_error_and_never_panics() {
        let mut writer = BatchWriter::new(0);
        writer.push(&record(0, Some(b"key"), b"value"));
        let good = writer.finish();
        for length in 0..good.len() {
            let mut cut = good.slice(..length);
            assert_eq!(
                ClientBatch::split_first(&mut cut),
                Err(ClientBatchError::Short)
            );
        }
        for at in 0..good.len() {
            let mut bytes = BytesMut::from(&good[..]);
            bytes[at] ^= 0x80;
            // The base offset, leader epoch and magic byte are outside the checksum.
            let is_detected = ClientBatch::split_first(&mut bytes.freeze()).is_err();
            assert_eq!(is_detected, !matches!(at, 0..8 | 12..17), "byte {at}");
        }
        let many = [0x7f, 0xff, 0xff, 0xff, 0x02];
        let mut records = ClientRecords::new(&many, Timestamp(0)).unwrap();
        assert_eq!(records.next(), Some(Err(ClientBatchError::Record(0))));
        assert_eq!(records.next(), None);
    }
}
