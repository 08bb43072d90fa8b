//! The index that follows the batches in an object: their positions and timestamps, and the aborted
//! transactions.

use bytes::{Buf, BufMut, Bytes};
use thalweg_log::AbortedTxn;
use thalweg_model::{Offset, ProducerId, Timestamp};

const CHUNK_ENTRY_BYTES: usize = 8 + 8 + 8;
const ABORTED_BYTES: usize = 4 * 8;

/// Whole batches that are fetched together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    /// The offset after the previous batch. Compaction may have left a gap there.
    pub(super) first: Offset,
    /// First byte in the object.
    pub(super) position: u64,
    /// Highest timestamp.
    pub(super) max_timestamp: Timestamp,
}

/// The index of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Index {
    pub(super) chunks: Vec<Chunk>,
    /// The aborted transactions that have a record in the object, in the order of their markers.
    pub(super) aborted: Vec<AbortedTxn>,
}

impl Index {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_count(&mut out, self.chunks.len());
        for chunk in &self.chunks {
            out.put_i64(chunk.first.value());
            out.put_u64(chunk.position);
            out.put_i64(chunk.max_timestamp.0);
        }
        put_count(&mut out, self.aborted.len());
        for txn in &self.aborted {
            out.put_i64(txn.producer.0);
            for offset in [txn.first, txn.last, txn.last_stable] {
                out.put_i64(offset.value());
            }
        }
        out
    }

    /// Decodes an index, or returns `None` if it is malformed.
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let chunks = get_list(&mut bytes, CHUNK_ENTRY_BYTES, |bytes| {
            Some(Chunk {
                first: Offset::from_wire(bytes.get_i64())?,
                position: bytes.get_u64(),
                max_timestamp: Timestamp(bytes.get_i64()),
            })
        })?;
        let aborted = get_list(&mut bytes, ABORTED_BYTES, |bytes| {
            Some(AbortedTxn {
                producer: ProducerId(bytes.get_i64()),
                first: Offset::from_wire(bytes.get_i64())?,
                last: Offset::from_wire(bytes.get_i64())?,
                last_stable: Offset::from_wire(bytes.get_i64())?,
            })
        })?;

        let first = chunks
            .first()
            .is_some_and(|chunk: &Chunk| chunk.position == 0);
        let in_order =
            |pair: &[Chunk]| pair[0].first < pair[1].first && pair[0].position < pair[1].position;
        let is_valid = bytes.is_empty() && first && chunks.windows(2).all(in_order);
        is_valid.then_some(Self { chunks, aborted })
    }

    /// The chunk that has the record at `offset`, or the first one.
    pub(super) fn chunk_of(&self, offset: Offset) -> usize {
        let after = self.chunks.partition_point(|chunk| chunk.first <= offset);
        after.saturating_sub(1)
    }

    /// The transactions that have a record from `from` up to but not including `up_to`.
    pub(super) fn aborted_within(&self, from: Offset, up_to: Offset) -> Vec<AbortedTxn> {
        let all = self.aborted.iter().copied();
        all.filter(|txn| txn.last >= from && txn.first < up_to)
            .collect()
    }
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    out.put_u32(u32::try_from(count).expect("a segment holds fewer than 2^31 batches"));
}

fn get_list<T>(
    bytes: &mut Bytes,
    item_bytes: usize,
    item: impl Fn(&mut Bytes) -> Option<T>,
) -> Option<Vec<T>> {
    let count = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
    if count > bytes.len() / item_bytes {
        return None;
    }
    (0..count).map(|_| item(bytes)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_round_trips_and_truncation_is_detected() {
        let chunk = |first, position| Chunk {
            first: Offset::new(first),
            position,
            max_timestamp: Timestamp(9),
        };
        let index = Index {
            chunks: vec![chunk(5, 0), chunk(8, 700)],
            aborted: vec![AbortedTxn {
                producer: ProducerId(4),
                first: Offset::new(5),
                last: Offset::new(7),
                last_stable: Offset::new(5),
            }],
        };

        let bytes = Bytes::from(index.encode());
        assert_eq!(Index::decode(bytes.clone()), Some(index.clone()));
        for end in 0..bytes.len() {
            assert_eq!(Index::decode(bytes.slice(..end)), None, "{end}");
        }

        let found = |offset| index.chunk_of(Offset::new(offset));
        assert_eq!([found(0), found(7), found(8), found(99)], [0, 0, 1, 1]);
        let aborted = |from, up_to| index.aborted_within(Offset::new(from), Offset::new(up_to));
        assert_eq!(
            [
                aborted(8, 9).len(),
                aborted(7, 9).len(),
                aborted(0, 5).len()
            ],
            [0, 1, 0]
        );
    }
}
