//! The log's view of tiered storage: which records are uploaded and which remain local.

use bytes::{Buf, BufMut};
use thalweg_model::{LeaderEpoch, Offset};

use super::{LogRead, PartitionLog, ReadError};
use crate::disk::Disk;
use crate::index::AbortedTxn;

/// Identifies a list of remote segments. Each list is written once, by one leader, and later lists
/// have greater IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TierList {
    /// The epoch of the leader that wrote it.
    pub epoch: LeaderEpoch,
    /// The sequence number within that epoch.
    pub number: u32,
}

/// A partition's remote tier, as committed by its Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tier {
    /// The list of all remote segments.
    pub list: TierList,
    /// Checksum of the list's bytes.
    pub checksum: u32,
    /// The offset after the last uploaded record. The tier is complete from the log start to here.
    pub end: Offset,
    /// Bytes of batches in it.
    pub bytes: u64,
}

impl Tier {
    /// The encoded size.
    const BYTES: usize = 4 + 4 + 4 + 8 + 8;

    /// Appends its bytes.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_i32(self.list.epoch.value());
        out.put_u32(self.list.number);
        out.put_u32(self.checksum);
        out.put_i64(self.end.value());
        out.put_u64(self.bytes);
    }

    /// Decodes a tier from the front of `bytes`; `None` if it is malformed.
    pub fn decode(bytes: &mut impl Buf) -> Option<Self> {
        if bytes.remaining() < Self::BYTES {
            return None;
        }
        Some(Self {
            list: TierList {
                epoch: LeaderEpoch::from_wire(bytes.get_i32())?,
                number: bytes.get_u32(),
            },
            checksum: bytes.get_u32(),
            end: Offset::from_wire(bytes.get_i64())?,
            bytes: bytes.get_u64(),
        })
    }
}

/// The tiered-storage part of a log's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierState {
    /// The remote tier.
    pub tier: Tier,
    /// The local log start offset.
    pub local_start: Offset,
}

/// Whole batches to upload.
#[derive(Clone, Debug)]
pub struct TierCopy<F> {
    /// Where they are, and which offsets they have.
    pub read: LogRead<F>,
    /// The aborted transactions that have a record in them. All are decided.
    pub aborted: Vec<AbortedTxn>,
}

impl<D: Disk> PartitionLog<D> {
    /// The local log start offset. Records from the log start up to it are only in the remote tier.
    #[must_use]
    pub fn local_start(&self) -> Offset {
        self.local_start
    }

    /// The remote tier, if any.
    #[must_use]
    pub fn tier(&self) -> Option<&Tier> {
        self.tier.as_ref()
    }

    /// Updates the remote tier, ignoring stale updates. With `None`, the log start advances to at
    /// least the local start.
    ///
    /// # Errors
    /// The log start would be above the log end.
    pub fn set_tier(&mut self, tier: Option<Tier>, log_start: Offset) -> Result<(), ReadError> {
        let known = self.tier.map(|tier| tier.list);
        if tier.is_some_and(|tier| Some(tier.list) < known) {
            return Ok(());
        }
        self.changed |= self.tier != tier;
        self.tier = tier;
        let start = match tier {
            Some(_) => log_start,
            None => log_start.max(self.local_start),
        };
        self.delete_records_before(start)
    }

    /// The next batches to upload: the rest of the oldest sealed segment that is not fully
    /// uploaded, if it ends at or below `stable`. `None` if there is none or tiering is disabled.
    ///
    /// A gap that compaction has left belongs to the batch after it, so that objects are contiguous
    /// and a read at any offset finds a batch. An object ends with its last batch, which may be
    /// before the end of the read.
    ///
    /// # Errors
    /// The disk failed.
    pub fn next_to_tier(&mut self, stable: Offset) -> Result<Option<TierCopy<D::File>>, ReadError> {
        if self.config.tiering.is_none() {
            return Ok(None);
        }
        let uploaded = self.tier.map_or(Offset::ZERO, |tier| tier.end);
        let from = uploaded.max(self.local_start);
        let first = self.segments.partition_point(|it| it.next_offset <= from);
        for at in first..self.segments.len().saturating_sub(1) {
            let end = self.segments[at].next_offset;
            if end > stable {
                break;
            }
            let mut read = self.read(from, u64::MAX, end, true)?;
            if read.bytes > 0 {
                read.first = read.first.min(from);
                let aborted = self.aborted_transactions(read.first, end)?;
                return Ok(Some(TierCopy { read, aborted }));
            }
        }
        Ok(None)
    }

    pub(super) fn tier_state(&self) -> Option<TierState> {
        self.tier.map(|tier| TierState {
            tier,
            local_start: self.local_start,
        })
    }

    /// Whether the remote tier has all records below `end`.
    pub(super) fn is_uploaded(&self, end: Offset) -> bool {
        self.tier.is_some_and(|tier| end <= tier.end)
    }

    /// Records that local data below `end` was deleted. The log start advances too, unless that
    /// data is uploaded.
    pub(super) fn advance_local_start(&mut self, end: Offset) {
        if !self.is_uploaded(end) {
            self.log_start = self.log_start.max(end);
        }
        self.local_start = self.local_start.max(end).max(self.log_start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tier_encoding_round_trips() {
        let tier = Tier {
            list: TierList {
                epoch: LeaderEpoch::from_wire(7).unwrap(),
                number: 3,
            },
            checksum: 0xdead_beef,
            end: Offset::new(1 << 40),
            bytes: 1 << 50,
        };
        let mut bytes = Vec::new();
        tier.encode(&mut bytes);
        assert_eq!(bytes.len(), Tier::BYTES);
        assert_eq!(Tier::decode(&mut &bytes[..]), Some(tier));
        assert_eq!(Tier::decode(&mut &bytes[1..]), None);
    }
}
