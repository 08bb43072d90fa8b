//! The node's simulated I/O threads: a job runs when its disk delay has elapsed.

use std::path::PathBuf;
use std::time::Duration;

use thalweg_log::disk::{Disk, SimDisk};
use thalweg_log::journal::GrowJob;
use thalweg_log::partition::LogRemoval;
use thalweg_model::{Now, Tick};
use thalweg_replica::{
    BlockJob, BulkDone, BulkJob, CheckpointJob, Checkpointed, CompactJob, CopyJob, LowSpace,
    RangeWriteJob, RangesWritten, Shard,
};

use super::SimNode;

/// Memory for the keys of a compaction pass. It is so small that some passes do not cover the whole
/// log.
const KEY_BYTES_MAX: usize = 4 << 10;

/// What some nodes report as the time of each journal block, whatever the simulated delay was. Their
/// blocks then overlap, and under load their journal counts as saturated.
const SLOW_BLOCK_TIME: Duration = Duration::from_millis(50);

/// Work for an I/O thread.
#[derive(Debug)]
pub(super) enum Job {
    Block(BlockJob<SimDisk>),
    Bulk(BulkJob<SimDisk>),
    RangeWrite(RangeWriteJob<SimDisk>),
    Checkpoint(CheckpointJob<SimDisk>),
    Grow(GrowJob<SimDisk>),
    Copy(CopyJob<SimDisk>),
    Compact(Box<CompactJob<SimDisk>>),
    Remove(Vec<PathBuf>),
    RemoveLog(LogRemoval<SimDisk>),
    /// A result that is on its way to the shard, which goes on working meanwhile.
    Done(JobResult),
}

/// The result of a job that writes to files which the shard uses too.
#[derive(Debug)]
pub(super) enum JobResult {
    Bulk(BulkDone),
    Ranges {
        written: RangesWritten,
        is_caching: bool,
    },
    Checkpoint(Box<Checkpointed<SimDisk>>),
}

impl Job {
    /// Performs the job of a crashed process, and discards the result.
    pub(super) fn perform_detached(self) {
        match self {
            Self::Block(job) => drop(job.perform()),
            Self::Bulk(job) => drop(job.perform()),
            Self::RangeWrite(job) => drop(job.perform()),
            Self::Checkpoint(job) => drop(job.perform()),
            Self::Grow(job) => drop(job.perform()),
            Self::Copy(job) => drop(job.perform()),
            Self::Compact(job) => drop(job.perform(&mut |_| ())),
            Self::Remove(_) | Self::Done(_) => {}
            Self::RemoveLog(removal) => drop(removal.perform()),
        }
    }
}

impl JobResult {
    fn report(self, shard: &mut Shard<SimDisk>, now: Now) {
        match self {
            Self::Bulk(done) => shard.bulk_written(done),
            Self::Ranges { written, .. } => shard.ranges_written(written, now),
            Self::Checkpoint(done) => shard.checkpointed(*done),
        }
    }
}

impl SimNode {
    /// Performs a job and reports the result to the shard, at once or after a further delay.
    pub(crate) fn perform(&mut self, job: u64, at: Tick) {
        for earlier in self.removals_before(job) {
            self.perform(earlier, at);
        }
        let now = self.clock(at);
        let has_slow_syncs = self.has_slow_syncs();
        let Some(running) = &mut self.running else {
            return;
        };
        let is_late = job.is_multiple_of(3);
        let Some(job) = running.jobs.remove(&job) else {
            return;
        };

        let mut finish = |result| {
            if is_late {
                running.start(Job::Done(result));
            } else {
                result.report(&mut running.shard, now);
            }
        };
        match job {
            Job::Block(job) => {
                let written = job.perform();
                if has_slow_syncs {
                    let gauges = running.shard.gauges();
                    self.crowded_blocks += u64::from(gauges.blocks_in_flight > 2);
                    self.lowered_blocks += u64::from(gauges.is_bulk_threshold_lowered);
                    running.shard.block_took(written.0, SLOW_BLOCK_TIME);
                }
                running.shard.block_written(written);
            }
            Job::Bulk(job) => finish(JobResult::Bulk(job.perform())),
            Job::RangeWrite(job) => finish(JobResult::Ranges {
                is_caching: job.is_caching(),
                written: job.perform(),
            }),
            Job::Checkpoint(job) => finish(JobResult::Checkpoint(Box::new(job.perform()))),
            Job::Done(result) => result.report(&mut running.shard, now),
            Job::Grow(job) => running.shard.journal_grown(job.perform()),
            Job::Copy(job) => running.shard.copied(job.perform()),
            Job::Compact(job) => running.shard.compacted(job.perform(&mut |_| ()), now),
            Job::Remove(paths) => {
                for path in paths {
                    // The file may already be deleted.
                    let _gone = self.disk.remove_file(&path);
                }
            }
            Job::RemoveLog(removal) => running.shard.log_removed(removal.perform()),
        }
    }

