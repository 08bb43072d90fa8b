//! The list object, which names all segment objects of a partition. It is immutable: every change
//! writes a new one.

use bytes::{Buf, BufMut, Bytes};
use thalweg_log::partition::TierList;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};

use crate::names;

const MAGIC: &[u8; 8] = b"twtier\x00\x01";
/// Bytes of one entry.
const ENTRY_BYTES: usize = 3 * 8 + 4 + 2 * 8 + 4 + 4;

/// A segment object in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Object {
    /// Its first offset.
    pub first: Offset,
    /// The offset after its last record.
    pub next: Offset,
    /// Bytes of batches.
    pub bytes: u64,
    /// Bytes of the index that follows the batches.
    pub index_bytes: u32,
    /// Its highest timestamp.
    pub max_timestamp: Timestamp,
    /// The upload time, used for retention if the records have no timestamps.
    pub copied: Timestamp,
    /// The leader epoch and number that make its name unique.
    pub id: TierList,
}

/// All objects of a partition that have records, in order and without a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    /// Oldest first.
    pub objects: Vec<Object>,
}

impl Object {
    /// Its name in the bucket.
    #[must_use]
    pub fn name(&self, folder: &str) -> String {
        names::segment(folder, self.first, self.id)
    }

    /// The time from which retention measures its age.
    #[must_use]
    pub fn retention_timestamp(&self) -> Timestamp {
        if self.max_timestamp > Timestamp::NONE {
            self.max_timestamp
        } else {
            self.copied
        }
    }
}

impl List {
    /// The names of its segments, and its own under the id `id`.
    pub fn names(&self, folder: &str, id: TierList) -> impl Iterator<Item = String> {
        let segments = self.objects.iter().map(|object| object.name(folder));
        segments.chain([names::list(folder, id)])
    }

    /// Bytes of all batches.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.objects.iter().map(|object| object.bytes).sum()
    }

    /// The object that has the record at `offset`, or the first one after it.
    #[must_use]
    pub fn find(&self, offset: Offset) -> Option<&Object> {
        let at = self.objects.partition_point(|object| object.next <= offset);
        self.objects.get(at)
    }

    /// The bytes of the list object.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(MAGIC.len() + ENTRY_BYTES * self.objects.len());
        out.put_slice(MAGIC);
        for object in &self.objects {
            out.put_i64(object.first.value());
            out.put_i64(object.next.value());
            out.put_u64(object.bytes);
            out.put_u32(object.index_bytes);
            out.put_i64(object.max_timestamp.0);
            out.put_i64(object.copied.0);
            out.put_i32(object.id.epoch.value());
            out.put_u32(object.id.number);
        }
        out
    }

    /// Decodes a list; `None` if it is malformed.
    #[must_use]
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        if !bytes.starts_with(MAGIC) {
            return None;
        }
        bytes.advance(MAGIC.len());
        if !bytes.len().is_multiple_of(ENTRY_BYTES) {
            return None;
        }

        let mut objects = Vec::with_capacity(bytes.len() / ENTRY_BYTES);
        while !bytes.is_empty() {
            objects.push(Object {
                first: Offset::from_wire(bytes.get_i64())?,
                next: Offset::from_wire(bytes.get_i64())?,
                bytes: bytes.get_u64(),
                index_bytes: bytes.get_u32(),
                max_timestamp: Timestamp(bytes.get_i64()),
                copied: Timestamp(bytes.get_i64()),
                id: TierList {
                    epoch: LeaderEpoch::from_wire(bytes.get_i32())?,
                    number: bytes.get_u32(),
                },
            });
        }

        let in_order = |pair: &[Object]| pair[0].next == pair[1].first;
        let non_empty = objects.iter().all(|object| object.first < object.next);
        (non_empty && objects.windows(2).all(in_order)).then_some(Self { objects })
    }
}

/// The CRC-32C of a list's bytes.
#[must_use]
pub fn checksum(bytes: &[u8]) -> u32 {
    let sum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes);
    u32::try_from(sum).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(first: i64, next: i64) -> Object {
        Object {
            first: Offset::new(first),
            next: Offset::new(next),
            bytes: 100,
            index_bytes: 7,
            max_timestamp: Timestamp(5),
            copied: Timestamp(6),
            id: TierList {
                epoch: LeaderEpoch::from_wire(1).unwrap(),
                number: 2,
            },
        }
    }

    #[test]
    fn list_round_trips_and_damage_is_detected() {
        let list = List {
            objects: vec![object(3, 10), object(10, 12)],
        };
        let bytes = Bytes::from(list.encode());
        assert_eq!(List::decode(bytes.clone()), Some(list.clone()));
        assert_eq!(List::decode(bytes.slice(1..)), None);
        assert_eq!(List::decode(bytes.slice(..bytes.len() - 1)), None);
        let gap = List {
            objects: vec![object(3, 10), object(11, 12)],
        };
        assert_eq!(List::decode(gap.encode().into()), None);
        let found = |offset| {
            list.find(Offset::new(offset))
                .map(|entry| entry.first.value())
        };
        assert_eq!(
            [found(0), found(9), found(10), found(12)],
            [Some(3), Some(3), Some(10), None]
        );
    }
}
