//! Checkpoints: sync the segments and update the manifest, so that journal space can be reused.
//!
//! A checkpoint covers all changed partitions in several parts, because every file being synced
//! holds a descriptor. The journal is released when the last part is in the manifest.
//!
//! Bulk writes also cause checkpoints, because a start would have to read them. On a shard with many
//! partitions, such a checkpoint covers only their logs, and the journal keeps the others' records.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;

use thalweg_log::GroupId;
use thalweg_log::disk::{Disk, is_shortage};
use thalweg_log::journal::{BlockSequence, GrowResult};
use thalweg_log::manifest::{GroupManifest, ManifestChange, ManifestWrite, ManifestWritten};
use thalweg_log::partition::{LogState, RangeWrite, Removed};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LogIndex, Now, Offset, ReplicaId, Tick, Timestamp};

use crate::group_commit::journal_hard_state;
use crate::limits::{
    CHECKPOINT_DIRECTORIES_MAX, CHECKPOINT_GROUPS_MAX, CHECKPOINT_PRODUCERS_MAX,
    CHECKPOINT_RETRY_MS, PARTIAL_CHECKPOINTS_MAX,
};
use crate::partition::Replica;
use crate::{Effect, LowSpace, Shard};

/// The checkpoint in progress, and what earlier ones left to do.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    progress: Option<CheckpointProgress>,
    /// The last checkpoint had to leave removed logs to a later one.
    has_deferred_removals: bool,
    /// A checkpoint failed, and none has completed since.
    has_failed: bool,
    /// After a failed checkpoint, none starts automatically before this time.
    retry_from: Tick,
    /// How many checkpoints of all partitions have reached the manifest.
    completed: u64,
    /// The checkpoints of bulk writes alone since the last one of all partitions began.
    partial: u32,
}

/// What a checkpoint captures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// It only makes the state found at recovery durable, and stores the write cache's mark.
    NoPartition,
    /// The partitions with bulk writes. It releases no journal block.
    BulkWriters,
    All,
}

impl Checkpoints {
    /// Delays the next attempt. Returns whether this is the first failure since a success.
    fn record_failure(&mut self, now: Tick) -> bool {
        self.retry_from = now.after_ms(CHECKPOINT_RETRY_MS);
        !std::mem::replace(&mut self.has_failed, true)
    }
}

/// A checkpoint in progress.
#[derive(Debug)]
struct CheckpointProgress {
    /// The journal is released up to this block at the end.
    up_to: BlockSequence,
    /// Partitions still to be checkpointed.
    remaining: VecDeque<GroupId>,
    /// How many removed logs the last part drops from the manifest.
    removed: usize,
    /// A partition could not be checkpointed, so nothing is released.
    is_aborted: bool,
    scope: Scope,
    /// Replicas that accept bulk writes once the journal is released.
    anchoring: Vec<GroupId>,
    /// Bytes of bulk writes that the journal had referenced when the checkpoint started.
    referenced_bytes: u64,
    /// The further producer states of busy logs that the manifest takes.
    producers_room: usize,
}

/// Partitions that are checkpointed together.
#[derive(Debug)]
struct Part<D: Disk> {
    /// The writes that precede the syncs, each with its log's directory name.
    writes: Vec<(String, RangeWrite<D>)>,
    files: Vec<D::File>,
    dirs: Vec<PathBuf>,
    changes: Vec<ManifestChange>,
    logs: Vec<CapturedLog>,
}

/// The state of a log as one part of a checkpoint captured it.
#[derive(Debug)]
struct CapturedLog {
    group: GroupId,
    /// The log's directory name. The replica may have another log by the time the part completes.
    dir: String,
    state: LogState,
    /// The id under which the log was captured.
    owner: ReplicaId,
}

impl<D: Disk> Default for Part<D> {
    fn default() -> Self {
        Self {
            writes: Vec::new(),
            files: Vec::new(),
            dirs: Vec::new(),
            changes: Vec::new(),
            logs: Vec::new(),
        }
    }
}

