//! Compaction: which partition needs it most, and one step of its pass after the other. A thread of its own takes the steps.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{
    Compaction, CompactionBounds, CompactionCounts, CompactionError, CompactionNeed, Rewritten,
};
use thalweg_model::{Now, Offset, Tick, Timestamp};

use crate::limits::{COMPACTION_CHECKPOINT_BYTES, COMPACTION_CHECKPOINT_MS, COMPACTION_RETRY_MS};
use crate::partition::Replica;
use crate::{Effect, Shard};

/// What compaction did since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionTotals {
    /// Passes that came to their end.
    pub passes: u64,
    /// Passes that a failure ended.
    pub failed: u64,
    /// Bytes of segments that were written anew.
    pub bytes_before: u64,
    /// Bytes of those that took their places.
    pub bytes_after: u64,
    /// Bytes read to learn the keys.
    pub bytes_looked_at: u64,
}

/// What compaction did to a partition, and what is left for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionStatus {
    /// When the last pass ended; none if there was none.
    pub last_pass: Option<Timestamp>,
    /// No record below has an older one of the same key.
    pub compacted_to: Offset,
    /// Bytes that no pass looked at.
    pub dirty_bytes: u64,
    /// Bytes that passes freed here since the process started.
    pub reclaimed_bytes: u64,
}

/// What a shard knows of compaction.
#[derive(Debug, Default)]
pub(crate) struct Compacting {
    /// The partition that a pass is under way for.
    under_way: Option<GroupId>,
    /// Memory for the keys of a pass.
    key_bytes_max: usize,

    /// Bytes of files that the next checkpoint lets go.
    replaced_bytes: u64,
    /// No checkpoint is made for less than many of them before.
    checkpoint_from: Tick,
    totals: CompactionTotals,
}

/// A step of a pass for a thread that may take its time.
#[derive(Debug)]
pub struct CompactJob<D: Disk> {
    group: GroupId,
    /// Name of the partition's directory: the replica may have another log when the step comes back.
    dir: String,
    pass: Compaction<D>,
}

/// What became of it.
#[derive(Debug)]
pub struct Compacted<D: Disk> {
    job: CompactJob<D>,
    result: Result<Option<Rewritten>, CompactionError>,
}

impl<D: Disk> CompactJob<D> {
    /// Takes the step. `pace` hears of bytes that were read or written, and may wait.
    #[must_use]
    pub fn perform(mut self, pace: &mut dyn FnMut(u64)) -> Compacted<D> {
        let result = self.pass.step(pace);
        Compacted { job: self, result }
    }
}

impl<D: Disk> Shard<D> {
    /// Begins a pass over the partition that needs it most, if one does and no pass is under way; when it is over, the next one begins.
    /// Each remembers keys in `key_bytes_max` bytes.
    ///
    /// # Panics
    /// Never: the partition was just found.
    pub fn compact(&mut self, now: Now, key_bytes_max: usize) {
        self.compacting.key_bytes_max = key_bytes_max;

        if self.compacting.under_way.is_some() || self.failed.is_some() {
            return;
        }
        if self.compacting.replaced_bytes > 0 && now.tick >= self.compacting.checkpoint_from {
            self.let_files_go(now);
        }
        self.seal_overdue(now);
        let due = self.replicas.values().filter_map(|replica| {
            let need = replica.compaction_need(now)?;
            let config = replica.spec.config.compaction?;
            let is_due = need.is_due(&config) && now.tick >= replica.compact_from;
            is_due.then_some((need.is_overdue, need.dirty_permille(), replica.id))
        });
        let Some((_, _, group)) = due.max() else {
            return;
        };
        let replica = self.replicas.get_mut(&group).expect("it was just found");
        let bounds = replica.compaction_bounds();
        match replica.log.begin_compaction(bounds, now, key_bytes_max) {
            Ok(Some(pass)) => {
                let dir = replica.dir.clone();
                self.compacting.under_way = Some(group);
                let job = CompactJob { group, dir, pass };
                self.effects.push(Effect::Compact(Box::new(job)));
            }
            Ok(None) => {}
            Err(error) => self.not_compacted(group, &error.to_string(), now),
        }
    }

    /// Closes segments whose records have to be compacted by now; a checkpoint settles them for that.
    fn seal_overdue(&mut self, now: Now) {
        let mut sealed = false;
        let mut failed = Vec::new();
        for replica in self.replicas.values_mut() {
            if now.tick < replica.compact_from {
                continue;
            }
            match replica.log.seal_overdue(now) {
                Ok(one) => sealed |= one,
                Err(error) => failed.push((replica.id, error.to_string())),
            }
        }
        for (group, cause) in failed {
            self.not_compacted(group, &cause, now);
        }
        if sealed {
            self.start_checkpoint();
        }
    }

