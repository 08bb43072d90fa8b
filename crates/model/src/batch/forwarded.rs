//! Validates and rewrites batches that an edge node forwards to its core (ADR 0044).

use std::ops::ControlFlow;

use bytes::{BufMut, BytesMut};

use super::header::{
    ATTRIBUTES_AT, Attributes, COUNT_AT, CRC_AT, HEADER_BYTES, MAX_TIMESTAMP_AT, PRODUCER_ID_AT,
    checksum,
};
use super::walk::walk_payload;
use super::{BatchHeader, DerivedRecord, RecordShape, StoredBatch, TimestampType};
use crate::limits::UNDECLARED_UNCOMPRESSED_BYTES_MAX;
use crate::{Offset, Timestamp};

impl BatchHeader {
    /// Whether compaction has changed the batch.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.attributes.has_delete_horizon()
            || i64::from(self.record_count) != i64::from(self.last_offset_delta) + 1
    }
}

impl StoredBatch {
    /// Copies a `LogAppendTime` timestamp into the records. It is otherwise only in the header,
    /// which [`Self::restamped_for_core`] overwrites.
    ///
    /// # Errors
    /// The records cannot be read.
    pub fn with_record_times(self) -> Result<Self, String> {
        if self.header().attributes.timestamp_type() == TimestampType::CreateTime {
            return Ok(self);
        }
        let unpacked = self.unpack().map_err(|error| error.to_string())?;
        let records: Result<Vec<_>, _> = unpacked.records().collect();
        let records = records.map_err(|error| error.to_string())?;
        let records = records.into_iter().map(|record| DerivedRecord {
            offset: record.offset.value(),
            timestamp: self.header().max_timestamp,
            key: record.key,
            value: record.value,
            headers: Some(record.headers),
        });
        self.with_records(records)
            .map_err(|error| error.to_string())
    }

    /// Validates the records of a batch that may have been compacted.
    ///
    /// # Errors
    /// A description of the invalid data.
    pub fn check_records(&self, record_bytes_max: u64, needs_keys: bool) -> Result<(), String> {
        let (header, payload) = (self.header(), &self.bytes()[HEADER_BYTES..]);
        let codec = header.attributes.compression();
        let codec = codec.ok_or("its codec is unknown")?;
        let count = u32::try_from(header.record_count).unwrap_or(0);
        if count == 0 || header.attributes.is_control() {
            return Err("it has no data records".to_owned());
        }
        if let Some(reason) = codec.client_incompatibility(payload) {
            return Err(reason.to_owned());
        }

        let (mut previous, mut fault) = (-1, None);
        let visit = |shape: RecordShape| {
            if shape.offset_delta <= previous || shape.offset_delta > header.last_offset_delta {
                fault = Some("its offsets are out of order");
            } else if needs_keys && !shape.has_key {
                fault = Some("a record has no key, and the topic is compacted");
            }
            previous = shape.offset_delta;
            ControlFlow::Continue(())
        };

        let uncompressed_bytes_max = codec
            .uncompressed_size_hint(payload)
            .max(UNDECLARED_UNCOMPRESSED_BYTES_MAX);
        walk_payload(
            codec,
            payload,
            count,
            record_bytes_max,
            uncompressed_bytes_max,
            visit,
        )
        .map_err(|error| error.to_string())?;
        fault.map_or(Ok(()), |reason| Err(reason.to_owned()))
    }

    /// The batch as the core stores it: at `base`, without producer, transaction or delete horizon,
    /// and with the time of its arrival as the maximum timestamp. With
    /// [`TimestampType::CreateTime`] the records keep their own times.
    ///
    /// # Panics
    /// Never: the header is complete.
    #[must_use]
    pub fn restamped_for_core(
        &self,
        base: Offset,
        arrival: Timestamp,
        kind: TimestampType,
    ) -> Self {
        let codec = self.header().attributes.compression().unwrap_or_default();
        let attributes = Attributes::default().with_compression(codec);
        let attributes = match kind {
            TimestampType::CreateTime => attributes,
            TimestampType::LogAppendTime => attributes.with_log_append_time(),
        };
        let mut bytes = BytesMut::from(&self.bytes()[..]);
        (&mut bytes[..]).put_i64(base.value());
        (&mut bytes[ATTRIBUTES_AT..]).put_i16(attributes.0);
        (&mut bytes[MAX_TIMESTAMP_AT..]).put_i64(arrival.0);
        bytes[PRODUCER_ID_AT..COUNT_AT].fill(0xff);
        let crc = checksum(&bytes);
        (&mut bytes[CRC_AT..]).put_u32(crc);
        let header = BatchHeader::decode(&bytes).expect("the header is complete");
        Self::new(header, bytes.freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, BatchOptions, CheckedBatch, NewRecord, ProducerStamp};
    use crate::compression::Compression;
    use crate::{LeaderEpoch, ProducerEpoch, ProducerId};

    fn produced() -> CheckedBatch {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression: Compression::Zstd,
            producer: Some(ProducerStamp {
                id: ProducerId(7),
                epoch: ProducerEpoch(0),
                base_sequence: 0,
            }),
            transactional: true,
            ..BatchOptions::default()
        });
        for time in [5, 6] {
            builder.push(&NewRecord {
                timestamp: Timestamp(time),
                key: None,
                value: Some(b"v"),
                headers: &[],
            });
        }
        builder.finish().unwrap()
    }

    fn times_at_core(batch: CheckedBatch, kind: TimestampType) -> Vec<i64> {
        let sent = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
        let sent = sent.with_record_times().unwrap();
        assert_eq!(sent.check_records(u64::MAX, false), Ok(()));
        assert!(sent.check_records(u64::MAX, true).is_err());
        let stored = sent.restamped_for_core(Offset::new(40), Timestamp(99), kind);
        let stored = StoredBatch::split_first(&mut stored.bytes().clone()).unwrap();
        let header = stored.header();
        assert!(header.producer().is_none() && !header.attributes.is_transactional());
        assert_eq!(header.max_timestamp, Timestamp(99));
        assert_eq!(header.next_offset(), Offset::new(42));
        let records = stored.unpack().unwrap();
        let times = records.records().map(|record| record.unwrap().timestamp.0);
        times.collect()
    }

    #[test]
    fn records_keep_their_times_unless_the_core_stamps_them() {
        assert_eq!(times_at_core(produced(), TimestampType::CreateTime), [5, 6]);
        let mut stamped = produced();
        stamped.stamp_log_append_time(Timestamp(8));
        assert_eq!(times_at_core(stamped, TimestampType::CreateTime), [8, 8]);
        assert_eq!(
            times_at_core(produced(), TimestampType::LogAppendTime),
            [99, 99]
        );
    }
}
