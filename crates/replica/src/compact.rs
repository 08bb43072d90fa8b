//! Log compaction: picks the partition that needs it most and drives its pass step by step. A
//! dedicated thread performs the steps.

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{
    Compaction, CompactionBounds, CompactionCounts, CompactionError, CompactionNeed, Removals,
    Rewritten,
};
use thalweg_model::{Now, Offset, Tick, Timestamp};

use crate::limits::{COMPACTION_CHECKPOINT_BYTES, COMPACTION_CHECKPOINT_MS, COMPACTION_RETRY_MS};
use crate::liveness::Links;
use crate::partition::Replica;
use crate::{Effect, Shard};

/// Compaction counters since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionTotals {
    /// Completed passes.
    pub passes: u64,
    /// Failed passes.
    pub failed: u64,
    /// Size of the rewritten segments before compaction.
    pub bytes_before: u64,
    /// Size of the segments that replaced them.
    pub bytes_after: u64,
    /// Bytes read to build the key map.
    pub bytes_looked_at: u64,
}

/// The compaction progress of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionStatus {
    /// When the last pass ended; none if there was none.
    pub last_pass: Option<Timestamp>,
    /// Below this offset, no record has an older one with the same key.
    pub compacted_to: Offset,
    /// Bytes that no pass has scanned.
    pub dirty_bytes: u64,
    /// Bytes that passes freed here since the process started.
    pub reclaimed_bytes: u64,
}

/// Differs after compaction or a snapshot may have removed records from within a partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogVersion {
    dir: String,
    swaps: u64,
}

#[derive(Debug, Default)]
pub(crate) struct CompactionState {
    /// The partition that is being compacted.
    in_flight: Option<GroupId>,
    /// Memory for the keys of a pass.
    key_bytes_max: usize,

    /// Bytes of files that the next checkpoint releases.
    replaced_bytes: u64,
    /// Until this time, only a large `replaced_bytes` triggers a checkpoint.
    checkpoint_from: Tick,
    totals: CompactionTotals,
}

/// One step of a pass, for a thread that may block.
#[derive(Debug)]
pub struct CompactJob<D: Disk> {
    group: GroupId,
    /// The partition's directory name. The replica may have another log by the time the step
    /// completes.
    dir: String,
    pass: Compaction<D>,
}

/// The result of a compaction step.
#[derive(Debug)]
pub struct Compacted<D: Disk> {
    job: CompactJob<D>,
    result: Result<Option<Rewritten>, CompactionError>,
}

impl<D: Disk> CompactJob<D> {
    /// Performs the step. `throttle` is called with the bytes read or written, and may block.
    #[must_use]
    pub fn perform(mut self, throttle: &mut dyn FnMut(u64)) -> Compacted<D> {
        let result = self.pass.step(throttle);
        Compacted { job: self, result }
    }
}

impl<D: Disk> Shard<D> {
    /// Starts a pass over the partition that needs it most, unless one is running. When it ends,
    /// the next one starts. Each pass uses up to `key_bytes_max` bytes for keys.
    ///
    /// # Panics
    /// Never: the partition was just found.
    pub fn compact(&mut self, now: Now, key_bytes_max: usize) {
        self.compaction.key_bytes_max = key_bytes_max;

        if self.compaction.in_flight.is_some() || self.failed.is_some() {
            return;
        }
        if self.compaction.replaced_bytes > 0 && now.tick >= self.compaction.checkpoint_from {
            self.release_replaced_files(now);
        }
        self.seal_overdue(now);
        let due = self.replicas.values().filter_map(|replica| {
            let need = replica.compaction_need(&self.links, now)?;
            let config = replica.spec.config.compaction?;
            let is_due = need.is_due(&config) && now.tick >= replica.compact_from;
            is_due.then_some((need.is_overdue, need.dirty_permille(), replica.id))
        });
        let Some((_, _, group)) = due.max() else {
            return;
        };
        let replica = self.replicas.get_mut(&group).expect("it was just found");
        let bounds = replica.compaction_bounds(&self.links);
        match replica.log.begin_compaction(bounds, now, key_bytes_max) {
            Ok(Some(pass)) => {
                let dir = replica.dir.clone();
                self.compaction.in_flight = Some(group);
                let job = CompactJob { group, dir, pass };
                self.effects.push(Effect::Compact(Box::new(job)));
            }
            Ok(None) => {}
            Err(error) => self.on_compaction_failed(group, &error.to_string(), now),
        }
    }

    /// Seals segments that are overdue for compaction, and starts the checkpoint that makes them
    /// eligible.
    fn seal_overdue(&mut self, now: Now) {
        let mut sealed = false;
        let mut failed = Vec::new();
        for replica in self.replicas.values_mut() {
            if now.tick < replica.compact_from {
                continue;
            }
            match replica.log.seal_overdue(now) {
                Ok(was_sealed) => sealed |= was_sealed,
                Err(error) => failed.push((replica.id, error.to_string())),
            }
        }
        for (group, cause) in failed {
            self.on_compaction_failed(group, &cause, now);
        }
        if sealed {
            self.start_checkpoint();
        }
    }

