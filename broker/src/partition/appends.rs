//! Tracks in-flight appends. A request waits once for all of its partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_log::GroupId;
use thalweg_log::disk::RealDisk;
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{LeaderEpoch, Offset, ProducerId};
use thalweg_replica::{
    AccessError, Acks, AppendError, Appended, Deletion, Origin, Shard, Ticket, TierChange,
};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Partitions;
use crate::limits::LOCAL_DURABILITY_POLL;

/// The result of one partition's append; `None` if it has not completed.
pub(crate) type Outcome = Option<Result<Appended, AppendError>>;

/// One append of a request.
#[derive(Debug)]
pub(crate) struct Part {
    group: GroupId,
    pub(crate) outcome: Outcome,
}

/// The requests with appends in flight.
#[derive(Debug, Default)]
pub(crate) struct Appends {
    next_request: u64,
    pending: BTreeMap<u64, PendingRequest>,
}

#[derive(Debug)]
struct PendingRequest {
    parts: Vec<Part>,
    remaining: usize,
    done: oneshot::Sender<Vec<Part>>,
}

/// Appends whose order is fixed and whose outcome is awaited.
#[derive(Debug)]
pub(crate) struct AppendWait {
    request: u64,
    done: oneshot::Receiver<Vec<Part>>,
    /// The indexes of the appends that failed immediately with a retriable error.
    pub(crate) refused: Vec<u32>,
}

impl Appends {
    fn open(&mut self, groups: impl ExactSizeIterator<Item = GroupId>) -> AppendWait {
        self.next_request += 1;
        let (sender, done) = oneshot::channel();
        let remaining = groups.len();
        let outcome = None;
        let pending = PendingRequest {
            parts: groups
                .map(|group| Part {
                    group,
                    outcome: outcome.clone(),
                })
                .collect(),
            remaining,
            done: sender,
        };

        self.pending.insert(self.next_request, pending);
        AppendWait {
            request: self.next_request,
            done,
            refused: Vec::new(),
        }
    }

    /// Records an append's result. The last result of a request wakes its waiter.
    pub(crate) fn complete(&mut self, ticket: Ticket, result: Result<Appended, AppendError>) {
        let Some(pending) = self.pending.get_mut(&ticket.request) else {
            return;
        };
        let part = usize::try_from(ticket.part).expect("a part is an index");
        if pending.parts[part].outcome.replace(result).is_none() {
            pending.remaining -= 1;
        }
        if pending.remaining == 0 {
            let pending = self
                .pending
                .remove(&ticket.request)
                .expect("it was just found");
            // The receiver is dropped when its connection closes.
            let _closed = pending.done.send(pending.parts);
        }
    }

    /// Stops tracking a request, and returns its results so far.
    fn abandon(&mut self, request: u64) -> Vec<Part> {
        self.pending
            .remove(&request)
            .map(|pending| pending.parts)
            .unwrap_or_default()
    }

    /// The appends of a request that have not completed.
    fn in_flight(&self, request: u64) -> impl Iterator<Item = (GroupId, Ticket)> {
        let parts = self
            .pending
            .get(&request)
            .into_iter()
            .flat_map(|pending| &pending.parts);
        let numbered = (0..).zip(parts);
        let open = numbered.filter(|(_, part)| part.outcome.is_none());
        open.map(move |(at, part)| (part.group, Ticket { request, part: at }))
    }
}

