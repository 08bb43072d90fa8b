//! Bulk records are written once: synced in their segment first, and then only referred to by the
//! journal (ADR 0056).
//!
//! ```text
//! enough waits -> into the log -> BulkJob: write, sync -> references in a block -> durable, as any other entry
//!                                        \-> not written -> the entries themselves in a block
//! ```
//! No block waits for a job, so other partitions commit meanwhile.

use std::collections::BTreeSet;
use std::io;

use thalweg_consensus::{Entry, EntryKind};
use thalweg_log::GroupId;
use thalweg_log::aligned::AlignedBuf;
use thalweg_log::disk::Disk;
use thalweg_log::partition::{BulkWrite, BulkWritten};
use thalweg_model::{LogIndex, Now};

use crate::group_commit::BlockAttachments;
use crate::limits::{BULK_BUFFER_BYTES, BULK_JOB_BYTES, BULK_JOBS_MAX, MISSED_BULK_WRITES_MAX};
use crate::partition::{Replica, Role, Unwritten};
use crate::{Effect, Shard};

/// A shard's bulk writes.
#[derive(Debug)]
pub(crate) struct BulkWrites<D: Disk> {
    /// The next job, and the bytes of the entries in it.
    next_writes: Vec<(GroupId, BulkWrite<D>)>,
    next_bytes: usize,
    /// The numbers of the jobs in flight.
    in_flight: BTreeSet<u64>,
    next_job: u64,
    /// The buffers of jobs that have ended.
    buffers: Vec<AlignedBuf>,
    /// Replicas that wait for a job to end, in order.
    waiting: Vec<GroupId>,
    /// Bytes that the journal has referred to since the shard was opened.
    pub(crate) referenced_bytes: u64,
    /// The value of `referenced_bytes` when the last complete checkpoint began. Recovery would have
    /// to read the rest.
    pub(crate) checkpointed_bytes: u64,
    /// Bulk writes that a segment could not take, since the last checkpoint ended.
    missed: usize,
    /// The last checkpoint began for that reason.
    was_checkpoint_early: bool,
}

impl<D: Disk> Default for BulkWrites<D> {
    fn default() -> Self {
        Self {
            next_writes: Vec::new(),
            next_bytes: 0,
            in_flight: BTreeSet::new(),
            next_job: 0,
            buffers: Vec::new(),
            waiting: Vec::new(),
            referenced_bytes: 0,
            checkpointed_bytes: 0,
            missed: 0,
            was_checkpoint_early: false,
        }
    }
}

impl<D: Disk> BulkWrites<D> {
    pub(crate) fn oldest_job(&self) -> Option<u64> {
        self.in_flight.first().copied()
    }

    pub(crate) fn since_checkpoint(&self) -> u64 {
        self.referenced_bytes - self.checkpointed_bytes
    }

    /// Whether a checkpoint should begin early, to anchor segments. At most every other one does,
    /// however often they roll.
    pub(crate) fn wants_anchors(&self) -> bool {
        self.missed >= MISSED_BULK_WRITES_MAX && !self.was_checkpoint_early
    }

    pub(crate) fn on_checkpoint_start(&mut self) {
        self.was_checkpoint_early = self.wants_anchors();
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
    buffer: AlignedBuf,
    writes: Vec<(GroupId, BulkWrite<D>)>,
}

/// The results of a bulk job.
#[derive(Debug)]
pub struct BulkDone {
    number: u64,
    buffer: AlignedBuf,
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
    pub fn perform(mut self) -> BulkDone {
        let (groups, writes) = self.writes.into_iter().unzip();
        let written = BulkWrite::perform_all(writes, &mut self.buffer);
        BulkDone {
            number: self.number,
            buffer: self.buffer,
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
    /// Bytes from a leader or a producer that are not yet in the log. Counting stops at the
    /// threshold.
    pending: usize,
}

impl<D: Disk> Shard<D> {
    /// Begins a bulk write, if the replica has enough for one.
    pub(crate) fn plan_bulk(
        &mut self,
        group: GroupId,
        attachments: &mut BlockAttachments<D>,
        now: Now,
    ) {
        let options = self.config.journal;
        let (Some(bytes_min), Some(replica)) =
            (options.bulk_bytes_min, self.replicas.get_mut(&group))
        else {
            return;
        };

        // While checkpoints fail, the journal's size limits how much recovery has to read.
        if !replica.may_write_bulk() || self.bulk.since_checkpoint() >= options.ring_bytes_max {
            return;
        }
        let backlog = replica.backlog(bytes_min);
        if backlog.in_log + backlog.pending < bytes_min.max(1) {
            return;
        }
        if !replica.log.takes_bulk() {
            self.bulk.missed = self.bulk.missed.saturating_add(1);
            return;
        }
        if self.bulk.in_flight.len() >= BULK_JOBS_MAX {
            replica.bulk = BulkStep::Waiting;
            self.bulk.waiting.push(group);
            return;
        }

        // After a cancelled write, only the sync remains. Adding more entries could get the write
        // cancelled again and again.
        if backlog.in_log < bytes_min.max(1) {
            let room = (BULK_JOB_BYTES - self.bulk.next_bytes).max(bytes_min);
            self.append_backlog(group, room, attachments, now);
        }
        let Some(replica) = self.replicas.get_mut(&group) else {
            return;
        };
        let bytes = replica.backlog(0).in_log;
        let caching = replica.readers.caching(now.tick, replica.log.log_end());
        // The disk may have rejected the entries, or they may have rolled the segment.
        if bytes > 0
            && let Some(write) = replica.log.bulk_write(caching)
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
    fn append_backlog(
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
        self.bulk.in_flight.insert(number);
        let spare = self.bulk.buffers.pop();
        self.effects.push(Effect::WriteBulk(BulkJob {
            number,
            bytes: std::mem::take(&mut self.bulk.next_bytes),
            buffer: spare.unwrap_or_else(|| AlignedBuf::with_capacity(BULK_BUFFER_BYTES)),
            writes: std::mem::take(&mut self.bulk.next_writes),
        }));
    }

    /// Handles a completed bulk job; [`Self::group_commit`] then writes the references. A failed
    /// sync is fatal: see `Disk`.
    pub fn bulk_written(&mut self, done: BulkDone) {
        self.bulk.in_flight.remove(&done.number);
        self.bulk.buffers.push(done.buffer);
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
            }
            self.queue(group);
        }
    }
}

impl<D: Disk> Replica<D> {
    /// Internal topics keep their second copy: without one of their replicas a node may not start.
    fn may_write_bulk(&self) -> bool {
        self.bulk == BulkStep::None
            && !self.rejects_appends
            && !self.spec.topic_name.starts_with("__")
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
                Unwritten::Replicated(entry)
                    if self.can_append_ahead(entry) && backlog.pending < enough =>
                {
                    backlog.pending += entry.data.len();
                }
                Unwritten::Replicated(_) | Unwritten::Truncate { .. } | Unwritten::Snapshot(_) => {
                    return backlog;
                }
                Unwritten::Entry(..)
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
        for at in 0..self.unwritten.len() {
            let entry = match &self.unwritten[at] {
                Unwritten::Replicated(entry) if self.can_append_ahead(entry) && bytes < room => {
                    entry.clone()
                }
                Unwritten::Replicated(_) | Unwritten::Truncate { .. } | Unwritten::Snapshot(_) => {
                    return false;
                }
                Unwritten::Entry(..)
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
