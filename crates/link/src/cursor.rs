//! The fetch position of a mirrored partition, and the check that the source's log still matches
//! the copy.
//!
//! Nothing is stored but the mirror's log. After any interruption the cursor fetches the mirror's
//! last batch again and compares it. If compaction may have removed that batch, it also uses the
//! end offset of the batch's leader epoch at the source.

use bytes::Bytes;
use thalweg_client::legacy::{self, Converted};
use thalweg_model::batch::{BatchHeader, StoredBatch, StoredBatchError};
use thalweg_model::compression::Compression;
use thalweg_model::{Offset, Timestamp};

/// A timestamp further in the future says nothing about when its record was written.
const CLOCK_LEAD_MAX_MS: i64 = 3_600_000;

/// Why a response is not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    /// The source's log ends before the mirror's.
    #[error("the source was truncated: it no longer has offset {0}")]
    Truncated(Offset),
    /// The source has other records at offsets that are copied.
    #[error("the source was truncated or re-created: it has other records at offset {0}")]
    Diverged(Offset),
    /// Deletions may have been missed.
    #[error(
        "the mirror lagged more than delete.retention.ms, so compaction may have removed tombstones at offset {0}"
    )]
    Stale(Offset),
    /// Records from before Kafka 0.11. The cursor converts them, and no longer returns this.
    #[error("the records at offset {0} have a message format from before Kafka 0.11")]
    OldFormat(Offset),
    /// Another fetch, or another leader, may return it intact.
    #[error("the source's batch at offset {0} is damaged: {1}")]
    Damaged(Offset, &'static str),
    /// A new leader's high watermark catches up soon.
    #[error("the source ends at offset {0}, before the mirror")]
    Behind(Offset),
}

impl Stop {
    /// Whether the topic can never follow the source again.
    #[must_use]
    pub fn is_final(&self) -> bool {
        match self {
            Self::Truncated(_) | Self::Diverged(_) | Self::Stale(_) | Self::OldFormat(_) => true,
            Self::Damaged(..) | Self::Behind(_) => false,
        }
    }
}

/// One partition of a Fetch response.
#[derive(Clone, Debug)]
pub struct Response {
    /// Batches, the last of which may be cut off.
    pub records: Bytes,
    /// The source's log start offset.
    pub start: Offset,
    /// Its high watermark.
    pub end: Offset,
}

/// The next append to the mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The batches that have records.
    pub batches: Vec<StoredBatch>,
    /// The mirror's log end after the append.
    pub end: Offset,
}

/// An offset that was copied, and the leader epoch that it had at the source. The mirror's log has
/// its own epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The offset.
    pub offset: Offset,
    /// The source's epoch.
    pub epoch: i32,
}

/// The position of one mirrored partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The mirror's log end.
    end: Offset,
    /// The next offset to fetch: above `end` where the source has no records.
    next: Offset,
    /// The mirror's last batch, if it has records.
    last: Option<BatchHeader>,
    /// The source's current leader is known to have what the mirror has.
    is_checked: bool,
    /// The origin of the last batch that the source has sent.
    origin: Option<Origin>,
    /// The source's leader says that the epoch of `origin` ended too early to include it.
    is_source_truncated: bool,
    /// The mirror has all that the source had at this time.
    complete_at: Timestamp,
    /// The source's end at a time, until the mirror gets there.
    goal: Option<(Offset, Timestamp)>,
}

impl Cursor {
    /// Continues a mirror that was created at `created`, ends at `end` and has this last batch.
    #[must_use]
    pub fn new(end: Offset, last: Option<BatchHeader>, created: Timestamp, now: Timestamp) -> Self {
        let last = last.filter(|last| last.record_count > 0);
        let written = last.map(|last| last.max_timestamp);
        let written = written.filter(|at| at.0.saturating_sub(now.0) <= CLOCK_LEAD_MAX_MS);
        Self {
            end,
            next: end,
            last,
            is_checked: false,
            origin: None,
            is_source_truncated: false,
            complete_at: written.map_or(created, |at| at.min(now).max(created)),
            goal: None,
        }
    }