/// One part of a checkpoint, for a background thread to perform.
#[derive(Debug)]
pub struct CheckpointJob<D: Disk> {
    disk: D,
    writes: Vec<(String, RangeWrite<D>)>,
    files: Vec<D::File>,
    dirs: Vec<PathBuf>,
    write: ManifestWrite<D>,
    logs: Vec<CapturedLog>,
}

/// The result of one part of a checkpoint.
#[derive(Debug)]
pub struct Checkpointed<D: Disk> {
    result: io::Result<ManifestWritten<D>>,
    logs: Vec<CapturedLog>,
}

impl<D: Disk> CheckpointJob<D> {
    /// Writes the ends of the logs, syncs the files, then the directories, then writes the manifest.
    #[must_use]
    pub fn perform(self) -> Checkpointed<D> {
        let Self {
            disk,
            writes,
            mut files,
            mut dirs,
            write,
            logs,
        } = self;
        if defect::is_on(Defect::SegmentsNotSynced) {
            files.clear();
        }
        if defect::is_on(Defect::NamesNotSynced) {
            dirs.clear();
        }
        // New partitions are in the same directory.
        dirs.sort_unstable();
        dirs.dedup();

        let mut failure = None;
        for (dir, range) in writes {
            if let Err(error) = range.complete() {
                let cause = format!("partition {dir} cannot be checkpointed: {error}");
                failure = Some(io::Error::new(error.kind(), cause));
            }
        }
        // The other logs count their files as synced, so those are synced even after a failure.
        let synced = disk.sync_all(&files, &dirs);
        Checkpointed {
            result: synced.map(|()| match failure {
                Some(cause) => write.abandon(cause),
                None => write.perform(),
            }),
            logs,
        }
    }
}

impl<D: Disk> Shard<D> {
    /// Starts a checkpoint or grows the journal, if that is needed and not already in progress.
    pub(crate) fn housekeep(&mut self) {
        if self.failed.is_some() {
            return;
        }

        self.erase_released();
        let may_checkpoint = self.latest.tick >= self.checkpoints.retry_from;
        if may_checkpoint && self.journal.wants_settling() {
            self.settle();
        }
        if may_checkpoint && self.caching.wants_mark() && !self.is_checkpointing() {
            if self.checkpoints.has_failed {
                self.start_checkpoint();
            } else {
                self.checkpoint_no_partition();
            }
        }
        self.scale_journal();
        if may_checkpoint && !self.is_checkpointing() {
            let needs_all = self.journal.wants_checkpoint()
                || self.checkpoints.has_deferred_removals && !self.is_writing_removed()
                || self.bulk.wants_anchors();
            let is_bulk_due = self.bulk.since_checkpoint() > self.config.journal.checkpoint_bytes;
            let may_skip_small = self.has_many_partitions()
                && !self.checkpoints.has_failed
                && self.checkpoints.partial < PARTIAL_CHECKPOINTS_MAX;
            if needs_all || is_bulk_due && !may_skip_small {
                self.start_checkpoint();
            } else if is_bulk_due {
                self.checkpoint_bulk_writers();
            }
        }

        // On a nearly full disk, checkpoints make room in the journal as long as they can.
        let may_grow =
            self.health.low_space != LowSpace::Everywhere || self.health.is_journal_blocked;
        if may_grow && let Some(job) = self.journal.wants_growth() {
            self.effects.push(Effect::Grow(job));
        }
    }

    /// Erases the journal's copies of all records so far, after the next two checkpoints.
    pub fn schedule_erasure(&mut self) {
        self.journal.schedule_erasure();
    }

    fn erase_released(&mut self) {
        // The checkpoint that recovery found may not be durable. A job that queued behind a
        // running checkpoint would keep its chunk from the writer for too long.
        if self.checkpoints.completed > 0
            && !self.is_checkpointing()
            && let Some(job) = self.journal.wants_erasure()
        {
            self.effects.push(Effect::Grow(job));
        }
        if self.journal.wants_roll() {
            self.write_empty_block();
        }
    }

    /// Makes the state found at recovery durable in the background, so that startup need not wait
    /// for it. Until then, the journal uses only space that is known to be free.
    pub fn settle(&mut self) {
        if self.is_checkpointing() || self.failed.is_some() || !self.journal.is_unsettled() {
            return;
        }
        self.checkpoint_no_partition();
    }

