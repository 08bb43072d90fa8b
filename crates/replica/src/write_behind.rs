//! Write-behind to segments: bounds, across all partitions, the bytes that are in the journal but
//! not yet in segment files.
//!
//! An I/O thread writes them. If it falls behind, appends pause. The shard writes a log itself only
//! after a failure, whose error the next append must report, and while file descriptors are short.

use std::collections::{BTreeSet, VecDeque};
use std::io;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::partition::RangeWrite;
use thalweg_log::write_cache::{CacheWrite, CacheWritten};
use thalweg_model::{Now, Offset, Tick};

use crate::busy_partitions::BusyPartitions;
use crate::limits::{RANGES_PER_JOB_MAX, WRITE_BEHIND_BYTES_MAX, WRITE_BEHIND_LATE_BYTES_MAX};
use crate::{Effect, Shard};

/// Entries whose bytes may be in memory only, oldest first.
#[derive(Debug, Default)]
pub(crate) struct WriteBehind {
    entries: Entries,
    /// Entries that should have been written by now.
    overdue: Entries,
    /// Logs with a long range to write.
    ready: BTreeSet<GroupId>,
    /// Logs with overdue entries, which are written up to their end.
    due: BTreeSet<GroupId>,
    /// Replicas whose appends wait for the overdue entries.
    paused: BTreeSet<GroupId>,
    /// Whether a job is in flight.
    in_flight: bool,
    /// How many jobs were started.
    jobs: u64,
    busy: BusyPartitions,
    /// Bytes that were appended to logs since the shard was opened.
    pub(crate) appended_bytes: u64,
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
        self.appended_bytes += bytes as u64;
    }

    /// When [`Shard::shrink_write_behind`] has something to do.
    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.busy.idle_at()
    }

    /// The number of the job for which appends wait, if any do.
    pub(crate) fn awaited_job(&self) -> Option<u64> {
        (!self.paused.is_empty()).then_some(self.jobs)
    }
}

/// Byte ranges of several segments, for an I/O thread to write.
#[derive(Debug)]
pub struct RangeWriteJob<D: Disk> {
    pub(crate) ranges: Vec<(GroupId, RangeWrite<D>)>,
    /// Set if the job belongs to write caching.
    pub(crate) cache: Option<Box<CacheWrite<D>>>,
}

/// The results of a write-behind job.
#[derive(Debug)]
pub struct RangesWritten {
    groups: Vec<GroupId>,
    cache: Option<CacheWritten>,
}

impl<D: Disk> RangeWriteJob<D> {
    /// Whether the job belongs to write caching. Producers then wait for it, so it should not run
    /// behind other jobs, which may wait for the device.
    #[must_use]
    pub fn is_caching(&self) -> bool {
        self.cache.is_some()
    }

    /// Writes the ranges without syncing them.
    #[must_use]
    pub fn perform(self) -> RangesWritten {
        for (_, range) in &self.ranges {
            if self.cache.is_some() {
                let _known_to_its_log = range.complete();
            } else {
                range.write_back();
            }
        }
        RangesWritten {
            groups: self.ranges.iter().map(|&(group, _)| group).collect(),
            cache: self.cache.map(|write| write.perform()),
        }
    }
}

impl<D: Disk> Shard<D> {
    /// Call after `bytes` were appended to a log and recorded. The log may now be busy, and may have
    /// a range to write.
    pub(crate) fn on_log_grown(&mut self, group: GroupId, bytes: usize) {
        if let Some(replica) = self.replicas.get_mut(&group) {
            let bytes = bytes.saturating_mul(self.disk.thresholds().write_behind_divisor);
            let budget_of = |busy| self.buffer_limits.for_busy(busy);
            let share = &mut replica.round_share;
            (self.write_behind.busy).record(share, bytes, budget_of, self.latest.tick);
        }
        self.check_write_behind(group);
    }

    /// The bytes beyond the usual budget that a checkpoint may have to write to segments.
    #[must_use]
    pub fn extra_write_behind_bytes(&self) -> usize {
        let bytes = self.write_behind.entries.bytes;
        bytes.saturating_sub(WRITE_BEHIND_BYTES_MAX / self.disk.thresholds().write_behind_divisor)
    }

    /// Gives the memory of busy partitions back once the shard is idle. Appends that wait for a slow
    /// disk keep it busy: they would have to wait for those writes too.
    pub(crate) fn shrink_write_behind(&mut self, now: Tick) {
        if self.pending_bytes() > 0 || !self.write_behind.paused.is_empty() {
            self.write_behind.busy.stay_busy(now);
        } else if self.write_behind.busy.end_if_idle(now) {
            let _reported_by_the_next_append = self.write_oldest();
            self.write_behind.entries.queue.shrink_to_fit();
            self.submit_range_writes();
        }
    }

    /// Where a log's range writes end. Consecutive groups are far apart, and the seed keeps the
    /// replicas of a partition from writing together.
    fn write_phase(&self, group: GroupId) -> u64 {
        group.0.wrapping_mul(7).wrapping_add(self.config.seed)
    }