    /// Rewinds the cursor after the mirror's log accepted only part of the appends.
    #[must_use]
    pub fn rewound(&self, end: Offset, last: Option<BatchHeader>) -> Self {
        Self::new(end, last, self.complete_at, self.complete_at).with_origin(self.origin)
    }

    /// Carries over the knowledge of an earlier cursor. The mirror may have grown under another
    /// leader since.
    #[must_use]
    pub fn after(mut self, earlier: &Self) -> Self {
        if earlier.end == self.end {
            self.complete_at = earlier.complete_at;
        }
        self.with_origin(earlier.origin)
    }

    /// Keeps the origin only if the mirror has that offset.
    fn with_origin(self, origin: Option<Origin>) -> Self {
        Self {
            origin: origin.filter(|origin| origin.offset < self.end),
            ..self
        }
    }

    /// The newest offset whose epoch at the source is known.
    #[must_use]
    pub fn origin(&self) -> Option<Origin> {
        self.origin
    }

    /// Handles the source's end offset for the epoch of [`Self::origin`]; `None` if it does not
    /// know the epoch.
    pub fn on_epoch_end(&mut self, end: Option<Offset>) {
        let both = self.origin.zip(end);
        self.is_source_truncated = both.is_some_and(|(origin, end)| end <= origin.offset);
    }

    /// Where the mirror ends once all steps are appended.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Whether the source's log is known to continue the mirror's.
    #[must_use]
    pub fn is_checked(&self) -> bool {
        self.is_checked
    }

    /// The offset to fetch.
    #[must_use]
    pub fn position(&self) -> Offset {
        self.unchecked()
            .map_or(self.next, |last| last.last_offset())
    }

    fn unchecked(&self) -> Option<BatchHeader> {
        self.last.filter(|_| !self.is_checked)
    }

    /// Forces another comparison of the last batch, after a failed request or a leader change at
    /// the source.
    pub fn require_recheck(&mut self) {
        (self.next, self.is_checked) = (self.end, false);
    }

    /// The position is out of range at a source whose log begins at `start`.
    pub fn on_out_of_range(&mut self, start: Offset) -> Result<(), Stop> {
        if start <= self.position() {
            return Err(Stop::Truncated(self.position()));
        }
        (self.next, self.last) = (start.max(self.end), None);
        Ok(())
    }

    /// Handles the Fetch response for [`Self::position`]. `tombstone_life_ms` is the
    /// `delete.retention.ms` of a compacted topic.
    pub fn on_response(
        &mut self,
        response: Response,
        tombstone_life_ms: Option<u64>,
        now: Timestamp,
    ) -> Result<Option<Step>, Stop> {
        let mut batches = split(response.records, self.position())?;
        if response.end < self.end {
            return Err(Stop::Behind(response.end));
        }

        if let Some(last) = self.unchecked() {
            let Some(first) = batches.first() else {
                return Ok(None); // The response had no room for this partition.
            };
            let may_be_compacted = tombstone_life_ms.is_some() && !self.is_source_truncated;
            if !continues(&last, first.header(), may_be_compacted) {
                return Err(Stop::Diverged(last.last_offset()));
            }
        }

        (self.is_checked, self.is_source_truncated) = (true, false);
        let mut headers = batches.iter().map(StoredBatch::header);
        let origin = headers
            .rfind(|header| header.record_count > 0)
            .map(|last| Origin {
                offset: last.last_offset(),
                epoch: last.leader_epoch,
            });

        batches.retain(|batch| batch.header().next_offset() > self.end);
        let fetched_to = batches
            .last()
            .map_or(self.next, |last| last.header().next_offset());
        batches.retain(|batch| batch.header().record_count > 0);
        if let Some(first) = batches
            .first()
            .filter(|first| first.header().first_offset() < self.end)
        {
            return Err(Stop::Diverged(first.header().first_offset()));
        }

        if self.end == Offset::ZERO {
            self.complete_at = now;
        }
        let lag_ms = u64::try_from(now.0.saturating_sub(self.complete_at.0)).unwrap_or(0);
        let from = self.next.max(response.start);
        let copied: i64 = batches
            .iter()
            .map(|batch| i64::from(batch.header().record_count))
            .sum();
        if tombstone_life_ms.is_some_and(|life_ms| lag_ms > life_ms) && copied < fetched_to - from {
            return Err(Stop::Stale(from));
        }

        self.origin = origin.filter(|found| found.epoch >= 0).or(self.origin);
        Ok(self.advance(batches, fetched_to, response.end, now))
    }

