//! Offsets by time, of records that are only in the bucket.

use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_log::partition::{TimestampedOffset, record_at_time};
use thalweg_model::batch::StoredBatch;
use thalweg_model::{Offset, Timestamp};
use thalweg_replica::{FoundOffset, OffsetTarget};

use super::read::Wish;
use super::{TierError, Tiered, damaged};

impl Tiered {
    /// What answers a search better than what this node's log found, if older records do.
    ///
    /// # Errors
    /// The bucket cannot be asked now.
    pub(crate) async fn older_offset(
        self: &Rc<Self>,
        group: GroupId,
        target: OffsetTarget,
        found: Option<&FoundOffset>,
    ) -> Result<Option<FoundOffset>, TierError> {
        let marks = self.partitions.marks(group, None)?;
        if marks.local_start == marks.log_start {
            return Ok(None);
        }
        let timestamp = match target {
            OffsetTarget::Timestamp(timestamp) => timestamp,
            OffsetTarget::MaxTimestamp => {
                let (_, list) = self.tier_list(group).await?;
                let elsewhere = list.objects.iter().map(|object| object.max_timestamp).max();
                let here = found.map_or(Timestamp::NONE, |found| found.timestamp);
                match elsewhere.filter(|youngest| *youngest >= here && *youngest > Timestamp::NONE)
                {
                    Some(youngest) => youngest,
                    None => return Ok(None),
                }
            }
            OffsetTarget::Earliest
            | OffsetTarget::EarliestHere
            | OffsetTarget::Latest
            | OffsetTarget::LatestElsewhere
            | OffsetTarget::NextElsewhere => return Ok(None),
        };
        let found = self.offset_in_tier(group, timestamp).await?;
        Ok(found.map(|found| FoundOffset {
            timestamp: found.timestamp,
            offset: found.offset,
            epoch: found.epoch,
        }))
    }

    /// The first record as young as `timestamp` or younger, if it is before those on this node.
    ///
    /// # Errors
    /// The bucket cannot be asked now.
    async fn offset_in_tier(
        self: &Rc<Self>,
        group: GroupId,
        timestamp: Timestamp,
    ) -> Result<Option<TimestampedOffset>, TierError> {
        let marks = self.partitions.marks(group, None)?;
        let (folder, list) = self.tier_list(group).await?;
        let young = list.objects.iter().filter(|object| {
            object.max_timestamp >= timestamp
                && object.next > marks.log_start
                && object.first < marks.local_start
        });
        for object in young {
            let index = self.tier_index(group, (&folder, object)).await?;
            let pieces = index.pieces.iter().enumerate();
            for (at, piece) in pieces.filter(|(_, piece)| piece.max_timestamp >= timestamp) {
                let end = index
                    .pieces
                    .get(at + 1)
                    .map_or(object.next, |next| next.first);
                let found = self
                    .offset_within(group, (piece.first.max(marks.log_start), end), timestamp)
                    .await?;
                if let Some(found) = found {
                    return Ok(Some(found).filter(|found| found.offset < marks.local_start));
                }
            }
        }
        Ok(None)
    }

    async fn offset_within(
        self: &Rc<Self>,
        group: GroupId,
        (mut from, end): (Offset, Offset),
        timestamp: Timestamp,
    ) -> Result<Option<TimestampedOffset>, TierError> {
        while from < end {
            let wish = Wish {
                group,
                from,
                bytes_max: usize::MAX,
                at_least_one: true,
            };
            let read = self.read_tier(wish).await?;
            for mut bytes in read.batches {
                while !bytes.is_empty() {
                    let batch = StoredBatch::split_first(&mut bytes)
                        .map_err(|error| damaged("a part", &error.to_string()))?;
                    if batch.header().max_timestamp < timestamp {
                        continue;
                    }
                    if let Some(found) = record_at_time(&batch, timestamp, from) {
                        return Ok(Some(found));
                    }
                }
            }
            from = read.next;
        }
        Ok(None)
    }
}
