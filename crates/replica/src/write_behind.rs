//! Write-behind to segments: bounds, across all partitions, the bytes that are in the journal but
//! not yet in segment files.

use std::collections::{BTreeSet, VecDeque};
use std::io;

use thalweg_log::GroupId;
use thalweg_log::aligned::AlignedBuf;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{RangeWrite, RangeWritten};
use thalweg_model::Offset;

use crate::limits::{
    RANGE_BUFFER_BYTES, RANGE_BYTES_MIN, SWEEPS_MAX, WRITE_BEHIND_BYTES_MAX,
    WRITE_BEHIND_LATE_BYTES_MAX,
};
use crate::partition::Replica;
use crate::{Effect, Shard};

/// Entries whose bytes may be in memory only, oldest first.
#[derive(Debug, Default)]
pub(crate) struct WriteBehind {
    entries: Entries,
    /// Entries that should have been written by now.
    overdue: Entries,
    /// Logs with a byte range to write.
    ready: BTreeSet<GroupId>,
    /// Whether a job is in flight.
    in_flight: bool,
    /// How many sweeps were started for the next checkpoint.
    sweeps: usize,
    /// The buffer for the next job.
    buffer: Option<AlignedBuf>,
}

#[derive(Debug, Default)]
struct Entries {
    queue: VecDeque<Entry>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    group: GroupId,
    /// Offset after its last record.
    end: Offset,
    bytes: usize,
}

impl Entries {
    fn push(&mut self, entry: Entry) {
        self.queue.push_back(entry);
        self.bytes += entry.bytes;
    }

    fn pop(&mut self) {
        if let Some(oldest) = self.queue.pop_front() {
            self.bytes -= oldest.bytes;
        }
    }
}

impl WriteBehind {
    /// Records an entry that was appended to a log.
    pub(crate) fn record(&mut self, group: GroupId, end: Offset, bytes: usize) {
        self.entries.push(Entry { group, end, bytes });
    }
}

/// Byte ranges of several segments, for an I/O thread to write.
#[derive(Debug)]
pub struct RangeWriteJob<D: Disk> {
    ranges: Vec<(GroupId, RangeWrite<D>)>,
    buffer: AlignedBuf,
}

/// The results of a write-behind job.
#[derive(Debug)]
pub struct RangesWritten {
    written: Vec<(GroupId, RangeWritten)>,
    buffer: AlignedBuf,
}

impl<D: Disk> RangeWriteJob<D> {
    /// Writes the ranges without syncing them.
    #[must_use]
    pub fn perform(self) -> RangesWritten {
        let Self { ranges, mut buffer } = self;
        let written = ranges
            .into_iter()
            .map(|(group, range)| (group, range.perform(&mut buffer)))
            .collect();
        RangesWritten { written, buffer }
    }
}

impl<D: Disk> Shard<D> {
    /// Writes the oldest entries to their segments. Long ranges go to an I/O thread; short ones,
    /// and those that the thread is late with, are written synchronously.
    pub(crate) fn write_oldest(&mut self) -> io::Result<()> {
        let divisor = self.disk.thresholds().write_behind_divisor;
        let range_bytes_min = self.range_bytes_min();
        while self.write_behind.entries.bytes > WRITE_BEHIND_BYTES_MAX / divisor
            && let Some(&oldest) = self.write_behind.entries.queue.front()
        {
            if self.is_unwritten(oldest) {
                let log = &mut self.replicas.get_mut(&oldest.group).expect("found").log;
                if log.is_range_write_in_flight() || log.waiting_bytes() >= range_bytes_min {
                    self.write_behind.ready.insert(oldest.group);
                    self.write_behind.overdue.push(oldest);
                } else {
                    log.write_out()?;
                }
            }
            self.write_behind.entries.pop();
        }

        while let Some(&oldest) = self.write_behind.overdue.queue.front() {
            if self.is_unwritten(oldest) {
                if self.write_behind.overdue.bytes <= WRITE_BEHIND_LATE_BYTES_MAX / divisor {
                    break;
                }
                self.replicas
                    .get_mut(&oldest.group)
                    .expect("found")
                    .log
                    .write_out()?;
            }
            self.write_behind.overdue.pop();
        }

        Ok(())
    }

    fn range_bytes_min(&self) -> u64 {
        RANGE_BYTES_MIN.div_ceil(self.disk.thresholds().write_behind_divisor as u64)
    }

    fn is_unwritten(&self, entry: Entry) -> bool {
        let replica = self.replicas.get(&entry.group);
        let unwritten = replica.and_then(|replica| replica.log.unwritten_from());
        unwritten.is_some_and(|from| from < entry.end)
    }

    /// Marks the group's log as ready if it has a range to write.
    pub(crate) fn check_write_behind(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get(&group)
            && replica.log.wants_range_write()
        {
            self.write_behind.ready.insert(group);
        }
    }

    /// Has an I/O thread write the bytes that a checkpoint would otherwise write itself while
    /// producers wait. Returns true when that is done.
    pub(crate) fn sweep_for_checkpoint(&mut self) -> bool {
        if self.write_behind.sweeps < SWEEPS_MAX && !self.write_behind.in_flight {
            self.write_behind.sweeps += 1;
            let bytes_min = self.range_bytes_min();
            let has_enough = |replica: &&Replica<D>| replica.log.waiting_bytes() >= bytes_min;
            let groups = self
                .replicas
                .values()
                .filter(has_enough)
                .map(|replica| replica.id);
            self.write_behind.ready.extend(groups);
            self.submit_range_writes();
        }
        !self.write_behind.in_flight
    }

    /// Called when a checkpoint starts, so that the next one gets its own sweeps.
    pub(crate) fn reset_sweeps(&mut self) {
        self.write_behind.sweeps = 0;
    }

    /// Submits the ranges that are ready, unless a job is in flight.
    pub(crate) fn submit_range_writes(&mut self) {
        if self.write_behind.in_flight
            || self.write_behind.ready.is_empty()
            || self.failed.is_some()
        {
            return;
        }

        let mut ranges = Vec::new();
        for group in std::mem::take(&mut self.write_behind.ready) {
            if let Some(replica) = self.replicas.get_mut(&group) {
                let caching = replica
                    .readers
                    .caching(self.latest.tick, replica.log.log_end());
                match replica.log.range_write(caching) {
                    Ok(Some(range)) => ranges.push((group, range)),
                    Ok(None) => {}
                    Err(error) => self.effects.push(Effect::Notice(format!(
                        "writing the segment of {} failed and will be retried: {error}",
                        replica.dir
                    ))),
                }
            }
        }
        if ranges.is_empty() {
            return;
        }

        self.write_behind.in_flight = true;
        let spare = self.write_behind.buffer.take();
        let buffer = spare.unwrap_or_else(|| AlignedBuf::with_capacity(RANGE_BUFFER_BYTES));
        let job = RangeWriteJob { ranges, buffer };
        self.effects.push(Effect::WriteStretches(job));
    }

    /// Handles a completed write-behind job.
    pub fn ranges_written(&mut self, done: RangesWritten) {
        let RangesWritten { written, buffer } = done;
        self.write_behind.in_flight = false;
        self.write_behind.buffer = Some(buffer);
        for (group, written) in written {
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.log.range_written(written);
                self.check_write_behind(group);
            }
        }

        // A waiting checkpoint goes first, or a steady stream of ranges would starve it.
        self.housekeep();
        self.submit_range_writes();
    }

    #[doc(hidden)]
    pub fn stretches_written(&mut self, done: RangesWritten) {
        self.ranges_written(done);
    }
}
