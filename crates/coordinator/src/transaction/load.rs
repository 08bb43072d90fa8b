//! Becoming the coordinator, and ceasing to be.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{LeaderEpoch, Now};

use super::{
    Transaction, TransactionConfig, TransactionEffects, TransactionRecord, TransactionShard,
};
use crate::TransactionalId;
use crate::runtime::{AppendFailure, OpenAppends, Table, Timers};

/// A coordinator that is still reading its log. Until it is done, clients are told to try again.
#[derive(Debug, Default)]
pub struct TransactionLoader {
    transactions: BTreeMap<TransactionalId, Arc<Transaction>>,
}

impl TransactionLoader {
    /// Nothing read yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes up one committed record, in log order.
    pub fn replay(&mut self, record: &TransactionRecord) {
        match &record.value {
            Some(value) => {
                let id = record.id.clone();
                self.transactions.insert(id, Arc::clone(value));
            }
            None => {
                self.transactions.remove(&record.id);
            }
        }
    }

    /// The log is read: what was decided is brought to its end, and open transactions have the time that is left to them.
    /// `epoch` is the leader's of the coordinator's partition.
    pub fn finish(
        self,
        now: Now,
        config: TransactionConfig,
        epoch: LeaderEpoch,
    ) -> (TransactionShard, TransactionEffects) {
        let mut shard = TransactionShard {
            config,
            epoch: epoch.value(),
            table: Table::new(self.transactions),
            open: OpenAppends::default(),
            timers: Timers::default(),
            marked: BTreeMap::new(),
            waiting: BTreeMap::new(),
            wanting_id: VecDeque::new(),
            spare_ids: Vec::new(),
        };
        let loaded: Vec<_> = shard
            .durable()
            .iter()
            .map(|(id, transaction)| (id.clone(), Arc::clone(transaction)))
            .collect();
        let mut turn = shard.turn(now);
        for (id, transaction) in loaded {
            if !defect::is_on(Defect::TimeoutsLostOnLoad) {
                turn.follow_timeout(&id, &transaction);
            }
            if !defect::is_on(Defect::MarkersNotSentAgain) {
                turn.write_markers(&id, &transaction);
            }
        }
        turn.schedule_expiry();
        let effects = turn.effects;
        (shard, effects)
    }
}

impl TransactionShard {
    /// This node does not lead the partition any more: everyone who waits is sent away. Records
    /// that were not reported may be committed nevertheless.
    pub fn unload(mut self, now: Now) -> TransactionEffects {
        let parked = self.open.abandon().into_iter().flat_map(|of| of.parked);
        let parked: Vec<_> = parked.map(|(token, _)| token).collect();
        let waiting = std::mem::take(&mut self.waiting).into_values().flatten();
        let wanting = std::mem::take(&mut self.wanting_id);
        let asked = waiting.chain(wanting).map(|asked| asked.token);
        let tokens: Vec<_> = parked.into_iter().chain(asked).collect();
        let mut turn = self.turn(now);
        for token in tokens {
            turn.reply(token, Err(AppendFailure::NotLeader.code()));
        }
        turn.effects
    }
}
