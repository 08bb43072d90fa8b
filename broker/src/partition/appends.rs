//! Appends under way: one wait for a whole request, however many partitions it has.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::disk::RealDisk;
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_replica::{
    AccessError, Acks, AppendError, Appended, Deletion, Origin, Shard, Ticket, TierChange,
};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Partitions;
use crate::limits::OWN_DISK_LOOK;

/// How one partition's append ended; none if it has not.
pub(crate) type Outcome = Option<Result<Appended, AppendError>>;

/// One append of a request.
#[derive(Debug)]
pub(crate) struct Part {
    group: GroupId,
    pub(crate) outcome: Outcome,
}

/// Requests whose appends are under way.
#[derive(Debug, Default)]
pub(crate) struct Appends {
    next_request: u64,
    waiting: BTreeMap<u64, Waiting>,
}

#[derive(Debug)]
struct Waiting {
    parts: Vec<Part>,
    left: usize,
    done: oneshot::Sender<Vec<Part>>,
}

/// Appends whose order is fixed and whose outcome is awaited.
#[derive(Debug)]
pub(crate) struct AppendWait {
    request: u64,
    done: oneshot::Receiver<Vec<Part>>,
    /// Numbers of the appends that were refused at once, for a cause that passes.
    pub(crate) refused: Vec<u32>,
}

impl Appends {
    fn open(&mut self, groups: impl ExactSizeIterator<Item = GroupId>) -> AppendWait {
        self.next_request += 1;
        let (sender, done) = oneshot::channel();
        let left = groups.len();
        let outcome = None;
        let waiting = Waiting {
            parts: groups
                .map(|group| Part {
                    group,
                    outcome: outcome.clone(),
                })
                .collect(),
            left,
            done: sender,
        };
        self.waiting.insert(self.next_request, waiting);
        AppendWait {
            request: self.next_request,
            done,
            refused: Vec::new(),
        }
    }

    /// Notes the end of one append; the last one of a request wakes whoever waits for it.
    pub(crate) fn complete(&mut self, ticket: Ticket, result: Result<Appended, AppendError>) {
        let Some(waiting) = self.waiting.get_mut(&ticket.request) else {
            return;
        };
        let part = usize::try_from(ticket.part).expect("a part is an index");
        if waiting.parts[part].outcome.replace(result).is_none() {
            waiting.left -= 1;
        }
        if waiting.left == 0 {
            let waiting = self
                .waiting
                .remove(&ticket.request)
                .expect("it was just found");
            // A receiver that is gone belonged to a connection that is gone.
            let _gone = waiting.done.send(waiting.parts);
        }
    }

    /// What is known so far of a request that waits no longer.
    fn abandon(&mut self, request: u64) -> Vec<Part> {
        self.waiting
            .remove(&request)
            .map(|waiting| waiting.parts)
            .unwrap_or_default()
    }

    /// The appends of a request that have not ended.
    fn under_way(&self, request: u64) -> impl Iterator<Item = (GroupId, Ticket)> {
        let parts = self
            .waiting
            .get(&request)
            .into_iter()
            .flat_map(|waiting| &waiting.parts);
        let numbered = (0..).zip(parts);
        let open = numbered.filter(|(_, part)| part.outcome.is_none());
        open.map(move |(at, part)| (part.group, Ticket { request, part: at }))
    }
}

/// Whether the client sends the same batch again after this, and succeeds once the cause is gone.
fn is_passing(error: &AppendError) -> bool {
    match error {
        AppendError::UnknownPartition
        | AppendError::NotLeader
        | AppendError::NotEnoughReplicas
        | AppendError::NotEnoughReplicasAfterAppend
        | AppendError::Overloaded
        | AppendError::Write(_)
        | AppendError::StorageFailed => true,
        AppendError::Producer(_) => false,
    }
}

impl Partitions {
    /// Hands batches to their partitions in order; the answer is awaited with [`AppendWait::wait`].
    pub(crate) fn append(
        &self,
        batches: Vec<(GroupId, CheckedBatch)>,
        from: Origin,
        acks: Acks,
    ) -> AppendWait {
        let groups = batches.iter().map(|(group, _)| *group);
        let mut wait = self.appends.borrow_mut().open(groups);
        for (part, (group, batch)) in (0..).zip(batches) {
            let ticket = Ticket {
                request: wait.request,
                part,
            };
            let taken = self.with_shard(|shard| shard.append(group, batch, from, acks, ticket));
            if let Err(error) = taken {
                if is_passing(&error) {
                    wait.refused.push(part);
                }
                self.appends.borrow_mut().complete(ticket, Err(error));
            }
        }
        self.work_arrived.notify_one();
        wait
    }

