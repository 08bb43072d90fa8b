//! Loads a transaction shard from its log, and unloads it when the broker loses leadership.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use thalweg_model::defect::{self, Defect};
use thalweg_model::{LeaderEpoch, Now};

use super::{
    Transaction, TransactionConfig, TransactionEffects, TransactionRecord, TransactionShard,
};
use crate::TransactionalId;
use crate::runtime::{AppendFailure, InFlightAppends, Table, Timers};

/// A coordinator that is still replaying its log. Until it finishes, clients get a retriable error.
#[derive(Debug, Default)]
pub struct TransactionLoader {
    transactions: BTreeMap<TransactionalId, Arc<Transaction>>,
}

impl TransactionLoader {
    /// Replays one committed record, in log order.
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

    /// Finishes loading: resends the markers of prepared transactions and resumes the timeouts of
    /// open ones. `epoch` is the leader epoch of the coordinator's partition.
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
            in_flight: InFlightAppends::default(),
            timers: Timers::default(),
            markers_written: BTreeMap::new(),
            waiting: BTreeMap::new(),
            awaiting_id: VecDeque::new(),
            spare_ids: Vec::new(),
        };

        let loaded: Vec<_> = shard
            .durable()
            .iter()
            .map(|(id, transaction)| (id.clone(), Arc::clone(transaction)))
            .collect();
        let mut step = shard.step(now);
        for (id, transaction) in loaded {
            if !defect::is_on(Defect::TimeoutsLostOnLoad) {
                step.update_timeout(&id, &transaction);
            }
            if !defect::is_on(Defect::MarkersNotSentAgain) {
                step.write_markers(&id, &transaction);
            }
        }

        step.schedule_expiry();
        let effects = step.effects;
        (shard, effects)
    }
}

impl TransactionShard {
    /// Fails all pending requests after this broker has lost leadership of the partition. In-flight
    /// appends may still be committed.
    pub fn unload(mut self, now: Now) -> TransactionEffects {
        let parked = self
            .in_flight
            .abandon()
            .into_iter()
            .flat_map(|append| append.parked);
        let parked: Vec<_> = parked.map(|(token, _)| token).collect();
        let waiting = std::mem::take(&mut self.waiting).into_values().flatten();
        let awaiting_id = std::mem::take(&mut self.awaiting_id);
        let pending = waiting.chain(awaiting_id).map(|pending| pending.token);
        let tokens: Vec<_> = parked.into_iter().chain(pending).collect();
        let mut step = self.step(now);
        for token in tokens {
            step.reply(token, Err(AppendFailure::NotLeader.code()));
        }
        step.effects
    }
}