    fn advance(
        &mut self,
        batches: Vec<StoredBatch>,
        fetched_to: Offset,
        source_end: Offset,
        now: Timestamp,
    ) -> Option<Step> {
        let before = self.end;
        self.next = fetched_to;
        if let Some(last) = batches.last() {
            (self.end, self.last) = (last.header().next_offset(), Some(*last.header()));
        }
        // Only a gap at the source's end is appended now. Any other waits for the batch that
        // follows it.
        if self.next == source_end && self.next > self.end {
            (self.end, self.last) = (self.next, None);
        }

        for (end, at) in self.goal.take().into_iter().chain([(source_end, now)]) {
            if end > self.next {
                self.goal = Some((end, at));
                break;
            }
            self.complete_at = at;
        }

        (self.end > before).then_some(Step {
            batches,
            end: self.end,
        })
    }
}

/// Whether `found`, the source's first batch at or after the mirror's last offset, agrees with the
/// mirror's `last` one.
fn continues(last: &BatchHeader, found: &BatchHeader, is_compacted: bool) -> bool {
    let origin = |header: &BatchHeader| {
        (
            header.base_offset,
            header.last_offset_delta,
            header.producer(),
        )
    };
    let is_removed = found.first_offset() > last.last_offset() || found.record_count == 0;
    // Either side may compact the batch first.
    let is_rewritten = last.is_compacted()
        || found.record_count < last.record_count
        || (found.attributes.has_delete_horizon() && found.max_timestamp == last.max_timestamp);
    let is_same = origin(last) == origin(found);
    if (is_same && found.crc == last.crc)
        || (is_compacted && (is_removed || (is_same && is_rewritten)))
    {
        return true;
    }

    // A converted message set is compressed here, and another release may do that differently. Its
    // base offset is that of its first record, which compaction can remove.
    let is_converted_set =
        found.epoch().is_none() && found.attributes.compression() != Some(Compression::None);
    let is_recompressed = is_same
        && (found.record_count, found.max_timestamp) == (last.record_count, last.max_timestamp);
    let is_shortened =
        found.last_offset() == last.last_offset() && found.first_offset() > last.first_offset();
    is_converted_set && (is_recompressed || (is_compacted && is_shortened))
}