    /// Swaps the output of a completed step into the log, and starts the next step.
    pub fn compacted(&mut self, done: Compacted<D>, now: Now) {
        let Compacted { job, result } = done;
        let group = job.group;
        let replica = self.replicas.get_mut(&group);
        let Some(replica) = replica.filter(|replica| replica.dir == job.dir) else {
            self.end_pass(now); // The replica was removed or installed a snapshot.
            return;
        };
        let rewritten = match result {
            Ok(Some(rewritten)) => rewritten,
            Ok(None) => {
                replica.log.finish_compaction(&job.pass, now.wall);
                self.on_pass_complete(group, job.pass.counts(), now);
                return;
            }
            Err(_) if !replica.log.has_sources_of(&job.pass) => {
                self.end_pass(now); // Retention removed the segments first.
                return;
            }
            Err(error) => {
                if !self.rebuild_files_of(group) {
                    self.on_compaction_failed(group, &error.to_string(), now);
                }
                self.end_pass(now);
                return;
            }
        };
        let bytes = rewritten.bytes_replaced();
        match replica.swap_segments(rewritten) {
            Ok(true) => {
                self.compaction.replaced_bytes += bytes;

                if self.compaction.replaced_bytes >= COMPACTION_CHECKPOINT_BYTES {
                    self.release_replaced_files(now);
                }
                self.effects.push(Effect::Compact(Box::new(job)));
            }
            Ok(false) => self.end_pass(now),
            Err(error) => {
                self.on_compaction_failed(group, &error.to_string(), now);
                self.end_pass(now);
            }
        }
    }

    /// Checkpoints the compacted segments, after which the files that they replaced are deleted.
    fn release_replaced_files(&mut self, now: Now) {
        self.compaction.replaced_bytes = 0;
        self.compaction.checkpoint_from = now.tick.after_ms(COMPACTION_CHECKPOINT_MS);
        self.start_checkpoint();
    }

    fn on_pass_complete(&mut self, group: GroupId, counts: CompactionCounts, now: Now) {
        let totals = &mut self.compaction.totals;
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

    fn on_compaction_failed(&mut self, group: GroupId, cause: &str, now: Now) {
        self.compaction.totals.failed += 1;
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        replica.compact_from = now.tick.after_ms(COMPACTION_RETRY_MS);
        let warning = format!(
            "compaction of {} failed, so the partition grows: {cause}",
            replica.dir
        );
        self.effects.push(Effect::Warning(warning));
    }

    fn end_pass(&mut self, now: Now) {
        self.compaction.in_flight = None;
        self.compact(now, self.compaction.key_bytes_max);
    }

    /// Compaction counters since the process started.
    #[must_use]
    pub fn compaction_totals(&self) -> CompactionTotals {
        self.compaction.totals
    }

    /// The dirty bytes of all partitions that are eligible for compaction.
    #[must_use]
    pub fn compaction_due_bytes(&self, now: Now) -> u64 {
        let replicas = self.replicas.values();
        let needs = replicas.filter_map(|replica| replica.compaction_need(&self.links, now));
        needs.map(|need| need.dirty_bytes).sum()
    }

    /// A partition's compaction progress; `None` if it is not on this shard or not compacted.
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

    /// What compaction has removed from a partition's log; `None` if it is not on this shard.
    #[must_use]
    pub fn removals(&self, group: GroupId) -> Option<Removals> {
        Some(self.replicas.get(&group)?.log.removals())
    }

    /// For caches of a partition's records; `None` if it is not on this shard.
    #[must_use]
    pub fn log_version(&self, group: GroupId) -> Option<LogVersion> {
        let replica = self.replicas.get(&group)?;
        Some(LogVersion {
            dir: replica.dir.clone(),
            swaps: replica.swaps,
        })
    }

    /// The work that a pass would have now; `None` if the partition is not on this shard or not
    /// compacted.
    #[must_use]
    pub fn compaction_need(&self, group: GroupId, now: Now) -> Option<CompactionNeed> {
        self.replicas.get(&group)?.compaction_need(&self.links, now)
    }
}

impl<D: Disk> Replica<D> {
    fn compaction_bounds(&self, links: &Links) -> CompactionBounds {
        let committed = self.group.committed();
        // Keep the entries that a slightly lagging follower needs, or it would have to copy
        // segments.
        let held = self
            .group
            .min_active_match(|id| self.is_reachable(links, id))
            .unwrap_or(committed);
        CompactionBounds {
            last: committed.min(held),
            stable: self.below_hold(self.last_stable_offset()),
        }
    }

    fn compaction_need(&self, links: &Links, now: Now) -> Option<CompactionNeed> {
        self.log.compaction_need(self.compaction_bounds(links), now)
    }

    /// Swaps in a compacted segment. Returns false if the log no longer has all segments that it
    /// replaces.
    fn swap_segments(&mut self, rewritten: Rewritten) -> std::io::Result<bool> {
        let Some(end) = self.log.swap_segments(rewritten)? else {
            return Ok(false);
        };
        self.swaps += 1;
        // The tail would keep serving aborted records that the log no longer knows as aborted.
        self.tail.forget_before(end);
        // A follower that still needs one of the entries gets a snapshot instead.
        self.group.compacted(self.log.before_first_entry().index);
        Ok(true)
    }
}
