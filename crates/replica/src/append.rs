//! The leader's append path: validates batches and assigns their offsets.

use std::ops::Range;

use bytes::Bytes;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_log::producers::{
    CheckContext, Marker, Origin, ProducerError, ProducerStates, Verdict,
};
use thalweg_model::Offset;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::defect::{self, Defect};

use crate::limits::{
    COALESCE_BELOW_BYTES, COALESCED_ENTRY_BYTES_MAX, ENTRY_OFFSETS_MAX, PENDING_BYTES_MAX,
};
use crate::partition::{AckCondition, AckWaiter, Leader, PendingBatch, Role};
use crate::{Acks, Appended, Effect, Shard, Ticket};

/// Why a batch was not appended. Unless a variant says otherwise, the batch never enters the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// This shard holds no such partition.
    #[error("this node has no replica of the partition")]
    UnknownPartition,
    /// This replica is not the leader. If it was when it accepted the batch, the batch may still be
    /// committed.
    #[error("this replica does not lead the partition")]
    NotLeader,
    /// Fewer replicas are in sync than `min.insync.replicas` requires.
    #[error("too few replicas are in sync for min.insync.replicas")]
    NotEnoughReplicas,
    /// The batch is committed, but fewer replicas are in sync than `min.insync.replicas` requires.
    /// It is lost if the replicas that have it are lost.
    #[error("the batch was appended, but too few replicas are in sync for min.insync.replicas")]
    NotEnoughReplicasAfterAppend,
    /// The idempotent producer's sequence or epoch is invalid.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// Too many bytes are waiting for the disk, or the producer is new and the node has no memory
    /// for its state. The append can be retried later.
    #[error("too many appends are waiting for the disk, or the node has too many producer ids")]
    Overloaded,
    /// The segment could not be written, as on a full disk; the batch is not in the log.
    #[error("the batch could not be written: {0}")]
    Write(String),
    /// Stable storage failed; the batch may be found in the log after a restart.
    #[error("stable storage failed")]
    StorageFailed,
}

impl<D: Disk> Shard<D> {
    /// Validates a batch by the rules for its `origin`, assigns its offsets and queues it. The
    /// result arrives as [`Effect::Complete`] unless `acks` is none. An error returned here is
    /// final, and no effect follows.
    ///
    /// # Errors
    /// The batch cannot be appended.
    pub fn append(
        &mut self,
        group: GroupId,
        batch: CheckedBatch,
        origin: Origin,
        acks: Acks,
        ticket: Ticket,
    ) -> Result<(), AppendError> {
        if self.failed.is_some() {
            return Err(AppendError::StorageFailed);
        }
        if self.group_commit.pending_bytes() >= PENDING_BYTES_MAX {
            return Err(AppendError::Overloaded);
        }

        let stamp = batch.header().producer();
        if origin == Origin::Derived {
            self.admit(group, acks, stamp.map(|it| it.id))?;
        }

        let is_clients = matches!(origin, Origin::Client { .. });
        let space = is_clients.then(|| self.check_space(group));
        let (partitions, thresholds) = (self.replicas.len(), self.disk.thresholds());
        let replica = self
            .replicas
            .get_mut(&group)
            .ok_or(AppendError::UnknownPartition)?;
        if replica.serving().is_some() && replica.is_mirror() {
            return Err(AppendError::Write("the partition is a mirror".to_owned()));
        }
        replica.check_in_sync(acks)?;

        let until = ack_condition(acks, origin);
        let producers = replica.log.producers();
        if let Verdict::Duplicate { first, last, .. } = check_producer(producers, &batch, origin)? {
            self.complete_stored(group, until, ticket, first..last.next());
            return Ok(());
        }

        // A client's duplicate needs no room, so these two parts of `admit` come after that check.
        space.transpose()?;
        if let Some(stamp) = stamp.filter(|_| is_clients)
            && !(self.producer_limit).admits(replica, stamp, thresholds, partitions)
        {
            return Err(AppendError::Overloaded);
        }

        let Role::Leader(leader) = &mut replica.role else {
            return Err(AppendError::NotLeader);
        };
        let (stored, producers) = (
            batch.assign(leader.next_offset, leader.epoch),
            replica.log.producers(),
        );
        if let Origin::Marker { raises_epoch } = origin {
            check_marker(producers, &stored, raises_epoch)?;
        }
        if let Some(stamp) = stored.header().producer()
            && producers.current(stamp.id).is_none()
        {
            self.producer_limit.totals.states += 1;
        }
        replica.log.producers_mut().assign(&stored);
        leader.next_offset = stored.header().next_offset();
        self.group_commit.add_pending(stored.bytes().len());

        let waiting = until.map(|until| (ticket, until));
        leader.pending.push_back(PendingBatch {
            batch: stored,
            waiting,
        });

        self.caching.note_change(replica);
        self.wake_for_append(group);
        self.queue(group);
        Ok(())
    }