    fn checkpoint_no_partition(&mut self) {
        self.checkpoints.progress = Some(CheckpointProgress {
            up_to: self.journal.released(),
            remaining: VecDeque::new(),
            removed: 0,
            is_aborted: false,
            scope: Scope::NoPartition,
            anchoring: Vec::new(),
            referenced_bytes: self.bulk.checkpointed_bytes,
            producers_room: 0,
        });
        self.checkpoint_part();
    }

    fn checkpoint_bulk_writers(&mut self) {
        self.checkpoints.partial += 1;
        self.checkpoints.progress = Some(CheckpointProgress {
            up_to: self.journal.released(),
            remaining: std::mem::take(&mut self.bulk.writers).into_iter().collect(),
            removed: 0,
            is_aborted: false,
            scope: Scope::BulkWriters,
            anchoring: Vec::new(),
            referenced_bytes: self.bulk.referenced_bytes,
            producers_room: self.producers_room(),
        });
        self.checkpoint_part();
    }

    fn producers_room(&self) -> usize {
        let used = self.replicas.values().map(|it| it.log.busy_producers());
        (self.disk.thresholds().busy_producers_max).saturating_sub(used.sum())
    }

    /// Begins a checkpoint, unless one has just failed.
    pub(crate) fn request_checkpoint(&mut self) {
        if self.latest.tick >= self.checkpoints.retry_from {
            self.start_checkpoint();
        }
    }

    /// Begins a checkpoint of everything that changed since the last one.
    pub fn start_checkpoint(&mut self) {
        if self.is_checkpointing() || self.failed.is_some() {
            return;
        }

        self.checkpoints.partial = 0;
        self.bulk.on_checkpoint_start();
        self.keep_truncations_in_journal();
        let changed = self
            .replicas
            .values()
            .filter(|replica| replica.is_changed());
        let remaining = changed.map(|replica| replica.id).collect();
        let replicas = self.replicas.values_mut();
        let anchoring =
            replicas.filter_map(|replica| replica.log.prepare_anchor().then_some(replica.id));
        let anchoring = anchoring.collect();
        let up_to = self.journal.durable();

        // A block in flight may still sync a removed replica's directory, and its replay may need
        // the files.
        let must_wait = self.is_writing_removed() && !defect::is_on(Defect::RemovedBeforeItsBlocks);
        let removed = if must_wait {
            0
        } else {
            self.directories.removals_per_checkpoint()
        };
        self.checkpoints.has_deferred_removals =
            must_wait || removed < self.directories.pending_removals().len();
        if defect::is_on(Defect::JournalFreedEarly) {
            self.journal.release(up_to);
        }

        self.checkpoints.progress = Some(CheckpointProgress {
            up_to,
            remaining,
            removed,
            is_aborted: self.damaged.values().any(|replica| replica.holds_journal),
            scope: Scope::All,
            anchoring,
            referenced_bytes: self.bulk.referenced_bytes,
            producers_room: self.producers_room(),
        });
        self.checkpoint_part();
    }

    /// Journals pending truncations again. A checkpoint releases their journal records and may
    /// capture the log untruncated. After the truncation the files would lack data that the
    /// manifest lists, so it waits for a new record.
    fn keep_truncations_in_journal(&mut self) {
        if defect::is_on(Defect::TruncationReleasedEarly) {
            return;
        }
        let replicas = self.replicas.values_mut();
        let truncating =
            replicas.filter_map(|replica| replica.replan_truncation().then_some(replica.id));
        for group in truncating.collect::<Vec<_>>() {
            self.queue(group);
        }
    }

    /// Whether a removed replica would be back after a crash.
    #[must_use]
    pub fn has_pending_removals(&self) -> bool {
        !self.directories.pending_removals().is_empty()
    }

    /// Whether a checkpoint is in progress.
    #[must_use]
    pub fn is_checkpointing(&self) -> bool {
        self.checkpoints.progress.is_some()
    }