/// Whether the client retries the batch after this error, and succeeds once the cause is gone.
fn is_retriable(error: &AppendError) -> bool {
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
    /// See [`Shard::admit`].
    pub(crate) fn admit(
        &self,
        group: GroupId,
        acks: Acks,
        producer: Option<ProducerId>,
    ) -> Result<(), AppendError> {
        self.with_shard(|shard| shard.admit(group, acks, producer))
    }

    /// Starts a wait for the records before each offset, as [`Shard::confirm`] describes it.
    pub(crate) fn confirm(&self, ends: &[(GroupId, Offset)], acks: Acks) -> AppendWait {
        let wait = self.appends.borrow_mut().open(ends.iter().map(|it| it.0));
        for (part, &(group, end)) in (0..).zip(ends) {
            let request = wait.request;
            let ticket = Ticket { request, part };
            if let Err(error) = self.with_shard(|shard| shard.confirm(group, end, acks, ticket)) {
                self.appends.borrow_mut().complete(ticket, Err(error));
            }
        }
        self.work_arrived.notify_one();
        wait
    }

    /// Submits batches to their partitions in order. Await the results with [`AppendWait::wait`].
    pub(crate) fn append(
        &self,
        batches: Vec<(GroupId, CheckedBatch)>,
        origin: Origin,
        acks: Acks,
    ) -> AppendWait {
        let groups = batches.iter().map(|(group, _)| *group);
        let mut wait = self.appends.borrow_mut().open(groups);
        for (part, (group, batch)) in (0..).zip(batches) {
            let ticket = Ticket {
                request: wait.request,
                part,
            };
            let result = self.with_shard(|shard| shard.append(group, batch, origin, acks, ticket));
            if let Err(error) = result {
                if is_retriable(&error) {
                    wait.refused.push(part);
                }
                self.appends.borrow_mut().complete(ticket, Err(error));
            }
        }
        self.work_arrived.notify_one();
        wait
    }

    /// Submits batches without tracking their results. An immediate rejection of one does not stop
    /// the others.
    ///
    /// # Errors
    /// The first rejection.
    pub(crate) fn append_unawaited(
        &self,
        batches: Vec<(GroupId, CheckedBatch)>,
        origin: Origin,
    ) -> Result<(), AppendError> {
        // This ticket matches no request, because request numbers start at 1.
        let unawaited = Ticket {
            request: 0,
            part: 0,
        };
        let mut outcome = Ok(());
        for (group, batch) in batches {
            let result =
                self.with_shard(|shard| shard.append(group, batch, origin, Acks::None, unawaited));
            outcome = outcome.and(result);
        }
        self.work_arrived.notify_one();
        outcome
    }

    /// Calls the shard with a ticket for one partition. `call` returns whether the shard will
    /// complete the ticket.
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
        let is_accepted = self.with_shard(|shard| call(shard, ticket));
        if !matches!(is_accepted, Ok(true)) {
            self.appends.borrow_mut().abandon(wait.request);
        }
        self.schedule_flush();
        Ok(is_accepted?.then_some(wait))
    }

    /// Proposes a change of a partition's tiered storage state.
    pub(crate) fn change_tier(
        &self,
        group: GroupId,
        epoch: LeaderEpoch,
        change: TierChange,
        start: Offset,
    ) -> Result<(), AccessError> {
        self.with_shard(|shard| shard.change_tier(group, epoch, (change, start)))?;
        self.schedule_flush();
        self.run_effects();
        Ok(())
    }

    /// Deletes a partition's records before an offset. Returns the new log start offset, or a wait
    /// for the other replicas.
    ///
    /// # Errors
    /// Those of the shard's `delete_records`.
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
            Err(_closed) => partitions.appends.borrow_mut().abandon(self.request),
        };
        parts.into_iter().map(|part| part.outcome).collect()
    }

    /// Waits until all appends complete or `timeout` has passed since `appended`. Incomplete
    /// appends have no outcome.
    ///
    /// The timeout limits only the wait for other replicas. The local disk is awaited indefinitely,
    /// because after a timeout the client would resend a batch that is about to be stored. A full
    /// disk is the exception: an operator has to free space, and clients should get an error.
    pub(crate) async fn wait(
        mut self,
        partitions: &Partitions,
        appended: Instant,
        timeout: Duration,
    ) -> Vec<Part> {
        let mut deadline = appended + timeout;
        loop {
            match tokio::time::timeout_at(deadline, &mut self.done).await {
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
                Err(_elapsed) if self.waits_for_local_disk(partitions) => {
                    deadline = Instant::now() + LOCAL_DURABILITY_POLL;
                }
                Ok(Err(_)) | Err(_) => {
                    return partitions.appends.borrow_mut().abandon(self.request);
                }
            }
        }
    }

    fn waits_for_local_disk(&self, partitions: &Partitions) -> bool {
        if partitions.with_shard(|shard| shard.lacks_room()) {
            return false;
        }
        let appends = partitions.appends.borrow();
        let mut in_flight = appends.in_flight(self.request);
        in_flight
            .any(|(group, ticket)| !partitions.with_shard(|shard| shard.is_durable(group, ticket)))
    }
}