    /// Hands over batches whose outcome nobody awaits. If one is refused at once, the others are taken all
    /// the same.
    ///
    /// # Errors
    /// The first refusal.
    pub(crate) fn append_unawaited(
        &self,
        batches: Vec<(GroupId, CheckedBatch)>,
        from: Origin,
    ) -> Result<(), AppendError> {
        // No effect names it: the numbers of requests begin at 1.
        let nobody = Ticket {
            request: 0,
            part: 0,
        };
        let mut outcome = Ok(());
        for (group, batch) in batches {
            let taken =
                self.with_shard(|shard| shard.append(group, batch, from, Acks::None, nobody));
            outcome = outcome.and(taken);
        }
        self.work_arrived.notify_one();
        outcome
    }

    /// Gives the shard a ticket for one partition. `call` returns whether the ticket will come back.
    pub(super) fn submit<E>(
        &self,
        group: GroupId,
        call: impl FnOnce(&mut Shard<RealDisk>, Ticket) -> Result<bool, E>,
    ) -> Result<Option<AppendWait>, E> {
        let wait = self.appends.borrow_mut().open(std::iter::once(group));
        let ticket = Ticket {
            request: wait.request,
            part: 0,
        };
        let is_taken = self.with_shard(|shard| call(shard, ticket));
        if !matches!(is_taken, Ok(true)) {
            self.appends.borrow_mut().abandon(wait.request);
        }
        self.schedule_flush();
        Ok(is_taken?.then_some(wait))
    }

    /// Proposes a change of what tiered storage holds of a partition.
    pub(crate) fn change_tier(
        &self,
        group: GroupId,
        epoch: LeaderEpoch,
        change: (TierChange, Offset),
    ) -> Result<(), AccessError> {
        self.with_shard(|shard| shard.change_tier(group, epoch, change))?;
        self.schedule_flush();
        self.carry_out();
        Ok(())
    }

    /// Deletes records of a partition: where its log begins then, or a wait for the other replicas.
    ///
    /// # Errors
    /// As the shard says.
    pub(crate) fn delete_records(
        &self,
        group: GroupId,
        up_to: Option<Offset>,
    ) -> Result<Result<Offset, AppendWait>, AccessError> {
        let wait = self.appends.borrow_mut().open(std::iter::once(group));
        let ticket = Ticket {
            request: wait.request,
            part: 0,
        };
        let deleted = self.with_shard(|shard| shard.delete_records(group, up_to, ticket));
        if !matches!(deleted, Ok(Deletion::UnderWay)) {
            self.appends.borrow_mut().abandon(wait.request);
        }
        self.schedule_flush();
        match deleted? {
            Deletion::Done(marks) => Ok(Ok(marks.log_start)),
            Deletion::UnderWay => Ok(Err(wait)),
        }
    }
}

impl AppendWait {
    /// Waits for the one append of a request, however long it takes.
    pub(crate) async fn outcome(self, partitions: &Partitions) -> Outcome {
        let outcomes = self.outcomes(partitions).await;
        outcomes.into_iter().next().flatten()
    }

    /// Waits for every append of a request, however long it takes.
    pub(crate) async fn outcomes(self, partitions: &Partitions) -> Vec<Outcome> {
        let parts = match self.done.await {
            Ok(parts) => parts,
            Err(_gone) => partitions.appends.borrow_mut().abandon(self.request),
        };
        parts.into_iter().map(|part| part.outcome).collect()
    }

    /// Waits until every append has ended or the time since `appended` is over; those that have not
    /// ended by then are none. The time limits the wait for other replicas: this node's own disk is waited for
    /// however long it takes, since a client that is told of a timeout sends again what is about to be stored. Not if it is
    /// full: then a person has to make room, and clients are to hear of it.
    pub(crate) async fn wait(
        mut self,
        partitions: &Partitions,
        appended: Instant,
        timeout: Duration,
    ) -> Vec<Part> {
        let mut until = appended + timeout;
        loop {
            match tokio::time::timeout_at(until, &mut self.done).await {
                Ok(Ok(parts)) => {
                    if let Some(block) = partitions.metrics.journal.last() {
                        let now = Instant::now();
                        partitions
                            .metrics
                            .produce
                            .acknowledged(appended, block, now);
                    }
                    return parts;
                }
                Err(_over) if self.waits_for_own_disk(partitions) => {
                    until = Instant::now() + OWN_DISK_LOOK;
                }
                Ok(Err(_)) | Err(_) => {
                    return partitions.appends.borrow_mut().abandon(self.request);
                }
            }
        }
    }

    fn waits_for_own_disk(&self, partitions: &Partitions) -> bool {
        if partitions.with_shard(|shard| shard.lacks_room()) {
            return false;
        }
        let appends = partitions.appends.borrow();
        let mut under_way = appends.under_way(self.request);
        under_way
            .any(|(group, ticket)| !partitions.with_shard(|shard| shard.is_durable(group, ticket)))
    }
}