    /// A step came back: the log takes what it made, and the next one begins.
    pub fn compacted(&mut self, done: Compacted<D>, now: Now) {
        let Compacted { job, result } = done;
        let group = job.group;
        let replica = self.replicas.get_mut(&group);
        let Some(replica) = replica.filter(|replica| replica.dir == job.dir) else {
            self.end_pass(now); // It was removed, or begins anew.
            return;
        };
        let rewritten = match result {
            Ok(Some(rewritten)) => rewritten,
            Ok(None) => {
                replica.log.finish_compaction(&job.pass, now.wall);
                self.pass_is_over(group, job.pass.counts(), now);
                return;
            }
            Err(CompactionError::Gone) if !replica.log.has_all_of(&job.pass) => {
                self.end_pass(now); // Retention was faster.
                return;
            }
            Err(error) => {
                self.not_compacted(group, &error.to_string(), now);
                self.end_pass(now);
                return;
            }
        };
        let bytes = rewritten.bytes_replaced();
        match replica.exchange(rewritten) {
            Ok(true) => {
                self.compacting.replaced_bytes += bytes;

                if self.compacting.replaced_bytes >= COMPACTION_CHECKPOINT_BYTES {
                    self.let_files_go(now);
                }
                self.effects.push(Effect::Compact(Box::new(job)));
            }
            Ok(false) => self.end_pass(now),
            Err(error) => {
                self.not_compacted(group, &error.to_string(), now);
                self.end_pass(now);
            }
        }
    }

    /// Has the manifest told of compacted segments, after which the files go that they replaced.
    fn let_files_go(&mut self, now: Now) {
        self.compacting.replaced_bytes = 0;
        self.compacting.checkpoint_from = now.tick.after_ms(COMPACTION_CHECKPOINT_MS);
        self.start_checkpoint();
    }

    fn pass_is_over(&mut self, group: GroupId, counts: CompactionCounts, now: Now) {
        let totals = &mut self.compacting.totals;
        totals.passes += 1;
        totals.bytes_before += counts.bytes_before;
        totals.bytes_after += counts.bytes_after;
        totals.bytes_looked_at += counts.bytes_looked_at;
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        replica.reclaimed_bytes += counts.bytes_before.saturating_sub(counts.bytes_after);
        let dir = &replica.dir;
        let notice = format!(
            "{dir} was compacted from {} to {} bytes, by {} keys in {} new bytes",
            counts.bytes_before, counts.bytes_after, counts.keys, counts.bytes_looked_at
        );
        self.effects.push(Effect::Notice(notice));
        self.end_pass(now);
    }

    fn not_compacted(&mut self, group: GroupId, cause: &str, now: Now) {
        self.compacting.totals.failed += 1;
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        replica.compact_from = now.tick.after_ms(COMPACTION_RETRY_MS);
        let warning = format!(
            "compaction of {} failed, so the partition grows: {cause}",
            replica.dir
        );
        self.effects.push(Effect::Warning(warning));
    }

    fn end_pass(&mut self, now: Now) {
        self.compacting.under_way = None;
        self.compact(now, self.compacting.key_bytes_max);
    }

    /// What compaction did since the process started.
    #[must_use]
    pub fn compaction_totals(&self) -> CompactionTotals {
        self.compacting.totals
    }

    /// Bytes of all partitions that no pass looked at and one could.
    #[must_use]
    pub fn compaction_due_bytes(&self, now: Now) -> u64 {
        let replicas = self.replicas.values();
        let needs = replicas.filter_map(|replica| replica.compaction_need(now));
        needs.map(|need| need.dirty_bytes).sum()
    }

    /// What compaction did to a partition; none if it is not here or not compacted.
    #[must_use]
    pub fn compaction_status(&self, group: GroupId) -> Option<CompactionStatus> {
        let replica = self.replicas.get(&group)?;
        replica.spec.config.compaction?;
        let last = replica.log.last_pass();
        Some(CompactionStatus {
            last_pass: last.map(|pass| pass.at),
            compacted_to: replica.log.compacted_to(),
            dirty_bytes: replica.log.dirty_bytes(),
            reclaimed_bytes: replica.reclaimed_bytes,
        })
    }

    /// What a pass over a partition would have to do now; none if it is not here or not compacted.
    #[must_use]
    pub fn compaction_need(&self, group: GroupId, now: Now) -> Option<CompactionNeed> {
        self.replicas.get(&group)?.compaction_need(now)
    }
}

impl<D: Disk> Replica<D> {
    fn compaction_bounds(&self) -> CompactionBounds {
        let committed = self.group.committed();
        // Who is only a little behind gets entries, and would have to copy segments instead.
        let held = self.group.held_by_others().unwrap_or(committed);
        CompactionBounds {
            last: committed.min(held),
            stable: self.below_hold(self.last_stable_offset()),
        }
    }

    fn compaction_need(&self, now: Now) -> Option<CompactionNeed> {
        self.log.compaction_need(self.compaction_bounds(), now)
    }

    /// Takes a compacted segment; false if the log has not all any more that it replaces.
    fn exchange(&mut self, rewritten: Rewritten) -> std::io::Result<bool> {
        let Some(end) = self.log.exchange(rewritten)? else {
            return Ok(false);
        };
        // It would go on serving aborted records that the log knows nothing of any more.
        self.tail.forget_before(end);
        // A follower that still needs one of the entries gets the log's beginning instead.
        self.group.compacted(self.log.before_first_entry().index);
        Ok(true)
    }
}