    /// How many checkpoints have succeeded since the shard was opened.
    #[must_use]
    pub fn completed_checkpoints(&self) -> u64 {
        self.checkpoints.completed
    }

    fn checkpoint_part(&mut self) {
        let Some(mut progress) = self.checkpoints.progress.take() else {
            return;
        };

        let Part {
            writes,
            files,
            mut dirs,
            mut changes,
            logs,
        } = self.next_part(&mut progress);
        if progress.is_aborted && changes.is_empty() {
            return;
        }

        if progress.remaining.is_empty() && !progress.is_aborted {
            let removed = self.directories.pending_removals()[..progress.removed].iter();
            changes
                .extend(removed.filter_map(|removed| removed.group.map(ManifestChange::Removed)));
            changes.push(ManifestChange::Checkpoint(progress.up_to));
        }
        if self.journal.is_unsettled() {
            dirs.push(self.journal.dir().to_path_buf());
        }

        let is_marked = self.needs_cache_mark();
        let write = self.manifest.prepare(&changes, is_marked);
        let disk = self.disk.clone();
        self.checkpoints.progress = Some(progress);
        self.effects.push(Effect::Checkpoint(CheckpointJob {
            disk,
            writes,
            files,
            dirs,
            write,
            logs,
        }));
    }

    /// Captures the next partitions. A failure aborts the checkpoint, but the partitions captured
    /// before it are still written, because their logs already count as checkpointed.
    fn next_part(&mut self, progress: &mut CheckpointProgress) -> Part<D> {
        let (mut part, mut producers) = (Part::default(), 0);
        for _ in 0..CHECKPOINT_GROUPS_MAX {
            let Some(group) = progress.remaining.pop_front() else {
                break;
            };
            let Some(replica) = self.replicas.get_mut(&group) else {
                continue;
            };
            let (checkpoint, write) = match replica
                .log
                .checkpoint_with_write(&mut progress.producers_room)
            {
                Ok(prepared) => prepared,
                Err(error) => {
                    // The journal keeps its blocks, and the next checkpoint retries.
                    let warning =
                        format!("partition {} cannot be checkpointed: {error}", replica.dir);
                    if self.note_failed_checkpoint() {
                        self.effects.push(Effect::Warning(warning));
                    }
                    progress.is_aborted = true;
                    progress.remaining.clear();
                    break;
                }
            };
            replica.saved_hard_state = Some(replica.group.hard_state());
            (part.writes).extend(write.map(|write| (replica.dir.clone(), write)));
            part.files.extend(checkpoint.files);
            part.dirs.extend(checkpoint.dirs);
            let manifest = replica.manifest(checkpoint.state.clone());
            part.changes
                .push(ManifestChange::Group(group, Box::new(manifest)));
            part.logs.push(CapturedLog {
                group,
                dir: replica.dir.clone(),
                state: checkpoint.state,
                owner: replica.spec.replica,
            });
            producers += replica.log.producers().len();
            if part.files.len() >= self.disk.thresholds().checkpoint_files_max()
                || part.dirs.len() >= CHECKPOINT_DIRECTORIES_MAX
                || producers >= CHECKPOINT_PRODUCERS_MAX
            {
                break;
            }
        }

        part
    }

    /// Handles a completed part of a checkpoint.
    pub fn checkpointed(&mut self, done: Checkpointed<D>) {
        let Checkpointed { result, logs } = done;
        for log in &logs {
            if let Some(replica) = self.replicas.get_mut(&log.group) {
                replica.log.collect_writes();
            }
        }
        let written = match result {
            Ok(written) => written,
            Err(error) => {
                self.fail(format!("a segment was not synced: {error}"));
                return;
            }
        };

        if let Err(error) = self.manifest.committed(written) {
            self.checkpoints.progress = None;
            self.mark_not_checkpointed(&logs);
            if self.manifest.has_failed() {
                self.fail(format!("the manifest was not written: {error}"));
            } else if self.note_failed_checkpoint() {
                let warning = format!("writing the manifest failed and will be retried: {error}");
                self.effects.push(Effect::Warning(warning));
            }
            return;
        }
        self.on_manifest_committed();
        let mut paths = Vec::new();
        for CapturedLog {
            group,
            dir,
            state,
            owner,
        } in logs
        {
            if let Some(replica) = self.replicas.get_mut(&group)
                && replica.dir == dir
            {
                paths.extend(replica.log.checkpointed(&state));
                replica.has_obsolete_files = false;
                replica.inheritance.is_unsaved &= owner != replica.spec.replica;
            }
        }
        if !paths.is_empty() {
            self.effects.push(Effect::Remove(paths));
        }

        let is_last = self
            .checkpoints
            .progress
            .as_ref()
            .is_some_and(|progress| progress.remaining.is_empty());
        if is_last {
            self.finish_checkpoint();
        } else {
            self.checkpoint_part();
        }
    }

