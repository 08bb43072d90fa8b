//! Record batches that are built on any thread and get their producer id and sequence when they are sent.
//!
//! Records are written once, in place, behind room for the header; the checksum is computed once.

use bytes::{BufMut, Bytes};
use thalweg_model::batch::{
    CHECKSUM_FROM, HEADER_BYTES, NewRecord, ProducerStamp, StoredBatch, checksum,
};
use thalweg_model::compression::{Compression, CompressionError, Level};

const TRANSACTIONAL: i16 = 0x10;
/// The base offset and the length itself, which the length does not count.
const LENGTH_PREFIX_BYTES: usize = 12;

/// Encoded records of one partition.
#[derive(Debug)]
pub struct Batch {
    bytes: Vec<u8>,
    compression: Compression,
    count: i32,
    base_timestamp: i64,
    max_timestamp: i64,
}

impl Batch {
    /// The records of a stored batch, as they are compressed there. None if compaction has left gaps, which a producer may not send.
    pub fn copy_of(stored: &StoredBatch) -> Option<Self> {
        let header = stored.header();
        let compression = header.attributes.compression()?;
        (header.record_count - 1 == header.last_offset_delta).then(|| Self {
            bytes: stored.bytes().to_vec(),
            compression,
            count: header.record_count,
            base_timestamp: header.base_timestamp.0,
            max_timestamp: header.max_timestamp.0,
        })
    }

    /// The number of records.
    pub fn count(&self) -> i32 {
        self.count
    }

    /// The bytes that count against `max.message.bytes`.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Writes the header.
    pub(super) fn seal(mut self, stamp: ProducerStamp, is_transactional: bool) -> Bytes {
        // A batch of 2 GiB fails when its request is encoded.
        let length = i32::try_from(self.bytes.len() - LENGTH_PREFIX_BYTES).unwrap_or(i32::MAX);
        let mut header = &mut self.bytes[..HEADER_BYTES];
        header.put_i64(0);
        header.put_i32(length);
        header.put_i32(-1);
        header.put_i8(2);
        header.put_u32(0);
        header.put_i16(self.compression.id() | if is_transactional { TRANSACTIONAL } else { 0 });
        header.put_i32(self.count - 1);
        header.put_i64(self.base_timestamp);
        header.put_i64(self.max_timestamp);
        header.put_i64(stamp.id.0);
        header.put_i16(stamp.epoch.0);
        header.put_i32(stamp.base_sequence);
        header.put_i32(self.count);
        let crc = checksum(&self.bytes).to_be_bytes();
        self.bytes[CHECKSUM_FROM - crc.len()..CHECKSUM_FROM].copy_from_slice(&crc);
        self.bytes.into()
    }
}

/// Cuts the records of one partition into batches.
#[derive(Debug)]
pub struct BatchWriter {
    batches: Vec<Batch>,
    batch_bytes_max: usize,
}

impl BatchWriter {
    /// Batches stay within `batch_bytes_max` before compression, except for a single larger record.
    pub fn new(batch_bytes_max: usize) -> Self {
        Self {
            batches: Vec::new(),
            batch_bytes_max,
        }
    }

    /// Appends a record and returns its encoded size.
    pub fn push(&mut self, record: &NewRecord<'_>) -> usize {
        let headers = record
            .headers
            .iter()
            .map(|(name, value)| field_bytes(Some(name)) + field_bytes(*value));
        let fields = field_bytes(record.key)
            + field_bytes(record.value)
            + varint_bytes(length(record.headers.len()))
            + headers.sum::<usize>();
        let batch = self.batch_with_room(fields, record.timestamp.0);
        let timestamp_delta = zigzag(record.timestamp.0.wrapping_sub(batch.base_timestamp));
        let offset_delta = zigzag(batch.count.into());
        batch.count += 1;
        batch.max_timestamp = batch.max_timestamp.max(record.timestamp.0);

        let out = &mut batch.bytes;
        let start = out.len();
        put_varint(
            out,
            length(1 + varint_bytes(timestamp_delta) + varint_bytes(offset_delta) + fields),
        );
        out.push(0);
        put_varint(out, timestamp_delta);
        put_varint(out, offset_delta);
        put_field(out, record.key);
        put_field(out, record.value);
        put_varint(out, length(record.headers.len()));
        for (name, value) in record.headers {
            put_field(out, Some(name));
            put_field(out, *value);
        }
        out.len() - start
    }