    /// Every other start of a node has slow syncs, and neighbouring nodes take turns.
    fn has_slow_syncs(&self) -> bool {
        self.may_sync_slowly && (self.id.0 % 2 == 0) == self.incarnation.is_multiple_of(2)
    }

    /// The pending removals of files that precede a log's removal, with which they share a thread.
    fn removals_before(&self, job: u64) -> Vec<u64> {
        let jobs = self.running.as_ref().map(|running| &running.jobs);
        let jobs = jobs.filter(|jobs| matches!(jobs.get(&job), Some(Job::RemoveLog(_))));
        let earlier = jobs.into_iter().flat_map(|jobs| jobs.range(..job));
        let removals = earlier.filter(|(_, job)| matches!(job, Job::Remove(_)));
        removals.map(|(&id, _)| id).collect()
    }

    /// The oldest pending job that writes a journal block, or the oldest that does not.
    pub(crate) fn next_job(&self, is_block: bool) -> Option<u64> {
        let mut jobs = self.running.as_ref()?.jobs.iter();
        jobs.find_map(|(&id, job)| (matches!(job, Job::Block(_)) == is_block).then_some(id))
    }

    /// Whether a job only fills the page cache for write caching, and so does not wait for the disk.
    pub(crate) fn is_caching_job(&self, job: u64) -> bool {
        let job = (self.running.as_ref()).and_then(|running| running.jobs.get(&job));
        match job {
            Some(Job::RangeWrite(job)) => job.is_caching(),
            Some(Job::Done(JobResult::Ranges { is_caching, .. })) => *is_caching,
            _ => false,
        }
    }

    /// Bytes synced in segments instead of the journal, over all of the node's incarnations.
    pub(crate) fn bulk_bytes(&self) -> u64 {
        let running = self.running.as_ref();
        self.bulk_bytes_before + running.map_or(0, |process| process.shard.gauges().bulk_bytes)
    }

    /// Starts a checkpoint, as the journal or retention would.
    pub(crate) fn checkpoint(&mut self, erases: bool) {
        if let Some(running) = &mut self.running {
            if erases {
                running.shard.schedule_erasure();
            }
            running.shard.start_checkpoint();
        }
    }

    /// Reports the free space level to the shard, as the broker does after measuring it.
    pub(crate) fn set_low_space(&mut self, low_space: LowSpace, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.shard.set_low_space(low_space, now);
        }
    }

    /// Ends a simulated shortage of disk space.
    pub(crate) fn free_disk_space(&mut self, at: Tick) {
        self.disk.set_free_bytes(None);
        self.set_low_space(LowSpace::Nowhere, at);
    }

    /// Runs the node's timers.
    pub(crate) fn tick(&mut self, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.shard.tick(now);
            running.shard.write_successor_block();
        }
        self.tick_coordinators(now);
        self.tick_metadata(now);
        let flips = self.open_flips();
        self.tick_member(now);
        self.inherit_flips(flips);
    }

    /// Applies retention and starts compaction.
    pub(crate) fn apply_retention(&mut self, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            super::retain_all(&mut running.shard, now);
            running.shard.compact(now, KEY_BYTES_MAX);
        }
    }
}
