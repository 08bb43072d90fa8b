//! Tracks in-flight appends. A request waits once for all of its partitions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use thalweg_log::GroupId;
use thalweg_log::disk::RealDisk;
use thalweg_model::batch::CheckedBatch;
use thalweg_model::{LeaderEpoch, Offset, ProducerId};
use thalweg_replica::{
    AccessError, Acks, AppendError, Appended, Deletion, Origin, Shard, Ticket, TierChange,
};
use tokio::time::Instant;

use super::Partitions;
use crate::limits::LOCAL_DURABILITY_POLL;
use crate::net::alarm::Alarm;

/// The result of one partition's append; `None` if it has not completed.
pub(crate) type Outcome = Option<Result<Appended, AppendError>>;

/// One append of a request.
#[derive(Debug)]
pub(crate) struct Part {
    group: GroupId,
    pub(crate) outcome: Outcome,
}

/// The requests whose results have not been collected. They share one timer.
#[derive(Debug, Default)]
pub(crate) struct Appends {
    next_request: u64,
    pending: BTreeMap<u64, PendingRequest>,
    /// No request expires before this.
    next_expiry: Option<Instant>,
    /// The task of [`expire_requests`].
    timer: Option<Waker>,
}

#[derive(Debug)]
struct PendingRequest {
    parts: Vec<Part>,
    /// The parts that are still awaited.
    remaining: usize,
    expires_at: Option<Instant>,
    waiter: Option<Waker>,
}

/// Appends whose order is fixed and whose outcome is awaited.
#[derive(Debug)]
pub(crate) struct AppendWait {
    request: u64,
    appends: Rc<RefCell<Appends>>,
    /// The indexes of the appends that failed immediately with a retriable error.
    pub(crate) refused: Vec<u32>,
}

impl PendingRequest {
    fn set_remaining(&mut self, remaining: usize) {
        self.remaining = remaining;
        if let Some(waiter) = self.waiter.take_if(|_| remaining == 0) {
            waiter.wake();
        }
    }
}

impl Appends {
    /// Records an append's result. The last result of a request wakes its waiter.
    pub(crate) fn complete(&mut self, ticket: Ticket, result: Result<Appended, AppendError>) {
        let Some(pending) = self.pending.get_mut(&ticket.request) else {
            return;
        };
        let part = usize::try_from(ticket.part).expect("a part is an index");
        if pending.remaining > 0 && pending.parts[part].outcome.replace(result).is_none() {
            pending.set_remaining(pending.remaining - 1);
        }
    }

    /// Ends the waits whose time is over.
    ///
    /// The time limits only the wait for other replicas. The local disk is awaited indefinitely,
    /// because after a timeout the client would resend a batch that is about to be stored. A full
    /// disk is the exception: an operator has to free space, and clients should get an error.
    fn expire(&mut self, shard: &Shard<RealDisk>, now: Instant) {
        self.next_expiry = None;
        for (&request, pending) in &mut self.pending {
            let Some(mut expiry) = pending.expires_at.filter(|_| pending.remaining > 0) else {
                continue;
            };
            if expiry <= now {
                let is_unsynced = |(part, it): (u32, &Part)| {
                    it.outcome.is_none() && !shard.is_durable(it.group, Ticket { request, part })
                };
                if shard.lacks_room() || !(0..).zip(&pending.parts).any(is_unsynced) {
                    pending.set_remaining(0);
                    continue;
                }
                expiry = now + LOCAL_DURABILITY_POLL;
            }
            self.next_expiry = Some(self.next_expiry.map_or(expiry, |next| next.min(expiry)));
        }
    }
}

/// Runs the timer of all requests. Under a steady load, it expires once in each request timeout.
pub(super) async fn expire_requests(partitions: Rc<Partitions>) {
    let mut alarm = Alarm::default();
    poll_fn(|context| {
        let mut appends = partitions.appends.borrow_mut();
        appends.timer = Some(context.waker().clone());
        while alarm.poll(appends.next_expiry, context).is_ready() {
            partitions.with_shard(|shard| appends.expire(shard, Instant::now()));
        }
        Poll::<()>::Pending
    })
    .await;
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
    fn open_wait(&self, groups: impl ExactSizeIterator<Item = GroupId>) -> AppendWait {
        let outcome = |group| Part {
            group,
            outcome: None,
        };
        let pending = PendingRequest {
            remaining: groups.len(),
            parts: groups.map(outcome).collect(),
            expires_at: None,
            waiter: None,
        };
        let mut appends = self.appends.borrow_mut();
        appends.next_request += 1;
        let request = appends.next_request;
        appends.pending.insert(request, pending);
        AppendWait {
            request,
            appends: Rc::clone(&self.appends),
            refused: Vec::new(),
        }
    }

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
        let wait = self.open_wait(ends.iter().map(|it| it.0));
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

    /// Submits batches to their partitions in order.
    pub(crate) fn append(
        &self,
        batches: Vec<(GroupId, CheckedBatch)>,
        origin: Origin,
        acks: Acks,
    ) -> AppendWait {
        let groups = batches.iter().map(|(group, _)| *group);
        let mut wait = self.open_wait(groups);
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
        let wait = self.open_wait(std::iter::once(group));
        let ticket = Ticket {
            request: wait.request,
            part: 0,
        };
        let is_accepted = self.with_shard(|shard| call(shard, ticket));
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
        let wait = self.open_wait(std::iter::once(group));
        let ticket = Ticket {
            request: wait.request,
            part: 0,
        };
        let deleted = self.with_shard(|shard| shard.delete_records(group, up_to, ticket));
        self.schedule_flush();
        match deleted? {
            Deletion::Done(marks) => Ok(Ok(marks.log_start)),
            Deletion::UnderWay => Ok(Err(wait)),
        }
    }
}

impl AppendWait {
    /// Waits for the one append of a request.
    pub(crate) async fn outcome(self) -> Outcome {
        self.outcomes().await.into_iter().next().flatten()
    }

    /// Waits for every append of a request.
    pub(crate) async fn outcomes(self) -> Vec<Outcome> {
        let parts = poll_fn(|context| self.poll(context)).await;
        parts.into_iter().map(|part| part.outcome).collect()
    }

    /// Limits the wait, as [`Appends::expire`] describes. Incomplete appends then have no outcome.
    pub(crate) fn expire_at(&self, expiry: Instant) {
        let mut appends = self.appends.borrow_mut();
        if let Some(pending) = appends.pending.get_mut(&self.request) {
            pending.expires_at = Some(expiry);
        }
        if appends.next_expiry.is_none_or(|next| expiry < next) {
            appends.next_expiry = Some(expiry);
            appends.timer.iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Takes the results, once all are there or the wait has expired.
    pub(crate) fn poll(&self, context: &Context<'_>) -> Poll<Vec<Part>> {
        let mut appends = self.appends.borrow_mut();
        let pending = appends.pending.get_mut(&self.request);
        let pending = pending.expect("a request is known as long as its wait exists");
        if pending.remaining == 0 {
            return Poll::Ready(std::mem::take(&mut pending.parts));
        }
        let waker = context.waker();
        if !pending
            .waiter
            .as_ref()
            .is_some_and(|it| it.will_wake(waker))
        {
            pending.waiter = Some(waker.clone());
        }
        Poll::Pending
    }
}

impl Drop for AppendWait {
    fn drop(&mut self) {
        self.appends.borrow_mut().pending.remove(&self.request);
    }
}
