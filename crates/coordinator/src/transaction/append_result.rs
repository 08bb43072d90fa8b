//! Handles the results of the transaction coordinator's appends and jobs.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, ProducerId};

use super::shard::Timer;
use super::step::Step;
use super::{
    Job, Markers, ProducerIdAndEpoch, Transaction, TransactionEffects, TransactionEnd,
    TransactionShard, TransactionState,
};
use crate::TransactionalId;
use crate::limits::TRANSACTION_RETRY;
use crate::runtime::{AppendFailure, AppendId};

impl TransactionShard {
    /// Handles the commit of the oldest in-flight append: releases its responses and requests
    /// markers for prepared transactions.
    ///
    /// # Panics
    /// If an older append is still in flight.
    pub fn committed(&mut self, now: Now, id: AppendId) -> TransactionEffects {
        let append = self.in_flight.commit(id);
        let mut step = self.step(now);
        for record in &*append.records {
            step.shard.table.commit(id, &record.id);
            step.shard.markers_written.remove(&record.id);
            if let Some(transaction) = &record.value {
                step.write_markers(&record.id, transaction);
            }
        }
        for (token, reply) in append.parked {
            step.reply(token, reply);
        }
        step.effects
    }

    /// Handles an append that did not reach the log and never will.
    ///
    /// # Panics
    /// If its result was already reported.
    pub fn failed(&mut self, now: Now, id: AppendId, failure: AppendFailure) -> TransactionEffects {
        let append = self.in_flight.fail(id);
        let mut step = self.step(now);
        for record in &*append.records {
            step.shard.table.fail(id, &record.id);
        }
        for (token, _) in append.parked {
            step.reply(token, Err(failure.code()));
        }
        for record in &*append.records {
            step.resume(&record.id);
        }
        step.effects
    }

    /// Completes a transaction whose markers are all committed, so that the next one can begin.
    pub fn markers_written(
        &mut self,
        now: Now,
        id: &TransactionalId,
        identity: ProducerIdAndEpoch,
    ) -> TransactionEffects {
        let mut step = self.step(now);
        if let Some(current) = step.latest(id)
            && current.identity == identity
        {
            step.shard.markers_written.insert(id.clone(), identity);
            step.complete(id, &current);
        }
        step.effects
    }

    /// Accepts the result of a producer id allocation.
    pub fn take_producer_id(
        &mut self,
        now: Now,
        id: Result<ProducerId, ErrorCode>,
    ) -> TransactionEffects {
        let pending = self.awaiting_id.pop_front();
        let mut step = self.step(now);
        match (id, pending) {
            (Ok(id), pending) => {
                step.shard.spare_ids.push(id);
                if let Some(pending) = pending {
                    step.process(pending);
                }
            }
            (Err(error), Some(pending)) => step.reply(pending.token, Err(error)),
            (Err(_), None) => {}
        }
        step.effects
    }
}

impl Step<'_> {
    /// Requests the markers of a transaction whose prepare record is committed.
    pub(super) fn write_markers(&mut self, id: &TransactionalId, transaction: &Arc<Transaction>) {
        let Some(txn_result) = transaction.state.txn_result() else {
            return;
        };
        self.effects.jobs.push(Job::WriteMarkers(Markers {
            id: id.clone(),
            end: TransactionEnd {
                identity: transaction.identity,
                ending: txn_result,
                coordinator_epoch: self.shard.epoch,
                version: transaction.version,
            },
            partitions: transaction.partitions.clone(),
        }));
    }

    /// Resumes from the state that preceded a failed append.
    fn resume(&mut self, id: &TransactionalId) {
        let Some(current) = self.latest(id) else {
            return self.retry_waiting(id);
        };

        let retry_at = self.now.tick.after(TRANSACTION_RETRY);
        match current.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                // Otherwise the prepare record or its markers are still in flight, and completion
                // follows them.
                if self.shard.markers_written.get(id) == Some(&current.identity) {
                    self.shard.timers.set(Timer::Complete(id.clone()), retry_at);
                }
            }
            TransactionState::Ongoing => {
                self.update_timeout(id, &current);
                self.shard
                    .timers
                    .postpone(&Timer::Timeout(id.clone()), retry_at);
                self.retry_waiting(id);
            }
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => self.retry_waiting(id),
        }
    }
}
