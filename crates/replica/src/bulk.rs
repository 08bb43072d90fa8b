//! Bulk records are written once: synced in their segment first, and then only referred to by the
//! journal (ADR 0056).
//!
//! ```text
//! enough waits -> into the log -> BulkJob: write, sync -> references in a block -> durable, as any other entry
//!                                        \-> not written -> the entries themselves in a block
//! ```
//! No block waits for a job, so other partitions commit meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use thalweg_consensus::{Entry, EntryKind};
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{BulkWrite, BulkWritten};
use thalweg_model::{LogIndex, Now};

use crate::bulk_threshold::BulkThreshold;
use crate::group_commit::BlockAttachments;
use crate::limits::{
    BULK_JOB_BYTES, BULK_JOBS_MAX, CACHED_RINGS_MAX, MISSED_BULK_WRITES_MAX, WRITE_BEHIND_BYTES_MAX,
};
use crate::partition::{Replica, Role, Unwritten};
use crate::{Effect, Shard};

/// A shard's bulk writes.
#[derive(Debug)]
pub(crate) struct BulkWrites<D: Disk> {
    /// The next job, and the bytes of the entries in it.
    next_writes: Vec<(GroupId, BulkWrite<D>)>,
    next_bytes: usize,
    /// The numbers of the jobs in flight, and their bytes.
    in_flight: BTreeMap<u64, usize>,
    next_job: u64,
    /// Replicas that wait for a job to end, in order.
    waiting: Vec<GroupId>,
    /// Bytes that the journal has referred to since the shard was opened.
    pub(crate) referenced_bytes: u64,
    /// The value of `referenced_bytes` when the last complete checkpoint began. Recovery would have
    /// to read the rest.
    pub(crate) checkpointed_bytes: u64,
    /// The replicas that have had bulk writes since the last checkpoint began.
    pub(crate) writers: BTreeSet<GroupId>,
    /// Bulk writes that a segment could not take, since the last checkpoint ended.
    missed: usize,
    /// The last checkpoint began for that reason.
    was_checkpoint_early: bool,
    pub(crate) threshold: BulkThreshold,
}

impl<D: Disk> Default for BulkWrites<D> {
    fn default() -> Self {
        Self {
            next_writes: Vec::new(),
            next_bytes: 0,
            in_flight: BTreeMap::new(),
            next_job: 0,
            waiting: Vec::new(),
            referenced_bytes: 0,
            checkpointed_bytes: 0,
            writers: BTreeSet::new(),
            missed: 0,
            was_checkpoint_early: false,
            threshold: BulkThreshold::default(),
        }
    }
}

impl<D: Disk> BulkWrites<D> {
    /// The number and the bytes of the oldest job in flight.
    pub(crate) fn oldest_job(&self) -> Option<(u64, usize)> {
        let (&number, &bytes) = self.in_flight.first_key_value()?;
        Some((number, bytes))
    }

    /// Whether another job may start. Two always may, although write caching can make them large.
    fn has_free_job(&self) -> bool {
        let (jobs, bytes) = (self.in_flight.len(), self.in_flight.values().sum::<usize>());
        jobs < 2 || jobs < BULK_JOBS_MAX && bytes + BULK_JOB_BYTES <= WRITE_BEHIND_BYTES_MAX
    }

    pub(crate) fn since_checkpoint(&self) -> u64 {
        self.referenced_bytes - self.checkpointed_bytes
    }

    /// Whether a checkpoint should begin early, to anchor logs. At most every other one does.
    pub(crate) fn wants_anchors(&self) -> bool {
        self.missed >= MISSED_BULK_WRITES_MAX && !self.was_checkpoint_early
    }

    pub(crate) fn on_checkpoint_start(&mut self) {
        self.was_checkpoint_early = self.wants_anchors();
        self.writers.clear();
    }

    /// A checkpoint that began at `referenced_bytes` has released the journal.
    pub(crate) fn on_checkpoint_end(&mut self, referenced_bytes: u64) {
        self.checkpointed_bytes = referenced_bytes;
        self.missed = 0;
    }
}

/// The state of a replica's bulk write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum BulkStep {
    #[default]
    None,
    /// The replica has enough bytes for a bulk write, but all jobs are busy.
    Waiting,
    /// The entries up to this one are being synced.
    InFlight(LogIndex),
}

/// Bulk writes of several partitions for an I/O thread.
#[derive(Debug)]
pub struct BulkJob<D: Disk> {
    number: u64,
    bytes: usize,
    writes: Vec<(GroupId, BulkWrite<D>)>,
}

/// The results of a bulk job.
#[derive(Debug)]
pub struct BulkDone {
    number: u64,
    groups: Vec<GroupId>,
    written: io::Result<Vec<BulkWritten>>,
}

