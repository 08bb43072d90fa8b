//! Aborted transactions, for readers of committed data.
//!
//! Their index has Kafka's format, which has no checksum, and a wrong entry would show aborted
//! records as committed. So each stored entry is compared with its checksum in another file, or
//! else once with the batches that it names.

use std::io;

use thalweg_model::Offset;
use thalweg_model::batch::BatchHeader;
use thalweg_model::defect::{self, Defect};

use super::PartitionLog;
use crate::disk::Disk;
use crate::index::{AbortedTxn, Checked};
use crate::limits::ABORTED_CHECKS_MAX;
use crate::segment::{FileKind, Order, Segment};

/// Entries read at a time: 128 x 34 bytes are about a page.
const ENTRIES_PER_READ: u32 = 128;

impl<D: Disk> PartitionLog<D> {
    /// The aborted transactions that have a record from `from` up to but not including `up_to`, in
    /// the order of their markers. A reader that is given these records skips them by this list.
    ///
    /// # Errors
    /// The disk failed, or the index is damaged.
    pub fn aborted_transactions(&self, from: Offset, up_to: Offset) -> io::Result<Vec<AbortedTxn>> {
        let mut aborted = Vec::new();
        let Some(first) = self.segment_of(from) else {
            return Ok(aborted);
        };

        for segment in &self.segments[first..] {
            if self.files.is_reported(segment.id(), FileKind::Aborted) {
                return Err(self.files.report_damage(segment.id(), FileKind::Aborted));
            }
            let index = || self.files.file(segment.id(), FileKind::Aborted);
            // Markers come in the order of their offsets. If a damaged entry misleads the search,
            // it is one of the two between which the search ends.
            let low = segment
                .aborted
                .partition_point(&index, |txn| txn.last < from)?;

            let mut at = low.saturating_sub(1);
            while at < segment.aborted.count() {
                for (txn, checked) in
                    segment.read_aborted(&self.files, at, at + ENTRIES_PER_READ)?
                {
                    self.check_aborted_entry(segment, at, &txn, checked)?;
                    at += 1;
                    if at <= low {
                        continue;
                    }
                    if txn.first < up_to && !defect::is_on(Defect::AbortedNotTold) {
                        aborted.push(txn);
                    }
                    // Later markers belong to transactions that start at or after this last stable
                    // offset.
                    if txn.last_stable >= up_to {
                        return Ok(aborted);
                    }
                }
            }
        }
        Ok(aborted)
    }

    /// Checks some stored entries of the index that no reader has checked. Returns whether more
    /// may be left.
    ///
    /// # Errors
    /// The disk failed, or the index is damaged.
    pub fn check_aborted(&self) -> io::Result<bool> {
        for segment in &self.segments {
            let first = u32::try_from(segment.aborted_verified.leading()).unwrap_or(u32::MAX);
            let end = segment
                .aborted
                .saved_count()
                .min(first.saturating_add(ENTRIES_PER_READ));
            if first >= end {
                continue;
            }

            let mut lookups = 0;
            for (at, (txn, checked)) in
                (first..).zip(segment.read_aborted(&self.files, first, end)?)
            {
                self.check_aborted_entry(segment, at, &txn, checked)?;
                segment.aborted_verified.add(0, u64::from(at) + 1);
                lookups += u32::from(checked == Checked::Unknown);
                if lookups == ABORTED_CHECKS_MAX {
                    break;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Reports the index unless its entry number `at` is right.
    fn check_aborted_entry(
        &self,
        segment: &Segment,
        at: u32,
        txn: &AbortedTxn,
        checked: Checked,
    ) -> io::Result<()> {
        let (start, end) = (u64::from(at), u64::from(at) + 1);
        match checked {
            Checked::Intact => {}
            Checked::Unknown if segment.aborted_verified.covers(start, end) => {}
            Checked::Unknown if self.matches_batches(txn)? => {
                segment.aborted_verified.add(start, end);
            }
            Checked::Unknown | Checked::Damaged => {
                return Err(self.files.report_damage(segment.id(), FileKind::Aborted));
            }
        }
        Ok(())
    }

    fn matches_batches(&self, txn: &AbortedTxn) -> io::Result<bool> {
        let is_own = |header: &BatchHeader| header.producer_id == txn.producer.0;
        let is_marker = |header: &BatchHeader| is_own(header) && header.attributes.is_control();
        let is_first =
            |header: &BatchHeader| is_own(header) && header.attributes.is_transactional();
        Ok(self.batch_at_matches(txn.last, is_marker)?
            && self.batch_at_matches(txn.first, is_first)?)
    }

    /// Whether a batch that satisfies `predicate` starts at `offset`. True if the batch is not in a
    /// local file.
    fn batch_at_matches(
        &self,
        offset: Offset,
        predicate: impl Fn(&BatchHeader) -> bool,
    ) -> io::Result<bool> {
        let is_kept = offset >= self.log_start.max(self.local_start)
            && self
                .unwritten_from()
                .is_none_or(|unwritten| offset < unwritten);
        let segment = self.segment_of(offset).map(|at| &self.segments[at]);
        let Some(segment) = segment.filter(|segment| is_kept && segment.base <= offset) else {
            return Ok(true);
        };

        let found = segment.find(&self.files, offset)?;
        if found.length == 0 {
            return Ok(true);
        } else if found.offset != offset {
            return Ok(segment.order() == Order::WithGaps);
        }
        let batch = segment.scan(&self.files, found.position)?.next()?;
        Ok(batch.is_none_or(|batch| predicate(&batch.header)))
    }
}