    /// Completes a ticket once the records before `end` are committed, which write caching does not
    /// hasten. With [`Acks::All`], they must be on `min.insync.replicas` replicas too.
    ///
    /// # Errors
    /// The partition is not led here, or has too few replicas in sync. No effect follows then.
    pub fn confirm(
        &mut self,
        group: GroupId,
        end: Offset,
        acks: Acks,
        ticket: Ticket,
    ) -> Result<(), AppendError> {
        let replica = self.replicas.get(&group);
        (replica.ok_or(AppendError::UnknownPartition)?).check_in_sync(acks)?;
        let until = match acks {
            Acks::All => AckCondition::SyncedOnMinIsr,
            Acks::Leader | Acks::None => AckCondition::Committed,
        };
        self.complete_stored(group, Some(until), ticket, end..end);
        Ok(())
    }

    /// Whether the append with this ticket is on the local disk, so that only acknowledgements from
    /// other replicas are missing. Also true if this replica no longer leads, because the ticket
    /// has then been completed.
    #[must_use]
    pub fn is_durable(&self, group: GroupId, ticket: Ticket) -> bool {
        let Some(replica) = self.replicas.get(&group) else {
            return true;
        };
        let Role::Leader(leader) = &replica.role else {
            return true;
        };
        let mut waiting = leader.until_committed.iter().chain(&leader.min_isr.waiting);
        waiting.any(|waiting| waiting.ticket == ticket && waiting.end <= replica.durable_end)
    }

    /// Completes a ticket when the append of records that the log already has would be completed,
    /// and never earlier.
    fn complete_stored(
        &mut self,
        group: GroupId,
        until: Option<AckCondition>,
        ticket: Ticket,
        Range { start: base, end }: Range<Offset>,
    ) {
        let Some(until) = until else {
            return;
        };

        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let log_start = replica.log.log_start();
        let is_committed = end <= replica.high_watermark;

        if is_committed
            && until.needs_min_isr()
            && let Role::Leader(leader) = &mut replica.role
            && leader.min_isr.is_under_replicated(end)
        {
            leader.min_isr.add_waiter(AckWaiter {
                base,
                end,
                ticket,
                needs_min_isr: true,
                is_cacheable: false,
            });
            self.check_min_isr(group);
        } else if is_committed || defect::is_on(Defect::DuplicateAckedBeforeCommit) {
            self.effects.push(Effect::Complete {
                ticket,
                result: Ok(Appended { base, log_start }),
            });
        } else if let Role::Leader(leader) = &mut replica.role {
            leader.add_waiter(base..end, ticket, until, false);
        }
    }
}

/// When an append is acknowledged. Coordinators wait only for the commit, because they could not
/// undo a committed write.
fn ack_condition(acks: Acks, origin: Origin) -> Option<AckCondition> {
    match (acks, origin) {
        (Acks::None, _) => None,
        (Acks::Leader, _) => Some(AckCondition::Durable),
        (Acks::All, Origin::Client { .. }) => Some(AckCondition::OnMinIsr),
        (Acks::All, Origin::Derived) => Some(AckCondition::SyncedOnMinIsr),
        (Acks::All, Origin::Coordinator | Origin::Marker { .. }) => Some(AckCondition::Committed),
    }
}