impl<D: Disk> BulkJob<D> {
    /// Bytes of the entries that it makes durable.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Writes and syncs the segments.
    #[must_use]
    pub fn perform(self) -> BulkDone {
        let (groups, writes): (_, Vec<_>) = self.writes.into_iter().unzip();
        let written = BulkWrite::perform_all(&writes);
        BulkDone {
            number: self.number,
            groups,
            written,
        }
    }
}

/// Record bytes that a replica has queued for the journal, up to the first item that a bulk write
/// cannot pass.
#[derive(Debug, Default)]
struct Backlog {
    in_log: usize,
    /// Some of those are only in the file, so the journal would have to read them back.
    is_in_file: bool,
    /// Bytes from a leader or a producer that are not yet in the log. Counting stops at the
    /// threshold.
    pending: usize,
}

impl<D: Disk> Shard<D> {
    /// The bytes of one replica in a group commit that make a bulk write; `None` if there are none.
    pub(crate) fn bulk_bytes_min(&self) -> Option<usize> {
        let configured = self.config.journal.bulk_bytes_min?;
        Some(self.bulk.threshold.apply(configured))
    }

    pub(crate) fn review_bulk_threshold(&mut self, now: Now) {
        // The simulator's blocks are as much smaller as its write-behind is.
        let divisor = self.disk.thresholds().write_behind_divisor;
        let full_block_bytes = self.config.journal.block_bytes_target / divisor;
        let appended = self.write_behind.appended_bytes;
        (self.bulk.threshold).advance(appended, full_block_bytes, now.tick);
    }

    /// Begins a bulk write, if the replica has enough for one.
    pub(crate) fn plan_bulk(
        &mut self,
        group: GroupId,
        attachments: &mut BlockAttachments<D>,
        now: Now,
    ) {
        let options = self.config.journal;
        let (Some(bytes_min), Some(replica)) =
            (self.bulk_bytes_min(), self.replicas.get_mut(&group))
        else {
            return;
        };

        if !replica.may_write_bulk() {
            return;
        }
        let backlog = replica.backlog(bytes_min);
        // While checkpoints fail, the journal's size limits how much recovery has to read.
        let rings = if backlog.is_in_file {
            CACHED_RINGS_MAX
        } else {
            1
        };
        let is_enough = backlog.is_in_file || backlog.in_log + backlog.pending >= bytes_min.max(1);
        if !is_enough || self.bulk.since_checkpoint() >= options.ring_bytes_max * rings {
            return;
        }
        if !replica.log.takes_bulk() {
            self.bulk.missed = self.bulk.missed.saturating_add(1);
            return;
        }
        if !self.bulk.has_free_job() {
            replica.bulk = BulkStep::Waiting;
            self.bulk.waiting.push(group);
            return;
        }

        if backlog.in_log < bytes_min.max(1) {
            let room = (BULK_JOB_BYTES - self.bulk.next_bytes).max(bytes_min);
            self.append_backlog(group, room, attachments, now);
        }
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let bytes = replica.backlog(0).in_log;
        // The disk may have rejected the entries.
        if bytes > 0
            && let Some(write) = replica.log.bulk_write()
        {
            replica.bulk = BulkStep::InFlight(replica.log.last_entry().index);
            self.bulk.next_writes.push((group, write));
            self.bulk.next_bytes += bytes;
            if self.bulk.next_bytes >= BULK_JOB_BYTES {
                self.write_bulk();
            }
        }
    }

    /// Appends about `room` pending bytes to the log. An append that fails here fails again on the
    /// normal path, which reports it.
    pub(crate) fn append_backlog(
        &mut self,
        group: GroupId,
        room: usize,
        attachments: &mut BlockAttachments<D>,
        now: Now,
    ) {
        if self.pauses_for_space(group) || self.write_oldest().is_err() {
            return;
        }
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        if replica.append_ahead(room, attachments, now) && replica.has_pending() {
            self.propose(group, |bytes| bytes <= room, now);
            self.process_ready(group);
        }
    }

    /// Submits the collected writes as one job.
    pub(crate) fn write_bulk(&mut self) {
        if self.bulk.next_writes.is_empty() {
            return;
        }
        let number = self.bulk.next_job;
        self.bulk.next_job += 1;
        self.bulk.in_flight.insert(number, self.bulk.next_bytes);
        self.effects.push(Effect::WriteBulk(BulkJob {
            number,
            bytes: std::mem::take(&mut self.bulk.next_bytes),
            writes: std::mem::take(&mut self.bulk.next_writes),
        }));
    }

    /// Handles a completed bulk job; [`Self::group_commit`] then writes the references. A failed
    /// sync is fatal: see `Disk`.
    pub fn bulk_written(&mut self, done: BulkDone) {
        self.bulk.in_flight.remove(&done.number);
        let written = match done.written {
            Ok(written) => written,
            Err(error) => return self.fail(format!("a segment was not synced: {error}")),
        };

        // The waiting replicas get the next job.
        for group in std::mem::take(&mut self.bulk.waiting) {
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.bulk = BulkStep::None;
                self.queue(group);
            }
        }