    fn batch_with_room(&mut self, field_bytes: usize, timestamp: i64) -> &mut Batch {
        // Length, attributes, timestamp delta and offset delta.
        let needed = field_bytes + 5 + 1 + 10 + 5;
        let last = self.batches.last();
        if last.is_none_or(|batch| batch.bytes.len() + needed > self.batch_bytes_max) {
            // After one full batch, the next is likely to fill up too.
            let expected = last.map_or(0, |_| self.batch_bytes_max);
            let mut bytes = Vec::with_capacity(expected.max(HEADER_BYTES + needed));
            bytes.resize(HEADER_BYTES, 0);
            self.batches.push(Batch {
                bytes,
                compression: Compression::None,
                count: 0,
                base_timestamp: timestamp,
                max_timestamp: timestamp,
            });
        }
        self.batches.last_mut().expect("a batch was just added")
    }

    /// Compresses and takes the batches written so far.
    pub fn finish(&mut self, compression: Compression) -> Result<Vec<Batch>, CompressionError> {
        let mut batches = std::mem::take(&mut self.batches);
        if compression != Compression::None {
            for batch in &mut batches {
                let (header, records) = batch.bytes.split_at(HEADER_BYTES);
                batch.bytes = [header, &compression.compress(records, Level::default())?].concat();
                batch.compression = compression;
            }
        }
        Ok(batches)
    }
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

fn length(length: usize) -> u64 {
    (length as u64) << 1
}

fn varint_bytes(value: u64) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

fn field_bytes(field: Option<&[u8]>) -> usize {
    field.map_or(1, |bytes| varint_bytes(length(bytes.len())) + bytes.len())
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.push(value.to_le_bytes()[0]);
}

fn put_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    put_varint(
        out,
        field.map_or_else(|| zigzag(-1), |bytes| length(bytes.len())),
    );
    out.extend_from_slice(field.unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use thalweg_model::{ProducerEpoch, ProducerId, Timestamp};

    use super::*;

    #[test]
    fn records_of_every_size_round_trip_within_the_batch_limit() {
        let stamp = ProducerStamp {
            id: ProducerId(7),
            epoch: ProducerEpoch(3),
            base_sequence: 9,
        };
        let written: Vec<_> = (0..400_u16)
            .map(|n| {
                (
                    Timestamp(i64::from(n % 7) << 33),
                    (n % 5 > 0).then(|| vec![b'x'; usize::from(n) * 23]),
                )
            })
            .collect();
        for compression in Compression::ALL {
            let mut writer = BatchWriter::new(8000);
            for (timestamp, value) in &written {
                writer.push(&NewRecord {
                    timestamp: *timestamp,
                    key: Some(b""),
                    value: value.as_deref(),
                    headers: &[(b"h", None)],
                });
            }
            let mut read = Vec::new();
            for batch in writer.finish(compression).unwrap() {
                let batch = StoredBatch::split_first(&mut batch.seal(stamp, true)).unwrap();
                let header = batch.header();
                assert!(header.batch_bytes <= 8000 || header.record_count == 1);
                assert!(header.attributes.is_transactional());
                assert_eq!(header.producer(), Some(stamp));
                for record in batch.unpack().unwrap().records() {
                    let record = record.unwrap();
                    assert!(record.timestamp <= header.max_timestamp);
                    read.push((record.timestamp, record.value.map(<[u8]>::to_vec)));
                }
            }
            assert_eq!(read, written);
        }
    }
}