fn check_producer(
    producers: &ProducerStates,
    batch: &CheckedBatch,
    origin: Origin,
) -> Result<Verdict, ProducerError> {
    let header = batch.header();
    match origin {
        Origin::Client { raises_epoch } => {
            let context = CheckContext {
                starts_at_zero: raises_epoch && header.attributes.is_transactional(),
            };
            producers.check(header, &context)
        }
        Origin::Coordinator | Origin::Derived => producers
            .check_coordinated(header)
            .map(|()| Verdict::Append),
        // A marker is validated after it has its offset.
        Origin::Marker { .. } => Ok(Verdict::Append),
    }
}

fn check_marker(
    producers: &ProducerStates,
    batch: &StoredBatch,
    raises_epoch: bool,
) -> Result<(), ProducerError> {
    let (Ok(Some(marker)), Some(producer)) = (Marker::of(batch), batch.header().producer()) else {
        return Err(ProducerError::NotAMarker);
    };
    let epoch = marker.coordinator_epoch;
    producers.check_marker(producer.id, producer.epoch, epoch, raises_epoch)
}

impl Leader {
    /// Inserts a ticket in order of end offset, which is nearly always at the back of the queue.
    pub(crate) fn add_waiter(
        &mut self,
        Range { start: base, end }: Range<Offset>,
        ticket: Ticket,
        until: AckCondition,
        is_cacheable: bool,
    ) {
        let queue = match until {
            AckCondition::Durable => &mut self.until_durable,
            AckCondition::Committed | AckCondition::OnMinIsr | AckCondition::SyncedOnMinIsr => {
                &mut self.until_committed
            }
        };
        let at = queue.partition_point(|waiting| waiting.end <= end);
        let waiting = AckWaiter {
            base,
            end,
            ticket,
            needs_min_isr: until.needs_min_isr(),
            is_cacheable,
        };
        queue.insert(at, waiting);
    }
}

impl Leader {
    /// The bytes and batches of the next entry, which stay pending until [`Self::on_proposed`].
    pub(crate) fn next_entry(&self) -> Option<(Bytes, Vec<StoredBatch>)> {
        let first = &self
            .pending
            .front()
            .filter(|_| self.batches_to_propose() > 0)?
            .batch;
        if first.bytes().len() >= COALESCE_BELOW_BYTES {
            return Some((first.bytes().clone(), vec![first.clone()]));
        }

        let mut bytes = 0;
        let small: Vec<_> = self
            .pending
            .iter()
            .take(self.batches_to_propose())
            .map(|pending| &pending.batch)
            .take_while(|batch| {
                bytes += batch.bytes().len();
                let (header, base) = (batch.header(), first.header().first_offset());
                let fits_entry = header.first_offset() == base
                    || header.last_offset() - base < ENTRY_OFFSETS_MAX;
                fits_entry
                    && batch.bytes().len() < COALESCE_BELOW_BYTES
                    && bytes <= COALESCED_ENTRY_BYTES_MAX
            })
            .cloned()
            .collect();
        Some(StoredBatch::concat(&small))
    }

    /// How many pending batches may be proposed. Raft accepts none during a leadership transfer.
    pub(crate) fn batches_to_propose(&self) -> usize {
        let pending = self.pending.len();
        let Some(transfer) = &self.transfer else {
            return pending;
        };
        // Otherwise the shard would try to propose them forever.
        assert!(
            transfer.batches_left <= pending,
            "batches still to be proposed are pending"
        );
        transfer.batches_left
    }

    /// Records that the first `batches` pending batches are in the log. Their tickets now wait for
    /// acknowledgement.
    pub(crate) fn on_proposed(&mut self, batches: usize) {
        if let Some(transfer) = &mut self.transfer {
            transfer.batches_left -= batches;
        }
        for _ in 0..batches {
            let pending = self.pending.pop_front().expect("the batch was pending");
            if let Some((ticket, until)) = pending.waiting {
                let header = pending.batch.header();
                // A transaction could otherwise be committed without some of its records.
                let is_cacheable = matches!(until, AckCondition::Durable | AckCondition::OnMinIsr)
                    && !header.attributes.is_transactional();
                let offsets = header.first_offset()..header.next_offset();
                self.add_waiter(offsets, ticket, until, is_cacheable);
            }
        }
    }
}