    /// Has the oldest entries written to their segments, if too many are in memory.
    pub(crate) fn write_oldest(&mut self) -> io::Result<()> {
        let budget = self
            .budget_for_replicas()
            .max(self.write_behind.busy.budget());
        let bytes_max = budget / self.disk.thresholds().write_behind_divisor;
        if self.write_behind.entries.bytes > bytes_max {
            // Writing more than the excess makes a job worth its handoff.
            let surplus = (bytes_max / 8).min(WRITE_BEHIND_LATE_BYTES_MAX / 4);
            while self.write_behind.entries.bytes > bytes_max - surplus
                && let Some(&oldest) = self.write_behind.entries.queue.front()
            {
                if self.is_unwritten(oldest) && self.write_soon(oldest.group)? {
                    self.write_behind.overdue.push(oldest);
                }
                self.write_behind.entries.pop();
            }
        }

        while let Some(&oldest) = self.write_behind.overdue.queue.front() {
            if self.is_unwritten(oldest) && (!self.is_late() || self.write_soon(oldest.group)?) {
                break;
            }
            self.write_behind.overdue.pop();
        }
        Ok(())
    }

    /// Leaves a log's buffer to the next job and returns true, or else writes it now.
    fn write_soon(&mut self, group: GroupId) -> io::Result<bool> {
        let log = &mut self.replicas.get_mut(&group).expect("it has entries").log;
        if !log.takes_range_writes() {
            return log.write_out().map(|()| false);
        }
        self.write_behind.due.insert(group);
        Ok(true)
    }

    fn is_late(&self) -> bool {
        let divisor = self.disk.thresholds().write_behind_divisor;
        self.write_behind.overdue.bytes > WRITE_BEHIND_LATE_BYTES_MAX / divisor
    }

    /// Whether the I/O thread is too far behind for further appends. After a failed write they go
    /// on, and are rejected.
    fn is_too_far_behind(&mut self) -> bool {
        self.is_late() && self.write_oldest().is_ok() && self.is_late()
    }

    /// Whether a replica must wait before it appends. A later flush then queues it again. Internal
    /// topics never wait, because the cluster needs them to react to a sick disk.
    pub(crate) fn pauses_for_segments(&mut self, group: GroupId) -> bool {
        let pauses = self.is_too_far_behind() && !self.replicas[&group].is_internal();
        self.write_behind.paused.extend(pauses.then_some(group));
        pauses
    }

    pub(crate) fn resume_paused(&mut self) {
        if self.write_behind.paused.is_empty() || self.is_too_far_behind() {
            return;
        }
        for group in std::mem::take(&mut self.write_behind.paused) {
            if let Some(replica) = self.replicas.get(&group) {
                self.caching.note_change(replica);
                self.queue(group);
            }
        }
    }

    fn is_unwritten(&self, entry: Entry) -> bool {
        let replica = self.replicas.get(&entry.group);
        let unwritten = replica.and_then(|replica| replica.log.unwritten_from());
        unwritten.is_some_and(|from| from < entry.end)
    }

    /// Marks the group's log as ready if it has a range to write.
    pub(crate) fn check_write_behind(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get(&group)
            && replica.log.wants_range_write(self.write_phase(group))
        {
            self.write_behind.ready.insert(group);
        }
    }

    /// Submits the ranges that are due or ready, unless a job is in flight.
    pub(crate) fn submit_range_writes(&mut self) {
        if self.write_behind.in_flight || self.failed.is_some() {
            return;
        }

        let mut ranges = Vec::new();
        while ranges.len() < RANGES_PER_JOB_MAX {
            let due = self.write_behind.due.pop_first();
            let Some(group) = due.or_else(|| self.write_behind.ready.pop_first()) else {
                break;
            };
            let phase = self.write_phase(group);
            let Some(replica) = self.replicas.get_mut(&group) else {
                continue;
            };
            let write = match due {
                Some(_) => replica.log.write_to_end(),
                None => replica.log.range_write(phase),
            };
            match write {
                Ok(range) => ranges.extend(range.map(|range| (group, range))),
                Err(error) => self.effects.push(Effect::Notice(format!(
                    "writing the segment of {} failed and will be retried: {error}",
                    replica.dir
                ))),
            }
        }

        // Paused replicas need a job even without ranges, because its end resumes them.
        if !ranges.is_empty() || !self.write_behind.paused.is_empty() {
            self.write_behind.in_flight = true;
            self.write_behind.jobs += 1;
            let cache = None;
            (self.effects).push(Effect::WriteStretches(RangeWriteJob { ranges, cache }));
        }
    }

    /// Handles a completed write-behind job.
    pub fn ranges_written(&mut self, done: RangesWritten, now: Now) {
        self.latest = now;
        for group in done.groups {
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.log.collect_writes();
                self.check_write_behind(group);
            }
        }
        if let Some(written) = done.cache {
            return self.cache_written(written);
        }
        self.write_behind.in_flight = false;
        self.resume_paused();
        self.submit_range_writes();
    }
}