        for (group, written) in done.groups.into_iter().zip(written) {
            let Some(replica) = self.replicas.get_mut(&group) else {
                continue;
            };
            let step = std::mem::take(&mut replica.bulk);
            if replica.log.bulk_written(written)
                && let BulkStep::InFlight(last) = step
            {
                replica.synced_to = last;
                self.bulk.writers.insert(group);
            }
            self.queue(group);
        }
    }
}

impl<D: Disk> Replica<D> {
    fn may_write_bulk(&self) -> bool {
        self.bulk == BulkStep::None && self.may_bypass_journal()
    }

    /// Internal topics keep their second copy: without one of their replicas a node may not start.
    pub(crate) fn may_bypass_journal(&self) -> bool {
        !self.rejects_appends && !self.is_internal()
    }

    /// Whether the records that wait for the journal are enough for a bulk write.
    pub(crate) fn has_bulk_backlog(&self, bytes_min: usize) -> bool {
        self.in_file_bytes >= bytes_min as u64 || {
            let backlog = self.backlog(bytes_min);
            backlog.in_log + backlog.pending >= bytes_min.max(1)
        }
    }

    /// Whether a bulk write has made an entry durable in its segment.
    pub(crate) fn is_synced(&self, entry: &Entry) -> bool {
        entry.kind == EntryKind::Data && entry.index <= self.synced_to
    }

    /// Whether `next` must wait for the bulk write to finish, so that the log is neither truncated
    /// nor replaced during one.
    pub(crate) fn waits_for_bulk(&self, next: &Unwritten) -> bool {
        self.bulk != BulkStep::None
            && match next {
                Unwritten::Created(_) | Unwritten::HardState(_) | Unwritten::Ready(..) => false,
                Unwritten::Entry(entry, _) => entry.index > self.synced_to,
                Unwritten::InFile(entry) => entry.index > self.synced_to,
                Unwritten::Replicated(_) | Unwritten::Truncate { .. } | Unwritten::Snapshot(_) => {
                    true
                }
            }
    }

    fn backlog(&self, enough: usize) -> Backlog {
        // A large entry is synced with its block.
        let counted = |bytes: usize| if self.large.is_large(bytes) { 0 } else { bytes };

        let mut backlog = Backlog::default();
        for unwritten in &self.unwritten {
            match unwritten {
                Unwritten::Entry(entry, Some(_)) if !self.is_synced(entry) => {
                    backlog.in_log += counted(entry.data.len());
                }
                Unwritten::InFile(entry) if entry.index > self.synced_to => {
                    backlog.in_log += entry.bytes as usize;
                    backlog.is_in_file = true;
                }
                Unwritten::Replicated(entry)
                    if self.can_append_ahead(entry) && backlog.pending < enough =>
                {
                    backlog.pending += entry.data.len();
                }
                Unwritten::Replicated(_) | Unwritten::Truncate { .. } | Unwritten::Snapshot(_) => {
                    return backlog;
                }
                Unwritten::Entry(..)
                | Unwritten::InFile(_)
                | Unwritten::Created(_)
                | Unwritten::HardState(_)
                | Unwritten::Ready(..) => {}
            }
        }

        if let Role::Leader(leader) = &self.role {
            for pending in leader.pending.iter().take(leader.batches_to_propose()) {
                if backlog.pending >= enough {
                    break;
                }
                backlog.pending += counted(pending.batch.bytes().len());
            }
        }

        backlog
    }

    /// Appends the leader's entries to the log before their turn in the journal. Returns whether
    /// all queued entries are now in the log.
    fn append_ahead(
        &mut self,
        room: usize,
        attachments: &mut BlockAttachments<D>,
        now: Now,
    ) -> bool {
        let mut bytes = 0;
        let count = self.unwritten.len();
        for at in count - self.beyond_log().count()..count {
            let entry = match &self.unwritten[at] {
                Unwritten::Replicated(entry) if self.can_append_ahead(entry) && bytes < room => {
                    entry.clone()
                }
                Unwritten::Replicated(_) | Unwritten::Truncate { .. } | Unwritten::Snapshot(_) => {
                    return false;
                }
                Unwritten::Entry(..)
                | Unwritten::InFile(_)
                | Unwritten::Created(_)
                | Unwritten::HardState(_)
                | Unwritten::Ready(..) => continue,
            };
            let Ok(base) = self.append_replicated(&entry, attachments, now) else {
                return false;
            };
            bytes += entry.data.len();
            self.unwritten[at] = Unwritten::Entry(entry, base);
        }

        true
    }

    fn can_append_ahead(&self, entry: &Entry) -> bool {
        entry.kind == EntryKind::Data && !self.large.is_large(entry.data.len())
    }
}
