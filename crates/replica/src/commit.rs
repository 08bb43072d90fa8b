//! Advances the high watermark and completes appends when entries become durable or committed, or
//! when leadership changes.

use std::collections::VecDeque;

use thalweg_consensus::Role as RaftRole;
use thalweg_log::disk::Disk;
use thalweg_log::{GroupId, PartitionLog};
use thalweg_model::defect::{self, Defect};
use thalweg_model::{LeaderEpoch, LogIndex, Offset};

use crate::delayed_fetch::{NewData, StableChange};
use crate::partition::{AckWaiter, Leader, Replica, Role};
use crate::{AppendError, Appended, Effect, Shard, Ticket};

impl<D: Disk> Shard<D> {
    /// Advances the high watermark, now that all entries up to `index` are committed.
    pub(crate) fn on_committed(&mut self, group: GroupId, index: LogIndex) {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let before = ReadableEnds::of(replica);

        let mut bytes = 0;
        let needed = replica.min_isr_above_majority();
        let mut below_min_isr = Vec::new();
        while let Some(end) = replica.uncommitted.front().copied() {
            if end.index > index {
                break;
            }
            replica.uncommitted.pop_front();
            assert!(
                end.end >= replica.high_watermark,
                "a high watermark never goes back"
            );
            debug_assert!(
                end.end <= replica.log.log_end(),
                "the high watermark never passes the log end"
            );
            replica.high_watermark = end.end;
            bytes += end.bytes;
            below_min_isr.extend(needed.map(|_| end));
        }
        replica
            .log
            .producers_mut()
            .on_high_watermark(replica.high_watermark);

        let (mark, log_start) = (replica.high_watermark, replica.log.log_start());
        let mut starts_serving = false;
        if let Role::Leader(leader) = &mut replica.role {
            if !leader.serving && index >= leader.first_entry && !replica.group.is_taking_over() {
                starts_serving = true;
                leader.serving = true;
                let is_successor = leader.first_entry.0 > 1 && !replica.group.is_alone();
                self.schedule.elections += u64::from(is_successor);
                // All entries of earlier terms are now in the log.
                leader.next_offset = replica.log.log_end();
                self.effects.push(Effect::LeaderChanged(group));
            }

            let done = take_until(&mut leader.until_committed, mark);
            if needed.is_some() {
                let (waiting, done): (_, Vec<_>) = done.partition(|waiter| waiter.needs_min_isr);
                leader.min_isr.commit(below_min_isr, waiting);
                self.effects.extend(completions(done, log_start));
            } else {
                self.effects.extend(completions(done, log_start));
            }
        }

        let after = ReadableEnds::of(replica);
        if after != before {
            let stable = stable_change(before, after);
            let woken = self.waiters.on_new_data(group, NewData { bytes, stable });
            self.effects.extend(woken.into_iter().map(Effect::Wake));
        }

        self.check_min_isr(group);
        self.apply_committed_starts(group, index);
        self.advance_leader_transfer(group, self.latest.tick);
        if starts_serving {
            self.update_isr(group, self.latest);
            self.quiesce_soon(group);
        }
    }

    /// Completes the `acks=1` appends that are now on this replica's disk.
    pub(crate) fn complete_durable(&mut self, group: GroupId) {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let (end, log_start) = (replica.durable_end, replica.log.log_start());
        if let Role::Leader(leader) = &mut replica.role {
            let done = take_until(&mut leader.until_durable, end);
            self.effects.extend(completions(done, log_start));
        }
    }

    /// Updates the replica's role to match its Raft role.
    pub(crate) fn on_role_change(&mut self, group: GroupId) {
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let epoch = LeaderEpoch::from(replica.group.term());
        if replica.knows_leader() {
            self.schedule.end_campaign(group);
        }

        let next = match replica.group.role() {
            RaftRole::Leader => match &replica.role {
                Role::Leader(leader) if leader.epoch == epoch => return,
                Role::Leader(_) | Role::Follower | Role::Candidate => {
                    Role::Leader(Leader::new(epoch, replica.group.last_index(), &replica.log))
                }
            },
            RaftRole::Follower { .. } | RaftRole::Candidate
                if defect::is_on(Defect::ServesAfterLosingLeadership)
                    && matches!(replica.role, Role::Leader(_)) =>
            {
                return;
            }
            RaftRole::Follower { .. } => Role::Follower,
            RaftRole::Candidate => Role::Candidate,
        };

        replica.mirror_note = LogIndex(0);
        let before = std::mem::replace(&mut replica.role, next);
        if let Role::Leader(leader) = before {
            replica.log.producers_mut().forget_assigned();
            self.step_down(group, leader);
        }
    }

    /// Fails all outstanding requests, because a former leader cannot know their outcome.
    pub(crate) fn step_down(&mut self, group: GroupId, leader: Leader) {
        let pending = leader.pending.into_iter().filter_map(|pending| {
            self.group_commit
                .remove_pending(pending.batch.bytes().len());
            pending.waiting.map(|(ticket, _)| ticket)
        });
        let waiting = leader
            .until_committed
            .into_iter()
            .chain(leader.until_durable)
            .chain(leader.min_isr.waiting);
        let deleting = leader
            .pending_deletions
            .into_iter()
            .map(|(_, ticket)| ticket);
        let tickets: Vec<_> = pending
            .chain(waiting.map(|waiting| waiting.ticket))
            .chain(deleting)
            .collect();

        for ticket in tickets {
            self.effects.push(Effect::Complete {
                ticket,
                result: Err(AppendError::NotLeader),
            });
        }

        self.effects.push(Effect::LeaderChanged(group));
        let woken = self.waiters.on_change(group);
        self.effects.extend(woken.into_iter().map(Effect::Wake));
    }

