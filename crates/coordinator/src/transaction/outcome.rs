//! What happens when an append is committed or fails, and when the markers are written.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Now, ProducerId};

use super::shard::Timer;
use super::turn::Turn;
use super::{
    Identity, Job, Markers, Transaction, TransactionEffects, TransactionEnd, TransactionShard,
    TransactionState,
};
use crate::TransactionalId;
use crate::limits::TRANSACTION_RETRY;
use crate::runtime::{AppendFailure, AppendId};

impl TransactionShard {
    /// The oldest open append is committed: answers are released, and decided transactions get their markers.
    ///
    /// # Panics
    /// If an older append is open.
    pub fn committed(&mut self, now: Now, id: AppendId) -> TransactionEffects {
        let append = self.open.commit(id);
        let mut turn = self.turn(now);
        for record in &*append.records {
            turn.shard.table.commit(id, &record.id);
            turn.shard.marked.remove(&record.id);
            if let Some(transaction) = &record.value {
                turn.write_markers(&record.id, transaction);
            }
        }
        for (token, reply) in append.parked {
            turn.reply(token, reply);
        }
        turn.effects
    }

    /// An append did not reach the log and never will.
    ///
    /// # Panics
    /// If it has an outcome already.
    pub fn failed(&mut self, now: Now, id: AppendId, failure: AppendFailure) -> TransactionEffects {
        let append = self.open.fail(id);
        let mut turn = self.turn(now);
        for record in &*append.records {
            turn.shard.table.fail(id, &record.id);
        }
        for (token, _) in append.parked {
            turn.reply(token, Err(failure.code()));
        }
        for record in &*append.records {
            turn.resume(&record.id);
        }
        turn.effects
    }

    /// Every marker of a transaction is committed: it is over, and the next one may begin.
    pub fn marked(
        &mut self,
        now: Now,
        id: &TransactionalId,
        identity: Identity,
    ) -> TransactionEffects {
        let mut turn = self.turn(now);
        if let Some(current) = turn.newest(id)
            && current.identity == identity
        {
            turn.shard.marked.insert(id.clone(), identity);
            turn.complete(id, &current);
        }
        turn.effects
    }

    /// Takes a producer id that was asked for, or why there is none.
    pub fn take_producer_id(
        &mut self,
        now: Now,
        id: Result<ProducerId, ErrorCode>,
    ) -> TransactionEffects {
        let asked = self.wanting_id.pop_front();
        let mut turn = self.turn(now);
        match (id, asked) {
            (Ok(id), asked) => {
                turn.shard.spare_ids.push(id);
                if let Some(asked) = asked {
                    turn.put(asked);
                }
            }
            (Err(error), Some(asked)) => turn.reply(asked.token, Err(error)),
            (Err(_), None) => {}
        }
        turn.effects
    }
}

impl Turn<'_> {
    /// Asks for the markers of a transaction whose end is committed.
    pub(super) fn write_markers(&mut self, id: &TransactionalId, transaction: &Arc<Transaction>) {
        let Some(ending) = transaction.state.ending() else {
            return;
        };
        self.effects.jobs.push(Job::WriteMarkers(Markers {
            id: id.clone(),
            end: TransactionEnd {
                identity: transaction.identity,
                ending,
                coordinator_epoch: self.shard.epoch,
                version: transaction.version,
            },
            partitions: transaction.partitions.clone(),
        }));
    }

    /// Goes on from the state before an append that failed.
    fn resume(&mut self, id: &TransactionalId) {
        let Some(current) = self.newest(id) else {
            return self.go_on(id);
        };
        let soon = self.now.tick.after(TRANSACTION_RETRY);
        match current.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                // Else its own record is on its way, and the markers come after it.
                if self.shard.marked.get(id) == Some(&current.identity) {
                    self.shard.timers.set(Timer::Complete(id.clone()), soon);
                }
            }
            TransactionState::Ongoing => {
                self.follow_timeout(id, &current);
                self.shard.timers.put_off(&Timer::Timeout(id.clone()), soon);
                self.go_on(id);
            }
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => self.go_on(id),
        }
    }
}
