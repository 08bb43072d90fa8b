//! The time from which something may go that compaction only keeps for readers who are on their way (KIP-534).

use bytes::{BufMut, BytesMut};

use super::builder::{NewRecord, put_record};
use super::header::{
    ATTRIBUTES_AT, BASE_TIMESTAMP_AT, CRC_AT, HEADER_BYTES, LENGTH_AT, LENGTH_PREFIX_BYTES,
    checksum,
};
use super::{BatchHeader, RecordError, StoredBatch};
use crate::Timestamp;

impl StoredBatch {
    /// From when on the batch may go, if it says so.
    #[must_use]
    pub fn delete_horizon(&self) -> Option<Timestamp> {
        let header = self.header();
        let has = header.attributes.has_delete_horizon();
        has.then_some(header.base_timestamp)
    }

    /// The batch with that time in the place of its base timestamp; its records keep theirs. It is not compressed then.
    ///
    /// # Errors
    /// Its records cannot be read.
    ///
    /// # Panics
    /// Never: a header has a place for each of its fields.
    pub fn with_delete_horizon(&self, horizon: Timestamp) -> Result<Self, RecordError> {
        let header = self.header();
        let unpacked = self.unpack()?;
        let mut bytes = BytesMut::from(&self.bytes()[..HEADER_BYTES]);
        let mut body = BytesMut::new();
        for record in unpacked.records() {
            let record = record?;
            let headers: Vec<_> = record.headers.map(|h| (h.key, h.value)).collect();
            let new = NewRecord {
                timestamp: record.timestamp,
                key: record.key,
                value: record.value,
                headers: &headers,
            };
            let delta = record.offset - header.first_offset();
            put_record((&mut bytes, &mut body), &new, (horizon, delta));
        }
        let length = i32::try_from(bytes.len() - LENGTH_PREFIX_BYTES);
        let length = length.expect("a batch is smaller than 2 GiB");
        let attributes = header.attributes.with_delete_horizon();
        let mut put = |at: usize, field: &[u8]| {
            let mut place = &mut bytes[at..at + field.len()];
            place.put_slice(field);
        };
        put(LENGTH_AT, &length.to_be_bytes());
        put(ATTRIBUTES_AT, &attributes.0.to_be_bytes());
        put(BASE_TIMESTAMP_AT, &horizon.0.to_be_bytes());
        let crc = checksum(&bytes);
        bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        let header = BatchHeader::decode(&bytes).expect("a header was just written");
        Ok(Self::new(header, bytes.freeze()))
    }
}