    /// Rejects all pending batches after the write of the first one failed, because their offsets
    /// were assigned in order.
    pub(crate) fn reject_pending(&mut self, group: GroupId, cause: &AppendError) {
        self.health.has_failed_write = true;
        let replica = self.replicas.get_mut(&group).expect("the caller found it");
        let Role::Leader(leader) = &mut replica.role else {
            return;
        };
        if !std::mem::replace(&mut replica.rejects_appends, true) {
            let notice = format!("appends to {} are rejected: {cause}", replica.dir);
            self.effects.push(Effect::Warning(notice));
        }

        let pending = std::mem::take(&mut leader.pending);
        if let Some(transfer) = &mut leader.transfer {
            transfer.batches_left = 0;
        }
        let log_end = replica.log.log_end();
        leader.next_offset = log_end;
        replica.log.producers_mut().forget_assigned();

        let bytes = pending.iter().map(|pending| pending.batch.bytes().len());
        self.group_commit.remove_pending(bytes.sum::<usize>());
        let originals = pending
            .into_iter()
            .filter_map(|pending| pending.waiting.map(|(ticket, _)| ticket));
        let rejected: Vec<_> = originals
            .chain(leader.take_waiting_beyond(log_end))
            .collect();
        for ticket in rejected {
            self.effects.push(Effect::Complete {
                ticket,
                result: Err(cause.clone()),
            });
        }
    }

    /// Fails the shard after a storage failure. Nothing is acknowledged from now on.
    pub(crate) fn fail(&mut self, reason: String) {
        if self.failed.is_some() {
            return;
        }

        let groups: Vec<_> = self.replicas.keys().copied().collect();
        for group in groups {
            let replica = self.replicas.get_mut(&group).expect("its key was listed");
            if let Role::Leader(leader) = std::mem::replace(&mut replica.role, Role::Candidate) {
                let pending = leader
                    .pending
                    .into_iter()
                    .filter_map(|pending| pending.waiting);
                let waiting = leader
                    .until_committed
                    .into_iter()
                    .chain(leader.until_durable)
                    .chain(leader.min_isr.waiting);
                let tickets = pending.map(|(ticket, _)| ticket);
                let deleting = leader
                    .pending_deletions
                    .into_iter()
                    .map(|(_, ticket)| ticket);
                let tickets = tickets.chain(deleting);
                for ticket in tickets.chain(waiting.map(|waiting| waiting.ticket)) {
                    let result = Err(AppendError::StorageFailed);
                    self.effects.push(Effect::Complete { ticket, result });
                }
            }
        }

        self.effects.push(Effect::Failed(reason.clone()));
        self.failed = Some(reason);
    }
}

impl Leader {
    fn new<D: Disk>(epoch: LeaderEpoch, first_entry: LogIndex, log: &PartitionLog<D>) -> Self {
        Self {
            epoch,
            first_entry,
            serving: defect::is_on(Defect::ServesBeforeFirstCommit),
            next_offset: log.log_end(),
            pending: VecDeque::new(),
            in_sync: Box::default(),
            pending_deletions: VecDeque::new(),
            transfer: None,
            has_failed_transfer: false,
            until_committed: VecDeque::new(),
            min_isr: Box::default(),
            until_durable: VecDeque::new(),
            cached: Box::default(),
        }
    }

    /// Removes the tickets of duplicates whose originals lie beyond `log_end`, and so never reached
    /// the log.
    fn take_waiting_beyond(&mut self, log_end: Offset) -> Vec<Ticket> {
        if defect::is_on(Defect::RefusedFirstCopyAwaited) {
            return Vec::new();
        }
        let queues = [&mut self.until_committed, &mut self.until_durable];
        queues
            .into_iter()
            .flat_map(|queue| {
                queue.split_off(queue.partition_point(|waiter| waiter.end <= log_end))
            })
            .map(|waiting| waiting.ticket)
            .collect()
    }
}

/// The offsets up to which consumers may read, one for each isolation level.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ReadableEnds {
    high_watermark: Offset,
    last_stable: Offset,
}

impl ReadableEnds {
    fn of<D: Disk>(replica: &Replica<D>) -> Self {
        Self {
            high_watermark: replica.high_watermark,
            last_stable: replica.last_stable_offset(),
        }
    }

    fn is_stable(self) -> bool {
        self.last_stable == self.high_watermark
    }
}

/// How the last stable offset changed.
fn stable_change(before: ReadableEnds, after: ReadableEnds) -> StableChange {
    if after.last_stable == before.last_stable {
        StableChange::Unchanged
    } else if before.is_stable() && after.is_stable() {
        StableChange::WithHighWatermark
    } else {
        StableChange::Uncounted
    }
}

fn take_until(queue: &mut VecDeque<AckWaiter>, mark: Offset) -> impl Iterator<Item = AckWaiter> {
    std::iter::from_fn(move || queue.pop_front_if(|waiting| waiting.end <= mark))
}

pub(crate) fn completions<D: Disk>(
    done: impl IntoIterator<Item = AckWaiter>,
    log_start: Offset,
) -> impl Iterator<Item = Effect<D>> {
    done.into_iter().map(move |waiting| Effect::Complete {
        ticket: waiting.ticket,
        result: Ok(Appended {
            base: waiting.base,
            log_start,
        }),
    })
}