    /// Returns whether this is the first failure since a success.
    fn note_failed_checkpoint(&mut self) -> bool {
        self.health.has_failed_write = true;
        self.checkpoints.record_failure(self.latest.tick)
    }

    /// Whether a little space is needed to free more: for a checkpoint that releases files or
    /// journal blocks, for retention, or for an internal log that may have a deletion to record.
    #[must_use]
    pub fn needs_space(&self) -> bool {
        let needs_space = |replica: &Replica<D>| {
            let is_internal = replica.is_internal();
            replica.has_obsolete_files
                || replica.has_failed_retention
                || is_internal && replica.rejects_appends
        };
        self.has_pending_removals()
            || self.health.is_journal_blocked
            || self.replicas.values().any(needs_space)
    }

    /// The directories of removed replicas that wait for a checkpoint to be deleted.
    pub fn removed_directories(&self) -> impl Iterator<Item = &std::path::Path> {
        let removed = self
            .directories
            .pending_removals()
            .iter()
            .filter(|removed| removed.group.is_some());
        removed.filter_map(|removed| Some(removed.removal.as_ref()?.dir()))
    }

    /// The manifest lacks these states, so the next checkpoint must include the partitions again.
    fn mark_not_checkpointed(&mut self, logs: &[CapturedLog]) {
        if defect::is_on(Defect::FailedCheckpointCounts) {
            return;
        }
        for CapturedLog { group, .. } in logs {
            if let Some(replica) = self.replicas.get_mut(group) {
                replica.saved_hard_state = None;
            }
        }
    }

    fn finish_checkpoint(&mut self) {
        let Some(progress) = self.checkpoints.progress.take() else {
            return;
        };

        self.journal.settled();
        if progress.is_aborted {
            return;
        }
        if std::mem::take(&mut self.checkpoints.has_failed) {
            let notice = "all partitions are checkpointed again".to_owned();
            self.effects.push(Effect::Notice(notice));
        }

        assert!(
            progress.remaining.is_empty() && !self.manifest.is_writing(),
            "journal blocks and files are freed only after the manifest has every part"
        );
        self.checkpoints.completed += u64::from(progress.scope == Scope::All);
        self.journal.release(progress.up_to);
        match progress.scope {
            Scope::NoPartition => {}
            Scope::BulkWriters => self.bulk.checkpointed_bytes = progress.referenced_bytes,
            Scope::All => self.bulk.on_checkpoint_end(progress.referenced_bytes),
        }
        for group in &progress.anchoring {
            if let Some(replica) = self.replicas.get_mut(group) {
                replica.log.anchor();
            }
        }

        let removals = self.directories.finish_removals(progress.removed);
        self.effects
            .extend(removals.into_iter().map(Effect::RemoveLog));
    }

    /// Handles the result of deleting a removed partition's files.
    pub fn log_removed(&mut self, (dir, result): (PathBuf, io::Result<()>)) {
        if let Err(error) = result {
            let notice = format!("{} was not removed: {error}", dir.display());
            self.effects.push(Effect::Notice(notice));
            return; // Keep the name reserved, so that no partition adopts the leftovers.
        }
        self.directories.on_deleted(&dir, &self.config.dir);
    }

    /// Handles the result of allocating or erasing a journal chunk.
    pub fn journal_grown(&mut self, growth: GrowResult<D>) {
        let task = growth.task();
        if let Err(error) = self.journal.grown(growth) {
            if is_shortage(&error) {
                self.effects.push(Effect::Warning(format!(
                    "the journal cannot {task}: {error}"
                )));
            } else {
                self.fail(format!("the journal could not {task}: {error}"));
            }
        }
    }

