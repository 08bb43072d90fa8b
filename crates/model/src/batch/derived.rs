//! Derives a batch from another by filtering or replacing its records, keeping their offsets.

use bytes::{BufMut, BytesMut};

use super::encode::{put_length, put_nullable};
use super::header::{
    COUNT_AT, CRC_AT, HEADER_BYTES, LAST_DELTA_AT, LENGTH_AT, LENGTH_PREFIX_BYTES,
    MAX_TIMESTAMP_AT, TimestampType, checksum,
};
use super::{BatchHeader, Headers, StoredBatch};
use crate::compression::{CompressionError, Level};
use crate::{Offset, Timestamp, varint};

/// A record of a derived batch.
#[derive(Clone, Copy, Debug)]
pub struct DerivedRecord<'a> {
    /// Its offset, which lies within the original batch.
    pub offset: i64,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The original record's headers.
    pub headers: Option<Headers<'a>>,
}

impl StoredBatch {
    /// A copy of this batch with the given records, which must be in offset order. It covers the
    /// same offset range, so that a consumer continues after it, and keeps the codec, leader epoch,
    /// producer and transaction.
    ///
    /// # Errors
    /// The codec failed.
    ///
    /// # Panics
    /// If there is no record: some clients fail on an empty batch.
    pub fn with_records<'r>(
        &self,
        records: impl IntoIterator<Item = DerivedRecord<'r>>,
    ) -> Result<Self, CompressionError> {
        let header = self.header();
        let codec = header.attributes.compression().unwrap_or_default();

        let mut uncompressed = BytesMut::new();
        let mut body = BytesMut::new();
        let mut count = 0_i32;
        let mut max_timestamp = Timestamp::NONE;
        for record in records {
            body.clear();
            put_record(&mut body, header, &record);
            put_length(&mut uncompressed, body.len());
            uncompressed.extend_from_slice(&body);
            count += 1;
            max_timestamp = max_timestamp.max(record.timestamp);
        }
        assert!(count > 0, "a derived batch has at least one record");

        let payload = codec.compress(&uncompressed, Level::Default)?;
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + payload.len());
        bytes.extend_from_slice(&self.bytes()[..HEADER_BYTES]);
        bytes.extend_from_slice(&payload);

        let length = i32::try_from(bytes.len() - LENGTH_PREFIX_BYTES);
        let length = length.expect("a batch is smaller than 2 GiB");
        put(&mut bytes, LENGTH_AT, &length.to_be_bytes());
        put(&mut bytes, COUNT_AT, &count.to_be_bytes());
        // With `LogAppendTime`, all records take their timestamp from the header, so it stays.
        if header.attributes.timestamp_type() == TimestampType::CreateTime {
            put(&mut bytes, MAX_TIMESTAMP_AT, &max_timestamp.0.to_be_bytes());
        }

        Ok(with_checksum(bytes))
    }

    /// A copy whose offset range extends to just before `next`, where a consumer continues. The
    /// added offsets have no records, as after compaction.
    ///
    /// # Panics
    /// If the batch already extends further.
    #[must_use]
    pub fn extended_to(&self, next: Offset) -> Self {
        let header = self.header();
        let delta = next.value() - 1 - header.base_offset;
        assert!(
            delta >= i64::from(header.last_offset_delta),
            "a batch's offset range never shrinks"
        );
        let Ok(delta) = i32::try_from(delta) else {
            return self.clone(); // No batch spans so many offsets; the reader asks for the rest.
        };
        if delta == header.last_offset_delta {
            return self.clone();
        }
        let mut bytes = BytesMut::from(&self.bytes()[..]);
        put(&mut bytes, LAST_DELTA_AT, &delta.to_be_bytes());
        with_checksum(bytes)
    }
}

fn put(bytes: &mut BytesMut, at: usize, field: &[u8]) {
    bytes[at..at + field.len()].copy_from_slice(field);
}

fn with_checksum(mut bytes: BytesMut) -> StoredBatch {
    let crc = checksum(&bytes);
    put(&mut bytes, CRC_AT, &crc.to_be_bytes());
    let header = BatchHeader::decode(&bytes).expect("a derived batch has a header");
    StoredBatch::new(header, bytes.freeze())
}

fn put_record(body: &mut BytesMut, header: &BatchHeader, record: &DerivedRecord<'_>) {
    body.put_u8(0);
    varint::put(
        body,
        record.timestamp.0.wrapping_sub(header.base_timestamp.0),
    );
    varint::put(body, record.offset - header.base_offset);
    put_nullable(body, record.key);
    put_nullable(body, record.value);
    let headers = record.headers.into_iter().flatten();
    put_length(body, headers.clone().count());
    for record_header in headers {
        put_nullable(body, Some(record_header.key));
        put_nullable(body, record_header.value);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::batch::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
    use crate::compression::Compression;
    use crate::{LeaderEpoch, ProducerEpoch, ProducerId};

    fn batch(compression: Compression) -> StoredBatch {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression,
            producer: Some(ProducerStamp {
                id: ProducerId(7),
                epoch: ProducerEpoch(1),
                base_sequence: 30,
            }),
            ..BatchOptions::default()
        });
        for number in 0..5_u8 {
            builder.push(&NewRecord {
                timestamp: Timestamp(1_000 + i64::from(number)),
                key: Some(&[number]),
                value: Some(b"value"),
                headers: &[(b"h", Some(&[number])), (b"n", None)],
            });
        }

        let epoch = LeaderEpoch::from_wire(3).unwrap();
        builder.finish().unwrap().assign(Offset::new(100), epoch)
    }

    #[test]
    fn filtered_batch_keeps_offsets_timestamps_and_headers() {
        for codec in Compression::ALL {
            let whole = batch(codec);
            let unpacked = whole.unpack().unwrap();
            let kept: Vec<_> = unpacked.records().map(Result::unwrap).collect();
            let kept = [kept[1], kept[3]];
            let part = whole.with_records(kept.map(|record| DerivedRecord {
                offset: record.offset.value(),
                timestamp: record.timestamp,
                key: record.key,
                value: record.value,
                headers: Some(record.headers),
            }));

            // Read back as a client does: length and checksum are right.
            let mut bytes: Bytes = part.unwrap().bytes().clone();
            let part = StoredBatch::split_first(&mut bytes).unwrap();
            assert!(bytes.is_empty());
            let header = part.header();
            assert_eq!(header.next_offset(), whole.header().next_offset());
            assert_eq!(header.producer(), whole.header().producer());
            assert_eq!(header.epoch(), whole.header().epoch());
            assert_eq!(header.max_timestamp, Timestamp(1_003));
            let unpacked = part.unpack().unwrap();
            let record_header: Vec<_> = unpacked.records().map(Result::unwrap).collect();
            assert_eq!(record_header, kept);
        }
    }

    #[test]
    fn offset_range_can_be_extended() {
        let whole = batch(Compression::None);
        let longer = whole.extended_to(Offset::new(1_000));
        let mut bytes = longer.bytes().clone();
        let longer = StoredBatch::split_first(&mut bytes).unwrap();
        assert_eq!(longer.header().next_offset(), Offset::new(1_000));
        assert_eq!(longer.unpack().unwrap().records().count(), 5);
        assert_eq!(whole.extended_to(Offset::new(105)), whole);
    }
}