/// The whole batches of a response. Messages of formats 0 and 1 are converted.
fn split(mut records: Bytes, position: Offset) -> Result<Vec<StoredBatch>, Stop> {
    let mut batches = Vec::new();
    loop {
        match legacy::split_first(&mut records, Converted::SameCodec) {
            Ok(batch) => batches.push(batch),
            Err(StoredBatchError::Damaged(reason)) if batches.is_empty() => {
                return Err(Stop::Damaged(position, reason));
            }
            // The next fetch begins with that batch.
            Err(_) => return Ok(batches),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_model::LeaderEpoch;
    use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord};

    const NOW: Timestamp = Timestamp(1_000);

    fn at(offset: i64) -> Offset {
        Offset::new(offset)
    }

    /// A batch with one record, or with none if the value is empty.
    fn batch(offset: i64, value: &str) -> StoredBatch {
        if value.is_empty() {
            return StoredBatch::empty(at(offset), LeaderEpoch::ZERO);
        }
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(&NewRecord {
            timestamp: NOW,
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        });
        builder
            .finish()
            .unwrap()
            .assign(at(offset), LeaderEpoch::ZERO)
    }

    fn response(batches: &[(i64, &str)], start: i64, end: i64) -> Response {
        let batches: Vec<_> = batches
            .iter()
            .map(|&(offset, value)| batch(offset, value))
            .collect();
        Response {
            records: StoredBatch::concat(&batches).0,
            start: at(start),
            end: at(end),
        }
    }

    /// A mirror whose last record is "a" at offset 4.
    fn resumed() -> Cursor {
        Cursor::new(at(5), Some(*batch(4, "a").header()), NOW, NOW)
    }

    fn step(batches: &[(i64, &str)], end: i64) -> Option<Step> {
        let batches = batches
            .iter()
            .map(|&(offset, value)| batch(offset, value))
            .collect();
        Some(Step {
            batches,
            end: at(end),
        })
    }

    #[test]
    fn the_last_batch_is_compared_after_every_interruption() {
        let mut cursor = resumed();
        assert_eq!(cursor.position(), at(4));
        let mut cut = response(&[(4, "a"), (5, "b"), (6, "c")], 0, 7);
        cut.records.truncate(cut.records.len() - 1);
        assert_eq!(cursor.on_response(cut, None, NOW), Ok(step(&[(5, "b")], 6)));
        assert_eq!(cursor.position(), at(6));
        cursor.require_recheck();
        assert_eq!(cursor.position(), at(5));
        let regrown = response(&[(5, "x"), (6, "y")], 0, 7);
        assert_eq!(
            cursor.on_response(regrown, None, NOW),
            Err(Stop::Diverged(at(5)))
        );
    }

    #[test]
    fn a_truncation_is_final_and_a_late_high_watermark_is_not() {
        assert_eq!(
            resumed().on_out_of_range(at(0)),
            Err(Stop::Truncated(at(4)))
        );
        let late = resumed().on_response(response(&[], 0, 3), None, NOW);
        assert!(!late.unwrap_err().is_final());
    }

    #[test]
    fn only_compaction_explains_a_missing_last_batch() {
        let without = || response(&[(7, "b")], 0, 8);
        assert_eq!(
            resumed().on_response(without(), None, NOW),
            Err(Stop::Diverged(at(4)))
        );
        assert_eq!(
            resumed().on_response(without(), Some(10), NOW),
            Ok(step(&[(7, "b")], 8))
        );
        let other = response(&[(4, "x")], 0, 5);
        assert_eq!(
            resumed().on_response(other, Some(10), NOW),
            Err(Stop::Diverged(at(4)))
        );
    }

    #[test]
    fn the_mirror_may_compact_its_last_batch_before_the_source() {
        let whole = *batch(4, "a").header();
        let whole = BatchHeader {
            record_count: 2,
            last_offset_delta: 1,
            ..whole
        };
        let compacted = BatchHeader {
            record_count: 1,
            crc: !whole.crc,
            ..whole
        };
        assert!(continues(&compacted, &whole, true) && continues(&whole, &compacted, true));
        assert!(!continues(&compacted, &whole, false));
        let longer = BatchHeader {
            record_count: 3,
            last_offset_delta: 2,
            ..whole
        };
        assert!(!continues(&compacted, &longer, true));
    }

    #[test]
    fn a_timestamp_in_the_future_hides_no_lag() {
        let (last, created) = (Some(*batch(4, "a").header()), Timestamp(0));
        let gap = || response(&[(4, "a"), (7, "b")], 0, 8);
        for (lead, expected) in [
            (CLOCK_LEAD_MAX_MS, Ok(step(&[(7, "b")], 8))),
            (CLOCK_LEAD_MAX_MS + 1, Err(Stop::Stale(at(5)))),
        ] {
            let now = Timestamp(NOW.0 - lead);
            let mut restarted = Cursor::new(at(5), last, Timestamp(now.0 - 11), now);
            assert_eq!(restarted.on_response(gap(), Some(10), now), expected);
        }

        let mut paused = Cursor::new(at(5), last, created, created);
        let same = response(&[(4, "a")], 0, 5);
        paused
            .on_response(same, Some(10), Timestamp(NOW.0 - 11))
            .unwrap();
        let mut resumed = Cursor::new(at(5), last, created, NOW).after(&paused);
        assert_eq!(
            resumed.clone().on_response(gap(), Some(11), NOW),
            Ok(step(&[(7, "b")], 8))
        );
        assert_eq!(
            resumed.on_response(gap(), Some(10), NOW),
            Err(Stop::Stale(at(5)))
        );
    }

    #[test]
    fn early_epoch_end_distinguishes_truncation_from_compaction() {
        for (epoch_end, expected) in [
            (Some(at(4)), Err(Stop::Diverged(at(4)))),
            (Some(at(5)), Ok(step(&[(7, "b")], 8))),
            (None, Ok(step(&[(7, "b")], 8))),
        ] {
            let mut before = resumed();
            let same = response(&[(4, "a")], 0, 5);
            before.on_response(same, Some(10), NOW).unwrap();
            let mut cursor = resumed().after(&before);
            cursor.on_epoch_end(epoch_end);
            let without = response(&[(7, "b")], 0, 8);
            assert_eq!(cursor.on_response(without, Some(10), NOW), expected);
        }
    }

    #[test]
    fn a_gap_after_a_long_lag_may_hide_a_tombstone() {
        let late = Timestamp(NOW.0 + 11);
        let gap = || response(&[(4, "a"), (7, "b")], 0, 8);
        assert_eq!(
            resumed().on_response(gap(), Some(10), late),
            Err(Stop::Stale(at(5)))
        );
        let mut idle = resumed();
        assert_eq!(
            idle.on_response(response(&[(4, "a")], 0, 5), Some(10), late),
            Ok(None)
        );
        assert_eq!(
            idle.on_response(gap(), Some(10), late),
            Ok(step(&[(7, "b")], 8))
        );
    }

    #[test]
    fn empty_batches_and_deleted_records_become_gaps() {
        let mut cursor = Cursor::new(at(0), None, NOW, NOW);
        cursor.on_out_of_range(at(90)).unwrap();
        assert_eq!(
            cursor.on_response(response(&[], 90, 90), None, NOW),
            Ok(step(&[], 90))
        );
        assert_eq!(
            cursor.on_response(response(&[(92, "")], 90, 99), None, NOW),
            Ok(None)
        );
        assert_eq!(cursor.position(), at(93));
        let rest = response(&[(95, "a"), (98, "")], 90, 99);
        assert_eq!(
            cursor.on_response(rest, None, NOW),
            Ok(step(&[(95, "a")], 99))
        );
    }

    #[test]
    fn legacy_message_is_copied_at_its_offset_and_recognized_again() {
        // Offset 7 in format 0: length, CRC-32, format, attributes, no key, and the value "x".
        let message =
            b"\0\0\0\0\0\0\0\x07\0\0\0\x0f\x35\xb4\x92\xf2\0\0\xff\xff\xff\xff\0\0\0\x01x";
        let old = || Response {
            records: Bytes::from_static(message),
            start: at(0),
            end: at(8),
        };
        let mut cursor = Cursor::new(at(0), None, NOW, NOW);
        let step = cursor.on_response(old(), None, NOW).unwrap().unwrap();
        assert_eq!((step.batches[0].header().base_offset, step.end), (7, at(8)));

        cursor.require_recheck();
        assert_eq!(cursor.on_response(old(), None, NOW), Ok(None));
        assert!(cursor.is_checked());
    }
}