    /// Whether the disk is full, so that appends may take indefinitely long to become durable on
    /// this node.
    #[must_use]
    pub fn lacks_room(&self) -> bool {
        self.journal.lacks_room()
    }

    /// Applies the retention of those of these replicas that still exist. The files are deleted
    /// after the next checkpoint.
    ///
    /// A follower deletes by time only what its leader has deleted, unless it is short of space:
    /// it may then be unable to store the leader's entry that says so.
    pub fn retain(&mut self, groups: &[GroupId], now: Now) {
        let mut advanced = Vec::new();
        for group in groups {
            let Some(replica) = self.replicas.get_mut(group).filter(|it| it.is_configured) else {
                continue;
            };
            let expires = replica.serving().is_some()
                || replica.spec.config.tiering.is_some()
                || replica.waits_for_room()
                || self.health.is_journal_blocked
                || self.health.low_space.affects(replica.id);
            let wall = if expires { now.wall } else { Timestamp(0) };
            let retained = replica.retain(Now { wall, ..now });
            if replica.spec.config.retention_ms.is_some() && replica.has_unreplicated_start() {
                advanced.push(replica.id);
            }
            let has_failed_before =
                std::mem::replace(&mut replica.has_failed_retention, retained.is_err());
            match retained {
                Ok(removed) if removed.segments > 0 => {
                    self.effects.push(Effect::Notice(format!(
                        "retention removed {} segments, {} bytes, of {}",
                        removed.segments, removed.bytes, replica.dir
                    )));
                }
                Ok(_) => {}
                Err(_) if has_failed_before => {}
                Err(error) => {
                    let notice = format!("retention of {} failed: {error}", replica.dir);
                    self.effects.push(Effect::Notice(notice));
                }
            }
            let expiration = replica.spec.config.producer_expiration_ms;
            if expiration < u64::MAX {
                replica.log.producers_mut().expire(now.tick, expiration);
            }
        }
        for group in advanced {
            self.wake_group(group);
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Removes the segments that are past retention.
    pub(crate) fn retain(&mut self, now: Now) -> io::Result<Removed> {
        let (up_to, committed) = self.removable();
        let limit = (self.below_hold(up_to), committed);
        let mut removed = self.log.retention(now, limit)?;
        if removed.segments == 0 && self.serving().is_some() {
            removed = self.log.expire_before_upload(now.wall, limit)?;
        }
        self.has_obsolete_files |= removed.segments > 0;
        self.log.seal_to_tier(now, self.high_watermark)?;
        self.entries_removed();
        Ok(removed)
    }

    /// Removes only the segments below the log start offset.
    pub(crate) fn remove_below_start(&mut self) -> io::Result<()> {
        let bytes = self.log.size_bytes();
        self.log.remove_below_start(self.removable())?;
        self.has_obsolete_files |= self.log.size_bytes() < bytes;
        self.entries_removed();
        Ok(())
    }

    /// The offset and index up to which segments may be removed.
    fn removable(&self) -> (Offset, LogIndex) {
        (self.high_watermark, self.group.committed())
    }

    /// Notifies Raft, so that a follower that still needs the removed entries gets a snapshot.
    fn entries_removed(&mut self) {
        self.group.compacted(self.log.before_first_entry().index);
    }

    fn is_changed(&self) -> bool {
        self.log.is_changed()
            || self.log.busy_producers() > 0
            || self.saved_hard_state != Some(self.group.hard_state())
    }

    fn manifest(&self, log: LogState) -> GroupManifest {
        GroupManifest {
            topic: self.spec.topic,
            topic_name: self.spec.topic_name.clone(),
            partition: self.spec.partition,
            directory: self.dir.clone(),
            replica: self.spec.replica,
            hard_state: journal_hard_state(&self.group.hard_state()),
            membership: self
                .spec
                .to_bytes(&self.dir, self.group.stored_membership()),
            log,
        }
    }
}
